//! Divides the cost of each node among its pods, by the method of OpenCost's specification. A pod
//! pays for what it requests or uses, whichever is more, and the rest of the node is idle.

use super::bill::{Bill, resource_key};
use super::gpus::Gpus;
use super::money::{Currency, PLACES, split};
use super::nodes::{
    NodeSize, PriceSources, instance_type, is_billed_by_pod, label, machines, note_on_spot_nodes,
};
use crate::price::{PriceBasis, decimal, default_parts, default_price};
use picket_agent_runtime::workloads_and;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ClusterObjects, ContainerRole, Kind, Object, ProblemSubject, pluralise};
use rust_decimal::Decimal;
use std::collections::BTreeMap;

/// The kinds that [`allocate`] reads. It needs nodes and pods; the others name the groups.
pub const KINDS: &[Kind] = workloads_and!(Kind::Node, Kind::Namespace);

// No object can have these names.
const IDLE: &str = "(idle)";
const NO_LABEL: &str = "(no label)";
const OTHER_CHARGES: &str = "(other charges)";

const MIB: f64 = (1u64 << 20) as f64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grouping {
    Cluster,
    Namespace,
    Workload,
    Label(String),
}

/// Cores and bytes of memory, by namespace, pod and container.
pub type ContainerUse = BTreeMap<[String; 3], NodeSize>;

#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    pub name: String,
    pub objects: ClusterObjects,
    /// A container that is missing pays for its requests.
    pub used: ContainerUse,
    pub replaced: Vec<ReplacedNode>,
}

/// A node that ran in the period of the bill, with its mean size and requests in that period.
#[derive(Clone, Debug, Default)]
pub struct ReplacedNode {
    pub provider_id: String,
    pub capacity: NodeSize,
    pub requests: Vec<(ProblemSubject, NodeSize)>,
}

/// The cost of the bill's period, or of a month if there is no bill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CostReport {
    pub currency: Currency,
    pub basis: PriceBasis,
    /// The sum of all groups.
    pub total: Decimal,
    /// What the nodes cost: `allocated` plus `idle`.
    pub nodes: Decimal,
    pub allocated: Decimal,
    pub idle: Decimal,
    /// The dearest first, then idle capacity and the charges for other things than nodes.
    pub groups: Vec<(String, Decimal)>,
    /// What the figures leave out or assume.
    pub notes: Vec<String>,
}

impl CostReport {
    /// Returns the sums of a bill by the provider's services.
    #[must_use]
    pub fn by_service(bill: &Bill) -> Self {
        let services = bill.services.iter();
        let groups = services.map(|(name, service)| (name.clone(), service.total));
        Self {
            total: bill.total,
            groups: dearest_first(groups.collect()),
            ..Self::new(bill.currency.unwrap_or(Currency::USD), PriceBasis::Bill)
        }
    }

    const fn new(currency: Currency, basis: PriceBasis) -> Self {
        Self {
            currency,
            basis,
            total: Decimal::ZERO,
            nodes: Decimal::ZERO,
            allocated: Decimal::ZERO,
            idle: Decimal::ZERO,
            groups: Vec::new(),
            notes: Vec::new(),
        }
    }
}

