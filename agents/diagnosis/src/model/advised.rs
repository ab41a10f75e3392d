//! An engine that also asks language models. The built-in reasoner answers at once, and the models'
//! opinions are added when they arrive.

use super::answer::parse_answer;
use super::cache::{AnswerCache, QuestionKey};
use super::combine::apply_model_opinions;
use super::consultation::{
    DiagnosedCause, ModelCallState, ModelConsultation, ModelCost, compare_with_diagnosis,
    diagnosed_cause,
};
use super::judge::check_answer;
use super::prompt::build_model_request;
use super::question::ModelQuestion;
use crate::compress::Compressor;
use crate::engine::{EvidenceEngine, IncidentAnalysis, knowledge_base_query, with_notes};
use crate::reason::ScoredCause;
use crate::remedy::choose_remedy;
use picket_core::action::{Action, Digest};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::ids::IncidentId;
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::opinion::{ModelAgreement, ModelOpinion, ModelReply, UnusableReason};
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, ModelClient, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of incidents for which model answers are cached. The incident with the oldest
/// question is evicted first.
const CACHED_INCIDENTS_MAX: usize = 128;
/// Maximum number of times that the models are asked about one incident. They are asked again when
/// the evidence points to another cause; at the limit, their last answers are kept.
const QUESTIONS_PER_INCIDENT_MAX: u32 = 4;
/// Number of top candidate causes whose runbook passages are sent to the models.
const CANDIDATES_WITH_PASSAGES: usize = 3;
/// If a model's server fails this often in a row, the model is not asked for `FAILING_MODEL_BACKOFF_MS`.
/// Otherwise every incident would wait for its timeout.
const CONSECUTIVE_FAILURES_MAX: u32 = 3;
const FAILING_MODEL_BACKOFF_MS: i64 = 60_000;

/// The configured language models, with their token limit.
#[derive(Clone, Debug)]
pub struct ModelPanel<M> {
    /// The main model and the one for a second opinion. They do not
    /// see each other's answers.
    pub models: Vec<M>,
    /// Maximum number of tokens of one answer.
    pub output_tokens_max: u32,
    /// How long `diagnose` waits for the models, in ms of real time. With 0, it returns at once and
    /// a later diagnosis includes the answers. No action is proposed until the models answer or
    /// their [`ModelClient`]s time out.
    pub wait_ms: u64,
    /// Shortens the runbook passages in the prompt. `None` sends them in full.
    pub compressor: Option<Compressor>,
}

struct ModelPanelState {
    consultations: BTreeMap<IncidentId, ModelConsultation>,
    /// For each model: the number of its server's failures in a row, and the time of the last one.
    failures: Vec<(u32, Timestamp)>,
}

/// A [`DiagnosticEngine`] that asks models for their opinion on the built-in engine's result.
/// Without models it behaves like the built-in engine.
pub struct ModelAssistedEngine<M> {
    evidence: EvidenceEngine,
    panel: ModelPanel<M>,
    cache: Option<AnswerCache>,
    state: Mutex<ModelPanelState>,
}

impl<M> std::fmt::Debug for ModelAssistedEngine<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ModelAssistedEngine")
            .field("evidence", &self.evidence)
            .field("models", &self.panel.models.len())
            .finish_non_exhaustive()
    }
}

impl<M: ModelClient> ModelAssistedEngine<M> {
    #[must_use]
    pub fn new(evidence: EvidenceEngine, panel: ModelPanel<M>) -> Self {
        let failures = vec![(0, Timestamp(0)); panel.models.len()];
        let state = ModelPanelState {
            consultations: BTreeMap::new(),
            failures,
        };
        Self {
            evidence,
            panel,
            cache: None,
            state: Mutex::new(state),
        }
    }

    /// Reuses answers for later incidents with the same evidence.
    #[must_use]
    pub fn with_cache(mut self, cache: AnswerCache) -> Self {
        self.cache = Some(cache);
        self
    }

