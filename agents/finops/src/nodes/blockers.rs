//! What keeps a node although other nodes have room for its pods.

use super::model::{Model, Pod, Requests};
use super::suitability::claims_of;
use crate::cost::label;
use crate::sizing::controller_of;
use picket_core::owner_reference::Owner;
use picket_inventory::fields::{array_at, bool_at, str_at};
use picket_inventory::{ClusterObjects, Kind, Object, Selectors};
use std::collections::{BTreeSet, HashMap};
use std::fmt;

const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
const SAFE_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
/// The annotations of pods and nodes that forbid a disruption, unless they are `false`.
const PROTECTIONS: [&str; 4] = [
    "cluster-autoscaler.kubernetes.io/scale-down-disabled",
    "karpenter.sh/do-not-disrupt",
    "karpenter.sh/do-not-evict",
    "karpenter.sh/do-not-consolidate",
];
/// By default, the Cluster Autoscaler evicts only the pods of these controllers.
const KNOWN_CONTROLLERS: [&str; 4] = ["ReplicaSet", "ReplicationController", "StatefulSet", "Job"];
/// By default, the Cluster Autoscaler keeps a node with this much of its CPU or memory requested.
const AUTOSCALER_KEEPS_PERCENT: i128 = 50;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BlockerKind {
    DisruptionBudget,
    OperatorBudget,
    SeveralBudgets,
    Annotation,
    BoundVolume,
    SharedVolume,
    UnknownVolume,
    LocalStorage,
    NoController,
    CustomController,
    AntiAffinity,
    Affinity,
    TopologySpread,
    HostPort,
    NodeSelector,
    Device,
    UnknownSize,
}

impl BlockerKind {
    /// Returns what follows the name of the subject, and the fix.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::DisruptionBudget => (
                "allows no eviction",
                "Allow one pod to be unavailable, add a replica, or repair the pods that are not ready",
            ),
            Self::OperatorBudget => (
                "allows no eviction, and belongs to an operator",
                "Loosen or switch off the budget, or let the operator fail over to a pod on another node",
            ),
            Self::SeveralBudgets => (
                "has several disruption budgets, so Kubernetes refuses to evict it",
                "Keep one budget for each pod",
            ),
            Self::Annotation => (
                "has an annotation that forbids its removal",
                "Remove the annotation if a restart does no harm",
            ),
            Self::BoundVolume => (
                "has a volume that is bound to this node, or to nodes that cannot take the pod",
                "Move the data to a volume that other nodes can attach",
            ),
            Self::SharedVolume => (
                "shares a volume that only one node can attach",
                "Give each pod its own claim, or use ReadWriteMany",
            ),
            Self::UnknownVolume => (
                "has a claim whose volume Picket cannot see",
                "Allow Picket to list persistentvolumes and persistentvolumeclaims",
            ),
            Self::LocalStorage => (
                "has local storage",
                "If the data may be lost, list the volumes in the pod's annotation cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes",
            ),
            Self::NoController => (
                "has no controller that would replace it",
                "Run it in a Deployment or a Job",
            ),
            Self::CustomController => (
                "has a controller whose pods the Cluster Autoscaler does not evict",
                "If the controller replaces an evicted pod, drain the node yourself, or give the pod the annotation cluster-autoscaler.kubernetes.io/safe-to-evict: \"true\"",
            ),
            Self::AntiAffinity => (
                "may run on no other node because of a required anti-affinity",
                "Make the anti-affinity preferred, or run fewer replicas",
            ),
            Self::Affinity => (
                "may run on no other node because of its required pod affinity",
                "Make the affinity preferred",
            ),
            Self::TopologySpread => (
                "may run on no other node because of its topology spread constraint",
                "Set whenUnsatisfiable to ScheduleAnyway, or raise maxSkew",
            ),
            Self::HostPort => (
                "needs a host port that is taken on the other nodes",
                "Use a Service instead of the host port",
            ),
            Self::NodeSelector => (
                "fits no other node by its nodeName, node selector, node affinity or tolerations",
                "Allow it on other nodes",
            ),
            Self::Device => (
                "claims a device, which other nodes may lack",
                "Check that another node has the device",
            ),
            Self::UnknownSize => (
                "has neither requests nor measured usage",
                "Set its requests",
            ),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Blocker {
    pub kind: BlockerKind,
    /// The object that must change, as `NAMESPACE/KIND/NAME` or `KIND/NAME`.
    pub subject: String,
    /// The annotation, the volume or the owner; empty for other kinds.
    pub detail: String,
    /// The object from which an operator makes the subject.
    owner: Option<String>,
}

