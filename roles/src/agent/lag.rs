//! Tells the dashboard and `/metrics` while the agents are behind the bus.

use picket_core::ids::ClusterName;
use picket_core::incident_record::DetectionLag;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::BTreeMap;

/// A lag is reported when it has lasted this long, and then this often. A single old signal is no
/// backlog.
const REPORT_INTERVAL_MS: i64 = 5_000;

#[derive(Copy, Clone, Debug)]
struct Backlog {
    next_report: Timestamp,
    is_reported: bool,
}

/// Holds the clusters in which the agents are behind.
#[derive(Debug, Default)]
pub struct LagPublisher(BTreeMap<ClusterName, Backlog>);

impl LagPublisher {
    /// Takes the lag of each cluster after a step, `None` where there is none.
    pub async fn publish(
        &mut self,
        bus: &impl Bus,
        lags: Vec<(ClusterName, Option<i64>)>,
        now: Timestamp,
    ) -> PortResult<()> {
        self.0
            .retain(|name, _| lags.iter().any(|(cluster, _)| cluster == name));
        for (cluster, lag_ms) in lags {
            metrics::gauge!("picket_detection_lag_seconds", "cluster" => cluster.to_string())
                .set(lag_ms.unwrap_or(0) as f64 / 1000.0);
            if let Some(lag_ms) = self.due_report(&cluster, lag_ms, now) {
                let lag = DetectionLag {
                    cluster,
                    lag_ms,
                    at: now,
                };
                topics::DETECTION_LAG
                    .of(&lag.cluster)
                    .put(bus, &lag)
                    .await?;
            }
        }
        Ok(())
    }

    fn due_report(
        &mut self,
        cluster: &ClusterName,
        lag_ms: Option<i64>,
        now: Timestamp,
    ) -> Option<i64> {
        let Some(lag_ms) = lag_ms else {
            return self.0.remove(cluster)?.is_reported.then_some(0);
        };
        let next_report = now.plus_ms(REPORT_INTERVAL_MS);
        let backlog = self.0.entry(cluster.clone()).or_insert(Backlog {
            next_report,
            is_reported: false,
        });
        if now < backlog.next_report {
            return None;
        }
        (backlog.next_report, backlog.is_reported) = (next_report, true);
        Some(lag_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_lasting_lag_and_its_end() {
        let (mut publisher, east) = (LagPublisher::default(), ClusterName::from("east"));
        let mut step = |s: i64, lag_ms| publisher.due_report(&east, lag_ms, Timestamp(s * 1000));
        assert_eq!([step(0, Some(90)), step(1, None)], [None, None]);
        assert_eq!([step(10, Some(90)), step(14, Some(80))], [None, None]);
        assert_eq!([step(15, Some(70)), step(16, Some(60))], [Some(70), None]);
        assert_eq!([step(17, None), step(18, None)], [Some(0), None]);
    }
}
