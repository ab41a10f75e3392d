//! The health and the telemetry coverage of each cluster, and the health of Picket's own parts.

use crate::app::{allows, app};
use crate::controls::button;
use crate::dialog::{Field, Question, with_reason};
use crate::remote::{Refresh, remote};
use crate::strip::{lateness, standing};
use crate::time::moment;
use crate::widgets::{
    block, details, facts, link, live, mark_class, nothing, panel, paragraph, span, table, title,
};
use leptos::prelude::*;
use picket_dashboard_api::routes::{self, Route};
use picket_dashboard_api::services::{Cluster, Coverage};
use picket_dashboard_api::status::Status;
use picket_dashboard_api::wire::{Part, Unattributed};
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::count;

/// The commands on a cluster: the name in `Cluster::can`, the label, the route and the effect.
const COMMANDS: [(&str, &str, Route, &str); 3] = [
    (
        "grant-assist",
        "Grant Assist",
        routes::GRANT_ASSIST,
        "Agents may propose actions in this cluster without a track record. A person approves \
         every one of them. Autonomous must still be earned.",
    ),
    (
        "revoke-assist",
        "Revoke Assist",
        routes::REVOKE_ASSIST,
        "Each agent returns to the phase that it has earned.",
    ),
    (
        "reset-breaker",
        "Reset the circuit breaker",
        routes::RESET_BREAKER,
        "Picket may act in this cluster again. First find out why its actions failed.",
    ),
];

pub fn page() -> Vec<AnyView> {
    vec![
        title("", "Clusters"),
        remote(
            || routes::CLUSTERS.path.to_owned(),
            Refresh::Periodically,
            clusters,
        ),
        live(|| app().status.with(parts)),
    ]
}

fn clusters(clusters: Vec<Cluster>) -> AnyView {
    if clusters.is_empty() {
        return paragraph(
            "empty",
            "No cluster has reported yet. Each appears here once its observer runs or its telemetry arrives.",
        );
    }
    block("columns wide", clusters.iter().map(cluster).collect())
}

fn cluster(of: &Cluster) -> AnyView {
    let services = Page::Services.with("cluster", &of.name).href();
    let incidents = Page::Incidents
        .with("cluster", &of.name)
        .with("state", "open")
        .href();
    let workloads = format!(
        "{}, {} degraded",
        count(of.workloads, "workload"),
        of.workloads_degraded
    );
    let counts = vec![
        link("", &services, &workloads),
        link("", &incidents, &count(of.incidents_open, "open incident")),
    ];
    let late = app()
        .status
        .with_untracked(|status| lateness(&of.freshness, status));
    let reported = of
        .freshness
        .facts_at_ms
        .map_or_else(|| "never".to_owned(), moment);
    let allowed = COMMANDS.into_iter().filter(|(id, ..)| allows(&of.can, id));
    let buttons = allowed.map(|(_, label, route, explanation)| {
        let name = of.name.clone();
        button("", &format!("{label}…"), move || {
            let compose = with_reason(route.of(&name), "");
            Question::new(&format!("{label} for {name}?"), label, explanation, compose)
                .field(Field::RequiredText("Reason"))
                .ask();
        })
    });
    let parts = vec![
        paragraph(mark_class(of.tone), &of.sentence),
        block("line", counts),
        facts(vec![
            ("Telemetry", late.unwrap_or_else(|| "fresh".to_owned())),
            ("Observer's last report", reported),
            ("Circuit breaker", of.breaker.clone()),
            ("Assist", of.assist_grant.clone()),
        ]),
        table(
            &["Telemetry", "Workloads", "Gaps"],
            of.coverage.iter().map(coverage_row).collect(),
            "",
        ),
        unattributed(&of.unattributed),
        block("answers", buttons.collect()),
    ];
    panel(&of.name, parts)
}

fn coverage_row(coverage: &Coverage) -> Vec<AnyView> {
    let lacking = coverage.of.saturating_sub(coverage.covered);
    let gaps = if lacking == 0 {
        span("quiet", "none")
    } else {
        let mut names = coverage.missing.join(", ");
        if lacking as usize > coverage.missing.len() {
            names.push_str(" …");
        }
        let parts = vec![
            paragraph("", &coverage.without),
            paragraph("small quiet", &names),
        ];
        details(&format!("{lacking} without"), parts)
    };
    let covered = format!("{} of {}", coverage.covered, coverage.of);
    vec![span("", &coverage.title), span("nowrap", &covered), gaps]
}

fn unattributed(senders: &[Unattributed]) -> AnyView {
    if senders.is_empty() {
        return nothing();
    }
    let rows = senders.iter().map(|sender| {
        let why = match sender.reason.as_str() {
            "shared_name" => "several workloads use this name",
            "unknown_pod" => "the observer does not know the pod",
            "nameless" => "the telemetry names neither a service nor a pod",
            other => other,
        };
        vec![
            span("", &sender.sender),
            span("nowrap", &sender.signals.to_string()),
            span("", why),
            span("", &sender.fix),
        ]
    });
    let warning = "Some telemetry belongs to no workload, so Picket cannot detect faults in it. A \
                   sender disappears from here 15 minutes after it is fixed.";
    let senders = table(
        &["Sender", "Signals", "Why", "What to do"],
        rows.collect(),
        "",
    );
    block("stack", vec![paragraph("mark asks", warning), senders])
}

fn part_table(parts: &[&Part], now_ms: i64) -> AnyView {
    let rows = parts.iter().map(|part| {
        let error = part
            .error_at_ms
            .map(|at| format!("{}: {}", moment(at), part.error));
        vec![
            span("", &part.title),
            span(
                if part.is_trouble { "mark asks" } else { "" },
                &standing(part, now_ms),
            ),
            span("", &part.missing),
            span("", &error.unwrap_or_default()),
        ]
    });
    table(
        &["Part", "State", "Effect", "Last error"],
        rows.collect(),
        "",
    )
}

fn parts(status: &Status) -> AnyView {
    let clock = &status.clock;
    let (troubled, others): (Vec<&Part>, Vec<&Part>) =
        status.safety.parts.iter().partition(|part| part.is_trouble);
    let others = match others.len() {
        0 if troubled.is_empty() => paragraph(
            "empty",
            "Each part appears here once it has reported on its work.",
        ),
        0 => nothing(),
        well => details(
            &format!("{} without trouble", count(well as u32, "part")),
            vec![part_table(&others, clock.now_ms)],
        ),
    };
    let leader = clock
        .leader
        .map_or_else(|| "no leader".to_owned(), |id| format!("leader node {id}"));
    let kind = if clock.demonstration {
        " It uses demonstration certificates, so no real actuator accepts its permits."
    } else {
        ""
    };
    let coordinator = format!(
        "Coordinator: {leader}, ledger revision {}, restore epoch {}.{kind}",
        clock.revision, clock.restore_epoch
    );
    panel(
        "Picket's parts",
        vec![
            part_table(&troubled, clock.now_ms),
            others,
            paragraph("small quiet", &coordinator),
        ],
    )
}
