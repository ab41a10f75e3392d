//! Combines the advice for a workload's containers, and finds what keeps Picket from applying it.

use super::admission::PromisedQuota;
use super::container::is_same;
use super::{LASTING_KINDS, Resource, Subject, autoscaler, controller_of};
use picket_core::advice::{ContainerAdvice, RequestAdvice, WHOLE_POD, WorkloadAdvice};
use picket_core::time::HOUR_MS;
use picket_inventory::fields::u32_at;
use picket_inventory::{ContainerRole, ContainerSpec, Kind, Object};

/// An init container ends before a scrape could measure it.
fn lasting_containers(object: &Object) -> impl Iterator<Item = ContainerSpec<'_>> {
    let all = object.containers();
    all.filter(|spec| matches!(spec.role, ContainerRole::Regular | ContainerRole::Sidecar))
}

impl<'a> Subject<'a> {
    pub(super) fn advise(&self, promised: &mut PromisedQuota<'a>) -> WorkloadAdvice {
        let declared = lasting_containers(self.template);
        let mut containers: Vec<_> = declared.map(|spec| self.advise_container(spec)).collect();
        for spec in self.pods.iter().flat_map(|pod| lasting_containers(pod)) {
            if containers.iter().all(|known| known.container != spec.name) {
                containers.push(ContainerAdvice {
                    is_external: true,
                    ..self.advise_container(spec)
                });
            }
        }
        let of_pod = self.move_to_pod_level(&mut containers);
        containers.extend(of_pod);
        let refusal = self.fit_to_cluster(&mut containers, promised);
        let targets = (self.hpa).map(|hpa| autoscaler::move_targets(hpa, &mut containers));
        let mut advice = WorkloadAdvice {
            workload: [self.key.0, self.key.1, self.key.2].join("/"),
            pods: self.pod_count(),
            containers,
            targets: targets.unwrap_or_default(),
            obstacle: None,
            is_left_to_vpa: self.vpa.is_some(),
        };
        advice.obstacle = self.obstacle(&advice).or(refusal);
        if let Some(why) = self.why_no_patch() {
            advice
                .containers
                .iter_mut()
                .for_each(|one| one.is_external = true);
            advice.obstacle = advice.obstacle.filter(|_| self.vpa.is_some()).or(Some(why));
        }
        advice
    }

    /// Returns true if the usage of a whole pod is that of its only container.
    pub(super) fn has_one_container(&self) -> bool {
        let mut specs = self.pods.iter().chain([&self.template]);
        specs.all(|spec| lasting_containers(spec).count() == 1)
    }

    /// Returns why a patch of the workload would be refused, or would not last.
    fn why_no_patch(&self) -> Option<String> {
        match (controller_of(self.workload), self.workload.kind) {
            (Some(("Node", _)), _) => Some("a file on its node sets its requests".to_owned()),
            (Some((kind, name)), _) => {
                Some(format!("its requests must be set in the {kind} {name}"))
            }
            (None, kind) if kind != Kind::Rollout && LASTING_KINDS.contains(&kind) => None,
            (None, kind) => Some(format!(
                "the requests of a {} must be set in its manifest",
                kind.as_str()
            )),
        }
    }

    pub(super) fn pod_count(&self) -> f64 {
        let fields = &self.workload.fields;
        let desired = match self.workload.kind {
            Kind::CronJob if fields["spec"]["suspend"] == true => Some(0),
            Kind::CronJob => None,
            Kind::Job | Kind::Pod => Some(self.pods.len() as u32),
            Kind::DaemonSet => u32_at(fields, "/status/desiredNumberScheduled"),
            _ => u32_at(fields, "/spec/replicas").or(Some(1)),
        };
        match desired {
            Some(count) if count == 0 || self.hpa.is_none() => f64::from(count),
            _ => (self.mean_pod_count().or(desired.map(f64::from))).unwrap_or(0.0),
        }
    }

    fn mean_pod_count(&self) -> Option<f64> {
        let history = self.history?;
        let means = history.containers.values().filter_map(|container| {
            let span_ms = history.until.since_ms(container.hours.first()?.start);
            let hours = (span_ms / HOUR_MS).max(container.hours.len() as i64);
            Some(container.hours.iter().map(|hour| hour.pods).sum::<f64>() / hours as f64)
        });
        means.reduce(f64::max)
    }

