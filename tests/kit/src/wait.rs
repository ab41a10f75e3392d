//! Repeats an attempt until it succeeds.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// It is generous, because only a failing test reaches it.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of one attempt: a `bool`, an `Option` or a `Result`.
pub trait Attempt {
    type Value;

    /// # Errors
    /// Returns the reason for the failure, if there is one to show.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Attempt for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Attempt for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!(" ({error})"))
    }
}

/// Returns the value of the first attempt that succeeds. Panics after a minute.
pub async fn eventually<A: Attempt>(what: &str, attempt: impl AsyncFnMut() -> A) -> A::Value {
    eventually_within(WAIT_TIMEOUT, what, attempt).await
}

/// Like [`eventually`], for a test that a longer wait could pass for the wrong reason.
pub async fn eventually_within<A: Attempt>(
    limit: Duration,
    what: &str,
    mut attempt: impl AsyncFnMut() -> A,
) -> A::Value {
    let (began, mut why) = (Instant::now(), String::new());
    let attempts = async {
        loop {
            match attempt().await.into_result() {
                Ok(value) => return value,
                Err(failure) => why = failure,
            }
            let pause = (began.elapsed() / 10).min(Duration::from_millis(100));
            tokio::time::sleep(pause.max(Duration::from_millis(5))).await;
        }
    };
    let value = tokio::time::timeout(limit, attempts).await;
    value.unwrap_or_else(|_| panic!("not within {limit:?}: {what}{why}"))
}

/// Like [`eventually`], for a test without a runtime.
pub fn eventually_blocking<A: Attempt>(what: &str, mut attempt: impl FnMut() -> A) -> A::Value {
    let began = Instant::now();
    loop {
        match attempt().into_result() {
            Ok(value) => return value,
            Err(why) => assert!(
                began.elapsed() < WAIT_TIMEOUT,
                "not within {WAIT_TIMEOUT:?}: {what}{why}"
            ),
        }
        std::thread::sleep(pause_after(began.elapsed()));
    }
}

/// Returns the pause between attempts that may each start a process. It grows with the wait.
pub(crate) fn pause_after(waited: Duration) -> Duration {
    (waited / 5).clamp(Duration::from_millis(100), Duration::from_secs(1))
}
