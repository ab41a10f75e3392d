//! Discovers which of the metrics for detection a server provides, and their scrape intervals.

use super::measures::{MetricQuery, with_matchers};
use super::server::{Prometheus, SERVER_NAME, Transport};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// How long the discovered metrics are cached. The poller notices new exporters and changed
/// intervals after this time.
const DISCOVERY_TTL_MS: i64 = 600_000;
/// The shorter cache time that applies while some series are too new to determine their interval.
const PROVISIONAL_DISCOVERY_TTL_MS: i64 = 120_000;
/// The interval assumed for new series. It is the default of kube-prometheus-stack.
const INTERVAL_DEFAULT_MS: i64 = 30_000;
/// The supported scrape intervals. Others are rounded up, so that no sample is read twice.
const SCRAPE_INTERVALS_S: [f64; 8] = [5.0, 10.0, 15.0, 20.0, 30.0, 60.0, 120.0, 300.0];
/// The maximum number of cluster names in an error message.
const CLUSTER_NAMES_MAX: usize = 5;

#[derive(Clone, Debug)]
pub(super) struct AvailableMetric {
    pub measure: MetricQuery,
    pub interval_ms: i64,
    /// Whether the query has failed since the metrics were last discovered.
    pub has_failed: bool,
}

/// The metrics for detection that a Prometheus server was found to provide.
#[derive(Debug)]
pub(super) struct DiscoveredMetrics {
    pub present: Vec<AvailableMetric>,
    pub valid_until: Timestamp,
}

impl DiscoveredMetrics {
    /// Sends one query for each series that `table` reads.
    pub async fn new<T: Transport>(
        server: &Prometheus<T>,
        matchers: &str,
        table: &[MetricQuery],
        at: Timestamp,
    ) -> PortResult<Self> {
        require_one_cluster(server, matchers, at).await?;
        let mut intervals: BTreeMap<&str, Option<i64>> = BTreeMap::new();
        let mut refused = None;
        let mut valid_ms = DISCOVERY_TTL_MS;
        for measure in table {
            if intervals.contains_key(&*measure.source) {
                continue;
            }
            let per_window = match server
                .query_instant(
                    &with_matchers(&samples_per_window_query(&measure.source), matchers),
                    Some(at),
                )
                .await
            {
                Ok(answer) => answer
                    .first()
                    .and_then(|series| series.points.first())
                    .map(|(_, count)| *count),
                Err(error @ PortError::Refused { .. }) => {
                    refused.get_or_insert(error);
                    None
                }
                Err(error) => return Err(error),
            };
            if per_window == Some(0.0) {
                valid_ms = PROVISIONAL_DISCOVERY_TTL_MS;
            }
            intervals.insert(&measure.source, per_window.map(estimate_scrape_interval_ms));
        }
        let found = |measure: &MetricQuery| {
            let interval_ms = intervals.get(&*measure.source).copied().flatten()?;
            Some(AvailableMetric {
                measure: measure.clone(),
                interval_ms,
                has_failed: false,
            })
        };
        let present: Vec<_> = table.iter().filter_map(found).collect();
        if present.is_empty() {
            let what =
                format!("any kube-state-metrics, cAdvisor or request metrics in {SERVER_NAME}");
            return Err(refused.unwrap_or(PortError::NotFound { what }));
        }
        Ok(Self {
            present,
            valid_until: at.plus_ms(valid_ms),
        })
    }
}

/// Returns a query for the number of samples in five minutes: the 10th percentile among the series
/// that existed before and after them, or 0 if all are newer. A series that ended has few samples,
/// and would make every metric slow.
fn samples_per_window_query(source: &str) -> String {
    format!(
        "quantile(0.1, count_over_time({source}{{}}[5m] offset 5m) and {source}{{}} offset 10m \
         and count_over_time({source}{{}}[5m])) or 0 * count({source}{{}})"
    )
}

fn estimate_scrape_interval_ms(per_window: f64) -> i64 {
    if per_window < 1.0 {
        return INTERVAL_DEFAULT_MS;
    }
    // The tolerance allows for one sample more or less in the window.
    let least_s = 0.9 * 300.0 / per_window;
    let interval_s = SCRAPE_INTERVALS_S
        .into_iter()
        .find(|interval_s| *interval_s >= least_s)
        .unwrap_or(300.0);
    (interval_s * 1_000.0) as i64
}

/// Fails if the label `cluster` has several values, because workloads with the same name in
/// different clusters would be merged.
pub(super) async fn require_one_cluster<T: Transport>(
    server: &Prometheus<T>,
    matchers: &str,
    at: Timestamp,
) -> PortResult<()> {
    let answer = server
        .query_instant(
            &with_matchers("count by (cluster) (kube_node_info{})", matchers),
            Some(at),
        )
        .await?;
    if answer.len() < 2 {
        return Ok(());
    }
    let names = answer
        .iter()
        .filter_map(|series| series.labels.get("cluster"))
        .map(String::as_str);
    let named: Vec<_> = names.take(CLUSTER_NAMES_MAX).collect();
    let why = format!(
        "the server has series of {} clusters ({}, …): set prometheus_matchers to choose one, such \
         as cluster=\"{}\"",
        answer.len(),
        named.join(", "),
        named.first().unwrap_or(&"NAME")
    );
    Err(PortError::refused(SERVER_NAME, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_scrape_interval_up() {
        for (per_window, interval_s) in [
            (20.0, 15),
            (21.0, 15),
            (10.0, 30),
            (9.0, 30),
            (7.5, 60),
            (5.0, 60),
            (150.0, 5),
            (1.0, 300),
            (0.0, 30),
        ] {
            assert_eq!(
                estimate_scrape_interval_ms(per_window),
                interval_s * 1_000,
                "{per_window}"
            );
        }
    }
}
