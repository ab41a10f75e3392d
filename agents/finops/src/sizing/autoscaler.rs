//! Moves the utilisation targets of a HorizontalPodAutoscaler together with the requests. A target
//! is a share of the request, so their product is the load at which scaling starts.

use super::Resource;
use picket_core::advice::{ContainerAdvice, RequestAdvice, TargetAdvice, WHOLE_POD};
use picket_core::owner_reference::Owner;
use picket_inventory::Object;
use picket_inventory::fields::{array_at, str_at, u32_at};
use serde_json::Value;

/// The target of an autoscaler without metrics.
const DEFAULT_CPU_PERCENT: u32 = 80;
/// Above this, a pod on a full node might never get the load at which scaling starts.
const PERCENT_MAX: u32 = 100;

/// Raises the advice where a target would get too high, and returns the targets that change.
pub(super) fn move_targets(hpa: &Object, containers: &mut [ContainerAdvice]) -> Vec<TargetAdvice> {
    let targets = targets_of(hpa);
    for (resource, target) in &targets {
        keep_reachable(*resource, target, containers);
    }
    let moved = targets.into_iter().filter_map(|(resource, mut target)| {
        let requests = requests_of(resource, target.container.as_deref(), containers);
        let now: f64 = requests.iter().filter_map(|one| one.now).sum();
        let after: f64 = requests.iter().filter_map(|one| one.after()).sum();
        target.advised = ((f64::from(target.now) * now / after).round() as u32).max(1);
        (now > 0.0 && target.advised != target.now).then_some(target)
    });
    moved.collect()
}

fn targets_of(hpa: &Object) -> Vec<(Resource, TargetAdvice)> {
    let metrics = array_at(&hpa.fields, "/spec/metrics");
    let owner = Owner::read(&hpa.fields);
    // KEDA sorts the metrics, so their order does not show that of several triggers.
    let trigger = (metrics.len() == 1 && owner.as_ref().is_some_and(Owner::is_keda)).then_some(0);
    let target = |metric: usize, resource: Resource, container: Option<&str>, now: u32| {
        let advice = TargetAdvice {
            autoscaler: hpa.name.clone(),
            metric,
            resource: resource.key().to_owned(),
            container: container.map(str::to_owned),
            now,
            advised: now,
            owner: owner.clone(),
            trigger,
        };
        (resource, advice)
    };
    if metrics.is_empty() {
        let percent = u32_at(&hpa.fields, "/spec/targetCPUUtilizationPercentage");
        let percent = percent.unwrap_or(DEFAULT_CPU_PERCENT);
        return vec![target(0, Resource::Cpu, None, percent)];
    }
    let read = |(index, metric): (usize, &Value)| {
        let source = (metric.get("resource")).or_else(|| metric.get("containerResource"))?;
        let mut both = Resource::BOTH.into_iter();
        let resource = both.find(|resource| source["name"] == resource.key())?;
        let now = u32_at(source, "/target/averageUtilization")?;
        Some(target(index, resource, str_at(source, "/container"), now))
    };
    metrics.iter().enumerate().filter_map(read).collect()
}

/// Returns the request of one container, or else those that add up to the pod's.
pub(super) fn requests_of<'a>(
    resource: Resource,
    container: Option<&str>,
    containers: &'a mut [ContainerAdvice],
) -> Vec<&'a mut RequestAdvice> {
    let is_of_pod =
        |one: &ContainerAdvice| one.container == WHOLE_POD && resource.of(one).now.is_some();
    let of_pod = containers.iter().any(is_of_pod).then_some(WHOLE_POD);
    let only = container.or(of_pod);
    let counted = containers.iter_mut().filter(|one| match only {
        Some(name) => one.container == name,
        None => one.container != WHOLE_POD,
    });
    counted.map(|one| resource.of_mut(one)).collect()
}

fn keep_reachable(resource: Resource, target: &TargetAdvice, containers: &mut [ContainerAdvice]) {
    let name = &target.autoscaler;
    // A patch cannot change an injected container at the same time as the target.
    for one in containers.iter_mut() {
        let is_injected = one.is_external && one.container != WHOLE_POD;
        let request = resource.of_mut(one);
        if is_injected && request.advised.take().is_some() {
            request.why = format!("it is injected, and the autoscaler {name} counts its request");
        }
    }
    let mut requests = requests_of(resource, target.container.as_deref(), containers);
    if requests.iter().any(|one| one.now.is_none()) {
        for one in requests.into_iter().filter(|one| one.advised.is_some()) {
            one.advised = None;
            one.why = format!("the autoscaler {name} needs a request in every container first");
        }
        return;
    }
    let now: f64 = requests.iter().filter_map(|one| one.now).sum();
    let after: f64 = requests.iter().filter_map(|one| one.after()).sum();
    let freed: f64 = requests.iter().map(|one| one.freed().max(0.0)).sum();
    let threshold = now * f64::from(target.now.min(PERCENT_MAX)) / f64::from(PERCENT_MAX);
    if after >= threshold {
        return;
    }
    requests.retain(|one| one.freed() > 0.0);
    for one in requests {
        // Each container gives back the same share of what it would free.
        let floor = one.after().unwrap_or(0.0) + (threshold - after) * one.freed() / freed;
        let why = format!(
            "{}; the autoscaler {name} adds pods only at {}",
            one.why,
            resource.format(threshold)
        );
        one.raise_to(resource.round_up(floor), why);
    }
}
