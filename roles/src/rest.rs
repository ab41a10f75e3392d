//! Lets an idle role pause between its steps until there is news. A pause only delays reads and
//! replaces none, so no decision rests on it.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::RequestId;
use picket_core::ports::{Coordinator, HealthReporter, PortResult};
use picket_nats::JetStreamBus;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The longest pause. After it, a role finds what it was not told, and reports its health.
pub const REST_MAX: Duration = Duration::from_secs(5);
/// After news, a role keeps its usual pace for this long. That finds what happens while the next
/// wait begins, which takes six seconds at most.
const AWAKE_TIME: Duration = Duration::from_secs(10);
/// How long one query to the ledger waits for a change while no news can end it. It is also the
/// delay with which an actuator then sees a STOP.
pub const AWAKE_WATCH_MS: u64 = 500;

/// Decides when a role may pause, and ends the pause.
pub struct Rest {
    /// Starts a wait for news. An error ends a wait too, so the role then polls at its usual pace.
    news: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
    /// Holds the current wait, which outlasts the steps.
    waiting: JoinSet<()>,
    waiting_since: Instant,
    asked_at: Instant,
}

impl Rest {
    fn new(news: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) -> Self {
        Self {
            news: Box::new(news),
            waiting: JoinSet::new(),
            waiting_since: Instant::now(),
            asked_at: Instant::now(),
        }
    }

    /// Rests until the coordinator has news.
    pub fn until_news(coordinator: CoordinatorClient) -> Self {
        Self::new(move || news_from(coordinator.clone()).boxed())
    }

    /// Also wakes for the messages that [`JetStreamBus::wait_for_message`] describes.
    pub fn until_news_or_message(
        coordinator: CoordinatorClient,
        bus: JetStreamBus,
        topic_prefixes: &'static [&'static str],
        with_telemetry: bool,
    ) -> Self {
        Self::new(move || {
            let (coordinator, bus) = (coordinator.clone(), bus.clone());
            Box::pin(async move {
                tokio::select! {
                    () = news_from(coordinator) => {}
                    () = bus.wait_for_message(topic_prefixes, with_telemetry) => {}
                }
            })
        })
    }

    /// Returns true if the current wait covers the time since the role's last reads. Those came
    /// after the previous call.
    fn may_begin(&mut self, now: Instant) -> bool {
        let before_last_reads = std::mem::replace(&mut self.asked_at, now);
        if self.waiting.is_empty() {
            self.waiting.spawn((self.news)());
            self.waiting_since = now;
        }
        before_last_reads >= self.waiting_since + AWAKE_TIME
    }

    /// Calls `step` as [`super::run_steps_until_shutdown`] does. A step returns how long the next
    /// one can wait if there is no news.
    pub async fn run_steps_until_shutdown(
        mut self,
        every_ms: u64,
        reporter: &dyn HealthReporter,
        mut step: impl AsyncFnMut() -> PortResult<Duration>,
    ) {
        let mut until = None;
        super::run_steps_until_shutdown(every_ms, reporter, async || {
            let now = Instant::now();
            if let Some(until) = until.take().filter(|until| *until > now)
                && self.may_begin(now)
            {
                _ = timeout_at(until, self.waiting.join_next()).await;
            }
            let idle = step().await?;
            until = Some(Instant::now() + idle.min(REST_MAX));
            Ok(())
        })
        .await;
    }
}

async fn news_from(coordinator: CoordinatorClient) {
    if let Err(error) = coordinator.wait_for_news().await {
        tracing::debug!(%error, "cannot wait for news; polling instead");
    }
}

/// A client whose long watches of the ledger also end at other news, such as a STOP. While that is
/// not certain, it shortens them to [`AWAKE_WATCH_MS`].
pub struct RestingClient {
    client: CoordinatorClient,
    rest: Mutex<Rest>,
}

impl RestingClient {
    pub(super) fn new(client: CoordinatorClient) -> Self {
        let rest = Mutex::new(Rest::until_news(client.clone()));
        Self { client, rest }
    }
}

impl Coordinator for RestingClient {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        self.client.submit(request_id, command).await
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.client.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.client.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        let mut rest = self.rest.lock().await;
        if wait_ms <= AWAKE_WATCH_MS || !rest.may_begin(Instant::now()) {
            let wait_ms = wait_ms.min(AWAKE_WATCH_MS);
            return self.client.watch(revision, wait_ms).await;
        }
        let after_news = async {
            rest.waiting.join_next().await;
            self.client.watch(revision, 0).await
        };
        tokio::select! {
            page = Box::pin(self.client.watch(revision, wait_ms)) => page,
            page = Box::pin(after_news) => page,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rests_only_after_reads_that_the_wait_covers() {
        let mut rest = Rest::new(|| std::future::ready(()).boxed());
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        // The step that ends at 20 s may have read before the wait was in place.
        let answers = [0, 1, 20, 21].map(|seconds| rest.may_begin(at(seconds)));
        assert_eq!(answers, [false, false, false, true]);
        rest.waiting.join_next().await;
        let after_news = [22, 31, 32, 33].map(|seconds| rest.may_begin(at(seconds)));
        assert_eq!(after_news, [false, false, false, true]);
    }
}
