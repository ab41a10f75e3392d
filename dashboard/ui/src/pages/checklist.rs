//! The overview's checklist for a new installation.

use crate::app::app;
use crate::widgets::{block, item, link, list, nothing, panel, prose, span, tag};
use leptos::prelude::AnyView;
use picket_dashboard_api::status::{Overview, SetupKind, SetupStep};
use picket_dashboard_api::wire::Tone;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::count;

/// Incidents and repairs need the screen more.
fn is_folded(overview: &Overview) -> bool {
    let is_calm = overview.needs_you.is_empty()
        && overview.incidents.is_empty()
        && overview.to_judge.is_none();
    !is_calm && app().parameter("setup").is_empty()
}

fn heading(steps: &[SetupStep]) -> String {
    let left = steps.iter().filter(|step| !step.is_done).count();
    format!("Set up Picket: {} left", count(left as u32, "step"))
}

/// The link that stands for the folded checklist.
pub fn reminder(overview: &Overview) -> AnyView {
    if overview.checklist.is_empty() || !is_folded(overview) || overview.status.headline.is_alert {
        return nothing();
    }
    let href = app().within(Page::Overview).with("setup", "open").href();
    link("small end optional", &href, &heading(&overview.checklist))
}

pub fn steps(overview: &Overview) -> AnyView {
    if overview.checklist.is_empty() || is_folded(overview) {
        return nothing();
    }
    let rows = overview.checklist.iter().map(step_row).collect();
    panel(&heading(&overview.checklist), vec![list("rows", rows, "")])
}

fn step_row(step: &SetupStep) -> AnyView {
    let name = match step.kind {
        SetupKind::Metrics => "Metrics",
        SetupKind::Receiver => "A receiver",
        SetupKind::Heartbeat => "A heartbeat",
        SetupKind::Writes => "Permission to write",
        SetupKind::Assist => "Assist",
    };
    let state = match step.is_done {
        true => tag(Tone::Good, "Done"),
        false => tag(Tone::Asks, "To do"),
    };
    let mut line = vec![state, span("strong", name), span("", &step.what)];
    if !step.guide.is_empty() {
        line.push(link("small", &step.guide, "Read the guide"));
    }
    line.extend(step.cluster.as_deref().map(|cluster| {
        let href = Page::Clusters.with("cluster", cluster).href();
        link("small end", &href, &format!("Open {cluster}"))
    }));
    item(vec![block("line", line), prose("quiet", &step.next)])
}
