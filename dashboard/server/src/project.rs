//! Pure functions that build the page's snapshot from the responses of the coordinator and the bus.

use crate::outage::{self, LastResponse};
use crate::wire::Clock;
use crate::wire::{
    Agent, ClusterFreshness, Entry, Freshness, Gate, Headline, Incident, InvariantCount, Lease,
    Safety, Snapshot, Stop, Tone, Unattributed,
};
use crate::{entry_view, incident_view, words};
use picket_core::coordination::{BreakerView, CoordinatorStatus, LedgerEntry};
use picket_core::ids::ClusterName;
use picket_core::incident_record::IncidentRecord;
use picket_core::invariants::Invariant;
use picket_core::parts::PartState;
use picket_core::phase::GateRule;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, HashMap};

/// The latest answers of the coordinator and the bus.
#[derive(Clone, Debug, Default)]
pub struct PolledState {
    /// The coordinator's status; `None` before its first answer.
    pub status: Option<CoordinatorStatus>,
    /// The ledger's entries.
    pub entries: Vec<LedgerEntry>,
    pub incidents: BTreeMap<String, IncidentRecord>,
    /// The time of the newest signal from each cluster.
    pub telemetry: BTreeMap<ClusterName, Timestamp>,
    /// Telemetry that belongs to no workload, by the topic of its cluster.
    pub unattributed: BTreeMap<String, Vec<Unattributed>>,
    /// Why the last poll failed and what happens next; empty if it succeeded.
    pub fault: String,
    /// When the coordinator last answered.
    pub coordinator: LastResponse,
    /// When the bus last answered.
    pub bus: LastResponse,
    /// The health of Picket's components.
    pub parts: Vec<PartState>,
}

/// Settings that do not change while the server runs.
#[derive(Clone, Debug)]
pub struct ViewSettings {
    /// The thresholds that an agent must meet to be promoted to the next autonomy phase.
    pub gate: GateRule,
    /// The person on whose behalf the buttons send commands.
    pub person: String,
    /// Telemetry older than this is shown as late.
    pub fresh_within_ms: i64,
}

/// Builds the snapshot. `now` is the time on the mesh's clock. The page's time advances with it
/// while the coordinator does not answer.
#[must_use]
pub fn build_snapshot(polled: &PolledState, settings: &ViewSettings, now: Timestamp) -> Snapshot {
    let status = polled.status.as_ref();
    let phase_of = |entry: &LedgerEntry| {
        status
            .and_then(|s| s.phases.get(&entry.proposal.agent))
            .map(|p| p.state.phase)
    };
    let mut entries: Vec<Entry> = polled
        .entries
        .iter()
        .map(|e| entry_view::to_entry_view(e, phase_of(e)))
        .collect();
    entries.sort_by(|a, b| {
        created_ms(b)
            .cmp(&created_ms(a))
            .then_with(|| b.id.cmp(&a.id))
    });
    let by_id: HashMap<&str, &Entry> = entries.iter().map(|e| (e.id.as_str(), e)).collect();
    let mut incidents: Vec<Incident> = polled
        .incidents
        .values()
        // An episode is listed only as the evidence of an action that is not over.
        .filter(|record| {
            let entry = record.entry.as_ref().and_then(|id| by_id.get(id.as_str()));
            !record.incident.is_episode() || entry.is_some_and(|entry| !entry.state.over)
        })
        .map(|record| {
            let id = record.entry.as_ref();
            let outcome = id
                .and_then(|id| polled.entries.iter().find(|e| e.id == *id))
                .and_then(|e| e.outcome.as_ref());
            incident_view::to_incident_view(
                record,
                id.and_then(|id| by_id.get(id.as_str()).copied()),
                outcome,
            )
        })
        .collect();
    incidents.sort_by(|a, b| {
        b.opened_at_ms
            .cmp(&a.opened_at_ms)
            .then_with(|| b.id.cmp(&a.id))
    });
    let is_episode = |view: &&Incident| {
        let record = polled.incidents.get(&view.id);
        record.is_some_and(|record| record.incident.is_episode())
    };
    let counted: Vec<_> = incidents
        .iter()
        .filter(|i| !is_episode(i))
        .cloned()
        .collect();
    let safety = Safety {
        parts: outage::to_component_views(&polled.parts),
        outage: outage::describe_outage(polled, now),
        ..build_safety_view(polled, &settings.gate)
    };
    Snapshot {
        clock: Clock {
            // While the coordinator does not answer, add the time since its last answer, so that
            // ages on the page keep growing.
            now_ms: status
                .map_or(now, |s| {
                    s.now.plus_ms(
                        polled
                            .coordinator
                            .at
                            .map_or(0, |at| now.since_ms(at).max(0)),
                    )
                })
                .0,
            leader: status.and_then(|s| s.leader),
            revision: status.map_or(0, |s| s.revision),
            restore_epoch: status.map_or(0, |s| s.restore_epoch),
            demonstration: status.is_some_and(|s| s.demonstration),
            person: settings.person.clone(),
            fault: if status.is_none() && polled.fault.is_empty() {
                "The coordinator has not responded yet.".to_owned()
            } else {
                polled.fault.clone()
            },
        },
        headline: build_headline(
            &safety,
            &counted,
            &entries,
            status.and_then(|s| s.breakers.first_key_value()),
        ),
        leases: status.map(lease_views).unwrap_or_default(),
        safety,
        freshness: outage::mark_unknown_freshness(
            build_freshness_view(polled, settings.fresh_within_ms),
            polled,
        ),
        unattributed: polled
            .unattributed
            .values()
            .flat_map(|senders| senders.iter().take(SENDERS_PER_CLUSTER_MAX))
            .cloned()
            .collect(),
        incidents,
        entries,
    }
}

