//! What speaks against a restart.

use super::Force::{Advice, Doubt, Veto};
use super::{Candidate, Facts, Ground, Table, is_catalogued, lies_outside};
use crate::circumstances::may_stop_all_pods;
use crate::mitigation::facts::describe_trouble;
use crate::mitigation::offer::erases_data;
use crate::signs::DiagnosticSign::{OneNodeOnly, SpreadUnrelated};
use crate::signs::{DiagnosticSignEvaluator, is_seen_waiting};
use picket_core::anomaly::Symptom;
use picket_core::clues::{Difference, ErrorKind, WAITING_MS};
use picket_core::error_runbook::{End, Step};
use picket_core::ids::ServiceId;
use picket_core::incident::ChangeKind;
use picket_core::rules;
use picket_core::store_state::StoreTrouble::{Full, Locked, OutOfConnections, ReadOnly};

/// A release that is this near to the start of the harm may be that of an unknown caller or callee.
const NEARBY_RELEASE_MS: i64 = 120_000;
const NEARLY_ALL: f64 = 0.9;
/// With these, a web server in the pod says that the program behind it does not answer.
const GATEWAY_STATUSES: [u16; 2] = [502, 504];

pub(super) const UNLESS_LEAKING: Table = &[
    (Advice, rules![runbook_advises_against]),
    (
        Veto,
        rules![
            fresh_pods_fail_too,
            lies_outside,
            lies_at_other_end,
            lies_around_it,
            change_explains_it,
            job_began_with_harm,
            answers_with_errors,
            may_wait_for_callee,
            error_points_elsewhere,
            error_fails_no_request,
        ],
    ),
    (
        Doubt,
        rules![caller_may_be_at_fault, callee_may_be_at_fault],
    ),
];
pub(super) const ALWAYS: Table = &[
    (
        Veto,
        rules![would_erase_data, nothing_points_to_it, would_do_more_harm],
    ),
    (Doubt, rules![lacks_evidence]),
];

fn runbook_advises_against(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let one = &candidate.action.service;
    let is_shown = candidate.ground == Ground::Measured || facts.odd_pods(one).is_some();
    // A pool also runs dry when its database hangs, and the client's restart then does not help.
    let was_wrong = facts.was_tried(candidate.action.kind(), &facts.place.origin);
    facts
        .advice_against(Step::Restart, one)
        .filter(|_| !is_shown && !was_wrong)
}

fn fresh_pods_fail_too(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    let started = scene.wiring(one).and_then(|wiring| wiring.running_since);
    let failure = scene.readings(one).and_then(|known| known.failure.as_ref());
    let changed_at = failure.and_then(|failure| Some(failure.suspects.first()?.change.at));
    let why = match scene.pods(one) {
        _ if facts.crashes_on_old_files(one) => return None,
        _ if scene.crashes(one) => "the kubelet has already restarted it",
        Some(pods) if pods.current.total == 0 => "it has no pods",
        Some(pods) if pods.is_rolling_out => "its pods are being replaced already",
        Some(pods) if pods.ready() == 0 && pods.current.hangs_since.is_none() => {
            "its pods are still starting"
        }
        Some(pods)
            if facts.odd_pods(one).is_some()
                && changed_at.is_some_and(|at| pods.newest_at >= Some(at)) =>
        {
            "a pod that started after a change fails, and a restart would pass that on to the others"
        }
        _ if started >= Some(facts.harm.since) => "its pods have started since the trouble began",
        _ => return None,
    };
    Some(why.to_owned())
}

