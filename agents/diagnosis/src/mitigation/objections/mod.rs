//! The fifth step: what speaks against an action. Each remedy has a file; this one has what holds
//! for all of them.

mod capacity;
mod restart;
mod rollback;

use super::candidates::{Candidate, Ground};
use super::facts::Facts;
use crate::circumstances::{is_protected, reason_to_wait, unsupported_workload_kind_reason};
use crate::experience::repeated_failure;
use crate::intervals::window_for_reports_ms;
use crate::self_healing::{has_recovered, symptoms_ended_reason};
use picket_core::action::RemediationKind as Kind;
use picket_core::change::WayBack;
use picket_core::error_runbook::End;
use picket_core::ids::ServiceId;
use picket_core::incident::ChangeKind;
use picket_core::mitigation::MITIGATION;
use picket_core::ports::DiagnosisContext;
use picket_core::time::Timestamp;

/// Harm must last this long before a person is asked, because a short stall ends by itself.
const PATIENCE_MS: i64 = 45_000;
/// A guess also waits for metrics, which may show a better cause.
const GUESS_PATIENCE_MS: i64 = 60_000;
const GUESS_PATIENCE_REPORTS: i64 = 3;
/// Callers notice the recovery of a dependency only when they try again.
const DEPENDENCY_PATIENCE_MS: i64 = 75_000;
/// If the callees are unknown, one that hangs shows only in its CPU, which takes this long.
const BLIND_PATIENCE_MS: i64 = 135_000;
/// Failures of some requests often come and go, and a restart on a guess seldom ends them.
const PARTIAL_PATIENCE_MS: i64 = 150_000;
/// The result of an action is in after this time and two reports.
const RESULT_MS: i64 = 60_000;
/// For this time after a frequent error has stopped, the metrics may be about to recover.
const ERROR_PAUSE_MS: std::ops::Range<i64> = 20_000..180_000;

/// Each text is a clause, except that of a runbook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// The action would not help, or would do harm.
    Veto(String),
    /// A veto by the runbook of the error, in its own sentence.
    Advice(String),
    /// It is too early to tell.
    Wait(String),
    /// Picket cannot rule this out, so a person decides.
    Doubt(String),
}

impl Objection {
    pub fn into_text(self) -> String {
        let (Self::Veto(why) | Self::Advice(why) | Self::Wait(why) | Self::Doubt(why)) = self;
        why
    }

    pub const fn rank(&self) -> u8 {
        match self {
            Self::Veto(_) | Self::Advice(_) => 0,
            Self::Wait(_) => 1,
            Self::Doubt(_) => 2,
        }
    }
}

