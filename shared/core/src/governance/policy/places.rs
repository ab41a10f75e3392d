//! The entries of a policy that apply in some places only.

use super::{AgentLimits, AgentSection, OwnActions, Policy, PolicyProblem};
use crate::coordination::Command;
use crate::ids::ServiceId;
use crate::limits::Violation;
use crate::proposal::Proposal;
use crate::selector::{Matched, Selector};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An agent's limits for some workloads. They apply in addition to all others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlaceLimits {
    #[serde(flatten)]
    pub selector: Selector,
    /// `max_actions_per_hour` counts the actions on the selected workloads of one cluster.
    pub limits: AgentLimits,
}

impl AgentSection {
    /// Returns the agent's general limits, and those of each place that has the workload.
    pub fn limits_for(&self, service: &ServiceId) -> impl Iterator<Item = &AgentLimits> {
        let places = self.places.iter();
        let matching = places.filter(move |place| place.selector.matches(service));
        std::iter::once(&self.limits).chain(matching.map(|place| &place.limits))
    }

    /// Returns the longest of the agent's own cooldowns for the workload.
    #[must_use]
    pub fn cooldown_ms_for(&self, service: &ServiceId) -> Option<i64> {
        self.limits_for(service)
            .filter_map(|own| own.cooldown_ms)
            .max()
    }

    /// Returns true if the agent's own limits for the workload ask for approval at this severity.
    #[must_use]
    pub fn needs_approval(&self, service: &ServiceId, severity: u8) -> bool {
        self.limits_for(service)
            .any(|own| own.approval_severities.contains(&severity))
    }

    /// Returns the limits that the proposal violates, each with its key in the policy. `started`
    /// has the workload of each action that [`OwnActions::started`] counts.
    #[must_use]
    pub fn check(
        &self,
        proposal: &Proposal,
        resolved_at: Option<Timestamp>,
        started: &[&ServiceId],
        now: Timestamp,
    ) -> Vec<Violation> {
        let own = |started: usize| OwnActions {
            resolved_at,
            started,
        };
        let mut broken = self
            .limits
            .check("limits", proposal, own(started.len()), now);
        let workloads = proposal.action.workloads();
        for (index, PlaceLimits { selector, limits }) in self.places.iter().enumerate() {
            if workloads.iter().any(|service| selector.matches(service)) {
                let count = started.iter().filter(|one| selector.matches(one)).count();
                let path = format!("places.{index}.limits");
                broken.extend(limits.check(&path, proposal, own(count), now));
            }
        }
        broken
    }
}

impl Policy {
    /// Returns the key of each entry with a place, its lists, and its whole place.
    pub(super) fn places(&self) -> Vec<(String, &Selector, Selector)> {
        let mut all = Vec::new();
        for (index, one) in self.caps.iter().enumerate() {
            all.push((format!("caps.{index}"), &one.selector, one.place()));
        }
        for (index, one) in self.freezes.iter().enumerate() {
            all.push((format!("freezes.{index}"), &one.selector, one.place()));
        }
        for (agent, section) in &self.agents {
            for (index, one) in section.settings.0.iter().enumerate() {
                let key = format!("agents.{agent}.settings.{index}");
                all.push((key, &one.selector, one.place()));
            }
            for (index, one) in section.places.iter().enumerate() {
                let key = format!("agents.{agent}.places.{index}");
                all.push((key, &one.selector, one.selector.clone()));
            }
            for (index, one) in section.playbooks.iter().enumerate() {
                let key = format!("agents.{agent}.playbooks.{index}");
                all.push((key, &one.selector, one.selector.clone()));
            }
        }
        all
    }

    /// Returns true if a release without selectors would ignore a part of the policy.
    #[must_use]
    pub fn has_selectors(&self) -> bool {
        self.agents.values().any(|own| !own.places.is_empty())
            || self
                .places()
                .iter()
                .any(|(_, lists, _)| !lists.is_everything())
    }

    /// Returns the command that saves this policy, whose version must follow that of `in_force`.
    #[must_use]
    pub fn into_command(self, in_force: &Self) -> Command {
        let policy = Box::new(self);
        if policy.has_selectors() || in_force.has_selectors() {
            Command::SetPolicyWithSelectors { policy }
        } else {
            Command::SetPolicy { policy }
        }
    }

    /// Returns what has no effect, but does not keep the policy from being saved.
    #[must_use]
    pub fn warnings(&self) -> Vec<PolicyProblem> {
        let mut found = Vec::new();
        for (key, _, place) in self.places() {
            for why in place.problems() {
                found.push(PolicyProblem::new(key.clone(), why));
            }
        }
        for (agent, section) in &self.agents {
            for (index, one) in section.playbooks.iter().enumerate() {
                let kind = one.action.kind();
                if !section.limits.allows(kind) {
                    let why =
                        format!("it cannot run until `agents.{agent}.limits.remedies` has {kind}");
                    found.push(PolicyProblem::new(
                        format!("agents.{agent}.playbooks.{index}"),
                        why,
                    ));
                }
            }
            let general = section.limits.within(&self.limits);
            for (index, PlaceLimits { limits, .. }) in section.places.iter().enumerate() {
                let mut remedies = limits.remedies.iter().flatten();
                if !super::problems::check_limits(limits, &general).is_empty()
                    || remedies.any(|kind| !section.limits.allows(*kind))
                {
                    let why = format!(
                        "a limit of this place is looser than in `agents.{agent}.limits`, so it \
                         has no effect"
                    );
                    found.push(PolicyProblem::new(
                        format!("agents.{agent}.places.{index}"),
                        why,
                    ));
                }
            }
        }
        found
    }

    /// Returns what each entry that names a place matches now, with a key such as `caps.0`.
    #[must_use]
    pub fn matched(&self, known: &[ServiceId]) -> Vec<(String, Matched)> {
        let places = self.places().into_iter();
        places
            .filter(|(_, _, place)| !place.is_everything())
            .map(|(key, _, place)| (key, place.matched(known)))
            .collect()
    }
}
