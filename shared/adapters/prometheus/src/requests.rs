//! Queries the metrics of requests, and converts the results to points.
//!
//! A query sums on the server, to one series per pod, status, route, callee and bucket. The label
//! `le` also marks the series of counts and sums. A sum over pods would fall when one ends.

use super::answer::Series;
use super::intervals::Track;
use super::measures::{MetricQuery, MetricQueryKind, copy_labels};
use super::routes::Routes;
use picket_core::action::Digest;
use picket_core::config::{OwnRequestMetric, RequestMetricUnit};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::request_metrics::{
    RequestMetric, SOURCE_ATTRIBUTE, SeriesPart, request_metrics, traefik_metric,
};
use picket_core::signal::{MetricValue, Resource, SharedAttributes};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

const REPLICA_LABELS: [&str; 3] = ["prometheus_replica", "__replica__", "replica"];
/// Keeps apart the paths that fold into one route. Their sum would fall when one of them expires,
/// which looks like a restart.
const PATH_ATTRIBUTE: &str = "prometheus.path";
const SUM_MARKS: [(SeriesPart, &str); 2] = [(SeriesPart::Count, "count"), (SeriesPart::Sum, "sum")];

pub(super) fn request_queries(own: &[OwnRequestMetric]) -> Vec<MetricQuery> {
    let known = request_metrics(own).into_iter();
    let known = known.map(|metric| {
        (
            sum_of_series(&metric, &Routes::default(), metric.suffixes()),
            Some(metric.sender),
            metric,
        )
    });
    let traefik = traefik_metric();
    let all = known.chain([(traefik_query(&traefik), None, traefik)]).map(
        |(query, shard_labels, metric)| MetricQuery {
            shard_labels,
            source: match metric.unit {
                RequestMetricUnit::Requests => metric.name.clone(),
                _ => format!("{}_count", metric.name),
            },
            kind: MetricQueryKind::Requests(metric),
            query,
        },
    );
    all.collect()
}

/// Returns a histogram's query in two parts: its counts and sums, and its buckets.
pub(super) fn counts_and_buckets_queries(
    metric: &RequestMetric,
    routes: &Routes,
) -> Option<[String; 2]> {
    let counts = [
        ("_count", Some(SeriesPart::Count)),
        ("_sum", Some(SeriesPart::Sum)),
    ];
    (metric.unit != RequestMetricUnit::Requests).then(|| {
        [
            sum_of_series(metric, routes, &counts),
            sum_of_series(metric, routes, &[("_bucket", None)]),
        ]
    })
}

