//! The Prometheus metrics that count requests, and the meaning of their labels. The query API,
//! remote write and OTLP all use this table.

mod ingress;
mod sources;
mod status;
mod table;
mod totals;

pub use ingress::traefik_metric;
pub use sources::RequestSources;
pub use table::request_metrics;
pub use totals::{RequestTotals, SeriesPart};

use crate::config::RequestMetricUnit;
use crate::ids::ServiceId;
use crate::signal::{MetricPoint, MetricValue, Resource, SharedAttributes};
use crate::time::Timestamp;
use ingress::{Ingress, Subject};
use std::borrow::Cow;

/// The attribute that names the Prometheus metric of a point. It keeps the points of different
/// metrics in separate series, so that detection never compares their counts.
pub const SOURCE_ATTRIBUTE: &str = "prometheus.metric";
/// Its value for the requests that a waypoint of Istio has measured for a workload.
pub const WAYPOINT_SOURCE: &str = "istio_request_duration_milliseconds (waypoint)";

/// Its value for the requests that an ingress proxy has measured for a backend.
pub const INGRESS_SOURCE: &str = "ingress";
/// The same if another metric counts those requests.
pub const INGRESS_LATENCY_SOURCE: &str = "ingress (latency)";
/// The attributes of such a point's resource that name the namespace and the pod of the proxy.
pub const PROXY_ATTRIBUTES: [&str; 2] = ["ingress.namespace", "ingress.pod"];
/// The attribute with the index of a rule, if the resource is an HTTPRoute and no Service.
pub const RULE_ATTRIBUTE: &str = "ingress.rule";
/// Begins the names of Envoy's metrics of its listeners.
pub const LISTENER_SOURCE_PREFIX: &str = "envoy_http_downstream_";
/// A counter of all answers of an ingress proxy with the status 404, with or without a route.
pub const NOT_FOUND_METRIC: &str = "ingress.not_found";
/// Marks the resource of a raw sample that was queried, and did not come by remote write.
pub const QUERIED_ATTRIBUTE: &str = "prometheus.queried";
/// Beyla and a Collector export the metrics of other pods, and name those in these labels.
const MEASURED_POD_LABELS: [[&str; 2]; 2] = [
    ["k8s_namespace_name", "k8s_pod_name"],
    ["exported_namespace", "exported_pod"],
];
/// The labels that name a route or a part of it, the best first.
pub const ROUTE_LABELS: [&str; 16] = [
    "http_route",
    "route",
    "path_template",
    "url_rule",
    "uri",
    "handler",
    "view",
    "exported_endpoint",
    "endpoint",
    "path",
    "url",
    "http_target",
    "grpc_service",
    "grpc_method",
    "controller",
    "action",
];

/// The requests that a metric counts.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CountedRequests {
    Served,
    /// A program may serve these beside HTTP requests, and counts them apart.
    ServedGrpc,
    /// With the labels that have the namespace and the name of the callee.
    Sent(&'static str, &'static str),
}

/// A Prometheus metric of requests.
#[derive(Clone, Debug)]
pub struct RequestMetric {
    /// Without `_bucket`, `_count` and `_sum`.
    pub name: String,
    pub unit: RequestMetricUnit,
    pub counts: CountedRequests,
    /// A proxy sees all requests of its pod, also gRPC calls. Its histograms always have buckets.
    pub is_proxy: bool,
    /// Set if an ingress proxy measures its backends.
    ingress: Option<&'static Ingress>,
    /// Of two equally complete metrics of a pod, the one with the lower rank is used.
    pub rank: usize,
    /// A label and the value that it must have.
    pub only: Option<(&'static str, &'static str)>,
    /// Labels, each with a value that marks the requests of probes.
    pub probes: &'static [(&'static str, &'static str)],
    /// A label and beginnings of values that it must not have.
    except: Option<(&'static str, &'static [&'static str])>,
    /// Labels with the namespace and the pod that measured the requests.
    pub sender: (&'static str, &'static str),
    /// If a waypoint measures other workloads: pairs of labels with their namespace and name, of
    /// which the first known one counts.
    subjects: &'static [[&'static str; 2]],
    /// A label that is read before the usual ones, or nothing.
    status_label: Box<str>,
}

/// What the labels of a series say about its requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatusAndCallee {
    pub status: Option<u16>,
    pub route: Option<Box<str>>,
    callee: Option<String>,
    /// Who has served or sent them, unless it is the sender.
    subject: Option<Box<Subject>>,
}

