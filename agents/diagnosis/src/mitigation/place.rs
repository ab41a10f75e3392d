//! The second step: follows the calls to the last workload that fails, and to what it fails on.

use super::errors::{Errors, NewError};
use super::harm::Harm;
use super::scene::Scene;
use super::stand_ins::{changed_consumer, sibling_at_fault};
use picket_core::anomaly::Symptom;
use picket_core::clues::{AFTER_SECRET_MS, ErrorKind};
use picket_core::decided::{Decided, Question, Rule};
use picket_core::error_runbook::{End, Step};
use picket_core::ids::ServiceId;
use picket_core::ports::PortResult;
use picket_core::rules;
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
    /// The workload for which a proxy has counted the origin's requests.
    pub spared: Option<ServiceId>,
    /// The other end of its failing calls.
    pub dependency: Option<ServiceId>,
    /// That other end, if it is outside the cluster.
    pub outside: Option<String>,
    /// True if its HTTP calls fail, and none of its known callees takes such calls.
    pub has_unknown_callee: bool,
    pub error: Option<NewError>,
    /// The rules that led from the incident's root to here.
    pub decided: Vec<Decided>,
}

impl Place {
    pub fn find(harm: &Harm, errors: Errors<'_>, start: &ServiceId) -> PortResult<Self> {
        let scene = errors.scene;
        let consumer = changed_consumer(start, harm, errors);
        let client = consumer.or_else(|| suffering_client(start, harm, errors));
        let rule = consumer.map_or("suffering_client", |_| "changed_consumer");
        let (mut origin, mut relays) = (client.unwrap_or(start).clone(), Vec::new());
        let mut decided = Vec::from_iter(client.map(|client| blame(rule, client)));
        while let Some(hop) = next_hop(&origin, &relays, harm, errors) {
            relays.push(std::mem::replace(&mut origin, hop.workload.clone()));
            decided.push(hop);
        }
        let spared = sibling_at_fault(&origin, harm, errors).map(|sibling| {
            decided.push(blame("sibling_at_fault", sibling));
            std::mem::replace(&mut origin, sibling.clone())
        });
        let mut server = client
            .and(Some(start.clone()))
            .filter(|_| relays.is_empty());
        if server.is_none()
            && let Some(caller) = refused_caller(&origin, harm, errors)?
        {
            relays.retain(|one| one != caller);
            decided.push(blame("refused_caller", caller));
            server = Some(std::mem::replace(&mut origin, caller.clone()));
        }
        add_suffering_callers(&mut relays, &origin, harm, scene);
        let mut own = errors.most_telling(&origin)?;
        let named_outside = errors.outside_host(&origin);
        let troubled = match server {
            Some(server) => Some(blame("client_calls_it", &server)),
            None => troubled_callee(&origin, harm, errors),
        };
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
        let other_end = troubled.or_else(|| {
            let callee = only_callee(&origin, own.as_ref()?, scene)?;
            (named_outside.is_none() && !has_unknown_callee).then(|| blame("only_callee", &callee))
        });
        let dependency = other_end.as_ref().map(|end| end.workload.clone());
        decided.extend(other_end);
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
            spared,
            dependency,
            decided,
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

/// A call on which the failure may begin.
#[derive(Copy, Clone)]
struct Call<'a> {
    caller: &'a ServiceId,
    callee: &'a ServiceId,
    harm: &'a Harm,
    scene: Scene<'a>,
    errors: Errors<'a>,
}

impl<'a> Call<'a> {
    const fn new(
        caller: &'a ServiceId,
        callee: &'a ServiceId,
        harm: &'a Harm,
        errors: Errors<'a>,
    ) -> Self {
        Self {
            caller,
            callee,
            harm,
            scene: errors.scene,
            errors,
        }
    }

    fn is_unmeasured(self) -> bool {
        let calls = self.scene.calls(self.caller, self.callee);
        calls.is_none_or(|calls| calls.all < 1.0)
    }
}

type Rules = &'static [Rule<fn(Call<'_>) -> bool>];

/// The callee suffers in a way that explains the caller's harm, so the search goes on from there.
const PASSES_ON: Rules = rules![callee_fails, callee_is_slow, proxy_logs_errors];