/// The servers of a pair stay apart, because `request_tracks` merges them at far less cost.
pub(super) fn sum_of_series(
    metric: &RequestMetric,
    routes: &Routes,
    suffixes: &[(&str, Option<SeriesPart>)],
) -> String {
    let (name, labels) = (&metric.name, metric.labels().join(", "));
    let only = (metric.only).map(|(label, text)| format!(r#"{label}="{text}""#));
    let sums = suffixes.iter().map(|(suffix, part)| {
        let selections = routes.selections(metric).into_iter();
        let sums = selections.map(|(mut matchers, of_routes)| {
            matchers.extend(only.clone());
            let probes = metric.probes.iter();
            matchers.extend(probes.map(|(label, text)| format!(r#"{label}!="{text}""#)));
            let more = [of_routes, &REPLICA_LABELS[..]].concat().join(", ");
            let matchers = matchers.join(", ");
            format!("sum by ({labels}, le, {more}) ($<{name}{suffix}{{{matchers}}}$>)")
        });
        let sum = Vec::from_iter(sums).join(" or ");
        match SUM_MARKS.iter().find(|(marked, _)| Some(*marked) == *part) {
            Some((_, mark)) => format!(r#"label_replace({sum}, "le", "{mark}", "", "")"#),
            None => sum,
        }
    });
    sums.collect::<Vec<_>>().join(" or ")
}

/// Traefik names an Ingress backend `NAMESPACE-SERVICE-PORT@kubernetes`, and the names may contain
/// dashes themselves. The query matches this against the known Services and drops ambiguous
/// matches. The port may be a two-word name such as `http-web`.
///
/// An `IngressRoute` uses the same form only for routes with several Services. Other routes end
/// with a hash. An `HTTPRoute` has it until Traefik 3.6, and ends with `-svc-NAMESPACE-SERVICE-INDEX`
/// from 3.7. The provider for those who leave ingress-nginx puts the Ingress before the Service.
fn traefik_query(metric: &RequestMetric) -> String {
    // The duration of a stream is no latency.
    let part = |suffix: &str| {
        format!(
            r#"sum by (namespace, pod, code, method, protocol, service, exported_service, le) (max without (prometheus_replica) ({}{suffix}{{protocol!~"websocket|sse", pod!=""}}))"#,
            metric.name
        )
    };
    let calls = format!(
        r#"{} or label_replace({}, "le", "sum", "", "")"#,
        part("_bucket"),
        part("_sum")
    );
    let names = [
        ("peer", "service"),
        ("peer", "exported_service"),
        ("peer_namespace", "namespace"),
        ("peer_namespace", "exported_namespace"),
    ];
    let of_ingress = [("peer", "service_name"), names[2], names[3]];
    let services = format!(
        r#"max by (route, peer, peer_namespace) (label_join({}, "route", "-", "peer_namespace", "peer") or label_join({}, "route", "-", "peer_namespace", "ingress", "peer"))"#,
        copy_labels("kube_service_info{}", &names),
        copy_labels("kube_ingress_path{}", &of_ingress)
    );
    let services = format!("({services} and on (route) (count by (route) ({services}) == 1))");
    let routed = |port: &str| {
        let routed = ["service", "exported_service"].iter().fold(calls.clone(), |query, label| {
            let ends = format!("{port}@kubernetes(?:gateway|ingressnginx)?|[0-9]+@kubernetescrd");
            format!(r#"label_replace({query}, "route", "$1", "{label}", "(?:httproute-.+?-[0-9a-f]+-svc-)?(.+)-(?:{ends})")"#)
        });
        format!("{routed} * on (route) group_left (peer, peer_namespace) {services}")
    };
    format!(
        "sum by (namespace, pod, peer, peer_namespace, code, method, protocol, le) ({} or on \
         (namespace, pod, code, method, protocol, service, exported_service, le) {})",
        routed("[^-]+"),
        routed("[^-]+-[^-]+")
    )
}

/// Converts the result of the query for `metric`.
pub(super) fn request_tracks(
    cluster: &ClusterName,
    metric: &RequestMetric,
    routes: &Routes,
    series: Vec<Series>,
) -> Vec<Track> {
    // Two servers may write one bound in different ways, such as `1` and `1.0`.
    let mut distinct: BTreeMap<_, BTreeMap<_, Vec<(Timestamp, f64)>>> = BTreeMap::new();
    for Series { mut labels, points } in series {
        let le = labels.remove("le").unwrap_or_default();
        let marked = SUM_MARKS.iter().find(|(_, mark)| *mark == le);
        let Some(part) = marked.map_or_else(|| SeriesPart::bucket(&le), |(part, _)| Some(*part))
        else {
            continue;
        };
        labels.retain(|name, _| !REPLICA_LABELS.contains(&name.as_str()));
        let samples = distinct.entry(labels).or_default().entry(part).or_default();
        if samples.is_empty() {
            *samples = points;
        } else {
            samples.extend(points);
            samples.retain(|(_, value)| value.is_finite());
            samples.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)));
            samples.dedup_by_key(|(at, _)| *at);
        }
    }
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (labels, parts) in distinct {
        let label = |name: &str| labels.get(name).map(String::as_str);
        let Some(((namespace, pod), requests)) =
            metric.pod_of(label).zip(metric.read_labels(label))
        else {
            continue;
        };
        let path = metric
            .raw_route(label)
            .filter(|raw| Some(&**raw) != requests.route.as_deref());
        let path = path.map(|raw| Digest::of(raw.as_bytes()).0[..16].to_owned());
        let parts = parts
            .into_iter()
            .map(|(part, samples)| (Some(part), samples.into_iter()));
        let key = (namespace.to_owned(), pod.to_owned(), requests, path);
        groups.entry(key).or_default().extend(parts);
    }
    let mut tracks = Vec::new();
    for ((namespace, pod, requests, path), parts) in groups {
        let resource = Resource {
            service: ServiceId::new(cluster.clone(), namespace.as_str(), ""),
            pod: Some(pod),
            ..Resource::default()
        };
        let placeholder = MetricValue::Gauge { value: 0.0 };
        let mut template = metric.point(resource, &requests, Timestamp(0), placeholder);
        if !metric.is_proxy {
            let source = routes.source(metric, &namespace);
            let mut pairs = BTreeMap::from_iter(template.attributes.pairs());
            pairs.insert(SOURCE_ATTRIBUTE, source.as_str());
            pairs.extend(path.as_deref().map(|path| (PATH_ATTRIBUTE, path)));
            let pairs =
                Vec::from_iter(pairs.into_iter().map(|(k, v)| (k.as_bytes(), v.as_bytes())));
            template.attributes = SharedAttributes::from_sorted(&pairs).expect("the keys ascend");
        }
        tracks.push(Track { template, parts });
    }
    tracks
}