impl RequestMetric {
    /// Creates a metric with which a program counts the requests that it serves.
    #[must_use]
    pub fn new(name: &str, unit: RequestMetricUnit) -> Self {
        Self {
            name: name.to_owned(),
            unit,
            counts: CountedRequests::Served,
            is_proxy: false,
            ingress: None,
            rank: usize::MAX,
            only: None,
            probes: &[],
            except: None,
            sender: ("namespace", "pod"),
            subjects: &[],
            status_label: Box::default(),
        }
    }

    /// Makes this a metric of a proxy.
    #[must_use]
    pub fn of_proxy(self, counts: CountedRequests) -> Self {
        Self {
            counts,
            is_proxy: true,
            ..self
        }
    }

    /// Returns true if an ingress proxy measures its backends with it.
    #[must_use]
    pub const fn is_ingress(&self) -> bool {
        self.ingress.is_some()
    }

    /// Returns true if its series may be about workloads in other namespaces than the sender's.
    #[must_use]
    pub const fn measures_others(&self) -> bool {
        self.is_ingress() || !self.subjects.is_empty()
    }

    /// Returns the namespace and the pod to which a series belongs.
    pub fn pod_of<'a>(
        &self,
        label: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<(&'a str, &'a str)> {
        let label = |name: &str| label(name).filter(|text| !text.is_empty());
        let mut measured = MEASURED_POD_LABELS.into_iter().filter(|_| !self.is_proxy);
        measured
            .find_map(|[namespace, pod]| label(namespace).zip(label(pod)))
            .or_else(|| {
                Some((
                    label(self.sender.0).unwrap_or_default(),
                    label(self.sender.1)?,
                ))
            })
    }

