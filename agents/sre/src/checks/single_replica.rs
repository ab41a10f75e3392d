//! A Service with one pod fails whenever that pod restarts or its node is drained.

use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::owner_reference::Owner;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::str_at;
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap};

pub const CHECK: Check = Check {
    name: "single-replica",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::Service, Kind::HorizontalPodAutoscaler],
    run,
};

/// Argo Rollouts adds this label to pods and to the selectors of their Services.
const ROLLOUT_LABEL: &str = "rollouts-pod-template-hash";

/// A workload whose pods can serve requests.
struct Backend<'a> {
    workload: &'a Object,
    autoscaler: Option<&'a Object>,
    /// The fewest pods that the workload runs on purpose.
    pods_min: f64,
}

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let (objects, backends) = (inputs.objects, backends(inputs));
    // Comparing every Service with every workload would take too long in a large namespace.
    let mut by_label: HashMap<_, BTreeSet<usize>> = HashMap::new();
    for (index, Backend { workload, .. }) in backends.iter().enumerate() {
        for label in objects.template_of(workload).pod_labels() {
            let selected = by_label.entry((&workload.namespace, label)).or_default();
            selected.insert(index);
        }
    }
    let nothing = BTreeSet::new();
    let mut services: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    for service in objects.of_kind(Kind::Service) {
        let spec = &service.fields["spec"];
        let selector = spec["selector"].as_object().into_iter().flatten();
        let sets: Vec<_> = selector
            .filter(|(key, _)| *key != ROLLOUT_LABEL && spec["type"] != "ExternalName")
            .map(|label| {
                by_label
                    .get(&(&service.namespace, label))
                    .unwrap_or(&nothing)
            })
            .collect();
        let smallest = sets.iter().min_by_key(|set| set.len());
        let mut selected = (smallest.into_iter().copied().flatten())
            .filter(|index| sets.iter().all(|set| set.contains(index)));
        if let (Some(only), None) = (selected.next(), selected.next())
            && backends[*only].pods_min == 1.0
        {
            services.entry(*only).or_default().push(&service.name);
        }
    }
    let found = services.into_iter();
    found
        .map(|(index, services)| describe(&backends[index], &services))
        .collect()
}

fn backends<'a>(inputs: &CheckInputs<'a>) -> Vec<Backend<'a>> {
    let with_target = |autoscaler: &'a Object| {
        let target = &autoscaler.fields["spec"]["scaleTargetRef"];
        let target = ProblemSubject {
            namespace: autoscaler.namespace.clone(),
            kind: str_at(target, "/kind")?.to_owned(),
            name: str_at(target, "/name")?.to_owned(),
        };
        Some((target, autoscaler))
    };
    let autoscalers = inputs.objects.of_kind(Kind::HorizontalPodAutoscaler);
    let autoscalers: HashMap<_, _> = autoscalers.filter_map(with_target).collect();
    let backend = |workload: &'a Object| {
        let autoscaler = autoscalers.get(&workload.subject()).copied();
        let replicas = count(&workload.fields["spec"]["replicas"]);
        let restart_policy = str_at(workload.pod_spec(), "/restartPolicy");
        let pods_min = match (workload.kind, autoscaler) {
            (Kind::Job | Kind::CronJob, _) => return None,
            // The test pod of a Helm chart has the labels of the chart's Service.
            _ if matches!(restart_policy, Some("Never" | "OnFailure")) => return None,
            (Kind::DaemonSet, _) => f64::INFINITY,
            _ if replicas == 0.0 => return None,
            (_, Some(autoscaler)) => count(&autoscaler.fields["spec"]["minReplicas"]),
            (_, None) => replicas,
        };
        Some(Backend {
            workload,
            autoscaler,
            pods_min,
        })
    };
    inputs.objects.workloads().filter_map(backend).collect()
}

/// Reads a number of replicas, whose default is 1.
fn count(field: &Value) -> f64 {
    parse_json_field(field).unwrap_or(1.0)
}

