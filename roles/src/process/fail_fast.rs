//! Keeps a coordinator that does not answer from holding up the work that can go on without it. The
//! client would try each call until its deadline, whether the nodes refuse or hang.

use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::RequestId;
use picket_core::ports::{Coordinator, PortError, PortResult};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A coordinator with a full disk may answer the probe, but no command. After a failure this soon
/// after the last, the calls therefore stay off for as long.
const RELAPSE_TIME: Duration = Duration::from_secs(20);

/// After a call without an answer, all calls fail at once, until a probe beside them gets one.
#[derive(Clone)]
pub struct FailFast<C> {
    client: C,
    deadline: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    outage: Option<PortError>,
    recovered_at: Option<Instant>,
}

impl<C: Coordinator + Clone + 'static> FailFast<C> {
    /// The calls keep the client's own deadline.
    pub fn new(client: C) -> Self {
        Self {
            client,
            deadline: Duration::MAX,
            state: Arc::default(),
        }
    }

    /// Wraps another client of the same coordinator. What one of them learns holds for both.
    #[must_use]
    pub fn with_client(&self, client: C) -> Self {
        Self {
            client,
            ..self.clone()
        }
    }

    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// Makes a call that the port does not have.
    ///
    /// # Errors
    /// Returns the call's error, or during an outage the error with which that began.
    pub async fn call<'a, T, F: Future<Output = PortResult<T>>>(
        &'a self,
        call: impl FnOnce(&'a C) -> F,
    ) -> PortResult<T> {
        if let Some(error) = lock(&self.state).outage.clone() {
            return Err(error);
        }
        let answer = tokio::time::timeout(self.deadline, Box::pin(call(&self.client))).await;
        let what = || "the coordinator".to_owned();
        let answer = answer.unwrap_or_else(|_| Err(PortError::Timeout { what: what() }));
        if let Some(error) = answer.as_ref().err().filter(|error| error.is_outage()) {
            self.begin_outage(error);
        }
        answer
    }

    fn begin_outage(&self, error: &PortError) {
        let mut state = lock(&self.state);
        if state.outage.replace(error.clone()).is_some() {
            return;
        }
        tracing::warn!(%error, "the coordinator does not answer; going on without it");
        let is_relapse = |at: Instant| at.elapsed() < RELAPSE_TIME;
        let has_relapsed = state.recovered_at.is_some_and(is_relapse);
        let (client, state) = (self.client.clone(), Arc::downgrade(&self.state));
        tokio::spawn(async move {
            if has_relapsed {
                tokio::time::sleep(RELAPSE_TIME).await;
            }
            while state.strong_count() > 0 && client.status().await.is_err_and(|e| e.is_outage()) {
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
            if let Some(state) = state.upgrade() {
                tracing::info!("the coordinator answers again");
                *lock(&state) = State {
                    outage: None,
                    recovered_at: Some(Instant::now()),
                };
            }
        });
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<C: Coordinator + Clone + 'static> Coordinator for FailFast<C> {
    async fn submit(&self, id: RequestId, command: Command) -> PortResult<Answer> {
        self.call(|client| client.submit(id, command)).await
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.call(Coordinator::status).await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.call(|client| client.entries(settled_max)).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        self.call(|client| client.watch(revision, wait_ms)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_test_kit::{ScriptedCoordinator, eventually};

    #[tokio::test]
    async fn coordinator_that_hangs_gets_one_call_until_it_answers() {
        let inner = ScriptedCoordinator::default();
        let client = FailFast::new(inner.clone()).with_deadline(Duration::from_millis(10));
        inner.set_commands_blocked(true);
        inner.lock().is_down = true;
        for _ in 0..3 {
            let answer = client.submit("id".into(), Command::Register).await;
            assert!(answer.unwrap_err().is_outage());
        }
        assert_eq!(inner.commands().len(), 1);
        inner.lock().is_down = false;
        eventually("the probe's answer", async || client.status().await.ok()).await;
    }
}