/// Allocates the cost of the clusters' nodes.
///
/// # Errors
/// Says why if the result would mix currencies.
pub fn allocate(
    clusters: &[ClusterState],
    sources: &PriceSources,
    by: &Grouping,
) -> Result<CostReport, String> {
    let nodes = clusters
        .iter()
        .flat_map(|cluster| machines(&cluster.objects));
    let (mut report, costs) = node_costs(&nodes.collect::<Vec<_>>(), sources)?;
    report.nodes = costs.iter().sum();
    let (mut costs, mut groups) = (costs.into_iter(), BTreeMap::<String, Decimal>::new());
    for cluster in clusters {
        let mut pods_on = BTreeMap::<&str, Vec<&Object>>::new();
        for pod in cluster.objects.of_kind(Kind::Pod) {
            if let Some(node) = str_at(&pod.fields, "/spec/nodeName").filter(|_| !pod.has_ended()) {
                pods_on.entry(node).or_default().push(pod);
            }
        }
        for (node, cost) in machines(&cluster.objects).zip(costs.by_ref()) {
            let pods = pods_on.remove(node.name.as_str()).unwrap_or_default();
            let gpus = Gpus::of(node);
            let sizes: Vec<_> = pods
                .iter()
                .map(|pod| taken(pod, &gpus, &cluster.used))
                .collect();
            let shares = share_node(cost, &NodeSize::of(node), &sizes);
            report.idle += shares[pods.len()];
            for (pod, share) in pods.into_iter().zip(shares) {
                let workload = cluster.objects.workload_of(pod).subject();
                let group = group_of(&workload, Some(pod), cluster, by, clusters.len() > 1);
                *groups.entry(group).or_default() += share;
                report.allocated += share;
            }
        }
        let on_other_nodes = pods_on.into_iter().filter_map(|(node, pods)| {
            let node = cluster.objects.get(Kind::Node, "", node)?;
            Some(pods.into_iter().map(move |pod| (node, pod)))
        });
        let prices = sources.prices(&cluster.objects);
        // A bill has such pods under ids that no object shows.
        let has_price = report.basis != PriceBasis::Bill && prices.currency == report.currency;
        for (node, pod) in on_other_nodes.flatten().filter(|_| has_price) {
            let size = NodeSize::provisioned(pod)
                .unwrap_or_else(|| taken(pod, &Gpus::of(node), &ContainerUse::new()));
            let cost = prices.node(&size).amount.round_dp(PLACES);
            let workload = cluster.objects.workload_of(pod).subject();
            let group = group_of(&workload, Some(pod), cluster, by, clusters.len() > 1);
            *groups.entry(group).or_default() += cost;
            report.allocated += cost;
            report.nodes += cost;
        }
        let count = cluster
            .objects
            .of_kind(Kind::Node)
            .filter(|node| is_billed_by_pod(node))
            .count();
        if count > 0 {
            let pods = if has_price {
                "have the prices of other nodes"
            } else {
                "count for no namespace"
            };
            report.notes.push(format!(
                "no idle cost is counted for {} billed by the pod; such pods {pods}",
                pluralise(count, "node")
            ));
        }
    }
    let replaced = || {
        clusters
            .iter()
            .flat_map(|cluster| cluster.replaced.iter().map(move |node| (cluster, node)))
    };
    let keys = replaced().map(|(_, node)| (Some(resource_key(&node.provider_id)), node.capacity));
    let costs = (sources.bill.iter()).flat_map(|bill| {
        bill.split_by_key(&Vec::from_iter(keys.clone()), |spend| Some(spend.total))
    });
    let mut count = 0;
    for ((cluster, node), cost) in replaced()
        .zip(costs)
        .filter_map(|(node, cost)| Some((node, cost?)))
    {
        let sizes: Vec<_> = node.requests.iter().map(|(_, size)| *size).collect();
        let shares = share_node(cost, &node.capacity, &sizes);
        report.nodes += cost;
        report.idle += shares[sizes.len()];
        for ((workload, _), share) in node.requests.iter().zip(shares) {
            *groups
                .entry(group_of(workload, None, cluster, by, clusters.len() > 1))
                .or_default() += share;
            report.allocated += share;
        }
        count += 1;
    }
    if count > 0 {
        let nodes = pluralise(count, "replaced node");
        report.notes.push(format!(
            "the cost of {nodes} is divided by the requests that Prometheus has recorded"
        ));
    }
    report.groups = dearest_first(groups.into_iter().collect());
    report.groups.push((IDLE.to_owned(), report.idle));
    report.total = report.nodes;
    if let Some(bill) = sources.bill.as_ref().filter(|b| b.total != report.nodes) {
        let other = bill.total - report.nodes;
        report.groups.push((OTHER_CHARGES.to_owned(), other));
        report.total = bill.total;
    }
    Ok(report)
}

fn dearest_first(mut groups: Vec<(String, Decimal)>) -> Vec<(String, Decimal)> {
    groups.sort_by_key(|(_, cost)| std::cmp::Reverse(*cost));
    groups
}

/// Returns the start of a report, and the cost of each node.
fn node_costs(
    nodes: &[&Object],
    sources: &PriceSources,
) -> Result<(CostReport, Vec<Decimal>), String> {
    let (mut report, known) = match (&sources.bill, &sources.sheet) {
        (Some(bill), _) => (
            CostReport::new(bill.currency.unwrap_or(Currency::USD), PriceBasis::Bill),
            bill.split_among(nodes, |resource| Some(resource.total)),
        ),
        (None, Some(sheet)) => (
            CostReport::new(sheet.currency, PriceBasis::Sheet),
            nodes.iter().map(|node| sheet.monthly(node)).collect(),
        ),
        (None, None) => (
            CostReport::new(Currency::USD, PriceBasis::Default),
            vec![None; nodes.len()],
        ),
    };
    report
        .notes
        .extend(note_on_spot_nodes(nodes.iter().copied(), report.basis));
    let all = || nodes.iter().zip(&known);
    let missing: Vec<_> = all().filter(|(_, cost)| cost.is_none()).collect();
    if let Some((first, _)) = missing.first() {
        let some = format!(
            "{}, such as {}",
            pluralise(missing.len(), "node"),
            first.name
        );
        let kind = instance_type(first).unwrap_or("no instance type");
        match report.basis {
            PriceBasis::Default => {}
            PriceBasis::Bill => report.notes.push(format!(
                "the bill has no ResourceId for the providerID of {some}; they cost nothing here"
            )),
            PriceBasis::Sheet if report.currency == Currency::USD => report.notes.push(format!(
                "the price sheet lacks {some} ({kind}); they count at default prices"
            )),
            PriceBasis::Sheet => {
                return Err(format!(
                    "the price sheet is in {} and lacks {some} ({kind}); add the missing types, \
                     because the default prices are in USD",
                    report.currency
                ));
            }
        }
    }
    let costs = all().map(|(node, cost)| match cost {
        Some(cost) => *cost,
        None if report.basis == PriceBasis::Bill => Decimal::ZERO,
        None => default_price(&NodeSize::of(node)).round_dp(PLACES),
    });
    let costs = costs.collect();
    Ok((report, costs))
}

