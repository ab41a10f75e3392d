//! Runs the checks of one cluster, and keeps their findings on the bus.

mod book;
mod episodes;
mod history;
mod news;

pub(crate) use episodes::is_episode_of_check;

use crate::usage_check::{UsageCheck, UsageResult, WorkloadUsage};
use crate::{AcceptanceCheck, Adviser, AgentProfile, Check, CheckInputs, Found, ObjectsMirror};
use book::FindingBook;
use history::HistoryMirror;
use picket_core::advice::WorkloadAdvice;
use picket_core::anomaly::Anomaly;
use picket_core::blind_spot::BlindSpot;
use picket_core::facts::ClusterFacts;
use picket_core::finding::{Finding, Weights};
use picket_core::finding_record::{FindingAcceptance, FindingRecord, read_findings};
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::policy::{Policy, SettingValues};
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Time between two reads of the objects and the acceptances.
const READ_INTERVAL_MS: i64 = 5_000;
/// Checks also run this often on unchanged objects, because their results may depend on the time.
const RECHECK_INTERVAL_MS: i64 = 10 * 60_000;
/// Maximum number of writes per agent and step, so that incidents do not wait for them.
const WRITES_PER_STEP_MAX: usize = 8;

/// The findings of all agents of a process in one cluster.
pub(crate) struct ClusterFindings {
    supplied: crate::Supplied,
    cluster: ClusterName,
    mirror: ObjectsMirror,
    adviser: Option<(AgentKind, Adviser)>,
    history: HistoryMirror,
    pub advice: BTreeMap<ServiceId, WorkloadAdvice>,
    pub news: news::News,
    agents: BTreeMap<AgentKind, AgentFindings>,
    is_loaded: bool,
    accepted_revision: u64,
    check_acceptance: AcceptanceCheck,
    read_at: Option<Timestamp>,
    /// When the checks were last queued. `None` if the objects have changed since.
    queued_at: Option<Timestamp>,
    queue: Vec<(AgentKind, &'static Check)>,
}

struct AgentFindings {
    checks: &'static [Check],
    usage_checks: &'static [UsageCheck],
    follow_savings: crate::settings::FollowSavings,
    weigh: fn(&CheckInputs<'_>) -> Weights,
    weights: Weights,
    settings: SettingValues,
    book: FindingBook,
    /// The symptoms in each check's last result, by the id of their finding.
    symptoms: BTreeMap<String, CheckedSymptom>,
}

struct CheckedSymptom {
    check: &'static str,
    anomaly: Anomaly,
    /// Whether the check itself knows the saving.
    has_saving: bool,
}

impl ClusterFindings {
    pub fn new(
        cluster: &ClusterName,
        profiles: &[AgentProfile],
        check_acceptance: AcceptanceCheck,
    ) -> Self {
        let checks = profiles.iter().flat_map(|profile| profile.checks);
        let adviser = profiles.iter().find_map(|p| Some((p.kind, p.adviser?)));
        let kinds = checks.flat_map(|check| check.kinds);
        let for_advice = adviser.map_or(&[][..], |(_, adviser)| adviser.kinds);
        let planners = profiles.iter().filter_map(|profile| profile.planner);
        let for_plans = planners.flat_map(|planner| planner.kinds);
        let kinds = kinds.chain(for_advice).chain(for_plans).copied();
        let agents = profiles.iter().map(|profile| {
            let names = profile.checks.iter().map(|check| check.name);
            let names = names.chain(profile.usage_checks.iter().map(|check| check.name));
            let findings = AgentFindings {
                checks: profile.checks,
                usage_checks: profile.usage_checks,
                follow_savings: profile.follow_savings,
                weigh: profile.weigh,
                weights: Weights::new(),
                settings: SettingValues::default(),
                book: FindingBook::new(cluster, profile.kind, names.collect()),
                symptoms: BTreeMap::new(),
            };
            (profile.kind, findings)
        });
        Self {
            supplied: crate::Supplied::default(),
            cluster: cluster.clone(),
            mirror: ObjectsMirror::new(cluster.clone(), kinds),
            adviser,
            history: HistoryMirror::default(),
            advice: BTreeMap::new(),
            news: news::News::default(),
            agents: agents.collect(),
            is_loaded: false,
            accepted_revision: 0,
            check_acceptance,
            read_at: None,
            queued_at: None,
            queue: Vec::new(),
        }
    }

