//! Finds earlier incidents of the same kind, and the actions that helped to resolve them.

use crate::backend::SqlBackend;
use crate::decision::Decision;
use crate::sql::{Cell, Statement, parse_records, text_cell};
use picket_core::action::RemediationKind;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::outcome::Outcome;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Maximum number of a service's most recent incidents that are compared with the current one.
const COMPARED_INCIDENTS_MAX: usize = 200;
const SELECT_EARLIER_INCIDENTS: &str = "
    SELECT body FROM incidents WHERE service = $1 AND opened_at < $2
    ORDER BY opened_at DESC LIMIT $3";
const SELECT_DECISIONS_OF_INCIDENT: &str =
    "SELECT body FROM decisions WHERE incident = $1 AND service = $2";

/// The fields of an incident that are needed to decide whether it is a recurrence of an earlier
/// one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IncidentOccurrence {
    pub id: IncidentId,
    service: ServiceId,
    fingerprint: String,
    status: IncidentStatus,
    onset: Timestamp,
    updated_at: Timestamp,
}

impl From<&Incident> for IncidentOccurrence {
    fn from(incident: &Incident) -> Self {
        Self {
            id: incident.id.clone(),
            service: incident.service.clone(),
            fingerprint: incident.fingerprint.clone(),
            status: incident.status,
            onset: incident.onset,
            updated_at: incident.updated_at,
        }
    }
}

#[derive(Deserialize)]
struct StoredIncident {
    incident: IncidentOccurrence,
}

/// How often a service has had an incident with the same first symptom, and how often each kind of
/// remedy helped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecurrenceSummary {
    times: u64,
    /// True if the search reached its limit, so older incidents may be missing from the count.
    may_be_more: bool,
    helped: BTreeMap<RemediationKind, u64>,
    did_not_help: BTreeMap<RemediationKind, u64>,
}

impl RecurrenceSummary {
    /// Counts each kind of remedy once for each time, by its best result, so that none helps more
    /// often than the problem was seen.
    fn count_outcomes(&mut self, decisions: &[(u64, Decision)]) {
        let mut results = BTreeMap::<_, bool>::new();
        for (time, decision) in decisions
            .iter()
            .filter(|(time, decision)| *time > 0 && decision.undoes.is_none())
        {
            let has_helped = match decision.outcome {
                Some(Outcome::Recovered { .. }) => true,
                Some(Outcome::NoEffect { .. } | Outcome::Regressed { .. }) => false,
                Some(Outcome::Inconclusive { .. }) | None => continue,
            };
            *results
                .entry((time, decision.proposal.action.kind()))
                .or_default() |= has_helped;
        }
        for ((_, kind), has_helped) in results {
            let counts = if has_helped {
                &mut self.helped
            } else {
                &mut self.did_not_help
            };
            *counts.entry(kind).or_default() += 1;
        }
    }
}

/// Returns `None` if the store has no earlier incident of this kind.
pub async fn find_earlier_incidents(
    store: &impl SqlBackend,
    current: &IncidentOccurrence,
) -> PortResult<Option<RecurrenceSummary>> {
    let cells = [
        text_cell(&current.service),
        Cell::Number(current.onset.0),
        Cell::Number(COMPARED_INCIDENTS_MAX as i64),
    ];
    let earlier: Vec<StoredIncident> = parse_records(
        &store
            .rows(Statement::new(SELECT_EARLIER_INCIDENTS, cells))
            .await?,
    )?;
    let mut seen = RecurrenceSummary {
        may_be_more: earlier.len() == COMPARED_INCIDENTS_MAX,
        ..RecurrenceSummary::default()
    };
    let (mut onset, mut ids) = (current.onset, vec![current.id.clone()]);
    let mut decisions = Vec::new();
    for StoredIncident { incident } in earlier {
        if incident.fingerprint != current.fingerprint || ids.contains(&incident.id) {
            continue;
        }
        // A restarted agent opens a second incident for an ongoing problem, so only incidents that
        // ended before the next one began are counted.
        let was_over = incident.status == IncidentStatus::Resolved && incident.updated_at < onset;
        seen.times += u64::from(was_over);
        onset = onset.min(incident.onset);
        let cells = [text_cell(&incident.id), text_cell(&incident.service)];
        for decision in parse_records(
            &store
                .rows(Statement::new(SELECT_DECISIONS_OF_INCIDENT, cells))
                .await?,
        )? {
            decisions.push((seen.times, decision));
        }
        ids.push(incident.id);
    }
    seen.count_outcomes(&decisions);
    Ok((seen.times > 0).then_some(seen))
}

impl fmt::Display for RecurrenceSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.may_be_more { "at least " } else { "" };
        write!(
            f,
            "seen before: {bound}{}",
            format_occurrence_count(self.times)
        )?;
        for (counts, result) in [
            (&self.helped, "helped"),
            (&self.did_not_help, "did not help"),
        ] {
            for (kind, count) in counts {
                write!(
                    f,
                    ", {} {result} {}",
                    describe_remedy(*kind),
                    format_occurrence_count(*count)
                )?;
            }
        }
        Ok(())
    }
}

pub fn format_occurrence_count(count: u64) -> String {
    match count {
        1 => "once".to_owned(),
        2 => "twice".to_owned(),
        _ => format!("{count} times"),
    }
}

const fn describe_remedy(kind: RemediationKind) -> &'static str {
    match kind {
        RemediationKind::RolloutRestart => "a restart",
        RemediationKind::Rollback => "a rollback",
        RemediationKind::Scale => "scaling",
        RemediationKind::SetMemoryLimit => "a higher memory limit",
        RemediationKind::ExpandVolume => "a larger volume",
        RemediationKind::RenewCertificate => "a new certificate",
        RemediationKind::RevertChange => "a revert of a change",
        RemediationKind::Change => "a restore",
        other => other.as_str(),
    }
}
