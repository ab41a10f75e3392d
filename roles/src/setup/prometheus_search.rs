//! Finds the Prometheus of a cluster by the labels and names that common installations give its
//! Service.

use crate::setup::prometheus::PrometheusConnection;
use futures::StreamExt as _;
use picket_core::ports::PortResult;
use picket_kubernetes::{ApiObjects, Kind, ServiceAddress, VersionedStore};
use picket_prometheus::Prometheus;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout for the whole search. After it, the components start without a Prometheus.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for one Service, so that a silent one does not use up the time of the search.
const PROBE_TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum number of Services that the search queries at the same time.
const CONCURRENT_PROBES_MAX: usize = 64;
/// Labels that the Prometheus Operator, the Helm charts and kube-prometheus set.
const SERVICE_LABELS: [(&str, &str); 4] = [
    ("operated-prometheus", "true"),
    ("app", "kube-prometheus-stack-prometheus"),
    ("app.kubernetes.io/name", "prometheus"),
    ("app", "prometheus"),
];
/// Names that the same installations use, for Services without these labels.
const SERVICE_NAMES: [&str; 4] = [
    "prometheus-operated",
    "prometheus-k8s",
    "prometheus-server",
    "prometheus",
];
/// Other servers with the same API, which come after a Prometheus: their `app.kubernetes.io/name`,
/// their `app.kubernetes.io/component` if it matters, and the path of the API.
const OTHER_SERVERS: [(&str, &str, &str); 9] = [
    ("vmsingle", "", ""),
    ("victoria-metrics-single", "", ""),
    ("vmselect", "", "/select/0/prometheus"),
    (
        "victoria-metrics-cluster",
        "vmselect",
        "/select/0/prometheus",
    ),
    ("thanos-query", "", ""),
    ("thanos", "query", ""),
    ("mimir", "gateway", "/prometheus"),
    ("mimir", "nginx", "/prometheus"),
    ("mimir", "query-frontend", "/prometheus"),
];
/// Names of the Service port, the most specific first.
const SERVICE_PORT_NAMES: [&str; 5] = ["web", "http-web", "http", "prometheus", "http-metrics"];
/// A PromQL query that shows whether the server scrapes any target, and whether it scrapes
/// kube-state-metrics.
const PROBE_QUERY: &str = r#"count by (__name__) ({__name__=~"up|kube_node_info"})"#;

/// The result of searching a cluster for a Prometheus server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchResult {
    /// The URL of the server, if one was found.
    pub url: Option<String>,
    /// A message for the user: the result, and how to turn the server off or name another one.
    pub message: String,
}

/// Searches for a server that answers. Returns a `SearchResult` without a URL if the search fails.
pub async fn find(objects: ApiObjects, namespaces: &[String]) -> SearchResult {
    let connect = |at: &ServiceAddress| {
        let objects = Box::new(objects.clone());
        Ok(PrometheusConnection::Service(objects, at.clone()))
    };
    match search(&objects, namespaces, connect).await {
        Ok(at) => at.as_ref().map(search_result_for).unwrap_or_default(),
        Err(why) => SearchResult {
            url: None,
            message: format!("{why}; name a server with --prometheus URL."),
        },
    }
}

/// Returns the best Service that answers over a connection from `connect`.
///
/// # Errors
/// Says why if the search times out, if it finds only servers that cannot be read, or if servers
/// in several namespaces qualify.
pub async fn search(
    objects: &ApiObjects,
    namespaces: &[String],
    connect: impl Fn(&ServiceAddress) -> PortResult<PrometheusConnection>,
) -> Result<Option<ServiceAddress>, String> {
    let seconds = SEARCH_TIMEOUT.as_secs();
    let found = probe_candidates(objects, namespaces, connect);
    let found = tokio::time::timeout(SEARCH_TIMEOUT, found).await;
    found.map_err(|_| format!("The search for a Prometheus timed out after {seconds} s"))?
}

