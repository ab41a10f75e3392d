//! Pure functions that build the status and the snapshot from a caller's view.

use crate::lateness::describe_lateness;
use crate::outage::{self, LastResponse};
use crate::view::View;
use crate::wire::{
    Agent, Clock, ClusterFreshness, Entry, Freshness, Gate, Headline, Incident, InvariantCount,
    Lease, Safety, Snapshot, Stop, Tone, Unattributed,
};
use crate::{in_force, words};
use picket_core::access::{Permission, RolesView, Target};
use picket_core::coordination::{BreakerView, CoordinatorStatus, LedgerEntry};
use picket_core::ids::ClusterName;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::invariants::Invariant;
use picket_core::investigation::PublishedInvestigation;
use picket_core::parts::PartState;
use picket_core::phase::{GateRule, HeldAutonomy};
use picket_core::policy::PolicyView;
use picket_core::time::Timestamp;
use picket_dashboard_api::status::{Counts, Status, Versions};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

/// Maximum number of incidents in a snapshot. The list of incidents has all.
const SNAPSHOT_INCIDENTS_MAX: usize = 80;
/// The curves of an open incident grow this often, without a change of its record.
const CURVE_INTERVAL_MS: i64 = 15_000;

/// The latest answers of the coordinator and the bus.
#[derive(Clone, Debug, Default)]
pub struct PolledState {
    /// The coordinator's status; `None` before its first answer.
    pub status: Option<CoordinatorStatus>,
    /// The ledger's entries.
    pub entries: Vec<LedgerEntry>,
    pub roles: Option<Arc<RolesView>>,
    pub policy: Option<Arc<PolicyView>>,
    pub incidents: BTreeMap<String, Arc<IncidentRecord>>,
    /// By the incident.
    pub investigations: BTreeMap<String, Arc<PublishedInvestigation>>,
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

impl PolledState {
    pub fn before_first_answer() -> Self {
        Self {
            coordinator: LastResponse::NEVER,
            bus: LastResponse::NEVER,
            ..Self::default()
        }
    }
}

/// Settings that do not change while the server runs.
#[derive(Clone, Debug)]
pub struct ViewSettings {
    /// The thresholds that an agent must meet to be promoted to the next autonomy phase.
    pub gate: GateRule,
    /// Telemetry older than this is shown as late.
    pub fresh_within_ms: i64,
}

/// Returns the entries in the ledger, newest first.
pub fn build_entries(view: &View) -> Vec<Entry> {
    let mut entries: Vec<_> = view
        .polled
        .entries
        .iter()
        .map(|one| view.entry(one))
        .collect();
    entries.sort_by_cached_key(|one| {
        Reverse((one.history.first().map(|(at, _)| *at), one.id.clone()))
    });
    entries
}

/// Returns true if the entry waits for an approval, whoever may give it.
pub fn awaits_approval(entry: &Entry) -> bool {
    entry.state.id == "awaiting_approval"
}

pub fn build_snapshot(view: &View, settings: &ViewSettings) -> Snapshot {
    let entries = build_entries(view);
    let status = build_status_with(view, settings, &entries);
    let mut records: Vec<_> = view.polled.incidents.values().collect();
    // An episode is listed only as the evidence of an action that is not over.
    records.retain(|record| {
        let entry = record.entry.as_ref().and_then(|id| view.live_entry(id));
        !record.incident.is_episode() || entry.is_some_and(|entry| !entry.state.is_terminal())
    });
    records.sort_by_key(|record| {
        let incident = &record.incident;
        let is_open = incident.status == IncidentStatus::Open;
        Reverse((incident.is_episode(), is_open, incident.updated_at))
    });
    records.truncate(SNAPSHOT_INCIDENTS_MAX);
    let mut incidents: Vec<_> = records
        .into_iter()
        .filter_map(|one| view.incident(one, None))
        .collect();
    incidents.sort_by_cached_key(|one| Reverse((one.opened_at_ms, one.id.clone())));
    Snapshot {
        clock: status.clock,
        headline: status.headline,
        safety: status.safety,
        freshness: status.freshness,
        unattributed: unattributed_senders(&view.polled).cloned().collect(),
        leases: view.status().map(lease_views).unwrap_or_default(),
        incidents,
        entries,
    }
}

pub fn unattributed_senders(polled: &PolledState) -> impl Iterator<Item = &Unattributed> {
    let clusters = polled.unattributed.values();
    clusters.flat_map(|senders| senders.iter().take(SENDERS_PER_CLUSTER_MAX))
}

pub fn build_status(view: &View, settings: &ViewSettings) -> Status {
    build_status_with(view, settings, &build_entries(view))
}

/// `entries` are the result of [`build_entries`].
pub fn build_status_with(view: &View, settings: &ViewSettings, entries: &[Entry]) -> Status {
    let (polled, status) = (&view.polled, view.status());
    // There can be thousands, so these have only what the headline reads.
    let open = view.open_incidents().into_iter().map(|record| Incident {
        service: record.incident.service.to_string(),
        severity: record.incident.severity.number(),
        open: true,
        needs_person_since_ms: view.needs_person_since(record).map(|at| at.0),
        ..Incident::default()
    });
    let open: Vec<_> = open.collect();
    let mut safety = Safety {
        parts: outage::to_component_views(&polled.parts),
        outage: outage::describe_outage(polled, view.now),
        ..build_safety_view(polled, &settings.gate)
    };
    in_force::add_phases(view, &mut safety.agents);
    let breaker = status.and_then(|status| status.breakers.first_key_value());
    let (counts, versions) = count(view, &safety, &open, entries);
    let lags = view.inventory.lags.values();
    let lags = lags.filter(|one| view.access.sees_cluster(&one.cluster));
    let headline = build_headline(&safety, &open, entries, breaker);
    Status {
        clock: build_clock(view),
        headline: with_blind_spots(headline, view.blind_spots.len()),
        safety,
        freshness: Freshness {
            lateness: describe_lateness(lags, &polled.parts, view.now),
            ..build_freshness(polled, settings)
        },
        counts,
        versions,
    }
}

pub fn build_freshness(polled: &PolledState, settings: &ViewSettings) -> Freshness {
    outage::mark_unknown_freshness(
        build_freshness_view(polled, settings.fresh_within_ms),
        polled,
    )
}

fn build_clock(view: &View) -> Clock {
    let (polled, status) = (&view.polled, view.status());
    // While the coordinator does not answer, add the time since its last answer, so that ages on
    // the page keep growing.
    let silent_ms = polled
        .coordinator
        .at
        .map_or(0, |at| view.now.since_ms(at).max(0));
    Clock {
        now_ms: status.map_or(view.now, |s| s.now.plus_ms(silent_ms)).0,
        leader: status.and_then(|s| s.leader),
        revision: status.map_or(0, |s| s.revision),
        restore_epoch: status.map_or(0, |s| s.restore_epoch),
        demonstration: status.is_some_and(|s| s.demonstration),
        person: view.access.who.clone(),
        fault: if status.is_none() && polled.fault.is_empty() {
            "The coordinator has not responded yet.".to_owned()
        } else {
            polled.fault.clone()
        },
    }
}

fn version_of(content: impl Hash) -> u32 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish() as u32
}

