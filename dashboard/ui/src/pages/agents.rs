//! All agents side by side, and the invariants.

use super::agent::accuracy_in_words;
use crate::app::app;
use crate::widgets::{
    block, capitalized, details, link, live, panel, paragraph, span, table, title,
};
use leptos::prelude::*;
use picket_dashboard_api::wire::{Agent, InvariantCount, Safety};
use picket_dashboard_presentation::address::{AgentTab, Page};

pub fn page() -> Vec<AnyView> {
    let content = live(|| app().status.with(|status| content(&status.safety)));
    vec![title("", "Agents"), content]
}

fn content(safety: &Safety) -> AnyView {
    let headers = [
        "Agent",
        "Phase",
        "Accuracy",
        "Violations",
        "Still missing",
        "Tasks",
    ];
    let rows = safety.agents.iter().map(agent_row).collect();
    let agents = table(
        &headers,
        rows,
        "No agent is registered, or your role covers none.",
    );
    block(
        "stack",
        vec![
            panel("Phases", vec![agents]),
            invariants(&safety.violations),
        ],
    )
}

fn agent_row(agent: &Agent) -> Vec<AnyView> {
    let to = |tab: AgentTab| Page::Agent(agent.id.clone(), tab).href();
    let gate = &agent.gate;
    let judge = match agent.judgements_due {
        0 => "Judge".to_owned(),
        due => format!("Judge ({due} due)"),
    };
    vec![
        link("strong", &to(AgentTab::Record), &agent.title),
        span("", &capitalized(&agent.phase)),
        span("", &accuracy_in_words(gate)),
        span(
            if gate.violations > 0 { "mark bad" } else { "" },
            &gate.violations.to_string(),
        ),
        span("quiet", &gate.missing.join("; ")),
        block(
            "line",
            vec![
                link("", &to(AgentTab::Judge), &judge),
                link("", &to(AgentTab::Policy), "Policy"),
            ],
        ),
    ]
}

fn invariant_table(invariants: &[&InvariantCount]) -> AnyView {
    let rows = invariants.iter().map(|invariant| {
        let state = match invariant.count {
            0 => span("mark passed", "holds"),
            count => span("mark bad", &format!("violated ×{count}")),
        };
        vec![
            span("nowrap", &invariant.id),
            state,
            span("", &invariant.says),
        ]
    });
    table(&["Invariant", "State", "Guarantee"], rows.collect(), "")
}

fn invariants(all: &[InvariantCount]) -> AnyView {
    let (violated, holding): (Vec<&InvariantCount>, Vec<&InvariantCount>) =
        all.iter().partition(|invariant| invariant.count > 0);
    let holding = if all.is_empty() {
        paragraph(
            "empty",
            "The invariants appear here once the coordinator has answered.",
        )
    } else {
        details(
            &format!("{} of {} invariants hold", holding.len(), all.len()),
            vec![invariant_table(&holding)],
        )
    };
    panel("Invariants", vec![invariant_table(&violated), holding])
}
