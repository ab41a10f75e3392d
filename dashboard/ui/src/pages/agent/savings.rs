//! An agent's savings: found, applied and realised, with usage against request.

use crate::chart::{chart, time_scale};
use crate::filters::{cluster_filter, list_query, namespace_filter, page_end};
use crate::remote::{Refresh, remote_rows};
use crate::time::day;
use crate::widgets::{block, bullets, details, link, list, panel, paragraph, row, span};
use leptos::prelude::AnyView;
use picket_dashboard_api::agents::{Amounts, Saving, Savings};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;

/// So many of the largest savings show their charts without a click.
const CHARTED_ROWS: usize = 3;

pub fn tab(name: &str) -> AnyView {
    let path = routes::SAVINGS.of(name);
    let url = move || list_query().to_url(&path);
    let filters = block("filters", vec![cluster_filter(), namespace_filter()]);
    let content = remote_rows(url, Refresh::Findings, ids, results);
    block("stack", vec![filters, content])
}

fn ids(savings: &Savings) -> Vec<String> {
    let items = savings.page.items.iter();
    items.map(|saving| saving.finding.clone()).collect()
}

fn monthly(amount: f64, currency: &str) -> String {
    let decimals: usize = if amount < 10.0 { 2 } else { 0 };
    format!("{amount:.decimals$} {currency} a month")
}

fn tiles(total: &Amounts) -> AnyView {
    let tile = |name: &str, amount: f64, meaning: &str| {
        let parts = vec![
            span("number", &monthly(amount, &total.currency)),
            paragraph("small", &total.prices),
            paragraph("small quiet", meaning),
        ];
        panel(name, parts)
    };
    let applied = "Picket or your team has freed this. It may still be paid for.";
    let realised = "The part of what was applied for which capacity went away or the bill fell.";
    let tiles = vec![
        tile("Found", total.found, "Open advice would free this."),
        tile("Applied", total.applied, applied),
        tile("Realised", total.realised, realised),
    ];
    block("tiles", tiles)
}

fn results(savings: Savings) -> AnyView {
    let rows = savings.page.items.iter().enumerate();
    let rows = rows.map(|(index, saving)| saving_row(saving, index < CHARTED_ROWS));
    let empty =
        "The agent has found no saving. Oversized requests and unused resources appear here.";
    let rows = vec![list("rows", rows.collect(), empty), page_end(&savings.page)];
    let mut parts: Vec<AnyView> = savings.totals.iter().map(tiles).collect();
    parts.push(panel("Largest first", rows));
    block("stack", parts)
}

fn saving_row(saving: &Saving, is_charted: bool) -> AnyView {
    let currency = &saving.amounts.currency;
    let amount = |name: &str, amount: f64| {
        let text = (amount > 0.0).then(|| format!("{name} {}", monthly(amount, currency)));
        span("", &text.unwrap_or_default())
    };
    let finding = Page::Findings
        .with("q", &saving.finding)
        .with("state", "all");
    let since = saving.applied_ms.map(|at| format!("since {}", day(at)));
    let heading = vec![
        link("strong", &finding.href(), &saving.subject),
        span("small quiet", &saving.cluster),
        amount("found", saving.amounts.found),
        amount("applied", saving.amounts.applied),
        amount("realised", saving.amounts.realised),
        span("small quiet", &saving.amounts.prices),
        span("small quiet", &since.unwrap_or_default()),
    ];
    let time = time_scale(&saving.curves);
    let charts = saving.curves.iter();
    let charts = charts.map(|curve| chart(curve, time, &[], "request"));
    let charts = block("charts", charts.collect());
    let mut parts = vec![block("line", heading), paragraph("", &saving.summary)];
    let mut more = vec![bullets(&saving.evidence)];
    if is_charted {
        parts.push(charts);
    } else {
        more.push(charts);
    }
    parts.push(details("Evidence", more));
    row(&saving.finding, parts)
}
