//! Decides which findings have an episode: the incident record through which they are diagnosed and
//! propose. The correlator opens the episodes of usage checks, from their anomalies.

use super::{AgentFindings, ClusterFindings};
use crate::IncidentCase;
use picket_core::anomaly::Anomaly;
use picket_core::finding_record::FindingAcceptance;
use picket_core::ids::{AgentKind, IncidentId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of open episodes that an agent's checks of objects have in one cluster. Each is
/// diagnosed again and again, so more would delay incidents.
const EPISODES_MAX: usize = 50;
/// A symptom justifies a proposal if the objects were read at most this long ago.
const CONFIRMATION_AGE_MAX_MS: i64 = 30_000;

#[derive(Debug, Default)]
pub(crate) struct EpisodeChanges {
    /// Episodes that open, or whose value has changed.
    pub open: Vec<Incident>,
    /// Episodes that end, with the acceptance if that is the reason.
    pub ended: Vec<(IncidentId, Option<FindingAcceptance>)>,
}

/// Returns true for the episode of a check of objects.
pub(crate) fn is_episode_of_check(id: &IncidentId) -> bool {
    id.as_str().starts_with(Incident::EPISODE_ID_PREFIX)
}

impl ClusterFindings {
    /// Returns the anomaly of a check's episode, as it was last seen.
    pub fn anomaly_of(&self, episode: &Incident) -> Option<&Anomaly> {
        let agent = self.agents.get(&episode.agent)?;
        Some(&agent.symptoms.get(&episode.fingerprint)?.anomaly)
    }

    /// Returns true if the check of an episode sees its symptom now.
    pub fn confirms(&self, episode: &Incident, now: Timestamp) -> bool {
        self.agents.get(&episode.agent).is_some_and(|agent| {
            let symptom = agent.symptoms.get(&episode.fingerprint);
            symptom.is_some_and(|symptom| {
                agent.book.is_known(symptom.check)
                    && now.since_ms(symptom.anomaly.last_seen) <= CONFIRMATION_AGE_MAX_MS
            })
        })
    }

    /// Compares an agent's findings with its cases and with the episodes that an earlier process
    /// left open, and links each finding to its episode.
    pub fn episode_changes<'a>(
        &mut self,
        kind: AgentKind,
        cases: impl Iterator<Item = &'a IncidentCase>,
        inherited: impl Iterator<Item = &'a Incident>,
        now: Timestamp,
    ) -> EpisodeChanges {
        let mut changes = EpisodeChanges::default();
        let Some(agent) = self.agents.get_mut(&kind) else {
            return changes;
        };
        let is_ours = |episode: &Incident| {
            (episode.agent, &episode.service.cluster) == (kind, &self.cluster)
                && episode.status == IncidentStatus::Open
                && episode.is_episode()
        };
        let (of_checks, of_usage): (Vec<_>, Vec<_>) = cases
            .filter(|case| is_ours(&case.incident))
            .partition(|case| is_episode_of_check(&case.incident.id));
        agent.follow_correlator(&of_usage, &mut changes, now);
        let inherited = inherited.filter(|old| is_ours(old) && is_episode_of_check(&old.id));
        let running = of_checks.iter().map(|case| (&case.incident, Some(*case)));
        let mut with_episode = BTreeSet::new();
        for (episode, case) in running.chain(inherited.map(|old| (old, None))) {
            let id = episode.fingerprint.as_str();
            if !agent.needs_episode(id, now) || !with_episode.insert(id) {
                changes.ended.push(agent.ending(id, episode, now));
                continue;
            }
            agent.link(id, &episode.id, case, now);
            let Some(seen) = agent.symptoms.get(id).map(|symptom| &symptom.anomaly) else {
                continue;
            };
            let is_same = |a: &Anomaly| a.symptom == seen.symptom && a.series == seen.series;
            let is_same = |a: &Anomaly| is_same(a) && a.value.total_cmp(&seen.value).is_eq();
            if case.is_none() || !episode.anomalies.iter().any(is_same) {
                let onset = episode.onset;
                changes.open.push(Incident {
                    updated_at: now,
                    anomalies: vec![Anomaly {
                        onset,
                        ..seen.clone()
                    }],
                    ..episode.clone()
                });
            }
        }
        let new = agent.open_episodes(kind, &with_episode, now);
        changes.open.extend(new);
        changes
    }
}

