//! Durations that safety depends on, and the rules between them (docs/internals/protocol.md,
//! "Time").

use super::duration::Span;
use super::validate::ConfigProblem;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Timeouts, and how long permits, evidence and observed cluster state stay valid. All are measured
/// on the coordinator's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Timing {
    /// Time within which the actuator must claim a permit, or the permit expires.
    pub permit_ttl: Span,
    /// Time within which the actuator must report the result of an action that it has claimed.
    pub act_deadline: Span,
    /// Maximum age of a diagnosis's evidence when the actuator claims the action.
    pub evidence_ttl: Span,
    /// How long an action waits for approval.
    pub approval_ttl: Span,
    /// Time after which the agent is asked again to refresh the evidence of a waiting action.
    pub refresh_ttl: Span,
    /// Maximum age of the observer's cluster snapshot when the actuator claims an action.
    pub facts_ttl: Span,
    /// How long a cluster must be observed without interruption before Picket acts on it.
    pub warmup: Span,
    /// How long an action may wait for its lock before it goes to a person. It may wait three times
    /// as long for the disruption budget or the warm-up.
    pub queue_ttl: Span,
    /// How long the GitOps controller may take to sync a merged change to the cluster.
    pub sync_ttl: Span,
    /// How often the observer sends a cluster snapshot to the coordinator.
    pub facts_period: Span,
    /// Timeout of one write by the actuator (w).
    pub write_timeout: Span,
    /// Largest jump of the replicated clock at a leader change (ε).
    pub clock_jump: Span,
    /// Maximum relative drift between any two clocks (ρ), from 0 to below 0.2.
    pub clock_drift: f64,
    /// Expected duration of a leader election.
    pub election: Span,
    /// Longest network delay that is assumed for a message between components.
    pub message_delay: Span,
    /// Longest interval between two backups of the coordinator (`picket backup`).
    pub backup_period: Span,
    /// How long an actuator's journal keeps records that no backup covers.
    pub journal_age: Span,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            permit_ttl: Span::from_s(20),
            act_deadline: Span::from_s(30),
            evidence_ttl: Span::from_s(120),
            approval_ttl: Span::from_s(900),
            refresh_ttl: Span::from_s(30),
            facts_ttl: Span::from_s(10),
            warmup: Span::from_s(300),
            queue_ttl: Span::from_s(120),
            sync_ttl: Span::from_s(600),
            facts_period: Span::from_s(2),
            write_timeout: Span::from_s(3),
            clock_jump: Span::from_s(1),
            clock_drift: 0.01,
            election: Span::from_s(2),
            message_delay: Span::from_s(1),
            backup_period: Span::from_s(24 * 3600),
            journal_age: Span::from_s(7 * 24 * 3600),
        }
    }
}

impl Timing {
    /// Returns how long after first sending a claim the actuator may still start a write. Such a
    /// write finishes before `act_deadline`, even if clocks drift and the coordinator's clock jumps
    /// at a leader change.
    #[must_use]
    pub fn actuator_deadline_ms(&self) -> i64 {
        let rho = self.clock_drift;
        let room = self.act_deadline.ms() as f64 * (1.0 - rho)
            - self.clock_jump.ms() as f64
            - self.write_timeout.ms() as f64;
        (room / (1.0 + rho)).floor() as i64
    }