fn lies_at_other_end(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, origin, one) = (facts.scene, &facts.place.origin, &candidate.action.service);
    let is_unproven = !matches!(candidate.ground, Ground::Measured | Ground::Runbook)
        && facts.odd_pods(one).is_none();
    if facts.end_of(one) == End::Caller && candidate.ground != Ground::Runbook {
        return Some(format!(
            "it only passes on the failures of {}",
            origin.workload_name()
        ));
    }
    let dependency = facts.place.dependency.as_ref()?;
    let name = dependency.workload_name();
    if one == dependency {
        let has = |kind| {
            scene
                .clues(origin)
                .is_some_and(|c| c.has_error(kind, scene.context.now))
        };
        let is_callers_fault = has(ErrorKind::Lookup) || has(ErrorKind::Authentication);
        let serves_others = scene.serves_well(one)
            || facts.other_clients().iter().any(|other| {
                let calls = scene.calls(other, one).filter(|calls| calls.all >= 1.0);
                calls.is_some_and(|calls| calls.has_few_failures() && !calls.show_waiting())
            });
        return match facts.troubled_by(&[Locked, OutOfConnections, Full]) {
            Some(found) => Some(format!(
                "{}, which its clients cause",
                describe_trouble(found)
            )),
            None if !is_unproven => None,
            None if is_callers_fault => Some("its caller cannot find it or log in".to_owned()),
            None if serves_others => Some("it serves the requests that reach it".to_owned()),
            None if scene.is_short_of_cpu(one) => Some("it is busy, not stuck".to_owned()),
            None => facts
                .harm
                .is_only_delay
                .then(|| "it is slow, but answers".to_owned()),
        };
    }
    if scene.is_down(dependency) || scene.crashes(dependency) {
        return Some(format!("{name}, which it calls, is down"));
    }
    if let Some(found) = facts.troubled_by(&[ReadOnly, Full]) {
        return Some(describe_trouble(found));
    }
    // If the other end answers and the calls fail anyway, the connections may be broken.
    let is_well = facts.answers(dependency) && scene.troubles(dependency).is_empty();
    let calls = scene
        .calls(origin, dependency)
        .or_else(|| scene.requests(origin));
    let pauses = calls.is_some_and(|c| {
        c.failing_share() < NEARLY_ALL
            && (c.total_ms >= c.failed * WAITING_MS
                || scene.shows(origin, &[Symptom::DependencyLatencyHigh]))
    });
    let may_reconnect = facts.harm.is_work_undone
        || (is_well && !facts.harm.is_only_delay && !pauses && !is_catalogued(candidate));
    (is_unproven && !may_reconnect)
        .then(|| format!("the fault seems to be in {name}, which it calls"))
}

/// On a starved node, processes wait and probes time out as they do in a deadlock.
fn lies_around_it(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    let signs = DiagnosticSignEvaluator::new(one, scene.incident, scene.context);
    let is_guess = candidate.ground == Ground::Guess;
    let has = |sign| is_guess && signs.observe(sign).present == Some(true);
    let contrast = signs.clues().and_then(|clues| clues.contrast());
    if has(OneNodeOnly) || contrast.is_some_and(|c| matches!(c.by, Difference::Node(_))) {
        return Some("only its pods on one node suffer".to_owned());
    }
    // A victim whose work stands still logs errors too, such as a full queue.
    let has_own_error = candidate.ground == Ground::Runbook && !facts.harm.is_work_undone;
    let has_own_fault = facts.odd_pods(one).is_some() || has_own_error;
    let is_victim = scene.clues(&facts.place.origin).is_some_and(|clues| {
        clues.is_amid_shared_outage
            || (clues.is_amid_shared_fault
                && facts.harm.is_only_delay
                && !clues.recent().show_waiting())
    });
    ((is_victim && !has_own_fault) || has(SpreadUnrelated))
        .then(|| "unrelated workloads suffer at the same time".to_owned())
}

fn change_explains_it(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let one = &candidate.action.service;
    if let Some(released) = facts.released_party(None) {
        return Some(format!(
            "the trouble began with a release of {}",
            released.workload_name()
        ));
    }
    let is_loaded = facts.demand(one).is_some() && facts.scene.shows(one, &[Symptom::TrafficHigh]);
    if candidate.ground == Ground::Probe && facts.scene.is_short_of_cpu(one) {
        return Some("it is busy, not stuck".to_owned());
    }
    (is_loaded && candidate.ground != Ground::Measured)
        .then(|| "it gets more load than usual, which fewer pods would have to carry".to_owned())
}

/// A restart ends neither a Job nor what it has done.
fn job_began_with_harm(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (_, job) = facts.job()?;
    let has_sessions = facts.troubled_by(&[Locked, OutOfConnections]).is_some()
        || facts.end_of(&candidate.action.service) == End::OtherClient;
    let is_weak = matches!(candidate.ground, Ground::Guess | Ground::Probe);
    (is_weak || (has_sessions && job.ended_at.is_none()))
        .then(|| format!("the trouble began with Job {:.80}", job.name))
}