    /// Returns the ends of the names of the series that are read, each with its part. A bucket has
    /// its part in the label `le`.
    #[must_use]
    pub const fn suffixes(&self) -> &'static [(&'static str, Option<SeriesPart>)] {
        match (self.unit, self.is_proxy) {
            (RequestMetricUnit::Requests, _) => &[("", Some(SeriesPart::Count))],
            // The buckets of an ingress can be so wide that only the sum shows a slowdown.
            (_, true) if self.is_ingress() => &[("_bucket", None), ("_sum", Some(SeriesPart::Sum))],
            (_, true) => &[("_bucket", None)],
            (_, false) => &[
                ("_bucket", None),
                ("_count", Some(SeriesPart::Count)),
                ("_sum", Some(SeriesPart::Sum)),
            ],
        }
    }

    /// Returns every label that is read, apart from `le` and [`ROUTE_LABELS`].
    #[must_use]
    pub fn labels(&self) -> Vec<String> {
        let own = [self.sender.0, self.sender.1, &*self.status_label].into_iter();
        let all = own
            .chain(status::HTTP_LABELS)
            .chain(status::GRPC_LABELS)
            .chain(self.subjects.iter().flatten().copied())
            .chain(
                MEASURED_POD_LABELS
                    .into_iter()
                    .flatten()
                    .filter(|_| !self.is_proxy),
            )
            .chain(self.only.map(|(label, _)| label))
            .chain(self.except.map(|(label, _)| label));
        let mut labels: Vec<_> = all
            .filter(|label| !label.is_empty())
            .map(str::to_owned)
            .collect();
        let of_ingress = self.ingress.into_iter().flat_map(Ingress::labels);
        labels.extend(of_ingress.map(str::to_owned));
        if let CountedRequests::Sent(namespace, name) = self.counts {
            for label in [namespace, name] {
                labels.extend([label.to_owned(), format!("exported_{label}")]);
            }
        }
        labels
    }

    /// Returns the route as the labels spell it. Those of a proxy name its own rules instead. At an
    /// ingress, the method keeps writes that fail apart from the many reads that do not.
    pub fn raw_route<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> Option<Cow<'a, str>> {
        if self.is_proxy {
            return label("method")
                .filter(|_| self.is_ingress())
                .map(Cow::Borrowed);
        }
        let (name, text) = ROUTE_LABELS.into_iter().find_map(|name| {
            let text = label(name).filter(|text| !text.is_empty())?;
            // The Prometheus Operator names the scraped port in `endpoint`.
            (name != "endpoint" || text.contains('/')).then_some((name, text))
        })?;
        let rest = match name {
            "grpc_service" => label("grpc_method"),
            "controller" => label("action"),
            _ => None,
        };
        Some(rest.map_or(Cow::Borrowed(text), |rest| format!("{text}/{rest}").into()))
    }

    /// Reads the labels of a series. Returns `None` if its requests are not those of this metric.
    pub fn read_labels<'a>(
        &self,
        label: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<StatusAndCallee> {
        let label = |name: &str| label(name).filter(|text| !text.is_empty());
        let is_excepted = self.except.is_some_and(|(name, beginnings)| {
            label(name).is_some_and(|text| beginnings.iter().any(|one| text.starts_with(one)))
        });
        let mut probes = self.probes.iter();
        if is_excepted
            || probes.any(|(name, text)| label(name) == Some(*text))
            || self
                .only
                .is_some_and(|(name, text)| label(name) != Some(text))
        {
            return None;
        }
        let subject = match self.ingress {
            Some(proxy) => proxy.backend(label),
            None => Subject::in_pairs(self.subjects, label),
        };
        if subject.is_none() && self.measures_others() {
            return None;
        }
        let own_namespace = subject.as_ref().map(|subject| subject.namespace.as_str());
        let own_namespace = own_namespace.or_else(|| label(self.sender.0));
        let callee = if let CountedRequests::Sent(namespace, name) = self.counts {
            // Prometheus adds this prefix if the scraped target has a label of the same name.
            let exported = |name| label(&format!("exported_{name}")).or_else(|| label(name));
            Some(match (exported(namespace), exported(name)?) {
                // Istio writes this for a destination that is no Service.
                (Some("unknown"), _) => return None,
                (Some(of), name) if Some(of) != own_namespace => format!("{of}/{name}"),
                (_, name) => name.to_owned(),
            })
        } else {
            None
        };
        let status = if self.ingress.is_some_and(|proxy| proxy.has_grpc_code(label)) {
            label(&self.status_label).and_then(status::of_proxied_grpc)
        } else {
            status::http_status(label, &self.status_label)
        };
        Some(StatusAndCallee {
            status,
            route: self
                .raw_route(label)
                .map(|raw| crate::route::fold(&raw).into()),
            callee,
            subject: subject.map(Box::new),
        })
    }

    /// Returns the point that an OpenTelemetry SDK would send for these requests.
    #[must_use]
    pub fn point(
        &self,
        mut resource: Resource,
        requests: &StatusAndCallee,
        at: Timestamp,
        value: MetricValue,
    ) -> MetricPoint {
        let name = match self.counts {
            CountedRequests::Served => "http.server.request.duration",
            CountedRequests::ServedGrpc => "rpc.server.duration",
            CountedRequests::Sent(..) => "http.client.request.duration",
        };
        let unit = match self.unit {
            RequestMetricUnit::Milliseconds => "ms",
            RequestMetricUnit::Seconds | RequestMetricUnit::Requests => "s",
        };
        let mut source = self.name.as_str();
        if let Some(Subject {
            namespace,
            name,
            rule,
        }) = requests.subject.as_deref()
        {
            // Each pod of a proxy has its own counters for each name of a workload.
            let pod =
                (resource.pod.as_deref()).or(resource.attributes.value("service.instance.id"));
            let pod = pod.unwrap_or_default();
            let (name, instance) = match rule {
                Some(rule) => (format!("HTTPRoute/{name}"), format!("{pod}/{name}/{rule}")),
                None => (name.clone(), format!("{pod}/{name}")),
            };
            let mut attributes = vec![("service.instance.id", instance)];
            attributes.extend(rule.map(|rule| (RULE_ATTRIBUTE, rule.to_string())));
            source = WAYPOINT_SOURCE;
            if self.is_ingress() {
                let proxy = [resource.service.namespace.clone(), pod.to_owned()];
                attributes.extend(PROXY_ATTRIBUTES.into_iter().zip(proxy));
                source = INGRESS_SOURCE;
            }
            resource = Resource {
                service: ServiceId::new(resource.service.cluster, namespace, &name),
                attributes: attributes
                    .into_iter()
                    .map(|(key, text)| (key.to_owned(), text))
                    .collect(),
                ..Resource::default()
            };
        }
        let status = requests.status.map(|status| status.to_string());
        let pairs = [
            ("http.response.status_code", status.as_deref()),
            ("http.route", requests.route.as_deref()),
            ("peer.service", requests.callee.as_deref()),
            (SOURCE_ATTRIBUTE, Some(source)),
        ];
        let pairs =
            (pairs.iter()).filter_map(|(key, text)| Some((key.as_bytes(), (*text)?.as_bytes())));
        MetricPoint {
            resource,
            name: name.to_owned(),
            unit: unit.to_owned(),
            attributes: SharedAttributes::from_sorted(&pairs.collect::<Vec<_>>())
                .expect("the keys ascend"),
            at,
            value,
        }
    }
}
