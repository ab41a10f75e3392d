//! Estimates how many nodes could go after rightsizing, by moving the pods of the emptiest nodes to
//! others of the same pool. Where it cannot tell that a pod may move, the node stays.

use crate::cost::NodeSize;
use crate::pod_size::reserved_with;
use crate::price::Prices;
use crate::sizing::Resource;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::advice::WorkloadAdvice;
use picket_core::finding::FindingSeverity;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::{array_at, bool_at, str_at};
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};

/// The nodes that stay are filled to this share, which leaves room for rollouts.
const FILLED_SHARE_MAX: f64 = 0.85;
/// Nodes are in one pool if they agree in these labels and in their taints.
const POOL_LABELS: [&str; 4] = [
    "kubernetes.io/arch",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
];
/// With fewer nodes, one failure stops everything.
const NODES_MIN: usize = 2;
const RESOURCES: [&str; 3] = ["cpu", "memory", "pods"];

pub const CHECK: Check = Check {
    name: "spare-nodes",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::Node],
    run: |inputs| Vec::from_iter(judge(inputs)),
};

/// An amount of each of [`RESOURCES`].
type Size = [f64; 3];

struct PackedNode<'a> {
    node: &'a Object,
    free: Size,
    /// The pods that need another node, each with its node selector.
    pods: Vec<(Size, &'a Value)>,
    must_stay: bool,
}

fn judge(inputs: &CheckInputs<'_>) -> Option<Found> {
    let (cluster, objects) = (inputs.cluster?, inputs.objects);
    // If Picket sees only some namespaces, the nodes look emptier than they are.
    objects.in_namespace(Kind::Pod, "kube-system").next()?;
    let advice = inputs.advice.values();
    let advice: HashMap<_, _> = advice.map(|one| (one.workload.as_str(), one)).collect();
    let frees = |one: &&WorkloadAdvice| one.freed().0 > 0.0 || one.freed().1 > 0.0;
    if !advice.values().any(frees) {
        return None;
    }
    let spare = spare_nodes(inputs, &advice);
    let first = spare.first()?;
    let subject = ProblemSubject {
        namespace: String::new(),
        kind: "Cluster".to_owned(),
        name: cluster.to_string(),
    };
    let (count, all) = (spare.len(), objects.of_kind(Kind::Node).count());
    let summary = format!("{count} of {all} nodes could go once all advised requests are applied");
    let fix = "Apply the advice, then let the cluster's autoscaler remove nodes, or shrink the node pools";
    let mut found = Found::new(subject, FindingSeverity::Low, summary).with_fix(fix);
    let prices = Prices::of(inputs.supplied);
    let price = |node: &Object| prices.node(&NodeSize::of(node));
    let mut cost = price(first);
    cost.amount = spare.iter().map(|node| price(node).amount).sum();
    // The finding has no saving of its own, which would count the same money twice.
    found.evidence = vec![
        format!("they cost {cost}; removing them realises the savings of the advice"),
        format!(
            "{} could go with today's requests",
            spare_nodes(inputs, &HashMap::new()).len()
        ),
    ];
    Some(found)
}

