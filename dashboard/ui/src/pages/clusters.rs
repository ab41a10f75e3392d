//! The health and the telemetry coverage of each cluster, and the health of Picket's own parts.

use crate::app::{allows, app};
use crate::controls::button;
use crate::dialog::{Field, Question, with_reason};
use crate::remote::{Refresh, UNKNOWN, remote};
use crate::restriction;
use crate::strip::{lateness, standing};
use crate::table::{Row, by_number, by_text, sortable, table, text_cell};
use crate::time::moment;
use crate::widgets::{
    block, details, facts, link, live, mark_class, nothing, panel, paragraph, prose, span, tag,
    tag_link, title,
};
use leptos::prelude::*;
use picket_dashboard_api::routes::{self, Route};
use picket_dashboard_api::services::{Cluster, Coverage};
use picket_dashboard_api::status::Status;
use picket_dashboard_api::wire::{Part, Tone, Unattributed};
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::{count, money};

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

const NO_CLUSTER: &str = "No cluster has reported yet. Each appears here once its observer runs or its telemetry arrives.";

fn clusters(clusters: Vec<Cluster>) -> AnyView {
    let headers = [
        "Name",
        "State",
        "Connection",
        "Picket version",
        "Mode",
        "Picket may write",
        "Nodes",
        "Workloads",
    ];
    let join = "To join another cluster, run `picket cluster add NAME`.";
    let rows = clusters.iter().map(cluster_row).collect();
    let mut parts = vec![block(
        "panel",
        vec![
            sortable(&headers, rows, NO_CLUSTER),
            prose("small quiet", join),
        ],
    )];
    let chosen = app().parameter("cluster");
    parts.extend(
        clusters
            .iter()
            .filter(|of| of.name == chosen || clusters.len() == 1)
            .map(cluster),
    );
    block("stack", parts)
}

fn name_link(of: &Cluster) -> AnyView {
    link(
        "strong nowrap",
        &Page::Clusters.with("cluster", &of.name).href(),
        &of.name,
    )
}

fn state(of: &Cluster) -> AnyView {
    let incidents = Page::Incidents
        .with("cluster", &of.name)
        .with("state", "open");
    match of.incidents_open {
        _ if !of.is_connected => tag(Tone::Bad, &of.connection),
        _ if !of.breaker.is_empty() => tag(Tone::Asks, "Actions paused"),
        0 if of.workloads_degraded > 0 => {
            tag(Tone::Asks, &format!("{} degraded", of.workloads_degraded))
        }
        0 if matches!(of.tone, Tone::Asks | Tone::Bad) || !of.unattributed.is_empty() => {
            tag(Tone::Asks, "Needs a look")
        }
        0 if of.workloads_measured == 0 => tag(Tone::Quiet, "Not measured"),
        0 if of.workloads_measured < of.workloads => {
            let (seen, unseen) = (of.workloads_measured, of.workloads - of.workloads_measured);
            span("", &format!("{seen} healthy, {unseen} not measured"))
        }
        0 => tag(Tone::Good, "Healthy"),
        open => tag_link(Tone::Bad, &incidents.href(), &count(open, "incident")),
    }
}

