//! Reads the Prometheus of a cluster, either at a URL or through the cluster's API server. Also
//! writes the configuration with which a Prometheus sends its samples to Picket.

use crate::setup::wiring;
use picket_core::config::{Cluster, OwnQueueMetric, OwnRequestMetric};
use picket_core::ports::{PortError, PortResult};
use picket_detection::exporters::supported_series_names;
use picket_kubernetes::{ApiObjects, ServiceAddress};
use picket_prometheus::{HttpTransport, Reply, Transport};

/// Maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Real time for one query.
const QUERY_TIMEOUT_MS: u64 = 15_000;
/// Maximum length of a line in the `remote_write` configuration.
const CONFIG_LINE_CHARS_MAX: usize = 110;

/// The value of `prometheus_url` with which the observer searches its own cluster.
pub const AUTOMATIC_URL: &str = "auto";

/// The connection to a Prometheus server.
pub enum PrometheusConnection {
    /// Connects to the server's URL.
    Address(HttpTransport),
    /// Connects to a Service through the API server.
    Service(Box<ApiObjects>, ServiceAddress),
}

impl PrometheusConnection {
    /// Creates a connection to the server in `prometheus_url`.
    ///
    /// # Errors
    /// Returns an error if the address, a token file or the cluster's credentials cannot be used.
    pub async fn new(cluster: &Cluster) -> PortResult<Self> {
        if cluster.prometheus_url == AUTOMATIC_URL {
            return Self::search_from_inside(cluster).await;
        }
        match ServiceAddress::parse(&cluster.prometheus_url) {
            None => Ok(Self::Address(HttpTransport::new(cluster)?)),
            Some(at) => {
                let at = at?;
                if !cluster.prometheus_headers.is_empty() {
                    let why =
                        "prometheus_headers need an address that begins with http:// or https://";
                    return Err(PortError::refused(at.to_string(), why));
                }
                let objects = wiring::read_only_api_client(cluster, QUERY_TIMEOUT_MS).await;
                let objects = objects
                    .map_err(|error| PortError::refused(at.to_string(), format!("{error:#}")))?;
                Ok(Self::Service(Box::new(objects), at))
            }
        }
    }

    async fn search_from_inside(cluster: &Cluster) -> PortResult<Self> {
        let failed = |why: String| PortError::refused("prometheus_url: auto", why);
        let objects = wiring::read_only_api_client(cluster, QUERY_TIMEOUT_MS).await;
        let objects = objects.map_err(|error| failed(format!("{error:#}")))?;
        let found =
            crate::setup::prometheus_search::search(&objects, &cluster.namespaces, Self::direct);
        let at = found.await.map_err(failed)?;
        let at = at.ok_or_else(|| PortError::NotFound {
            what: "a Service that looks like a Prometheus".to_owned(),
        })?;
        tracing::info!(url = %at.url_in_cluster(), "found the cluster's Prometheus");
        Self::direct(&at)
    }

    /// Connects directly, because the permission for the API server's proxy would open every
    /// Service to the observer. It sends no token, because nobody has named this server.
    fn direct(at: &ServiceAddress) -> PortResult<Self> {
        let server = Cluster {
            prometheus_url: at.url_in_cluster(),
            ..Cluster::default()
        };
        Ok(Self::Address(HttpTransport::new(&server)?))
    }
}

impl Transport for PrometheusConnection {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        match self {
            Self::Address(transport) => transport.get(path, parameters).await,
            Self::Service(objects, at) => {
                let (status, body) = objects
                    .get_from_service(at, path, parameters, RESPONSE_BYTES_MAX)
                    .await?;
                Ok(Reply { status, body })
            }
        }
    }
}

/// Returns the `remote_write` section of a Prometheus configuration. It sends the gateway at
/// `address` only the series that Picket reads.
#[must_use]
pub fn remote_write_config(
    address: &str,
    token: &str,
    own: &[OwnRequestMetric],
    queues: &[OwnQueueMetric],
) -> String {
    format!(
        "remote_write:\n  - url: http://{address}/api/v1/write\n    authorization:\n      credentials: {token}\n    write_relabel_configs:\n\
         \x20     - source_labels: [__name__]\n        regex: \"\\\n{}\"\n        action: keep\n",
        series_name_regex(own, queues)
    )
}

/// Returns one regular expression for all series. Each line ends with a backslash, which joins the
/// lines of a quoted string in YAML.
fn series_name_regex(own: &[OwnRequestMetric], queues: &[OwnQueueMetric]) -> String {
    const INDENT: &str = "          ";
    let mut lines = vec![INDENT.to_owned()];
    let mut all = supported_series_names(own);
    all.extend(
        queues
            .iter()
            .flat_map(OwnQueueMetric::series_names)
            .cloned(),
    );
    for (number, series) in all.into_iter().enumerate() {
        let part = if number == 0 {
            series
        } else {
            format!("|{series}")
        };
        match lines.last_mut() {
            Some(line) if line.len() + part.len() <= CONFIG_LINE_CHARS_MAX => line.push_str(&part),
            _ => lines.push(format!("{INDENT}{part}")),
        }
    }
    lines.join("\\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_write_config_matches_series_and_docs() {
        let stanza = remote_write_config("picket:4318", "TOKEN", &[], &[]);
        let read: serde_json::Value = serde_saphyr::from_str(&stanza).unwrap();
        let rule = &read["remote_write"][0]["write_relabel_configs"][0];
        assert_eq!(
            (&rule["regex"], &rule["action"]),
            (
                &supported_series_names(&[]).join("|").into(),
                &"keep".into()
            )
        );
        let manual = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../docs/guides/prometheus.md"
        ))
        .unwrap();
        assert!(
            manual.contains(&stanza),
            "docs/guides/prometheus.md must have this:\n{stanza}"
        );
    }

    #[tokio::test]
    async fn url_selects_transport() {
        picket_tls::install();
        let way = async |url: &str| {
            let api_url = "http://127.0.0.1:1".to_owned();
            PrometheusConnection::new(&Cluster {
                prometheus_url: url.to_owned(),
                api_url,
                ..Cluster::default()
            })
            .await
        };
        assert!(matches!(
            way("http://127.0.0.1:9090").await,
            Ok(PrometheusConnection::Address(_))
        ));
        let without_token = way("kubernetes://monitoring/prometheus-operated:9090")
            .await
            .err()
            .unwrap();
        assert!(
            without_token
                .to_string()
                .contains("kubernetes://monitoring"),
            "{without_token}"
        );
        assert!(way("kubernetes://monitoring").await.is_err());
    }
}