impl Blocker {
    #[must_use]
    pub fn fix(&self) -> String {
        let fix = self.kind.words().1;
        match &self.owner {
            Some(owner) => {
                format!("{fix}. Make the change in {owner}, or its operator will undo it")
            }
            None => fix.to_owned(),
        }
    }

    pub(super) fn of_pod(kind: BlockerKind, pod: &Pod<'_>) -> Self {
        let is_operator = |owner: &Owner| {
            Kind::from_name(&owner.kind).is_none()
                && !KNOWN_CONTROLLERS.contains(&owner.kind.as_str())
        };
        let owner = Owner::read(&pod.template.fields).filter(is_operator);
        Self {
            kind,
            subject: pod.workload.clone(),
            detail: String::new(),
            owner: owner.map(|owner| owner.to_string()),
        }
    }

    fn of_object(kind: BlockerKind, object: &Object, detail: &str) -> Self {
        Self {
            kind,
            subject: object.subject().to_string(),
            detail: detail.to_owned(),
            owner: None,
        }
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.subject, self.kind.words().0)?;
        if !self.detail.is_empty() {
            write!(f, " ({})", self.detail)?;
        }
        Ok(())
    }
}

fn annotation<'a>(object: &'a Object, name: &str) -> Option<&'a str> {
    object.fields["metadata"]["annotations"][name].as_str()
}

fn protection(object: &Object) -> Option<&'static str> {
    let is_set = |name: &&str| annotation(object, name).is_some_and(|value| value != "false");
    let is_unsafe = matches!(
        annotation(object, SAFE_TO_EVICT),
        Some("false" | "on-completion")
    );
    PROTECTIONS
        .into_iter()
        .find(is_set)
        .or(is_unsafe.then_some(SAFE_TO_EVICT))
}

fn is_of_karpenter(node: &Object) -> bool {
    label(node, "karpenter.sh/nodepool").is_some()
}

/// Returns true for a primary of CloudNativePG with a replica on another node. Its budget never
/// allows an eviction, but the operator promotes the replica once the node is cordoned.
fn switches_over(pod: &Pod<'_>, model: &Model<'_>) -> bool {
    let has_role = |pod: &Pod<'_>, role| label(pod.object, "cnpg.io/instanceRole") == Some(role);
    has_role(pod, "primary")
        && model.pods.iter().any(|other| {
            has_role(other, "replica")
                && other.object.namespace == pod.object.namespace
                && controller_of(other.object) == controller_of(pod.object)
                && other.home.is_some_and(|home| Some(home) != pod.home)
        })
}

/// Returns the nodes that a drain would empty, but that an autoscaler does not begin to drain.
pub(super) fn left_by_autoscaler(model: &Model<'_>, requests: Requests) -> BTreeSet<usize> {
    let (mut found, mut used) = (BTreeSet::new(), vec![[0; 2]; model.nodes.len()]);
    for (pod, home) in model.pods.iter().filter_map(|pod| Some((pod, pod.home?))) {
        for (sum, size) in used[home].iter_mut().zip(pod.size(requests)) {
            *sum += size;
        }
        found.extend(switches_over(pod, model).then_some(home));
    }
    for (position, node) in model.nodes.iter().enumerate() {
        let mut amounts = used[position].iter().zip(&node.allocatable);
        let is_full = amounts.any(|(used, all)| used * 100 >= all * AUTOSCALER_KEEPS_PERCENT);
        found.extend((is_full && !is_of_karpenter(node.object)).then_some(position));
    }
    found
}

