//! A Prometheus sample with its labels.

use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, MetricValue, Resource};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Label with the name of the series. Only Prometheus samples have it.
const METRIC_NAME_LABEL: &str = "__name__";
/// Labels that distinguish the two Prometheus servers of a pair.
pub(super) const REPLICA_LABELS: [&str; 2] = ["prometheus_replica", "__replica__"];

#[derive(Copy, Clone, Debug)]
pub(super) struct Sample<'a> {
    pub name: &'a str,
    pub value: f64,
    pub at: Timestamp,
    labels: &'a BTreeMap<String, String>,
    point: &'a MetricPoint,
}

impl<'a> Sample<'a> {
    /// Returns `None` if the point is not a Prometheus sample.
    pub fn from_point(point: &'a MetricPoint) -> Option<Self> {
        let name = point.attributes.get(METRIC_NAME_LABEL)?;
        let MetricValue::Gauge { value } = point.value else {
            return None;
        };
        Some(Self {
            name,
            value,
            at: point.at,
            labels: &point.attributes,
            point,
        })
    }

    /// Returns the value of a label, or `None` if it is missing or empty.
    pub fn label(&self, name: &str) -> Option<&'a str> {
        self.labels
            .get(name)
            .map(String::as_str)
            .filter(|text| !text.is_empty())
    }

    /// Returns a label that describes the observed object, not the exporter. If Prometheus sets a
    /// label of the same name for the exporter, it adds the prefix `exported_` to that of the
    /// object.
    pub fn object_label(&self, name: &str) -> Option<&'a str> {
        self.label(&format!("exported_{name}"))
            .or_else(|| self.label(name))
    }

    /// Returns a hash that identifies the series. It covers all labels except `except` and those of
    /// the scraping server.
    pub fn series_hash(&self, except: &str) -> u64 {
        let labels = self
            .labels
            .iter()
            .filter(|(name, _)| *name != except && !REPLICA_LABELS.contains(&name.as_str()));
        fnv1a_hash(labels.flat_map(|(name, value)| [name.as_str(), value.as_str()]))
    }

    /// Returns the resource of a pod or a namespace, without a service name.
    pub fn resource(&self, namespace: &str, pod: Option<&str>) -> Resource {
        let service = ServiceId {
            namespace: namespace.replace('/', "_"),
            name: String::new(),
            ..self.point.resource.service.clone()
        };
        Resource {
            service,
            pod: pod.map(str::to_owned),
            ..Resource::default()
        }
    }

    /// Returns a gauge of `resource` with the time of this sample.
    pub fn gauge(&self, resource: Resource, name: &str, unit: &str, value: f64) -> MetricPoint {
        MetricPoint {
            resource,
            name: name.to_owned(),
            unit: unit.to_owned(),
            attributes: BTreeMap::new(),
            at: self.at,
            value: MetricValue::Gauge { value },
        }
    }
}

/// Returns the FNV-1a hash of the texts, with a separator after each. The hash is the same in every
/// process.
pub(super) fn fnv1a_hash<'a>(texts: impl Iterator<Item = &'a str>) -> u64 {
    let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
