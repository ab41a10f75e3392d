//! The workloads whose changes count for a failure, and the state of their pods.

use super::past::{Moment, Past};
use super::{FailingWorkload, LOOKBACK_MS, TOLERANCE_MS, routing};
use crate::fields::{array_at, str_at, string_at};
use crate::record::{ContainerState, Pod};
use crate::{Inventory, Kind, Objects, ProblemReason};
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use serde_json::Value;

/// What a workload shows when it fails by itself, or when its calls do.
const FAILURES: [Symptom; 6] = [
    Symptom::ErrorRateHigh,
    Symptom::LatencyHigh,
    Symptom::DependencyErrorsHigh,
    Symptom::DependencyLatencyHigh,
    Symptom::ErrorLogsHigh,
    Symptom::AlertFiring,
];

/// The first stage at which a workload's pods fail.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    None,
    /// The API server refuses to create them.
    Rejected,
    Unscheduled,
    Image,
    /// They do not start, crash or are not ready.
    Running,
}

/// The failing workload, one that it calls, or an object without pods in either role.
pub(super) struct Target<'a> {
    pub id: ServiceId,
    pub kind: Kind,
    pub is_callee: bool,
    pub trouble: Trouble,
    /// The pods that are in trouble, or else all.
    pub pods: Vec<&'a Pod>,
    /// What the cluster says about the trouble.
    pub messages: String,
    /// Whether the symptom fits requests that do not arrive.
    pub loses_requests: bool,
    /// Whether the symptom fits a program that behaves differently.
    pub misbehaves: bool,
}

pub(super) fn in_namespace<'a, T>(
    objects: &'a Objects<T>,
    namespace: &str,
) -> impl Iterator<Item = (&'a String, &'a T)> + use<'a, T> {
    // No name sorts between a namespace and that namespace followed by NUL.
    let range = (namespace.to_owned(), String::new())..(format!("{namespace}\0"), String::new());
    objects.range(range).map(|((_, name), one)| (name, one))
}

pub(super) fn kind_of(id: &ServiceId) -> Option<Kind> {
    id.kind().map_or(Some(Kind::Deployment), Kind::from_name)
}

pub(super) fn pods_of<'a>(inventory: &'a Inventory, id: &ServiceId) -> Vec<&'a Pod> {
    let pods = in_namespace(&inventory.pods, &id.namespace).map(|(_, pod)| pod);
    pods.filter(|pod| pod.deletion_deadline.is_none() && pod.phase != "Succeeded")
        .filter(|pod| (inventory.workload_of(&id.namespace, pod)).to_service_id(&id.cluster) == *id)
        .collect()
}

/// Returns the pod template of a workload.
pub(super) fn template_of(kind: Kind, workload: &Value) -> &Value {
    match kind {
        Kind::CronJob => &workload["spec"]["jobTemplate"]["spec"]["template"],
        _ => &workload["spec"]["template"],
    }
}

pub(super) fn containers(template: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["/spec/initContainers", "/spec/containers"].into_iter();
    lists.flat_map(move |list| array_at(template, list))
}

impl<'a> Target<'a> {
    fn new(
        inventory: &'a Inventory,
        failing: &FailingWorkload,
        mut id: ServiceId,
        is_callee: bool,
    ) -> Option<Self> {
        if id.namespace == "_" {
            id.namespace.clear();
        }
        let mut target = Self {
            kind: kind_of(&id)?,
            pods: pods_of(inventory, &id),
            id,
            is_callee,
            trouble: Trouble::None,
            messages: String::new(),
            loses_requests: false,
            misbehaves: false,
        };
        target.read_trouble(inventory, failing);
        let is_cut_off = matches!(
            failing.reason,
            Some(
                ProblemReason::NoEndpoints
                    | ProblemReason::ServiceDeleted
                    | ProblemReason::PortMismatch
                    | ProblemReason::ForeignEndpoints
                    | ProblemReason::MissingBackend
                    | ProblemReason::RouteNotAccepted
                    | ProblemReason::GatewayNotServing
                    | ProblemReason::WebhookUnavailable
            )
        );
        let is_quiet = failing.shows(&[Symptom::TrafficLow]);
        target.loses_requests = is_callee
            || is_cut_off
            || is_quiet
            || failing.shows(&[Symptom::ErrorRateHigh, Symptom::AlertFiring]);
        let is_strained = failing.shows(&[
            Symptom::CpuHigh,
            Symptom::MemoryHigh,
            Symptom::ConnectionsSaturated,
        ]);
        target.misbehaves = match target.trouble {
            Trouble::Running => true,
            // More requests explain the symptoms without a change.
            Trouble::None if failing.shows(&[Symptom::TrafficHigh]) => false,
            Trouble::None => is_callee || is_quiet || is_strained || failing.shows(&FAILURES),
            Trouble::Rejected | Trouble::Unscheduled | Trouble::Image => false,
        };
        Some(target)
    }

