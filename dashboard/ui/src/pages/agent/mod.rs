//! One agent: its track record and phase, savings, diagnoses, playbooks, policy and shadow report.

mod judge;
mod playbooks;
mod record;
mod report;
mod security;

pub use judge::judgement_prompt;

use super::{policy, savings};
use crate::app::app;
use crate::widgets::{live, tabs, title};
use leptos::prelude::AnyView;
use picket_dashboard_presentation::address::{AgentTab, Page};

pub fn page(name: String, tab: AgentTab) -> Vec<AnyView> {
    let protects = matches!(name.as_str(), "sre" | "secops");
    let shown = AgentTab::ALL.into_iter();
    let shown = shown.filter(|other| match other {
        AgentTab::Savings => !protects,
        AgentTab::Security => name == "secops",
        AgentTab::Playbooks => name == "sre",
        _ => true,
    });
    let links = shown.map(|other| {
        let text = match other {
            AgentTab::Record => "Track record",
            AgentTab::Savings => "Savings",
            AgentTab::Security => "Security",
            AgentTab::Judge => "Judge",
            AgentTab::Playbooks => "Playbooks",
            AgentTab::Policy => "Policy",
            AgentTab::Versions => "Versions",
            AgentTab::Report => "Shadow report",
        };
        (
            Page::Agent(name.clone(), other).href(),
            text.to_owned(),
            other == tab,
        )
    });
    let links = tabs("This agent", links.collect());
    let id = name.clone();
    let heading = live(move || title("", &format!("{} agent", app().agent_title(&id))));
    let content = match tab {
        AgentTab::Record => record::tab(name),
        AgentTab::Savings => savings::tab(&name),
        AgentTab::Security => security::tab(name),
        AgentTab::Judge => judge::tab(name),
        AgentTab::Playbooks => playbooks::tab(),
        AgentTab::Policy => policy::tab(name),
        AgentTab::Versions => policy::versions::tab(name),
        AgentTab::Report => report::tab(name),
    };
    vec![heading, links, content]
}