type Rule = (
    fn(String) -> Objection,
    fn(&Facts<'_>, &Candidate) -> Option<String>,
);

/// A catalogued cause has waits of its own, and the engine has checked its target.
const OF_MITIGATIONS: &[Rule] = &[
    (Objection::Veto, cannot_be_done),
    (Objection::Veto, did_not_help),
    (Objection::Veto, suspect_explains_it),
    (Objection::Wait, is_too_early),
    (Objection::Wait, may_have_ended),
];
/// The observer has already ruled out the changes that do not fit.
const OF_REVERTS: &[Rule] = &[(Objection::Wait, awaits_result)];

/// Returns the strongest first, and otherwise in the order of the rules.
pub(crate) fn objections_to(candidate: &Candidate, facts: &Facts<'_>) -> Vec<Objection> {
    let own = match candidate.action.kind() {
        Kind::RolloutRestart => restart::RULES,
        Kind::Rollback => rollback::RULES,
        Kind::Scale | Kind::SetReplicaBounds => capacity::RULES,
        Kind::RevertChange if !is_catalogued(candidate) => OF_REVERTS,
        _ => &[],
    };
    let more = OF_MITIGATIONS.iter().filter(|_| !is_catalogued(candidate));
    let rules = more.chain(own);
    let mut all = Vec::from_iter(rules.filter_map(|(kind, rule)| rule(facts, candidate).map(kind)));
    all.sort_by_key(Objection::rank);
    all
}

const fn is_catalogued(candidate: &Candidate) -> bool {
    matches!(candidate.ground, Ground::Cause(_))
}

fn cannot_be_done(facts: &Facts<'_>, Candidate { action, .. }: &Candidate) -> Option<String> {
    let (context, one) = (facts.scene.context, &action.service);
    let is_known = (context.facts.as_ref()).is_none_or(|all| all.services.contains_key(one));
    let is_job = matches!(one.kind(), Some("Job" | "CronJob" | "Pod" | "Node"));
    if !is_known || is_job || one.namespace.is_empty() || is_protected(one, context) {
        return Some("Picket may not change it".to_owned());
    }
    unsupported_workload_kind_reason(one)
        .or_else(|| reason_to_wait(action, context))
        .or_else(|| repeated_failure((MITIGATION, "such harm"), action, context))
}

fn did_not_help(facts: &Facts<'_>, Candidate { action, .. }: &Candidate) -> Option<String> {
    (facts.was_tried(action.kind(), &action.service))
        .then(|| "it was tried and did not help".into())
}

/// A change that only a person can take back explains the harm better than a guess does.
fn suspect_explains_it(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let context = facts.scene.context;
    let failure = context
        .readings
        .values()
        .find_map(|known| known.failure.as_deref())?;
    let best = failure.suspects.first().filter(|best| !best.is_hinted)?;
    let (object, action) = (&best.change.object, &candidate.action);
    let is_better = match best.way_back {
        _ if failure.rival().is_some() => context.mitigations.tried.is_empty(),
        WayBack::Revert(_) | WayBack::OwnRemedy => false,
        // The template is not what has changed.
        _ if action.kind() == Kind::Rollback && action.service == best.workload => true,
        _ => match candidate.ground {
            Ground::Measured => false,
            Ground::Runbook => best.is_certain,
            _ => true,
        },
    };
    is_better.then(|| {
        format!(
            "the trouble began with a change of {} {:.80}",
            object.kind, object.name
        )
    })
}

/// Returns how long harm must last before an offer that no error supports.
pub(crate) fn patience_for_guess_ms(one: &ServiceId, context: &DiagnosisContext) -> i64 {
    let least_ms = match context.readings.get(one).and_then(|r| r.clues.as_ref()) {
        Some(clues) if clues.callees_unknown => BLIND_PATIENCE_MS,
        _ => GUESS_PATIENCE_MS,
    };
    window_for_reports_ms(least_ms, GUESS_PATIENCE_REPORTS, one, context)
}

fn is_too_early(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, origin, one) = (facts.scene, &facts.place.origin, &candidate.action.service);

    let is_partial = scene
        .requests(origin)
        .is_some_and(|r| !r.show_outage() && !r.show_waiting());
    // The cluster's API shows such crashes, so no metric can add to that.
    let ground = if facts.crashes_on_old_files(one) {
        Ground::Measured
    } else {
        candidate.ground
    };
    let least_ms = match ground {
        Ground::Guess
            if is_partial
                && !facts.harm.is_only_delay
                && candidate.action.kind() == Kind::RolloutRestart =>
        {
            PARTIAL_PATIENCE_MS
        }
        Ground::Guess if one == origin && facts.place.error.is_none() => {
            patience_for_guess_ms(one, scene.context)
        }
        Ground::Guess | Ground::Runbook if facts.end_of(one) == End::Dependency => {
            DEPENDENCY_PATIENCE_MS
        }
        Ground::Guess | Ground::Runbook => GUESS_PATIENCE_MS,
        _ => PATIENCE_MS,
    };
    let reports = if ground == Ground::Guess {
        GUESS_PATIENCE_REPORTS
    } else {
        1
    };
    let hangs_since = scene
        .pods(one)
        .and_then(|pods| pods.current.hangs_since)
        .filter(|_| ground != Ground::Measured);
    let harm_ms = (scene.context.now).since_ms(hangs_since.unwrap_or(facts.harm.since));
    (harm_ms < least_ms.max(reports * scene.report_ms(origin))).then(|| {
        format!(
            "{} has been degraded for only {} s",
            origin.workload_name(),
            harm_ms.max(0) / 1000
        )
    })
}