fn spare_nodes<'a>(
    inputs: &CheckInputs<'a>,
    advice: &HashMap<&str, &WorkloadAdvice>,
) -> Vec<&'a Object> {
    let objects = inputs.objects;
    let workers = objects.of_kind(Kind::Node).filter_map(empty_worker);
    let mut nodes: BTreeMap<_, _> = workers.map(|one| (one.node.name.clone(), one)).collect();
    for pod in objects.of_kind(Kind::Pod).filter(|pod| !pod.has_ended()) {
        let name = str_at(pod.pod_spec(), "/nodeName");
        let Some(node) = name.and_then(|name| nodes.get_mut(name)) else {
            continue;
        };
        let workload = objects.workload_of(pod);
        let advice = advice.get(workload.subject().to_string().as_str());
        let size = advised_size(pod, advice.copied());
        take(&mut node.free, size);
        let mut owners = array_at(&pod.fields, "/metadata/ownerReferences").iter();
        if workload.kind != Kind::DaemonSet && !owners.any(|owner| owner["kind"] == "Node") {
            let template = objects.template_of(workload);
            node.must_stay |= workload.kind == Kind::Pod || has_constraints(template);
            node.pods.push((size, &template.pod_spec()["nodeSelector"]));
        }
    }
    let spare_max = nodes.len().saturating_sub(NODES_MIN);
    let mut pools = BTreeMap::<String, Vec<PackedNode<'a>>>::new();
    for one in nodes.into_values() {
        let fields = &one.node.fields;
        let labels = POOL_LABELS.map(|label| &fields["metadata"]["labels"][label]);
        let pool = format!("{labels:?}{}", fields["spec"]["taints"]);
        pools.entry(pool).or_default().push(one);
    }
    let spare = pools.into_values().flat_map(drain);
    spare.take(spare_max).collect()
}

fn empty_worker(node: &Object) -> Option<PackedNode<'_>> {
    let labels = &node.fields["metadata"]["labels"];
    let is_worker = labels["node-role.kubernetes.io/control-plane"].is_null()
        && !bool_at(&node.fields, "/spec/unschedulable");
    let allocatable = &node.fields["status"]["allocatable"];
    let room = |name: &str| parse_json_field(&allocatable[name]).unwrap_or(0.0) * FILLED_SHARE_MAX;
    is_worker.then(|| PackedNode {
        node,
        free: RESOURCES.map(room),
        pods: Vec::new(),
        must_stay: false,
    })
}

fn advised_size(pod: &Object, advice: Option<&WorkloadAdvice>) -> Size {
    let amount = |resource: Resource| {
        reserved_with(pod, resource, |name, now| {
            let mut containers = advice.into_iter().flat_map(|advice| &advice.containers);
            let container = containers.find(|one| one.container == name);
            let advised = container.and_then(|one| resource.of(one).advised);
            advised.unwrap_or(now)
        })
    };
    [amount(Resource::Cpu), amount(Resource::Memory), 1.0]
}

/// Returns true if more than room and a node selector decides where a workload's pods may run.
fn has_constraints(workload: &Object) -> bool {
    let spec = workload.pod_spec();
    let is_required = |kind: &str| {
        !spec["affinity"][kind]["requiredDuringSchedulingIgnoredDuringExecution"].is_null()
    };
    let mut spreads = array_at(spec, "/topologySpreadConstraints").iter();
    let needs_more = workload.containers().any(|container| {
        let mut ports = array_at(container.fields, "/ports").iter();
        let limits = container.fields["resources"]["limits"].as_object();
        // Only devices, such as GPUs, have a domain in their name.
        limits.is_some_and(|limits| limits.keys().any(|name| name.contains('/')))
            || ports.any(|port| !port["hostPort"].is_null())
    });
    let affinities = ["nodeAffinity", "podAffinity", "podAntiAffinity"];
    needs_more
        || affinities.into_iter().any(is_required)
        || spreads.any(|spread| spread["whenUnsatisfiable"] == "DoNotSchedule")
}

fn take(free: &mut Size, size: Size) {
    for (free, amount) in free.iter_mut().zip(size) {
        *free -= amount;
    }
}

