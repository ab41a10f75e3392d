//! Converts query results to the signals that a collector would send.

use super::answer::Series;
use super::intervals::Track;
use super::measures::{MetricQuery, MetricQueryKind};
use super::reader::MetricReader;
use super::requests::request_tracks;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::request_metrics::QUERIED_ATTRIBUTE;
use picket_core::signal::{MetricPoint, MetricValue, Resource};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Maps labels to resource attributes.
const RESOURCE_ATTRIBUTES: [(&str, &str); 4] = [
    ("container", "k8s.container.name"),
    ("deployment", "k8s.deployment.name"),
    (
        "last_terminated_reason",
        "k8s.container.status.last_terminated_reason",
    ),
    ("waiting_reason", "k8s.container.status.waiting_reason"),
];

pub(super) struct PointConverter<'a> {
    pub cluster: &'a ClusterName,
}

impl PointConverter<'_> {
    /// Reads the labels in the result of a query.
    pub fn tracks(&self, reader: &MetricReader, series: Vec<Series>) -> Vec<Track> {
        let measure = &reader.measure;
        if let MetricQueryKind::Requests(metric) = &measure.kind {
            return request_tracks(self.cluster, metric, &reader.routes, series);
        }
        let tracks = series.into_iter().filter_map(|Series { labels, points }| {
            let template = match measure.kind {
                MetricQueryKind::Gauge(name, unit) => self.point_template(name, unit, &labels)?,
                _ => self.sample_template(measure, labels),
            };
            let parts = vec![(None, points.into_iter())];
            Some(Track { template, parts })
        });
        tracks.collect()
    }

    /// Produces the same points as the gateway does for remote write, with a mark.
    fn sample_template(
        &self,
        measure: &MetricQuery,
        mut labels: BTreeMap<String, String>,
    ) -> MetricPoint {
        let namespace = labels
            .get("exported_namespace")
            .or_else(|| labels.get("namespace"))
            .cloned()
            .unwrap_or_default();
        labels.insert("__name__".to_owned(), measure.source.clone());
        let service = ServiceId {
            cluster: self.cluster.clone(),
            namespace,
            name: String::new(),
        };
        MetricPoint {
            resource: Resource {
                service,
                attributes: [(QUERIED_ATTRIBUTE.to_owned(), "true".to_owned())]
                    .into_iter()
                    .collect(),
                ..Resource::default()
            },
            name: measure.source.clone(),
            unit: String::new(),
            attributes: labels.into(),
            at: Timestamp(0),
            value: MetricValue::Gauge { value: 0.0 },
        }
    }

    /// Returns a point with a placeholder time and value, or `None` if the labels name neither a
    /// workload nor a pod.
    fn point_template(
        &self,
        name: &str,
        unit: &str,
        labels: &BTreeMap<String, String>,
    ) -> Option<MetricPoint> {
        let label = |name: &str| labels.get(name).filter(|text| !text.is_empty()).cloned();
        // Prometheus adds this prefix to a label of the measured object if the exporter has a label
        // with the same name.
        let exported = |name: &str| label(&format!("exported_{name}")).or_else(|| label(name));
        let namespace = exported("namespace").unwrap_or_default();
        let claim = label("persistentvolumeclaim")
            .map(|claim| ("k8s.persistentvolumeclaim.name".to_owned(), claim));
        let of_sender = RESOURCE_ATTRIBUTES
            .iter()
            .filter_map(|(from, to)| Some(((*to).to_owned(), exported(from)?)))
            .collect();
        let service = ServiceId {
            cluster: self.cluster.clone(),
            namespace,
            name: label("deployment").unwrap_or_default(),
        };
        let resource = Resource {
            service,
            pod: exported("pod"),
            node: label("node"),
            version: None,
            attributes: of_sender,
        };
        if resource.service.name.is_empty() && resource.pod.is_none() {
            return None;
        }
        Some(MetricPoint {
            resource,
            name: name.to_owned(),
            unit: unit.to_owned(),
            attributes: claim.into_iter().collect(),
            at: Timestamp(0),
            value: MetricValue::Gauge { value: 0.0 },
        })
    }
}