fn created_ms(entry: &Entry) -> i64 {
    entry.history.first().map_or(0, |(at, _)| *at)
}

fn lease_views(status: &CoordinatorStatus) -> Vec<Lease> {
    status
        .leases
        .iter()
        .map(|l| Lease {
            scope: l.scope.to_string(),
            holder: l.holder.clone(),
            token: l.token.0,
            expires_at_ms: l.expires_at.0,
            waiting: l.waiting.clone(),
        })
        .collect()
}

fn build_safety_view(polled: &PolledState, rule: &GateRule) -> Safety {
    let status = polled.status.as_ref();
    let count = |i: Invariant| {
        status
            .and_then(|s| s.violations.get(&i))
            .copied()
            .unwrap_or(0)
    };
    Safety {
        violations: Invariant::ALL
            .into_iter()
            .map(|i| InvariantCount {
                id: i.as_str().to_owned(),
                says: i.statement().to_owned(),
                count: count(i),
            })
            .collect(),
        stop: status
            .map(|s| Stop {
                set: s.stop.set,
                epoch: s.stop.epoch,
                by: s.stop.by.clone(),
                stopping: s.stop.stopping,
                open_claims: s.stop.open_claims,
                fences_missing: s
                    .stop
                    .fences_missing
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
            })
            .unwrap_or_default(),
        agents: status
            .iter()
            .flat_map(|s| &s.phases)
            .map(|(kind, view)| {
                let (state, gate) = (&view.state, &view.gate);
                Agent {
                    id: kind.to_string(),
                    title: words::agent_label(kind).to_owned(),
                    phase: state.phase.to_string(),
                    since_ms: state.since.0,
                    because: state.because.clone(),
                    by_fiat: state.by_fiat,
                    gate: Gate {
                        episodes: state.episodes,
                        correct: state.correct,
                        abstained: state.abstained,
                        violations: state.violations,
                        accuracy: gate.accuracy,
                        low: gate.accuracy_low,
                        high: gate.accuracy_high,
                        threshold: rule.accuracy_threshold,
                        coverage: gate.coverage,
                        coverage_min: rule.coverage_min,
                        episodes_min: rule.episodes_min,
                        missing: gate.missing.clone(),
                    },
                }
            })
            .collect(),
        ..Safety::default()
    }
}

fn build_freshness_view(polled: &PolledState, fresh_within_ms: i64) -> Freshness {
    let status = polled.status.as_ref();
    let mut clusters: BTreeMap<&ClusterName, ClusterFreshness> = BTreeMap::new();
    for (cluster, at) in &polled.telemetry {
        clusters.entry(cluster).or_default().telemetry_at_ms = Some(at.0);
    }
    for (cluster, age_ms) in status.iter().flat_map(|s| &s.facts_age_ms) {
        let at = status.map(|s| s.now.plus_ms(-age_ms).0);
        clusters.entry(cluster).or_default().facts_at_ms = at;
    }
    Freshness {
        clusters: clusters
            .into_iter()
            .map(|(cluster, of)| ClusterFreshness {
                cluster: cluster.to_string(),
                ..of
            })
            .collect(),
        fresh_within_ms,
    }
}

/// Maximum number of senders of unattributed telemetry listed per cluster. Those with the most
/// signals are listed first.
const SENDERS_PER_CLUSTER_MAX: usize = 20;
/// Maximum number of services named in the headline; the rest are counted.
const SERVICES_IN_HEADLINE_MAX: usize = 3;