    /// Takes the agents' settings from the policy. If they have changed, the checks run again.
    pub fn apply_policy(&mut self, policy: &Policy) {
        for (kind, agent) in &mut self.agents {
            let settings = policy.settings_of(*kind);
            if agent.settings != *settings {
                agent.settings = settings.clone();
                self.queued_at = None;
            }
        }
    }

    /// Returns the objects and an agent's settings.
    pub fn inputs(&self, kind: AgentKind, now: Timestamp) -> CheckInputs<'_> {
        let settings = self.agents.get(&kind).map(|agent| &agent.settings);
        CheckInputs {
            supplied: &self.supplied,
            settings: settings.unwrap_or(SettingValues::none()),
            ..CheckInputs::new(Some(&self.cluster), self.mirror.objects(), now)
        }
    }

    /// Returns an agent's findings about a workload that are not gone.
    pub fn of_workload(&self, kind: AgentKind, service: &ServiceId) -> Vec<&Finding> {
        let agent = self.agents.get(&kind).into_iter();
        agent
            .flat_map(|agent| agent.book.records())
            .filter(|record| record.gone_at.is_none())
            .map(|record| &record.finding)
            // This spares building an id for each of thousands of findings.
            .filter(|finding| finding.subject.ends_with(service.workload_name()))
            .filter(|finding| workload_of(&self.cluster, &finding.subject) == *service)
            .collect()
    }

    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let agents = self.agents.values();
        agents.filter_map(|agent| agent.book.blind_spot()).collect()
    }

    pub const fn supplied(&self) -> &crate::Supplied {
        &self.supplied
    }

