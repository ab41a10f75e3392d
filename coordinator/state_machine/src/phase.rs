//! The autonomy phase of an agent decides how much it may do without an operator. An agent
//! qualifies for a higher phase through diagnoses that were judged correct, and a single violation
//! demotes it.

use crate::data::phases::day_number;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{
    authority, bounds, cluster_cap, confinement, origin, policy, sample, standing, taken,
    track_record, verdicts,
};
use picket_core::action::Action;
use picket_core::ids::{AgentKind, EntryId, IncidentId, Principal};
use picket_core::invariants::Invariant;
use picket_core::limits::{LimitRule, Message, Violation, Wording};
use picket_core::origin::TrackRecord;
use picket_core::outcome::{Adjudication, Outcome};
use picket_core::phase::{
    GateRule, Phase, PhaseState, evaluate_promotion_gate, evaluate_promotion_gate_with_wording,
};
use picket_core::playbook::PLAYBOOK;

/// Returns the autonomy phase that applies to this action: the agent's in its cluster, or a lower
/// one if the policy or a team limits the phase for such actions.
pub(crate) fn effective_phase(state: &State, entry: &Entry) -> Phase {
    let of_teams = state.policy_record.restrictions.iter();
    of_teams
        .filter_map(|one| one.cap_on(entry.agent(), entry.view.work.action()))
        .fold(phase_under_policy(state, entry), Phase::min)
}

/// Returns the phase before the caps of teams. Cedar rules see this one, or a team could get around
/// a rule that forbids an action only in Autonomous.
pub(crate) fn phase_under_policy(state: &State, entry: &Entry) -> Phase {
    let action = entry.view.work.action();
    let caps = state.settings.caps.iter().filter(|cap| {
        cap.covers(entry.agent(), action)
            && (state.knows_selectors() || cap.names_exactly(&action.service))
    });
    caps.map(|cap| cap.at_most)
        .fold(uncapped_phase(state, entry), Phase::min)
}

/// Returns true if a cap of the policy or of a team would keep even an Autonomous agent from acting alone.
pub(crate) fn is_capped(state: &State, entry: &Entry) -> bool {
    lowest_cap(state, entry.agent(), entry.view.work.action()) < Phase::Autonomous
}

/// Returns the highest phase that the caps of the policy and of teams leave for the action.
pub(crate) fn lowest_cap(state: &State, agent: AgentKind, action: &Action) -> Phase {
    let of_policy = state
        .settings
        .caps
        .iter()
        .filter(|cap| cap.covers(agent, action));
    let of_teams = state.policy_record.restrictions.iter();
    of_teams
        .filter_map(|one| one.cap_on(agent, action))
        .chain(of_policy.map(|cap| cap.at_most))
        .fold(Phase::Autonomous, Phase::min)
}

/// Returns the agent's phase for this action, before the caps of the policy.
pub(crate) fn uncapped_phase(state: &State, entry: &Entry) -> Phase {
    let there = cluster_cap::phase_in(state, entry.agent(), entry.cluster());
    let known = state.phases.by_agent.get(&entry.agent());
    known.map_or(there, |known| {
        there.min(known.highest_phase_for(entry.view.work.action()))
    })
}

/// Returns the requirements of the agent's next promotion. The step from reversible actions to all
/// actions needs at least the mesh's.
pub(crate) fn next_gate(state: &State, agent: AgentKind) -> GateRule {
    let mesh = &state.settings.gate;
    let section = state.settings.agents.get(&agent);
    let mut rule = section.map_or(*mesh, |own| own.promotion.applied_to(mesh));
    if state.phases.phase_of(agent) == Phase::Autonomous {
        rule.accuracy_threshold = rule.accuracy_threshold.max(mesh.accuracy_threshold);
        rule.episodes_min = rule.episodes_min.max(mesh.episodes_min);
    }
    rule
}

