//! All actions, and one of them.

use crate::controls::options;
use crate::entry::{
    buttons, change, incident_link, progress, reversibility, rules, standing, time_left,
};
use crate::filters::{
    agent_filter, empty_text, filter, if_complete, list_query, page_end, period_filter, search_box,
};
use crate::remote::{Refresh, remote, remote_rows};
use crate::table::{Row, by_number, by_text, sortable, table, text_cell};
use crate::time::{ago, timestamp};
use crate::widgets::{
    block, capitalized, captioned, details, diff, facts, item, link, list, nothing, panel, place,
    prose, severity_badge, span, state_badge, term, title,
};
use leptos::prelude::AnyView;
use picket_dashboard_api::status::Overview;
use picket_dashboard_api::wire::Entry;
use picket_dashboard_api::{list::Page as ListPage, routes};
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::{monthly, percent};

const STATES: [(&str, &str); 14] = [
    ("", "all"),
    ("awaiting_approval", "needs approval"),
    ("queued", "queued"),
    ("observing", "checking the result"),
    ("settled", "done, repaired or no effect"),
    ("inconclusive", "inconclusive"),
    ("indeterminate", "outcome unknown"),
    ("rolled_back", "undone"),
    ("undo_failed", "undo failed"),
    ("failed", "not applied"),
    ("denied", "denied"),
    ("cancelled", "cancelled"),
    ("shadowed", "only recorded"),
    ("expired", "expired"),
];

pub fn list_page() -> Vec<AnyView> {
    let filters = vec![
        search_box("service, action or id"),
        filter("state", "State", || options(&STATES)),
        agent_filter(),
        period_filter(),
    ];
    let url = || list_query().to_url(routes::ENTRIES.path);
    vec![
        title("", "Actions"),
        block("filters", filters),
        remote_rows(url, Refresh::Incidents, ids, results),
        remote(
            || routes::OVERVIEW.path.to_owned(),
            Refresh::Incidents,
            leases,
        ),
    ]
}

fn ids(page: &ListPage<Entry>) -> Vec<String> {
    page.items.iter().map(|item| item.id.clone()).collect()
}

fn results(page: ListPage<Entry>) -> AnyView {
    let empty = empty_text(
        "No action yet. Every proposal appears here, even if it is denied or only recorded.",
    );
    let headers = ["Action", "Workload", "State", "Approved by", "Changed"];
    let rows = page.items.iter().map(entry_row).collect();
    block(
        "panel",
        vec![
            sortable(&headers, rows, if_complete(empty, &page.notice)),
            page_end(&page),
        ],
    )
}

fn entry_row(entry: &Entry) -> Row {
    let name = link(
        "strong",
        &Page::Action(entry.id.clone()).href(),
        &entry.title,
    );
    let at_ms = entry.history.last().map(|(at_ms, _)| *at_ms);
    let cells = vec![
        by_text(&entry.title, captioned(name, &capitalized(&entry.outcome))),
        text_cell("quiet", &place(&entry.service)),
        by_text(&entry.state.words, state_badge(&entry.state)),
        text_cell("", &approver(entry)),
        by_number(at_ms.map(|ms| ms as f64), at_ms.map_or_else(nothing, ago)),
    ];
    (entry.id.clone(), cells)
}

fn entry_link(id: &str) -> AnyView {
    link("", &Page::Action(id.to_owned()).href(), id)
}

fn leases(overview: Overview) -> AnyView {
    let rows = overview.leases.iter().map(|lease| {
        let holder = if lease.holder.starts_with("act-") {
            entry_link(&lease.holder)
        } else {
            span("", &lease.holder)
        };
        let explanation =
            "A fencing token only increases within a scope, and a target rejects lower ones.";
        vec![
            span("", &lease.scope),
            holder,
            term("", &lease.token.to_string(), explanation),
            time_left("in", Some(lease.expires_at_ms)),
            span("", &lease.waiting.len().to_string()),
        ]
    });
    let headers = ["Scope", "Holder", "Token", "Expires", "Waiting"];
    match overview.leases.len() {
        0 => nothing(),
        held => panel(
            &format!("Reserved by an action or held by a person ({held})"),
            vec![table(&headers, rows.collect(), "")],
        ),
    }
}

pub fn entry_page(id: String) -> Vec<AnyView> {
    vec![remote(
        move || routes::ENTRY.of(&id),
        Refresh::Incidents,
        story,
    )]
}

fn story(entry: Entry) -> AnyView {
    let related = |label: &str, id: &Option<String>| match id {
        Some(id) => block("line", vec![span("", label), entry_link(id)]),
        None => nothing(),
    };
    let mut origin = vec![severity_badge(entry.severity)];
    origin.extend(standing(&entry));
    origin.push(span("small quiet", &place(&entry.service)));
    origin.push(span("end small quiet", &entry.id));
    let steps = entry.history.iter().map(|(at_ms, state)| {
        item(vec![
            timestamp(*at_ms),
            block("line", vec![state_badge(state)]),
        ])
    });
    let written = if entry.changes.is_empty() {
        nothing()
    } else {
        details("Fields that Picket wrote", vec![diff(&entry.changes)])
    };
    let history = vec![
        list("timeline", steps.collect(), ""),
        related("Undoes", &entry.parent),
        related(
            if entry.state.id == "rolled_back" {
                "Undone by"
            } else {
                "Attempt to undo it"
            },
            &entry.child,
        ),
        details("Details", vec![record(&entry)]),
        written,
    ];
    let decision = if entry.rules.is_empty() {
        nothing()
    } else {
        panel("The limits that were checked", vec![rules(&entry.rules)])
    };
    let evidence = incident_link("", &entry, "Open the incident");
    let parts = vec![
        block(
            "tight",
            vec![block("line", origin), title("sentence", &entry.title)],
        ),
        block(
            "panel",
            vec![
                prose("", &entry.sentence),
                evidence,
                change(&entry),
                progress(&entry),
                crate::entry::advice(&entry),
                buttons(&entry),
            ],
        ),
        block("halves", vec![panel("History", history), decision]),
    ];
    block("stack", parts)
}

fn approver(entry: &Entry) -> String {
    match &entry.standing_approval_by {
        Some(by) => format!("{by} (standing approval)"),
        None => entry.approved_by.clone().unwrap_or_default(),
    }
}

fn record(entry: &Entry) -> AnyView {
    let tokens = entry
        .tokens
        .iter()
        .map(|(scope, token)| format!("{scope} {token}"));
    facts(vec![
        ("Agent", entry.agent.clone()),
        match (&entry.requested_by, &entry.playbook) {
            (Some(by), _) => (crate::entry::requester_label(entry), by.clone()),
            (None, Some(name)) => ("Playbook", name.clone()),
            (None, None) => (
                "Cause",
                format!("{}, {}", entry.cause, percent(entry.confidence)),
            ),
        },
        ("Approved by", approver(entry)),
        ("Report", entry.report.clone()),
        ("Saving", entry.saving_usd.map(monthly).unwrap_or_default()),
        ("Undo", reversibility(entry).to_owned()),
        ("Pods reserved", entry.cost_pods.to_string()),
        ("Fencing tokens", tokens.collect::<Vec<String>>().join(", ")),
        (
            "Actuator epoch",
            entry
                .actuator_epoch
                .map(|epoch| epoch.to_string())
                .unwrap_or_default(),
        ),
        ("Digest", entry.digest.clone()),
    ])
}
