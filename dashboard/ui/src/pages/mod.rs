//! One module for each page.

mod access;
mod actions;
mod agent;
pub mod agents;
mod approvals;
mod ask;
mod audit;
mod checklist;
mod clusters;
mod findings;
mod incident;
mod incidents;
mod mutes;
mod overview;
mod page_settings;
mod policy;
mod post_mortem;
mod report;
mod savings;
mod services;

use crate::widgets::{block, link, paragraph, title};
use leptos::prelude::AnyView;
use picket_dashboard_presentation::address::Page;

pub fn show(page: Page) -> AnyView {
    let parts = match page {
        Page::Overview => overview::page(),
        Page::Incidents => incidents::page(),
        Page::Incident(id) => incident::page(id),
        Page::Ask => ask::page(),
        Page::Approvals => approvals::page(),
        Page::Actions => actions::list_page(),
        Page::Action(id) => actions::entry_page(id),
        Page::Savings => savings::page(),
        Page::Findings => findings::page(),
        Page::Report => report::page(),
        Page::Services => services::page(),
        Page::Agents => agents::page(),
        Page::Agent(name, tab) => agent::page(name, tab),
        Page::Freezes => policy::freezes::page(),
        Page::Mutes => mutes::page(),
        Page::Clusters => clusters::page(),
        Page::Audit => audit::page(),
        Page::Access => access::page(),
        Page::NotFound => vec![
            title("", "There is no such page"),
            paragraph("", "The address may be mistyped or incomplete."),
            link("", "/", "Go to the overview"),
        ],
    };
    block("stack", parts)
}
