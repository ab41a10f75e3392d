//! The policy in force for the chosen service, and where each value comes from.

use crate::app::app;
use crate::remote::{Refresh, remote};
use crate::restriction;
use crate::table::table;
use crate::widgets::{block, capitalized, details, link, panel, paragraph, span};
use leptos::prelude::*;
use picket_dashboard_api::restrictions::{ServicePolicy, ValueInForce};
use picket_dashboard_api::routes::{self, encode};
use picket_dashboard_presentation::address::{AgentTab, Page};

pub fn in_force(service: &str) -> AnyView {
    let url = format!(
        "{}?service={}",
        routes::SERVICE_POLICY.path,
        encode(service)
    );
    panel(
        "Policy in force",
        vec![remote(move || url.clone(), Refresh::Agents, values)],
    )
}

fn cells(one: &ValueInForce) -> Vec<AnyView> {
    vec![
        span("", &capitalized(&one.name)),
        span(if one.is_tuned { "strong" } else { "" }, &one.value),
        span("quiet", &one.origin),
    ]
}

/// Shows what someone has tuned, and all values on request.
fn values(policy: ServicePolicy) -> AnyView {
    let headers = ["Agent", "Setting", "Value", "From"];
    let (mut tuned, mut agents) = (Vec::new(), Vec::new());
    for own in &policy.agents {
        let title = app().agent_title(&own.agent);
        for one in own.values.iter().filter(|one| one.is_tuned) {
            let mut row = cells(one);
            row.insert(0, span("", &title));
            tuned.push(row);
        }
        let editor = Page::Agent(own.agent.clone(), AgentTab::Policy).href();
        let parts = vec![
            table(&headers[1..], own.values.iter().map(cells).collect(), ""),
            paragraph(
                "",
                if own.has_rules {
                    "Its Cedar rules may forbid more."
                } else {
                    ""
                },
            ),
            link("", &editor, "Open its policy"),
        ];
        agents.push(details(&format!("All values of the {title} agent"), parts));
    }
    let parts = vec![
        restriction::rows(
            &policy.restrictions,
            "No freeze or cap covers this service.",
        ),
        table(
            &headers,
            tuned,
            "No agent has a limit or setting of its own for it.",
        ),
        block("tight", agents),
    ];
    block("stack", parts)
}