    /// Replaces the supplied value of this type. If it has changed, the checks run again.
    pub fn supply<T: PartialEq + Send + Sync + 'static>(&mut self, value: T) {
        if self.supplied.get() != Some(&value) {
            self.supplied.insert(value);
            self.queued_at = None;
        }
    }

    /// Reads the findings of earlier processes, once. It must precede every check, so that an
    /// accepted finding proposes nothing after a restart.
    pub async fn load(&mut self, bus: &impl Bus, now: Timestamp) -> PortResult<()> {
        if self.is_loaded {
            return Ok(());
        }
        for (kind, agent) in &mut self.agents {
            let prefix = FindingRecord::topic_prefix(&self.cluster, *kind);
            let records = read_findings(bus, &prefix).await?;
            // A check that is not among them may be new in this release.
            let has_found = |name: &&str| records.iter().any(|one| one.finding.check == *name);
            let names = agent.checks.iter().map(|check| check.name);
            self.news.has_run.extend(names.filter(has_found));
            for record in records {
                agent.book.restore(record, now);
            }
        }
        self.read_acceptances(bus, now).await?;
        self.is_loaded = true;
        Ok(())
    }

    /// Takes over a finding that the store has, and the bus may have lost.
    pub fn restore(&mut self, record: FindingRecord, now: Timestamp) {
        if let Some(agent) = self.agents.get_mut(&record.finding.agent) {
            agent.book.restore(record, now);
            self.queued_at = None;
        }
    }

    /// Reads what has changed and runs at most one check, so that incidents do not wait. Returns
    /// false if there was nothing to do.
    pub async fn step(
        &mut self,
        bus: &impl Bus,
        has_telemetry: bool,
        now: Timestamp,
    ) -> PortResult<bool> {
        let is_due = |at: Option<Timestamp>, ms| at.is_none_or(|at| now.since_ms(at).abs() >= ms);
        let must_read = is_due(self.read_at, READ_INTERVAL_MS);
        if must_read {
            self.read_at = Some(now);
            // A saving is measured from the objects as they were when a usage check found it.
            let with_new = self.agents.iter().filter(|(_, agent)| agent.book.has_new);
            for kind in Vec::from_iter(with_new.map(|(kind, _)| *kind)) {
                self.follow_savings(kind, now);
            }
            if self.mirror.refresh(bus, now).await? {
                self.queued_at = None;
            }
            if self.adviser.is_some() && self.history.refresh(bus, &self.cluster, now).await? {
                self.queued_at = None;
            }
            self.read_acceptances(bus, now).await?;
            for agent in self.agents.values_mut() {
                agent.advance(has_telemetry, now);
            }
            if self.queue.is_empty() && is_due(self.queued_at, RECHECK_INTERVAL_MS) {
                self.queued_at = Some(now);
                self.advise(now);
                for (kind, agent) in &mut self.agents {
                    agent.weights = (agent.weigh)(&CheckInputs {
                        supplied: &self.supplied,
                        settings: &agent.settings,
                        ..CheckInputs::new(Some(&self.cluster), self.mirror.objects(), now)
                    });
                    let checks = agent.checks.iter();
                    self.queue.extend(checks.map(|check| (*kind, check)));
                }
            }
        }
        let next = self.queue.pop();
        if let Some((kind, check)) = next {
            self.run_check(kind, check, now);
            if self.queue.last().is_none_or(|(next, _)| *next != kind) {
                self.follow_savings(kind, now);
            }
        }
        Ok(must_read || next.is_some())
    }

    /// Makes the next steps write all findings and requests again.
    pub fn forget_published(&mut self) {
        self.mirror.request_again();
        for agent in self.agents.values_mut() {
            agent.book.forget_written();
        }
    }

    /// Writes some of the findings that have changed.
    pub async fn publish(&mut self, bus: &impl Bus) -> PortResult<()> {
        for agent in self.agents.values_mut() {
            for mut next in agent.book.unwritten(WRITES_PER_STEP_MAX) {
                bus.put(&next.topic, std::mem::take(&mut next.value))
                    .await?;
                agent.book.mark_written(&next);
            }
        }
        Ok(())
    }

    async fn read_acceptances(&mut self, bus: &impl Bus, now: Timestamp) -> PortResult<()> {
        let prefix = FindingAcceptance::topic_prefix(&self.cluster);
        for value in bus.latest(&prefix, self.accepted_revision).await? {
            self.accepted_revision = self.accepted_revision.max(value.revision);
            let id = value.topic.strip_prefix(&prefix).unwrap_or_default();
            // An acceptance from before they were signed fails the check, but its finding has it.
            for agent in self.agents.values_mut() {
                if let Some(record) = agent.book.get(id)
                    && let Some(acceptance) = (self.check_acceptance)(record, &value.value)
                {
                    agent.book.accept(id, &acceptance, now);
                }
            }
        }
        Ok(())
    }

    fn advise(&mut self, now: Timestamp) {
        if let Some((kind, adviser)) = self.adviser
            && let Some(agent) = self.agents.get(&kind)
        {
            let inputs = CheckInputs {
                settings: &agent.settings,
                history: &self.history.workloads,
                ..CheckInputs::new(Some(&self.cluster), self.mirror.objects(), now)
            };
            self.advice = adviser.by_workload(&self.cluster, &inputs);
        }
    }

    fn run_check(&mut self, kind: AgentKind, check: &'static Check, now: Timestamp) {
        let Some(agent) = self.agents.get_mut(&kind) else {
            return;
        };
        let result = check.run_on(&CheckInputs {
            history: &self.history.workloads,
            advice: &self.advice,
            supplied: &self.supplied,
            settings: &agent.settings,
            ..CheckInputs::new(Some(&self.cluster), self.mirror.objects(), now)
        });
        match result {
            Ok(found) => {
                let name = (check.name, check.controls);
                let are_news: Vec<_> = found.iter().map(|found| found.is_news).collect();
                let mut findings = agent.take_symptoms(&self.cluster, kind, name, found, now);
                findings
                    .iter_mut()
                    .for_each(|one| one.weigh(&agent.weights));
                let news = findings.iter().zip(are_news);
                let news = news.filter_map(|(finding, is_news)| is_news.then_some(finding));
                self.news
                    .note((&self.cluster, check.name), news, &agent.book, now);
                let book = &mut agent.book;
                book.record_result(check.name, findings, |_| true, now);
                book.set_unknown(check.name, None);
            }
            Err(why) => agent.book.set_unknown(check.name, Some(why)),
        }
    }

    fn follow_savings(&mut self, kind: AgentKind, now: Timestamp) {
        let Some(agent) = self.agents.get_mut(&kind) else {
            return;
        };
        let inputs = CheckInputs {
            history: &self.history.workloads,
            advice: &self.advice,
            supplied: &self.supplied,
            settings: &agent.settings,
            ..CheckInputs::new(Some(&self.cluster), self.mirror.objects(), now)
        };
        let records: Vec<_> = agent.book.records().collect();
        let progress = (agent.follow_savings)(&records, &inputs);
        agent.book.set_progress(progress, now);
    }

    /// Runs an agent's usage checks, and returns the symptoms of the findings that nobody has
    /// accepted.
    pub fn run_usage_checks(
        &mut self,
        kind: AgentKind,
        workloads: &[WorkloadUsage<'_>],
        round: UsageRound<'_>,
    ) -> Vec<Anomaly> {
        let Some(agent) = self.agents.get_mut(&kind) else {
            return Vec::new();
        };
        let mut anomalies = Vec::new();
        for check in agent.usage_checks {
            let (mut found, mut passed) = (Vec::new(), BTreeSet::new());
            for workload in workloads {
                let tuned = WorkloadUsage {
                    supplied: &self.supplied,
                    settings: &agent.settings,
                    ..workload.clone()
                };
                match (check.run)(&tuned) {
                    UsageResult::Found(one) => found.push(*one),
                    UsageResult::Passed => _ = passed.insert(workload.service),
                    UsageResult::Unknown => {}
                }
            }
            let name = (check.name, &[][..]);
            let findings = agent.take_symptoms(&self.cluster, kind, name, found, round.seen);
            let proposing = findings
                .iter()
                .filter(|finding| !agent.book.is_accepted(&finding.id, round.now))
                .filter_map(|finding| agent.symptoms.get(&finding.id));
            anomalies.extend(proposing.map(|symptom| symptom.anomaly.clone()));
            if !round.is_current {
                continue;
            }
            let is_over = |finding: &Finding| {
                let service = workload_of(&self.cluster, &finding.subject);
                let is_deleted = |facts: &ClusterFacts| !facts.services.contains_key(&service);
                round.may_end && (passed.contains(&service) || round.facts.is_some_and(is_deleted))
            };
            let has_result = !findings.is_empty() || !passed.is_empty();
            let book = &mut agent.book;
            let why = match book.record_result(check.name, findings, is_over, round.now) {
                0 if has_result => None,
                0 => Some(format!("no workload has {}", check.needs)),
                _ => Some(format!(
                    "not every workload with such a finding has {}",
                    check.needs
                )),
            };
            book.set_unknown(check.name, why);
        }
        anomalies
    }
}

