//! The fourth step: the actions that follow from what has changed, the most promising first.

use super::facts::{Facts, describe_trouble};
use super::place::the_one;
use crate::self_healing::reason_to_wait_for_load_to_fall;
use crate::signs::CPU_THROTTLED_SHARE_HEAVY;
use crate::size::{RemedyTarget, more_capacity, rollback_remediation};
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::change::WayBack;
use picket_core::clues::{AFTER_SECRET_MS, ErrorKind};
use picket_core::decided::Rule;
use picket_core::error_runbook::{End, Step};
use picket_core::ids::ServiceId;
use picket_core::store_state::StoreTrouble::{FailedOver, Locked, OutOfConnections, ReadOnly};

/// Open connections hide a Service's new address for up to this long.
const STALE_ADDRESS_MS: i64 = 5 * 60_000;

/// A mean over a minute stays a little below the limit.
const SATURATED_CPU_SHARE: f64 = 0.85;

/// What speaks for a candidate. The weaker it is, the more objections apply.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ground {
    Cause(Cause),
    /// A change or a comparison points to it.
    Measured,
    /// The runbook of the error recommends it.
    Runbook,
    /// Its pods fail their readiness probe, which they also do for a dependency or under load.
    Probe,
    /// It often helps.
    Guess,
}

pub(crate) struct Candidate {
    pub action: Action,
    pub ground: Ground,
    /// Why it may help.
    pub why: String,
    /// The source that brought it up.
    pub rule: &'static str,
}

impl Candidate {
    pub fn on_ground(ground: Ground, action: &Action) -> Self {
        Self {
            action: action.clone(),
            ground,
            why: String::new(),
            rule: "",
        }
    }

    fn new(one: &ServiceId, remediation: Remediation, ground: Ground, why: String) -> Self {
        let action = Action {
            service: one.clone(),
            remediation,
        };
        Self {
            action,
            ground,
            why,
            rule: "",
        }
    }

    fn restart(one: &ServiceId, ground: Ground, why: String) -> Self {
        Self::new(one, Remediation::RolloutRestart, ground, why)
    }
}

macro_rules! sources {
    ($($source:ident),* $(,)?) => {
        &[$(Rule { name: stringify!($source), test: |facts| Vec::from_iter($source(facts)) }),*]
    };
}