fn describe(backend: &Backend<'_>, services: &[&str]) -> Found {
    let (workload, plural) = (backend.workload, if services.len() > 1 { "s" } else { "" });
    let behind = format!(
        "behind Service{plural} {}, so a restart or a node drain interrupts requests",
        services.join(", ")
    );
    let (summary, fix) = match backend.autoscaler {
        Some(Object { name, fields, .. }) => (
            format!("Autoscaler {name} allows a single pod {behind}"),
            match Owner::read(fields) {
                Some(owner) => format!("Set {} to 2 or more", owner.field_for_bound("minReplicas")),
                None => {
                    format!("Set spec.minReplicas of HorizontalPodAutoscaler {name} to 2 or more")
                }
            },
        ),
        None if workload.kind == Kind::Pod => (
            format!("This is the only pod {behind}"),
            "Run it as a Deployment with 2 or more replicas".to_owned(),
        ),
        None => (
            format!("A single replica runs {behind}"),
            "Set spec.replicas to 2 or more, if the application can run twice".to_owned(),
        ),
    };
    let severity = if count(&workload.fields["spec"]["replicas"]) > 1.0 {
        FindingSeverity::Low
    } else {
        FindingSeverity::Medium
    };
    Found::new(workload.subject(), severity, summary).with_fix(fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn object(kind: &str, name: &str, spec: &Value) -> Value {
        json!({"kind": kind, "metadata": {"namespace": "shop", "name": name}, "spec": spec})
    }

    fn workload(kind: &str, name: &str, replicas: Option<u32>) -> Value {
        let template = json!({"metadata": {"labels": {"app": "web", "track": name}}});
        object(
            kind,
            name,
            &json!({"replicas": replicas, "template": template}),
        )
    }

    fn service(selector: &Value) -> Value {
        object("Service", "web", &json!({"selector": selector}))
    }

    fn subjects(objects: &[Value]) -> Vec<String> {
        let found = CHECK.find_in(objects).into_iter();
        found.map(|found| found.subject.name).collect()
    }

    #[test]
    fn counts_all_pods_behind_the_service() {
        let web = |replicas| workload("Deployment", "web", replicas);
        let autoscaler = |kind: &str, min: Option<u32>| {
            let spec = json!({"scaleTargetRef": {"kind": kind, "name": "web"}, "minReplicas": min});
            object("HorizontalPodAutoscaler", "auto", &spec)
        };
        let rollout = json!({"workloadRef": {"kind": "Deployment", "name": "web"}});
        let mut chart_test = object("Pod", "test", &json!({"restartPolicy": "Never"}));
        chart_test["metadata"]["labels"] = json!({"app": "web"});
        for (mut objects, is_single) in [
            (vec![web(None), chart_test], true),
            (vec![web(Some(1))], true),
            (vec![web(None)], true),
            (vec![web(Some(0))], false),
            (vec![web(Some(2))], false),
            (vec![web(None), autoscaler("Deployment", Some(2))], false),
            (vec![web(None), autoscaler("StatefulSet", Some(2))], true),
            (vec![web(Some(3)), autoscaler("Deployment", None)], true),
            (vec![web(Some(0)), autoscaler("Deployment", None)], false),
            (
                vec![web(None), workload("Deployment", "canary", None)],
                false,
            ),
            (
                vec![web(None), workload("Deployment", "old", Some(0))],
                true,
            ),
            (vec![web(None), workload("Job", "migrate", None)], true),
            (vec![web(Some(0)), object("Rollout", "web", &rollout)], true),
            (vec![workload("DaemonSet", "web", None)], false),
        ] {
            objects.push(service(&json!({"app": "web"})));
            let expected = Vec::from_iter(is_single.then_some("web"));
            assert_eq!(subjects(&objects), expected, "{objects:?}");
        }
    }

    #[test]
    fn needs_a_service_that_selects_the_pods() {
        let mut elsewhere = service(&json!({"app": "web"}));
        elsewhere["metadata"]["namespace"] = json!("other");
        let mut external = service(&json!({"app": "web"}));
        external["spec"]["type"] = json!("ExternalName");
        let narrower = service(&json!({"app": "web", "track": "canary"}));
        for service in [elsewhere, external, narrower, service(&json!({}))] {
            let objects = [workload("Deployment", "web", None), service];
            assert!(subjects(&objects).is_empty(), "{objects:?}");
        }
    }
}
