//! Reports a component's progress on the bus and in its metrics.

use crate::clock::{wall_clock, with_clock};
use picket_core::blind_spot::BlindSpot;
use picket_core::parts::{Part, PartReport, REPORT_EVERY_MS};
use picket_core::ports::{Bus, HealthReporter, PortError, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The minimum time between two reports.
#[derive(Copy, Clone, Debug)]
struct ReportPauses {
    /// The pause after a successful send.
    sent: Duration,
    /// The pause after a failed send.
    failed: Duration,
}

const REPORT_PAUSES: ReportPauses = ReportPauses {
    sent: Duration::from_millis(REPORT_EVERY_MS),
    failed: Duration::from_secs(1),
};

/// Sets the metric for the component's last successful step. `at` is wall-clock time.
pub fn record_last_success(part: &Part, at: Timestamp) {
    metrics::gauge!("picket_part_last_success_timestamp_seconds", "part" => part.to_string())
        .set(at.0 as f64 / 1000.0);
}

/// Returns the topic on which a gateway also reports each new failure. Its replicas share one topic
/// for their reports, where a healthy one could replace a refusal before anyone has read it.
#[must_use]
pub fn failure_topic(part: &Part) -> Option<String> {
    matches!(part, Part::Gateway | Part::ClusterGateway { .. })
        .then(|| format!("{}.failure", part.topic()))
}

/// Publishes a component's progress reports on the bus. A newer report replaces one that is not yet
/// sent.
#[derive(Debug)]
pub struct BusProgressReporter {
    newest: watch::Sender<PartReport>,
    spots_by_source: Mutex<BTreeMap<&'static str, Vec<BlindSpot>>>,
}

impl BusProgressReporter {
    /// Publishes progress reports for the component `part` until the reporter is dropped. A
    /// background task calls `bus` until it connects, so an unavailable bus does not block the
    /// component. Call this inside a Tokio runtime.
    #[must_use]
    pub fn start<B, F>(
        part: Part,
        instance: String,
        bus: impl FnMut() -> F + Send + 'static,
    ) -> Self
    where
        B: Bus + 'static,
        F: Future<Output = PortResult<B>> + Send + 'static,
    {
        let (newest, reports) = watch::channel(PartReport::new(part, instance, wall_clock()));
        tokio::spawn(send_reports(reports, bus, REPORT_PAUSES));
        Self {
            newest,
            spots_by_source: Mutex::default(),
        }
    }
}

impl HealthReporter for BusProgressReporter {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        let instance = self.newest.borrow().instance.clone();
        let (now, doubted_ms, spot) =
            with_clock(|clock| (clock.now(), clock.doubted_ms(), clock.blind_spot(&instance)));
        self.set_blind_spots("clock", Vec::from_iter(spot));
        self.newest.send_modify(|report| {
            report.is_clock_in_doubt = doubted_ms.is_some();
            report.record_step_result(outcome, now);
            if outcome.is_ok() {
                record_last_success(&report.part, now);
            }
        });
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        let mut all = self
            .spots_by_source
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.insert(source, spots);
        self.newest.send_if_modified(|report| {
            report.set_blind_spots(all.values().flatten().cloned().collect());
            // A report would be a sign of life, which only a step may give.
            false
        });
    }
}