fn count(view: &View, safety: &Safety, open: &[Incident], entries: &[Entry]) -> (Counts, Versions) {
    let roles = view.polled.roles.as_deref();
    let roles = roles.filter(|_| view.access.may(Permission::Administer, &Target::mesh()));
    let requests: Vec<_> = roles
        .iter()
        .flat_map(|all| &all.requests)
        .map(|one| &one.id)
        .collect();
    let active = in_force::active(view, "");
    let active_ids = Vec::from_iter(active.iter().map(|one| &one.id));
    let mut counts = Counts {
        incidents_open: open.len() as u32,
        incidents_needing_person: open
            .iter()
            .filter_map(|one| one.needs_person_since_ms)
            .count() as u32,
        approvals: (entries.iter().filter(|one| awaits_approval(one)).count() + requests.len())
            as u32,
        judgements_due: safety.agents.iter().map(|agent| agent.judgements_due).sum(),
        restrictions: in_force::count(&active),
        clusters: crate::pages::overview::count_by_cluster(view, entries, requests.len(), &active),
        ..Counts::default()
    };
    let mut findings = Vec::new();
    for totals in view
        .inventory
        .finding_totals
        .iter()
        .filter(|one| view.access.sees(&one.target))
    {
        counts.savings += totals.savings;
        counts.monthly_saving_usd += totals.monthly_saving_usd;
        counts.risks += totals.risks;
        findings.push(totals.digest);
    }
    let (mut incidents, mut diagnosed) = (Vec::new(), Vec::new());
    for (id, record) in &view.polled.incidents {
        let (diagnosis, grade) = (
            record.diagnosis.as_ref(),
            view.grade_of(record).map(|one| one.at),
        );
        let state = (record.incident.updated_at, record.needs_person_since, grade);
        incidents.push((
            id,
            state,
            diagnosis.map(|one| {
                (
                    &one.sentence,
                    serde_json::to_string(&one.details.assessment).ok(),
                )
            }),
            &record.decision,
            view.polled.investigations.get(id).map(|published| {
                let run = &published.investigation;
                (run.started_at, run.rounds, run.ended_at, &run.suggestion)
            }),
        ));
        diagnosed.push((id, diagnosis.is_some(), grade));
    }
    let curves = (!open.is_empty()).then_some(view.now.0 / CURVE_INTERVAL_MS);
    let entries = entries.iter().map(|one| {
        (
            &one.id,
            one.history.len(),
            &one.approved_by,
            one.paging,
            (&one.obstacle, &one.can),
        )
    });
    let entries = version_of((entries.collect::<Vec<_>>(), requests));
    let policy = view.status().map(|status| {
        (
            status.policy_version,
            status.restrictions_version,
            &active_ids,
        )
    });
    let runs = view.status().map(|status| &status.playbooks.records);
    let agents = serde_json::to_string(&(&safety.agents, runs)).unwrap_or_default();
    let steering = view.status().map(|status| &status.steering);
    let versions = Versions {
        incidents: version_of((
            incidents,
            curves,
            entries,
            view.blind_spots.len(),
            policy,
            serde_json::to_string(&steering).ok(),
        )),
        entries,
        findings: version_of(findings),
        agents: version_of((agents, diagnosed, policy)),
        policy: version_of(policy),
    };
    (counts, versions)
}

