//! The next step of the advice, for a person who applies it to many workloads at once.

use super::{Subject, advise_subjects};
use crate::apply::{advised_amounts, next_step};
use crate::price::{Monthly, Prices};
use picket_core::advice::WorkloadAdvice;
use picket_core::autoscaler::may_measure;
use picket_core::ids::ServiceId;
use picket_core::policy::SettingSpec;
use picket_core::requests::{RequestChange, Requested};
use picket_core::time::Timestamp;
use picket_core::usage_history::WorkloadHistory;
use picket_inventory::{ClusterObjects, Kind, ProblemSubject};
use std::collections::BTreeMap;

/// What to change in one workload.
#[derive(Clone, Debug)]
pub struct Step {
    pub workload: ProblemSubject,
    pub changes: Vec<RequestChange>,
    pub saving: Monthly,
    pub is_autoscaled: bool,
    /// Why the changes must not be made.
    pub obstacle: Option<String>,
}

/// Returns the steps that save something, the largest first, and then the workloads that have no
/// advice. The other arguments are those of [`super::advise`].
#[must_use]
pub fn next_steps(
    objects: &ClusterObjects,
    histories: &BTreeMap<ServiceId, WorkloadHistory>,
    settings: impl Fn(&SettingSpec, &ProblemSubject) -> f64,
    now: Timestamp,
    prices: &Prices,
) -> Vec<Step> {
    let all = advise_subjects(objects, histories, settings, now);
    let steps = all
        .iter()
        .filter_map(|(subject, advice)| subject.step(advice, prices));
    let mut steps: Vec<_> = steps.collect();
    steps.sort_by_key(|step| std::cmp::Reverse(step.saving.amount));
    steps
}

impl Subject<'_> {
    fn step(&self, advice: &WorkloadAdvice, prices: &Prices) -> Option<Step> {
        let (namespace, kind, name) = self.key;
        let mut step = Step {
            workload: ProblemSubject {
                namespace: namespace.to_owned(),
                kind: kind.to_owned(),
                name: name.to_owned(),
            },
            changes: Vec::new(),
            saving: prices.monthly(0.0, 0.0),
            is_autoscaled: self.hpa.is_some(),
            obstacle: advice.obstacle.clone(),
        };
        if advice
            .containers
            .iter()
            .all(|container| container.memory.advised.is_none())
        {
            step.obstacle = step
                .obstacle
                .or(Some(advice.containers.first()?.memory.why.clone()));
            return Some(step);
        }
        let mut wanted = self.wanted_changes(advice);
        let autoscalers = self
            .objects
            .in_namespace(Kind::HorizontalPodAutoscaler, namespace);
        for autoscaler in autoscalers {
            let spec = &autoscaler.fields["spec"];
            if spec["scaleTargetRef"]["kind"] == kind && spec["scaleTargetRef"]["name"] == name {
                wanted.retain(|change| {
                    change.lowers() && !may_measure(spec, &change.container, change.resource)
                });
            }
        }
        step.changes = next_step(wanted, None, self.now);
        let freed = |resource: Requested| {
            let changes = step
                .changes
                .iter()
                .filter(|change| change.resource == resource);
            let amounts = changes.map(|change| change.from as f64 - change.to as f64);
            advice.pods * amounts.sum::<f64>() / resource.per_unit()
        };
        step.saving = prices.monthly(freed(Requested::Cpu), freed(Requested::Memory));
        if step.saving.value() > 0.0 {
            return Some(step);
        }
        let (cores, bytes) = advice.freed();
        let measured = step
            .is_autoscaled
            .then(|| "its autoscaler may measure the requests that would fall".to_owned());
        step.obstacle = step.obstacle.or(measured);
        (step.obstacle.is_some() && prices.monthly(cores, bytes).value() > 0.0).then_some(step)
    }

    /// Leaves out the requests that the template does not set.
    fn wanted_changes(&self, advice: &WorkloadAdvice) -> Vec<RequestChange> {
        let mut changes = Vec::new();
        for container in &advice.containers {
            let declared = self
                .template
                .containers()
                .find(|spec| spec.name == container.container);
            changes.extend(advised_amounts(container).filter_map(|(resource, to)| {
                Some(RequestChange {
                    container: container.container.clone(),
                    resource,
                    from: resource.amount_in(declared?.fields, "requests")?,
                    to,
                })
            }));
        }
        changes
    }
}