/// Returns the sentence about incidents that Picket cannot solve, most severe first, or
/// `None` if there are none.
fn describe_unsolved_incidents(incidents: &[Incident]) -> Option<String> {
    let mut needing: Vec<_> = incidents
        .iter()
        .filter(|i| i.needs_person_since_ms.is_some())
        .collect();
    if needing.is_empty() {
        return None;
    }
    needing.sort_by_key(|i| (i.severity, i.needs_person_since_ms));
    let mut names: Vec<_> = needing
        .iter()
        .take(SERVICES_IN_HEADLINE_MAX)
        .map(|i| i.service.rsplit('/').next().unwrap_or_default().to_owned())
        .collect();
    if needing.len() > SERVICES_IN_HEADLINE_MAX {
        names.push(format!("{} more", needing.len() - SERVICES_IN_HEADLINE_MAX));
    }
    Some(format!(
        "{} a person: {}.",
        words::format_count(needing.len(), "incident needs", "incidents need"),
        names.join(", ")
    ))
}

/// Builds the headline. It answers three questions: is everything safe, what is Picket
/// doing, and do I need to act?
fn build_headline(
    safety: &Safety,
    incidents: &[Incident],
    entries: &[Entry],
    breaker: Option<(&ClusterName, &BreakerView)>,
) -> Headline {
    let violated: Vec<_> = safety
        .violations
        .iter()
        .filter(|v| v.count > 0)
        .map(|v| v.id.as_str())
        .collect();
    let waiting = entries
        .iter()
        .filter(|e| e.can.iter().any(|c| c == "approve"))
        .count();
    let look = entries
        .iter()
        .filter(|e| e.paging && !e.can.iter().any(|c| c == "approve"))
        .count();
    let acting: Vec<_> = entries
        .iter()
        .filter(|e| !e.state.over && e.state.tone == Tone::Acting)
        .collect();
    let open = match incidents.iter().filter(|i| i.open).count() {
        0 => "No open incidents".to_owned(),
        n => words::format_count(n, "open incident", "open incidents"),
    };
    let mut tone = if acting.is_empty() {
        Tone::Quiet
    } else {
        Tone::Acting
    };
    let mut text = match acting.as_slice() {
        [] => format!("{open}."),
        [one] => format!(
            "{open}, 1 fix in progress: {} ({}).",
            one.action, one.state.words
        ),
        many => format!("{open}, {} fixes in progress.", many.len()),
    };
    let asked = [
        (waiting > 0).then(|| {
            format!(
                "{} your approval.",
                words::format_count(waiting, "fix needs", "fixes need")
            )
        }),
        (look > 0).then(|| {
            format!(
                "{} manual review.",
                words::format_count(look, "result needs", "results need")
            )
        }),
        describe_unsolved_incidents(incidents),
    ];
    if asked.iter().any(Option::is_some) {
        tone = Tone::Asks;
        text = format!(
            "{text} {}",
            asked.into_iter().flatten().collect::<Vec<_>>().join(" ")
        );
    } else {
        text.push_str(" Nothing needs your approval.");
    }
    if !safety.outage.is_empty() {
        // During an outage the summary may be stale, so show it only if an operator has to act.
        text = if tone == Tone::Asks {
            format!("{} Last known: {text}", safety.outage)
        } else {
            safety.outage.clone()
        };
        tone = Tone::Asks;
    }
    if let Some((cluster, breaker)) = breaker {
        tone = Tone::Asks;
        text = format!(
            "Picket has paused all actions in {cluster}: {}. Investigate, then run `picket \
             cluster reset`. {text}",
            breaker.why
        );
    }
    if safety.stop.set {
        tone = Tone::Asks;
        let stop = &safety.stop;
        text = match stop.open_claims {
            _ if !stop.stopping => {
                format!("STOP is set: Picket changes nothing until an operator releases it. {text}")
            }
            0 => format!(
                "STOP is set: waiting for {} to confirm that writes are blocked. {text}",
                stop.fences_missing.join(", ")
            ),
            n => {
                format!(
                    "STOP is set: waiting for {} still running. {text}",
                    words::format_count(n as usize, "action", "actions")
                )
            }
        };
    }
    if !violated.is_empty() {
        tone = Tone::Bad;
        text = format!(
            "{} was violated: the responsible agent is back in Observe. Read the audit log before \
             you resume. {text}",
            violated.join(", ")
        );
    }
    Headline { text, tone }
}

#[cfg(test)]
#[path = "project_tests.rs"]
mod tests;
