//! Turns advice into the next step that Picket takes, or into commands for a person.

use picket_core::advice::{ContainerAdvice, TargetAdvice, WorkloadAdvice};
use picket_core::anomaly::Symptom;
use picket_core::precondition::GROWTH_FACTOR_MAX;
use picket_core::requests::{CHANGES_MAX, RequestChange, RequestRecord, Requested};
use picket_core::time::Timestamp;
use serde_json::{Map, Value, json};

/// A workload has suffered since Picket lowered its requests.
pub const HARM_AFTER_RIGHTSIZING: Symptom = Symptom::named("harm_after_rightsizing");

/// One step leaves at least one part in this many of a request, so that a wrong advice does
/// limited harm.
const STEP_FACTOR_MAX: u64 = 2;
/// The steps within one watch stay within this factor, so that one action can take all back.
const WATCH_FACTOR_MAX: u64 = GROWTH_FACTOR_MAX as u64;
/// A change by less than one part in this many is left out.
const SMALLEST_CHANGE_PARTS: u64 = 10;

/// Returns the advised amounts of a container of the pod template.
pub fn advised_amounts(advice: &ContainerAdvice) -> impl Iterator<Item = (Requested, u64)> {
    let advised = [advice.cpu.advised, advice.memory.advised];
    let both = Requested::ALL.into_iter().zip(advised);
    let is_external = advice.is_external;
    both.filter_map(move |(resource, units)| {
        let units = units.filter(|units| !is_external && units.is_finite() && *units > 0.0)?;
        Some((resource, resource.amount(units)))
    })
}

/// Returns the part of the wanted changes that may run now. It is empty unless it lowers a request.
pub fn next_step(
    wanted: Vec<RequestChange>,
    record: Option<&RequestRecord>,
    now: Timestamp,
) -> Vec<RequestChange> {
    let watched = record.filter(|record| record.is_watched(now));
    let limit = |change: RequestChange| {
        let (name, resource, from) = (&change.container, change.resource, change.from);
        let mut earlier = watched.into_iter().flat_map(|record| &record.changes);
        let first = earlier.find(|one| one.is_of(name, resource) && one.to == from);
        let unit = match resource {
            Requested::Cpu => 1,
            Requested::Memory => 1 << 20,
        };
        let least = from
            .div_ceil(STEP_FACTOR_MAX)
            .max(first.map_or(0, |first| first.from.div_ceil(WATCH_FACTOR_MAX)))
            .div_ceil(unit)
            .saturating_mul(unit)
            .max(record.map_or(0, |record| record.floor(name, resource)))
            .min(from);
        let to = change
            .to
            .clamp(least, from.saturating_mul(WATCH_FACTOR_MAX));
        let is_worth_it = to != from && to.abs_diff(from) >= from / SMALLEST_CHANGE_PARTS;
        is_worth_it.then_some(RequestChange { to, ..change })
    };
    let mut step: Vec<_> = wanted.into_iter().filter_map(limit).collect();
    step.truncate(CHANGES_MAX);
    if !step.iter().any(RequestChange::lowers) {
        step.clear();
    }
    step
}

/// Returns the shell commands that apply the whole advice, or `None` if it changes no container of
/// the template or a target has no patch. Between two commands an autoscaler may add pods, but
/// removes none.
#[must_use]
pub fn patch_commands(advice: &WorkloadAdvice) -> Option<String> {
    let (namespace, rest) = advice.workload.split_once('/')?;
    let (kind, name) = rest.split_once('/')?;
    let mut pod = Map::new();
    for (list, is_init) in [("containers", false), ("initContainers", true)] {
        let own = advice.containers.iter().filter(|c| c.is_init == is_init);
        let patches: Vec<_> = own.filter_map(container_patch).collect();
        if !patches.is_empty() {
            pod.insert(list.to_owned(), patches.into());
        }
    }
    if pod.is_empty() {
        return None;
    }
    let mut patch = json!({"spec": {"template": {"spec": pod}}});
    if kind == "CronJob" {
        patch = json!({"spec": {"jobTemplate": patch}});
    }
    let (kubectl, kind) = (format!("kubectl -n {namespace} patch"), kind.to_lowercase());
    let targets = |lowers: bool| -> Option<Vec<String>> {
        let all = advice.targets.iter();
        all.filter(|target| (target.advised < target.now) == lowers)
            .map(|target| target_patch(target).map(|patch| format!("{kubectl} {patch}")))
            .collect()
    };
    let workload = vec![format!("{kubectl} {kind}/{name} -p '{patch}'")];
    Some(
        [targets(true)?, workload, targets(false)?]
            .concat()
            .join(" && "),
    )
}