    /// Checks that the durations are consistent with each other. `lease_ttl_ms` comes from
    /// `distributed_locks.ttl_seconds`. `outer_lock_ms` is the time needed to acquire the etcd or
    /// Redis lock, or 0 if there is none.
    pub(super) fn check(
        &self,
        lease_ttl_ms: i64,
        outer_lock_ms: i64,
        problems: &mut Vec<ConfigProblem>,
    ) {
        let mut must = |holds: bool, key: &str, rule: String| {
            if !holds {
                problems.push(ConfigProblem::new(&format!("timing.{key}"), rule));
            }
        };
        let claim_timeout = self.message_delay.ms() * 2;
        let drift_ok = self.clock_drift.is_finite() && (0.0..0.2).contains(&self.clock_drift);
        must(
            drift_ok,
            "clock_drift",
            format!("{} is not a ratio between 0 and 0.2", self.clock_drift),
        );
        must(
            self.actuator_deadline_ms() >= self.write_timeout.ms(),
            "act_deadline",
            format!(
                "{} leaves the actuator only {} ms to start a write, which is less than \
                 write_timeout ({})",
                self.act_deadline,
                self.actuator_deadline_ms(),
                self.write_timeout
            ),
        );
        let lease_min = self.permit_ttl.ms() + claim_timeout + self.clock_jump.ms();
        must(
            lease_ttl_ms >= lease_min,
            "permit_ttl",
            format!(
                "the lease TTL of {lease_ttl_ms} ms (distributed_locks.ttl_seconds) must be at \
                 least permit_ttl + 2 * message_delay + clock_jump ({lease_min} ms)"
            ),
        );
        let claim_path = self.message_delay.ms() * 2
            + self.write_timeout.ms()
            + outer_lock_ms
            + self.election.ms()
            + claim_timeout;
        must(
            self.permit_ttl.ms() >= claim_path,
            "permit_ttl",
            format!(
                "{} is shorter than the time needed to claim a permit: 4 * message_delay + \
                 write_timeout + election + the time to acquire an outer lock ({claim_path} ms)",
                self.permit_ttl
            ),
        );
        let evidence_min =
            self.refresh_ttl.ms() + self.permit_ttl.ms() + claim_timeout + self.clock_jump.ms();
        must(
            self.evidence_ttl.ms() >= evidence_min,
            "evidence_ttl",
            format!(
                "{} is shorter than refresh_ttl + permit_ttl + 2 * message_delay + clock_jump \
                 ({evidence_min} ms)",
                self.evidence_ttl
            ),
        );
        let facts_min = 2 * self.facts_period.ms() + self.message_delay.ms() + self.election.ms();
        must(
            self.facts_ttl.ms() >= facts_min,
            "facts_ttl",
            format!(
                "{} is shorter than 2 * facts_period + message_delay + election ({facts_min} ms)",
                self.facts_ttl
            ),
        );
        // The journal must cover two backup periods, because one backup may fail, plus the duration
        // of an action that was claimed just before the last good backup.
        let journal_min = 2 * self.backup_period.ms() + self.act_deadline.ms();
        must(
            self.journal_age.ms() >= journal_min,
            "journal_age",
            format!(
                "{} is shorter than 2 * backup_period + act_deadline ({journal_min} ms)",
                self.journal_age
            ),
        );
    }

    /// Checks that the timeouts still last at least 3 real seconds if Picket's clock runs `speed`
    /// times as fast as real time, as it does in demos.
    ///
    /// # Errors
    /// Returns the durations that would be too short.
    pub fn check_speed(&self, speed: f64) -> Result<(), String> {
        if !speed.is_finite() || speed <= 0.0 {
            return Err(format!("--speed {speed} is not a positive number"));
        }
        let real_s = |span: Span| span.ms() as f64 / 1000.0 / speed;
        let named = [
            ("permit_ttl", self.permit_ttl),
            ("act_deadline", self.act_deadline),
            ("evidence_ttl", self.evidence_ttl),
            ("facts_ttl", self.facts_ttl),
            ("refresh_ttl", self.refresh_ttl),
        ];
        let short: Vec<_> = named
            .into_iter()
            .filter(|(_, span)| real_s(*span) < 3.0)
            .map(|(name, span)| format!("{name} ({span}) would last {:.1} s", real_s(span)))
            .collect();
        if short.is_empty() {
            Ok(())
        } else {
            Err(format!(
                "--speed {speed} is too fast: {}; at least 3 real seconds are needed",
                short.join(", ")
            ))
        }
    }
}