/// A program that refuses its requests at once is not stuck. Only its error can speak for a restart.
fn answers_with_errors(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    if !matches!(candidate.ground, Ground::Guess | Ground::Probe) || facts.crashes_on_old_files(one)
    {
        return None;
    }
    let api = scene.readings(one)?.api.as_deref();
    if let Some(status) = api.and_then(|api| api.pods.as_ref()?.probe_status) {
        return (!GATEWAY_STATUSES.contains(&status))
            .then(|| format!("it does not hang, but answers its probe with status {status}"));
    }
    let fails_at_once = scene
        .requests(one)
        .is_some_and(|recent| !recent.has_few_failures() && !recent.show_waiting());
    let mut steps = facts.runbook().into_iter().flat_map(|known| &known.helps);
    let is_recommended = steps.any(|step| *step == (Step::Restart, facts.end_of(one)));
    (candidate.ground == Ground::Guess && fails_at_once && !is_recommended)
        .then(|| "it answers at once, and shows no error that a restart would end".to_owned())
}

/// Returns true if the restart is of the origin, and neither a backlog nor old files speak for it.
fn is_of_serving_origin(facts: &Facts<'_>, candidate: &Candidate) -> bool {
    let workload = &candidate.action.service;
    *workload == facts.place.origin
        && !facts.harm.is_work_undone
        && !facts.crashes_on_old_files(workload)
}

/// From outside, a program that waits for a call looks like one that is stuck.
fn may_wait_for_callee(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, workload) = (facts.scene, &candidate.action.service);
    if candidate.ground != Ground::Guess || !is_of_serving_origin(facts, candidate) {
        return None;
    }
    let measured = scene.context.graph.callees(workload);
    let is_unseen = |callee: &ServiceId| !measured.contains(callee) && !facts.answers(callee);
    if let Some(callee) = scene.callees(workload).into_iter().find(is_unseen) {
        return Some(format!(
            "it calls {}, and Picket cannot see whether that answers",
            callee.workload_name()
        ));
    }
    let may_be_callee = scene.clues(workload)?.callees_unknown;
    let neighbour = releases_near_harm(facts, workload)
        .find(|other| may_be_callee && other.namespace == workload.namespace)?;
    Some(format!(
        "the trouble began with a release of {}, which it may call",
        neighbour.workload_name()
    ))
}

/// Returns the other workloads that were released as the harm began.
fn releases_near_harm<'a>(
    facts: &'a Facts<'_>,
    workload: &'a ServiceId,
) -> impl Iterator<Item = &'a ServiceId> {
    let changes = facts.scene.context.changes.iter();
    changes
        .filter(|change| change.kind == ChangeKind::Deployment)
        .filter(|change| facts.harm.since.since_ms(change.at).abs() <= NEARBY_RELEASE_MS)
        .map(|change| &change.service)
        .filter(move |other| *other != workload)
}

fn error_points_elsewhere(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let runbook = facts.runbook()?;
    let is_first_step = runbook.helps.first() == Some(&(Step::Restart, End::Own));
    if is_first_step || !is_of_serving_origin(facts, candidate) {
        return None;
    }
    let is_unproven = matches!(candidate.ground, Ground::Guess | Ground::Runbook);
    let why = match runbook.end {
        End::Caller => "its error is about the requests that it gets",
        End::Dependency | End::OtherClient if is_unproven && facts.place.dependency.is_none() => {
            "its calls fail, and Picket cannot see their other end"
        }
        _ => return None,
    };
    Some(why.to_owned())
}

/// The errors that a restart ends also fail requests. If none fails, the error is about other work.
fn error_fails_no_request(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let recent = facts.scene.requests(&facts.place.origin)?;
    (candidate.ground == Ground::Runbook && facts.harm.is_only_delay && recent.has_few_failures())
        .then(|| "no request fails, so nothing ties its errors to the delay".to_owned())
}

/// If the store does not answer, Picket offers the restart and warns of the loss.
fn would_erase_data(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let is_alive = facts.answers(&candidate.action.service) || candidate.ground == Ground::Runbook;
    let is_guessed = matches!(candidate.ground, Ground::Guess | Ground::Runbook);
    (erases_data(&candidate.action, facts.scene.context) && is_alive && is_guessed)
        .then(|| "it has no persistent volume, so a restart would erase its data".to_owned())
}

