//! One incident: what is broken, the repair, and then what proves it.

mod conclusion;
mod evidence;
pub mod judgement;
mod response;
mod timeline;

use super::post_mortem;
use crate::app::{allows, app};
use crate::chart::{chart, time_scale};
use crate::controls::copy_button;
use crate::dialog::command_button;
use crate::entry::{action_card, impact, notes};
use crate::graph::picture;
use crate::remote::{Refresh, remote};
use crate::request;
use crate::time::moment;
use crate::widgets::{
    block, code_lines, details, gravity_badge, link, nothing, panel, paragraph, place, prose, span,
    state_badge, title,
};
use leptos::prelude::{AnyView, RwSignal};
use picket_dashboard_api::incidents::{Curve, IncidentDetail, MarkKind};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Incident;
use picket_dashboard_presentation::address::{AgentTab, Page};

/// Further curves are shown on request.
const CURVES_SHOWN_MAX: usize = 2;

pub fn page(id: String) -> Vec<AnyView> {
    let (url, opened) = (routes::INCIDENT.of(&id), post_mortem::Opened::new(&id));
    let workload = RwSignal::new(String::new());
    let render = move |detail: IncidentDetail| story(detail, opened, workload);
    vec![
        remote(move || url.clone(), Refresh::Incidents, render),
        post_mortem::form(id, opened),
    ]
}

fn story(
    detail: IncidentDetail,
    opened: post_mortem::Opened,
    workload: RwSignal<String>,
) -> AnyView {
    let incident = &detail.incident;
    let top = vec![
        origin(incident),
        title("sentence problem", &incident.words.title),
        impact(incident),
        prose("cause", &incident.words.explanation),
        paragraph("small quiet", &incident.paging),
    ];
    let cards = |is_over: bool| {
        let entries = detail.entries.iter().rev();
        let entries = entries.filter(|entry| entry.state.over == is_over);
        block(
            "stack",
            entries
                .map(|entry| action_card(entry, Some(incident)))
                .collect(),
        )
    };
    let mut repairs = vec![
        cards(false),
        conclusion::conclusion(&detail),
        next_step(&detail),
        response::response(&detail),
        request::buttons(&detail.steering.requests, &incident.id, workload),
    ];
    // While the harm goes on, what a person can do matters more than what has ended.
    repairs.insert(if incident.open { repairs.len() } else { 3 }, cards(true));
    repairs.push(super::page_settings::of_incident(&detail));
    repairs.push(judgement::judgement(&detail));
    let proof = vec![
        curves(&detail),
        evidence::facts(&detail),
        evidence::pods(&incident.words),
        surroundings(&detail),
        evidence::kept_pods(&detail.pods),
    ];
    let record = vec![
        timeline::timeline(&detail),
        post_mortem::summary(&detail, opened),
    ];
    let columns = [repairs, proof, record].map(|panels| block("stack", panels));
    block(
        "stack",
        vec![block("tight", top), block("story", columns.into())],
    )
}

fn origin(incident: &Incident) -> AnyView {
    let agent = Page::Agent(incident.agent.clone(), AgentTab::Record).href();
    let since = format!(
        "{} · began {}",
        place(&incident.service),
        moment(incident.onset_ms)
    );
    let parts = vec![
        gravity_badge(incident),
        state_badge(&incident.state),
        span("small quiet", &since),
        link(
            "end small quiet optional",
            &agent,
            &format!("{} agent", app().agent_title(&incident.agent)),
        ),
        span("small quiet optional", &incident.id),
    ];
    block("line", parts)
}

/// Says what a person can do while Picket has no repair under way.
fn next_step(detail: &IncidentDetail) -> AnyView {
    let (incident, words) = (&detail.incident, &detail.incident.words);
    let (obstacle, can_ask) = (
        &detail.steering.obstacle,
        allows(&detail.steering.can, "ask-again"),
    );
    let has_advice = can_ask
        || !obstacle.is_empty()
        || !words.next_step.is_empty()
        || !words.next_command.is_empty()
        || !words.notes.is_empty();
    if !incident.open || !has_advice || detail.entries.iter().any(|entry| !entry.state.over) {
        return nothing();
    }
    let mut parts = vec![prose("", &words.next_step)];
    if !obstacle.is_empty() {
        parts.insert(
            0,
            paragraph(
                "note mark asks",
                &format!("The repair is not offered: {obstacle}."),
            ),
        );
    }
    if !words.next_command.is_empty() {
        parts.push(code_lines(vec![("", words.next_command.clone())]));
        parts.push(block(
            "answers",
            vec![copy_button("Copy the command", &words.next_command)],
        ));
    }
    parts.push(notes(incident));
    if can_ask {
        let again = command_button("Propose again", routes::ASK_AGAIN.of(&incident.id));
        parts.push(block("answers", vec![again]));
    }
    panel("What to do next", parts)
}

/// Shows the curves that deviate for the workload at fault. The server lists its curves first.
fn curves(detail: &IncidentDetail) -> AnyView {
    let Some(first) = detail.curves.first() else {
        return nothing();
    };
    let time = time_scale(&detail.curves, &detail.marks);
    let deviates = |curve: &Curve| {
        curve.service == first.service && curve.points.iter().any(|point| point.is_breach)
    };
    let (mut shown, mut others) = (Vec::new(), Vec::new());
    for curve in &detail.curves {
        let is_shown = shown.is_empty() || (deviates(curve) && shown.len() < CURVES_SHOWN_MAX);
        let charts = if is_shown { &mut shown } else { &mut others };
        charts.push(chart(curve, time, &detail.marks, "limit"));
    }
    let legend = if !deviates(first) {
        "No measurement has left its usual range so far."
    } else if detail
        .marks
        .iter()
        .all(|mark| mark.kind == MarkKind::Change)
    {
        "The grey band is the usual range."
    } else {
        "The grey band is the usual range. The time after Picket acted is shaded."
    };
    let others = match others.len() {
        0 => nothing(),
        number => details(
            &format!("Other curves ({number})"),
            vec![block("charts", others)],
        ),
    };
    block(
        "panel",
        vec![
            block("charts", shown),
            paragraph("small quiet", legend),
            others,
        ],
    )
}

fn surroundings(detail: &IncidentDetail) -> AnyView {
    let nodes = &detail.graph.nodes;
    if nodes.len() < 2 {
        return nothing();
    }
    let reached = nodes
        .iter()
        .filter(|node| node.hops.is_some_and(|hops| hops > 0));
    let reached: Vec<&str> = reached.map(|node| node.name.as_str()).collect();
    let text = match reached[..] {
        [] if detail.graph.calls_unknown => super::services::CALLS_UNKNOWN.to_owned(),
        [] => "No known service depends on this one.".to_owned(),
        [one] => format!("{one} depends on it."),
        _ => format!("{} depend on it.", reached.join(", ")),
    };
    let namespace = detail
        .incident
        .service
        .split('/')
        .nth(1)
        .unwrap_or_default();
    panel(
        "Who is affected",
        vec![prose("quiet", &text), picture(&detail.graph, namespace)],
    )
}
