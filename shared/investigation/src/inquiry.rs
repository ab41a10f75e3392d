//! Investigates one incident: prepares the brief, asks each model, and suggests the action.

use crate::brief::{Brief, FindPassages, add_namespaces};
use crate::cache::ConclusionCache;
use crate::tools::suggesting::suggest_named;
use crate::{Investigator, Sources, Task, investigate};
use picket_core::action::Action;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Investigation, InvestigationEnd, OfferVerdict};
use picket_core::ports::ModelClient;
use picket_core::readers::Sharing;
use std::sync::Arc;
use tokio::sync::watch;

/// A run so far.
#[derive(Clone)]
pub(crate) struct Progress {
    pub run: Investigation,
    /// A service of each namespace that its models have read, that of the fault first.
    pub services: Vec<ServiceId>,
    /// A further run within the first of them, if the models have read others too.
    pub of_owner: Option<Investigation>,
}

/// What all investigations of a process share.
pub(crate) struct Team<M> {
    /// The model, and perhaps one for a second opinion.
    pub models: Vec<Investigator<M>>,
    pub sources: Arc<dyn Sources>,
    pub passages: FindPassages,
    pub cache: ConclusionCache,
}

pub(crate) struct Inquiry {
    pub record: IncidentRecord,
    pub offer: Option<Action>,
    /// After a failed repair, an earlier conclusion is in doubt.
    pub is_first: bool,
    pub may_suggest: bool,
    pub sharing: Sharing,
    pub progress: watch::Sender<Progress>,
}

impl Inquiry {
    pub async fn run<M: ModelClient>(self, team: Arc<Team<M>>) {
        let (sources, record) = (&*team.sources, &self.record);
        let brief = Brief::prepare(
            sources,
            record,
            self.offer.clone(),
            &team.passages,
            self.sharing,
        )
        .await;
        self.progress
            .send_modify(|known| add_namespaces(&mut known.services, &brief.services));
        let reused = if self.is_first {
            team.cache.reuse(sources, record, &brief).await
        } else {
            None
        };
        let mut run = match reused {
            Some(run) => run,
            None => self.ask_models(&team, &brief).await,
        };
        let services = self.progress.borrow().services.clone();
        let obstacle = obstacle_to_trust(&run);
        if !run.is_reused && obstacle.is_none() && services == brief.services {
            team.cache.remember(record, &brief, &run);
        }
        let conclusion = run.conclusion.as_ref();
        if let Some(found) =
            conclusion.filter(|found| found.action.iter().any(|a| a.sized.is_some()))
        {
            let sent = match obstacle {
                Some(why) => Err(why),
                None if !self.may_suggest || record.incident.agent != AgentKind::Sre => {
                    Err("the policy allows no suggestions".to_owned())
                }
                None => suggest_named(sources, &brief, &services, &run.model, found).await,
            };
            match sent {
                Ok(entry) => run.suggestion = Some(entry),
                Err(why) => run.assessment = Some(format!("Picket suggests nothing: {why}.")),
            }
        }
        let verdict = brief.offer.as_ref().and_then(|offer| run.verdict_on(offer));
        let verdict = verdict.map(|(_, verdict)| verdict);
        let has_left_owner = run.conclusion.is_some()
            && self.sharing == Sharing::OwnPart
            && services.len() > 1
            && services[0].has_team();
        self.progress.send_modify(|known| {
            known.run = Investigation {
                started_at: known.run.started_at,
                ..run
            };
        });
        if has_left_owner {
            self.ask_for_owner(&team, brief, verdict).await;
        }
    }

    /// Asks again without the other namespaces, because the owner may not read what a model says
    /// that has seen them. The wider run's `verdict` on the offer repeats nothing, so it still counts.
    async fn ask_for_owner<M: ModelClient>(
        &self,
        team: &Team<M>,
        mut brief: Brief,
        verdict: Option<OfferVerdict>,
    ) {
        brief.callers.clear();
        brief.dependencies.clear();
        let (scope, task) = (brief.scope(&brief.services), Task::incident(brief));
        let mut run = investigate(&team.models[0], &*team.sources, &scope, &task, |_, _| {}).await;
        if let Some(conclusion) = &mut run.conclusion {
            conclusion.offer = conclusion.offer.max(verdict);
        }
        self.progress.send_modify(|known| {
            known.run.tokens = known.run.tokens.saturating_add(run.tokens);
            known.run.cost_usd += run.cost_usd;
            run.started_at = known.run.started_at;
            known.of_owner = Some(run);
        });
    }

    /// The models work side by side, and neither sees the other's answer.
    async fn ask_models<M: ModelClient>(&self, team: &Team<M>, brief: &Brief) -> Investigation {
        let (scope, task) = (brief.scope(&brief.services), Task::incident(brief.clone()));
        let mut running = Vec::new();
        for (place, model) in team.models.iter().enumerate() {
            let on_change = move |run: &Investigation, services: &[ServiceId]| {
                self.progress.send_modify(|known| {
                    add_namespaces(&mut known.services, services);
                    show(&mut known.run, run, place == 0);
                });
            };
            running.push(investigate(model, &*team.sources, &scope, &task, on_change));
        }
        let mut runs = futures::future::join_all(running).await.into_iter();
        let mut first = runs.next().unwrap_or_default();
        if let Some(second) = runs.next() {
            first.tokens = first.tokens.saturating_add(second.tokens);
            first.cost_usd += second.cost_usd;
            first.second = Some(Box::new(second));
        }
        first
    }
}

/// The run stays `Running` until both models have ended, but a slow one holds back no warning.
fn show(shown: &mut Investigation, run: &Investigation, is_first: bool) {
    if !is_first {
        shown.second = Some(Box::new(run.clone()));
        return;
    }
    *shown = Investigation {
        started_at: shown.started_at,
        second: shown.second.take(),
        end: InvestigationEnd::Running,
        ..run.clone()
    };
    // Channels send a conclusion once, so it waits for its suggestion and the second opinion.
    let warns = shown.offer.iter().any(|offer| shown.warns_against(offer));
    let waits_for_second = shown.second.iter().any(|other| other.ended_at.is_none());
    if !(warns && waits_for_second && run.ended_at.is_some()) {
        shown.conclusion = None;
    }
}

fn obstacle_to_trust(run: &Investigation) -> Option<String> {
    let second = run.second.as_deref()?;
    if second.conclusion.is_none() {
        return Some(format!(
            "the check by {} failed: {}",
            second.model, second.end
        ));
    }
    let other = run.dissent()?;
    Some(format!("{} came to another conclusion", other.model))
}
