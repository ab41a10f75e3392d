//! Finds the price of each node: in the bill, in the price sheet, or from the default prices.

use super::bill::{Bill, ResourceSpend, resource_key};
use super::gpus::Gpus;
use super::money::{Currency, PLACES, split};
use super::sheet::PriceSheet;
use crate::price::{HOURS_PER_MONTH, Monthly, PriceBasis, Prices, default_price};
use picket_core::quantity::parse_json_field;
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ClusterObjects, Kind, Object, pluralise};
use rust_decimal::Decimal;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SPOT_LABELS: [(&str, &str); 7] = [
    ("karpenter.sh/capacity-type", "spot"),
    ("eks.amazonaws.com/capacityType", "spot"),
    ("node.kubernetes.io/lifecycle", "spot"),
    ("cloud.google.com/gke-spot", "true"),
    ("cloud.google.com/gke-preemptible", "true"),
    ("kubernetes.azure.com/scalesetpriority", "spot"),
    ("kubernetes.azure.com/priority", "spot"),
];
const MONTH_MS: i64 = HOURS_PER_MONTH as i64 * HOUR_MS;

/// The capacity of a node, or the part of it that a pod takes.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub struct NodeSize {
    pub cores: f64,
    pub bytes: f64,
    /// Physical cards.
    pub gpus: f64,
}

impl NodeSize {
    /// Returns the capacity, because the share that the system reserves is paid for too.
    #[must_use]
    pub fn of(node: &Object) -> Self {
        let status = &node.fields["status"];
        Self {
            gpus: Gpus::of(node).cards,
            ..Self::read(&status["capacity"]).max(Self::read(&status["allocatable"]))
        }
    }

    /// Returns the size for which Fargate bills a pod. It states that as `0.25vCPU 0.5GB`.
    pub(super) fn provisioned(pod: &Object) -> Option<Self> {
        let size = str_at(&pod.fields, "/metadata/annotations/CapacityProvisioned")?;
        let (cores, gib) = size.strip_suffix("GB")?.split_once("vCPU ")?;
        Some(Self::read(
            &json!({"cpu": cores, "memory": format!("{gib}Gi")}),
        ))
    }

    /// Reads the CPU and memory in a list of resources, such as a container's requests.
    pub(super) fn read(list: &Value) -> Self {
        let amount = |name: &str| parse_json_field(&list[name]).unwrap_or(0.0).max(0.0);
        Self {
            cores: amount("cpu"),
            bytes: amount("memory"),
            gpus: 0.0,
        }
    }

    pub(super) const fn max(self, other: Self) -> Self {
        Self {
            cores: self.cores.max(other.cores),
            bytes: self.bytes.max(other.bytes),
            gpus: self.gpus.max(other.gpus),
        }
    }

    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            cores: self.cores + other.cores,
            bytes: self.bytes + other.bytes,
            gpus: self.gpus + other.gpus,
        }
    }
}

/// Returns true for a node that only stands for its pods, each of which has its own bill.
pub(super) fn is_billed_by_pod(node: &Object) -> bool {
    let mut taints = array_at(&node.fields, "/spec/taints").iter();
    // Autopilot bills a node with a GPU as a whole.
    let is_autopilot =
        node.name.starts_with("gk3-") && label(node, "cloud.google.com/gke-accelerator").is_none();
    is_autopilot
        || label(node, "type") == Some("virtual-kubelet")
        || label(node, "eks.amazonaws.com/compute-type") == Some("fargate")
        || taints.any(|taint| taint["key"] == "virtual-kubelet.io/provider")
}

/// Returns the nodes that cost money whether they run pods or not.
pub(crate) fn machines(cluster: &ClusterObjects) -> impl Iterator<Item = &Object> {
    cluster
        .of_kind(Kind::Node)
        .filter(|node| !is_billed_by_pod(node))
}

/// The files that the user has given. The bill goes before the sheet.
#[derive(Clone, Debug, Default)]
pub struct PriceSources {
    pub sheet: Option<PriceSheet>,
    pub bill: Option<Bill>,
    /// What was left out of the files.
    pub notes: Vec<String>,
}

impl PriceSources {
    /// Returns the mean prices of those nodes of a cluster that the bill knows, or else the sheet.
    /// If neither knows one, they are the defaults.
    #[must_use]
    pub fn prices(&self, cluster: &ClusterObjects) -> Prices {
        let nodes: Vec<&Object> = machines(cluster).collect();
        let of_bill = self.bill.as_ref().and_then(|bill| {
            let monthly = bill.split_among(&nodes, |resource| {
                let (from, until) = resource.period?;
                let for_a_month = resource.usage.checked_mul(Decimal::from(MONTH_MS))?;
                for_a_month.checked_div(Decimal::from(until.since_ms(from)))
            });
            Some(Prices {
                billed_day: bill.latest_whole_day(&nodes),
                ..mean_prices(&nodes, &monthly, bill.currency?, PriceBasis::Bill)?
            })
        });
        let of_sheet = || {
            let sheet = self.sheet.as_ref()?;
            let monthly: Vec<_> = nodes.iter().map(|node| sheet.monthly(node)).collect();
            mean_prices(&nodes, &monthly, sheet.currency, PriceBasis::Sheet)
        };
        of_bill.or_else(of_sheet).unwrap_or_default()
    }
}