/// Returns the violation that refuses an action because its autonomy phase is Observe (I7).
pub(crate) fn observe_phase_violation(entry: &Entry, wording: Wording) -> Violation {
    let why = wording.agent_in_observe(entry.agent());
    Violation::new(LimitRule::NotAllowed, Some(Invariant::I7), why)
}

/// Deletes an agent's accuracy record and moves it to Observe, because the record was collected
/// with another model, catalogue or calibration.
pub(crate) fn reset_accuracy_record(
    state: &mut State,
    who: &Principal,
    agent: AgentKind,
    why: &str,
) -> Reply {
    let wording = state.wording();
    demote(
        state,
        agent,
        Phase::Observe,
        &String::from(wording.evidence_reset(who, why)),
    );
    let known = state.phases.state_of(agent);
    let fresh = PhaseState {
        phase: known.phase,
        since: known.since,
        because: known.because,
        assist_in: known.assist_in,
        ..PhaseState::default()
    };
    state.phases.by_agent.insert(agent, fresh);
    sample::clear_unjudged_diagnoses_of_agent(state, agent);
    state.phases.watched.retain(|one| one.agent != agent);
    Reply::Done
}

/// Lowers an agent's autonomy phase and cancels its unclaimed entries. Undos continue, because
/// autonomy phases do not apply to them.
pub(crate) fn demote(state: &mut State, agent: AgentKind, to: Phase, because: &str) {
    taken::bar_after_demotion(state, agent, to);
    let now = state.now();
    let known = state.phases.by_agent.entry(agent).or_default();
    if to >= known.phase {
        return;
    }
    known.phase = to;
    known.since = now;
    known.because = because.to_owned();
    known.by_fiat = false;
    standing::follow_demotion(state, agent, None);
    cancel_unclaimed(state, |e| e.agent() == agent);
}

/// Moves an agent to Observe in every cluster. Unlike a demotion for its track record, this also
/// ends its grants of Assist, which do not depend on one.
pub(crate) fn return_to_observe(state: &mut State, agent: AgentKind, because: &str) {
    taken::bar_for_agent(state, agent, state.wording().demotion_since_stop(agent));
    demote(state, agent, Phase::Observe, because);
    standing::follow_demotion(state, agent, None);
    let known = state.phases.by_agent.entry(agent).or_default();
    if !known.assist_in.is_empty() {
        known.assist_in.clear();
        known.because = because.to_owned();
        cancel_unclaimed(state, |e| e.agent() == agent);
    }
}

/// Cancels the selected entries that no actuator has claimed, except undos.
pub(crate) fn cancel_unclaimed(state: &mut State, is_selected: impl Fn(&Entry) -> bool) {
    policy::cancel_unclaimed(state, |_, entry| is_selected(entry));
}

/// Sets an agent's autonomy phase at an operator's request. Lowering is always allowed. Raising
/// goes one phase at a time, the agent must meet the promotion criteria, and the operator must have
/// been shown the current stop epoch. The criteria do not apply under the demonstration CA.
pub(crate) fn set_phase(
    state: &mut State,
    who: &Principal,
    agent: AgentKind,
    to: Phase,
    shown: u64,
    why: &str,
) -> Reply {
    let now = state.now();
    let because = format!("{who}: {why}");
    if to == Phase::Observe {
        return_to_observe(state, agent, &because);
        return Reply::Done;
    }
    if !state.phases.is_promotion(agent, to) {
        demote(state, agent, to, &because);
        return Reply::Done;
    }
    if let Err(violation) = authority::check_shown_stop_epoch(state, shown) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let proven = state.phases.state_at(agent, now, state.settings.episode_ms);
    let (rule, mesh) = (next_gate(state, agent), state.settings.gate);
    let (_, missing) = evaluate_promotion_gate_with_wording(&proven, &rule, state.wording());
    let earned = match check_promotion(state, agent, to, missing) {
        Ok(earned) => earned,
        Err(refused) => return refused,
    };
    let known = state.phases.by_agent.entry(agent).or_default();
    known.phase = to;
    known.since = now;
    known.because = because;
    known.by_fiat = !earned;
    let needed_lower_gate = earned && !evaluate_promotion_gate(&proven, &mesh).missing.is_empty();
    known.promoted_under = needed_lower_gate.then_some(rule);
    Reply::Done
}