fn container_patch(advice: &ContainerAdvice) -> Option<Value> {
    let requests: Map<String, Value> = advised_amounts(advice)
        .map(|(resource, amount)| (resource.key().to_owned(), resource.format(amount).into()))
        .collect();
    if requests.is_empty() {
        return None;
    }
    let mut resources = json!({"requests": requests});
    for (resource, request) in Requested::ALL
        .into_iter()
        .zip([&advice.cpu, &advice.memory])
    {
        if let Some(limit) = request.raised_limit {
            resources["limits"][resource.key()] = resource.format(resource.amount(limit)).into();
        }
    }
    Some(json!({"name": advice.container, "resources": resources}))
}

fn target_patch(target: &TargetAdvice) -> Option<String> {
    if let Some(owner) = &target.owner {
        let path = format!("/spec/triggers/{}/metadata/value", target.trigger?);
        let patch = json!([
            {"op": "test", "path": path, "value": target.now.to_string()},
            {"op": "replace", "path": path, "value": target.advised.to_string()},
        ]);
        return Some(format!(
            "scaledobject/{} --type json -p '{patch}'",
            owner.name
        ));
    }
    let source = match target.container {
        Some(_) => "containerResource",
        None => "resource",
    };
    let (name, metric) = (&target.autoscaler, target.metric);
    let path = format!("/spec/metrics/{metric}/{source}/target/averageUtilization");
    let patch = json!([{"op": "replace", "path": path, "value": target.advised}]);
    Some(format!("hpa/{name} --type json -p '{patch}'"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::advice::RequestAdvice;
    use picket_core::ids::ServiceId;
    use picket_core::requests::WATCH_MS;

    fn cpu(from: u64, to: u64) -> Vec<RequestChange> {
        vec![RequestChange {
            container: "app".into(),
            resource: Requested::Cpu,
            from,
            to,
        }]
    }

    #[test]
    fn steps_halve_stay_within_one_return_and_keep_the_floor() {
        let mut record = RequestRecord::new(ServiceId::new("east", "shop", "cart"));
        let step = |from, record: &RequestRecord, at| {
            next_step(cpu(from, 100), Some(record), Timestamp(at))
        };
        assert_eq!(step(1600, &record, 1), cpu(1600, 800));
        record.add_step(&cpu(1600, 800), Timestamp(1));
        assert_eq!(step(800, &record, 2), cpu(800, 400));
        record.add_step(&cpu(800, 400), Timestamp(2));
        assert!(step(400, &record, 3).is_empty());
        assert_eq!(step(400, &record, 2 + WATCH_MS), cpu(400, 200));
        record.raise_floors(&cpu(300, 150));
        assert_eq!(step(400, &record, 2 + WATCH_MS), cpu(400, 300));
        assert!(step(250, &record, 2 + WATCH_MS).is_empty());
    }

    fn advice(workload: &str) -> WorkloadAdvice {
        let container = |name: &str, is_external| ContainerAdvice {
            container: name.into(),
            is_external,
            cpu: RequestAdvice {
                advised: Some(0.25),
                ..RequestAdvice::default()
            },
            ..ContainerAdvice::default()
        };
        WorkloadAdvice {
            workload: workload.into(),
            containers: vec![container("app", false), container("injected", true)],
            ..WorkloadAdvice::default()
        }
    }

    #[test]
    fn a_cron_job_is_patched_in_its_job_template() {
        let command = patch_commands(&advice("shop/CronJob/report")).unwrap();
        let (start, patch) = command.split_once(" -p ").unwrap();
        assert_eq!(start, "kubectl -n shop patch cronjob/report");
        let patch: Value = serde_json::from_str(patch.trim_matches('\'')).unwrap();
        assert_eq!(
            patch["spec"]["jobTemplate"]["spec"]["template"]["spec"],
            json!({"containers": [{"name": "app", "resources": {"requests": {"cpu": "250m"}}}]})
        );
    }

    #[test]
    fn a_target_rises_after_the_requests_fall_and_falls_before_they_rise() {
        for (advised, place) in [(200, 1), (30, 0)] {
            let mut advice = advice("shop/Deployment/cart");
            advice.targets.push(TargetAdvice {
                autoscaler: "cart".into(),
                metric: 1,
                resource: "cpu".into(),
                container: None,
                now: 50,
                advised,
                owner: None,
                trigger: None,
            });
            let commands = patch_commands(&advice).unwrap();
            let mut commands = commands.split(" && ");
            let path = "/spec/metrics/1/resource/target/averageUtilization";
            assert_eq!(commands.position(|one| one.contains(path)), Some(place));
        }
    }
}
