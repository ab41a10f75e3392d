//! The list of incidents, with search and filters.

use crate::app::app;
use crate::controls::options;
use crate::filters::{
    agent_filter, cluster_filter, empty_text, filter, list_query, namespace_filter, page_end,
    period_filter, search_box,
};
use crate::remote::{Refresh, remote_rows};
use crate::time::timestamp;
use crate::widgets::{
    block, link, list, panel, paragraph, row, severity_badge, span, state_badge, title,
};
use leptos::prelude::AnyView;
use picket_dashboard_api::wire::Incident;
use picket_dashboard_api::{list::Page as ListPage, routes};
use picket_dashboard_presentation::address::Page;

pub fn page() -> Vec<AnyView> {
    let filters = vec![
        search_box("service, cause or id"),
        filter("state", "State", || {
            options(&[
                ("", "all"),
                ("open", "open"),
                ("needs_person", "needs a person"),
                ("resolved", "resolved"),
            ])
        }),
        filter("severity", "Severity", || {
            options(&[
                ("", "all"),
                ("1", "S1"),
                ("2", "S2 or worse"),
                ("3", "S3 or worse"),
            ])
        }),
        cluster_filter(),
        namespace_filter(),
        agent_filter(),
        period_filter(),
    ];
    let url = || list_query().to_url(routes::INCIDENTS.path);
    vec![
        title("", "Incidents"),
        block("filters", filters),
        remote_rows(url, Refresh::Incidents, ids, results),
    ]
}

fn ids(page: &ListPage<Incident>) -> Vec<String> {
    page.items.iter().map(|item| item.id.clone()).collect()
}

fn results(page: ListPage<Incident>) -> AnyView {
    let empty = empty_text(
        "No incident yet. When a service deviates from its baseline or its pods fail, its \
         incident appears here with the cause, the evidence and the action taken.",
    );
    let order = match app().parameter("state").as_str() {
        "open" | "needs_person" => "Worst first",
        _ => "Newest first",
    };
    let rows = page.items.iter().map(incident_row).collect();
    panel(order, vec![list("rows", rows, empty), page_end(&page)])
}

pub fn incident_row(incident: &Incident) -> AnyView {
    let (place, name) = incident
        .service
        .rsplit_once('/')
        .unwrap_or(("", incident.service.as_str()));
    let heading = vec![
        severity_badge(incident.severity),
        link("strong", &Page::Incident(incident.id.clone()).href(), name),
        span("small quiet", place),
        state_badge(&incident.state),
        timestamp(incident.opened_at_ms),
    ];
    let sentence = paragraph("summary", &incident.sentence);
    row(&incident.id, vec![block("line", heading), sentence])
}
