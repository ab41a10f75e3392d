//! A Prometheus sample with its labels.

use super::ways::Way;
use picket_core::ids::ServiceId;
use picket_core::keys::key_of;
use picket_core::request_metrics::QUERIED_ATTRIBUTE;
use picket_core::signal::{MetricPoint, MetricValue, Resource, SharedAttributes};
use picket_core::time::Timestamp;

/// Label with the name of the series. Only Prometheus samples have it.
const METRIC_NAME_LABEL: &str = "__name__";
/// Labels that distinguish the two Prometheus servers of a pair.
pub(super) const REPLICA_LABELS: [&str; 2] = ["prometheus_replica", "__replica__"];

#[derive(Copy, Clone, Debug)]
pub(super) struct Sample<'a> {
    pub name: &'a str,
    pub value: f64,
    pub at: Timestamp,
    labels: &'a SharedAttributes,
    point: &'a MetricPoint,
}

impl<'a> Sample<'a> {
    /// Returns `None` if the point is not a Prometheus sample.
    pub fn from_point(point: &'a MetricPoint) -> Option<Self> {
        let MetricValue::Gauge { value } = point.value else {
            return None;
        };
        let name = point.attributes.value(METRIC_NAME_LABEL)?;
        Some(Self {
            name,
            value,
            at: point.at,
            labels: &point.attributes,
            point,
        })
    }

    /// Returns a key that is the same only for samples with the same labels.
    pub fn key(&self) -> u64 {
        key_of((&self.point.resource.service.cluster, self.labels.packed()))
    }

    pub fn way(&self) -> Way {
        if self
            .point
            .resource
            .attributes
            .value(QUERIED_ATTRIBUTE)
            .is_some()
        {
            Way::Query
        } else {
            Way::RemoteWrite
        }
    }

    /// Returns the value of a label, or `None` if it is missing or empty.
    pub fn label(&self, name: &str) -> Option<&'a str> {
        self.labels.value(name).filter(|text| !text.is_empty())
    }

    /// Returns a label that describes the observed object, not the exporter. If Prometheus sets a
    /// label of the same name for the exporter, it adds the prefix `exported_` to that of the
    /// object.
    pub fn object_label(&self, name: &str) -> Option<&'a str> {
        let exported = self.labels.pairs().find_map(|(label, text)| {
            (label.strip_prefix("exported_") == Some(name) && !text.is_empty()).then_some(text)
        });
        exported.or_else(|| self.label(name))
    }

    /// Returns a hash that identifies the series. It covers all labels except `except` and those of
    /// the scraping server.
    pub fn series_hash(&self, except: &str) -> u64 {
        let labels = self.labels.pairs();
        labels
            .filter(|(name, _)| *name != except && !REPLICA_LABELS.contains(name))
            .fold(0, |hash, label| key_of((hash, label)))
    }

    /// Returns the labels without `except`, the name and those of the scraping server.
    pub fn labels_except(&self, except: &[&str]) -> SharedAttributes {
        let kept = self.labels.pairs().filter(|(name, _)| {
            *name != METRIC_NAME_LABEL && !except.contains(name) && !REPLICA_LABELS.contains(name)
        });
        kept.map(|(name, text)| (name.to_owned(), text.to_owned()))
            .collect()
    }

    /// Returns the resource of a pod or a namespace, without a service name.
    pub fn resource(&self, namespace: &str, pod: Option<&str>) -> Resource {
        let service = ServiceId {
            namespace: namespace.replace('/', "_"),
            name: String::new(),
            cluster: self.point.resource.service.cluster.clone(),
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
            attributes: SharedAttributes::default(),
            at: self.at,
            value: MetricValue::Gauge { value },
        }
    }
}

/// Packs attributes, whose keys must ascend, and leaves out those without a value.
pub(super) fn packed_attributes(pairs: &[(&str, Option<&str>)]) -> SharedAttributes {
    let present = pairs
        .iter()
        .filter_map(|(key, value)| Some((key.as_bytes(), (*value)?.as_bytes())));
    SharedAttributes::from_sorted(&present.collect::<Vec<_>>()).expect("the keys ascend")
}
