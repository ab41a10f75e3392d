//! The shadow report: actions that agents in Observe mode would have taken, and what happened
//! instead.

mod html;
mod summary;

pub use html::render_shadow_html;
pub use summary::{AgentSummary, EntryContribution, Statistic, summarize_by_agent};

use crate::port::StoredDecision;
use picket_core::cause::Cause;
use picket_core::ids::{AgentKind, EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An action that an agent would have taken.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ShadowedAction {
    pub id: EntryId,
    pub at: Timestamp,
    pub agent: AgentKind,
    pub service: ServiceId,
    /// The action in words, for example `scale east/shop/cart from 2 to 4 replicas`.
    pub action: String,
    pub cause: Cause,
    /// The diagnosis in one sentence.
    pub why: String,
    pub severity: Severity,
    /// Confidence in the diagnosis, from 0 to 1.
    pub confidence: f64,
    /// `None` if the saving is unknown.
    pub monthly_saving_usd: Option<f64>,
    pub incident: IncidentId,
    /// The evidence of the diagnosis that led to the action. `None` if the store never received the
    /// diagnosis.
    pub evidence: Option<Vec<WeightedEvidence>>,
    pub instead: ActualOutcome,
    /// Whether the agent was right: true if a user made the same change manually, false if a
    /// different one. Without a manual change, a user's review of the diagnosis decides.
    pub was_right: Option<bool>,
    /// Time from the agent's decision until a user made the same change manually.
    pub sooner_ms: Option<i64>,
}

/// One piece of evidence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WeightedEvidence {
    pub text: String,
    /// Contribution to the log-odds of the cause. A negative value is evidence against it.
    pub weight: f64,
}

/// What happened instead of the action, as far as the store knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "known", rename_all = "snake_case")]
pub enum ActualOutcome {
    /// A user changed the workload manually.
    ChangedByPeople {
        /// The change in words, for example `rolled it back`.
        what: String,
        /// True if the agent would have made the same change.
        agrees: bool,
    },
    /// The incident ended for an unknown reason.
    Ended { after_s: i64 },
    /// The incident is still open.
    StillOpen,
    /// The store does not have the incident.
    Nothing,
}

const NOT_KNOWN: &str = "not known";

impl fmt::Display for ActualOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ChangedByPeople { what, agrees: true } => {
                write!(f, "an operator made the same change: {what}")
            }
            Self::ChangedByPeople {
                what,
                agrees: false,
            } => write!(f, "an operator made a different change: {what}"),
            Self::Ended { after_s } => write!(
                f,
                "it ended after {}, reason unknown",
                format_duration(*after_s)
            ),
            Self::StillOpen => f.write_str("still open"),
            Self::Nothing => f.write_str(NOT_KNOWN),
        }
    }
}

fn format_duration(s: i64) -> String {
    picket_core::time::format_duration_ms(s.saturating_mul(1000))
}

impl ShadowedAction {
    #[must_use]
    pub fn from_decision(stored: StoredDecision) -> Self {
        let StoredDecision {
            decision,
            diagnosis,
            incident,
            is_correct,
        } = stored;
        let change = decision.by_others.as_ref();
        let instead = match (&decision.by_others, incident) {
            (Some(evidence), _) => ActualOutcome::ChangedByPeople {
                what: evidence.what.clone(),
                agrees: evidence.agrees,
            },
            (None, Some((IncidentStatus::Resolved, at))) => ActualOutcome::Ended {
                after_s: at.since_ms(decision.made_at).max(0) / 1000,
            },
            (None, Some((IncidentStatus::Open, _))) => ActualOutcome::StillOpen,
            (None, None) => ActualOutcome::Nothing,
        };
        let proposal = decision.proposal;
        Self {
            id: decision.id,
            at: decision.made_at,
            agent: decision.agent,
            service: proposal.action.service.clone(),
            action: proposal.action.sentence(),
            cause: proposal.cause,
            why: proposal.sentence,
            severity: decision.severity,
            confidence: proposal.confidence,
            monthly_saving_usd: proposal.monthly_saving_usd,
            incident: decision.incident,
            evidence: diagnosis.map(|d| {
                d.evidence
                    .into_iter()
                    .filter(|evidence| !crate::cites_withdrawn_document(evidence))
                    .map(|e| WeightedEvidence {
                        text: e.text,
                        weight: e.weight,
                    })
                    .collect()
            }),
            instead,
            was_right: change.map(|change| change.agrees).or(is_correct),
            sooner_ms: change
                .filter(|change| change.agrees)
                .map(|change| change.at.since_ms(decision.made_at).max(0)),
        }
    }
}

