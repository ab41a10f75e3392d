//! Computes the requests that containers should have from what they have used.

mod admission;
mod autoscaler;
mod container;
mod coverage;
mod fargate;
mod leak;
#[cfg(test)]
mod months;
mod step;
#[cfg(test)]
mod tests;
mod workload;

pub(crate) use container::Resource;
pub use coverage::Coverage;
pub use step::{Step, next_steps};

use container::{HEAP_FACTOR, MIB};
use picket_agent_runtime::Adviser;
use picket_core::advice::WorkloadAdvice;
use picket_core::ids::ServiceId;
use picket_core::policy::{
    CPU_PERCENTILE, CPU_REQUEST_MIN_MILLICORES, HISTORY_DAYS_MIN, MEMORY_MARGIN_PERCENT,
    MEMORY_REQUEST_MIN_MIB, SettingSpec,
};
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use picket_core::usage_history::WorkloadHistory;
use picket_core::workload_names::{PodNames, WorkloadNames};
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ClusterObjects, Kind, Object, ProblemSubject};
use std::collections::BTreeMap;

/// The kinds that [`advise`] reads.
pub const KINDS: &[Kind] = picket_agent_runtime::workloads_and![
    Kind::HorizontalPodAutoscaler,
    Kind::VerticalPodAutoscaler,
    Kind::LimitRange,
    Kind::ResourceQuota
];

/// The others hold requests only while they have pods.
const LASTING_KINDS: [Kind; 5] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::CronJob,
    Kind::Rollout,
];

pub(crate) const ADVISER: Adviser = Adviser {
    // `spare-nodes` also runs without some of these kinds, so it cannot ask for them itself.
    kinds: crate::nodes::KINDS,
    run: |inputs| {
        let settings = |spec: &SettingSpec, of: &ProblemSubject| inputs.setting_for(spec, of);
        advise(inputs.objects, inputs.history, settings, inputs.now)
    },
};

/// The settings for one workload.
#[derive(Copy, Clone, Debug)]
struct Formula {
    cpu_percentile: f64,
    memory_margin_percent: f64,
    days_min: f64,
    cores_min: f64,
    bytes_min: f64,
}

/// A workload and all that is known about it.
struct Subject<'a> {
    objects: &'a ClusterObjects,
    key: Key<'a>,
    /// For the pods of an operator, the first of them.
    workload: &'a Object,
    /// What has the specification of its pods.
    template: &'a Object,
    /// Its pods that have not ended.
    pods: Vec<&'a Object>,
    hpa: Option<&'a Object>,
    /// Only one that changes pods.
    vpa: Option<&'a Object>,
    history: Option<&'a WorkloadHistory>,
    formula: Formula,
    now: Timestamp,
}

/// Returns the advice for every workload, whatever owns its pods, or why there is none.
/// `settings` returns the value of a setting for a workload.
#[must_use]
pub fn advise(
    objects: &ClusterObjects,
    histories: &BTreeMap<ServiceId, WorkloadHistory>,
    settings: impl Fn(&SettingSpec, &ProblemSubject) -> f64,
    now: Timestamp,
) -> Vec<WorkloadAdvice> {
    let with_autoscaler = |(subject, mut advice): (Subject<'_>, WorkloadAdvice)| {
        if advice.obstacle.is_none() && subject.hpa.is_some() {
            let why = if advice.targets.is_empty() {
                "an autoscaler scales it"
            } else {
                "the target of its autoscaler must change at the same time"
            };
            advice.obstacle = Some(why.to_owned());
        }
        advice
    };
    let all = advise_subjects(objects, histories, settings, now);
    all.into_iter().map(with_autoscaler).collect()
}

/// In this advice, an autoscaler is no obstacle yet.
fn advise_subjects<'a>(
    objects: &'a ClusterObjects,
    histories: &'a BTreeMap<ServiceId, WorkloadHistory>,
    settings: impl Fn(&SettingSpec, &ProblemSubject) -> f64,
    now: Timestamp,
) -> Vec<(Subject<'a>, WorkloadAdvice)> {
    let (mut history_of, mut guessed) = (BTreeMap::new(), BTreeMap::new());
    for (id, history) in histories {
        let kind = id.kind().unwrap_or("Deployment");
        history_of.insert((id.namespace.as_str(), kind, id.workload_name()), history);
    }
    let mut pods: BTreeMap<_, Vec<&Object>> = BTreeMap::new();
    for pod in objects.of_kind(Kind::Pod).filter(|pod| !pod.has_ended()) {
        let owner = key_of(objects.workload_of(pod));
        pods.entry(owner).or_default().push(pod);
    }
    let hpas = by_target(objects, Kind::HorizontalPodAutoscaler, "scaleTargetRef");
    let vpas = by_target(objects, Kind::VerticalPodAutoscaler, "targetRef");
    let mut workloads = BTreeMap::new();
    for workload in objects.workloads() {
        let key = key_of(workload);
        if LASTING_KINDS.contains(&workload.kind) || pods.contains_key(&key) {
            workloads.entry(key).or_insert(workload);
        }
    }
    // Where no owner of a pod was known, the kind in its history is a guess.
    for (key, history) in history_of
        .iter()
        .filter(|(key, _)| !workloads.contains_key(*key))
    {
        guessed.insert((key.0, key.2), *history);
    }
    let mut all = Vec::new();
    let mut promised = admission::PromisedQuota::new();
    for (key, workload) in workloads {
        let is_guessed = workload.kind == Kind::Rollout || !LASTING_KINDS.contains(&workload.kind);
        // Without the kind above it, the workload is a revision, whose name ends with its number.
        let name = match (key.1, key.2.rsplit_once('-')) {
            ("ReplicaSet" | "ReplicationController", Some((above, _))) => above,
            _ => key.2,
        };
        let by_name = guessed.get(&(key.0, name));
        let named = ProblemSubject {
            namespace: key.0.to_owned(),
            kind: key.1.to_owned(),
            name: key.2.to_owned(),
        };
        let subject = Subject {
            objects,
            key,
            workload,
            template: objects.template_of(workload),
            pods: pods.remove(&key).unwrap_or_default(),
            hpa: hpas.get(&key).copied(),
            vpa: vpas.get(&key).copied(),
            history: history_of
                .get(&key)
                .or(by_name.filter(|_| is_guessed))
                .copied(),
            formula: Formula {
                cpu_percentile: settings(&CPU_PERCENTILE, &named),
                memory_margin_percent: settings(&MEMORY_MARGIN_PERCENT, &named),
                days_min: settings(&HISTORY_DAYS_MIN, &named),
                cores_min: settings(&CPU_REQUEST_MIN_MILLICORES, &named) / 1000.0,
                bytes_min: settings(&MEMORY_REQUEST_MIN_MIB, &named) * MIB,
            },
            now,
        };
        let mut advice = subject.advise(&mut promised);
        let needed = [
            workload.kind,
            Kind::Pod,
            Kind::HorizontalPodAutoscaler,
            Kind::VerticalPodAutoscaler,
        ];
        let unknown = needed
            .into_iter()
            .find_map(|kind| objects.why_unknown(kind));
        advice.obstacle = advice.obstacle.take().or(unknown);
        all.push((subject, advice));
    }
    all
}

