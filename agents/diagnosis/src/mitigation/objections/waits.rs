//! Why it is too early for a step, of whatever kind.

use super::rollback::{is_severe, pods_fail};
use super::{Candidate, Facts, Force, Ground, Table, is_catalogued, is_leaking};
use crate::intervals::window_for_reports_ms;
use crate::self_healing::{
    WaitInputs, has_recovered, reason_to_wait_for_load_to_fall, reason_to_wait_for_recent_rollout,
    reason_to_wait_for_recovery, symptoms_ended_reason,
};
use picket_core::action::RemediationKind as Kind;
use picket_core::error_runbook::End;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, Incident};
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
/// Two reports of an exporter.
const STILL_ANSWERING_MS: i64 = 60_000;

pub(super) const RULES: Table = &[(
    Force::Wait,
    picket_core::rules![
        harm_is_young,
        may_have_ended,
        load_may_fall,
        store_may_have_stopped,
        awaits_result,
        release_may_settle,
    ],
)];

fn is_guessed_restart(candidate: &Candidate) -> bool {
    candidate.ground == Ground::Guess && candidate.action.kind() == Kind::RolloutRestart
}

/// Returns how long harm must last before an offer that no error supports.
fn patience_for_guess_ms(one: &ServiceId, context: &DiagnosisContext) -> i64 {
    let least_ms = match context.readings.get(one).and_then(|r| r.clues.as_ref()) {
        Some(clues) if clues.callees_unknown => BLIND_PATIENCE_MS,
        _ => GUESS_PATIENCE_MS,
    };
    window_for_reports_ms(least_ms, GUESS_PATIENCE_REPORTS, one, context)
}

fn harm_is_young(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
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
        _ if is_catalogued(candidate) => return None,
        Ground::Guess
            if is_guessed_restart(candidate) && is_partial && !facts.harm.is_only_delay =>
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
    if is_catalogued(candidate) {
        return None;
    }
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

/// A short peak of load slows a service before enough reports confirm it.
fn load_may_fall(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let adds_replicas = matches!(
        candidate.action.kind(),
        Kind::Scale | Kind::SetReplicaBounds
    );
    let applies = (adds_replicas && !is_catalogued(candidate))
        || (is_guessed_restart(candidate) && facts.harm.is_only_delay);
    reason_to_wait_for_load_to_fall(facts.wait_inputs(adds_replicas)).filter(|_| applies)
}

/// The exporter's last answer may be from just before its store began to hang.
fn store_may_have_stopped(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let dependency = facts.place.dependency.as_ref()?;
    let answered_at = facts.scene.clues(dependency)?.store.as_ref()?.answered_at?;
    // On a busy node, single calls time out long before the hang.
    let failures = facts.scene.anomalies(&facts.place.origin);
    let failures = failures.filter(|a| a.added_delay_ms().is_none() && a.is_noticeable());
    let since = failures.map(|a| a.onset).fold(facts.harm.since, Ord::max);
    (is_guessed_restart(candidate)
        && candidate.action.service != *dependency
        && answered_at.since_ms(since) < STILL_ANSWERING_MS)
        .then(|| {
            format!(
                "it is not yet clear whether {} still answers",
                dependency.workload_name()
            )
        })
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
    let applies = match candidate.action.kind() {
        Kind::RolloutRestart => !is_leaking(facts, candidate),
        Kind::Rollback => !pods_fail(facts, candidate),
        // A known surge needs replicas along its whole path, so its steps do not wait for each other.
        _ => !is_catalogued(candidate),
    };
    if !applies {
        return None;
    }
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

fn release_may_settle(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    if is_catalogued(candidate) || candidate.action.kind() != Kind::Rollback {
        return None;
    }
    let incident = &Incident {
        services: vec![candidate.action.service.clone()],
        ..facts.scene.incident.clone()
    };
    let inputs = WaitInputs {
        incident,
        ..facts.wait_inputs(false)
    };
    let is_young = reason_to_wait_for_recent_rollout(inputs).filter(|_| !is_severe(facts));
    is_young.or_else(|| reason_to_wait_for_recovery(inputs))
}
