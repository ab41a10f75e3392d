//! Follows the incidents on the bus, starts an investigation for each that reaches a person, and
//! publishes its progress. It runs beside the agents, so nothing of theirs waits for it.

use crate::brief::{FindPassages, add_namespaces, home_of};
use crate::cache::ConclusionCache;
use crate::health::{ModelHealth, Shortage, probe};
use crate::inquiry::{Inquiry, Progress, Team};
use crate::retries::{Failure, Now, Retries};
use crate::{Investigator, Sources};
use picket_core::action::Action;
use picket_core::blind_spot::BlindSpot;
use picket_core::case_decision::CaseDecision;
use picket_core::config::Diagnostics;
use picket_core::ids::{AgentKind, ClusterName, IncidentId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Investigation, InvestigationEnd, PublishedInvestigation};
use picket_core::ledger::EntryState;
use picket_core::ports::{Bus, ModelClient, PortResult};
use picket_core::readers::Sharing;
use picket_core::time::Timestamp;
use picket_core::topics;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Further incidents wait, the gravest first.
const RUNNING_MAX: usize = 4;
/// The first run, and two after a new offer or a failed repair. A retry takes the place of the run
/// that failed.
const RUNS_MAX: usize = 3;

/// The investigations of one process.
pub struct Investigations<M, B> {
    team: Arc<Team<M>>,
    bus: B,
    kinds: Vec<AgentKind>,
    covers_existing: bool,
    shows_diagnosis: bool,
    sharing: Sharing,
    revision: u64,
    /// The open incidents, and those whose last run is not published yet.
    cases: BTreeMap<IncidentId, Case>,
    /// Dropping these ends the runs.
    tasks: JoinSet<()>,
    /// One for each of the team's models.
    health: Vec<ModelHealth>,
    /// Each returns the place of its model if that has responded.
    probes: JoinSet<Option<usize>>,
    shortage: Shortage,
}

struct Case {
    record: IncidentRecord,
    /// `None` until the bus was asked what an earlier process has published.
    failed_repairs: Option<usize>,
    published: Option<PublishedInvestigation>,
    must_publish: bool,
    running: Option<watch::Receiver<Progress>>,
    retries: Retries,
}