    fn read_trouble(&mut self, inventory: &Inventory, failing: &FailingWorkload) {
        let key = (self.id.namespace.clone(), self.name().to_owned());
        let controllers = inventory.controllers().into_iter();
        let controller =
            (controllers.filter(|(kind, _)| *kind == self.kind)).find_map(|(_, all)| all.get(&key));
        let ready = self.pods.iter().filter(|pod| pod.is_ready()).count();
        let is_reported = failing.reason.is_some_and(|reason| {
            (ProblemReason::QuotaExceeded..=ProblemReason::MissingPods).contains(&reason)
        }) || failing.shows(&[
            Symptom::Restarts,
            Symptom::CrashLoop,
            Symptom::OomKilled,
            Symptom::ReplicasUnavailable,
            Symptom::FailedScheduling,
        ]);
        // The new pods of an ordinary rollout are not ready either, but the old ones still serve.
        let is_short = controller.is_some_and(|one| ready < one.desired as usize);
        if !is_short && (self.is_callee || !is_reported) {
            return;
        }
        let recently = failing.since.plus_ms(-TOLERANCE_MS);
        let has_crashed = |pod: &Pod| {
            let mut ends = pod.containers.iter().filter_map(|one| one.latest_end());
            ends.any(|end| end.at >= Some(recently))
        };
        let troubled = self.pods.iter().copied();
        let troubled: Vec<_> =
            (troubled.filter(|pod| !pod.is_ready() || has_crashed(pod))).collect();
        let mut texts = Vec::new();
        let failure = controller.map(|one| &one.replica_failure);
        texts.extend((failure.filter(|one| one.holds == Some(true))).map(|one| &one.message));
        let events = || {
            let all = in_namespace(&inventory.events, &key.0).map(|(_, event)| event);
            all.filter(|event| event.at >= recently)
        };
        for event in events().filter(|event| event.reason == "FailedCreate") {
            let creator = (key.0.clone(), event.name.clone());
            let owner = match Kind::from_name(&event.kind) {
                Some(Kind::ReplicaSet) => (inventory.replica_sets.get(&creator))
                    .filter(|set| set.desired > 0)
                    .and_then(|set| set.owner.as_ref()),
                Some(Kind::Job) => (inventory.jobs.get(&creator)).and_then(|j| j.owner.as_ref()),
                _ => None,
            };
            let (kind, name) = owner.map_or((&event.kind, &event.name), |o| (&o.kind, &o.name));
            // A Deployment's condition ends with the refusals, but their events stay.
            let is_current =
                self.kind != Kind::Deployment || !texts.is_empty() || troubled.is_empty();
            if kind == self.kind.as_str() && *name == key.1 && is_current {
                texts.push(&event.message);
            }
        }
        let is_rejected = !texts.is_empty();
        let (mut lacks_image, mut reasons) = (false, Vec::new());
        for pod in &troubled {
            texts.extend([&pod.message, &pod.scheduled.message]);
            let own = events().filter(|event| event.kind == "Pod" && event.name == pod.name);
            texts.extend(own.map(|event| &event.message));
            for container in &pod.containers {
                if let ContainerState::Waiting { reason, message } = &container.state {
                    lacks_image |= reason.contains("Image");
                    texts.push(message);
                }
                let end = container.latest_end().into_iter();
                reasons.extend(end.clone().map(|end| end.reason.as_str()));
                texts.extend(end.map(|end| &end.message));
            }
        }
        let texts = texts.into_iter().map(|text| text.as_str()).chain(reasons);
        self.messages = Vec::from_iter(texts).join("\n");
        self.trouble = if is_rejected {
            Trouble::Rejected
        } else if troubled.is_empty() {
            return;
        } else if (troubled.iter()).any(|pod| pod.scheduled.holds == Some(false)) {
            Trouble::Unscheduled
        } else if lacks_image {
            Trouble::Image
        } else {
            Trouble::Running
        };
        self.pods = troubled;
    }

    pub fn name(&self) -> &str {
        self.id.workload_name()
    }

    pub fn template(&'a self, moment: Moment<'a>) -> &'a Value {
        let workload = moment.get(self.kind, &self.id.namespace, self.name());
        template_of(self.kind, workload)
    }

    pub fn says(&self, text: &str) -> bool {
        self.messages.contains(text)
    }
}

/// A Service that the failing workload needs.
pub(super) struct Called {
    pub namespace: String,
    pub name: String,
    pub port: Option<u64>,
}