fn or_not_known(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NOT_KNOWN.to_owned(), |value| value.to_string())
}

/// Returns the actions as CSV (RFC 4180), with a header.
#[must_use]
pub fn render_shadow_csv(acts: &[ShadowedAction]) -> String {
    let header = "id,time,agent,workload,action,cause,why,severity,confidence,\
                  monthly_saving_usd,incident,instead,was_right,sooner_ms\r\n"
        .to_owned();
    acts.iter().fold(header, |text, act| {
        let cells = [
            act.id.to_string(),
            format_utc(act.at),
            act.agent.to_string(),
            act.service.to_string(),
            act.action.clone(),
            act.cause.to_string(),
            act.why.clone(),
            act.severity.to_string(),
            act.confidence.to_string(),
            or_not_known(act.monthly_saving_usd),
            act.incident.to_string(),
            act.instead.to_string(),
            or_not_known(act.was_right),
            or_not_known(act.sooner_ms),
        ];
        text + &cells.map(|cell| quote_csv_cell(&cell)).join(",") + "\r\n"
    })
}

/// Returns a cell of a CSV file that no spreadsheet evaluates as a formula.
#[must_use]
pub fn quote_csv_cell(cell: &str) -> String {
    let cell = &*picket_core::visible::lines(cell);
    // Spreadsheets skip leading white space, and some read the full-width signs too.
    let signs = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
    if cell.trim_start().starts_with(signs) && !cell.parse::<f64>().is_ok_and(f64::is_finite) {
        return quote_csv_cell(&format!("'{cell}"));
    }
    // In some countries, a spreadsheet begins a new cell at a semicolon or a tab.
    if cell.contains([',', ';', '\t', '"', '\r', '\n']) {
        format!("\"{}\"", cell.replace('"', "\"\""))
    } else {
        cell.to_owned()
    }
}

/// Formats a time in UTC, for example `2026-01-05 08:59:07Z`.
#[must_use]
pub fn format_utc(at: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(at.0).map_or_else(
        |_| at.to_string(),
        |time| time.strftime("%Y-%m-%d %H:%M:%SZ").to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::records::sample_stored_decision;
    use picket_core::foreign::ForeignEvidence;

    #[test]
    fn reports_unobserved_outcome_as_unknown() {
        let act = |stored| ShadowedAction::from_decision(stored);
        let alone = act(sample_stored_decision(1));
        assert_eq!(
            (alone.instead.to_string().as_str(), &alone.evidence),
            ("not known", &None)
        );
        let made_at = alone.at;
        let ended = StoredDecision {
            incident: Some((IncidentStatus::Resolved, made_at.plus_ms(720_000))),
            ..sample_stored_decision(1)
        };
        assert_eq!(
            act(ended).instead.to_string(),
            "it ended after 12 min, reason unknown"
        );
        let mut helped = sample_stored_decision(1);
        helped.decision.by_others = Some(ForeignEvidence {
            agrees: true,
            what: "rolled it back".into(),
            by: "kubectl".into(),
            at: made_at.plus_ms(9),
        });
        let acts = [act(sample_stored_decision(1)), act(helped)];
        let counted = &summarize_by_agent(&acts)[&acts[0].agent];
        assert_eq!((counted.same, counted.other, counted.not_known), (1, 0, 1));
        let lines: Vec<_> = render_shadow_csv(&acts)
            .lines()
            .map(str::to_owned)
            .collect();
        assert_eq!(lines.len(), 3);
        assert!(
            lines[1].ends_with(",not known")
                && lines[2].ends_with(",an operator made the same change: rolled it back,true,9"),
            "{lines:?}"
        );
        assert!(
            lines[1].contains(",not known,inc-"),
            "an unknown saving must not appear as 0: {}",
            lines[1]
        );
    }

    #[test]
    fn cells_with_separators_are_quoted() {
        assert_eq!(quote_csv_cell("a \"b\", c"), "\"a \"\"b\"\", c\"");
        assert_eq!(
            [quote_csv_cell("=1+1"), quote_csv_cell("-1.5")],
            ["'=1+1", "-1.5"]
        );
        assert_eq!(
            format_utc(Timestamp(1_767_603_547_000)),
            "2026-01-05 08:59:07Z"
        );
    }
}
