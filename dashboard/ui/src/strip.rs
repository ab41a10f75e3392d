//! The top bar: the cluster, the search, the agents' phases, violations, Picket's own trouble, and
//! STOP.

use crate::app::{Connection, app};
use crate::controls::{input, or_none, select};
use crate::pages::agents::phase_in_force;
use crate::stop::stop_button;
use crate::time::moment;
use crate::widgets::{block, capitalized, link, live, nothing, span};
use crate::{restriction, router};
use leptos::prelude::*;
use picket_dashboard_api::status::Status;
use picket_dashboard_api::wire::{Agent, ClusterFreshness, Part, Safety};
use picket_dashboard_presentation::address::{AgentTab, Page};
use picket_dashboard_presentation::figures::{count, duration};

/// The phases, from the lowest.
pub const PHASES: [&str; 3] = ["observe", "assist", "autonomous"];

pub fn strip() -> Vec<AnyView> {
    let state = live(|| {
        let status = app().status.get();
        let safety = &status.safety;
        let standing = vec![
            block(
                "phases",
                safety.agents.iter().map(phase_indicator).collect(),
            ),
            restriction::tag(&app().counts().unwrap_or_default().restrictions, ""),
            trouble(&status),
            violations(safety, app().connection.get()),
        ];
        vec![block("standing", standing), stop_button(&safety.stop)].into_any()
    });
    vec![live(cluster_selector), search(), state]
}

fn cluster_selector() -> AnyView {
    let clusters = or_none("All clusters", app().clusters.get());
    select("Selected cluster", clusters, &app().cluster.get(), |name| {
        router::select_cluster(&name);
    })
}

fn search() -> AnyView {
    let text = StoredValue::new(String::new());
    let field = input(
        "search",
        "Search or ask",
        "Search or ask…",
        "",
        move |typed| text.set_value(typed),
    );
    let ask = move || {
        app().asked.set(text.get_value());
        router::go(Page::Ask.with("q", text.get_value().trim()));
    };
    view! { <form on:submit=move |event| { event.prevent_default(); ask(); }>{field}</form> }
        .into_any()
}

fn violations(safety: &Safety, connection: Connection) -> AnyView {
    let href = Page::Agents.href();
    let broken: u64 = safety.violations.iter().map(|one| one.count).sum();
    if broken > 0 {
        let mut text = count(broken as u32, "safety violation");
        for agent in safety.agents.iter().filter(|a| a.gate.violations > 0) {
            text.extend([" · ", agent.title.as_str()]);
        }
        link("tag mark bad", &href, &text)
    } else if connection == Connection::Live && !safety.violations.is_empty() {
        link("tag mark good", &href, "No violations")
    } else {
        // Without current data, a zero would be a claim.
        link("tag quiet", &href, "Violations unknown")
    }
}

/// Returns for example "In Assist since 14:03:22: promoted by kim".
pub fn phase_sentence(agent: &Agent) -> String {
    let how = if agent.by_fiat {
        " (granted, not earned)"
    } else {
        ""
    };
    // The reason for Observe may be a STOP that has ended since the grant came back.
    if agent.phase == PHASES[0] && !agent.assist_in.is_empty() {
        return format!(
            "In Assist in {}, by a grant. Elsewhere in Observe",
            agent.assist_in.join(", ")
        );
    }
    // An agent whose phase has never changed has neither a time nor a reason.
    let mut sentence = format!("In {}", capitalized(&agent.phase));
    if agent.since_ms > 0 {
        sentence = format!("{sentence} since {}", moment(agent.since_ms));
    }
    sentence.push_str(how);
    if !agent.because.is_empty() {
        sentence = format!("{sentence}: {}", agent.because);
    }
    sentence
}

fn phase_indicator(agent: &Agent) -> AnyView {
    let content = vec![
        span("", &agent.title),
        span("strong", &phase_in_force(agent)),
    ];
    let href = Page::Agent(agent.id.clone(), AgentTab::Record).href();
    view! {
        <a href=router::href_of(&href) title=phase_sentence(agent) data-agent=agent.id.clone() data-phase=agent.phase.clone()>
            {content}
        </a>
    }
    .into_any()
}

/// Says what is wrong with the age of a cluster's telemetry; `None` if it is fresh.
pub fn lateness(of: &ClusterFreshness, status: &Status) -> Option<String> {
    match of.telemetry_at_ms.map(|at| status.clock.now_ms - at) {
        _ if of.unknown => Some("unknown".to_owned()),
        None => Some("not sent".to_owned()),
        Some(age) if age > status.freshness.fresh_within_ms => {
            Some(format!("late by {}", duration(age)))
        }
        Some(_) => None,
    }
}

/// Returns for example `silent for 2 min`.
pub fn standing(part: &Part, now_ms: i64) -> String {
    match (part.standing.as_str(), part.since_ms) {
        ("unheard", _) => "no report yet".to_owned(),
        (standing, Some(since_ms)) => format!("{standing} for {}", duration(now_ms - since_ms)),
        (standing, None) => standing.to_owned(),
    }
}

/// Names the first of Picket's parts that do not work, or else telemetry that has stopped.
fn trouble(status: &Status) -> AnyView {
    let parts = status.safety.parts.iter().filter(|part| part.is_trouble);
    let parts = parts.map(|part| format!("{} {}", part.title, standing(part, status.clock.now_ms)));
    // Telemetry is optional, so a cluster that has never sent any is not in trouble.
    let senders = status
        .freshness
        .clusters
        .iter()
        .filter(|of| of.telemetry_at_ms.is_some());
    let late = senders.filter_map(|of| {
        Some(format!(
            "Telemetry of {} {}",
            of.cluster,
            lateness(of, status)?
        ))
    });
    let mut all = parts.chain(late);
    let text = match (all.next(), all.count()) {
        (None, _) => return nothing(),
        (Some(first), 0) => first,
        (Some(first), rest) => format!("{first}, and {rest} more"),
    };
    link("tag mark asks", &Page::Clusters.href(), &capitalized(&text))
}
