//! Sets the fence tag on an AWS resource and waits until AWS no longer accepts writes that were
//! signed before it.

use super::api::RequestTiming;
use super::executor::AwsTarget;
use super::horizon::{self, FenceState};
use super::read_lag::StaleReadBackoff;
use super::reading::AwsResourceState;
use super::stamp;
use crate::error::CallKind;
use crate::object::display_name;
use picket_core::ports::{PortError, PortResult};
use picket_core::scope::FencingToken;
use std::time::Instant;

/// Maximum number of steps to raise one fence, including reads and waits.
pub(super) const FENCE_STEPS_MAX: usize = 12;

/// The progress of raising a fence.
pub(super) enum FenceStep {
    /// The executor has written a tag or waited, and must read the resource again.
    Again,
    /// The call has waited as long as it may. The fence becomes effective after this many seconds.
    NotYet(u64),
    /// No earlier write can land any more.
    Passed,
}

/// The remaining wait time and the last tag write of a `prove` or `fence` call on AWS.
pub(super) struct FenceProgress {
    patience_s: u64,
    /// The fence's state before the last write, and a deadline. A read that still shows this state
    /// is outdated, and is repeated until the deadline.
    written: Option<(FenceState, Instant)>,
    lag: StaleReadBackoff,
}

impl FenceProgress {
    pub(super) fn new(patience_s: u64) -> Self {
        Self {
            patience_s,
            written: None,
            lag: StaleReadBackoff::default(),
        }
    }
}

impl AwsTarget {
    /// Takes the next step to raise a fence: sets its tag, records when a read first showed it, or
    /// waits for earlier signatures to expire. The tag writes are signed with the time of the read,
    /// so that a delayed request cannot lower a fence that is already effective.
    pub(super) async fn advance_fence(
        &self,
        needed: FencingToken,
        current: &AwsResourceState,
        server_time_s: i64,
        timing: RequestTiming,
        progress: &mut FenceProgress,
    ) -> PortResult<FenceStep> {
        if !horizon::is_clock_skew_acceptable(timing.signed_s, server_time_s) {
            return Err(self.clock_skew_error(timing, server_time_s));
        }
        let state = horizon::fence_state(
            needed,
            current.fence,
            current.seen,
            server_time_s,
            self.aws.lifetime_s,
        );
        if let Some((ended, until)) = progress.written
            && ended == state
        {
            return if progress.lag.pause(until).await {
                Ok(FenceStep::Again)
            } else {
                Err(self.stale_read_error())
            };
        }
        let tags = match state {
            FenceState::Missing => stamp::fence_tags(needed),
            FenceState::Unseen(fence) => stamp::fence_seen_tags(fence, server_time_s),
            FenceState::Pending(left_s) if progress.patience_s > 0 => {
                let wait_s = left_s.min(progress.patience_s);
                progress.patience_s -= wait_s;
                self.aws.clock.wait_s(wait_s).await;
                return Ok(FenceStep::Again);
            }
            FenceState::Pending(left_s) => return Ok(FenceStep::NotYet(left_s)),
            FenceState::Passed => return Ok(FenceStep::Passed),
        };
        self.set_tags(&current.snapshot.id, &tags, timing)
            .await
            .map_err(|e| self.to_port_error(e, CallKind::Write))?;
        progress.written = Some((state, timing.until));
        Ok(FenceStep::Again)
    }

    pub(super) fn contention_error(&self) -> PortError {
        PortError::Unavailable {
            what: format!("fence of {}", display_name(&self.at)),
            why: format!("the resource kept changing; gave up after {FENCE_STEPS_MAX} steps"),
        }
    }

    pub(crate) async fn fence(&self, token: FencingToken) -> PortResult<()> {
        let mut progress = FenceProgress::new(self.aws.patience_s);
        for _ in 0..FENCE_STEPS_MAX {
            let timing = self.aws.request_timing();
            let (current, server_time_s) = self.read(timing).await?;
            let Some(current) = current else {
                return Ok(());
            };
            match self
                .advance_fence(token, &current, server_time_s, timing, &mut progress)
                .await?
            {
                FenceStep::Again => {}
                FenceStep::Passed => return Ok(()),
                FenceStep::NotYet(left_s) => {
                    let why = format!(
                        "the fence is set, but a write signed before it may still take effect in \
                         the next {left_s} s"
                    );
                    return Err(PortError::Unavailable {
                        what: display_name(&self.at),
                        why,
                    });
                }
            }
        }
        Err(self.contention_error())
    }
}
