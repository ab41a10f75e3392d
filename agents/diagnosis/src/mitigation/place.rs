//! The second step: follows the calls to the last workload that fails, and to what it fails on.

use super::errors::{Errors, NewError};
use super::harm::Harm;
use super::scene::Scene;
use picket_core::anomaly::Symptom;
use picket_core::clues::{AFTER_SECRET_MS, ErrorKind};
use picket_core::error_runbook::{End, Step};
use picket_core::ids::ServiceId;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use picket_core::wiring::ClientJob;
use std::collections::BTreeSet;

/// A Job is a suspect if it ran in this time before the harm.
const JOB_LEAD_MS: i64 = 120_000;
/// Metrics may date harm this much before its cause.
const JOB_SKEW_MS: i64 = 30_000;

#[derive(Clone)]
pub(super) struct Place {
    /// The application that runs into the fault.
    pub origin: ServiceId,
    /// The workloads on the way to it, which only pass the failure on.
    pub relays: Vec<ServiceId>,
    /// The other end of its failing calls.
    pub dependency: Option<ServiceId>,
    /// That other end, if it is outside the cluster.
    pub outside: Option<String>,
    /// True if its HTTP calls fail, and none of its known callees takes such calls.
    pub has_unknown_callee: bool,
    pub error: Option<NewError>,
}

impl Place {
    pub fn find(harm: &Harm, errors: Errors<'_>, start: &ServiceId) -> PortResult<Self> {
        let scene = errors.scene;
        let client = suffering_client(start, harm, errors);
        let (mut origin, mut relays) = (client.unwrap_or(start).clone(), Vec::new());
        while let Some(next) = (scene.callees(&origin).into_iter())
            .find(|callee| !relays.contains(callee) && passes_on(&origin, callee, errors))
        {
            relays.push(std::mem::replace(&mut origin, next));
        }
        let mut server = client
            .and(Some(start.clone()))
            .filter(|_| relays.is_empty());
        if server.is_none()
            && let Some(caller) = refused_caller(&origin, harm, errors)?
        {
            relays.retain(|one| one != caller);
            server = Some(std::mem::replace(&mut origin, caller.clone()));
        }
        add_suffering_callers(&mut relays, &origin, harm, scene);
        let mut own = errors.most_telling(&origin)?;
        let named_outside = errors.outside_host(&origin);
        let troubled = server.or_else(|| troubled_callee(&origin, harm, errors));
        let has_only_stores = scene
            .callees(&origin)
            .iter()
            .all(|callee| scene.is_stateful(callee));
        // Calls that hang use up the workers, which then complain too, but less often.
        let least = own.as_ref().map(|error| error.pattern.count);
        let mut all = errors.looked_up(&origin)?.into_iter();
        let failed_call =
            all.find(|error| error.is_of_http_call() && Some(error.pattern.count) >= least);
        let has_unknown_callee = troubled.is_none() && has_only_stores && failed_call.is_some();
        if has_unknown_callee {
            own = failed_call;
        }
        let dependency = troubled.or_else(|| {
            only_callee(&origin, own.as_ref()?, scene)
                .filter(|_| named_outside.is_none() && !has_unknown_callee)
        });
        let gets_no_answer = match own.as_ref().and_then(|error| error.runbook.as_ref()) {
            Some(runbook) => runbook.is_vague,
            None => scene.requests(&origin).is_some_and(|r| r.show_waiting()),
        };
        // A server logs the errors that it sends to clients. If it sends nothing, an error that
        // blames a client comes from another process in its pod, such as an exporter.
        let is_about_call = |error: &NewError| {
            !gets_no_answer || error.kind().is_none_or(|kind| kind.end != End::Own)
        };
        let theirs = dependency.as_ref().map(|one| errors.most_telling(one));
        let theirs = theirs.transpose()?.flatten().filter(is_about_call);
        let both = theirs.into_iter().chain(own);
        let is_outside = |one: &&ServiceId| match &scene.context.facts {
            Some(facts) => !facts.services.contains_key(one),
            None => one.namespace.is_empty(),
        };
        let outside = dependency.as_ref().filter(is_outside);
        Ok(Self {
            outside: outside.map(|one| one.name.clone()).or(named_outside),
            error: both.max_by_key(NewError::weight),
            has_unknown_callee,
            origin,
            relays,
            dependency,
        })
    }
}

/// A server that refuses old credentials fails those requests, but its caller has the fault.
fn refused_caller<'a>(
    server: &ServiceId,
    harm: &Harm,
    errors: Errors<'a>,
) -> PortResult<Option<&'a ServiceId>> {
    let scene = errors.scene;
    let has_old_secret = |one: &ServiceId| {
        scene.clues(one).is_some_and(|clues| {
            clues.changed_secret.as_ref().is_some_and(|(_, at)| {
                AFTER_SECRET_MS.contains(&harm.since.since_ms(*at))
                    || clues.has_error(ErrorKind::Authentication, scene.context.now)
            })
        })
    };
    let mut callers = scene.callers(server).into_iter();
    let caller = callers.find(|one| harm.sufferers.contains(one) && has_old_secret(one));
    if caller.is_none() || has_old_secret(server) || troubled_callee(server, harm, errors).is_some()
    {
        return Ok(None);
    }
    let error = errors.most_telling(server)?;
    let kind = error.as_ref().and_then(NewError::kind);
    let fits = kind.is_none_or(|kind| kind.helps.contains(&(Step::Restart, End::Caller)));
    Ok(caller.filter(|_| fits && !harm.is_only_delay))
}

