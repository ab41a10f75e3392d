//! Knows whether the models work and can be paid, and reports blind spots while they do not.

use crate::Investigator;
use crate::retries::{Failure, Now};
use picket_core::action::Digest;
use picket_core::blind_spot::{BlindSpot, MODEL_BUDGET, MODEL_FAILS, REPORTED_FOR_MS};
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_core::opinion::{ModelRequest, UnusableReason};
use picket_core::ports::ModelClient;
use picket_core::severity::Severity;
use picket_core::time::{HOUR_MS, Timestamp};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// One bad answer is chance. This many runs in a row without a conclusion are a failing model.
const FRUITLESS_RUNS_MAX: u32 = 3;
const BUDGET_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The least that the configuration allows. An answer that is cut off also shows a working server.
const PROBE_OUTPUT_TOKENS: u32 = 256;

/// What the latest runs have shown of one model.
#[derive(Default)]
pub(crate) struct ModelHealth {
    fruitless_runs: u32,
    trouble: Option<Trouble>,
}

struct Trouble {
    end: InvestigationEnd,
    /// False if the server works, but the answers are of no use.
    is_down: bool,
    tries: u32,
    next_try_at: Instant,
}

impl ModelHealth {
    pub fn record(&mut self, run: &Investigation, now: Now) {
        let tries = self.trouble.as_ref().map_or(0, |trouble| trouble.tries);
        let trouble = |is_down, next_try_at| Trouble {
            end: run.end.clone(),
            is_down,
            tries,
            next_try_at,
        };
        match Failure::of(run) {
            None if run.is_reused => {}
            None => *self = Self::default(),
            Some(Failure::Outage | Failure::Rejected) => {
                self.trouble = Some(trouble(true, now.after_failures(tries + 1)));
            }
            Some(Failure::HourSpent) => {}
            Some(Failure::IncidentSpent) if self.is_down() => {}
            Some(Failure::BadAnswer | Failure::Declined | Failure::IncidentSpent) => {
                self.fruitless_runs += 1;
                // A probe would succeed at once, before anyone has seen the blind spot.
                let shown_for = Duration::from_millis(REPORTED_FOR_MS.unsigned_abs());
                self.trouble = (self.fruitless_runs >= FRUITLESS_RUNS_MAX)
                    .then(|| trouble(false, now.instant + shown_for));
            }
        }
    }

    pub fn is_down(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.is_down)
    }

    /// Returns true if the model is failing and may be tried now, and counts that try. So an outage
    /// costs the same however many incidents wait.
    pub fn take_try(&mut self, now: Now) -> bool {
        let due = self.trouble.as_mut();
        let Some(trouble) = due.filter(|trouble| trouble.next_try_at <= now.instant) else {
            return false;
        };
        trouble.tries += 1;
        trouble.next_try_at = now.after_failures(trouble.tries + 1);
        true
    }

    pub fn blind_spot(&self, model: &str) -> Option<BlindSpot> {
        let end = &self.trouble.as_ref()?.end;
        Some(BlindSpot::new(
            MODEL_FAILS,
            format!("Incidents get no conclusion from {model}, because {end}."),
            "Run `picket doctor` where the agents run, and check the provider's status. Pages and \
             the rules' repairs go on, and Picket keeps trying the model.",
        ))
    }
}

/// Returns true if the model responds to a small request. It stands in for the retry of an
/// investigation when no incident waits for one.
pub(crate) async fn probe<M: ModelClient>(investigator: &Investigator<M>, now: Timestamp) -> bool {
    let request = ModelRequest {
        // One account for all probes would reach its cap some day.
        account: format!("probe-{}", now.0 / HOUR_MS),
        severity: Some(Severity::One),
        instructions: "This is a test of the connection. Answer with {\"ok\": true}.".to_owned(),
        data: "{}".to_owned(),
        schema: json!({
            "type": "object", "additionalProperties": false, "required": ["ok"],
            "properties": { "ok": { "type": "boolean" } },
        }),
        output_tokens_max: PROBE_OUTPUT_TOKENS,
        ..ModelRequest::default()
    };
    let key = Digest::of(format!("probe\n{}", now.0).as_bytes());
    let time = Duration::from_millis(investigator.limits.deadline.ms().unsigned_abs());
    let reply = timeout(time, investigator.model.ask(&key, request)).await;
    reply.is_ok_and(|reply| matches!(reply.text, Ok(_) | Err(UnusableReason::Truncated)))
}

/// What the hourly spending cap has refused.
#[derive(Default)]
pub(crate) struct Shortage {
    /// The gravest severity for which no money is left, and when to look again.
    spent: Option<(Severity, Instant)>,
    /// The gravest of the incidents that were refused and have not run again.
    pub waiting: Option<Severity>,
}

impl Shortage {
    pub fn record_refusal(&mut self, severity: Severity, now: Now) {
        let gravest = self.spent.map_or(Severity::Three, |(known, _)| known);
        self.spent = Some((gravest.max(severity), now.instant + BUDGET_CHECK_INTERVAL));
    }

    /// Finds out for which severities there is money again.
    pub async fn refresh(&mut self, model: &impl ModelClient, now: Now) {
        let Some((gravest, _)) = self.spent.filter(|(_, at)| *at <= now.instant) else {
            return;
        };
        self.spent = None;
        for severity in [Severity::One, Severity::Two, Severity::Three] {
            if severity <= gravest && !model.has_budget(severity).await {
                return self.record_refusal(severity, now);
            }
        }
    }

    pub fn allows(&self, severity: Severity) -> bool {
        self.spent.is_none_or(|(spent, _)| severity > spent)
    }

    pub fn blind_spot(&self) -> Option<BlindSpot> {
        let what = match self.waiting.max(self.spent.map(|(spent, _)| spent))? {
            Severity::One => {
                "No incident is investigated: the model's hourly spending cap is reached."
            }
            Severity::Two => {
                "Only Sev-1 incidents are investigated: the rest of the model's hourly spending cap \
                 is kept for them."
            }
            Severity::Three | Severity::Four => {
                "Only Sev-1 and Sev-2 incidents are investigated: the rest of the model's hourly \
                 spending cap is kept for them."
            }
        };
        let fix = "Raise diagnostics.models.hour_cap_usd, or wait: Picket investigates the open \
                   incidents when the cap has room again.";
        Some(BlindSpot::new(MODEL_BUDGET, what, fix))
    }
}