fn may_have_ended(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, origin) = (facts.scene, &facts.place.origin);
    let pods = scene.pods(&candidate.action.service);
    let hangs = pods.is_some_and(|pods| pods.current.hangs_since.is_some());
    if has_recovered(origin, scene.context) && !hangs && !facts.harm.is_work_undone {
        return Some(format!(
            "the latest requests to {} went well",
            origin.workload_name()
        ));
    }
    let error_stopped = || {
        let error = facts.place.error.as_ref().filter(|e| e.is_repeated())?;
        let (logs, seen) = (scene.clues(&error.witness)?.logs.as_ref()?, &error.pattern);
        let pause_ms = logs.read_at.since_ms(seen.last_at);
        let gap_ms = seen.last_at.since_ms(seen.first_at) / i64::from(seen.count);
        (ERROR_PAUSE_MS.contains(&pause_ms) && (1..pause_ms / 10).contains(&gap_ms))
            .then(|| format!("the error has not occurred for {} s", pause_ms / 1000))
    };
    symptoms_ended_reason(scene.incident, scene.context, facts.settings).or_else(error_stopped)
}

/// Returns when Picket or a person last changed or restarted the workload.
fn last_action(facts: &Facts<'_>, one: &ServiceId) -> Option<Timestamp> {
    use ChangeKind as C;
    let (scene, readings) = (facts.scene, facts.scene.readings(one)?);
    let changes = scene.context.changes.iter();
    let own =
        changes.filter(|c| c.service == *one && matches!(c.kind, C::Picket | C::PicketRollback));
    let history = &readings.circumstances.history;
    // A rollback reuses an old revision, so only its pods date it. Without one, it has just begun.
    let rollout = if history.is_rolled_back() {
        readings.pods.and_then(|pods| {
            let has_begun = pods.is_rolling_out && pods.current.total == 0;
            has_begun.then_some(scene.context.now).or(pods.newest_at)
        })
    } else {
        history.revisions.first().and_then(|newest| newest.created)
    };
    own.map(|change| change.at).chain(rollout).max()
}

fn awaits_result(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let needed_ms = RESULT_MS + 2 * facts.scene.report_ms(&facts.place.origin);
    let is_pending = |at: Timestamp| {
        at.since_ms(facts.harm.since) > facts.blur_ms && facts.harm.seen_at.since_ms(at) < needed_ms
    };
    // A further step or a second bad release concerns the same workload, and its cause judges it.
    let is_judged = is_catalogued(candidate) && candidate.action.kind() != Kind::RolloutRestart;
    // Deleting a pod leaves no revision.
    let came_back = |one: &ServiceId| {
        let known = facts
            .scene
            .readings(one)
            .filter(|_| candidate.action.kind() == Kind::RolloutRestart)?;
        // A pod that only lost its readiness for a moment has not come back.
        let started = known
            .wiring
            .as_ref()
            .and_then(|wiring| wiring.running_since);
        let started = started.max(known.pods.and_then(|pods| pods.newest_at));
        let is_new = started.is_none_or(|at| facts.harm.since.since_ms(at) <= RESULT_MS);
        known
            .circumstances
            .history
            .revisions
            .first()?
            .ready_since
            .filter(|_| is_new)
    };
    let tried = &facts.scene.context.mitigations.tried;
    let acted = facts.parties().into_iter().find(|one| {
        !(is_judged && *one == candidate.action.service)
            && tried.iter().all(|action| action.service != *one)
            && last_action(facts, one)
                .max(came_back(one))
                .is_some_and(is_pending)
    })?;
    Some(format!(
        "{} has just been changed, and the result is not in yet",
        acted.workload_name()
    ))
}

/// Only a change, a comparison or a runbook can speak for an action in spite of this.
fn lies_outside(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let why = match &facts.place.outside {
        Some(host) => format!("the fault is outside the cluster, at {host:.80}"),
        None if facts.place.has_unknown_callee => {
            "it waits for a service that Picket cannot see".to_owned()
        }
        None => return None,
    };
    (!matches!(candidate.ground, Ground::Measured | Ground::Runbook)).then_some(why)
}