    fn lock_state(&self) -> MutexGuard<'_, ModelPanelState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls the models unless their earlier answers still apply to the incident.
    fn ask_models_if_needed(
        &self,
        analysis: &IncidentAnalysis,
        context: &DiagnosisContext,
    ) -> PortResult<()> {
        let (incident, subject) = (&analysis.fresh, diagnosed_cause(&analysis.diagnosis));
        let over = |c: &ModelConsultation| {
            c.is_running() || c.rounds >= QUESTIONS_PER_INCIDENT_MAX || c.applies_to(&subject)
        };
        if self
            .lock_state()
            .consultations
            .get(&incident.id)
            .is_some_and(over)
        {
            return Ok(());
        }
        // The search may take long, so it runs without the lock.
        let passages = self.passages_for_top_candidates(incident, &analysis.weighed, context)?;
        let mut question = ModelQuestion::for_incident(
            self.evidence.catalogue(),
            incident,
            context,
            &analysis.weighed,
            passages,
        );
        if let Some(compressor) = &self.panel.compressor {
            let asked: Vec<_> = analysis
                .weighed
                .iter()
                .take(CANDIDATES_WITH_PASSAGES)
                .map(|one| knowledge_base_query(incident, one, None))
                .collect();
            compressor.shorten(&asked.join(". "), &mut question.passages);
            question.passages.retain(|passage| !passage.text.is_empty());
        }
        let question = Arc::new(question);
        let cache_key = Arc::new(QuestionKey::new(&question, incident, &subject));
        let reuse = |model: &M| {
            let (cache, name) = (self.cache.as_ref()?, model.model());
            cache.reuse(name, &cache_key, context.now, |answer| {
                check_answer(name, answer, &question, incident, context).is_ok()
            })
        };
        let reused: Vec<_> = self.panel.models.iter().map(reuse).collect();
        let is_reused = reused.iter().any(Option::is_some);
        let mut state = self.lock_state();
        let earlier = state.consultations.get(&incident.id);
        let rounds = earlier.map_or(0, |c| c.rounds) + 1;
        let bills = earlier.map_or_else(
            || vec![ModelCost::default(); self.panel.models.len()],
            |c| c.bills.clone(),
        );
        let calls = (0..)
            .zip(reused)
            .map(|(place, reused)| match reused {
                Some(answer) => ModelCallState::Finished(Ok(answer)),
                None => {
                    self.start_model_call(&state, place, incident, &question, rounds, context.now)
                }
            })
            .collect();
        let consultation = ModelConsultation {
            subject,
            question,
            cache_key,
            is_reused,
            calls,
            bills,
            rounds,
            asked_at: context.now,
        };
        state
            .consultations
            .insert(incident.id.clone(), consultation);
        if state.consultations.len() > CACHED_INCIDENTS_MAX {
            let oldest = state
                .consultations
                .iter()
                .min_by_key(|(_, c)| c.asked_at)
                .map(|(id, _)| id.clone());
            oldest.map(|id| state.consultations.remove(&id));
        }
        Ok(())
    }

    fn passages_for_top_candidates(
        &self,
        incident: &Incident,
        weighed: &[ScoredCause],
        context: &DiagnosisContext,
    ) -> PortResult<Vec<Passage>> {
        let mut found = Vec::new();
        for one in weighed.iter().take(CANDIDATES_WITH_PASSAGES) {
            let action = choose_remedy(one, incident, context);
            let passages = self
                .evidence
                .search_passages(incident, one, action.as_ref())?;
            // Take only two passages per candidate, so that there is room for the others.
            found.extend(
                passages
                    .into_iter()
                    .filter(|p| p.cause == Some(one.cause))
                    .take(2),
            );
        }
        Ok(found)
    }

    fn start_model_call(
        &self,
        state: &ModelPanelState,
        place: usize,
        incident: &Incident,
        question: &ModelQuestion,
        round: u32,
        now: Timestamp,
    ) -> ModelCallState {
        let model = &self.panel.models[place];
        let (failures, last) = state.failures[place];
        if failures >= CONSECUTIVE_FAILURES_MAX && now.since_ms(last) < FAILING_MODEL_BACKOFF_MS {
            let why = format!(
                "its server failed {failures} times in a row, so requests are paused for a minute"
            );
            return ModelCallState::Finished(Err(UnusableReason::Unavailable { why }));
        }
        let name = format!(
            "{}\n{round}\n{place}\n{}\n{}",
            incident.id,
            model.model(),
            now.0
        );
        let key = Digest::of(name.as_bytes());
        let request = build_model_request(&incident.id, question, self.panel.output_tokens_max);
        model.begin(&key, request);
        ModelCallState::Running { key }
    }

