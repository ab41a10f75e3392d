//! The shadow report: what an agent in Observe would have done.

use crate::controls::options;
use crate::filters::{filter, if_complete, list_query, page_end};
use crate::remote::{Refresh, remote};
use crate::table::table;
use crate::time::{day, timestamp};
use crate::widgets::{block, bullets, link, panel, paragraph, span};
use leptos::prelude::AnyView;
use picket_dashboard_api::agents::{ShadowAct, ShadowReport};
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::{monthly, percent};

pub fn tab(name: String) -> AnyView {
    let (url, download) = (routes::SHADOW.of(&name), routes::SHADOW_CSV.of(&name));
    let period = filter("days", "Period", || {
        options(&[
            ("7", "last 7 days"),
            ("", "last 14 days"),
            ("30", "last 30 days"),
            ("90", "last 90 days"),
        ])
    });
    let content = remote(
        move || list_query().to_url(&url),
        Refresh::Periodically,
        move |report: ShadowReport| results(&report, &download),
    );
    block("stack", vec![block("filters", vec![period]), content])
}

fn results(report: &ShadowReport, download: &str) -> AnyView {
    let period = ListQuery {
        since_ms: Some(report.since_ms),
        ..ListQuery::default()
    };
    let headers = [
        "Time",
        "Would have",
        "Why",
        "What happened instead",
        "Diagnosis",
    ];
    let rows = report.page.items.iter().map(act_row).collect();
    let empty = "The agent recorded nothing in this period. In Observe, each action that it would have taken appears here.";
    let parts = vec![
        bullets(&report.summary),
        table(&headers, rows, if_complete(empty, &report.page.notice)),
        page_end(&report.page),
        block(
            "line",
            vec![link("button", &period.to_url(download), "Export CSV")],
        ),
    ];
    panel(&format!("Since {}", day(report.since_ms)), parts)
}

fn act_row(act: &ShadowAct) -> Vec<AnyView> {
    let action = vec![
        link("", &Page::Action(act.entry.clone()).href(), &act.action),
        paragraph("small quiet", &act.service),
        paragraph(
            "small",
            &act.monthly_saving_usd.map(monthly).unwrap_or_default(),
        ),
    ];
    let verdict = match act.was_right {
        Some(true) => "right",
        Some(false) => "wrong",
        None => "not judged",
    };
    vec![
        timestamp(act.at_ms),
        block("", action),
        span(
            "",
            &format!("{} ({} confidence)", act.why, percent(act.confidence)),
        ),
        span("", &act.instead),
        link(
            "nowrap",
            &Page::Incident(act.incident.clone()).href(),
            verdict,
        ),
    ]
}