impl AgentFindings {
    fn is_usage_check(&self, name: &str) -> bool {
        self.usage_checks.iter().any(|check| check.name == name)
    }

    /// An unknown result ends no episode.
    fn needs_episode(&self, id: &str, now: Timestamp) -> bool {
        let is_unknown = |check: &str| !self.book.is_known(check);
        let record = self.book.get(id).filter(|_| self.book.is_open(id, now));
        record.is_some_and(|r| self.symptoms.contains_key(id) || is_unknown(&r.finding.check))
    }

    fn ending(
        &self,
        id: &str,
        episode: &Incident,
        now: Timestamp,
    ) -> (IncidentId, Option<FindingAcceptance>) {
        let record = self.book.get(id).filter(|_| self.book.is_accepted(id, now));
        (episode.id.clone(), record.and_then(|r| r.accepted.clone()))
    }

    fn link(&mut self, id: &str, to: &IncidentId, case: Option<&IncidentCase>, now: Timestamp) {
        let has_saving = self.symptoms.get(id).is_none_or(|s| s.has_saving);
        let saving = case.and_then(|case| case.monthly_saving_usd);
        self.book.link(id, to, saving.filter(|_| !has_saving), now);
    }

    fn follow_correlator(
        &mut self,
        cases: &[&IncidentCase],
        changes: &mut EpisodeChanges,
        now: Timestamp,
    ) {
        let by_symptom: BTreeMap<_, _> = cases
            .iter()
            .flat_map(|case| case.incident.anomalies.iter().map(move |a| (a, *case)))
            .map(|(anomaly, case)| ((&anomaly.service, anomaly.symptom), case))
            .collect();
        let mut matches = Vec::new();
        for (id, symptom) in &self.symptoms {
            let key = (&symptom.anomaly.service, symptom.anomaly.symptom);
            let case = by_symptom.get(&key);
            let case = case.filter(|_| self.is_usage_check(symptom.check));
            matches.extend(case.map(|case| (id.clone(), *case)));
        }
        for (id, case) in matches {
            self.link(&id, &case.incident.id, Some(case), now);
            if self.book.is_accepted(&id, now) {
                changes.ended.push(self.ending(&id, &case.incident, now));
            }
        }
    }

    /// Opens episodes for the worst findings that need one.
    fn open_episodes(
        &mut self,
        agent: AgentKind,
        with_episode: &BTreeSet<&str>,
        now: Timestamp,
    ) -> Vec<Incident> {
        let mut waiting: Vec<_> = self.symptoms.iter().collect();
        waiting.retain(|(id, symptom)| {
            !with_episode.contains(id.as_str())
                && !self.is_usage_check(symptom.check)
                && self.book.is_known(symptom.check)
                && self.book.is_open(id, now)
        });
        waiting.sort_by_key(|(id, _)| Reverse(self.book.get(id).map(|r| r.finding.severity)));
        waiting.truncate(EPISODES_MAX.saturating_sub(with_episode.len()));
        let mut opened = Vec::new();
        for (id, symptom) in waiting {
            let (prefix, anomaly) = (Incident::EPISODE_ID_PREFIX, &symptom.anomaly);
            // The time keeps the ids of proposals apart if the finding returns.
            let digits = id.trim_start_matches("f-");
            let episode = IncidentId(format!("{prefix}{digits}-{:x}", now.0 / 1000));
            self.book.link(id, &episode, None, now);
            opened.push(Incident {
                id: episode,
                agent,
                fingerprint: id.clone(),
                service: anomaly.service.clone(),
                services: vec![anomaly.service.clone()],
                severity: Severity::Four,
                opened_at: now,
                onset: anomaly.onset,
                updated_at: now,
                status: IncidentStatus::Open,
                merged_into: None,
                has_given_way: false,
                decided: Vec::new(),
                anomalies: vec![anomaly.clone()],
                subgraph: Vec::new(),
            });
        }
        opened
    }
}