pub fn lease_views(status: &CoordinatorStatus) -> Vec<Lease> {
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

pub fn build_safety_view(polled: &PolledState, rule: &GateRule) -> Safety {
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
                would_end: HeldAutonomy::list(&s.held_autonomy()),
                taken: HeldAutonomy::list(&s.stop.taken),
                not_restorable: s.stop.not_restorable.clone().unwrap_or_default(),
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
                let rule = gate.rule.as_ref().unwrap_or(rule);
                Agent {
                    id: kind.to_string(),
                    title: words::agent_label(kind).to_owned(),
                    phase: state.phase.to_string(),
                    since_ms: state.since.0,
                    because: state.because.clone(),
                    by_fiat: state.by_fiat,
                    assist_in: state.assist_in.keys().map(ToString::to_string).collect(),
                    judgements_due: view.judgements_due.len() as u32,
                    is_reversible_only: state.is_reversible_only(),
                    gate: Gate {
                        right_answers_needed: gate.right_answers_needed,
                        episodes: state.episodes,
                        correct: state.correct,
                        abstained: state.abstained,
                        models: state.models.map(|one| one.to_string()).unwrap_or_default(),
                        mitigations: state
                            .mitigations
                            .map(|one| one.to_string())
                            .unwrap_or_default(),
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
                    ..Agent::default()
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
    for cluster in status.iter().flat_map(|s| s.facts_age_ms.keys()) {
        let at = status.and_then(|s| Some(s.now.plus_ms(-s.silence_ms(cluster)?).0));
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
        lateness: String::new(),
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
    let waiting = entries.iter().filter(|e| awaits_approval(e)).count();
    let look = entries
        .iter()
        .filter(|e| e.paging && !awaits_approval(e))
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
            "{open}, 1 repair in progress: {} ({}).",
            one.action, one.state.words
        ),
        many => format!("{open}, {} repairs in progress.", many.len()),
    };
    let asked = [
        (waiting > 0).then(|| {
            format!(
                "{} your approval.",
                words::format_count(waiting, "repair needs", "repairs need")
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
            "Picket has paused all actions in {cluster}: {}. Investigate, then reset it under \
             Clusters. {text}",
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
    let is_alert =
        safety.stop.set || breaker.is_some() || !violated.is_empty() || !safety.outage.is_empty();
    Headline {
        text,
        tone,
        is_alert,
    }
}

/// Keeps the headline from suggesting that all is well. Any other alert stays in front.
fn with_blind_spots(mut headline: Headline, count: usize) -> Headline {
    if count == 0 {
        return headline;
    }
    let spots = words::format_count(count, "blind spot", "blind spots");
    let warning = format!("Picket has {spots} and may miss problems.");
    if headline.is_alert {
        headline.text = format!("{} {warning}", headline.text);
        return headline;
    }
    Headline {
        text: format!("{warning} {}", headline.text),
        tone: Tone::Asks,
        is_alert: true,
    }
}

#[cfg(test)]
#[path = "project_tests.rs"]
mod tests;