fn would_do_more_harm(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    let still_serves = match scene.requests(one) {
        Some(recent) => !recent.show_outage(),
        None => facts.answers(one),
    };
    let is_costly = scene.is_stateful(one) || may_stop_all_pods(&candidate.action, scene.context);
    (candidate.ground == Ground::Guess && still_serves && !scene.is_down(one) && is_costly)
        .then(|| "it still answers, and would be down during the restart".to_owned())
}

fn nothing_points_to_it(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    if candidate.ground != Ground::Guess
        || *one != facts.place.origin
        || facts.crashes_on_old_files(one)
    {
        return None;
    }
    if facts.harm.is_work_undone {
        let is_consumer = facts.harm.has_backlog && !scene.is_stateful(one);
        return (!is_consumer).then(|| "nothing shows that work waits for it".to_owned());
    }
    if facts.harm.is_only_delay && facts.has_usual_load(one) == Some(false) {
        return Some("it is slow under more load than usual".to_owned());
    }
    let served_well = scene.wiring(one).is_some_and(|w| w.running_since.is_some());
    let fails = scene.shows(one, &[Symptom::ErrorRateHigh]) || facts.place.error.is_some();
    let waits =
        is_seen_waiting(one, scene.incident, scene.readings(one)) && !scene.is_short_of_cpu(one);
    let leaks = scene.shows(one, &[Symptom::MemoryHigh]);
    let known = scene.readings(one);
    let has_free_pools = known.is_some_and(|r| matches!(r.pools_full, Some((0, ..))));
    let is_degraded = known.is_some_and(|r| r.degraded_since.is_some());
    let is_stuck = is_degraded && (leaks || (waits && !has_free_pools));
    (!(is_stuck || (served_well && fails)))
        .then(|| "nothing shows that its processes are at fault".to_owned())
}

/// A caller that keeps its connection open sends all its bad requests to one pod.
fn caller_may_be_at_fault(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    facts.odd_pods(one)?;
    let callers = scene.callers(one);
    let is_pinned = callers.iter().any(|caller| {
        let calls = scene.calls(caller, one).or_else(|| scene.requests(caller));
        calls.is_some_and(|calls| calls.failing_share() >= NEARLY_ALL)
    });
    let may_be_released = releases_near_harm(facts, one).any(|other| {
        facts.end_of(other) == End::Caller
            || (!scene.context.graph.has_source() && other.namespace == one.namespace)
    });
    (is_pinned || may_be_released)
        .then(|| "a caller may be sending bad requests to that pod alone".to_owned())
}

fn callee_may_be_at_fault(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    let is_explained = candidate.ground == Ground::Runbook || facts.odd_pods(one).is_some();
    if facts.end_of(one) != End::Own || is_explained {
        return None;
    }
    let seen = scene.context.graph.callees(one);
    let mut hinted = scene.callees(one).into_iter();
    match hinted.find(|callee| !seen.contains(callee) && !scene.serves_well(callee)) {
        Some(callee) => Some(format!(
            "its calls to {} are not measured",
            callee.workload_name()
        )),
        None => (scene.clues(one)?.callees_unknown && !is_catalogued(candidate))
            .then(|| "an unseen dependency may be at fault".to_owned()),
    }
}

fn lacks_evidence(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    let clues = scene.clues(one).filter(|_| !is_catalogued(candidate))?;
    let why = match facts.end_of(one) {
        End::OtherClient => "Picket cannot see which client the sessions belong to",
        End::Dependency if candidate.ground == Ground::Guess => {
            "only its callers show the fault, so it may be in the network instead"
        }
        _ if candidate.ground == Ground::Probe => "the probe may fail for an unseen dependency",
        _ if clues.changed_secret.is_some() => "the Secret's new value may be wrong",
        _ if facts.odd_pods(one).is_some() => {
            "the pod's node or connections may be at fault instead"
        }
        _ if clues.logs.is_none() && facts.place.error.is_none() => {
            "Picket has not read its logs, which may name a fault that outlasts a restart"
        }
        _ => "no fresh pod has been tried",
    };
    Some(why.to_owned())
}