fn cluster_row(of: &Cluster) -> Row {
    let modes: Vec<String> = of
        .modes
        .iter()
        .map(|(agent, phase)| format!("{agent} {}", crate::widgets::capitalized(phase)))
        .collect();
    let modes = modes.join(" · ");
    let services = Page::Services.with("cluster", &of.name).href();
    let cells = vec![
        by_text(&of.name, name_link(of)),
        by_number(
            Some(if of.is_connected {
                of.incidents_open.into()
            } else {
                f64::MAX
            }),
            state(of),
        ),
        text_cell(if of.is_connected { "" } else { "bad" }, &of.connection),
        text_cell(
            "",
            if of.version.is_empty() {
                "unknown"
            } else {
                &of.version
            },
        ),
        by_text(
            &modes,
            block(
                "line",
                vec![
                    span("", &modes),
                    restriction::tag(&of.restrictions, &of.name),
                ],
            ),
        ),
        text_cell(
            "",
            match of.may_write {
                Some(true) => "yes",
                Some(false) => "no, read-only",
                None => "unknown",
            },
        ),
        match of.nodes.filter(|_| of.is_connected) {
            Some((ready, all)) if ready < all => {
                text_cell("mark bad", &format!("{ready} of {all} ready"))
            }
            Some((_, all)) => by_number(Some(all.into()), span("", &all.to_string())),
            None => text_cell("quiet", "unknown"),
        },
        by_number(
            Some(of.workloads.into()),
            link("", &services, &of.workloads.to_string()),
        ),
    ];
    (of.name.clone(), cells)
}

/// The clusters on the overview, those in trouble first.
pub fn summary() -> AnyView {
    let render = |mut clusters: Vec<Cluster>| {
        clusters.sort_by_key(|of| (of.is_connected, std::cmp::Reverse(of.incidents_open)));
        let shown = super::overview::ROWS_MAX + 1;
        let rows = clusters.iter().take(shown).map(|of| {
            // The last figures of a silent cluster may be wrong by now.
            let figure = |page: Page, text: String| match of.is_connected {
                true => link("", &page.with("cluster", &of.name).href(), &text),
                false => span("quiet", "–"),
            };
            vec![
                name_link(of),
                match of.restrictions.freezes {
                    0 => state(of),
                    _ => block(
                        "line",
                        vec![state(of), restriction::tag(&of.restrictions, &of.name)],
                    ),
                },
                figure(Page::Services, of.workloads.to_string()),
                match of.is_saving_measured {
                    true if of.savings.is_empty() => figure(Page::Savings, "none".to_owned()),
                    true => {
                        let amounts = of
                            .savings
                            .iter()
                            .map(|total| money(total.found, &total.currency));
                        figure(Page::Savings, Vec::from_iter(amounts).join(" + "))
                    }
                    false => span("quiet", "not measured"),
                },
                match of.are_risks_measured {
                    true => figure(Page::Findings, of.risks_high.to_string()),
                    false => span("quiet", "not measured"),
                },
            ]
        });
        let all = (clusters.len() > shown).then(|| {
            link(
                "small",
                &Page::Clusters.href(),
                &format!("All {} clusters", clusters.len()),
            )
        });
        let headers = ["Name", "State", "Workloads", "Savings", "High risks"];
        block(
            "stack",
            vec![
                table(&headers, rows.collect(), NO_CLUSTER),
                all.unwrap_or_else(nothing),
            ],
        )
    };
    panel(
        "Clusters",
        vec![remote(
            || routes::CLUSTERS.path.to_owned(),
            Refresh::Incidents,
            render,
        )],
    )
}

fn cluster(of: &Cluster) -> AnyView {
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
        prose(mark_class(of.tone), &of.sentence),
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
        let names = coverage.missing.join(", ");
        let parts = vec![
            prose("", &coverage.without),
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
            prose("", &sender.fix),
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
        &["Component", "State", "Effect", "Last error"],
        rows.collect(),
        "",
    )
}

fn parts(status: &Status) -> AnyView {
    if status.safety.parts.is_empty() && !app().is_current.get() {
        return panel("Picket's own health", vec![paragraph("empty", UNKNOWN)]);
    }
    let clock = &status.clock;
    let (troubled, others): (Vec<&Part>, Vec<&Part>) =
        status.safety.parts.iter().partition(|part| part.is_trouble);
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
        "Picket's own health",
        vec![
            part_table(&troubled, clock.now_ms),
            details(
                &format!(
                    "{} without trouble",
                    count(others.len() as u32, "component")
                ),
                vec![
                    part_table(&others, clock.now_ms),
                    paragraph("small quiet", &coordinator),
                ],
            ),
        ],
    )
}