fn mean_prices(
    nodes: &[&Object],
    monthly: &[Option<Decimal>],
    currency: Currency,
    basis: PriceBasis,
) -> Option<Prices> {
    let (mut paid, mut by_default) = (Decimal::ZERO, Decimal::ZERO);
    for (node, price) in nodes.iter().zip(monthly) {
        if let Some(price) = price {
            paid = paid.checked_add(*price)?;
            by_default += default_price(&NodeSize::of(node));
        }
    }
    Some(Prices {
        currency,
        basis,
        scale: paid.max(Decimal::ZERO).checked_div(by_default)?,
        billed_day: None,
    })
}

impl PriceSheet {
    pub(super) fn monthly(&self, node: &Object) -> Option<Decimal> {
        let region = label(node, "topology.kubernetes.io/region").unwrap_or_default();
        Some(self.hourly(instance_type(node)?, region)? * Decimal::from(HOURS_PER_MONTH))
    }
}

impl Bill {
    /// Returns an amount for each node that the bill has. Nodes that are billed as one resource
    /// share its amount by their size.
    pub(super) fn split_among(
        &self,
        nodes: &[&Object],
        amount_of: impl Fn(&ResourceSpend) -> Option<Decimal>,
    ) -> Vec<Option<Decimal>> {
        let nodes = nodes
            .iter()
            .map(|node| (resource_key_of(node), NodeSize::of(node)));
        self.split_by_key(&Vec::from_iter(nodes), amount_of)
    }

    pub(super) fn split_by_key(
        &self,
        nodes: &[(Option<String>, NodeSize)],
        amount_of: impl Fn(&ResourceSpend) -> Option<Decimal>,
    ) -> Vec<Option<Decimal>> {
        let mut sharing = BTreeMap::<&String, Vec<usize>>::new();
        for (place, (key, _)) in nodes.iter().enumerate() {
            if let Some(key) = key {
                sharing.entry(key).or_default().push(place);
            }
        }
        let mut amounts = vec![None; nodes.len()];
        for (key, places) in sharing {
            let resource = self.resources.get(key).filter(|spend| spend.is_billed);
            if let Some(amount) = resource.and_then(&amount_of) {
                let size = |place: &usize| default_price(&nodes[*place].1);
                let sizes: Vec<_> = places.iter().map(size).collect();
                let parts = split(amount.round_dp(PLACES), &sizes);
                for (place, part) in places.into_iter().zip(parts) {
                    amounts[place] = Some(part);
                }
            }
        }
        amounts
    }

    /// See [`Prices::billed_day`].
    fn latest_whole_day(&self, nodes: &[&Object]) -> Option<(Timestamp, Monthly)> {
        let day = self.last_day()? - 1;
        let start = Timestamp(day * DAY_MS);
        let costs = self.split_among(nodes, |resource| {
            let (from, until) = resource.period?;
            let is_whole = from <= start && until >= start.plus_ms(DAY_MS);
            resource.days.get(&day).copied().filter(|_| is_whole)
        });
        let cost = costs.into_iter().sum::<Option<Decimal>>()?;
        let monthly = Monthly {
            amount: cost * Decimal::from(HOURS_PER_MONTH) / Decimal::from(DAY_MS / HOUR_MS),
            currency: self.currency?,
            basis: PriceBasis::Bill,
        };
        Some((start, monthly))
    }
}

/// Only a bill knows what a spot node costs.
pub fn note_on_spot_nodes<'a>(
    nodes: impl Iterator<Item = &'a Object>,
    basis: PriceBasis,
) -> Option<String> {
    let is_spot = |node: &&Object| {
        let mut labels = SPOT_LABELS.iter();
        labels
            .any(|(key, value)| label(node, key).is_some_and(|own| own.eq_ignore_ascii_case(value)))
    };
    let count = nodes.filter(is_spot).count();
    (count > 0 && basis != PriceBasis::Bill).then(|| {
        format!(
            "on-demand prices overstate the cost of {}; --bill gives the real one",
            pluralise(count, "spot node")
        )
    })
}

pub(super) fn resource_key_of(node: &Object) -> Option<String> {
    let key = resource_key(str_at(&node.fields, "/spec/providerID")?);
    (!key.is_empty()).then_some(key)
}

pub(super) fn instance_type(node: &Object) -> Option<&str> {
    label(node, "node.kubernetes.io/instance-type")
        .or_else(|| label(node, "beta.kubernetes.io/instance-type"))
}

pub(crate) fn label<'a>(object: &'a Object, key: &str) -> Option<&'a str> {
    object.fields["metadata"]["labels"][key].as_str()
}
