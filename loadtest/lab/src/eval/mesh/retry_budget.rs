//! Decides whether an error from an agent, observer or actuator aborts a simulated run.

use picket_core::ports::{PortError, PortResult};

/// Maximum number of consecutive steps with a transient error. One more fails the run.
const CONSECUTIVE_FAILED_STEPS_MAX: u32 = 60;

/// Tolerates transient errors, such as stale facts, for a limited number of consecutive steps. Each
/// role retries in the next step.
#[derive(Default)]
pub struct RetryBudget {
    pub is_enabled: bool,
    last_error: Option<PortError>,
    steps: u32,
}

impl RetryBudget {
    pub fn record(&mut self, stepped: PortResult<()>) -> PortResult<()> {
        match stepped {
            Err(
                error @ (PortError::Unavailable { .. }
                | PortError::Full { .. }
                | PortError::Timeout { .. }),
            ) if self.is_enabled => {
                self.last_error = Some(error);
                Ok(())
            }
            other => other,
        }
    }

    pub fn end_step(&mut self) -> PortResult<()> {
        match self.last_error.take() {
            Some(error) if self.steps >= CONSECUTIVE_FAILED_STEPS_MAX => Err(error),
            Some(_) => {
                self.steps += 1;
                Ok(())
            }
            None => {
                self.steps = 0;
                Ok(())
            }
        }
    }
}