async fn probe_candidates(
    objects: &ApiObjects,
    namespaces: &[String],
    connect: impl Fn(&ServiceAddress) -> PortResult<PrometheusConnection>,
) -> Result<Option<ServiceAddress>, String> {
    let mut services = Vec::new();
    let everywhere: Vec<Option<&str>> = if namespaces.is_empty() {
        vec![None]
    } else {
        namespaces
            .iter()
            .map(|namespace| Some(namespace.as_str()))
            .collect()
    };
    for namespace in everywhere {
        // If the credentials do not allow listing Services, the search finds none.
        services.extend(
            objects
                .list(Kind::Service, namespace)
                .await
                .unwrap_or_default(),
        );
    }
    let mut probes = Vec::new();
    for at in candidate_services(&services) {
        let connection = connect(&at).map_err(|error| error.to_string())?;
        probes.push(probe(at, connection));
    }
    let probes = futures::stream::iter(probes).buffer_unordered(CONCURRENT_PROBES_MAX);
    let mut answers: Vec<_> = probes.collect().await;
    let ranking = candidate_services(&services);
    answers.sort_by_key(|(at, _)| ranking.iter().position(|ranked| ranked == at));
    let refused = answers
        .iter()
        .find_map(|(at, answer)| Some((at, answer.as_ref().err()?)));
    match (choose(&answers)?, refused) {
        (None, _) if services.iter().any(is_openshift_querier) => Err(
            "OpenShift's monitoring needs TLS and a token with the role cluster-monitoring-view. Use the \
             address of thanos-querier, with prometheus_token_file and prometheus_ca_file (for `picket \
             savings`: --prometheus-token-file and --prometheus-ca-file)"
                .to_owned(),
        ),
        (None, Some((at, error))) => {
            let tenant = match at.to_string().ends_with("/prometheus") && !at.to_string().contains("/select/") {
                true => ". If it has tenants, name one with prometheus_headers (for `picket savings`: --prometheus-header 'X-Scope-OrgID: TENANT')",
                false => "",
            };
            Err(format!("{at} looks like a Prometheus server but cannot be read ({error}){tenant}"))
        }
        (found, _) => Ok(found),
    }
}

/// What a server scrapes, from the least to the most.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Coverage {
    Nothing,
    Targets,
    ClusterState,
}

/// A Service, and what it scrapes or why it cannot be read.
type Probed = (ServiceAddress, Result<Coverage, String>);

