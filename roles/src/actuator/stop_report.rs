//! Tells `picket stop` in which namespaces an actuator could not raise the fencing token because it
//! has no write access. Actuators send these reports over the bus. The emergency stop itself does
//! not depend on them.

use crate::hub::link::ClusterBus;
use crate::setup::wiring::Wiring;
use picket_core::ids::{ClusterName, Principal};
use picket_core::ports::Bus;
use picket_core::topics::{self, StopReport};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// How long `picket stop` waits for an actuator's report. It is short, because actuators of earlier
/// releases send none.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Publishes each new emergency stop report of a cluster's actuator on the bus, until the channel's
/// sender is dropped.
pub async fn publish_reports(
    wiring: &Wiring,
    cluster: &str,
    mut reports: watch::Receiver<Option<StopReport>>,
) {
    let topic = topics::stop_report_topic(&cluster.into());
    let role = Principal::Actuator(cluster.into());
    while reports.changed().await.is_ok() {
        let value = serde_json::to_vec(&*reports.borrow_and_update());
        let put = async {
            let bus = ClusterBus::connect(wiring, &role).await?;
            anyhow::Ok(bus.put(&topic, value?).await?)
        };
        let sent = timeout(REPORT_TIMEOUT, put).await;
        if let Err(error) = sent.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!("cannot publish the report on STOP: {error:#}");
        }
    }
}

/// Prints the read-only namespaces of the clusters that have confirmed a STOP.
pub async fn print_read_only_namespaces(
    wiring: &Wiring,
    clusters: &[ClusterName],
    stop_epoch: u64,
) {
    let deadline = Instant::now() + REPORT_TIMEOUT;
    let bus = timeout_at(deadline, wiring.connect_bus()).await;
    let reports = futures::future::join_all(clusters.iter().map(async |cluster| {
        let Ok(Ok(bus)) = &bus else { return None };
        timeout_at(deadline, wait_for_report(bus, cluster, stop_epoch, false))
            .await
            .ok()
    }));
    for (cluster, report) in clusters.iter().zip(reports.await) {
        if let Some(note) = describe_unfenced_namespaces(report.as_ref()) {
            eprintln!("{cluster}: {note}");
        }
    }
}

/// Prints what keeps these clusters from confirming a STOP.
pub async fn print_obstacles(wiring: &Wiring, clusters: &[ClusterName], stop_epoch: u64) {
    let print = async {
        let bus = wiring.connect_bus().await.ok()?;
        let each = clusters.iter().map(async |cluster| {
            let why = wait_for_report(&bus, cluster, stop_epoch, true)
                .await
                .obstacle;
            println!("{cluster}: {}", why.unwrap_or_default().escape_debug());
        });
        Some(futures::future::join_all(each).await)
    };
    _ = timeout(REPORT_TIMEOUT, print).await;
}

async fn wait_for_report(
    bus: &impl Bus,
    cluster: &ClusterName,
    stop_epoch: u64,
    has_obstacle: bool,
) -> StopReport {
    let mut polls = tokio::time::interval(POLL_INTERVAL);
    loop {
        polls.tick().await;
        let topic = topics::STOP.named(topics::stop_report_topic(cluster));
        let latest = topic.get_new(bus, &mut 0).await;
        let report = latest.into_iter().flatten().find(|report| {
            report.stop_epoch == stop_epoch && report.obstacle.is_some() == has_obstacle
        });
        if let Some(report) = report {
            return report;
        }
    }
}

fn describe_unfenced_namespaces(report: Option<&StopReport>) -> Option<String> {
    match report.map(|report| report.read_only_namespaces.as_slice()) {
        None => Some("confirmed; the audit log lists any skipped namespaces".to_owned()),
        Some([]) => None,
        Some(namespaces) => Some(format!(
            "fencing token not raised in {}, where Picket has no write access",
            namespaces.join(", ").escape_debug()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;

    #[tokio::test]
    async fn names_the_read_only_namespaces_of_this_stop() {
        let (bus, east) = (InMemoryBus::default(), ClusterName::from("east"));
        let value = br#"{"stop_epoch": 2, "read_only_namespaces": ["default", "openshift"]}"#;
        bus.put(&topics::stop_report_topic(&east), value.to_vec())
            .await
            .unwrap();
        assert_eq!(
            describe_unfenced_namespaces(Some(&wait_for_report(&bus, &east, 2, false).await))
                .unwrap(),
            "fencing token not raised in default, openshift, where Picket has no write access"
        );
        assert!(
            timeout(POLL_INTERVAL, wait_for_report(&bus, &east, 3, false))
                .await
                .is_err()
        );
    }
}