type Source = fn(&Facts<'_>) -> Vec<Candidate>;

const SOURCES: &[Rule<Source>] = sources![
    release_came_with_harm,
    change_came_before_harm,
    pods_are_broken,
    old_secret,
    old_address,
    outlasts_outage_of_callee,
    store_is_troubled,
    load_has_risen,
    spinning,
    silent_dependency,
    runbook_recommends,
    last_change_is_a_release,
    may_be_stuck,
];

pub(crate) fn candidates(facts: &Facts<'_>) -> Vec<Candidate> {
    let permitted = facts.scene.context.mitigations.permitted;
    let mut all = Vec::new();
    for rule in SOURCES {
        let mut steps = (rule.test)(facts);
        steps.retain(|step| permitted.contains(&step.action.kind()));
        all.extend(steps.into_iter().map(|step| Candidate {
            rule: rule.name,
            ..step
        }));
    }
    all
}

fn release_came_with_harm(facts: &Facts<'_>) -> impl Iterator<Item = Candidate> {
    let parties = facts.parties().into_iter();
    parties
        .filter_map(|party| rollback(facts, &party, Ground::Guess))
        .filter(|step| step.ground == Ground::Measured)
}

fn last_change_is_a_release(facts: &Facts<'_>) -> impl Iterator<Item = Candidate> {
    let ends = [&facts.place.origin]
        .into_iter()
        .chain(&facts.place.dependency);
    ends.filter_map(|end| rollback(facts, end, Ground::Guess))
        .filter(|step| step.ground == Ground::Guess)
}

fn pods_are_broken(facts: &Facts<'_>) -> impl Iterator<Item = Candidate> {
    let ends = facts.place.dependency.iter().chain([&facts.place.origin]);
    ends.filter_map(|end| broken_pods(facts, end))
}

fn load_has_risen(facts: &Facts<'_>) -> Option<Candidate> {
    capacity(facts, &facts.place.origin)
}

fn may_be_stuck(facts: &Facts<'_>) -> Option<Candidate> {
    restart(facts, &facts.place.origin, Ground::Guess)
}

fn rollback(facts: &Facts<'_>, one: &ServiceId, if_late: Ground) -> Option<Candidate> {
    let (release, name) = (facts.release(one)?, one.workload_name());
    let (ground, why) = if release.came_with_harm {
        (
            Ground::Measured,
            format!("The trouble began with a release of {name}"),
        )
    } else {
        let minutes = (facts.harm.since.since_ms(release.at) / 60_000).max(1);
        let why =
            format!("The last change of {name} is a release, {minutes} min before the trouble");
        (if_late, why)
    };
    let remediation = rollback_remediation(facts.scene.readings(one)?)?;
    Some(Candidate::new(one, remediation, ground, why))
}

fn change_came_before_harm(facts: &Facts<'_>) -> Vec<Candidate> {
    let readings = facts.scene.context.readings.values();
    let failures = readings.filter_map(|known| known.failure.as_ref());
    let all = failures.flat_map(|f| &f.suspects).filter_map(|suspect| {
        let (WayBack::Revert(revert), None) = (&suspect.way_back, &suspect.repeated_by) else {
            return None;
        };
        let object = &suspect.change.object;
        let why = format!("{} {} changed before the trouble", object.kind, object.name);
        let revert = Remediation::RevertChange {
            revert: revert.clone(),
        };
        Some(Candidate::new(
            &suspect.workload,
            revert,
            Ground::Measured,
            why,
        ))
    });
    all.collect()
}

fn broken_pods(facts: &Facts<'_>, one: &ServiceId) -> Option<Candidate> {
    let name = one.workload_name();
    let why = match facts.odd_pods(one).map(|odd| odd.bad_pods.len()) {
        Some(1) => format!("One pod of {name} does badly while its siblings are well"),
        Some(count) => format!("{count} pods of {name} do badly while their siblings are well"),
        None => {
            facts.scene.pods(one)?.current.hangs_since?;
            format!(
                "Pods of {name} hang: they were ready, still run, and fail their readiness probe. \
                 Add a liveness probe, so that the kubelet restarts such a pod"
            )
        }
    };
    let ground = facts
        .odd_pods(one)
        .map_or(Ground::Probe, |_| Ground::Measured);
    Some(Candidate::restart(one, ground, why))
}

fn old_secret(facts: &Facts<'_>) -> Option<Candidate> {
    let origin = &facts.place.origin;
    let clues = facts.scene.clues(origin)?;
    let (secret, changed) = clues.changed_secret.as_ref()?;
    let is_refused = clues.has_error(ErrorKind::Authentication, facts.scene.context.now);
    // An error that a restart does not end has another cause.
    let error_fits = facts.place.error.is_none()
        || (facts.kind().is_some() && facts.advice_against(Step::Restart, origin).is_none());
    let is_in_time = AFTER_SECRET_MS.contains(&facts.harm.since.since_ms(*changed));
    let why = format!(
        "Secret {secret:.80} changed after the pods of {} started, so they may use old credentials",
        origin.workload_name()
    );
    ((is_refused || (is_in_time && error_fits)) && !facts.harm.is_only_delay)
        .then(|| Candidate::restart(origin, Ground::Measured, why))
}

fn old_address(facts: &Facts<'_>) -> Option<Candidate> {
    let (scene, place) = (facts.scene, &facts.place);
    let mut clients = [&place.origin].into_iter().chain(&place.dependency);
    clients.find_map(|client| {
        let started = scene.wiring(client)?.running_since?;
        // Traces pass a proxy unseen, so the origin seems to call what lies behind it too.
        let failing = place.dependency.as_ref().filter(|other| *other != client);
        let callees = failing.map_or_else(|| scene.callees(client), |other| [other.clone()].into());
        let moved = callees.into_iter().find(|callee| {
            let at = scene.wiring(callee).and_then(|wiring| wiring.address_since);
            let age_ms = at
                .filter(|at| *at > started)
                .map(|at| facts.harm.since.since_ms(at));
            age_ms.is_some_and(|ms| (-facts.blur_ms..=STALE_ADDRESS_MS).contains(&ms))
        })?;
        let why = format!(
            "The Service of {} got a new address, and {} may still use the old one",
            moved.workload_name(),
            client.workload_name()
        );
        Some(Candidate::restart(client, Ground::Measured, why))
    })
}

/// Some clients never connect again once their server has been away.
fn outlasts_outage_of_callee(facts: &Facts<'_>) -> Option<Candidate> {
    let (scene, origin) = (facts.scene, &facts.place.origin);
    let callee = scene.clues(origin)?.returned_callee.as_ref()?;
    let why = format!(
        "{} still cannot connect although {} is back, and a restart opens new connections",
        origin.workload_name(),
        callee.workload_name()
    );
    let error_fits = facts.advice_against(Step::Restart, origin).is_none();
    (error_fits && !facts.harm.is_only_delay)
        .then(|| Candidate::restart(origin, Ground::Measured, why))
}

/// A client that holds what the others wait for does not suffer itself.
fn other_client<'a>(facts: &Facts<'a>) -> Option<&'a ServiceId> {
    let mut clients = facts.other_clients();
    clients.retain(|one| {
        let fails = facts.scene.requests(one).is_some() && !facts.scene.serves_well(one);
        let logs = facts.scene.clues(one).and_then(|clues| clues.logs.as_ref());
        let mut news = logs.into_iter().flat_map(|logs| &logs.patterns);
        let has_same_error = news.any(|new| {
            facts
                .place
                .error
                .as_ref()
                .is_some_and(|e| e.pattern.text == new.text)
        });
        !(fails
            || has_same_error
            || facts.harm.sufferers.contains(one)
            || facts.scene.is_stateful(one))
    });
    the_one(clients, |one| {
        let logs = facts.scene.clues(one).and_then(|clues| clues.logs.as_ref());
        let mut news = logs.into_iter().flat_map(|logs| &logs.patterns);
        news.any(|new| !new.is_error && new.first_at <= facts.harm.since.plus_ms(facts.blur_ms))
    })
}