    /// Collects the answers that have arrived, and waits for the others as
    /// long as the settings allow.
    async fn collect_answers(&self, incident: &Incident, now: Timestamp) {
        let running: Vec<_> = match self.lock_state().consultations.get(&incident.id) {
            None => Vec::new(),
            Some(consultation) => consultation
                .calls
                .iter()
                .enumerate()
                .filter_map(|(place, call)| match call {
                    ModelCallState::Running { key } => Some((place, key.clone())),
                    ModelCallState::Finished(_) => None,
                })
                .collect(),
        };
        for (place, key) in running {
            let model = &self.panel.models[place];
            let Some(ModelReply {
                text,
                usage,
                cost_micro_usd,
                ..
            }) = model.collect(&key, self.panel.wait_ms).await
            else {
                continue;
            };
            let mut state = self.lock_state();
            let failed = matches!(
                text,
                Err(UnusableReason::TimedOut
                    | UnusableReason::Unavailable { .. }
                    | UnusableReason::RateLimited)
            );
            state.failures[place] = if failed {
                (state.failures[place].0 + 1, now)
            } else {
                (0, now)
            };
            let Some(consultation) = state.consultations.get_mut(&incident.id) else {
                continue;
            };
            // Another call of `diagnose` may already have stored this answer.
            if matches!(&consultation.calls[place], ModelCallState::Running { key: running } if *running == key)
            {
                let cost = ModelCost {
                    tokens: usage.map_or(0, picket_core::opinion::TokenUsage::tokens),
                    micro_usd: cost_micro_usd,
                };
                let bill = &mut consultation.bills[place];
                bill.tokens += cost.tokens;
                bill.micro_usd += cost.micro_usd;
                let answer = text.and_then(|text| parse_answer(&text, &consultation.question));
                if let (Some(cache), Ok(answer)) = (&self.cache, &answer) {
                    cache.remember(model.model(), &consultation.cache_key, answer, cost, now);
                }
                consultation.calls[place] = ModelCallState::Finished(answer);
            }
        }
    }

    fn collect_opinions(
        &self,
        analysis: &IncidentAnalysis,
        context: &DiagnosisContext,
    ) -> Vec<ModelOpinion> {
        let Some(consultation) = self
            .lock_state()
            .consultations
            .get(&analysis.fresh.id)
            .cloned()
        else {
            return Vec::new();
        };
        let subject: DiagnosedCause = diagnosed_cause(&analysis.diagnosis);
        let opinion = |(place, call): (usize, &ModelCallState)| {
            let model = self.panel.models[place].model().to_owned();
            let (stance, citations) = match call {
                ModelCallState::Running { .. } => (ModelAgreement::Pending, Vec::new()),
                ModelCallState::Finished(Err(why)) => {
                    (ModelAgreement::Unusable { why: why.clone() }, Vec::new())
                }
                ModelCallState::Finished(Ok(answer)) => match check_answer(
                    &model,
                    answer,
                    &consultation.question,
                    &analysis.fresh,
                    context,
                ) {
                    Ok(answered) => (
                        compare_with_diagnosis(&subject, answered, &analysis.weighed),
                        answer.citations.clone(),
                    ),
                    Err(why) => (ModelAgreement::Unusable { why }, answer.citations.clone()),
                },
            };
            let ModelCost { tokens, micro_usd } = consultation.bills[place];
            ModelOpinion {
                model,
                stance,
                citations,
                tokens,
                cost_usd: micro_usd as f64 / 1e6,
            }
        };
        consultation.calls.iter().enumerate().map(opinion).collect()
    }
}

impl<M: ModelClient> DiagnosticEngine for ModelAssistedEngine<M> {
    fn objections(
        &self,
        action: &Action,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        self.evidence.objections(action, incident, context)
    }

    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let analysis = self.evidence.analyse_incident(incident, context, None)?;
        // Skip the models if no action can follow: the incident is self-healing, or the evidence is
        // too old or too new.
        let settled = matches!(
            analysis.diagnosis.verdict,
            Verdict::Abstained {
                why: Abstention::Stale
                    | Abstention::SelfHealing { .. }
                    | Abstention::TooEarly { .. }
            }
        );
        let is_known = analysis.weighed.iter().any(ScoredCause::is_suspect)
            || analysis.fresh.shared_fault().is_some()
            || analysis.diagnosis.details.playbook.is_some();
        if self.panel.models.is_empty() || settled || is_known {
            return Ok(with_notes(analysis.diagnosis, incident, context));
        }
        self.ask_models_if_needed(&analysis, context)?;
        self.collect_answers(&analysis.fresh, context.now).await;
        let opinions = self.collect_opinions(&analysis, context);
        let catalogue = self.evidence.catalogue();
        let needed = diagnosed_cause(&analysis.diagnosis)
            .and_then(|(cause, _)| catalogue.get(cause))
            .map_or(1.0, |cause| self.evidence.required_confidence(cause));
        let mut diagnosis = apply_model_opinions(catalogue, analysis, opinions, needed);
        let state = self.lock_state();
        if state
            .consultations
            .get(&incident.id)
            .is_some_and(|c| c.is_reused)
        {
            diagnosis.add_warning("(A model's answer is reused from an earlier incident.)");
        }
        Ok(with_notes(diagnosis, incident, context))
    }
}