/// Returns the Services that the workload's hosts may name, and those of the webhooks that are
/// called in vain for its pods.
pub(super) fn called_services(inventory: &Inventory, failing: &FailingWorkload) -> Vec<Called> {
    let own = &failing.workload;
    let by_host = failing.hosts.iter().filter_map(|host| {
        let (host, port) = host.split_once(':').unwrap_or((host, ""));
        let (name, namespace) = match Vec::from_iter(host.split('.'))[..] {
            [name] => (name, own.namespace.as_str()),
            [name, namespace] | [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] => {
                (name, namespace)
            }
            _ => return None,
        };
        Some(Called {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            port: port.parse().ok(),
        })
    });
    let mut called: Vec<_> = by_host.collect();
    let target = Target::new(inventory, failing, own.clone(), false);
    let messages = target.map(|one| one.messages).unwrap_or_default();
    for kind in super::admission::WEBHOOKS {
        for configuration in inventory.history.objects().of_kind(kind) {
            let is_own =
                own.kind() == Some(kind.as_str()) && own.workload_name() == configuration.name;
            for webhook in array_at(&configuration.fields, "/webhooks") {
                let service = &webhook["clientConfig"]["service"];
                let failure = format!("failed calling webhook {}", webhook["name"]);
                if service.is_object() && (is_own || messages.contains(&failure)) {
                    called.push(Called {
                        namespace: string_at(service, "/namespace"),
                        name: string_at(service, "/name"),
                        port: service["port"].as_u64(),
                    });
                }
            }
        }
    }
    called
}

/// A failure, and the workloads on its paths.
pub(super) struct Scene<'a> {
    pub inventory: &'a Inventory,
    pub failing: &'a FailingWorkload,
    pub called: Vec<Called>,
    /// The failing workload comes first.
    pub targets: Vec<Target<'a>>,
}

impl<'a> Scene<'a> {
    pub fn new(
        inventory: &'a Inventory,
        failing: &'a FailingWorkload,
        past: &Past<'_>,
        called: Vec<Called>,
    ) -> Self {
        let own = &failing.workload;
        let id = |namespace: &str, kind: &str, name: &str| {
            ServiceId::of_workload(own.cluster.clone(), namespace, kind, name)
        };
        let is_recent = |step: &usize| failing.since.since_ms(past.change(*step).at) <= LOOKBACK_MS;
        // A change may have cut the path, so the recent versions of an object count too.
        let moments = |kind, namespace, name| {
            let steps = past.steps_of(kind, namespace, name).iter().copied();
            let steps = steps
                .filter(is_recent)
                .chain((0..past.len()).find(is_recent));
            Vec::from_iter(steps.map(|step| past.before(step)).chain([past.now()]))
        };
        let behind = |namespace, name| {
            let (mut found, mut exists) = (Vec::new(), false);
            for moment in moments(Kind::Service, namespace, name) {
                let service = moment.get(Kind::Service, namespace, name);
                exists |= !service.is_null();
                let selected = routing::selected(moment, namespace, service).into_iter();
                found.extend(selected.map(|(kind, name, _)| id(namespace, kind.as_str(), name)));
            }
            if exists && found.is_empty() {
                found.push(id(namespace, Kind::Service.as_str(), name));
            }
            found
        };
        let (namespace, name) = (own.namespace.as_str(), own.workload_name());
        let mut own_ids = vec![own.clone()];
        if let Some(kind) = kind_of(own).filter(|kind| !Kind::WORKLOADS.contains(kind)) {
            for moment in moments(kind, namespace, name) {
                let object = moment.get(kind, namespace, name);
                let scaled = |key| str_at(&object["spec"]["scaleTargetRef"], key);
                let scaled = scaled("/kind").zip(scaled("/name"));
                own_ids.extend(scaled.map(|(kind, name)| id(namespace, kind, name)));
                for route in routing::routes_of(object) {
                    own_ids.extend(behind(namespace, route.service));
                }
            }
            if kind == Kind::Service {
                own_ids.extend(behind(namespace, name));
            }
        }
        let mut targets = Vec::new();
        let add = |targets: &mut Vec<Target<'a>>, ids: Vec<ServiceId>, is_callee| {
            for id in ids {
                if targets.iter().all(|known| known.id != id) {
                    targets.extend(Target::new(inventory, failing, id, is_callee));
                }
            }
        };
        add(&mut targets, own_ids, false);
        let may_call = failing.shows(&FAILURES)
            || failing.reason == Some(ProblemReason::WebhookUnavailable)
            || targets.first().is_some_and(|own| {
                own.trouble == Trouble::Running || own.says("failed calling webhook")
            });
        if may_call {
            for callee in failing.callees.iter().filter(|c| c.cluster == own.cluster) {
                add(&mut targets, vec![callee.clone()], true);
                // Telemetry may name a callee after its Service.
                add(&mut targets, behind(&callee.namespace, &callee.name), true);
            }
            for service in &called {
                add(
                    &mut targets,
                    behind(&service.namespace, &service.name),
                    true,
                );
            }
            let steps = (0..past.len()).filter(|step| routing::is_route(past.kind(*step)));
            let earlier = steps.filter(is_recent).map(|step| past.before(step));
            for moment in earlier.chain([past.now()]) {
                for route in routing::routes_in(moment, namespace) {
                    let is_called = |host: &String| host.split(':').next() == Some(route.host);
                    if failing.hosts.iter().any(is_called) {
                        add(&mut targets, behind(namespace, route.service), true);
                    }
                }
            }
        }
        Self {
            inventory,
            failing,
            called,
            targets,
        }
    }
}