/// Publishes the newest progress report whenever the component has finished a step since the last
/// report. While the clock is in doubt, it also lets the clock hear the reports of the others.
async fn send_reports<B: Bus, F: Future<Output = PortResult<B>> + Send>(
    mut reports: watch::Receiver<PartReport>,
    mut connect: impl FnMut() -> F,
    pauses: ReportPauses,
) {
    let (mut connected, mut told) = (None, Told::default());
    let mut heard_revision = None;
    loop {
        // A replica that stands by reports nothing, but its clock can jump too.
        let has_news = match tokio::time::timeout(pauses.sent, reports.changed()).await {
            Ok(Err(_)) => return,
            news => news.is_ok(),
        };
        let is_in_doubt = with_clock(|clock| clock.doubted_ms().is_some());
        heard_revision = heard_revision.filter(|_| is_in_doubt);
        if !has_news && !is_in_doubt {
            continue;
        }
        let report = reports.borrow_and_update().clone();
        let sending = async {
            let bus = match &mut connected {
                Some(bus) => bus,
                none => none.insert(connect().await?),
            };
            if has_news {
                publish_report(bus, &report, &mut told).await?;
            }
            if is_in_doubt {
                // A joined cluster may not read the reports, and then has no witnesses.
                heard_revision = hear_others(bus, heard_revision).await.ok();
            }
            PortResult::Ok(())
        };
        let pause = match sending.await {
            Ok(()) => pauses.sent,
            Err(error) => {
                // Readers of the bus notice the missing report, so a debug message is enough.
                tracing::debug!(part = %report.part, %error, "cannot send the progress report");
                pauses.failed
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Passes the reports after `revision` to the clock, and returns the newest revision. The first read
/// passes none, because they can have any age.
async fn hear_others<B: Bus>(bus: &B, revision: Option<u64>) -> PortResult<u64> {
    let known = revision.unwrap_or_default();
    let values = bus.latest(PartReport::TOPIC_PREFIX, known).await?;
    for value in values.iter().filter(|_| revision.is_some()) {
        if let Ok(report) = serde_json::from_slice(&value.value) {
            with_clock(|clock| clock.hear(&report));
        }
    }
    Ok(values
        .iter()
        .map(|value| value.revision)
        .fold(known, u64::max))
}

/// What this process has put on topics other than its component's.
#[derive(Default)]
struct Told {
    /// The time of the last failure on the [`failure_topic`].
    failed_at: Option<Timestamp>,
    has_blind_spots: bool,
}

async fn publish_report<B: Bus>(bus: &B, report: &PartReport, told: &mut Told) -> PortResult<()> {
    let value = serde_json::to_vec(report).expect("serialization cannot fail");
    let failed_at = report.failure.as_ref().map(|failure| failure.at);
    if failed_at != told.failed_at
        && let Some(topic) = failure_topic(&report.part)
    {
        bus.put(&topic, value.clone()).await?;
        told.failed_at = failed_at;
    }
    let has_blind_spots = !report.blind_spots.is_empty();
    if has_blind_spots || told.has_blind_spots {
        // A quota may have no room for a new topic, which must not silence the component.
        let sent = bus.put(&report.replica_topic(), value.clone()).await;
        if sent.is_ok() {
            told.has_blind_spots = has_blind_spots;
        }
    }
    bus.put(&report.part.topic(), value).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_memory::InMemoryBus;
    use picket_core::parts::HealthTracker;

    const SHORT_PAUSES: ReportPauses = ReportPauses {
        sent: Duration::from_millis(1),
        failed: Duration::from_millis(1),
    };

    fn sample_report() -> PartReport {
        PartReport::new(Part::Gateway, "host:1".into(), Timestamp(0))
    }

    async fn latest_report(bus: &InMemoryBus) -> (PartReport, u64) {
        let entry = bus
            .latest(PartReport::TOPIC_PREFIX, 0)
            .await
            .unwrap()
            .remove(0);
        (
            serde_json::from_slice(&entry.value).unwrap(),
            entry.revision,
        )
    }

    #[tokio::test]
    async fn replica_that_works_again_does_not_hide_the_refusal_of_another() {
        let (bus, now) = (InMemoryBus::default(), Timestamp(100_000));
        let full = PortError::Full {
            what: "the gateway".into(),
            retry_after_ms: 1,
        };
        let mut replicas = [(); 2].map(|()| (sample_report(), Told::default()));
        for (replica, outcome, at) in [
            (0, Err(&full), Timestamp(0)),
            (1, Err(&full), now),
            (0, Ok(()), now),
        ] {
            let (report, told) = &mut replicas[replica];
            report.record_step_result(outcome, at);
            publish_report(&bus, report, told).await.unwrap();
        }
        let mut values = bus.latest(PartReport::TOPIC_PREFIX, 0).await.unwrap();
        values.sort_by_key(|value| value.revision);
        let mut tracker = HealthTracker::new([Part::Gateway].into(), now);
        tracker.record_bus_poll(Some(&values), now);
        let gateway = tracker.states(now).pop().unwrap();
        assert_eq!(gateway.failure.map(|failure| failure.at), Some(now));
    }

    #[tokio::test]
    async fn coalesces_steps_into_one_report() {
        let bus = InMemoryBus::default();
        let (newest, reports) = watch::channel(sample_report());
        for at in 1..=1000 {
            newest.send_modify(|report| report.record_step_result(Ok(()), Timestamp(at)));
        }
        // Dropping the sender ends the task, so it can publish only one report.
        drop(newest);
        send_reports(
            reports,
            || std::future::ready(Ok(bus.clone())),
            SHORT_PAUSES,
        )
        .await;
        let (report, revision) = latest_report(&bus).await;
        assert_eq!((report.succeeded_at, revision), (Some(Timestamp(1000)), 1));
    }

    #[tokio::test]
    async fn sends_newest_report_after_bus_outage() {
        let bus = InMemoryBus::default();
        let (newest, reports) = watch::channel(sample_report());
        newest.send_modify(|report| report.record_step_result(Ok(()), Timestamp(1)));
        let mut tries = 0;
        let timeout = |what: &str| PortError::Timeout { what: what.into() };
        let connect = || {
            tries += 1;
            if tries == 1 {
                // The component finishes further steps while the bus is unavailable.
                let failure = timeout("a publish");
                newest.send_modify(|report| report.record_step_result(Err(&failure), Timestamp(2)));
                return std::future::ready(Err(timeout("the bus")));
            }
            std::future::ready(Ok(bus.clone()))
        };
        let sending = send_reports(reports, connect, SHORT_PAUSES);
        let received = async {
            while bus.latest("", 0).await.unwrap().is_empty() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            () = sending => panic!("the reporting task ended early"),
            received = tokio::time::timeout(Duration::from_secs(20), received) => received.expect("no report"),
        }
        let (report, _) = latest_report(&bus).await;
        assert_eq!(report.failure.map(|failure| failure.at), Some(Timestamp(2)));
    }

    #[tokio::test]
    async fn only_the_replica_with_a_blind_spot_ends_it() {
        let (bus, now) = (InMemoryBus::default(), Timestamp(0));
        let (mut blind, mut told) = (sample_report(), Told::default());
        let other = PartReport::new(Part::Gateway, "host:2".into(), now);
        for spots in [vec![BlindSpot::new("limit", "", "")], Vec::new()] {
            blind.set_blind_spots(spots.clone());
            publish_report(&bus, &blind, &mut told).await.unwrap();
            publish_report(&bus, &other, &mut Told::default())
                .await
                .unwrap();
            let values = bus.latest(PartReport::TOPIC_PREFIX, 0).await.unwrap();
            let mut tracker = HealthTracker::new([Part::Gateway].into(), now);
            tracker.record_bus_poll(Some(&values), now);
            assert_eq!(tracker.states(now).pop().unwrap().blind_spots, spots);
        }
    }

    #[test]
    fn blind_spots_of_all_sources_wait_for_a_step() {
        let (newest, reports) = watch::channel(sample_report());
        let reporter = BusProgressReporter {
            newest,
            spots_by_source: Mutex::default(),
        };
        for source in ["a", "b", "a"] {
            reporter.set_blind_spots(source, vec![BlindSpot::new(source, "", "")]);
        }
        assert!(!reports.has_changed().unwrap());
        assert_eq!(reports.borrow().blind_spots.len(), 2);
    }
}
