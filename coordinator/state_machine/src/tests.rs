//! Behaviour of the whole state machine. Every command of every test is followed by
//! [`crate::check`].

mod agent_limits;
mod approval_reasons;
mod approval_wait;
mod approvals;
mod assist;
mod autonomy_samples;
mod bounds;
mod capacity;
mod changes;
mod claims;
mod commands;
mod configured;
mod confinement;
mod containment;
mod denials;
mod elections;
mod fencing;
mod first_cluster;
mod fleets;
mod foreign;
mod guards;
mod happy;
mod history_limits;
mod investigator;
mod joining;
mod kept_data;
mod lasting;
mod leaders;
mod lease_queue;
mod leases;
mod lowered_gate;
mod members;
mod mitigations;
mod model_proposals;
mod offers;
mod oversight;
mod phases;
mod plan_samples;
mod plans;
mod playbook_samples;
mod playbooks;
mod policies;
mod preview;
mod previews;
mod protocol;
mod registry;
mod requested;
mod requests;
mod restoring;
mod revert_samples;
mod reverts;
mod roles;
mod selectors;
mod shared_reverts;
mod shares;
mod site;
mod steering;
mod steps;
mod stopping;
mod suggestion_samples;
mod suggestions;
mod taken;
mod teams;
mod undoing;
mod withdrawing;
mod wording;
mod workload_kinds;
mod world;

// Other crates' tests include `world` too, so it takes these from its parent.
use crate::{
    Reply, Response, RuleLevel, Settings, State, UnsignedDecision, apply, check_invariants,
};

// What nearly every test needs. The tests import it with `use super::*`.
use commands::*;
use picket_core::action::Remediation;
use picket_core::coordination::{Command, Resolution};
use picket_core::ids::{AgentKind, EntryId, Principal, ServiceId};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::policy::Policy;
use picket_core::proposal::Proposal;
use serde_json::json;
use steps::*;
use world::*;

// These set a field that only this crate can reach.
impl World {
    fn at_level(level: RuleLevel) -> Self {
        let mut w = Self::new();
        w.set_level(level);
        w
    }

    fn set_level(&mut self, level: RuleLevel) {
        self.edit_state(|state| state.rule_level = level);
    }
}
