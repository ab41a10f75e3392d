//! Follows each saving from found to applied and realised (docs/concepts/findings.md). It reads what was
//! applied from the cluster's objects, so it does not matter who applied it.

#[cfg(test)]
mod tests;

use crate::checks::{capacity_bytes, is_load_balancer, minimum, target_of};
use crate::cost::{NodeSize, machines};
use crate::pod_size;
use crate::price::{Monthly, Prices};
use picket_agent_runtime::CheckInputs;
use picket_core::advice::WHOLE_POD;
use picket_core::advice::WorkloadAdvice;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::ServiceId;
use picket_core::requests::Requested;
use picket_core::saving::{Holding, SavingProgress, UsageCurve};
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_core::usage_history::ContainerHistory;
use picket_inventory::fields::u32_at;
use picket_inventory::{ClusterObjects, Kind, Object};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A finding can end shortly before the objects show why. A later change is not its doing.
const SETTLING_MS: i64 = HOUR_MS;
/// These bound the size of a finding on the bus.
const CHARTED_CONTAINERS_MAX: usize = 3;
const CHARTED_DAYS: i64 = 14;

#[derive(Copy, Clone, PartialEq)]
enum Waste {
    Requests,
    IdlePods,
    MinimumPods,
    Volume,
    LoadBalancer,
}

impl Waste {
    fn of(check: &str) -> Option<Self> {
        Some(match check {
            "over-requested" => Self::Requests,
            "idle-workload" => Self::IdlePods,
            "autoscaler-at-minimum" => Self::MinimumPods,
            "unmounted-claim" => Self::Volume,
            "unused-load-balancer" => Self::LoadBalancer,
            _ => return None,
        })
    }

    /// Returns the price of what was given up between two holdings.
    fn freed(self, before: Holding, now: Holding, prices: &Prices) -> Monthly {
        let fewer = before.count - now.count;
        match self {
            // Pods that went away for other reasons are not this advice's saving.
            Self::Requests => {
                let pods = before.count.min(now.count);
                let (cores, bytes) = (before.cores - now.cores, before.bytes - now.bytes);
                prices.monthly(pods * cores, pods * bytes)
            }
            Self::IdlePods | Self::MinimumPods => {
                prices.monthly(fewer * before.cores, fewer * before.bytes)
            }
            Self::Volume => Monthly::volume(fewer * before.bytes),
            Self::LoadBalancer if fewer > 0.0 => Monthly::load_balancer(),
            Self::LoadBalancer => Monthly::volume(0.0),
        }
    }
}

/// Returns the progress of the findings that have one, by id.
pub fn follow(
    records: &[&FindingRecord],
    inputs: &CheckInputs<'_>,
) -> BTreeMap<String, SavingProgress> {
    let (prices, nodes) = (Prices::of(inputs.supplied), capacity(inputs.objects));
    let mut all = Vec::new();
    for record in records {
        if let Some(waste) = Waste::of(&record.finding.check)
            && let Some(progress) = advance(record, waste, inputs, &prices, nodes)
        {
            all.push((record.finding.id.clone(), waste, progress));
        }
    }
    // What went away since the newest saving is its own; older ones get what is left of theirs.
    all.sort_by_key(|(_, _, progress)| Reverse(progress.applied_at));
    let mut credited = 0.0;
    for (_, waste, progress) in &mut all {
        progress.realised = match waste {
            Waste::LoadBalancer => progress.applied,
            // A volume can outlive its claim, and Picket does not see volumes.
            Waste::Volume => 0.0,
            Waste::Requests | Waste::IdlePods | Waste::MinimumPods => {
                let left = paid_less(progress, &prices, nodes).map(|less| less - credited);
                let realised = left.unwrap_or(progress.realised);
                let realised = realised.min(progress.applied).max(0.0);
                credited += realised;
                realised
            }
        };
    }
    let by_id = all.into_iter().map(|(id, _, progress)| (id, progress));
    by_id.collect()
}

