//! Where a person can ask for an action, and the policy's switches for requests and suggestions.

use super::policy::not_saved;
use crate::caller::Caller;
use crate::commands::{reason_or, submit};
use crate::failure::Reply;
use crate::view::View;
use crate::wire::CommandResult;
use axum::Json;
use picket_core::access::{Permission, Target};
use picket_core::action::{Action, Remediation};
use picket_core::blocker::Blocker;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::policy::Policy;
use picket_dashboard_api::steering::{RequestOptions, RequestSwitch, RequestTarget, SwitchRequest};
use std::collections::BTreeSet;

const fn permission_to_set(allow: bool) -> Permission {
    if allow {
        Permission::LoosenPolicy
    } else {
        Permission::TightenPolicy
    }
}

/// A key of the policy that is on or off.
pub struct Switch {
    pub key: &'static str,
    /// The end of its route, which also names it in metrics.
    pub route: &'static str,
    /// What it allows, with a capital.
    pub subject: &'static str,
    /// The same in the policy's history.
    pub in_history: &'static str,
    pub when_on: &'static str,
    pub field: fn(&mut Policy) -> &mut bool,
}

const REQUESTS: Switch = Switch {
    key: "allow_requests",
    route: "allow-requests",
    subject: "Requests",
    in_history: "actions on request",
    when_on: "Operators can restart, roll back, scale and restore their workloads.",
    field: |policy| &mut policy.allow_requests,
};

impl Switch {
    pub fn show(&self, view: &View) -> RequestSwitch {
        let Some(mut policy) = view
            .polled
            .policy
            .as_deref()
            .map(|known| known.policy.clone())
        else {
            return RequestSwitch {
                sentence: "Picket takes no request until the coordinator answers.".to_owned(),
                ..RequestSwitch::default()
            };
        };
        let (is_on, key, subject) = (*(self.field)(&mut policy), self.key, self.subject);
        RequestSwitch {
            is_on,
            sentence: match (is_on, &policy.file) {
                (true, _) => self.when_on.to_owned(),
                (false, None) => format!("{subject} are off until an admin allows them."),
                (false, Some(file)) => {
                    format!("{subject} are off until an admin sets `{key}: true` in {file}.")
                }
            },
            can_change: policy.file.is_none()
                && view.access.may(permission_to_set(!is_on), &Target::mesh()),
            version: policy.version,
        }
    }

    pub async fn set(&self, caller: &Caller, act: &SwitchRequest) -> Reply<CommandResult> {
        caller.require(permission_to_set(act.allow), &Target::mesh())?;
        let in_force = caller.server.mesh.policy_view().await?.policy;
        let mut draft = in_force.clone();
        *(self.field)(&mut draft) = act.allow;
        let verb = if act.allow { "allow" } else { "forbid" };
        let why = reason_or(&act.why, "no reason given");
        let comment = format!("{verb} {} ({why})", self.in_history);
        let next = in_force.next_version(draft, act.version, &comment);
        let command = next.map_err(not_saved)?.into_command(&in_force);
        submit(caller, self.route, &act.request_id, command).await
    }
}

/// A cap or a freeze may spare one kind of action. The review then refuses the others.
fn obstacle(view: &View, service: &ServiceId) -> Option<String> {
    let (status, policy) = (view.status()?, view.polled.policy.as_deref()?);
    let find = |remediation| {
        let action = Action {
            service: service.clone(),
            remediation,
        };
        Blocker::find(AgentKind::Sre, &action, status, policy)
    };
    find(Remediation::Rollback { to_revision: 1 })?;
    find(Remediation::Scale {
        replicas: 2,
        from: 1,
    })?;
    let blocker = find(Remediation::RolloutRestart)?;
    Some(format!(
        "Not now: {blocker}. Picket takes requests once {}.",
        blocker.way_out()
    ))
}

pub fn describe(view: &View, services: &[&ServiceId]) -> RequestOptions {
    let (mut targets, mut seen) = (Vec::new(), BTreeSet::new());
    for &service in services {
        let target = Target::service(service).of_agent(AgentKind::Sre);
        // Outside hosts, nodes and bare alerts are no workloads.
        if !matches!(service.namespace.as_str(), "" | "_")
            && service.kind() != Some("Alert")
            && view.access.may(Permission::RequestAction, &target)
            && seen.insert(service)
        {
            let known = view.inventory.workloads.get(service);
            targets.push(RequestTarget {
                service: service.to_string(),
                replicas: known
                    .and_then(|one| one.facts.as_ref())
                    .map(|facts| facts.desired),
                obstacle: obstacle(view, service).unwrap_or_default(),
            });
        }
    }
    RequestOptions {
        switch: REQUESTS.show(view),
        targets,
    }
}

pub async fn show_switch(caller: Caller) -> Reply<RequestSwitch> {
    Ok(Json(REQUESTS.show(&caller.view())))
}

pub async fn set_switch(caller: Caller, Json(act): Json<SwitchRequest>) -> Reply<CommandResult> {
    REQUESTS.set(&caller, &act).await
}
