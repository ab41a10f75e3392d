//! An agent's manifest: what it reads, what it can diagnose, and which remedies it may propose.

use crate::action::RemediationKind;
use crate::cause::Cause;
pub use crate::coordination::LeasePriority as PriorityClass;
use crate::ids::AgentKind;
use crate::limits::{Message, Wording};
use crate::mitigation::MITIGATION;
use crate::origin::Origin;
use crate::policy::{
    CPU_PERCENTILE, CPU_REQUEST_MIN_MILLICORES, DETECTION_SENSITIVITY, HARDENING_LEVEL,
    HEADROOM_FACTOR, HISTORY_DAYS_MIN, MEMORY_MARGIN_PERCENT, MEMORY_REQUEST_MIN_MIB, SETTINGS_MAX,
    SettingSpec,
};
use crate::revert::BAD_CHANGE;
use crate::rules::RULES_BYTES_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Maximum number of agents, the built-in ones included. Every status lists them all.
pub const AGENTS_MAX: usize = 32;
/// Maximum number of inputs, of causes, of checks and of runbooks in a manifest.
pub const MANIFEST_ITEMS_MAX: usize = 256;
/// Maximum length of the name of an input, a check or a runbook, in bytes.
pub const ITEM_BYTES_MAX: usize = 128;
/// The kinds of action that can be mitigations. Old logs are applied with this list, so another
/// kind needs a new rule level.
pub const MITIGATION_KINDS: &[RemediationKind] = &[
    RemediationKind::RolloutRestart,
    RemediationKind::Rollback,
    RemediationKind::RevertChange,
    RemediationKind::Scale,
    RemediationKind::SetReplicaBounds,
];

/// Describes an agent to the coordinator, which refuses every proposal that it does not list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentManifest {
    /// The agent's certificate is that of `agent:NAME`.
    pub name: AgentKind,
    /// Decides which action goes first when two need the same namespace. It lifts no limit.
    pub priority: PriorityClass,
    /// The kinds of cluster objects that the agent's checks read, such as `Deployment`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub inputs: BTreeSet<String>,
    /// The agent's causes, each with the remedies that it may propose, preferred ones first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub causes: BTreeMap<Cause, Vec<RemediationKind>>,
    /// The actions that the agent may offer without knowing the cause. They always need approval.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub mitigations: BTreeSet<RemediationKind>,
    /// The names of the agent's checks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub checks: BTreeSet<String>,
    /// The ids of the agent's runbooks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub runbooks: BTreeSet<String>,
    /// Cedar rules that the agent's author suggests. Only the rules in the policy are enforced.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub rules: String,
    /// The numbers that the policy can set for the agent. Read them with [`Self::all_settings`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<SettingSpec>,
}

impl AgentManifest {
    /// Creates a manifest that allows no action.
    #[must_use]
    pub const fn new(name: AgentKind, priority: PriorityClass) -> Self {
        Self {
            name,
            priority,
            inputs: BTreeSet::new(),
            causes: BTreeMap::new(),
            mitigations: BTreeSet::new(),
            checks: BTreeSet::new(),
            runbooks: BTreeSet::new(),
            rules: String::new(),
            settings: Vec::new(),
        }
    }

    /// Returns the manifest that a built-in agent has until an operator registers another.
    ///
    /// Old logs are applied with these manifests, so they never change. A release that gives a
    /// built-in agent a new cause ships a wider manifest for an operator to register.
    #[must_use]
    pub fn built_in(name: AgentKind) -> Option<Self> {
        let priority = match name {
            AgentKind::SecOps => PriorityClass::Containment,
            AgentKind::Sre => PriorityClass::Repair,
            AgentKind::FinOps => PriorityClass::Savings,
            AgentKind::Named(_) => return None,
        };
        let own = Cause::ALL.into_iter().filter(|cause| cause.agent() == name);
        Some(Self {
            causes: own.map(|own| (own, own.remedies().to_vec())).collect(),
            ..Self::new(name, priority)
        })
    }

    /// Returns the settings that the manifest declares, and those that a built-in agent has in this
    /// release.
    #[must_use]
    pub fn all_settings(&self) -> Vec<SettingSpec> {
        let built_in = match self.name {
            AgentKind::Sre => vec![DETECTION_SENSITIVITY],
            AgentKind::FinOps => vec![
                HEADROOM_FACTOR,
                CPU_PERCENTILE,
                MEMORY_MARGIN_PERCENT,
                HISTORY_DAYS_MIN,
                CPU_REQUEST_MIN_MILLICORES,
                MEMORY_REQUEST_MIN_MIB,
            ],
            AgentKind::SecOps => vec![HARDENING_LEVEL],
            AgentKind::Named(_) => Vec::new(),
        };
        let is_new = |spec: &SettingSpec| self.settings.iter().all(|own| own.name != spec.name);
        let declared = self.settings.iter().cloned();
        declared
            .chain(built_in.into_iter().filter(is_new))
            .collect()
    }

    /// Gives the built-in SRE agent its mitigations. Other agents gain none.
    #[must_use]
    pub fn with_built_in_mitigations(mut self) -> Self {
        if self.name == AgentKind::Sre {
            self.mitigations.extend(MITIGATION_KINDS);
        }
        self
    }

