//! The policy in force for one service, and where each value comes from.

use super::policy::shown_for;
use super::policy_form::name_of;
use crate::caller::Caller;
use crate::failure::Reply;
use crate::in_force;
use axum::Json;
use axum::extract::Query;
use picket_core::access::Target;
use picket_core::policy::{Origin, ValueInForce};
use picket_dashboard_api::restrictions::{self as api, AgentValues, ServicePolicy};
use serde::Deserialize;

#[derive(Deserialize)]
pub struct Chosen {
    pub service: String,
}

fn describe(one: &ValueInForce) -> api::ValueInForce {
    api::ValueInForce {
        name: name_of(&one.key),
        value: match one.value.trim_matches(['[', ']']) {
            "" => "none".to_owned(),
            value => value.replace('_', " "),
        },
        origin: one.origin.to_string(),
        is_tuned: matches!(one.origin, Origin::Agent | Origin::Place(_)),
    }
}

pub async fn show(caller: Caller, Query(chosen): Query<Chosen>) -> Reply<ServicePolicy> {
    let service = caller.service(&chosen.service)?;
    let mesh = &caller.server.mesh;
    let (whole, mut manifests) = tokio::try_join!(mesh.policy_view(), mesh.agents())?;
    manifests.retain(|one| {
        caller
            .access
            .sees(&Target::service(&service).of_agent(one.name))
    });
    let (view, mut shown) = (caller.view(), ServicePolicy::default());
    for manifest in &manifests {
        let policy = shown_for(&caller, manifest.name, whole.clone());
        let found = policy.for_service(manifest, &service, view.now);
        for one in &found.restrictions {
            if shown.restrictions.iter().all(|known| known.id != one.id) {
                shown
                    .restrictions
                    .push(in_force::describe(&view, &policy, one));
            }
        }
        shown.agents.push(AgentValues {
            agent: found.agent.to_string(),
            values: found
                .settings
                .iter()
                .chain(&found.limits)
                .map(describe)
                .collect(),
            has_rules: found.has_rules,
        });
    }
    Ok(Json(shown))
}
