//! Counts changes that operators made on their own as evidence for or against Picket's proposals.
//! The evidence is independent, because Picket did not prompt the changes.

use crate::phase::{self, DiagnosisVerdict, IncidentCountResult};
use crate::reply::Reply;
use crate::state::State;
use crate::{authority, bounds, confinement, grade, lasting, ledger, origin, sample};
use picket_core::foreign::ForeignEvidence;
use picket_core::ids::EntryId;
use picket_core::limits::LimitRule;

/// Records whether an operator's manual change agreed with a proposal. Counts once per entry, and
/// only if Picket did not carry out the action itself, or the change takes a watched saving back.
/// A joined cluster's report is only shown, because the agent's track record decides its phase in
/// all clusters.
pub(crate) fn record_manual_change_evidence(
    state: &mut State,
    id: &EntryId,
    observer_epoch: u64,
    evidence: &ForeignEvidence,
) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    if let Err(refused) = grade::check_observer_epoch(state, entry, observer_epoch) {
        return refused;
    }
    let proposal = &entry.view.proposal;
    let is_evidence = !(entry.was_claimed() || entry.is_undo() || proposal.replay);
    let Some(record) = origin::rules(state, entry).record.filter(|_| is_evidence) else {
        if !evidence.agrees && lasting::mark_failed(state, |one| one.entry == *id) {
            return Reply::Done;
        }
        return Reply::refused(LimitRule::NotAllowed, state.wording().not_evidence(id));
    };
    if entry.view.by_others.is_some() {
        return Reply::Done;
    }
    let (agent, incident, cause) = (
        proposal.agent,
        proposal.incident.clone(),
        proposal.cause.to_string(),
    );
    let episode = format!("{}|{cause}", entry.view.work.action().service);
    let judged = DiagnosisVerdict {
        agent,
        episode: &episode,
        cause: &cause,
        diagnosed: true,
        stated: None,
        correct: evidence.agrees,
        record,
    };
    if !confinement::is_confined(state, entry.cluster()) {
        if matches!(
            phase::count_verdict(state, &incident, judged),
            IncidentCountResult::Full
        ) {
            let (have, max) = (state.phases.episodes.len(), state.settings.episodes_max);
            return bounds::capacity_refusal(state.wording().too_many_episodes(have, max));
        }
        sample::remove_judged_diagnosis(state, &incident);
    }
    let now = state.now();
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.by_others = Some(Box::new(ForeignEvidence {
            at: now,
            ..evidence.clone()
        }));
    }
    ledger::append_to_change_log(state, id);
    Reply::Done
}