/// Returns the capacity of all nodes together; `None` if it is unknown.
fn capacity(objects: &ClusterObjects) -> Option<Holding> {
    let mut all = Holding::default();
    for size in machines(objects).map(NodeSize::of) {
        all.count = 1.0;
        all.cores += size.cores;
        all.bytes += size.bytes;
    }
    (all.count > 0.0 && objects.why_unknown(Kind::Node).is_none()).then_some(all)
}

/// Returns how much less the nodes cost than before a saving; `None` if that is unknown. The bill
/// decides once it has a whole day after the saving.
fn paid_less(progress: &SavingProgress, prices: &Prices, nodes: Option<Holding>) -> Option<f64> {
    if let (Some(before), Some((day, billed))) = (progress.billed_before, prices.billed_day)
        && progress.applied_at.is_some_and(|at| day >= at)
    {
        return Some(before - billed.value());
    }
    Some(
        Waste::Requests
            .freed(progress.nodes_before?, nodes?, prices)
            .value(),
    )
}

fn advance(
    record: &FindingRecord,
    waste: Waste,
    inputs: &CheckInputs<'_>,
    prices: &Prices,
    nodes: Option<Holding>,
) -> Option<SavingProgress> {
    let known = record.progress.as_deref();
    let is_applied = known.is_some_and(|known| known.applied_at.is_some());
    let idle_pods = record.finding.idle_pods;
    let has_start = known.is_some() || idle_pods.is_some();
    let has_settled = |at: Timestamp| !has_start || inputs.now.since_ms(at) > SETTLING_MS;
    if !is_applied && record.gone_at.is_some_and(has_settled) {
        return None;
    }
    let mut parts = record.finding.subject.splitn(3, '/');
    let (namespace, kind, name) = (parts.next()?, parts.next()?, parts.next()?);
    let service = ServiceId::of_workload(record.cluster.clone(), namespace, kind, name);
    let (kind, advice) = (Kind::from_name(kind)?, inputs.advice.get(&service));
    let object = inputs.objects.get(kind, namespace, name);
    let is_read = inputs.objects.why_unknown(kind).is_none();
    let Some(now) = holding(waste, object, advice, inputs.objects).filter(|_| is_read) else {
        return known.cloned();
    };
    // A workload that is stopped or deleted later does not take back what it has given up.
    let is_resized = matches!(waste, Waste::Requests | Waste::MinimumPods);
    if is_applied && is_resized && now.count == 0.0 {
        return known.cloned();
    }
    let mut progress = known.cloned().unwrap_or_default();
    if known.is_none() {
        // The workload may be at zero before its objects are first read.
        let stopped = idle_pods.filter(|_| now.count == 0.0);
        let count = stopped.map_or(now.count, f64::from);
        progress.before = Holding { count, ..now };
        remember_lowest_cost(&mut progress, prices, nodes);
    }
    let freed = waste.freed(progress.before, now, prices);
    let currency = freed.currency.to_string();
    if progress.currency != currency {
        progress.billed_before = None;
    }
    (progress.currency, progress.prices) = (currency, freed.basis.to_string());
    // Deleting a workload does not follow the advice to lower its minimum.
    let is_moot = waste == Waste::MinimumPods && object.is_none();
    progress.applied = if is_moot { 0.0 } else { freed.value().max(0.0) };
    if progress.applied > 0.0 {
        progress.applied_at.get_or_insert(inputs.now);
    } else {
        (progress.before, progress.applied_at) = (now, None);
        remember_lowest_cost(&mut progress, prices, nodes);
    }
    let found = found(waste, now, advice, prices);
    let stated = found.usd().and(record.finding.monthly_saving_usd);
    progress.found = stated.unwrap_or(found.value()).max(0.0);
    progress.usage = usage_curves(inputs, &service, advice);
    Some(progress)
}

/// An autoscaled cluster shrinks every night, which is no saving. So a saving is measured from the
/// least that the nodes have cost while the advice was open.
fn remember_lowest_cost(progress: &mut SavingProgress, prices: &Prices, nodes: Option<Holding>) {
    let cost = |nodes: &Holding| prices.monthly(nodes.cores, nodes.bytes).amount;
    progress.nodes_before = progress
        .nodes_before
        .into_iter()
        .chain(nodes)
        .min_by_key(cost);
    let billed = prices.billed_day.map(|(_, billed)| billed.value());
    let billed = progress.billed_before.into_iter().chain(billed);
    progress.billed_before = billed.reduce(f64::min);
}

