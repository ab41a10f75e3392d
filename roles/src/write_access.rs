//! Checks regularly whether the cluster accepts the actuator's credentials. Otherwise an actuator
//! without actions would not notice that they are refused.

use picket_core::blind_spot::BlindSpot;
use picket_core::ports::{HealthReporter, PortError, PortResult};
use picket_kubernetes::KubernetesExecutor;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Real time between two checks.
const POLL_INTERVAL: Duration = Duration::from_secs(20);

/// Wraps the actuator's health reporter, and reports a failure while the cluster rejects the
/// actuator's credentials.
pub struct WriteAccessReporter<R> {
    reporter: R,
    last_error: Mutex<Option<PortError>>,
}

impl<R: HealthReporter> WriteAccessReporter<R> {
    /// Creates a reporter that assumes valid credentials until the first check.
    pub const fn new(reporter: R) -> Self {
        Self {
            reporter,
            last_error: Mutex::new(None),
        }
    }

    /// Checks the credentials regularly until the future is dropped.
    pub async fn poll_credentials(&self, cluster: &KubernetesExecutor) {
        let mut questions = tokio::time::interval(POLL_INTERVAL);
        questions.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            questions.tick().await;
            self.record_check(cluster.check_credentials().await);
        }
    }

    fn record_check(&self, answer: PortResult<()>) {
        *self
            .last_error
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = answer.err();
    }
}

impl<R: HealthReporter> HealthReporter for WriteAccessReporter<R> {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        let last_error = self
            .last_error
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        self.reporter
            .record_step(outcome.and(last_error.as_ref().map_or(Ok(()), Err)));
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        self.reporter.set_blind_spots(source, spots);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct RecordingReporter(Mutex<Vec<bool>>);

    impl HealthReporter for &RecordingReporter {
        fn record_step(&self, outcome: Result<(), &PortError>) {
            self.0.lock().unwrap().push(outcome.is_ok());
        }
    }

    #[test]
    fn reports_failure_while_token_is_refused() {
        let heard = RecordingReporter::default();
        let reporter = WriteAccessReporter::new(&heard);
        reporter.record_step(Ok(()));
        reporter.record_check(Err(PortError::Unavailable {
            what: "access review".into(),
            why: "the API server refuses the token".into(),
        }));
        reporter.record_step(Ok(()));
        reporter.record_check(Ok(()));
        reporter.record_step(Ok(()));
        reporter.record_step(Err(&PortError::Timeout {
            what: "a step".into(),
        }));
        assert_eq!(*heard.0.lock().unwrap(), [true, false, true, false]);
    }
}
