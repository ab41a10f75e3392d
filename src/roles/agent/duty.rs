//! Decides which replica of the agents works. Two would open each incident twice.

use crate::election::{CAMPAIGN_INTERVAL, Candidate, Standing};
use picket_core::ports::{Coordinator, HealthReporter, PortError, PortResult};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A replica that has won a new lease after this long without one starts over, because another may
/// have worked meanwhile.
const ABSENCE_MAX: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Duty {
    /// The coordinator has not answered since this replica started.
    Unknown(PortError),
    Standby,
    /// What the agents knew in an earlier term is outdated.
    Active {
        term: u64,
    },
}

impl Duty {
    /// Returns the duty after an election. `new_term` is used if a term begins.
    fn after(&self, result: PortResult<Standing>, was_absent: bool, new_term: u64) -> Self {
        match (self, result) {
            (_, Ok(Standing::Standby)) => Self::Standby,
            (Self::Active { .. }, Ok(Standing::Elected)) if !was_absent => self.clone(),
            // A coordinator of an earlier release holds no elections.
            (_, Ok(Standing::Elected)) | (Self::Unknown(_), Err(PortError::Refused { .. })) => {
                Self::Active { term: new_term }
            }
            (Self::Unknown(_), Err(error)) => Self::Unknown(error),
            // No agent can take a step without the coordinator.
            (_, Err(_)) => self.clone(),
        }
    }
}

/// Takes part in the election until the future is dropped. The replica stands by until the first
/// attempt has ended.
pub async fn campaign(candidate: &mut Candidate<impl Coordinator>, duty: &watch::Sender<Duty>) {
    let mut elected_at: Option<Instant> = None;
    let mut current = Duty::Unknown(PortError::Timeout {
        what: "the coordinator".to_owned(),
    });
    for round in 1..=u64::MAX {
        let token = candidate.token();
        let result = candidate.campaign().await;
        let is_late = elected_at.is_some_and(|at| at.elapsed() > ABSENCE_MAX);
        if result == Ok(Standing::Elected) {
            elected_at = Some(Instant::now());
        }
        let was_absent = is_late && token != candidate.token();
        let next = current.after(result, was_absent, round);
        if next == Duty::Standby && current != next {
            tracing::info!("another replica of the agents works; standing by");
        }
        current = next;
        duty.send_replace(current.clone());
        tokio::time::sleep(CAMPAIGN_INTERVAL).await;
    }
}

/// Keeps a replica that stands by from hiding the failures of the one that works.
pub struct ReporterOnDuty<R> {
    pub reporter: R,
    pub duty: watch::Receiver<Duty>,
}

impl<R: HealthReporter> HealthReporter for ReporterOnDuty<R> {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        if *self.duty.borrow() != Duty::Standby {
            self.reporter.record_step(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Standing::{Elected, Standby};

    #[test]
    fn a_term_begins_whenever_another_replica_may_have_worked() {
        let down = || PortError::Timeout {
            what: "the coordinator".into(),
        };
        let too_old = || Err(PortError::refused("the coordinator", "unknown scope"));
        let active = |term| Duty::Active { term };
        for (before, result, was_absent, after) in [
            (
                Duty::Unknown(down()),
                Err(down()),
                false,
                Duty::Unknown(down()),
            ),
            (Duty::Unknown(down()), too_old(), false, active(2)),
            (Duty::Standby, too_old(), false, Duty::Standby),
            (Duty::Standby, Err(down()), false, Duty::Standby),
            (Duty::Standby, Ok(Elected), false, active(2)),
            (active(1), Ok(Elected), false, active(1)),
            (active(1), Err(down()), true, active(1)),
            (active(1), Ok(Elected), true, active(2)),
            (active(1), Ok(Standby), false, Duty::Standby),
        ] {
            assert_eq!(before.after(result, was_absent, 2), after);
        }
    }
}
