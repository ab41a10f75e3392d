//! The semantic cache: reuses a model's answer for a later incident with the same evidence.
//!
//! Similar text alone is not enough, because alerts with almost the same words can mean different
//! things. The structure of the evidence must be equal, its text must be near, and the answer must
//! pass validation against the later incident.

use super::answer::ModelAnswer;
use super::consultation::{DiagnosedCause, ModelCost};
use super::prompt::passage_id;
use super::question::ModelQuestion;
use picket_core::action::Digest;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of answers. The oldest is evicted first.
const ANSWERS_MAX: usize = 256;
/// Two observations are near if they share this part of their words. Words are compared instead of
/// embeddings, because the scale of cosines differs from one embedding model to the next.
const SHARED_WORDS_MIN: f64 = 0.8;
/// The measured values of two symptoms are near if they differ by at most this factor.
const VALUE_RATIO_MAX: f64 = 2.0;

/// A call to a model that the cache has saved.
#[derive(Copy, Clone, Debug)]
pub struct CacheHit<'a> {
    pub model: &'a str,
    pub incident: &'a IncidentId,
    /// The incident for which the model gave the answer.
    pub earlier: &'a IncidentId,
    /// What the earlier call used and cost.
    pub tokens: u64,
    pub micro_usd: u64,
}

/// A question, in the form in which it is compared with others.
#[derive(Debug)]
pub(super) struct QuestionKey {
    incident: IncidentId,
    /// A digest of everything that must be equal. If it is, the lists below have equal lengths,
    /// and their entries correspond.
    structure: Digest,
    services: Vec<ServiceId>,
    /// The ids of the observations and passages.
    citable: Vec<String>,
    /// The words of each observation.
    words: Vec<BTreeSet<String>>,
    /// The highest measured value of each symptom.
    values: Vec<f64>,
}

impl QuestionKey {
    pub(super) fn new(
        question: &ModelQuestion,
        incident: &Incident,
        subject: &DiagnosedCause,
    ) -> Self {
        // The cluster is left out, because a bad release often reaches one cluster after another.
        let name = |service: &ServiceId| format!("{}/{}", service.namespace, service.name);
        let mut symptoms = BTreeMap::new();
        for a in &incident.anomalies {
            let (peer, alert) = (a.peer.as_ref().map(name), (a.alert_name(), a.alert_level()));
            let what = (a.symptom, a.direction, peer, &a.object, alert);
            let key = format!("{:?}", (name(&a.service), what));
            let value = symptoms.entry(key).or_insert(a.value);
            *value = a.value.max(*value);
        }
        // An observation's role is its source and the causes for and against which it speaks.
        let mut observations: Vec<_> = question
            .evidence
            .iter()
            .map(|shown| {
                let bearing = question.weighed.iter().filter_map(|one| {
                    let same = one.evidence.iter().find(|e| e.text == shown.text)?;
                    Some((one.cause, name(&one.service), same.weight > 0.0))
                });
                let role = format!("{:?}", (shown.source, bearing.collect::<BTreeSet<_>>()));
                (role, words_without_figures(&shown.text), shown.id.clone())
            })
            .collect();
        observations.sort();
        let mut passages: Vec<_> = (0..)
            .zip(&question.passages)
            .map(|(i, p)| (format!("{:?}", (&p.document, &p.text)), passage_id(i)))
            .collect();
        passages.sort();
        let (passages, passage_ids): (Vec<_>, Vec<_>) = passages.into_iter().unzip();
        let structure = (
            subject.as_ref().map(|(cause, on)| (cause, name(on))),
            question.services.iter().map(name).collect::<Vec<_>>(),
            (&question.calls, &question.actions, passages),
            symptoms.keys(),
            observations.iter().map(|o| &o.0).collect::<Vec<_>>(),
        );
        let structure = Digest::of(format!("{structure:?}").as_bytes());
        let (words, mut citable): (Vec<_>, Vec<_>) =
            observations.into_iter().map(|o| (o.1, o.2)).unzip();
        citable.extend(passage_ids);
        Self {
            incident: incident.id.clone(),
            structure,
            services: question.services.clone(),
            citable,
            words,
            values: symptoms.into_values().collect(),
        }
    }