/// Returns the nodes of a pool whose pods fit on the others. One node always stays.
fn drain(mut pool: Vec<PackedNode<'_>>) -> Vec<&Object> {
    pool.sort_by(|a, b| (b.must_stay.cmp(&a.must_stay)).then(a.free[0].total_cmp(&b.free[0])));
    let mut spare = Vec::new();
    while let Some(mut emptiest) = pool.pop() {
        if emptiest.must_stay || pool.is_empty() {
            continue;
        }
        emptiest.pods.sort_by(|a, b| b.0[0].total_cmp(&a.0[0]));
        let mut free: Vec<Size> = pool.iter().map(|one| one.free).collect();
        let place = |(size, selector): &(Size, &Value)| {
            let index = pool.iter().zip(&free).position(|(target, room)| {
                let labels = &target.node.fields["metadata"]["labels"];
                let mut wanted = selector.as_object().into_iter().flatten();
                room.iter().zip(size).all(|(room, amount)| amount <= room)
                    && wanted.all(|(label, value)| labels[label] == *value)
            })?;
            take(&mut free[index], *size);
            Some(index)
        };
        let targets: Option<Vec<usize>> = emptiest.pods.iter().map(place).collect();
        let Some(targets) = targets else {
            continue;
        };
        for (index, pod) in targets.into_iter().zip(emptiest.pods) {
            take(&mut pool[index].free, pod.0);
            pool[index].pods.push(pod);
        }
        spare.push(emptiest.node);
    }
    spare
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::advice::ContainerAdvice;
    use picket_core::ids::{ClusterName, ServiceId};
    use picket_core::time::Timestamp;
    use picket_inventory::ClusterObjects;
    use serde_json::json;

    /// Six nodes of four cores each run one pod, whose request of three cores could be one.
    fn summary(namespace: &str, template: &Value) -> Option<String> {
        let set = json!({"kind": "StatefulSet", "metadata": {"namespace": namespace, "name": "web"},
            "spec": {"template": {"spec": template}}});
        let mut manifests = vec![set];
        for name in ["a", "b", "c", "d", "e", "f"] {
            let size = json!({"cpu": 4, "memory": "16Gi", "pods": 110});
            manifests.push(json!({"kind": "Node", "metadata": {"name": name},
                "status": {"capacity": size, "allocatable": size}}));
            manifests.push(json!({"kind": "Pod",
                "metadata": {"namespace": namespace, "name": name,
                    "ownerReferences": [{"kind": "StatefulSet", "name": "web", "controller": true}]},
                "spec": {"nodeName": name, "containers": [{"name": "app", "resources": {"requests": {"cpu": 3}}}]}}));
        }
        let mut container = ContainerAdvice {
            container: "app".into(),
            ..ContainerAdvice::default()
        };
        (container.cpu.now, container.cpu.advised) = (Some(3.0), Some(1.0));
        let advice = WorkloadAdvice {
            workload: format!("{namespace}/StatefulSet/web"),
            pods: 6.0,
            containers: vec![container],
            ..WorkloadAdvice::default()
        };
        let service = ServiceId::of_workload("east", namespace, "StatefulSet", "web");
        let advice = BTreeMap::from([(service, advice)]);
        let objects = ClusterObjects::of_manifests(&manifests);
        let cluster = ClusterName::from("east");
        let mut inputs = CheckInputs::new(Some(&cluster), &objects, Timestamp(0));
        inputs.advice = &advice;
        judge(&inputs).map(|found| format!("{}; {}", found.summary, found.evidence[1]))
    }

    #[test]
    fn counts_the_nodes_whose_pods_fit_elsewhere_after_rightsizing() {
        let found = summary("kube-system", &json!({})).unwrap();
        assert!(found.starts_with("4 of 6 nodes"), "{found}");
        assert!(
            found.ends_with("0 could go with today's requests"),
            "{found}"
        );
    }

    #[test]
    fn pods_that_may_not_move_and_a_partial_view_keep_all_nodes() {
        let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{}]});
        for template in [
            json!({"affinity": {"podAntiAffinity": required}}),
            json!({"nodeSelector": {"disk": "ssd"}}),
            json!({"containers": [{"resources": {"limits": {"nvidia.com/gpu": 1}}}]}),
        ] {
            assert_eq!(summary("kube-system", &template), None, "{template}");
        }
        assert_eq!(summary("shop", &json!({})), None);
    }
}
