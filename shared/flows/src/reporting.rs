//! Collects a report at each interval, and delivers the reports in order.

use crate::backlog::Backlog;
use crate::gateway::Failure;
use crate::{Error, Gateway, Probe, Report, otlp};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, SystemTime};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How often folders of namespaces are read. A runtime creates a pod's namespace before it sets up
/// the network and starts the containers, which together take longer.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The eBPF program ignores the connections of a thread with this name.
const THREAD_NAME: &str = "picket-flows";
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// How long the last reports may delay the exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a report every `interval`, and a last one when `stop` completes.
///
/// # Errors
/// Returns an error if the probe fails. Trouble with the gateway is only logged.
pub async fn report_until(
    probe: Probe,
    gateway: Gateway,
    node: String,
    interval: Duration,
    stop: impl Future<Output = ()>,
) -> Result<(), Error> {
    let (keep_running, stopped) = oneshot::channel::<()>();
    let (end, mut ended) = oneshot::channel();
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Error::failed("start an async runtime"))?;
        runtime.block_on(async {
            let outbox = Outbox::default();
            let mut delivery = pin!(outbox.deliver(gateway));
            tokio::select! {
                collected = collect(probe, &node, interval, &outbox, stopped) => collected?,
                () = &mut delivery => {}
            }
            outbox.is_closed.set(true);
            outbox.changed.notify_one();
            if timeout(FLUSH_TIMEOUT, delivery).await.is_err() {
                tracing::warn!("exiting with reports that the gateway has not accepted");
            }
            Ok(())
        })
    };
    std::thread::Builder::new()
        .name(THREAD_NAME.to_owned())
        .spawn(move || _ = end.send(run()))
        .map_err(Error::failed("start a thread"))?;
    let result = tokio::select! {
        result = &mut ended => result,
        () = stop => {
            drop(keep_running);
            ended.await
        }
    };
    result.map_err(Error::failed("keep the probe's thread running"))?
}

async fn collect(
    mut probe: Probe,
    node: &str,
    interval: Duration,
    outbox: &Outbox,
    mut stopped: oneshot::Receiver<()>,
) -> Result<(), Error> {
    let [mut watches, mut reports] = [WATCH_INTERVAL, interval].map(|period| {
        let mut ticks = interval_at(Instant::now() + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks
    });
    let (mut start_ns, mut sightings) = (unix_ns(), BTreeMap::new());
    loop {
        let is_last = tokio::select! {
            _ = &mut stopped => true,
            _ = reports.tick() => false,
            _ = watches.tick() => {
                probe.watch()?;
                continue;
            }
        };
        let report = probe.collect()?;
        let end_ns = unix_ns();
        // The clock may have been set back.
        for request in otlp::encode(node, &(start_ns.min(end_ns)..end_ns), &report.flows) {
            outbox.push(request.into());
        }
        start_ns = end_ns;
        warn_of_gaps(report, &mut sightings);
        if is_last {
            return Ok(());
        }
    }
}

/// `sightings` counts the consecutive reports in which a file was no namespace.
fn warn_of_gaps(report: Report, sightings: &mut BTreeMap<PathBuf, u32>) {
    metrics::counter!("picket_flows_dropped_total", "what" => "events").increment(report.dropped);
    if report.dropped > 0 {
        tracing::warn!(
            events = report.dropped,
            "the node has more flows than the probe can hold, so some are missing from this report"
        );
    }
    let before = std::mem::take(sightings);
    for path in report.other_files {
        let count = before.get(&path).map_or(1, |count| count.saturating_add(1));
        if count == 2 {
            tracing::warn!(
                file = %path.display(),
                "this file is not a network namespace, so its pod is not seen; in a container, \
                 mount the folder with mountPropagation: HostToContainer"
            );
        }
        sightings.insert(path, count);
    }
}

fn unix_ns() -> u64 {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    since_epoch.as_nanos() as u64
}

#[derive(Default)]
struct Outbox {
    backlog: RefCell<Backlog>,
    is_closed: Cell<bool>,
    changed: Notify,
}

impl Outbox {
    fn push(&self, request: Bytes) {
        let dropped = self.backlog.borrow_mut().push(request);
        if dropped > 0 {
            count_dropped_requests(dropped, "the backlog is full");
        }
        self.changed.notify_one();
    }

    /// Returns once the outbox is closed and empty.
    async fn deliver(&self, mut gateway: Gateway) {
        loop {
            let next = self.backlog.borrow_mut().pop();
            match next {
                Some(request) => post_until_answered(&mut gateway, request).await,
                None if self.is_closed.get() => return,
                None => self.changed.notified().await,
            }
        }
    }
}

async fn post_until_answered(gateway: &mut Gateway, request: Bytes) {
    let mut pause = RETRY_PAUSE_MIN;
    loop {
        match gateway.post(request.clone()).await {
            Ok(()) if pause == RETRY_PAUSE_MIN => return,
            Ok(()) => return tracing::info!("the gateway accepts reports again"),
            Err(Failure::Permanent { why }) => return count_dropped_requests(1, &why),
            Err(Failure::Temporary { why, wait }) => {
                if pause == RETRY_PAUSE_MIN {
                    tracing::warn!(%why, "cannot send to the gateway; trying again");
                }
                sleep(pause.max(wait).min(RETRY_PAUSE_MAX)).await;
                pause = RETRY_PAUSE_MAX.min(2 * pause);
            }
        }
    }
}

fn count_dropped_requests(requests: u64, why: &str) {
    metrics::counter!("picket_flows_dropped_total", "what" => "requests").increment(requests);
    tracing::warn!(
        requests,
        why,
        "reports did not reach the gateway and are dropped"
    );
}