fn store_is_troubled(facts: &Facts<'_>) -> Option<Candidate> {
    let found = facts.troubled_by(&[Locked, OutOfConnections, FailedOver, ReadOnly])?;
    let origin = &facts.place.origin;
    let (one, effect) = match found.1 {
        ReadOnly => (found.0, "gives it its configured role again"),
        FailedOver => (origin, "connects it to that pod"),
        _ if facts.other_clients().is_empty() => {
            (origin, "ends the sessions of its only known client")
        }
        _ => (
            other_client(facts)?,
            "ends the sessions of the client that does not suffer",
        ),
    };
    let (trouble, name) = (describe_trouble(found), one.workload_name());
    let why = format!("{trouble}, and a restart of {name} {effect}");
    Some(Candidate::restart(one, Ground::Measured, why))
}

fn capacity(facts: &Facts<'_>, one: &ServiceId) -> Option<Candidate> {
    let (ratio, name) = (facts.demand(one)?, one.workload_name());
    let is_recommended =
        facts.kind().is_some() && facts.advice_against(Step::AddCapacity, one).is_none();
    let is_strained = facts
        .scene
        .shows(one, &[Symptom::LatencyHigh, Symptom::CpuHigh]);
    let remediation = more_capacity(RemedyTarget::new(one, None, facts.scene.context))?;
    let why =
        format!("{name} gets {ratio:.1} times its usual load, which more replicas would share");
    (is_recommended || is_strained).then(|| Candidate::new(one, remediation, Ground::Measured, why))
}