impl<M: ModelClient + 'static, B: Bus> Investigations<M, B> {
    /// Investigates the incidents of these agents. The second of the `models` checks the first.
    pub fn new(
        settings: &Diagnostics,
        kinds: &[AgentKind],
        mut models: Vec<M>,
        bus: B,
        sources: Arc<dyn Sources>,
        passages: FindPassages,
    ) -> Self {
        // A model that agrees with itself is no second opinion.
        models.dedup_by(|second, first| second.model() == first.model());
        let investigator = |model| Investigator {
            model,
            limits: settings.investigation.clone(),
            output_tokens_max: settings.models.max_output_tokens,
        };
        let models = models.into_iter().map(investigator);
        let models: Vec<_> = models.filter(|_| settings.investigation.enabled).collect();
        Self {
            health: models.iter().map(|_| ModelHealth::default()).collect(),
            probes: JoinSet::new(),
            shortage: Shortage::default(),
            team: Arc::new(Team {
                models,
                sources,
                passages,
                cache: ConclusionCache::new(settings.models.cache_ttl.ms()),
            }),
            bus,
            kinds: kinds.to_vec(),
            covers_existing: settings.investigation.covers_existing,
            shows_diagnosis: true,
            sharing: Sharing::OwnPart,
            revision: 0,
            cases: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Leaves the rules' diagnosis out of the brief, to measure whether it misleads.
    #[must_use]
    pub fn without_diagnosis(mut self) -> Self {
        self.shows_diagnosis = false;
        self
    }

    #[must_use]
    pub fn with_sharing(mut self, sharing: Sharing) -> Self {
        self.sharing = sharing;
        self
    }

    #[must_use]
    pub fn has_model(&self) -> bool {
        !self.team.models.is_empty()
    }

    /// Says which models fail, and for which incidents the hourly spending cap has no room.
    #[must_use]
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let models = self.health.iter().zip(&self.team.models);
        let failing = models.filter_map(|(health, own)| health.blind_spot(own.model.model()));
        failing.chain(self.shortage.blind_spot()).collect()
    }

    /// Starts what is due in these `clusters`, and publishes what has changed. It waits for no model.
    ///
    /// # Errors
    /// Returns an error if the bus fails. The next step makes up for it.
    pub async fn step(&mut self, clusters: &[ClusterName], may_suggest: bool) -> PortResult<()> {
        if !self.has_model() {
            return Ok(());
        }
        while self.tasks.try_join_next().is_some() {}
        self.follow_incidents().await?;
        let now = Now {
            instant: Instant::now(),
            wall: self.team.sources.now(),
        };
        self.follow_runs(now);
        self.shortage.refresh(&self.team.models[0].model, now).await;
        let (mut due, mut has_retries, mut unpaid) = (Vec::new(), false, None);
        for (id, case) in &mut self.cases {
            let is_own = clusters.contains(&case.record.incident.service.cluster);
            if is_own && reaches_person(&case.record, self.covers_existing) {
                if case.failed_repairs.is_none() {
                    let topic = topics::INVESTIGATION.at(id);
                    case.take_over(topic.get_new(&self.bus, &mut 0).await?, now);
                }
                let (severity, pending) = (case.record.incident.severity, case.retries.pending());
                let lacks_money = pending == Some(Failure::HourSpent);
                unpaid = unpaid.max(lacks_money.then_some(severity));
                let may_retry =
                    pending.is_some() && (!lacks_money || self.shortage.allows(severity));
                has_retries |= may_retry;
                if case.is_due() || (may_retry && case.retries.is_due(severity, now)) {
                    due.push(case);
                }
            } else {
                case.leave_queue();
            }
        }
        self.shortage.waiting = unpaid;
        let is_down = self.health[0].is_down();
        due.sort_by_key(|case| {
            let (incident, details) = (&case.record.incident, case.record.details());
            let urgency = (incident.severity, details.awaits_model, incident.opened_at);
            // They take turns, because the request of the gravest may be what the server refuses.
            let failures = if is_down { case.retries.failures() } else { 0 };
            (failures, Reverse(urgency))
        });
        for case in due {
            let run = Investigation {
                model: self.team.models[0].model.model().to_owned(),
                started_at: case.next_start(now.wall),
                offer: offer_of(&case.record),
                ..Investigation::default()
            };
            let is_busy = self.tasks.len() >= RUNNING_MAX;
            if !case.is_due() {
                // A retry that must wait goes on showing why the last run failed.
                let may_try = !is_down || (self.tasks.is_empty() && self.health[0].take_try(now));
                if is_busy || !may_try {
                    continue;
                }
                case.discard_failed_run();
            } else if is_busy {
                case.queue(run);
                continue;
            }
            case.retries.begin(case.record.incident.severity, is_down);
            let mut inquiry = case.begin(run, may_suggest, self.sharing);
            if !self.shows_diagnosis {
                inquiry.record.diagnosis = None;
                inquiry.record.decision = None;
                inquiry.record.suspects.clear();
            }
            self.tasks.spawn(Box::pin(inquiry.run(self.team.clone())));
        }
        self.start_probes(has_retries, now);
        for (id, case) in &mut self.cases {
            if let Some(published) = case.published.as_ref().filter(|_| case.must_publish) {
                topics::INVESTIGATION
                    .at(id)
                    .put(&self.bus, published)
                    .await?;
                case.must_publish = false;
            }
        }
        self.cases.retain(|_, case| {
            case.record.incident.status == IncidentStatus::Open || case.running.is_some()
        });
        Ok(())
    }

    /// Learns from the runs and probes that have ended.
    fn follow_runs(&mut self, now: Now) {
        while let Some(probed) = self.probes.try_join_next() {
            if let Ok(Some(place)) = probed {
                self.health[place] = ModelHealth::default();
            }
        }
        for (incident, case) in &mut self.cases {
            let has_ended = case.follow_run();
            let Some(published) = case.published.as_ref().filter(|_| has_ended) else {
                continue;
            };
            let run = &published.investigation;
            let runs = std::iter::once(run).chain(run.second.as_deref());
            for (health, run) in self.health.iter_mut().zip(runs) {
                health.record(run, now);
                if Failure::of(run) == Some(Failure::HourSpent) {
                    self.shortage.record_refusal(case.retries.severity(), now);
                }
            }
            let retry_in = case.retries.plan(run, now);
            if run.conclusion.is_none() {
                tracing::info!(%incident, end = %run.end, ?retry_in, "an investigation has failed");
            }
        }
    }

    /// Without a probe, a model's blind spot would last until the next incident. A retry serves as
    /// the first model's.
    fn start_probes(&mut self, has_retries: bool, now: Now) {
        let is_tried = has_retries || !self.tasks.is_empty();
        for (place, health) in self.health.iter_mut().enumerate() {
            if (place > 0 || !is_tried) && health.take_try(now) {
                let team = self.team.clone();
                self.probes.spawn(async move {
                    probe(&team.models[place], now.wall).await.then_some(place)
                });
            }
        }
    }

    async fn follow_incidents(&mut self) -> PortResult<()> {
        let all = topics::INCIDENT.all();
        for record in all.read_new(&self.bus, &mut self.revision).await? {
            let incident = &record.incident;
            // A later incident can get the id of one that has ended.
            let known = self.cases.get_mut(&incident.id);
            let is_same = |case: &&mut Case| case.record.incident.opened_at == incident.opened_at;
            if let Some(case) = known.filter(is_same) {
                case.record = record;
            } else if self.kinds.contains(&incident.agent) && !incident.is_episode() {
                self.cases.insert(incident.id.clone(), Case::new(record));
            }
        }
        Ok(())
    }
}