/// The circumstances in which usage checks run.
#[derive(Copy, Clone)]
pub(crate) struct UsageRound<'a> {
    pub facts: Option<&'a ClusterFacts>,
    /// Old telemetry changes no finding.
    pub is_current: bool,
    /// False shortly after a start, while the detector may still lack its stored state.
    pub may_end: bool,
    /// The time up to which the metrics are complete.
    pub seen: Timestamp,
    pub now: Timestamp,
}

impl AgentFindings {
    fn advance(&mut self, has_telemetry: bool, now: Timestamp) {
        self.book.expire(now);
        for check in self.usage_checks.iter().filter(|_| !has_telemetry) {
            let why = "the cluster sends no current telemetry".to_owned();
            self.book.set_unknown(check.name, Some(why));
        }
        for symptom in self.symptoms.values_mut() {
            if self.book.is_known(symptom.check) {
                symptom.anomaly.last_seen = now;
            }
        }
    }

    /// Replaces the symptoms of a check with those in its result, and returns its findings.
    fn take_symptoms(
        &mut self,
        cluster: &ClusterName,
        kind: AgentKind,
        (check, controls): (&'static str, &[&str]),
        found: Vec<Found>,
        now: Timestamp,
    ) -> Vec<Finding> {
        self.symptoms.retain(|_, symptom| symptom.check != check);
        let to_finding = |found: Found| {
            let anomaly = found.anomaly(cluster, now);
            let finding = found.into_finding(Some(cluster), kind, check, controls);
            if let Some(anomaly) = anomaly {
                let symptom = CheckedSymptom {
                    check,
                    anomaly,
                    has_saving: finding.monthly_saving_usd.is_some(),
                };
                self.symptoms.insert(finding.id.clone(), symptom);
            }
            finding
        };
        found.into_iter().map(to_finding).collect()
    }
}

fn workload_of(cluster: &ClusterName, subject: &str) -> ServiceId {
    let (namespace, rest) = subject.split_once('/').unwrap_or_default();
    let (kind, name) = rest.split_once('/').unwrap_or_default();
    ServiceId::of_workload(cluster.clone(), namespace, kind, name)
}

#[cfg(test)]
mod tests;
