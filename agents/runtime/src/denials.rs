//! Tracks the actions that operators have denied. The coordinator would refuse them anyway, but
//! this lets the agent try another remedy instead.

use picket_core::action::{Action, Digest, RemediationKind};
use picket_core::cause::Cause;
use picket_core::change::Suspect;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::steps::ObjectStep;
use picket_core::time::Timestamp;
use std::collections::VecDeque;

/// Maximum number of operator denials that are remembered. The oldest are dropped first.
const DENIALS_MAX: usize = 1_000;

#[derive(Debug)]
struct Denial {
    incident: IncidentId,
    service: ServiceId,
    kind: RemediationKind,
    cause: Cause,
    at: Timestamp,
    /// The incident that people saw.
    shown: IncidentId,
    /// The steps of a restore, which any case of its change could propose again.
    steps: Vec<Digest>,
}

#[derive(Debug, Default)]
pub(super) struct DenialHistory(VecDeque<Denial>);

/// Returns true if an operator denied this entry or an earlier proposal of its action.
pub(super) fn is_denied(entry: &LedgerEntry) -> bool {
    let by_person = |rule| matches!(rule, LimitRule::DeniedByHuman | LimitRule::DeniedBefore);
    entry.state == EntryState::Denied && entry.violations.iter().any(|v| by_person(v.rule))
}

impl DenialHistory {
    /// Records the entry if an operator denied it. `incident` is the id of the case that proposed it.
    pub(super) fn record(&mut self, entry: &LedgerEntry, incident: IncidentId) {
        if !is_denied(entry) {
            return;
        }
        let (proposal, action) = (&entry.proposal, entry.work.action());
        let steps = action.remediation.steps().iter();
        self.0.push_back(Denial {
            incident,
            service: action.service.clone(),
            kind: action.kind(),
            cause: proposal.cause,
            at: entry.history.last().map_or(Timestamp(0), |(at, _)| *at),
            shown: proposal.incident.clone(),
            steps: steps.map(ObjectStep::digest).collect(),
        });
        if self.0.len() > DENIALS_MAX {
            self.0.pop_front();
        }
    }

    /// Forgets the denials from before a person asked again. The coordinator still refuses what
    /// that person may not ask for.
    pub(super) fn forget_until(&mut self, incident: &Incident, shown: &IncidentId, at: Timestamp) {
        self.0.retain(|d| {
            let is_own = d.incident == incident.id || incident.services.contains(&d.service);
            let is_its_plan = !d.steps.is_empty() && d.shown == *shown;
            d.at > at || !(is_own || is_its_plan)
        });
    }

    /// Returns true if an operator denied a restore with one of these steps.
    pub(super) fn has_denied_step(&self, steps: &[ObjectStep]) -> bool {
        let mut digests = steps.iter().map(ObjectStep::digest);
        digests.any(|step| self.0.iter().any(|d| d.steps.contains(&step)))
    }

    /// Returns true if an operator denied an action that would have taken the change back.
    pub(super) fn has_denied_repair_of(&self, suspect: &Suspect) -> bool {
        use RemediationKind as R;
        let is_repair = |d: &Denial| {
            matches!(d.kind, R::Rollback | R::RevertChange)
                && d.service == suspect.workload
                && d.at >= suspect.change.at
        };
        self.0.iter().any(is_repair) || self.has_denied_step(suspect.restore_steps())
    }

    /// Like [`Self::is_denied_for`], for any cause and any workload of the incident.
    pub(super) fn is_kind_denied(
        &self,
        incident: &Incident,
        kind: RemediationKind,
        known: impl Fn(&IncidentId) -> bool,
    ) -> bool {
        self.0.iter().filter(|d| d.kind == kind).any(|d| {
            d.incident == incident.id
                || (!known(&d.incident)
                    && incident.services.contains(&d.service)
                    && incident.onset <= d.at)
        })
    }

    /// Returns whether an operator denied this kind of action for this incident.
    ///
    /// Incidents get new ids when the agent restarts. A denial for an id that is not `known`
    /// therefore also applies if the incident has the same cause and began before the denial.
    pub(super) fn is_denied_for(
        &self,
        incident: &Incident,
        cause: Cause,
        action: &Action,
        known: impl Fn(&IncidentId) -> bool,
    ) -> bool {
        self.0
            .iter()
            .filter(|d| d.service == action.service && d.kind == action.kind())
            .any(|d| {
                let is_older_name =
                    || !known(&d.incident) && d.cause == cause && incident.onset <= d.at;
                d.incident == incident.id || is_older_name()
            })
            || self.has_denied_step(action.remediation.steps())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{self, action, shop};
    use picket_core::action::Remediation;

    fn incident(id: &str, onset: i64) -> Incident {
        let onset = Timestamp(onset);
        Incident {
            opened_at: onset,
            onset,
            updated_at: onset,
            ..samples::incident(id)
        }
    }

    #[test]
    fn denial_survives_change_of_incident_id() {
        let (kind, cause) = (RemediationKind::RolloutRestart, Cause::StuckProcess);
        let denial = Denial {
            incident: "first".into(),
            service: shop("cart"),
            kind,
            cause,
            at: Timestamp(100),
            shown: "first".into(),
            steps: Vec::new(),
        };
        let denials = DenialHistory([denial].into());
        let restart = action(Remediation::RolloutRestart);
        let applies = |incident, cause, known: &[&str]| {
            denials.is_denied_for(&incident, cause, &restart, |id| {
                known.contains(&id.as_str())
            })
        };
        assert!(
            applies(incident("first", 150), Cause::MemoryLeak, &["first"]),
            "a denial must apply to its own incident even if the cause changes"
        );
        assert!(
            !applies(incident("second", 50), cause, &["first", "second"]),
            "a denial must not apply to another concurrent incident"
        );
        assert!(
            applies(incident("second", 50), cause, &["second"]),
            "a denial must still apply after a restart changes the incident's id"
        );
        assert!(
            !applies(incident("second", 150), cause, &["second"]),
            "a denial must not apply to an incident that began after it"
        );
        let quarantine = action(Remediation::Quarantine);
        assert!(!denials.is_denied_for(&incident("first", 50), cause, &quarantine, |_| true));
    }
}
