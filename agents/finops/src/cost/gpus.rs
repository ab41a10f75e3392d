//! Counts the cards of a node. A device plugin advertises a card as several units if pods share it,
//! by time slicing, MPS or MIG.

use super::nodes::label;
use picket_core::quantity::parse_json_field;
use picket_inventory::Object;
use serde_json::Value;

const NVIDIA: &str = "nvidia.com/gpu";
/// The labels in which provisioners state the cards of the instance type.
const CARD_LABELS: [&str; 3] = [
    "karpenter.k8s.aws/instance-gpu-count",
    "eks.amazonaws.com/instance-gpu-count",
    "karpenter.azure.com/sku-gpu-count",
];
/// Sums of sevenths are not exact.
const ROUNDING_ERROR: f64 = 1e-6;

/// A node's cards, and the part of a card that each unit of a resource stands for.
pub(super) struct Gpus<'a> {
    node: &'a Object,
    pub cards: f64,
    /// Spreads the cards over all units, because partitions may leave a part of a card unused.
    scale: f64,
}

impl<'a> Gpus<'a> {
    pub fn of(node: &'a Object) -> Self {
        let mut gpus = Self {
            node,
            cards: 0.0,
            scale: 1.0,
        };
        let status = &node.fields["status"];
        let advertised = gpus
            .cards_in(&status["capacity"])
            .max(gpus.cards_in(&status["allocatable"]));
        let of_provisioner = CARD_LABELS.iter().find_map(|key| gpus.number(key));
        // If all cards have the same partitions, this label counts the partitions.
        let of_discovery = gpus
            .number("nvidia.com/gpu.count")
            .filter(|_| gpus.uniform_profile().is_none());
        gpus.cards = of_provisioner
            .or(of_discovery)
            .unwrap_or_else(|| (advertised - ROUNDING_ERROR).max(0.0).ceil());
        if advertised > 0.0 {
            gpus.scale = gpus.cards / advertised;
        }
        gpus
    }

    /// Returns the cards that a list of resources takes, such as a container's requests.
    pub fn cards_in(&self, list: &Value) -> f64 {
        let resources = list.as_object().into_iter().flatten();
        let cards = resources.filter_map(|(name, units)| {
            Some(self.part_of_card(name)? * parse_json_field(units)?.max(0.0))
        });
        cards.fold(0.0, |sum, cards| sum + cards) * self.scale
    }

    /// Returns `None` for a resource that is no GPU.
    fn part_of_card(&self, resource: &str) -> Option<f64> {
        let device = resource.strip_suffix(".shared").unwrap_or(resource);
        let part = match device.strip_prefix("nvidia.com/mig-") {
            Some(profile) => slices_of(profile)? / self.slices_per_card(),
            None if device == NVIDIA => 1.0 / self.uniform_partitions().unwrap_or(1.0),
            None if device == "amd.com/gpu" => 1.0,
            None => return None,
        };
        let capacity = &self.node.fields["status"]["capacity"];
        let renamed = parse_json_field(&capacity[format!("{device}.shared")]);
        let renamed = renamed.filter(|units| *units > 0.0);
        // Beside a renamed resource, the plain one stands for the devices that are not shared.
        if renamed.is_some() && resource == device {
            return Some(part);
        }
        let replicas = self
            .number(&format!("{device}.replicas"))
            .or_else(|| self.number("cloud.google.com/gke-max-shared-clients-per-gpu"))
            .or(renamed);
        Some(part / replicas.unwrap_or(1.0))
    }

    /// Returns the MIG profile, such as `1g.5gb`, that the node advertises as `nvidia.com/gpu`.
    fn uniform_profile(&self) -> Option<&'a str> {
        let of_product = self
            .product()
            .split_once("-MIG-")
            .map(|(_, profile)| profile);
        of_product.or_else(|| label(self.node, "cloud.google.com/gke-gpu-partition-size"))
    }

    /// Returns how often that profile fits into a card, by its slices and by its memory.
    fn uniform_partitions(&self) -> Option<f64> {
        let profile = self.uniform_profile()?;
        let by_slices = self.slices_per_card() / slices_of(profile)?;
        let by_memory = number_before(self.product(), "GB")
            .zip(number_before(profile, "gb"))
            .map_or(by_slices, |(card, partition)| card / partition);
        Some(by_slices.min(by_memory).floor().max(1.0))
    }

    fn slices_per_card(&self) -> f64 {
        let mut words = self.product().split('-');
        if words.any(|word| ["A30", "RTX"].contains(&word)) {
            4.0
        } else {
            7.0
        }
    }

    fn product(&self) -> &'a str {
        label(self.node, "nvidia.com/gpu.product").unwrap_or_default()
    }

    fn number(&self, key: &str) -> Option<f64> {
        let number: u16 = label(self.node, key)?.parse().ok()?;
        (number > 0).then(|| number.into())
    }
}

/// Returns the compute slices of a profile such as `3g.20gb`, or `1c.3g.20gb` for a third of that.
fn slices_of(profile: &str) -> Option<f64> {
    number_before(profile, "c").or_else(|| number_before(profile, "g"))
}

fn number_before(name: &str, unit: &str) -> Option<f64> {
    let mut words = name.split(['-', '.', '+']);
    let number: u16 = words.find_map(|word| word.strip_suffix(unit)?.parse().ok())?;
    (number > 0).then(|| number.into())
}