/// Returns whether the agent has earned a promotion that is allowed now. `missing` is what its
/// track record lacks.
pub(crate) fn check_promotion(
    state: &State,
    agent: AgentKind,
    to: Phase,
    mut missing: Vec<Message>,
) -> Result<bool, Reply> {
    let wording = state.wording();
    if state.stop.set {
        let why = wording.stop_is_set(&state.stop.by);
        return Err(Reply::refused(LimitRule::Stopped, why));
    }
    if to == Phase::Autonomous && state.phases.phase_of(agent) == Phase::Observe {
        missing.push(wording.assist_first());
    }
    if missing.is_empty() || state.settings.demonstration {
        return Ok(missing.is_empty());
    }
    let why = wording.promotion_not_earned(agent, to, wording.list(missing));
    Err(Reply::refused(LimitRule::NotAllowed, why))
}

/// Refuses a change whose sender saw another phase. It could turn a demotion into a promotion.
pub(crate) fn stale_phase_refusal(
    state: &State,
    agent: AgentKind,
    shown: Phase,
    to: Phase,
) -> Option<Reply> {
    let current = state.phases.phase_of(agent);
    (shown != current && to != Phase::Observe).then(|| {
        let why = state.wording().phase_has_changed(agent, shown, current);
        Reply::refused(LimitRule::NotAllowed, why)
    })
}

/// A verdict on whether an agent's diagnosis of one incident ("episode") was correct.
pub(crate) struct DiagnosisVerdict<'a> {
    pub agent: AgentKind,
    pub episode: &'a str,
    pub cause: &'a str,
    pub diagnosed: bool,
    pub stated: Option<f64>,
    pub correct: bool,
    pub record: TrackRecord,
}

pub(crate) enum IncidentCountResult {
    Yes,
    Already,
    Full,
}

/// Adds a judged incident to the agent's accuracy record, at most once a day, and lowers the
/// agent's autonomy phase if its accuracy is too low.
pub(crate) fn count_judged_incident(
    state: &mut State,
    judgement: DiagnosisVerdict<'_>,
) -> IncidentCountResult {
    let wording = state.wording();
    let DiagnosisVerdict {
        agent,
        episode,
        cause,
        diagnosed,
        stated,
        correct,
        record,
    } = judgement;
    let now = state.now();
    let prefix = track_record::key_prefix(record);
    let key = format!("{prefix}{agent}/{episode}");
    let episode_ms = state.settings.episode_ms;
    if state
        .phases
        .episodes
        .get(&key)
        .is_some_and(|at| now.since_ms(*at) < episode_ms)
    {
        return IncidentCountResult::Already;
    }
    if state.phases.episodes.len() >= state.settings.episodes_max {
        state.phases.prune(now, episode_ms);
        if state.phases.episodes.len() >= state.settings.episodes_max {
            return IncidentCountResult::Full;
        }
    }
    state.phases.episodes.insert(key, now);
    let known = state.phases.by_agent.entry(agent).or_default();
    // A promotion requires days of evidence, and mitigations must not supply them.
    if record != TrackRecord::Mitigations {
        known.first_at.get_or_insert(now);
        known.last_at = Some(now);
    }
    if let Some(counts) = track_record::separate_counts(record, known) {
        counts.episodes += 1;
        counts.correct += u32::from(correct);
        // The agent named no cause, so its coverage is what it would be without this proposal.
        known.abstained += 1;
    } else if diagnosed {
        known.episodes += 1;
        known.correct += u32::from(correct);
        known
            .groups
            .record_episode(day_number(now, episode_ms), cause, correct);
        if let Some(stated) = stated {
            known.reliability.record_outcome(stated, correct);
        }
    } else {
        known.abstained += 1;
    }
    let reading = evaluate_promotion_gate(known, &state.settings.gate);
    let (at, high) = (known.phase, reading.accuracy_high);
    // The threshold of the promotion holds, so that a later change of the policy neither demotes
    // the agent nor shields autonomy that it earned under a higher one.
    let mesh = state.settings.gate.accuracy_threshold;
    let promoted_at = known.promoted_under.map(|rule| rule.accuracy_threshold);
    if high < promoted_at.unwrap_or(mesh).min(mesh) {
        demote(
            state,
            agent,
            at.lower(),
            &String::from(wording.accuracy_too_low(high)),
        );
    }
    IncidentCountResult::Yes
}