    fn matches(&self, other: &Self) -> bool {
        let near_text = |(a, b): (&BTreeSet<String>, &BTreeSet<String>)| {
            a.intersection(b).count() as f64 >= SHARED_WORDS_MIN * a.union(b).count() as f64
        };
        let near_value = |(a, b): (&f64, &f64)| {
            a * b >= 0.0 && a.abs().max(b.abs()) <= VALUE_RATIO_MAX * a.abs().min(b.abs())
        };
        self.structure == other.structure
            && self.words.iter().zip(&other.words).all(near_text)
            && self.values.iter().zip(&other.values).all(near_value)
    }

    /// Rewrites an answer to this question so that it names the service and citations of `later`.
    fn translate(&self, answer: &ModelAnswer, later: &Self) -> Option<ModelAnswer> {
        fn counterpart<T: PartialEq + Clone>(one: &T, own: &[T], other: &[T]) -> Option<T> {
            other.get(own.iter().position(|it| it == one)?).cloned()
        }
        let citations: Vec<_> = answer
            .citations
            .iter()
            .map(|id| counterpart(id, &self.citable, &later.citable))
            .collect::<Option<_>>()?;
        Some(ModelAnswer {
            service: counterpart(&answer.service, &self.services, &later.services)?,
            passages: (0..later.citable.len() - later.words.len())
                .filter(|i| citations.contains(&passage_id(*i)))
                .collect(),
            citations,
            ..answer.clone()
        })
    }
}

/// Leaves out measured values, versions and names of pods, which differ in every incident.
fn words_without_figures(text: &str) -> BTreeSet<String> {
    text.split_whitespace()
        .filter(|word| !word.contains(char::is_numeric))
        .map(str::to_owned)
        .collect()
}

struct CachedAnswer {
    model: String,
    key: Arc<QuestionKey>,
    answer: ModelAnswer,
    cost: ModelCost,
    at: Timestamp,
}

/// The latest answers of the models. Each model gets only its own answers back, so a second
/// opinion stays independent.
pub struct AnswerCache {
    ttl_ms: i64,
    on_hit: Box<dyn Fn(CacheHit<'_>) + Send + Sync>,
    answers: Mutex<VecDeque<CachedAnswer>>,
}

impl std::fmt::Debug for AnswerCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AnswerCache").finish_non_exhaustive()
    }
}

impl AnswerCache {
    /// Creates a cache whose answers expire after `ttl_ms`, however often they are reused.
    pub fn new(ttl_ms: i64, on_hit: impl Fn(CacheHit<'_>) + Send + Sync + 'static) -> Self {
        Self {
            ttl_ms,
            on_hit: Box::new(on_hit),
            answers: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<CachedAnswer>> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn remember(
        &self,
        model: &str,
        key: &Arc<QuestionKey>,
        answer: &ModelAnswer,
        cost: ModelCost,
        at: Timestamp,
    ) {
        let mut answers = self.lock();
        answers.push_front(CachedAnswer {
            model: model.to_owned(),
            key: key.clone(),
            answer: answer.clone(),
            cost,
            at,
        });
        answers.truncate(ANSWERS_MAX);
    }

    /// Returns the model's newest answer to a matching question about another incident, if
    /// `is_valid` accepts it.
    pub(super) fn reuse(
        &self,
        model: &str,
        key: &QuestionKey,
        now: Timestamp,
        is_valid: impl FnOnce(&ModelAnswer) -> bool,
    ) -> Option<ModelAnswer> {
        let answers = self.lock();
        let found = answers.iter().find(|one| {
            one.model == model
                && one.key.incident != key.incident
                && now.0.abs_diff(one.at.0) < self.ttl_ms.unsigned_abs()
                && one.key.matches(key)
        })?;
        let answer = found.key.translate(&found.answer, key).filter(is_valid)?;
        (self.on_hit)(CacheHit {
            model,
            incident: &key.incident,
            earlier: &found.key.incident,
            tokens: found.cost.tokens,
            micro_usd: found.cost.micro_usd,
        });
        Some(answer)
    }
}