/// Returns each node's blockers that do not depend on the other nodes. The second list has the
/// budgets that stop an autoscaler, but not a person who drains the node.
pub(super) fn of_nodes(model: &Model<'_>, objects: &ClusterObjects) -> [Vec<Vec<Blocker>>; 2] {
    let mut switchovers = vec![Vec::new(); model.nodes.len()];
    let own = |node: &Object| {
        protection(node).map(|name| Blocker::of_object(BlockerKind::Annotation, node, name))
    };
    let mut all: Vec<Vec<_>> = model
        .nodes
        .iter()
        .map(|node| own(node.object).into_iter().collect())
        .collect();
    // A budget without a selector covers no pod.
    let budgets = objects
        .of_kind(Kind::PodDisruptionBudget)
        .filter(|budget| budget.fields["spec"]["selector"].is_object());
    let budgets = Selectors::new(budgets.map(|budget| {
        (
            budget.namespace.as_str(),
            &budget.fields["spec"]["selector"],
            budget,
        )
    }));
    let budgets_of =
        |pod: &Object| budgets.matching(&pod.namespace, &pod.fields["metadata"]["labels"]);
    let (mut covered, mut mounts) = (HashMap::<_, u64>::new(), HashMap::<_, usize>::new());
    for pod in objects.of_kind(Kind::Pod).filter(|pod| !pod.has_ended()) {
        for budget in budgets_of(pod) {
            *covered
                .entry((&budget.namespace, &budget.name))
                .or_default() += 1;
        }
        for (claim, _) in claims_of(pod, objects) {
            *mounts.entry((&pod.namespace, claim)).or_default() += 1;
        }
    }
    for (pod, home) in model.pods.iter().filter_map(|pod| Some((pod, pod.home?))) {
        let found = &mut all[home];
        let blocker = |(kind, detail): (BlockerKind, &str)| Blocker {
            detail: detail.to_owned(),
            ..Blocker::of_pod(kind, pod)
        };
        found.extend(protection(pod.object).map(|name| blocker((BlockerKind::Annotation, name))));
        if !pod.moves {
            continue;
        }
        found.extend(
            of_spec(pod, model.nodes[home].object)
                .into_iter()
                .map(blocker),
        );
        let budgets = budgets_of(pod.object);
        found.extend((budgets.len() > 1).then(|| blocker((BlockerKind::SeveralBudgets, ""))));
        for budget in budgets {
            let is_closed = bool_at(&budget.fields, "/isUsedUp")
                || budget.allows_no_eviction(covered[&(&budget.namespace, &budget.name)]);
            if !is_closed {
                continue;
            }
            let closed = match Owner::read(&budget.fields).map(|owner| owner.to_string()) {
                Some(owner) => Blocker {
                    owner: Some(owner.clone()),
                    ..Blocker::of_object(BlockerKind::OperatorBudget, budget, &owner)
                },
                None => Blocker::of_object(BlockerKind::DisruptionBudget, budget, ""),
            };
            if controller_of(budget) == controller_of(pod.object) && switches_over(pod, model) {
                switchovers[home].push(closed);
            } else {
                found.push(closed);
            }
        }
        for (name, volume) in claims_of(pod.object, objects) {
            let claim = objects.get(Kind::PersistentVolumeClaim, &pod.object.namespace, name);
            let modes = claim.map_or(&[][..], |claim| {
                array_at(&claim.fields, "/spec/accessModes")
            });
            let kind = match volume {
                None => BlockerKind::UnknownVolume,
                Some(volume) if volume.fields["spec"]["hostPath"].is_object() => {
                    BlockerKind::BoundVolume
                }
                Some(_)
                    if mounts[&(&pod.object.namespace, name)] > 1
                        && modes.iter().all(|mode| mode == "ReadWriteOnce") =>
                {
                    BlockerKind::SharedVolume
                }
                Some(_) => continue,
            };
            found.push(blocker((kind, name)));
        }
    }
    [all, switchovers]
}

/// Returns the blockers in a pod's specification, each with its detail.
fn of_spec<'a>(pod: &Pod<'a>, node: &Object) -> Vec<(BlockerKind, &'a str)> {
    let (object, spec) = (pod.object, pod.object.pod_spec());
    let is_safe = annotation(object, SAFE_TO_EVICT) == Some("true");
    let is_pinned =
        pod.template.kind != Kind::Pod && str_at(pod.template.pod_spec(), "/nodeName").is_some();
    let has_size = pod.is_measured || pod.size(Requests::Now)[..2] != [0, 0];
    let flags = [
        (
            BlockerKind::NoController,
            controller_of(object).is_none() && !is_safe,
        ),
        (BlockerKind::NodeSelector, is_pinned),
        (
            BlockerKind::Device,
            !array_at(spec, "/resourceClaims").is_empty(),
        ),
        (BlockerKind::UnknownSize, !has_size),
    ];
    let mut found: Vec<_> = flags
        .into_iter()
        .filter_map(|(kind, holds)| holds.then_some((kind, "")))
        .collect();
    // Unlike the Cluster Autoscaler, Karpenter keeps no node for a controller or an `emptyDir`.
    let is_strict = !is_of_karpenter(node);
    let custom = controller_of(object).filter(|(kind, _)| !KNOWN_CONTROLLERS.contains(kind));
    if let Some((kind, _)) = custom.filter(|_| is_strict && !is_safe) {
        found.push((BlockerKind::CustomController, kind));
    }
    let disposable = annotation(object, SAFE_VOLUMES).unwrap_or_default();
    for volume in array_at(spec, "/volumes").iter().filter(|_| !is_safe) {
        let name = str_at(volume, "/name").unwrap_or_default();
        let is_on_disk = volume
            .get("emptyDir")
            .is_some_and(|folder| folder["medium"] != "Memory");
        let is_local = volume.get("hostPath").is_some() || is_on_disk && is_strict;
        if is_local && !disposable.split(',').any(|listed| listed.trim() == name) {
            found.push((BlockerKind::LocalStorage, name));
        }
    }
    found
}