    /// The scheduler counts only the request of a pod that has its own. Returns the advice for that
    /// request, and takes it from the containers.
    fn move_to_pod_level(&self, containers: &mut [ContainerAdvice]) -> Option<ContainerAdvice> {
        let spec = self.template.pod_spec();
        let days = containers.iter().map(|one| one.days).reduce(f64::min)?;
        let mut pod = ContainerAdvice {
            container: WHOLE_POD.to_owned(),
            is_external: true,
            days,
            ..ContainerAdvice::default()
        };
        for resource in Resource::BOTH {
            let all = || containers.iter().map(move |one| resource.of(one));
            // A pod's limit becomes its request only if no container has one.
            let is_own = !spec["resources"]["requests"][resource.key()].is_null()
                || all().all(|one| one.now.is_none());
            let Some(now) = resource.request(spec).filter(|_| is_own) else {
                resource.of_mut(&mut pod).why = "its containers request it".to_owned();
                continue;
            };
            // The pod's request may not be below the sum of its containers' requests.
            let needed: Option<f64> = all()
                .map(|one| Some(one.advised?.max(one.now.unwrap_or(0.0))))
                .sum();
            let why = all().find(|one| one.advised.is_none());
            let why = why.map_or("the sum of what its containers need", |one| &one.why);
            *resource.of_mut(&mut pod) = RequestAdvice {
                now: Some(now),
                advised: needed.map(|sum| resource.round_up(sum)),
                used: all().map(|one| one.used).sum(),
                why: why.to_owned(),
                raised_limit: None,
            };
            for one in containers.iter_mut().map(|one| resource.of_mut(one)) {
                if one.advised.take().is_some() {
                    one.why = format!("the pod's own request covers it; {}", one.why);
                }
            }
        }
        (pod.cpu.now.is_some() || pod.memory.now.is_some()).then_some(pod)
    }

    fn obstacle(&self, advice: &WorkloadAdvice) -> Option<String> {
        if let Some(vpa) = self.vpa {
            let name = &vpa.name;
            return Some(format!(
                "the VerticalPodAutoscaler {name} sets its requests"
            ));
        }
        let mut pairs = lasting_containers(self.template).zip(&advice.containers);
        let in_container = pairs.find_map(|(spec, one)| {
            let mut both = Resource::BOTH.into_iter();
            both.find_map(|resource| self.obstacle_in(spec, resource, resource.of(one)))
        });
        let is_guaranteed = |spec: ContainerSpec<'_>| {
            Resource::BOTH.into_iter().all(|resource| {
                let both = (resource.request(spec.fields)).zip(resource.limit(spec.fields));
                both.is_some_and(|(request, limit)| is_same(request, limit))
            })
        };
        let why = if let Some(why) = &in_container {
            why.as_str()
        } else if self.workload.kind == Kind::CronJob {
            "a CronJob has no running pods that could prove the change"
        } else if (advice.containers.iter()).any(|one| one.container == WHOLE_POD) {
            "its pods have requests of their own"
        } else if self.runs_on_fargate() {
            // A step of Picket's could also end between two sizes, and save nothing.
            "Fargate needs limits that equal the requests"
        } else if self.template.containers().all(is_guaranteed) {
            "its pods would lose the class Guaranteed unless their limits change too"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    fn obstacle_in(
        &self,
        spec: ContainerSpec<'_>,
        resource: Resource,
        advice: &RequestAdvice,
    ) -> Option<String> {
        let (name, key) = (spec.name, resource.key());
        if let (Some(_), Some(limit)) = (advice.raised_limit, self.limit_of(name, resource)) {
            let limit = resource.format(limit);
            return Some(format!(
                "the {key} limit of container {name} must rise above {limit} too"
            ));
        }
        let declared = resource.request(spec.fields)?;
        let mut in_pods = self.requests_in_pods(name, resource).into_iter();
        let other = in_pods.find(|other| !is_same(declared, *other))?;
        Some(format!(
            "container {name} has a {key} request of {} in a pod and of {} in the template",
            resource.format(other),
            resource.format(declared)
        ))
    }
}
