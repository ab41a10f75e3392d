//! All agents side by side, and the guarantees that the coordinator checks.

use crate::app::app;
use crate::remote::{Refresh, absence, remote};
use crate::request;
use crate::stop::restoration;
use crate::strip::PHASES;
use crate::table::table;
use crate::widgets::{
    block, capitalized, details, link, live, nothing, panel, paragraph, span, title,
};
use leptos::prelude::*;
use picket_dashboard_api::ask::ModelRecord;
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::RequestSwitch;
use picket_dashboard_api::wire::{Agent, Gate, InvariantCount, Safety};
use picket_dashboard_presentation::address::{AgentTab, Page};
use picket_dashboard_presentation::figures::{count, number, percent};
use picket_dashboard_presentation::plot::Scale;

/// The accuracies that a gauge shows. No threshold is lower than 85 %.
const GAUGE: Scale = Scale {
    low: 0.7,
    high: 1.0,
};

pub fn page() -> Vec<AnyView> {
    let content = live(|| app().status.with(|status| content(&status.safety)));
    let url = || routes::REQUEST_SWITCH.path.to_owned();
    let switch = remote(url, Refresh::Agents, |state: RequestSwitch| {
        request::switch(&request::REQUESTS, &state)
    });
    vec![
        title("", "Agents and policy"),
        content,
        remote(
            || routes::CONCLUSIONS.path.to_owned(),
            Refresh::Periodically,
            conclusions,
        ),
        panel("Actions on request", vec![switch]),
        panel("Suggestions by models", vec![crate::suggesters::records()]),
    ]
}

fn conclusions(records: Vec<ModelRecord>) -> AnyView {
    if records.is_empty() {
        return nothing();
    }
    let rows = records.iter().map(|record| {
        let counts = [record.conclusions, record.right, record.wrong];
        let counts = counts.map(|count| span("", &count.to_string()));
        [span("", &record.model)]
            .into_iter()
            .chain(counts)
            .collect()
    });
    let headers = &["Model", "Conclusions", "Marked right", "Marked wrong"];
    let note = "People mark a conclusion on its incident's page. The record earns no autonomy.";
    let parts = vec![
        table(headers, rows.collect(), ""),
        paragraph("small quiet", note),
    ];
    panel("Conclusions by models", parts)
}

fn content(safety: &Safety) -> AnyView {
    let phases = "In Observe, an agent only records what it would do. In Assist, a person approves each \
                  action. In Autonomous, it acts alone within its policy.";
    let none = "No agent is registered, or your role covers none.";
    let parts = vec![
        if safety.agents.is_empty() {
            absence(none)
        } else {
            paragraph("quiet", phases)
        },
        restoration(&safety.stop, true),
        cards(&safety.agents, true),
        invariants(&safety.violations),
    ];
    block("stack", parts)
}

pub fn cards(agents: &[Agent], has_links: bool) -> AnyView {
    block(
        "columns",
        agents.iter().map(|agent| card(agent, has_links)).collect(),
    )
}

/// Returns the agent's phase in the selected cluster, or else the highest in any.
pub fn phase_in_force(agent: &Agent) -> String {
    let selected = app().cluster.get();
    let mut all: Vec<&str> = Vec::new();
    for (cluster, _) in app().clusters.get() {
        if selected.is_empty() || selected == cluster {
            let own = agent.differs_in.iter().find(|(name, _)| *name == cluster);
            all.push(own.map_or(&agent.phase, |(_, phase)| phase));
        }
    }
    let highest = PHASES.into_iter().rfind(|phase| all.contains(phase));
    let highest = highest.unwrap_or(&agent.phase);
    match all.iter().filter(|phase| **phase == highest).count() {
        n if n == all.len() => capitalized(highest),
        n => format!("{} in {}", capitalized(highest), count(n as u32, "cluster")),
    }
}