async fn probe(at: ServiceAddress, connection: PrometheusConnection) -> Probed {
    let server = Prometheus::new(connection);
    let query = server.query_instant(PROBE_QUERY, None);
    let coverage = match tokio::time::timeout(PROBE_TIMEOUT, query).await {
        Ok(Ok(found)) => {
            let names = found.iter().map(|series| series.labels.get("__name__"));
            let levels = names.map(|name| match name {
                Some(name) if name == "kube_node_info" => Coverage::ClusterState,
                _ => Coverage::Targets,
            });
            Ok(levels.max().unwrap_or(Coverage::Nothing))
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {} s", PROBE_TIMEOUT.as_secs())),
    };
    (at, coverage)
}

/// Returns the first of the servers that scrape the most. Any team can run one, so there is no
/// choice between namespaces.
fn choose(answers: &[Probed]) -> Result<Option<ServiceAddress>, String> {
    let levels = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let Some(best) = levels.max().filter(|best| **best > Coverage::Nothing) else {
        return Ok(None);
    };
    let with_level = |(_, answer): &&Probed| answer.as_ref() == Ok(best);
    // While the cluster's own server is down, a team's must not take its place.
    let may_be_better = |(_, answer): &&Probed| answer.is_err() && *best < Coverage::ClusterState;
    let rivals = answers
        .iter()
        .filter(with_level)
        .chain(answers.iter().filter(may_be_better));
    let rivals = Vec::from_iter(rivals.map(|(at, _)| at));
    if BTreeSet::from_iter(rivals.iter().map(|at| at.namespace())).len() > 1 {
        let names = Vec::from_iter(rivals.iter().map(ToString::to_string));
        return Err(format!(
            "Several namespaces have a Prometheus, so Picket uses none until you name yours in \
             prometheus_url (with Helm: cluster.prometheusUrl): {}",
            names.join(", ")
        ));
    }
    Ok(rivals.first().map(|at| (*at).clone()))
}

fn is_openshift_querier(service: &Value) -> bool {
    service["metadata"]["namespace"] == "openshift-monitoring"
        && service["metadata"]["name"] == "thanos-querier"
}

/// Returns the service's place in [`OTHER_SERVERS`].
fn other_server(service: &Value) -> Option<usize> {
    let label = |name: &str| service["metadata"]["labels"][name].as_str();
    let parts = [label("app.kubernetes.io/component"), label("app")];
    OTHER_SERVERS.iter().position(|(name, part, _)| {
        label("app.kubernetes.io/name") == Some(name)
            && (part.is_empty() || parts.contains(&Some(part)))
    })
}

fn search_result_for(at: &ServiceAddress) -> SearchResult {
    let message = format!(
        "Metrics come from the Prometheus at {at}, through the API server (disable this with \
         --prometheus off)"
    );
    SearchResult {
        url: Some(at.to_string()),
        message,
    }
}

/// Returns the Services that may be a Prometheus, the most likely first. Excludes `ExternalName`
/// Services, which point to other hosts.
fn candidate_services(services: &[Value]) -> Vec<ServiceAddress> {
    let mut ranked: Vec<_> = services
        .iter()
        .filter_map(|service| Some((rank_service(service)?, service_address(service)?)))
        .collect();
    ranked.sort_by_key(|(rank, at)| (*rank, at.to_string()));
    ranked.into_iter().map(|(_, at)| at).collect()
}

fn rank_service(service: &Value) -> Option<usize> {
    let label = |name: &str| service["metadata"]["labels"][name].as_str();
    if let Some(place) = other_server(service).filter(|_| service["spec"]["type"] != "ExternalName")
    {
        return Some(SERVICE_LABELS.len() + SERVICE_NAMES.len() + place);
    }
    // Charts put their name on all components that they install, so the component label must match
    // too.
    let is_server =
        |part: Option<&str>| part.is_none_or(|part| matches!(part, "server" | "prometheus"));
    if service["spec"]["type"] == "ExternalName"
        || !is_server(label("app.kubernetes.io/component"))
        || !is_server(label("component"))
    {
        return None;
    }
    let by_label = SERVICE_LABELS
        .iter()
        .position(|(name, value)| label(name) == Some(value));
    let name = service["metadata"]["name"].as_str()?;
    by_label.or_else(|| {
        SERVICE_NAMES
            .iter()
            .position(|known| *known == name)
            .map(|place| SERVICE_LABELS.len() + place)
    })
}

fn service_address(service: &Value) -> Option<ServiceAddress> {
    let ports = service["spec"]["ports"].as_array()?;
    let named = SERVICE_PORT_NAMES
        .iter()
        .find_map(|name| ports.iter().find(|port| port["name"] == *name));
    let port = named
        .or_else(|| ports.iter().find(|port| port["port"] == 9090))
        .or_else(|| ports.first())?;
    let text = |field: &str| service["metadata"][field].as_str();
    ServiceAddress::new(
        text("namespace")?,
        text("name")?,
        &port["port"].as_u64()?.to_string(),
        other_server(service).map_or("", |place| OTHER_SERVERS[place].2),
    )
    .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::extract::Path;
    use axum::routing::get;
    use picket_kubernetes::client_from_router;
    use serde_json::json;

    fn sample_service(name: &str, labels: &Value, ports: &Value) -> Value {
        json!({"metadata": {"namespace": "monitoring", "name": name, "labels": labels}, "spec": {"ports": ports}})
    }

    fn sample_services() -> Vec<Value> {
        let web =
            json!([{"name": "reloader-web", "port": 8080}, {"name": "http-web", "port": 9090}]);
        let mut outside = sample_service("prometheus", &json!({}), &json!([{"port": 9090}]));
        outside["spec"]["type"] = json!("ExternalName");
        vec![
            sample_service("cart", &json!({"app": "cart"}), &json!([{"port": 80}])),
            sample_service("prometheus-server", &json!({}), &json!([{"port": 80}])),
            sample_service(
                "stack-prometheus",
                &json!({"app": "kube-prometheus-stack-prometheus"}),
                &web,
            ),
            sample_service(
                "prometheus-operated",
                &json!({"operated-prometheus": "true"}),
                &json!([{"name": "web", "port": 9090}]),
            ),
            sample_service(
                "prometheus-pushgateway",
                &json!({"app.kubernetes.io/name": "prometheus", "app.kubernetes.io/component": "pushgateway"}),
                &json!([{"port": 9091}]),
            ),
            outside,
        ]
    }

    #[test]
    fn selects_services_by_label_or_name() {
        let found: Vec<_> = candidate_services(&sample_services())
            .iter()
            .map(ToString::to_string)
            .collect();
        let expected = [
            "prometheus-operated:9090",
            "stack-prometheus:9090",
            "prometheus-server:80",
        ];
        assert_eq!(
            found,
            expected.map(|service| format!("kubernetes://monitoring/{service}"))
        );
        assert_eq!(
            candidate_services(&sample_services())[0].url_in_cluster(),
            "http://prometheus-operated.monitoring.svc:9090"
        );
    }

    #[test]
    fn selects_the_query_api_of_other_servers() {
        let service = |name, component, port: u16| {
            let labels =
                json!({"app.kubernetes.io/name": name, "app.kubernetes.io/component": component});
            sample_service(
                &format!("{name}-{component}"),
                &labels,
                &json!([{"name": "grpc", "port": 1}, {"name": "http", "port": port}]),
            )
        };
        let services = [
            service("mimir", "ingester", 8080),
            service("mimir", "gateway", 80),
            service("thanos", "query", 9090),
            service("vmselect", "monitoring", 8481),
        ];
        let found: Vec<_> = candidate_services(&services)
            .iter()
            .map(ToString::to_string)
            .collect();
        let expected = [
            "vmselect-monitoring:8481/select/0/prometheus",
            "thanos-query:9090",
            "mimir-gateway:80/prometheus",
        ];
        assert_eq!(
            found,
            expected.map(|service| format!("kubernetes://monitoring/{service}"))
        );
    }

    /// Runs the search in a cluster where `answer` returns the series names for each Service.
    /// `None` means that the Service is unavailable.
    async fn search_with_mock_responses(answer: fn(&str) -> Option<&'static str>) -> SearchResult {
        let list = async || {
            axum::Json(json!({"metadata": {"resourceVersion": "1"}, "items": sample_services()}))
        };
        let answer_of = move |service: &str| match answer(service) {
            None => (
                axum::http::StatusCode::SERVICE_UNAVAILABLE,
                axum::Json(json!({"kind": "Status", "message": "no endpoints available"})),
            ),
            Some(names) => {
                let series = names
                    .split_whitespace()
                    .map(|name| json!({"metric": {"__name__": name}, "value": [1, "1"]}));
                (
                    axum::http::StatusCode::OK,
                    axum::Json(
                        json!({"status": "success", "data": {"result": series.collect::<Vec<_>>()}}),
                    ),
                )
            }
        };
        let query = move |Path(service): Path<String>| std::future::ready(answer_of(&service));
        let router = Router::new().route("/api/v1/services", get(list)).route(
            "/api/v1/namespaces/monitoring/services/{service}/proxy/api/v1/query",
            get(query),
        );
        find(ApiObjects::new(client_from_router(router, "t"), 5_000), &[]).await
    }

    #[tokio::test]
    async fn prefers_server_with_kube_state_metrics() {
        let found = search_with_mock_responses(|service| {
            Some(if service.starts_with("stack") {
                "up kube_node_info"
            } else {
                "up"
            })
        })
        .await;
        assert_eq!(
            found.url.as_deref(),
            Some("kubernetes://monitoring/stack-prometheus:9090")
        );
        assert!(
            found.message.contains("--prometheus off"),
            "{}",
            found.message
        );
        let only_targets = search_with_mock_responses(|service| {
            service.starts_with("prometheus-server").then_some("up")
        })
        .await;
        assert_eq!(
            only_targets.url.as_deref(),
            Some("kubernetes://monitoring/prometheus-server:80")
        );
    }

    #[tokio::test]
    async fn finds_nothing_if_no_server_answers() {
        let away = search_with_mock_responses(|_| None).await;
        assert!(
            away.url.is_none() && away.message.contains("no endpoints available"),
            "{}",
            away.message
        );
        assert_eq!(
            search_with_mock_responses(|_| Some("")).await,
            SearchResult::default()
        );
    }

    /// Searches five teams' servers and that of `monitoring`. `series` gets the namespace.
    async fn search_among_teams(series: fn(&str) -> &'static str) -> SearchResult {
        let services = ["ads", "blog", "cart", "data", "edge", "monitoring"].map(|namespace| {
            json!({"metadata": {"namespace": namespace, "name": "prometheus"},
                "spec": {"ports": [{"port": 9090}]}})
        });
        let list = axum::Json(json!({"metadata": {"resourceVersion": "1"}, "items": services}));
        let query = move |Path(namespace): Path<String>| {
            let result = json!([{"metric": {"__name__": series(&namespace)}, "value": [1, "1"]}]);
            let answer = json!({"status": "success", "data": {"result": result}});
            std::future::ready(axum::Json(answer))
        };
        let router = Router::new().route("/api/v1/services", get(list)).route(
            "/api/v1/namespaces/{namespace}/services/prometheus:9090/proxy/api/v1/query",
            get(query),
        );
        find(ApiObjects::new(client_from_router(router, "t"), 5_000), &[]).await
    }

    #[tokio::test]
    async fn tries_every_server_and_chooses_none_of_several_namespaces() {
        let found = search_among_teams(|namespace| match namespace {
            "monitoring" => "kube_node_info",
            _ => "up",
        });
        assert_eq!(
            found.await.url.as_deref(),
            Some("kubernetes://monitoring/prometheus:9090")
        );
        for found in [
            search_among_teams(|_| "kube_node_info").await,
            search_among_teams(|_| "up").await,
        ] {
            assert_eq!(found.url, None);
            assert!(found.message.contains("monitoring/"), "{}", found.message);
        }
    }
}