fn add_suffering_callers(
    relays: &mut Vec<ServiceId>,
    origin: &ServiceId,
    harm: &Harm,
    scene: Scene<'_>,
) {
    let (mut todo, mut seen) = (vec![origin], BTreeSet::from([origin]));
    while let Some(one) = todo.pop() {
        todo.extend(
            scene
                .callers(one)
                .into_iter()
                .filter(|one| seen.insert(one)),
        );
        if one != origin && harm.sufferers.contains(one) && !relays.contains(one) {
            relays.push(one.clone());
        }
    }
}

/// An incident may sit on a database or a broker, whose fault shows only in a client.
fn suffering_client<'a>(
    root: &ServiceId,
    harm: &'a Harm,
    errors: Errors<'a>,
) -> Option<&'a ServiceId> {
    let scene = errors.scene;
    let mut clients = scene.callers(root);
    if !harm.sufferers.contains(root) {
        let calls_it = clients.into_iter().find(|one| harm.sufferers.contains(one));
        return calls_it.or_else(|| harm.sufferers.first());
    }
    if !harm.is_work_undone {
        return None;
    }
    if !scene.is_stateful(root) {
        return clients.into_iter().find(|one| errors.repeat_in(one));
    }
    // Those that still serve requests are the producers.
    clients.retain(|one| scene.requests(one).is_none() || harm.sufferers.contains(one));
    the_one(clients, |one| {
        harm.sufferers.contains(one) || errors.repeat_in(one) || scene.is_stalled(one)
    })
}

/// Returns the only workload, or the only one that stands out.
pub(super) fn the_one(
    mut all: Vec<&ServiceId>,
    stands_out: impl Fn(&ServiceId) -> bool,
) -> Option<&ServiceId> {
    if all.len() > 1 {
        all.retain(|one| stands_out(one));
    }
    all.pop().filter(|_| all.is_empty())
}

/// Returns true if the callee suffers in a way that explains the caller's harm.
fn passes_on(caller: &ServiceId, callee: &ServiceId, errors: Errors<'_>) -> bool {
    let scene = errors.scene;
    let requests = scene.requests(callee);
    let fails = scene.shows(callee, &[Symptom::ErrorRateHigh])
        || requests.is_some_and(|recent| !recent.has_few_failures());
    let fails_at_once = (scene.requests(caller))
        .is_some_and(|recent| !recent.has_few_failures() && !recent.show_waiting());
    let is_slow = scene.shows(callee, &[Symptom::LatencyHigh])
        || (requests.is_some() && !scene.serves_well(callee));
    // A proxy has often no metrics, and a database logs the errors of its clients.
    let complains = requests.is_none() && !scene.is_stateful(callee) && errors.repeat_in(callee);
    let hangs = scene
        .pods(callee)
        .is_some_and(|pods| pods.current.hangs_since.is_some());
    fails || hangs || (is_slow && !fails_at_once) || complains
}

fn troubled_callee(origin: &ServiceId, harm: &Harm, errors: Errors<'_>) -> Option<ServiceId> {
    let scene = errors.scene;
    let signs = |callee: &ServiceId| {
        let mut complaints = scene.anomalies(origin);
        let calls = scene.calls(origin, callee);
        // A pod that is short of CPU sees all its calls slow.
        let is_own_delay =
            harm.is_only_delay && scene.is_short_of_cpu(origin) && scene.serves_well(callee);
        let is_accused = (complaints.any(|a| a.peer.as_ref() == Some(callee)) && !is_own_delay)
            || calls.is_some_and(|calls| calls.show_outage());
        let is_unmeasured = calls.is_none_or(|calls| calls.all < 1.0);
        [
            is_accused,
            errors.name(origin, callee),
            is_unmeasured && (scene.is_down(callee) || scene.is_stalled(callee)),
            !scene.troubles(callee).is_empty(),
            errors.repeat_in(callee),
            is_unmeasured && harm.is_only_delay && scene.is_short_of_cpu(callee),
            // A crash names its cause, so that a Job ran at the time is not enough.
            is_unmeasured
                && !scene.crashes(origin)
                && recent_job(callee, harm.since, scene).is_some(),
            harm.is_work_undone && harm.sufferers.contains(callee),
        ]
    };
    let all = scene.callees(origin).into_iter();
    let (signs, best) = all.map(|one| (signs(&one), one)).max()?;
    signs.contains(&true).then_some(best)
}

/// Errors of databases rarely name their host.
fn only_callee(origin: &ServiceId, error: &NewError, scene: Scene<'_>) -> Option<ServiceId> {
    let runbook = error.runbook.as_ref()?;
    let mut ends = runbook
        .helps
        .iter()
        .map(|(_, end)| *end)
        .chain([runbook.end]);
    ends.find(|end| matches!(end, End::Dependency | End::OtherClient))?;
    let callees = scene.callees(origin);
    the_one(callees.iter().collect(), |one| !scene.serves_well(one)).cloned()
}

pub(super) fn recent_job(of: &ServiceId, since: Timestamp, scene: Scene<'_>) -> Option<ClientJob> {
    // A migration often reads its database's address from a Secret, so it names no Service.
    let migration = scene
        .readings(of)?
        .circumstances
        .history
        .release_job
        .as_ref();
    let migration = migration
        .filter(|_| scene.is_stateful(of))
        .map(|job| ClientJob {
            name: job.name.clone(),
            started_at: job.created,
            ended_at: Some(job.created),
        });
    scene
        .wiring(of)?
        .jobs
        .iter()
        .cloned()
        .chain(migration)
        .find(|job| {
            job.started_at.since_ms(since) <= JOB_SKEW_MS
                && (job.ended_at).is_none_or(|end| since.since_ms(end) <= JOB_LEAD_MS)
        })
}
