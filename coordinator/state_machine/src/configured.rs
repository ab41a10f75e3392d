//! Applies the safeguards that someone has made stricter in the configuration.
//!
//! Only an edit counts, and only once. A key that nobody has touched since the last time must not
//! undo a later change of the policy.

use crate::policy::set_policy;
use crate::reply::Reply;
use crate::settings::Settings;
use crate::state::State;
use picket_core::ids::Principal;
use picket_core::policy::{Policy, Safeguards};

impl Settings {
    #[must_use]
    pub fn safeguards(&self) -> Safeguards {
        Safeguards {
            limits: self.limits.clone(),
            approval_severities: self.approval_severities.clone(),
            two_person_severities: self.two_person_severities.clone(),
            caps: self.caps.clone(),
            accuracy_threshold: self.gate.accuracy_threshold,
            monitor_window_ms: self.monitor_window_ms,
        }
    }
}

impl State {
    /// Returns the configuration that a leader has reported last.
    #[must_use]
    pub const fn configured_safeguards(&self) -> Option<&Safeguards> {
        self.policy_record.configured.as_ref()
    }
}

/// Applies the stricter edits in `current`. `first` is the configuration of the group's first start.
pub(crate) fn apply_edits(
    state: &mut State,
    who: &Principal,
    first: &Safeguards,
    current: &Safeguards,
) -> Reply {
    let last = state.configured_safeguards().unwrap_or(first).clone();
    let in_force = state.policy();
    let mut policy = tightened(in_force.clone(), &last, current);
    // The group keeps its first timeouts, and evidence must outlast them.
    let settings = &state.settings;
    let evidence_ttl_min_ms = settings.refresh_ttl_ms + settings.permit_ttl_ms;
    policy.limits.evidence_ttl_ms = policy.limits.evidence_ttl_ms.max(evidence_ttl_min_ms);
    if policy != in_force {
        policy.version += 1;
        "from the configuration".clone_into(&mut policy.comment);
        let reply = set_policy(state, who, &policy);
        if reply != Reply::Done {
            return reply;
        }
    }
    raise(
        &mut state.settings.gate.accuracy_threshold,
        last.accuracy_threshold,
        current.accuracy_threshold,
    );
    raise(
        &mut state.settings.monitor_window_ms,
        last.monitor_window_ms,
        current.monitor_window_ms,
    );
    state.policy_record.configured = Some(current.clone());
    Reply::Done
}

fn tightened(mut policy: Policy, last: &Safeguards, current: &Safeguards) -> Policy {
    macro_rules! tighten {
        ($($step:ident $key:ident),*) => {
            $($step(&mut policy.limits.$key, last.limits.$key, current.limits.$key);)*
        };
    }
    tighten!(
        lower max_fleet_restart_ratio,
        raise cooldown_ms,
        lower blast_radius,
        raise min_confidence,
        raise min_confidence_irreversible,
        lower evidence_ttl_ms,
        lower facts_ttl_ms,
        raise warmup_ms
    );
    add_new(
        &mut policy.approval_severities,
        &last.approval_severities,
        &current.approval_severities,
    );
    add_new(
        &mut policy.two_person_severities,
        &last.two_person_severities,
        &current.two_person_severities,
    );
    for cap in current.caps.iter().filter(|cap| !last.caps.contains(cap)) {
        if !policy.has_cap_within(cap) {
            policy.caps.push(cap.clone());
        }
    }
    policy.tighten_agents_to_mesh();
    policy
}

fn raise<T: PartialOrd>(in_force: &mut T, last: T, current: T) {
    if current != last && current > *in_force {
        *in_force = current;
    }
}

fn lower<T: PartialOrd>(in_force: &mut T, last: T, current: T) {
    if current != last && current < *in_force {
        *in_force = current;
    }
}

fn add_new(in_force: &mut Vec<u8>, last: &[u8], current: &[u8]) {
    for severity in current.iter().filter(|severity| !last.contains(severity)) {
        if !in_force.contains(severity) {
            in_force.push(*severity);
        }
    }
}