/// The callee is the other end of the failing calls. Later rules break the ties of earlier ones.
const OTHER_END: Rules = rules![
    calls_to_it_fail,
    error_names_it,
    it_is_down,
    its_exporter_complains,
    it_logs_errors,
    job_uses_it,
];

fn callee_fails(Call { callee, scene, .. }: Call<'_>) -> bool {
    scene.shows(callee, &[Symptom::ErrorRateHigh])
        || scene
            .requests(callee)
            .is_some_and(|recent| !recent.has_few_failures())
}

fn callee_is_slow(
    Call {
        caller,
        callee,
        scene,
        ..
    }: Call<'_>,
) -> bool {
    let fails_at_once = scene
        .requests(caller)
        .is_some_and(|recent| !recent.has_few_failures() && !recent.show_waiting());
    let is_slow = scene.shows(callee, &[Symptom::LatencyHigh])
        || (scene.requests(callee).is_some() && !scene.serves_well(callee));
    is_slow && !fails_at_once
}

/// A proxy has often no metrics, and a database logs the errors of its clients.
fn proxy_logs_errors(call @ Call { callee, scene, .. }: Call<'_>) -> bool {
    scene.requests(callee).is_none() && !scene.is_stateful(callee) && it_logs_errors(call)
}

fn calls_to_it_fail(
    Call {
        caller,
        callee,
        harm,
        scene,
        ..
    }: Call<'_>,
) -> bool {
    // A pod that is short of CPU sees all its calls slow.
    let is_own_delay =
        harm.is_only_delay && scene.is_short_of_cpu(caller) && scene.serves_well(callee);
    let mut complaints = scene.anomalies(caller);
    (complaints.any(|a| a.peer.as_ref() == Some(callee)) && !is_own_delay)
        || scene
            .calls(caller, callee)
            .is_some_and(|calls| calls.show_outage())
}

fn error_names_it(call: Call<'_>) -> bool {
    call.errors.name(call.caller, call.callee)
}

fn it_is_down(call @ Call { callee, scene, .. }: Call<'_>) -> bool {
    call.is_unmeasured() && (scene.is_down(callee) || scene.is_stalled(callee))
}

fn its_exporter_complains(call: Call<'_>) -> bool {
    !call.scene.troubles(call.callee).is_empty()
}

fn it_logs_errors(call: Call<'_>) -> bool {
    call.errors.repeat_in(call.callee)
}

/// A crash names its cause, and a Job that comes with a release points to that release.
fn job_uses_it(call: Call<'_>) -> bool {
    let known = call.scene.readings(call.caller);
    let released_at = known.and_then(|known| known.circumstances.history.latest_release()?.created);
    let is_of_release = |job: &ClientJob| {
        released_at.is_some_and(|at| at.since_ms(job.started_at).abs() <= JOB_SKEW_MS)
    };
    let job = recent_job(call.callee, call.harm.since, call.scene);
    call.is_unmeasured()
        && !call.scene.crashes(call.caller)
        && job.is_some_and(|job| !is_of_release(&job))
}

/// Returns the next workload on the way to the fault.
fn next_hop(
    from: &ServiceId,
    behind: &[ServiceId],
    harm: &Harm,
    errors: Errors<'_>,
) -> Option<Decided> {
    let callees = errors.scene.callees(from);
    callees
        .iter()
        .filter(|callee| !behind.contains(callee))
        .find_map(|callee| {
            let call = Call::new(from, callee, harm, errors);
            let rule = PASSES_ON.iter().find(|rule| (rule.test)(call))?;
            Some(blame(rule.name, callee))
        })
}

fn troubled_callee(origin: &ServiceId, harm: &Harm, errors: Errors<'_>) -> Option<Decided> {
    let callees = errors.scene.callees(origin);
    let signs = callees.iter().map(|callee| {
        let call = Call::new(origin, callee, harm, errors);
        (
            Vec::from_iter(OTHER_END.iter().map(|rule| (rule.test)(call))),
            callee,
        )
    });
    let (holds, callee) = signs.max()?;
    let first = holds.iter().position(|holds| *holds)?;
    Some(blame(OTHER_END[first].name, callee))
}

fn blame(rule: &str, workload: &ServiceId) -> Decided {
    Decided::new(Question::Blame, rule, workload)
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