/// Returns the workloads that [`advise`] looks for in the histories, each with its present pods.
#[must_use]
pub fn workload_names(objects: &ClusterObjects) -> Vec<WorkloadNames> {
    let mut all: BTreeMap<Key<'_>, BTreeMap<String, PodNames>> = BTreeMap::new();
    for workload in objects.workloads() {
        all.entry(key_of(workload)).or_default();
    }
    for pod in objects.of_kind(Kind::Pod) {
        let pods = all.entry(key_of(objects.workload_of(pod))).or_default();
        pods.insert(pod.name.clone(), PodNames::default());
    }
    all.into_iter()
        .map(|((namespace, kind, name), pods)| WorkloadNames {
            workload: ServiceId::of_workload("", namespace, kind, name),
            pods,
            ..WorkloadNames::default()
        })
        .collect()
}

/// A workload's namespace, kind and name.
pub(crate) type Key<'a> = (&'a str, &'a str, &'a str);

/// The pods of one operator's object are one workload.
pub(crate) fn key_of(workload: &Object) -> Key<'_> {
    let owner =
        controller_of(workload).filter(|(kind, _)| workload.kind == Kind::Pod && *kind != "Node");
    let (kind, name) = owner.unwrap_or((workload.kind.as_str(), &workload.name));
    (workload.namespace.as_str(), kind, name)
}

pub(crate) fn controller_of(object: &Object) -> Option<(&str, &str)> {
    let mut owners = array_at(&object.fields, "/metadata/ownerReferences").iter();
    let owner = owners.find(|owner| owner["controller"] == true)?;
    str_at(owner, "/kind").zip(str_at(owner, "/name"))
}

/// Returns the autoscalers that do more than recommend, by the workload that `field` names.
fn by_target<'a>(
    objects: &'a ClusterObjects,
    kind: Kind,
    field: &str,
) -> BTreeMap<Key<'a>, &'a Object> {
    let with_target = |autoscaler: &'a Object| {
        let target = &autoscaler.fields["spec"][field];
        let (kind, name) = (str_at(target, "/kind")?, str_at(target, "/name")?);
        let mode = str_at(&autoscaler.fields, "/spec/updatePolicy/updateMode");
        (mode != Some("Off")).then_some(((autoscaler.namespace.as_str(), kind, name), autoscaler))
    };
    objects.of_kind(kind).filter_map(with_target).collect()
}

/// Returns the advice in the readings, with room for the heap that the runtime's own metrics report.
/// These also show a size that is set in the image or in a ConfigMap.
pub(crate) fn advice_in(readings: &Readings) -> Option<WorkloadAdvice> {
    let mut advice = readings.advice.clone()?;
    let Some(heap) = readings.heap_limit_bytes else {
        return Some(advice);
    };
    // The metrics do not name the container, so the heap is taken to be in the one that uses most.
    let requests = advice.containers.iter_mut().map(|one| &mut one.memory);
    let largest = requests.max_by_key(|memory| memory.used.map(|bytes| bytes as u64))?;
    let floor = Resource::Memory.round_up(heap * HEAP_FACTOR);
    let floor = floor.min(largest.now.unwrap_or(floor));
    if largest.advised.is_some_and(|bytes| bytes < floor) {
        let heap = Resource::Memory.format(heap);
        let why = format!("the runtime reports a heap of up to {heap}");
        largest.raise_to(floor, why.as_str());
        // A moved target is right only for the requests that it was computed with.
        if advice.targets.iter().any(|one| one.resource == "memory") {
            advice.targets.retain(|one| one.resource != "memory");
            for one in &mut advice.containers {
                (one.memory.advised, one.memory.why) = (None, why.clone());
            }
        }
    }
    Some(advice)
}