/// Returns true for a page, a request for approval, and a repair that is about to run unattended.
fn reaches_person(record: &IncidentRecord, covers_existing: bool) -> bool {
    let details = record.details();
    let pages = record.needs_person_since.is_some() && record.quiet.is_none();
    let asks = matches!(
        details.decision,
        Some(
            CaseDecision::Answered(EntryState::AwaitingApproval)
                | CaseDecision::Reached(EntryState::AwaitingApproval, _)
        )
    );
    let is_listed = covers_existing && record.is_from_api();
    record.incident.status == IncidentStatus::Open
        && (pages || asks || details.awaits_model || is_listed)
}

/// Returns the action that the rules offer, are about to take, or would take if they might.
fn offer_of(record: &IncidentRecord) -> Option<Action> {
    let (diagnosis, details) = (record.diagnosis.as_ref()?, record.details());
    let is_spent = details.decision.as_ref().is_some_and(|decision| {
        decision.is_spent() || matches!(decision, CaseDecision::Abstained(_))
    });
    let (_, action) = diagnosis.verdict.remedy()?;
    (details.awaits_model || !(is_spent || details.was_carried_out)).then(|| action.clone())
}

fn is_unfinished(run: &Investigation) -> bool {
    matches!(
        run.end,
        InvestigationEnd::Queued | InvestigationEnd::Running
    )
}

impl Case {
    fn new(record: IncidentRecord) -> Self {
        Self {
            record,
            failed_repairs: None,
            published: None,
            must_publish: false,
            running: None,
            retries: Retries::default(),
        }
    }

    /// Continues from what another replica, or an earlier process, has published.
    fn take_over(&mut self, published: Option<PublishedInvestigation>, now: Now) {
        let opened_at = self.record.incident.opened_at;
        self.published = published.filter(|known| known.investigation.started_at >= opened_at);
        self.failed_repairs = Some(self.record.details().failed_repairs.len());
        if let Some(known) = &self.published {
            self.retries.take_over(&known.investigation, now);
        }
    }

    /// Lets the next run take the place of the newest.
    fn discard_failed_run(&mut self) {
        if let Some(published) = &mut self.published {
            published.investigation.end = InvestigationEnd::Queued;
        }
    }

    /// Readers know a run by its start, and hide one that seems older than its incident.
    fn next_start(&self, now: Timestamp) -> Timestamp {
        let runs = self.published.iter().flat_map(PublishedInvestigation::runs);
        let after_runs = runs.map(|run| run.started_at.plus_ms(1));
        after_runs.fold(now.max(self.record.incident.opened_at), Timestamp::max)
    }

