//! Injects faults between an executor and its cloud: calls are passed on, lost, delayed or refused.

use axum::response::Response;
use picket_clouds::Clock;
use picket_core::outcome::Receipt;
use picket_core::ports::PortResult;
use std::future::pending;
use std::pin::Pin;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// The timeout of one test step. A passing test never reaches it.
const TEST_STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// The fault for one call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The call never arrives.
    Lose,
    /// The call is carried out, but its response never arrives.
    LoseAnswer,
    /// The call is delayed until it is released.
    Hold,
    /// The call fails with this status and error code.
    Answer(u16, &'static str),
}

/// Decides which call gets a fault.
#[derive(Debug, Default)]
pub struct FaultInjector {
    armed: Mutex<Option<(usize, Fault)>>,
    reached: watch::Sender<bool>,
    released: watch::Sender<bool>,
    done: watch::Sender<bool>,
}

impl FaultInjector {
    /// Lets `after` calls pass and injects the fault into the next one.
    pub fn schedule_fault(&self, after: usize, fault: Fault) {
        for signal in [&self.reached, &self.released, &self.done] {
            signal.send_replace(false);
        }
        *self.armed.lock().unwrap() = Some((after, fault));
    }

    fn next_fault(&self) -> Option<Fault> {
        let mut armed = self.armed.lock().unwrap();
        let (left, fault) = armed.take()?;
        *armed = left.checked_sub(1).map(|left| (left, fault));
        (left == 0).then_some(fault)
    }

    /// Carries out a call with `serve`, unless its fault says otherwise. Call it in a task of its
    /// own, so that the call continues if its sender disconnects.
    pub async fn handle(
        &self,
        serve: impl Future<Output = Response>,
        reject: impl FnOnce(u16, &str) -> Response,
    ) -> Response {
        match self.next_fault() {
            None => serve.await,
            Some(Fault::Answer(status, code)) => reject(status, code),
            Some(fault @ (Fault::Lose | Fault::LoseAnswer)) => {
                if fault == Fault::LoseAnswer {
                    drop(serve.await);
                }
                self.reached.send_replace(true);
                pending().await
            }
            Some(Fault::Hold) => {
                let mut released = self.released.subscribe();
                self.reached.send_replace(true);
                released.wait_for(|released| *released).await.unwrap();
                let response = serve.await;
                self.done.send_replace(true);
                response
            }
        }
    }

    /// Injects the fault into the write's call number `at`, and cancels the write there to simulate
    /// a crash. Returns `false` if the write makes fewer calls.
    pub async fn crash_at(
        &self,
        at: usize,
        fault: Fault,
        write: impl Future<Output = PortResult<Receipt>>,
    ) -> bool {
        self.schedule_fault(at, fault);
        let ended = self.run_until_fault(write).await;
        *self.armed.lock().unwrap() = None;
        ended
            .transpose()
            .expect("it succeeds without a fault")
            .is_none()
    }

    pub async fn wait_for_fault(&self) {
        self.run_until_fault(pending::<()>()).await;
    }

    /// Runs `other` until the fault is injected. Returns its result if it finishes before that.
    async fn run_until_fault<T>(&self, other: impl Future<Output = T>) -> Option<T> {
        let mut reached = self.reached.subscribe();
        tokio::time::timeout(TEST_STEP_TIMEOUT, async {
            tokio::select! {
                biased;
                _ = reached.wait_for(|reached| *reached) => None,
                ended = other => Some(ended),
            }
        })
        .await
        .expect("the action must reach the faulty call or end before the timeout")
    }

    /// Releases the delayed call and waits until it is done.
    pub async fn release_delayed_call(&self) {
        let mut done = self.done.subscribe();
        self.released.send_replace(true);
        tokio::time::timeout(TEST_STEP_TIMEOUT, done.wait_for(|done| *done))
            .await
            .expect("the delayed call must finish before the timeout")
            .unwrap();
    }
}

/// A clock that advances when a caller waits for it.
#[derive(Clone, Debug)]
pub struct TestClock(Arc<AtomicI64>);

impl TestClock {
    pub fn at(seconds: i64) -> Self {
        Self(Arc::new(AtomicI64::new(seconds)))
    }

    pub fn advance(&self, seconds: i64) {
        self.0.fetch_add(seconds, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now_s(&self) -> i64 {
        self.0.load(Ordering::SeqCst)
    }

    fn wait_s(&self, seconds: u64) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.advance(i64::try_from(seconds).unwrap());
        Box::pin(std::future::ready(()))
    }
}