/// Returns a restart if a workload needs all its CPU for no more requests than usual.
fn spinning(facts: &Facts<'_>) -> Option<Candidate> {
    let workload = &facts.place.origin;
    let known = facts.scene.readings(workload)?;
    let is_saturated = known.cpu_utilization >= Some(SATURATED_CPU_SHARE)
        || known.cpu_throttled >= Some(CPU_THROTTLED_SHARE_HEAVY);
    let spins = is_saturated
        && facts.scene.shows(workload, &[Symptom::CpuHigh])
        && facts.scene.shows(workload, &[Symptom::LatencyHigh])
        && facts.place.dependency.is_none()
        && !facts.scene.is_stateful(workload)
        && facts.has_usual_load(workload)?
        && reason_to_wait_for_load_to_fall(facts.wait_inputs(false)).is_none();
    let why = format!(
        "{} uses all its CPU under its usual load, so a process may be spinning",
        workload.workload_name()
    );
    spins.then(|| Candidate::restart(workload, Ground::Measured, why))
}

fn silent_dependency(facts: &Facts<'_>) -> Option<Candidate> {
    let (scene, origin) = (facts.scene, &facts.place.origin);
    let dependency = facts.place.dependency.as_ref()?;
    let times_out = scene
        .clues(origin)?
        .has_error(ErrorKind::Timeout, scene.context.now);
    let name = dependency.workload_name();
    let (ground, why) = match scene.calls(origin, dependency) {
        Some(calls) if calls.failing_share() >= 0.5 && (calls.show_waiting() || times_out) => {
            let are_ready = scene.pods(dependency).is_some_and(|p| p.lacking() == 0);
            let although = if are_ready {
                ", although its pods are ready"
            } else {
                ""
            };
            (Ground::Guess, format!("{name} does not answer{although}"))
        }
        None if scene.is_stalled(dependency) && scene.requests(origin)?.show_waiting() => {
            let why =
                format!("{name} probably hangs: its pods were always busy, and now use no CPU");
            (Ground::Measured, why)
        }
        _ => return None,
    };
    (!facts.answers(dependency)).then(|| Candidate::restart(dependency, ground, why))
}

fn runbook_recommends(facts: &Facts<'_>) -> Vec<Candidate> {
    let (scene, place) = (facts.scene, &facts.place);
    let ground = facts.kind().map_or(Ground::Guess, |_| Ground::Runbook);
    let steps = facts.runbook().into_iter().flat_map(|known| &known.helps);
    let mut all = Vec::from_iter(steps.filter_map(|(step, end)| {
        let one = match end {
            End::Own => &place.origin,
            End::Dependency => place.dependency.as_ref()?,
            End::OtherClient => other_client(facts)?,
            // With a dependency in play, the error is about that call, in which no caller takes part.
            End::Caller if *step == Step::Restart && place.dependency.is_some() => return None,
            End::Caller => the_one(scene.callers(&place.origin), |one| {
                facts.harm.sufferers.contains(one)
            })?,
        };
        match step {
            Step::RollBack => rollback(facts, one, ground),
            Step::AddCapacity => capacity(facts, one),
            Step::Restart => restart(facts, one, ground),
        }
    }));
    // A stateful end that still answers has more to lose, and is less likely at fault.
    all.sort_by_key(|c| {
        scene.is_stateful(&c.action.service)
            && (ground == Ground::Runbook || facts.answers(&c.action.service))
    });
    all
}

fn restart(facts: &Facts<'_>, one: &ServiceId, ground: Ground) -> Option<Candidate> {
    let (name, origin) = (one.workload_name(), facts.place.origin.workload_name());
    let why = match facts.end_of(one) {
        End::OtherClient => format!(
            "{name} also uses {} and does not suffer, so its sessions may be the cause",
            facts.place.dependency.as_ref()?.workload_name()
        ),
        End::Dependency if ground == Ground::Guess && !facts.answers(one) => {
            format!("{name} does not answer {origin} as it did before, and may be stuck")
        }
        End::Own if facts.crashes_on_old_files(one) => {
            "A restarted container keeps the files in its emptyDir, and a new pod does not"
                .to_owned()
        }
        End::Own if facts.harm.is_work_undone => {
            format!(
                "{name} has stopped taking work from its queue, and a restart connects it again"
            )
        }
        _ => {
            format!("{name} may be stuck, and a restart clears its state")
        }
    };
    Some(Candidate::restart(one, ground, why))
}