fn card(agent: &Agent, has_links: bool) -> AnyView {
    let (gate, in_force) = (&agent.gate, phase_in_force(agent));
    let to = |tab: AgentTab| Page::Agent(agent.id.clone(), tab).href();
    let violations = count(gate.violations, "violation");
    let heading = vec![
        link(
            "strong",
            &to(AgentTab::Record),
            &format!("{} agent", agent.title),
        ),
        span(
            if gate.violations > 0 {
                "end tag mark bad"
            } else {
                "end small quiet"
            },
            &violations,
        ),
    ];
    let current = PHASES
        .iter()
        .position(|phase| in_force.starts_with(&capitalized(phase)))
        .unwrap_or(0);
    let steps = PHASES
        .iter()
        .enumerate()
        .map(|(index, phase)| match index == current {
            true => span("strong", &in_force),
            false => span(
                if index < current { "done" } else { "" },
                &capitalized(phase),
            ),
        });
    let accuracy = vec![
        span(
            "number",
            &gate.accuracy.map_or_else(|| "–".to_owned(), percent),
        ),
        span(
            "small quiet",
            &match gate.episodes {
                0 => "none judged yet".to_owned(),
                all => format!("{} of {all} right", gate.correct),
            },
        ),
        gauge(gate),
    ];
    let judge = match agent.judgements_due {
        0 => "Judge".to_owned(),
        due => format!("Judge ({due} due)"),
    };
    let links = vec![
        link("button", &to(AgentTab::Policy), "Edit policy"),
        link("button", &to(AgentTab::Judge), &judge),
        link("", &to(AgentTab::Record), "Track record"),
    ];
    let due = (agent.judgements_due > 0).then(|| link("small asks", &to(AgentTab::Judge), &judge));
    let outlook = vec![
        span("small quiet", &outlook(agent)),
        due.filter(|_| !has_links).unwrap_or_else(nothing),
    ];
    let parts = vec![
        block("line", heading),
        block("steps", steps.collect()),
        block("line", accuracy),
        block("line", outlook),
        if has_links {
            block("answers", links)
        } else {
            nothing()
        },
    ];
    block("panel", parts)
}

/// Draws the accuracy and its confidence interval, whose left end must pass the threshold.
fn gauge(gate: &Gate) -> AnyView {
    let x = |share: f64| format!("{:.1}%", GAUGE.x(share));
    let measured = gate.accuracy.map_or_else(nothing, |share| {
        let width = format!("{:.1}%", GAUGE.x(gate.high.max(share)) - GAUGE.x(gate.low));
        view! { <rect class="range" x=x(gate.low) y="6" width=width height="8" rx="4" /><circle cx=x(share) cy="10" r="4" /> }.into_any()
    });
    let needs = format!("needs {} %", number(gate.threshold * 100.0));
    view! {
        <svg class="gauge end" role="img" aria-label=needs.clone()>
            <rect y="6" width="100%" height="8" rx="4" />
            {measured}
            <line x1=x(gate.threshold) x2=x(gate.threshold) y1="1" y2="19" />
            <text x="70%" y="31">{needs.clone()}</text>
        </svg>
    }
    .into_any()
}

/// Returns the phase that a promotion leads to. An agent that may only take reversible actions alone
/// can earn Autonomous once more, for all actions.
pub fn next_phase(agent: &Agent) -> Option<&'static str> {
    match agent.phase.as_str() {
        "observe" => Some(PHASES[1]),
        "assist" => Some(PHASES[2]),
        _ => agent.is_reversible_only.then_some(PHASES[2]),
    }
}

/// Returns for example "About 14 more right answers to earn Autonomous".
pub fn outlook(agent: &Agent) -> String {
    let Some(next) = next_phase(agent) else {
        return "Acts alone within its policy".to_owned();
    };
    let goal = match agent.is_reversible_only {
        true => "actions that cannot be undone, too".to_owned(),
        false if next == PHASES[1] && !agent.assist_in.is_empty() => {
            "its phase without a grant".to_owned()
        }
        false => capitalized(next),
    };
    match (agent.gate.right_answers_needed, agent.gate.missing.first()) {
        (_, None) if agent.promotions.is_empty() => format!("Has earned {goal}"),
        (_, None) => format!("Has earned {goal}; an admin can promote it"),
        (Some(needed @ 1..), _) => format!(
            "At least {} to earn {goal}",
            count(needed, "more right answer")
        ),
        (_, Some(missing)) => format!("To earn {goal}: {missing}"),
    }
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
    table(&["Id", "State", "Guarantee"], rows.collect(), "")
}

fn invariants(all: &[InvariantCount]) -> AnyView {
    let (violated, holding): (Vec<&InvariantCount>, Vec<&InvariantCount>) =
        all.iter().partition(|invariant| invariant.count > 0);
    let holding = if all.is_empty() {
        paragraph(
            "empty",
            "The guarantees appear here once the coordinator has answered.",
        )
    } else {
        details(
            &format!(
                "{} of {} guarantees have always held",
                holding.len(),
                all.len()
            ),
            vec![invariant_table(&holding)],
        )
    };
    panel("Safety", vec![invariant_table(&violated), holding])
}