    fn is_due(&self) -> bool {
        let Some(published) = &self.published else {
            return true;
        };
        // One change is investigated once, however many workloads need the same repair.
        let has_judged = |run: &Investigation, offer: &Action| {
            let is_same = |judged: &Action| self.record.is_same_repair(judged, offer);
            run.is_about(offer) || run.offer.as_ref().is_some_and(is_same)
        };
        let is_new = |offer: Action| !published.runs().any(|run| has_judged(run, &offer));
        let has_failed = Some(self.record.details().failed_repairs.len()) > self.failed_repairs;
        let has_news = has_failed || offer_of(&self.record).is_some_and(is_new);
        self.running.is_none()
            && (is_unfinished(&published.investigation)
                || (has_news && published.runs().count() < RUNS_MAX))
    }

    /// Makes `run` the newest. It takes the place of one that never ended.
    fn show(&mut self, run: Investigation) {
        self.must_publish = true;
        let Some(published) = &mut self.published else {
            self.published = Some(PublishedInvestigation {
                incident: self.record.incident.id.clone(),
                services: vec![home_of(&self.record, run.offer.as_ref()).clone()],
                investigation: run,
                earlier: Vec::new(),
                of_owner: None,
            });
            return;
        };
        let before = std::mem::replace(&mut published.investigation, run);
        if !is_unfinished(&before) {
            published.earlier.push(before);
        }
    }

    fn is_queued(&self) -> bool {
        let newest = self.published.as_ref().map(|known| &known.investigation);
        newest.is_some_and(|run| run.end == InvestigationEnd::Queued)
    }

    fn queue(&mut self, run: Investigation) {
        if !self.is_queued() {
            // The offer may be about another team's workload, and nobody has read it yet.
            self.show(Investigation {
                end: InvestigationEnd::Queued,
                offer: None,
                ..run
            });
        }
    }

    fn leave_queue(&mut self) {
        let has_ended = self.record.incident.status != IncidentStatus::Open;
        let leaves = has_ended && self.is_queued();
        if let Some(published) = self.published.as_mut().filter(|_| leaves) {
            published.investigation.end = InvestigationEnd::OutOfTime;
            self.must_publish = true;
        }
    }

    fn begin(&mut self, run: Investigation, may_suggest: bool, sharing: Sharing) -> Inquiry {
        let offer = run.offer.clone();
        let services = vec![home_of(&self.record, offer.as_ref()).clone()];
        self.show(run.clone());
        let (progress, mut running) = watch::channel(Progress {
            run,
            services,
            of_owner: None,
        });
        running.mark_changed();
        self.running = Some(running);
        self.follow_run();
        self.failed_repairs = Some(self.record.details().failed_repairs.len());
        Inquiry {
            record: self.record.clone(),
            offer,
            is_first: self.published.iter().all(|known| known.earlier.is_empty()),
            may_suggest,
            sharing,
            progress,
        }
    }

    /// Returns true if the run has just ended.
    fn follow_run(&mut self) -> bool {
        let (Some(running), Some(published)) = (&mut self.running, &mut self.published) else {
            return false;
        };
        let state = running.has_changed();
        if matches!(state, Ok(false)) {
            return false;
        }
        let Progress {
            run,
            mut services,
            of_owner,
        } = running.borrow_and_update().clone();
        add_namespaces(&mut published.services, &services);
        // The fault may have moved since an earlier run, which has read another namespace.
        let has_moved = services.len() == 1 && published.services.len() > 1;
        let confined = of_owner.or_else(|| has_moved.then(|| run.clone()));
        if let Some(investigation) = confined.filter(|run| run.conclusion.is_some()) {
            services.truncate(1);
            published.of_owner = Some(Box::new(PublishedInvestigation {
                incident: published.incident.clone(),
                services,
                investigation,
                earlier: Vec::new(),
                of_owner: None,
            }));
        }
        published.investigation = run;
        self.must_publish = true;
        if state.is_err() {
            self.running = None;
            // A run that has crashed must not start again and again.
            if is_unfinished(&published.investigation) {
                published.investigation.end = InvestigationEnd::OutOfTime;
            }
        }
        state.is_err()
    }
}