/// Like [`count_judged_incident`]. A verdict on a mitigation is the incident's only one, so it also
/// counts the diagnosis whose remedy failed before. Otherwise that mistake would leave no trace.
pub(crate) fn count_verdict(
    state: &mut State,
    incident: &IncidentId,
    verdict: DiagnosisVerdict<'_>,
) -> IncidentCountResult {
    let has_failed = |e: &&Entry| {
        state.is_for_incident(e, verdict.agent, incident)
            && e.was_claimed()
            && !e.is_step()
            && !e.is_undo()
            && origin::rules(state, e).record == Some(TrackRecord::Diagnoses)
            && (!verdict.correct || matches!(e.view.outcome, Some(Outcome::NoEffect { .. })))
    };
    if verdict.record == TrackRecord::Mitigations
        && let Some(entry) = state.entries.values().rfind(has_failed)
    {
        let cause = entry.view.proposal.cause.to_string();
        let episode = format!("{}|{cause}", entry.view.work.action().service);
        let earlier = DiagnosisVerdict {
            agent: verdict.agent,
            episode: &episode,
            cause: &cause,
            diagnosed: true,
            stated: None,
            correct: false,
            record: TrackRecord::Diagnoses,
        };
        if matches!(
            count_judged_incident(state, earlier),
            IncidentCountResult::Full
        ) {
            return IncidentCountResult::Full;
        }
    }
    count_judged_incident(state, verdict)
}

/// Records an operator's verdict on whether an incident was diagnosed correctly.
pub(crate) fn record_adjudication(
    state: &mut State,
    who: &Principal,
    judgement: &Adjudication,
) -> Reply {
    // Ignore the verdict if an operator's manual change to the cluster already counted as the
    // verdict on this incident.
    let is_counted = |e: &Entry| {
        e.view.by_others.is_some()
            && !confinement::is_confined(state, e.cluster())
            && state.is_for_incident(e, judgement.agent, &judgement.incident)
    };
    let is_about_playbook = state.rule_level() >= RuleLevel::PLAYBOOKS
        && judgement.agent == AgentKind::Sre
        && judgement.cause() == PLAYBOOK.as_str();
    if is_about_playbook || state.entries.values().any(is_counted) {
        return Reply::Done;
    }
    if let Some(reply) = verdicts::answer_if_judged(state, judgement) {
        if reply == Reply::Done {
            // The diagnosis may have been sampled only after its first verdict.
            sample::remove_judged_diagnosis(state, &judgement.incident);
        }
        return reply;
    }
    let judged = DiagnosisVerdict {
        agent: judgement.agent,
        episode: &judgement.episode,
        cause: judgement.cause(),
        diagnosed: judgement.diagnosed,
        stated: judgement.stated,
        correct: judgement.correct,
        record: track_record::of_verdict(state, judgement),
    };
    match count_verdict(state, &judgement.incident, judged) {
        IncidentCountResult::Yes | IncidentCountResult::Already => {
            verdicts::remember(state, who, judgement);
            sample::remove_judged_diagnosis(state, &judgement.incident);
            let watched = &mut state.phases.watched;
            watched.retain(|one| one.has_failed || one.incident != judgement.incident);
            Reply::Done
        }
        IncidentCountResult::Full => {
            let (have, max) = (state.phases.episodes.len(), state.settings.episodes_max);
            bounds::capacity_refusal(state.wording().too_many_adjudications(have, max))
        }
    }
}

