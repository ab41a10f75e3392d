//! Rule levels: the version of the rules that [`crate::apply()`] uses.
//!
//! After an upgrade, a node applies the old log with the new program, and the nodes of a group
//! restart one after another. If a new rule took effect at once, their states would differ.
//! Therefore a rule that changes an answer belongs to a level, and a command in the log raises the
//! level for all nodes. Below that level, a newer program decides like the older ones.

use picket_core::invariants::Invariant;
use picket_core::limits::Wording;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of the state machine's decision logic. A released level never changes: any change
/// that alters an answer belongs to the next level.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RuleLevel(pub u16);

macro_rules! switches {
    ($($level:literal $name:ident $rule:literal)+) => {
        impl RuleLevel {
            $(#[doc = $rule] pub const $name: Self = Self($level);)+
        }
    };
}

// The level from which a rule applies, the name of its switch, and the rule.
switches! {
    2 FINAL_DENIALS "An operator's denial is final for the incident."
    2 PROTECTED_WORKLOADS "An action on a protected workload needs approval (I13)."
    2 FACT_CHANGES "Observers can post only what has changed in the facts."
    3 ROLLOUT_COST "A rollout costs as many pods as its update strategy takes down."
    3 NAMED_SETTINGS "A refusal names the setting that caused it."
    3 WITHDRAWALS "A permit can be withdrawn."
    3 LATE_UNDO "A completed action can be undone."
    4 LATE_PAGES "A regression after a good grade pages, unless it is undone."
    4 UNDO_BUDGET "A queued undo of a completed action checks the disruption budget again."
    4 FREE_LIFTING "Lifting a quarantine needs no budget."
    5 WORKLOAD_KINDS "Actions can change StatefulSets, DaemonSets and Argo Rollouts."
    5 PLAIN_WORDING "Messages use [`Wording::Fifth`], and the refusal of an undo names its setting."
    6 BUDGET_SHARES "An action returns its share of the budget when its rollout is complete."
    6 QUEUEING "An action that has to wait is queued."
    6 NEXT_STEPS "A further step passes the cooldown."
    6 WAIVERS "An approver can waive some limits."
    7 REGISTRY "Operators register agents, whose manifests decide what they may propose."
    7 CODED_REFUSALS "Refusals are stored as codes with arguments."
    8 ROLES "Roles decide what users may do. Admins grant Assist, and replicas hold elections."
    8 AGENT_POLICIES "Each agent has limits and settings of its own, and the policy has a history."
    9 JOINED_CLUSTERS "Clusters join with a token. What one sends affects only that cluster."
    9 ONE_CLUSTER_FIRST "The same action in several clusters runs in one first."
    10 SET_REQUESTS "The remedy `set_requests` exists."
    11 CONTAINMENT "Holds exist, and the remedies `deny_traffic`, `quarantine_pod` and `harden`."
    12 REVERTS "The remedy `revert_change` exists."
    13 MODEL_PROPOSALS "A model's proposal needs approval, and counts in a record of its own."
    14 UNKNOWN_CALLERS "An action that callers would notice needs approval while they are unknown."
    15 PREVIEWS "An action that goes through git waits for a preview, and a merge approves it."
    16 READ_ONLY_CLUSTERS "A cluster without an actuator is capped at Observe."
    16 REPORT_GAPS "Only a gap between reports restarts the warm-up, not their age."
    16 SHARED_NETWORK_RULES "The facts say whether a workload shares its network rules."
    16 CASELESS_BINDINGS "Bindings ignore the case of addresses."
    16 USER_NOTES "Other processes add to the record of users' commands, which limits refusals."
    17 OWN_GATES "The policy can set an agent's requirements for promotion."
    17 RESTORABLE_AUTONOMY "STOP records what it takes, and an admin can restore that."
    18 SHARED_CLUSTERS "An agent's replicas share the clusters, and one without a lease is fenced."
    19 MITIGATIONS "A proposal can be a mitigation, which needs approval."
    20 SELECTORS "The policy can have patterns, lists and places. Teams add freezes and caps."
    21 STEERING "People acknowledge, note, mute and request. A lost offer can be made again."
    22 PLAYBOOKS "The SRE agent's policy can have playbooks, whose triggers the observer attests."
    23 LASTING_APPROVALS "An approved action waits up to five minutes for fresh evidence and facts."
    24 SUGGESTIONS "Language models suggest actions, which people approve."
    25 APPROVAL_REASONS "A proposal says why it needs approval, and keeps its incident's severity."
    25 CONFIGURED_SAFEGUARDS "A safeguard that is edited in the configuration applies if it is stricter."
    25 KEPT_DATA "The facts name a workload's data, and the others that use its objects."
    25 RESTORED_ACCESS "A restore suspends roles and joined clusters until an admin confirms them."
    26 INVESTIGATOR "A model can judge a repair first. It and the agent never both get approval."
    27 CHECKED_OFFERS "The actuator checks an action before a person is asked to approve it."
    27 SETTLED_BY_RECOVERY "An action without a clear result is settled once its fault has ended."
    28 TUNING "Teams tune their own pages."
    28 KEPT_ACTIONS "A person can keep an inconclusive action."
    28 SEEN_PHASES "A change of phase can name the phase that its sender saw."
    28 REFUSED_DECISIONS "An approval that a limit would void is refused, as is denying a merged change."
    28 QUIET_CONFIRMATIONS "A refusal that only asks for a fresh sign-in is not recorded."
    28 LASTING_STOP_RECORD "STOP keeps the record of what an earlier one took."
    29 ASSUMED_ABILITIES "Observers and actuators need not declare that they support suggestions."
    29 PLAIN_SAVES "`set_policy` can replace a policy that has selectors."
    30 OFFERED_UNDOS "After a good grade, only a person undoes a hardening or a requested action."
    30 WEBHOOK_TOKEN "The facts say if alerts and security events lack a token of their own."
    30 JUDGED_PREVIEWS "An unattended repair waits for a model once its preview asks for no person."
    30 SINGLE_VERDICTS "Only the first verdict on an incident counts."
    30 LEADER_CLOCK_JUMPS "A jump of the leader's clock shortens no lease, and its correction moves no time."
    31 CHANGES "The remedy `change` exists, and one of several objects runs as a plan."
}

impl RuleLevel {
    /// The level at which every log begins.
    pub const FIRST: Self = Self(1);
    /// The newest level that this program knows.
    pub const NEWEST: Self = Self(31);

    pub(crate) fn wording(self) -> Wording {
        if self < Self::PLAIN_WORDING {
            Wording::Legacy
        } else if self < Self::CODED_REFUSALS {
            Wording::Fifth
        } else {
            Wording::Current
        }
    }

    pub(crate) fn is_first(&self) -> bool {
        *self == Self::FIRST
    }

    /// Checks that this program knows the level.
    ///
    /// # Errors
    /// Returns an error if the level belongs to a newer program.
    pub fn check_supported(self) -> Result<(), UnknownLevelError> {
        if self > Self::NEWEST {
            Err(UnknownLevelError(self))
        } else {
            Ok(())
        }
    }
}

impl Default for RuleLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

/// Returns the counters of violations for a new state. Invariants of later levels are added when
/// they are first counted, so that a state without violations keeps its serialised form.
pub(crate) fn initial_violation_counters() -> BTreeMap<Invariant, u64> {
    Invariant::ALL
        .into_iter()
        .filter(|invariant| *invariant <= Invariant::I12)
        .map(|invariant| (invariant, 0))
        .collect()
}

/// The group uses a rule level that this program does not know.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the group decides by rule level {}, and this version of picket knows levels up to {}: install the version that the other nodes run", .0.0, RuleLevel::NEWEST.0)]
pub struct UnknownLevelError(pub RuleLevel);
