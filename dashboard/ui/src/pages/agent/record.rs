//! An agent's phase, its accuracy over time, and what is missing for the next phase.

use crate::app::{allows, app};
use crate::chart::chart;
use crate::controls::button;
use crate::dialog::{Field, Question};
use crate::http::{Request, request_id};
use crate::pages::agents::{next_phase, outlook};
use crate::remote::{Refresh, absence, remote};
use crate::strip::{PHASES, phase_sentence};
use crate::widgets::{block, bullets, capitalized, facts, link, panel, paragraph};
use leptos::prelude::AnyView;
use picket_dashboard_api::agents::{AgentDetail, PhaseRequest};
use picket_dashboard_api::incidents::{Curve, Point, Unit};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::{Agent, Gate};
use picket_dashboard_presentation::address::{AgentTab, Page};
use picket_dashboard_presentation::figures::percent;
use picket_dashboard_presentation::plot::Scale;

const CHART_SPAN_MIN_MS: i64 = 10 * 60_000;

pub fn tab(name: String) -> AnyView {
    remote(move || routes::AGENT.of(&name), Refresh::Agents, record)
}

/// Returns for example `96 %; the true accuracy is likely between 91 % and 99 %`.
fn accuracy_in_words(gate: &Gate) -> String {
    match gate.accuracy {
        Some(share) => format!(
            "{}; the true accuracy is likely between {} and {}",
            percent(share),
            percent(gate.low),
            // The interval is computed in steps, and ends just below 100 %.
            percent(gate.high.max(share))
        ),
        None => "unknown: no diagnosis is judged yet".to_owned(),
    }
}

fn record(detail: AgentDetail) -> AnyView {
    let (agent, gate) = (&detail.agent, &detail.agent.gate);
    let judge = Page::Agent(agent.id.clone(), AgentTab::Judge).href();
    let diagnoses = Page::Incidents.with("agent", &agent.id).href();
    let links = vec![
        link(
            "",
            &judge,
            &format!("Diagnoses to judge ({})", detail.to_judge.len()),
        ),
        link("", &diagnoses, "All its incidents"),
    ];
    let figures = facts(vec![
        ("Accuracy", accuracy_in_words(gate)),
        (
            "Judged",
            format!(
                "{} of {} right; {} must be judged",
                gate.correct, gate.episodes, gate.episodes_min
            ),
        ),
        (
            "Coverage",
            format!(
                "{}, with {} incidents undiagnosed; {} required",
                percent(gate.coverage),
                gate.abstained,
                percent(gate.coverage_min)
            ),
        ),
        ("Violations", gate.violations.to_string()),
        ("Proposals by models", gate.models.clone()),
        ("Mitigations", gate.mitigations.clone()),
    ]);
    let accuracy = panel(
        "Accuracy",
        vec![figures, accuracy_chart(&detail), block("line", links)],
    );
    let parts = vec![
        paragraph("lead", &phase_sentence(agent)),
        paragraph("note asks", &detail.notice),
        block("halves", vec![accuracy, phase_panel(&detail)]),
    ];
    block("stack", parts)
}

fn accuracy_chart(detail: &AgentDetail) -> AnyView {
    let (Some(first), Some(last)) = (detail.accuracy.first(), detail.accuracy.last()) else {
        return absence("The accuracy is drawn here once the first diagnosis is judged.");
    };
    let points = detail.accuracy.iter().map(|point| Point {
        at_ms: point.at_ms,
        value: point.accuracy,
        band: Some((point.low, point.high)),
        is_breach: false,
    });
    let curve = Curve {
        title: "Accuracy with its 95 % interval".to_owned(),
        series: "The lower edge of the interval must reach the threshold. The interval stays valid however often it is checked.".to_owned(),
        unit: Unit::Share,
        points: points.collect(),
        limit: Some(detail.agent.gate.threshold),
        ..Curve::default()
    };
    let time = Scale {
        low: first.at_ms.min(last.at_ms - CHART_SPAN_MIN_MS) as f64,
        high: last.at_ms as f64,
    };
    chart(&curve, time, &[], "threshold")
}

fn phase_panel(detail: &AgentDetail) -> AnyView {
    let (agent, missing) = (&detail.agent, &detail.agent.gate.missing);
    let rank = |phase: &str| PHASES.iter().position(|known| *known == phase);
    let highest = rank(&detail.highest_phase).unwrap_or(PHASES.len() - 1);
    let next = next_phase(agent).filter(|next| rank(next) <= Some(highest));
    let outlook = match next {
        None if highest + 1 < PHASES.len() => format!(
            "The policy allows no phase above {}",
            capitalized(PHASES[highest])
        ),
        _ => outlook(agent),
    };
    let reversible = "It earned Autonomous with lowered requirements, so it asks before an action that cannot be undone.";
    let mut buttons = Vec::new();
    for (id, verb, phases) in [
        ("promote", "Promote", &agent.promotions),
        ("demote", "Demote", &agent.demotions),
    ] {
        let allowed = phases.iter().filter(|_| allows(&detail.can, id));
        buttons.extend(allowed.map(|phase| phase_button(agent, verb, phase)));
    }
    panel(
        "Phase",
        vec![
            paragraph("strong", &outlook),
            paragraph(
                "",
                if agent.is_reversible_only {
                    reversible
                } else {
                    ""
                },
            ),
            bullets(if next.is_some() { missing } else { &[] }),
            link(
                "small quiet",
                &Page::Agent(agent.id.clone(), AgentTab::Policy).href(),
                "The policy sets the requirements",
            ),
            block("answers", buttons),
        ],
    )
}

fn phase_button(agent: &Agent, verb: &'static str, phase: &str) -> AnyView {
    let explanation = match phase {
        "observe" => "The agent only records what it would do.",
        "assist" => "The agent proposes actions, and a person approves each one.",
        _ => {
            "The agent acts within its limits without asking, unless the policy demands an approval."
        }
    };
    let heading = format!("{verb} {} to {}?", agent.title, capitalized(phase));
    let url = routes::PHASE.of(&agent.id);
    let change = PhaseRequest {
        phase: phase.to_owned(),
        from: agent.phase.clone(),
        ..PhaseRequest::default()
    };
    let label = format!("{verb} to {}…", capitalized(phase));
    button("", &label, move || {
        let (url, mut body) = (url.clone(), change.clone());
        (body.request_id, body.stop_epoch) = (request_id(), app().stop_epoch());
        let question = Question::new(&heading, verb, explanation, move |answers| {
            let body = PhaseRequest {
                why: answers.concat(),
                ..body.clone()
            };
            Request::post(&url, &body)
        });
        question.field(Field::RequiredText("Reason")).ask();
    })
}
