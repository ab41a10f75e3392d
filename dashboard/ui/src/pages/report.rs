//! The report of a period, and the records behind each of its figures.

use crate::app::app;
use crate::controls::options;
use crate::filters::{filter, namespace_filter, page_end};
use crate::remote::{Refresh, remote};
use crate::router;
use crate::table::table;
use crate::time::{timestamp, zone};
use crate::widgets::{block, link, live, panel, paragraph, span, title};
use leptos::prelude::*;
use picket_dashboard_api::list;
use picket_dashboard_api::report::{Cell, ReportPage};
use picket_dashboard_api::routes::{self, Route, encode};

pub fn page() -> Vec<AnyView> {
    let is_list = Memo::new(|_| !app().parameter("figure").is_empty());
    let controls = live(move || {
        if is_list.get() {
            let whole = router::filtered("figure", "").with("until", "");
            return link("", &whole.href(), "Show the whole report");
        }
        let periods = || {
            options(&[
                ("1d", "last day"),
                ("", "last 7 days"),
                ("30d", "last 30 days"),
            ])
        };
        let filters = vec![filter("since", "Period", periods), namespace_filter()];
        block("filters", filters)
    });
    let content = remote(|| url(routes::REPORT), Refresh::Never, results);
    vec![title("", "Report"), controls, content]
}

/// The address has the same parameters as the route. The night is the viewer's, unless it names a zone.
fn url(route: Route) -> String {
    let mut address = app().address.get();
    if address.get("zone").is_empty() {
        address = address.with("zone", &zone());
    }
    let href = address.href();
    let query = href.split_once('?').map_or("", |(_, query)| query);
    format!("{}?{query}", route.path)
}

fn cell(cell: &Cell) -> AnyView {
    match cell.at_ms {
        Some(ms) => timestamp(ms),
        None if cell.link.is_empty() => span("", &cell.text),
        None => link("", &cell.link, &cell.text),
    }
}

fn results(report: ReportPage) -> AnyView {
    let mut parts = vec![paragraph("quiet", &report.description)];
    parts.extend(report.gaps.iter().map(|gap| paragraph("note asks", gap)));
    let (mut totals, mut tables) = (Vec::new(), Vec::new());
    for shown in &report.tables {
        let rows = shown.rows.iter().map(|row| row.iter().map(cell).collect());
        if shown.headers.is_empty() {
            let lines = rows.map(|cells| block("line total", cells));
            totals.push(panel(&shown.title, lines.collect()));
        } else {
            let headers = Vec::from_iter(shown.headers.iter().map(String::as_str));
            let content = table(&headers, rows.collect(), "This figure has no records.");
            tables.push(panel(&shown.title, vec![content]));
        }
    }
    if totals.is_empty() {
        parts.extend(tables);
        parts.push(page_end(&list::Page::<()> {
            next: Some(report.next).filter(|next| !next.is_empty()),
            ..list::Page::default()
        }));
    } else {
        parts.push(block("totals", totals));
        parts.extend(tables);
        parts.push(block("line", exports()));
    }
    block("stack", parts)
}

fn exports() -> Vec<AnyView> {
    let origin = window().location().origin().unwrap_or_default();
    let base = encode(&(origin + &router::url_of("/")));
    let export = |route, text| link("button", &format!("{}&base={base}", url(route)), text);
    vec![
        export(routes::REPORT_MARKDOWN, "Export Markdown"),
        export(routes::REPORT_CSV, "Export CSV"),
        export(routes::REPORT_JSON, "Export JSON"),
    ]
}
