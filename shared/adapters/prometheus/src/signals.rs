//! Converts query results to the signals that a collector would send.

use super::answer::Series;
use super::histogram::from_cumulative_buckets;
use super::measures::{MetricQuery, MetricQueryKind};
use super::request_sources::RequestMetricSources;
use picket_core::ids::{ClusterName, ServiceId};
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
    pub sources: &'a mut RequestMetricSources,
}

impl PointConverter<'_> {
    /// Converts the result of a query to metric points. Skips values that are not finite.
    pub fn convert_series(
        &mut self,
        measure: &MetricQuery,
        series: Vec<Series>,
    ) -> Vec<MetricPoint> {
        match measure.kind {
            MetricQueryKind::Gauge => series
                .into_iter()
                .flat_map(|one| self.convert_gauges(measure, &one))
                .collect(),
            MetricQueryKind::Histogram => self.convert_histograms(measure, series),
            MetricQueryKind::Sample => series
                .into_iter()
                .flat_map(|one| self.convert_samples(measure, one))
                .collect(),
        }
    }

    /// Produces the same points as the gateway does for remote write.
    fn convert_samples(&self, measure: &MetricQuery, series: Series) -> Vec<MetricPoint> {
        let Series { mut labels, points } = series;
        let namespace = labels
            .get("exported_namespace")
            .or_else(|| labels.get("namespace"))
            .cloned()
            .unwrap_or_default();
        labels.insert("__name__".to_owned(), measure.source.to_owned());
        let service = ServiceId {
            cluster: self.cluster.clone(),
            namespace,
            name: String::new(),
        };
        let template = MetricPoint {
            resource: Resource {
                service,
                ..Resource::default()
            },
            name: measure.name.to_owned(),
            unit: String::new(),
            attributes: labels.into(),
            at: Timestamp(0),
            value: MetricValue::Gauge { value: 0.0 },
        };
        let finite = points.into_iter().filter(|(_, value)| value.is_finite());
        finite
            .map(|(at, value)| MetricPoint {
                at,
                value: MetricValue::Gauge { value },
                ..template.clone()
            })
            .collect()
    }

    fn convert_gauges(&self, measure: &MetricQuery, series: &Series) -> Vec<MetricPoint> {
        let Some(template) = self.point_template(measure, &series.labels) else {
            return Vec::new();
        };
        let finite = series.points.iter().filter(|(_, value)| value.is_finite());
        finite
            .map(|(at, value)| MetricPoint {
                at: *at,
                value: MetricValue::Gauge { value: *value },
                ..template.clone()
            })
            .collect()
    }

    fn convert_histograms(
        &mut self,
        measure: &MetricQuery,
        series: Vec<Series>,
    ) -> Vec<MetricPoint> {
        type BucketsByTime = BTreeMap<Timestamp, Vec<(f64, f64)>>;
        let mut by_sender: BTreeMap<Vec<(String, String)>, BucketsByTime> = BTreeMap::new();
        for Series { mut labels, points } in series {
            let Some(bound) = labels.remove("le").and_then(|le| le.parse::<f64>().ok()) else {
                continue;
            };
            let buckets = by_sender.entry(labels.into_iter().collect()).or_default();
            for (at, count) in points {
                buckets.entry(at).or_default().push((bound, count));
            }
        }
        let mut all = Vec::new();
        for (labels, buckets) in by_sender {
            let Some(template) = self.point_template(measure, &labels.into_iter().collect()) else {
                continue;
            };
            let (namespace, pod) = (
                template.resource.service.namespace.clone(),
                template.resource.pod.clone().unwrap_or_default(),
            );
            for (at, buckets) in buckets {
                let Some(value) = from_cumulative_buckets(buckets) else {
                    continue;
                };
                if self
                    .sources
                    .select(measure.source, &namespace, &pod, measure.name, at)
                {
                    all.push(MetricPoint {
                        at,
                        value,
                        ..template.clone()
                    });
                }
            }
        }
        all
    }

    /// Returns a point with a placeholder time and value, or `None` if the labels name neither a
    /// workload nor a pod.
    fn point_template(
        &self,
        measure: &MetricQuery,
        labels: &BTreeMap<String, String>,
    ) -> Option<MetricPoint> {
        let label = |name: &str| labels.get(name).filter(|text| !text.is_empty()).cloned();
        // Prometheus adds this prefix to a label of the measured object if the exporter has a label
        // with the same name.
        let exported = |name: &str| label(&format!("exported_{name}")).or_else(|| label(name));
        let namespace = exported("namespace").unwrap_or_default();
        let mut attributes = BTreeMap::new();
        let mut insert = |name: &str, value: Option<String>| {
            attributes.extend(value.map(|value| (name.to_owned(), value)))
        };
        insert(
            "k8s.persistentvolumeclaim.name",
            label("persistentvolumeclaim"),
        );
        insert(
            "http.response.status_code",
            label("class").map(|class| class + "00"),
        );
        let peer = label("peer").map(|peer| match label("peer_namespace") {
            Some(other) if other != namespace => format!("{other}/{peer}"),
            _ => peer,
        });
        insert("peer.service", peer);
        // Histograms from different Prometheus metrics have different buckets. This attribute keeps
        // them in separate series, so that detection never compares their counts.
        insert(
            "prometheus.metric",
            (measure.kind == MetricQueryKind::Histogram).then(|| measure.source.to_owned()),
        );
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
            name: measure.name.to_owned(),
            unit: measure.unit.to_owned(),
            attributes: attributes.into(),
            at: Timestamp(0),
            value: MetricValue::Gauge { value: 0.0 },
        })
    }
}
