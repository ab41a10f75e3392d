//! Shows freezes and caps, and ends one.

use crate::controls::button;
use crate::dialog::{Question, with_reason};
use crate::time::moment;
use crate::widgets::{block, capitalized, link, list, nothing, paragraph, prose, row, span};
use leptos::prelude::AnyView;
use picket_dashboard_api::policy::Matches;
use picket_dashboard_api::restrictions::{Restriction, RestrictionCounts};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::count;

/// Shows for example `1 freeze · 2 caps`, or nothing. A cap is an everyday state, so it is quiet.
pub fn tag(counts: &RestrictionCounts, cluster: &str) -> AnyView {
    let (freezes, caps) = (count(counts.freezes, "freeze"), count(counts.caps, "cap"));
    let (class, text) = match (counts.freezes, counts.caps) {
        (0, 0) => return nothing(),
        (0, _) => ("tag quiet", caps),
        (_, 0) => ("tag mark asks", freezes),
        _ => ("tag mark asks", format!("{freezes} · {caps}")),
    };
    link(class, &Page::Freezes.with("cluster", cluster).href(), &text)
}

/// Returns when a freeze applies; empty for a cap.
pub fn hours(one: &Restriction) -> String {
    match one.period_ms {
        Some((_, until)) if one.is_active => format!("until {}", moment(until)),
        Some((from, until)) => format!("from {} until {}", moment(from), moment(until)),
        None => one.schedule.clone(),
    }
}

pub fn matches(found: &Matches) -> AnyView {
    let mut parts = vec![paragraph("small quiet", &found.sentence)];
    for warning in &found.warnings {
        parts.push(prose("small mark asks", &(capitalized(warning) + ".")));
    }
    block("tight", parts)
}

/// Returns what a dialog says about it.
pub fn facts(one: &Restriction) -> Vec<(&'static str, String)> {
    vec![
        ("Rule", one.title.clone()),
        ("Time", hours(one)),
        ("Reason", one.why.clone()),
        ("Workloads", one.matches.sentence.clone()),
    ]
}

fn ask_to_end(one: &Restriction) {
    let title = if one.is_freeze {
        "End this freeze?"
    } else {
        "End this cap?"
    };
    let explanation = "Picket removes it for good. All other freezes, caps and limits still apply.";
    let compose = with_reason(routes::END_RESTRICTION.of(&one.id), "");
    let mut question = Question::new(title, "End", explanation, compose);
    question.facts = facts(one);
    question.ask();
}

fn entry(one: &Restriction) -> AnyView {
    let state = match (one.is_active, one.is_freeze) {
        (false, _) => span("tag quiet", "Not active now"),
        (true, true) => span("tag mark asks", "Frozen"),
        (true, false) => span("tag quiet", "Cap"),
    };
    let mut heading = vec![state, span("strong", &one.title), span("", &hours(one))];
    if one.can_end {
        let one = one.clone();
        heading.push(button("end", "End…", move || ask_to_end(&one)));
    }
    let parts = vec![
        block("line", heading),
        paragraph("", &one.why),
        matches(&one.matches),
        paragraph("small quiet", &format!("{} · {}", one.origin, one.id)),
    ];
    row(&one.id, parts)
}

pub fn rows(all: &[Restriction], empty: &str) -> AnyView {
    list("rows", all.iter().map(entry).collect(), empty)
}