    /// Lets the built-in SRE agent answer a bad change with a general one.
    #[must_use]
    pub fn with_changes(mut self) -> Self {
        if self.name == AgentKind::Sre {
            let remedies = self.causes.entry(BAD_CHANGE).or_default();
            remedies.push(RemediationKind::Change);
        }
        self
    }

    /// Returns true if `mitigation` is the name of an ordinary cause of this agent. It never is for
    /// the SRE agent, whose mitigations would then run without approval.
    #[must_use]
    pub fn has_cause_named_mitigation(&self) -> bool {
        self.name != AgentKind::Sre && self.causes.contains_key(&MITIGATION)
    }

    /// Returns every kind of action that the agent may propose, for a cause or as a mitigation.
    #[must_use]
    pub fn remedies(&self) -> BTreeSet<RemediationKind> {
        let of_causes = self.causes.values().flatten();
        of_causes.chain(&self.mitigations).copied().collect()
    }

    /// Returns the kinds of action that the agent's policy can allow or forbid. Requests, playbooks
    /// and suggestions count as the SRE agent's, whatever its manifest lists.
    #[must_use]
    pub fn remedies_under_policy(&self) -> BTreeSet<RemediationKind> {
        let mut all = self.remedies();
        if self.name == AgentKind::Sre {
            all.extend(Origin::Request.kinds());
            all.extend(Origin::Suggestion.kinds());
        }
        all
    }

    /// Returns true if the agent may propose this remedy for this cause, which may be [`MITIGATION`].
    #[must_use]
    pub fn allows(&self, cause: Cause, remedy: RemediationKind) -> bool {
        self.lists_for_cause(cause, remedy)
            || (cause == MITIGATION && self.mitigations.contains(&remedy))
    }

    fn lists_for_cause(&self, cause: Cause, remedy: RemediationKind) -> bool {
        self.causes
            .get(&cause)
            .is_some_and(|remedies| remedies.contains(&remedy))
    }

    /// Returns true if the manifest allows an action that `earlier` does not, or has a more urgent
    /// priority class.
    #[must_use]
    pub fn is_wider_than(&self, earlier: &Self) -> bool {
        self.priority < earlier.priority
            || !self.mitigations.is_subset(&earlier.mitigations)
            || self.causes.iter().any(|(cause, remedies)| {
                remedies
                    .iter()
                    .any(|kind| !earlier.lists_for_cause(*cause, *kind))
            })
    }

    /// Checks the manifest's sizes, and that it claims no cause of a built-in agent. Some limits
    /// make exceptions for those causes.
    ///
    /// # Errors
    /// Returns the first problem.
    pub fn check(&self) -> Result<(), ManifestError> {
        let wording = Wording::Current;
        let at_most = |what: &str, count: usize, max: usize| {
            (count <= max)
                .then_some(())
                .ok_or_else(|| ManifestError(wording.manifest_too_large(count, what, max)))
        };
        at_most("causes", self.causes.len(), MANIFEST_ITEMS_MAX)?;
        at_most("bytes of rules", self.rules.len(), RULES_BYTES_MAX)?;
        at_most("settings", self.settings.len(), SETTINGS_MAX)?;
        for (index, spec) in self.settings.iter().enumerate() {
            let earlier = &self.settings[..index];
            if !spec.is_valid() || earlier.iter().any(|other| other.name == spec.name) {
                return Err(ManifestError(wording.invalid_setting_spec(index + 1)));
            }
        }
        for (key, names) in [
            ("inputs", &self.inputs),
            ("checks", &self.checks),
            ("runbooks", &self.runbooks),
        ] {
            at_most(key, names.len(), MANIFEST_ITEMS_MAX)?;
            let is_valid = |name: &String| {
                (1..=ITEM_BYTES_MAX).contains(&name.len())
                    && name.bytes().all(|byte| byte.is_ascii_graphic())
            };
            if !names.iter().all(is_valid) {
                return Err(ManifestError(wording.invalid_item(key, ITEM_BYTES_MAX)));
            }
        }
        if let Some(kind) = self
            .mitigations
            .iter()
            .find(|kind| !MITIGATION_KINDS.contains(kind))
        {
            return Err(ManifestError(wording.not_a_mitigation(*kind)));
        }
        if self.has_cause_named_mitigation() && !self.mitigations.is_empty() {
            return Err(ManifestError(wording.cause_named_mitigation()));
        }
        for (&cause, remedies) in &self.causes {
            if cause.is_built_in() && cause.agent() != self.name {
                return Err(ManifestError(wording.foreign_cause(cause, cause.agent())));
            }
            if BTreeSet::from_iter(remedies).len() < remedies.len() {
                return Err(ManifestError(wording.repeated_remedy(cause)));
            }
        }
        Ok(())
    }
}

/// Why a manifest cannot be registered. The coordinator stores the message's code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestError(pub Message);

impl fmt::Display for ManifestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from(self.0.clone()))
    }
}

impl std::error::Error for ManifestError {}
