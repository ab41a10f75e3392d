//! Injects faults between an executor and its cloud: calls are passed on, lost, delayed or refused.

use picket_clouds::Clock;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// The timeout of one test step. A passing test never reaches it.
pub const TEST_STEP_TIMEOUT: Duration = Duration::from_secs(20);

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
#[derive(Debug)]
pub struct FaultInjector {
    armed: Mutex<Option<(usize, Fault)>>,
    reached: watch::Sender<bool>,
    released: watch::Sender<bool>,
    done: watch::Sender<bool>,
}

/// How to handle a call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CallHandling {
    /// Forward the call and return the response.
    Forward,
    /// Drop the call.
    Lost,
    /// Forward the call, but drop the response.
    Unanswered,
    /// Forward the call after a delay, and report when it has finished.
    Late,
    /// Return this error at once.
    Reject(u16, &'static str),
}

impl Default for FaultInjector {
    fn default() -> Self {
        let signal = || watch::channel(false).0;
        Self {
            armed: Mutex::new(None),
            reached: signal(),
            released: signal(),
            done: signal(),
        }
    }
}

impl FaultInjector {
    /// Lets `after` calls pass and injects the fault into the next one.
    pub fn schedule_fault(&self, after: usize, fault: Fault) {
        for signal in [&self.reached, &self.released, &self.done] {
            signal.send_replace(false);
        }
        *self.armed.lock().unwrap() = Some((after, fault));
    }

    /// Lets all further calls pass.
    pub fn clear_fault(&self) {
        *self.armed.lock().unwrap() = None;
    }

    /// Decides how to handle the next call. Must be called once for each.
    pub async fn next_handling(&self) -> CallHandling {
        let fault = {
            let mut armed = self.armed.lock().unwrap();
            match armed.take() {
                Some((0, fault)) => fault,
                Some((left, fault)) => {
                    *armed = Some((left - 1, fault));
                    return CallHandling::Forward;
                }
                None => return CallHandling::Forward,
            }
        };
        match fault {
            Fault::Lose => {
                self.reached.send_replace(true);
                CallHandling::Lost
            }
            Fault::LoseAnswer => CallHandling::Unanswered,
            Fault::Answer(status, code) => CallHandling::Reject(status, code),
            Fault::Hold => {
                let mut released = self.released.subscribe();
                self.reached.send_replace(true);
                released.wait_for(|released| *released).await.unwrap();
                CallHandling::Late
            }
        }
    }

    /// Reports that the fault was injected into a call.
    pub fn report_fault_reached(&self) {
        self.reached.send_replace(true);
    }

    /// Reports that a delayed call was carried out or refused.
    pub fn report_delayed_call_done(&self) {
        self.done.send_replace(true);
    }

    /// Runs `other` until the fault is injected. Returns its result if it finishes before that.
    pub async fn run_until_fault<T>(&self, other: impl Future<Output = T>) -> Option<T> {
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
