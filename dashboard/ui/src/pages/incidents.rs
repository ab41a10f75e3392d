//! The list of incidents, with search and filters.

use crate::controls::options;
use crate::filters::{
    agent_filter, empty_text, filter, if_complete, list_query, namespace_filter, page_end,
    period_filter, search_box,
};
use crate::remote::{Refresh, remote_rows};
use crate::table::{Row, by_number, by_text, sortable, table, text_cell};
use crate::time::ago;
use crate::widgets::{block, captioned, gravity_badge, link, place, state_badge, title};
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
                ("1", "Sev 1"),
                ("2", "Sev 2 or worse"),
                ("3", "Sev 3 or worse"),
            ])
        }),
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

fn results(mut page: ListPage<Incident>) -> AnyView {
    let empty = empty_text(
        "No incident yet. When a service deviates from its baseline or its pods fail, its \
         incident appears here with the cause, the evidence and the action taken.",
    );
    page.items.sort_by_key(|incident| !incident.open);
    let headers = ["Severity", "Problem", "Workload", "State", "Opened"];
    let rows = page.items.iter().map(incident_row).collect();
    block(
        "panel",
        vec![
            sortable(&headers, rows, if_complete(empty, &page.notice)),
            page_end(&page),
        ],
    )
}

fn title_link(incident: &Incident) -> AnyView {
    link(
        "strong",
        &Page::Incident(incident.id.clone()).href(),
        &incident.words.title,
    )
}

fn state(incident: &Incident) -> AnyView {
    let mut marks = Vec::from_iter(
        incident
            .acknowledged_by
            .as_ref()
            .map(|by| format!("✓ {by}")),
    );
    marks.extend(incident.not_paged.clone());
    captioned(state_badge(&incident.state), &marks.join(" · "))
}

fn incident_row(incident: &Incident) -> Row {
    let cells = vec![
        by_text(
            &format!("{}{}", u8::from(!incident.is_down), incident.severity),
            gravity_badge(incident),
        ),
        by_text(
            &incident.words.title,
            captioned(title_link(incident), &incident.decision),
        ),
        text_cell("quiet", &place(&incident.service)),
        by_text(&incident.state.words, state(incident)),
        by_number(
            Some(incident.opened_at_ms as f64),
            ago(incident.opened_at_ms),
        ),
    ];
    (incident.id.clone(), cells)
}

pub fn brief_table(incidents: &[Incident]) -> AnyView {
    let rows = incidents.iter().map(|incident| {
        vec![
            gravity_badge(incident),
            captioned(
                block("clipped", vec![title_link(incident)]),
                &place(&incident.service),
            ),
            state(incident),
            ago(incident.opened_at_ms),
        ]
    });
    let empty =
        "None. One appears here when a service deviates from its baseline or its pods fail.";
    table(
        &["Severity", "Problem", "State", "Opened"],
        rows.collect(),
        empty,
    )
}
