//! Some harm is measured at one workload on behalf of others: the requests of a shared Service, and
//! the backlog at a broker. These rules find the one at fault by its pods and its changes.

use super::errors::Errors;
use super::facts::{FIRST_REQUESTS_MS, SKEW_MS};
use super::harm::Harm;
use super::scene::Scene;
use picket_core::harm::BACKLOG_GROWING;
use picket_core::ids::ServiceId;
use picket_core::incident::ChangeKind;

/// If this share of a Service's requests fails, all of its workloads fail.
const ALL_FAIL_SHARE: f64 = 0.9;

/// Returns the workload that causes the harm which a proxy counts for `holder`, if that is another
/// one behind the same Service or route.
pub(super) fn sibling_at_fault<'a>(
    holder: &ServiceId,
    harm: &Harm,
    errors: Errors<'a>,
) -> Option<&'a ServiceId> {
    let scene = errors.scene;
    let siblings = &scene.clues(holder)?.siblings;
    let does_badly = |workload: &ServiceId| {
        // What a proxy has counted has no pod's name.
        let fails_itself = scene.clues(workload).is_some_and(|clues| {
            let mut pods = clues.pods.iter().filter(|pod| !pod.name.is_empty());
            pods.any(|pod| !pod.recent.has_few_failures())
        });
        fails_itself || errors.repeat_in(workload)
    };
    if siblings.is_empty() || !harm.sufferers.contains(holder) || does_badly(holder) {
        return None;
    }
    if siblings.iter().any(does_badly) {
        return only(siblings.iter().filter(|sibling| does_badly(sibling)));
    }
    let is_released = |workload: &ServiceId| was_released_as_harm_began(workload, harm, scene);
    let all_fail = scene
        .requests(holder)
        .is_some_and(|recent| recent.failing_share() >= ALL_FAIL_SHARE);
    only(siblings.iter().filter(|sibling| is_released(sibling)))
        .filter(|_| !all_fail && !is_released(holder))
}

/// Returns the consumer that was released as a backlog began at `broker`, which is well itself.
pub(super) fn changed_consumer<'a>(
    broker: &ServiceId,
    harm: &Harm,
    errors: Errors<'a>,
) -> Option<&'a ServiceId> {
    let scene = errors.scene;
    let is_broker = scene.is_stateful(broker) || scene.wiring(broker).is_none();
    let is_well = !scene.is_down(broker) && scene.troubles(broker).is_empty();
    if !(is_broker && is_well && scene.shows(broker, &[BACKLOG_GROWING])) {
        return None;
    }
    let workloads = scene.context.readings.keys();
    let consumers: Vec<_> = workloads
        .filter(|workload| may_consume(workload, broker, scene))
        .collect();
    let all = consumers.iter().copied();
    let changed = only(all.filter(|consumer| was_released_as_harm_began(consumer, harm, scene)))?;
    let suffers = |one: &ServiceId| harm.sufferers.contains(one) || errors.repeat_in(one);
    (suffers(changed) || !consumers.into_iter().any(suffers)).then_some(changed)
}

/// Those that serve requests are the producers. A broker's address is often in a ConfigMap or a
/// Secret, so a neighbour counts too if nothing shows whom it calls, and no Service leads to it.
fn may_consume(workload: &ServiceId, broker: &ServiceId, scene: Scene<'_>) -> bool {
    let callees = scene.callees(workload);
    let is_unseen_worker = workload.namespace == broker.namespace
        && callees.is_empty()
        && scene
            .wiring(workload)
            .is_some_and(|wiring| wiring.hosts.is_empty());
    (callees.contains(broker) || is_unseen_worker)
        && !scene.is_stateful(workload)
        && scene.requests(workload).is_none()
}

fn was_released_as_harm_began(workload: &ServiceId, harm: &Harm, scene: Scene<'_>) -> bool {
    let Some(known) = scene.readings(workload) else {
        return false;
    };
    let history = &known.circumstances.history;
    let blur_ms = SKEW_MS.max(scene.report_ms(workload));
    let created = if history.revisions.is_empty() {
        let changes = scene.context.changes.iter();
        let own = changes.filter(|c| c.kind == ChangeKind::Deployment && c.service == *workload);
        own.map(|change| change.at).max()
    } else {
        history.latest_release().and_then(|release| release.created)
    };
    created.is_some_and(|created| {
        let ready = history.first_ready_at.unwrap_or(created);
        harm.since.since_ms(created) >= -blur_ms
            && harm.since.since_ms(ready) <= FIRST_REQUESTS_MS + blur_ms
    })
}

fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    all.next().filter(|_| all.next().is_none())
}
