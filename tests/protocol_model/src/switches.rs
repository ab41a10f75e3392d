//! For each rule: the configuration in which it is turned off, the rules that mask it, and the
//! invariant that is then violated.

use crate::configurations as c;
use crate::invariant::Invariant;
use crate::rules::Rule;
use crate::setup::Setup;

/// A test case that shows that a rule is necessary: with the rule off, an invariant is violated.
#[derive(Copy, Clone, Debug)]
pub struct RuleOffCase {
    pub rule: Rule,
    /// Other rules that would hide the violation, and are therefore turned off too.
    pub masked_by: &'static [Rule],
    pub setup: Setup,
    /// The invariant that is violated.
    pub breaks: Invariant,
    /// The length of the shortest path to the violation.
    pub steps: usize,
}

const fn rule_off_case(
    rule: Rule,
    masked_by: &'static [Rule],
    setup: Setup,
    breaks: Invariant,
    steps: usize,
) -> RuleOffCase {
    RuleOffCase {
        rule,
        masked_by,
        setup,
        breaks,
        steps,
    }
}

pub const ALL: &[RuleOffCase] = &[
    rule_off_case(Rule::M1, &[], c::UNCERTAIN_WRITE, Invariant::I6, 8),
    rule_off_case(Rule::M2, &[], c::UNCERTAIN_WRITE, Invariant::I6, 7),
    rule_off_case(
        Rule::M3,
        &[Rule::SinkToken],
        c::LEASE_HANDOVER,
        Invariant::I3,
        9,
    ),
    rule_off_case(Rule::M4, &[Rule::M3], c::UNCERTAIN_WRITE, Invariant::I6, 8),
    rule_off_case(Rule::M5, &[], c::UNDO, Invariant::Undo, 12),
    rule_off_case(Rule::M6, &[], c::SEVERITY, Invariant::I7, 4),
    rule_off_case(Rule::M7, &[], c::STOP, Invariant::I7, 10),
    rule_off_case(Rule::M7, &[], c::STOP_UNDO, Invariant::Stop, 11),
    rule_off_case(Rule::M8, &[], c::STOP, Invariant::I9, 8),
    rule_off_case(
        Rule::M9Echo,
        &[],
        c::STALE_OBSERVER_REPORTS,
        Invariant::I11,
        9,
    ),
    rule_off_case(
        Rule::M9Order,
        &[],
        c::STALE_OBSERVER_REPORTS,
        Invariant::I4,
        9,
    ),
    rule_off_case(Rule::M10, &[], c::BUDGET, Invariant::I4, 11),
    rule_off_case(Rule::M11, &[], c::COOLDOWN, Invariant::I5, 8),
    rule_off_case(
        Rule::M12,
        &[Rule::Succession],
        c::DEADLINES,
        Invariant::I1,
        5,
    ),
    rule_off_case(Rule::M13Epochs, &[], c::RESTORE, Invariant::I2, 16),
    rule_off_case(Rule::M13Epochs, &[], c::OBSERVERS, Invariant::I10, 9),
    rule_off_case(
        Rule::M13Fences,
        &[],
        c::RESTORE_WITHOUT_JOURNAL,
        Invariant::I6,
        12,
    ),
    rule_off_case(Rule::M13Journals, &[], c::RESTORE, Invariant::I10, 13),
    rule_off_case(
        Rule::M13Wait,
        &[],
        c::RESTORE_WITHOUT_JOURNAL,
        Invariant::I5,
        24,
    ),
    rule_off_case(Rule::M14End, &[], c::UNDO, Invariant::I10, 8),
    rule_off_case(Rule::M14Budget, &[], c::BUDGET, Invariant::I4, 19),
    rule_off_case(Rule::SinkToken, &[], c::LEASES, Invariant::I3, 8),
    rule_off_case(Rule::AuditFirst, &[], c::UNCERTAIN_WRITE, Invariant::I8, 3),
    rule_off_case(Rule::Succession, &[], c::LEASE_HANDOVER, Invariant::I1, 6),
    rule_off_case(
        Rule::Succession,
        &[],
        c::STOP_WITH_LATE_WRITES,
        Invariant::Stop,
        8,
    ),
    rule_off_case(
        Rule::Succession,
        &[],
        c::BUDGET_WITH_UNKNOWN_OUTCOMES,
        Invariant::I4,
        14,
    ),
    rule_off_case(Rule::LeaseCoversClaim, &[], c::LEASES, Invariant::I1, 7),
    rule_off_case(Rule::PreemptPermitted, &[], c::PREEMPTION, Invariant::I1, 6),
    rule_off_case(Rule::ProveGranted, &[], c::OLD_JOURNAL, Invariant::I1, 14),
    rule_off_case(Rule::UndoAsksAnew, &[], c::BUDGET, Invariant::I4, 20),
    rule_off_case(Rule::UndoAsksFresh, &[], c::BUDGET, Invariant::I4, 26),
    rule_off_case(
        Rule::StopOnlyTightens,
        &[],
        c::STOP_ALLOWING_UNDOS,
        Invariant::Stop,
        11,
    ),
    rule_off_case(Rule::ReleaseNamesStop, &[], c::STOP, Invariant::Stop, 4),
    rule_off_case(Rule::LaterWriteFence, &[], c::TWO_WRITES, Invariant::I6, 9),
    rule_off_case(Rule::LaterWriteFence, &[], c::TWO_TARGETS, Invariant::I6, 9),
    rule_off_case(Rule::JournalKept, &[], c::RESTORE, Invariant::I10, 16),
    rule_off_case(
        Rule::OwnWhileReserved,
        &[],
        c::BUDGET_WITH_UNKNOWN_OUTCOMES,
        Invariant::I4,
        15,
    ),
    rule_off_case(Rule::OwnWhileReserved, &[], c::BUDGET, Invariant::I4, 14),
    rule_off_case(
        Rule::GuardAtClaim,
        &[],
        c::PROTECTED_WORKLOADS,
        Invariant::I13,
        4,
    ),
    rule_off_case(
        Rule::UnknownIsGuarded,
        &[],
        c::PROTECTED_WORKLOADS,
        Invariant::I13,
        5,
    ),
    rule_off_case(
        Rule::WithdrawUnclaimed,
        &[],
        c::WITHDRAWAL,
        Invariant::Withdrawn,
        10,
    ),
    rule_off_case(
        Rule::WithdrawInOffice,
        &[],
        c::WITHDRAWAL,
        Invariant::Withdrawn,
        7,
    ),
    rule_off_case(
        Rule::LateHarmOfSavings,
        &[],
        c::UNDO_AFTER_GOOD_GRADE,
        Invariant::Undo,
        8,
    ),
    rule_off_case(
        Rule::LateHarmPages,
        &[],
        c::UNDO_AFTER_GOOD_GRADE,
        Invariant::I10,
        10,
    ),
    rule_off_case(Rule::M5, &[], c::UNDO_AFTER_GOOD_GRADE, Invariant::Undo, 12),
    rule_off_case(
        Rule::LateUndoAsksAgain,
        &[],
        c::UNDO_AFTER_GOOD_GRADE_WITH_BUDGET,
        Invariant::I4,
        24,
    ),
    rule_off_case(Rule::RetryUnchanged, &[], c::RETRY, Invariant::I6, 9),
    rule_off_case(Rule::RetryCurrentEpoch, &[], c::RETRY, Invariant::I6, 14),
    rule_off_case(Rule::ReturnWhenRolledOut, &[], c::SURGE, Invariant::I4, 16),
    rule_off_case(
        Rule::UndoWaitsForShare,
        &[],
        c::RETURNED_SHARES,
        Invariant::I4,
        22,
    ),
    rule_off_case(Rule::RevertUnchanged, &[], c::REVERT, Invariant::Revert, 6),
    rule_off_case(Rule::MitigationAsks, &[], c::MITIGATION, Invariant::I12, 3),
    rule_off_case(Rule::SuggestionAsks, &[], c::SUGGESTION, Invariant::I7, 3),
    rule_off_case(Rule::StandingExact, &[], c::STANDING, Invariant::I7, 3),
    rule_off_case(Rule::StandingEnds, &[], c::STANDING, Invariant::I7, 4),
    rule_off_case(Rule::TriggerAtClaim, &[], c::STANDING, Invariant::I7, 4),
    rule_off_case(
        Rule::StopEndsStanding,
        &[],
        c::STANDING_AND_STOP,
        Invariant::I7,
        8,
    ),
    rule_off_case(Rule::PlanInOrder, &[], c::PLAN, Invariant::Order, 4),
    rule_off_case(Rule::ParentHoldsLease, &[], c::PLAN, Invariant::I1, 13),
    rule_off_case(Rule::PlanNamesUid, &[], c::DELETION, Invariant::Named, 5),
    rule_off_case(Rule::FailureUndoes, &[], c::PLAN, Invariant::Half, 8),
    rule_off_case(
        Rule::UndoInOrder,
        &[],
        c::PLAN_AND_UNDO,
        Invariant::Order,
        23,
    ),
    rule_off_case(
        Rule::UndoDeletesLast,
        &[],
        c::PLAN_AND_UNDO,
        Invariant::Order,
        21,
    ),
    rule_off_case(Rule::KeptStepPages, &[], c::DELETION, Invariant::Half, 10),
    rule_off_case(Rule::UnknownHalts, &[], c::PLAN, Invariant::Half, 6),
    rule_off_case(
        Rule::StopEndsPlan,
        &[],
        c::PLAN_AND_STOP,
        Invariant::Stop,
        5,
    ),
    rule_off_case(
        Rule::StoppedPlanPages,
        &[],
        c::PLAN_AND_STOP,
        Invariant::Half,
        6,
    ),
    rule_off_case(
        Rule::CreationFenced,
        &[],
        c::PLAN_AND_STOP,
        Invariant::Stop,
        9,
    ),
    rule_off_case(Rule::CreationFenced, &[], c::CREATION, Invariant::I6, 9),
    rule_off_case(
        Rule::CreationDrains,
        &[],
        c::PLAN_AND_STOP,
        Invariant::Stop,
        9,
    ),
    rule_off_case(
        Rule::CreationNeverAbsent,
        &[],
        c::CREATION,
        Invariant::I6,
        9,
    ),
    rule_off_case(
        Rule::UndoAwaitsFence,
        &[],
        c::PLAN_AND_STOP,
        Invariant::I6,
        14,
    ),
    rule_off_case(Rule::UndoNamesUid, &[], c::CREATION, Invariant::Named, 15),
    rule_off_case(Rule::UidFromAnswer, &[], c::CREATION, Invariant::Named, 15),
    rule_off_case(
        Rule::DeletionNamesVersion,
        &[],
        c::DELETION,
        Invariant::Revert,
        6,
    ),
    rule_off_case(
        Rule::DeletionNamesUid,
        &[Rule::DeletionNamesVersion],
        c::DELETION_OF_REUSED_NAME,
        Invariant::Named,
        6,
    ),
    rule_off_case(Rule::StampIsNoDeletion, &[], c::DELETION, Invariant::I6, 6),
    rule_off_case(Rule::M1, &[], c::DELETION, Invariant::I6, 7),
    rule_off_case(Rule::M5, &[], c::CREATION, Invariant::Undo, 16),
    rule_off_case(Rule::M8, &[], c::PLAN_AND_STOP, Invariant::Stop, 4),
    rule_off_case(Rule::M14End, &[], c::PLAN, Invariant::Half, 12),
    rule_off_case(Rule::Succession, &[], c::PLAN_AND_STOP, Invariant::Stop, 7),
    rule_off_case(
        Rule::RevertUnchanged,
        &[],
        c::DELETION,
        Invariant::Revert,
        6,
    ),
];

impl RuleOffCase {
    /// Returns the configuration with the rule and the rules that mask it turned off.
    #[must_use]
    pub fn setup_with_rule_off(&self) -> Setup {
        let rules = self
            .masked_by
            .iter()
            .fold(self.setup.rules.without(self.rule), |rules, rule| {
                rules.without(*rule)
            });
        Setup {
            rules,
            ..self.setup
        }
    }

    /// Returns the configuration with the rule on and the rules that mask it off. The rule alone
    /// must then prevent the violation.
    #[must_use]
    pub fn setup_with_rule_on(&self) -> Setup {
        let rules = self
            .masked_by
            .iter()
            .fold(self.setup.rules, |rules, rule| rules.without(*rule));
        Setup {
            rules,
            ..self.setup
        }
    }
}