/// Returns what a finding's subject holds now; `None` if that is unknown.
fn holding(
    waste: Waste,
    object: Option<&Object>,
    advice: Option<&WorkloadAdvice>,
    objects: &ClusterObjects,
) -> Option<Holding> {
    let Some(object) = object else {
        return Some(Holding::default());
    };
    let replicas = u32_at(&object.fields, "/spec/replicas").map(f64::from);
    let of_template = || pod_size::reserved(objects.template_of(object));
    let (count, (cores, bytes)) = match waste {
        Waste::Requests => (advice.map(|one| one.pods).or(replicas)?, of_template()),
        Waste::IdlePods => (replicas?, of_template()),
        Waste::MinimumPods => {
            let mut all = objects.in_namespace(Kind::HorizontalPodAutoscaler, &object.namespace);
            let own = all.find(|one| {
                let target = target_of(objects, one);
                target.is_some_and(|target| std::ptr::eq(target, object))
            })?;
            (f64::from(minimum(own)), of_template())
        }
        Waste::Volume => (1.0, (0.0, capacity_bytes(object))),
        Waste::LoadBalancer if is_load_balancer(object) => (1.0, (0.0, 0.0)),
        Waste::LoadBalancer => (0.0, (0.0, 0.0)),
    };
    Some(Holding {
        count,
        cores,
        bytes,
    })
}

/// Returns what following the advice would still save. A finding's own figure is in dollars only.
fn found(waste: Waste, now: Holding, advice: Option<&WorkloadAdvice>, prices: &Prices) -> Monthly {
    let count = match waste {
        Waste::Requests => {
            let (cores, bytes) = advice.map_or((0.0, 0.0), WorkloadAdvice::freed);
            return prices.monthly(cores, bytes);
        }
        Waste::MinimumPods => now.count - 1.0,
        Waste::IdlePods | Waste::Volume | Waste::LoadBalancer => 0.0,
    };
    waste.freed(now, Holding { count, ..now }, prices)
}

fn usage_curves(
    inputs: &CheckInputs<'_>,
    service: &ServiceId,
    advice: Option<&WorkloadAdvice>,
) -> Vec<UsageCurve> {
    let (Some(history), Some(advice)) = (inputs.history.get(service), advice) else {
        return Vec::new();
    };
    // Whole days change once a day, so the bus stays quiet in between.
    let start = Timestamp((history.until.0.div_euclid(DAY_MS) - CHARTED_DAYS) * DAY_MS);
    let mut curves = Vec::new();
    for one in advice.containers.iter().take(CHARTED_CONTAINERS_MAX) {
        let of_pod = history
            .containers
            .get(WHOLE_POD)
            .filter(|_| advice.containers.len() == 1);
        let Some(used) = history.containers.get(&one.container).or(of_pod) else {
            continue;
        };
        let requests = [one.cpu.now, one.memory.now];
        for (resource, request) in Requested::ALL.into_iter().zip(requests) {
            curves.push(UsageCurve {
                container: one.container.clone(),
                resource,
                request,
                start,
                days: daily_peaks(used, resource, start),
            });
        }
    }
    curves
}

fn daily_peaks(used: &ContainerHistory, resource: Requested, start: Timestamp) -> Vec<Option<f64>> {
    let mut days = vec![None::<f64>; CHARTED_DAYS as usize];
    for hour in &used.hours {
        let value = match resource {
            Requested::Cpu => (hour.cpu_mean_cores * 1e3).ceil() / 1e3,
            Requested::Memory => hour.memory_peak_bytes,
        };
        let day = usize::try_from(hour.start.since_ms(start).div_euclid(DAY_MS)).ok();
        if let Some(peak) = day.and_then(|day| days.get_mut(day)) {
            *peak = Some(peak.map_or(value, |peak| peak.max(value)));
        }
    }
    days
}
