//! The records of what people and actuators did, with search, verification and export.

use crate::app::app;
use crate::filters::{empty_text, if_complete, list_query, page_end, period_filter, search_box};
use crate::remote::{Refresh, remote, remote_rows};
use crate::table::table;
use crate::time::timestamp;
use crate::widgets::{
    block, details, facts, link, live, nothing, panel, paragraph, span, term, title,
};
use leptos::prelude::*;
use picket_dashboard_api::audit::{AuditRow, Verification};
use picket_dashboard_api::list::{ListQuery, Page as ListPage};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::{AgentTab, Page};

pub fn page() -> Vec<AnyView> {
    let filters = vec![
        search_box("person, action or id"),
        period_filter(),
        live(links),
    ];
    let is_verifying = Memo::new(|_| !app().parameter("verify").is_empty());
    let verdict = live(move || {
        if is_verifying.get() {
            remote(
                || routes::VERIFY_AUDIT.path.to_owned(),
                Refresh::Never,
                verification,
            )
        } else {
            nothing()
        }
    });
    let url = || list_query().to_url(routes::AUDIT.path);
    vec![
        title("", "Audit"),
        block("filters", filters),
        verdict,
        remote_rows(url, Refresh::Incidents, ids, results),
    ]
}

fn links() -> AnyView {
    let all_pages = ListQuery {
        after: String::new(),
        ..list_query()
    };
    let verify = if app().parameter("verify").is_empty() {
        link(
            "button",
            &app().address.get().with("verify", "1").href(),
            "Verify",
        )
    } else {
        link(
            "button",
            &app().address.get().with("verify", "").href(),
            "Hide verification",
        )
    };
    let links = vec![
        verify,
        link(
            "button",
            &all_pages.to_url(routes::AUDIT_CSV.path),
            "Export CSV",
        ),
        link(
            "button",
            &all_pages.to_url(routes::AUDIT_JSONL.path),
            "Export JSON Lines",
        ),
    ];
    block("answers", links)
}

fn verification(result: Verification) -> AnyView {
    let rows = result.chains.iter().map(|chain| {
        let state = if chain.problem.is_empty() {
            span("mark passed", "intact")
        } else {
            span("mark bad", &chain.problem)
        };
        vec![
            span("", &chain.name),
            span("", &chain.records.to_string()),
            span("", &chain.redacted.to_string()),
            span("code", &chain.head),
            state,
        ]
    });
    let class = if result.is_intact {
        "mark passed"
    } else {
        "mark bad"
    };
    let headers = ["Chain", "Records", "Redacted", "Last hash", "State"];
    panel(
        "Verification",
        vec![
            paragraph(class, &result.sentence),
            table(&headers, rows.collect(), ""),
        ],
    )
}

fn ids(page: &ListPage<AuditRow>) -> Vec<String> {
    page.items
        .iter()
        .map(|row| format!("{} {}", row.at_ms, row.seq))
        .collect()
}

fn results(page: ListPage<AuditRow>) -> AnyView {
    let rows = page.items.iter().map(|row| {
        let via = if row.via == "certificate" {
            term(
                "mark asks",
                "certificate",
                "This person used a certificate instead of signing in.",
            )
        } else {
            span("small quiet", &row.via)
        };
        let subject = if row.kind.ends_with("_playbook") {
            let page = Page::Agent("sre".to_owned(), AgentTab::Playbooks);
            link("", &page.href(), &row.subject)
        } else if row.subject.starts_with("act-") {
            link("", &Page::Action(row.subject.clone()).href(), &row.subject)
        } else if ["inc-", "api-"]
            .into_iter()
            .any(|start| row.subject.starts_with(start))
        {
            link(
                "",
                &Page::Incident(row.subject.clone()).href(),
                &row.subject,
            )
        } else {
            span("", &row.subject)
        };
        let record = facts(vec![
            ("Event", row.kind.clone()),
            ("Data", row.detail.clone()),
            ("Position", row.seq.to_string()),
            ("Hash", row.hash.clone()),
        ]);
        vec![
            timestamp(row.at_ms),
            block("line", vec![span("", &row.actor), via]),
            details(&row.sentence, vec![record]),
            subject,
            span("quiet", &row.cluster),
        ]
    });
    let empty = empty_text(
        "No record yet. Every command of a person and every write of an actuator appears here.",
    );
    let headers = ["Time", "Who", "What", "Subject", "Cluster"];
    panel(
        "Newest first",
        vec![
            table(&headers, rows.collect(), if_complete(empty, &page.notice)),
            page_end(&page),
        ],
    )
}