/// Returns the share of each pod, and last the idle share. Pods that take more than the node has
/// share its whole cost, so that idle cost is never negative.
fn share_node(cost: Decimal, node: &NodeSize, pods: &[NodeSize]) -> Vec<Decimal> {
    let amounts = |size: &NodeSize| [size.cores, size.bytes / MIB, size.gpus].map(decimal);
    let (capacity, pods) = (amounts(node), Vec::from_iter(pods.iter().map(amounts)));
    let mut shares = vec![Decimal::ZERO; pods.len() + 1];
    let parts = split(cost, &default_parts(node));
    for (resource, (part, capacity)) in parts.into_iter().zip(capacity).enumerate() {
        let mut weights: Vec<Decimal> = pods.iter().map(|pod| pod[resource]).collect();
        let free = capacity - weights.iter().sum::<Decimal>();
        weights.push(free.max(Decimal::ZERO));
        for (share, more) in shares.iter_mut().zip(split(part, &weights)) {
            *share += more;
        }
    }
    shares
}

/// Returns what the scheduler reserves for a pod, or what its containers use if that is more.
fn taken(pod: &Object, gpus: &Gpus<'_>, used: &ContainerUse) -> NodeSize {
    let use_of = |container: &str| {
        let key = [pod.namespace.as_str(), pod.name.as_str(), container];
        used.get(&key.map(str::to_owned)).copied()
    };
    let statuses = ["/status/containerStatuses", "/status/initContainerStatuses"];
    let (mut running, mut starting) = (NodeSize::default(), NodeSize::default());
    for container in pod.containers() {
        let requests = &container.fields["resources"]["requests"];
        let mut size = NodeSize {
            gpus: gpus.cards_in(requests),
            ..NodeSize::read(requests)
        };
        // During a resize, the node reserves the larger of the old and the new request.
        let mut all = statuses.iter().flat_map(|list| array_at(&pod.fields, list));
        if let Some(status) = all.find(|status| status["name"] == container.name) {
            size = size.max(NodeSize::read(&status["resources"]["requests"]));
        }
        if container.role == ContainerRole::Init {
            starting = starting.max(running.plus(size));
        } else {
            running = running.plus(size.max(use_of(container.name).unwrap_or_default()));
        }
    }
    // With Docker as the runtime, cAdvisor reports only whole pods.
    if pod
        .containers()
        .all(|container| use_of(container.name).is_none())
    {
        running = running.max(use_of("").unwrap_or_default());
    }
    let spec = pod.pod_spec();
    let whole_pod = NodeSize::read(&spec["resources"]["requests"]);
    let reserved = running.max(starting).max(whole_pod);
    reserved.plus(NodeSize::read(&spec["overhead"]))
}

fn group_of(
    workload: &ProblemSubject,
    pod: Option<&Object>,
    cluster: &ClusterState,
    by: &Grouping,
    has_others: bool,
) -> String {
    match by {
        Grouping::Cluster => cluster.name.clone(),
        Grouping::Namespace => workload.namespace.clone(),
        Grouping::Workload if has_others => format!("{}/{workload}", cluster.name),
        Grouping::Workload => workload.to_string(),
        Grouping::Label(key) => {
            let objects = &cluster.objects;
            let own = Kind::from_name(&workload.kind)
                .and_then(|kind| objects.get(kind, &workload.namespace, &workload.name));
            // A pod that is gone had the labels of its template.
            let of_pod = pod
                .or(own)
                .and_then(|one| one.pod()["metadata"]["labels"][key].as_str());
            let others =
                own.into_iter()
                    .chain(objects.get(Kind::Namespace, "", &workload.namespace));
            let mut values = of_pod
                .into_iter()
                .chain(others.filter_map(|object| label(object, key)));
            values
                .find(|value| !value.is_empty())
                .unwrap_or(NO_LABEL)
                .to_owned()
        }
    }
}