/// Counts a regression as a wrong diagnosis in the agent's accuracy record. Recoveries that Picket
/// observes itself do not count towards a promotion. A regression in a joined cluster caps that
/// cluster instead. A request or a playbook says nothing about the agent.
pub(crate) fn count_regression(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id).filter(|e| !e.is_undo()) else {
        return;
    };
    let Some(record) = origin::rules(state, entry).record else {
        return;
    };
    let (agent, cluster) = (entry.agent(), entry.cluster().clone());
    if confinement::is_confined(state, &cluster) {
        let why = format!("{id} made {} worse", entry.view.work.action().service);
        cluster_cap::lower_after_regression(state, &cluster, why);
        return;
    }
    if record != TrackRecord::Diagnoses
        && let Some(counts) =
            track_record::separate_counts(record, state.phases.by_agent.entry(agent).or_default())
    {
        counts.regressed += 1;
    }
    // If the table of judged incidents is full, the regression is not counted here. The action
    // pages an operator, who judges it.
    let episode = format!("regressed/{id}");
    let _ = count_judged_incident(
        state,
        DiagnosisVerdict {
            agent,
            episode: &episode,
            cause: &episode,
            diagnosed: true,
            stated: None,
            correct: false,
            record: TrackRecord::Diagnoses,
        },
    );
}

/// Counts an invariant violation that another component reported, and demotes the responsible agent
/// to Observe. From rule level 9 on, a cluster's report caps only that cluster.
pub(crate) fn record_reported_violation(
    state: &mut State,
    who: &Principal,
    invariant: Invariant,
    agent: Option<AgentKind>,
    detail: &str,
) -> Reply {
    let wording = state.wording();
    state.count_violation(invariant);
    *state.reported.entry(invariant).or_insert(0) += 1;
    let because = String::from(wording.violation_reported(invariant.as_str(), who, detail));
    if let Some(cluster) = who.cluster()
        && state.rule_level() >= RuleLevel::JOINED_CLUSTERS
    {
        cluster_cap::set(state, cluster, Phase::Observe, because, true);
        return Reply::Done;
    }
    // If it is not known which agent is responsible, all of them are demoted.
    let agent = agent.filter(|agent| state.manifest(*agent).is_some());
    let responsible = agent.map_or_else(|| state.agent_names(), |a| vec![a]);
    for agent in responsible {
        let known = state.phases.by_agent.entry(agent).or_default();
        known.violations = known.violations.saturating_add(1);
        return_to_observe(state, agent, &because);
    }
    Reply::Done
}

/// Moves all agents to Observe if `apply` found a violated invariant, because then the coordinator
/// itself is faulty.
pub(crate) fn demote_agents_if_invariant_violated(state: &mut State, before: u64) {
    if state.internal_violation_count() <= before {
        return;
    }
    for agent in state.agent_names() {
        let known = state.phases.by_agent.entry(agent).or_default();
        known.violations = known.violations.saturating_add(1);
        return_to_observe(state, agent, "the coordinator found an invariant broken");
    }
}

/// Counts diagnoses that were not judged in time as wrong.
pub(crate) fn expire_unjudged_diagnoses(state: &mut State) {
    let now = state.now();
    while let Some(due) = state.phases.sample.0.pop_front_if(|due| due.by <= now) {
        let episode = format!("unanswered/{}", due.incident);
        let judged = DiagnosisVerdict {
            agent: due.agent,
            episode: &episode,
            cause: &due.cause,
            diagnosed: true,
            stated: None,
            correct: false,
            record: TrackRecord::Diagnoses,
        };
        let _ = count_judged_incident(state, judged);
    }
}
