//! The semantic cache: reuses a conclusion when the same fault returns.
//!
//! Similar text is not enough, because alerts with almost the same words can mean different things.
//! The incidents must match in their fields, and each quotation must be found again.

use crate::Sources;
use crate::answer::{cited_steps, locate};
use crate::brief::{Brief, call_all};
use crate::investigate::excerpt_of;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Conclusion, Investigation, InvestigationEnd, is_same_step};
use picket_core::time::Timestamp;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};

/// The oldest is evicted first.
const CONCLUSIONS_MAX: usize = 256;
/// The tools look ten minutes back, so they would find an earlier fault's own lines again.
const AGE_MIN_MS: i64 = 15 * 60_000;
/// These show the present. A change or a runbook is found again whatever has happened since.
const TOOLS_OF_PRESENT: [&str; 3] = ["logs", "log_patterns", "workload"];

#[derive(Debug)]
pub(crate) struct ConclusionCache {
    ttl_ms: i64,
    runs: Mutex<VecDeque<(String, Investigation)>>,
}

/// Returns what must be equal: the workloads, their symptoms, and the suspected changes.
fn key_of(record: &IncidentRecord, brief: &Brief) -> String {
    let anomalies = record.incident.anomalies.iter();
    let symptoms = anomalies.map(|a| format!("{:?}", (&a.service, a.symptom, a.alert_name())));
    let changes = Vec::from_iter(record.suspects.iter().map(|suspect| &suspect.change));
    let symptoms = BTreeSet::from_iter(symptoms);
    format!("{:?}", (&brief.services, symptoms, changes))
}

impl ConclusionCache {
    pub fn new(ttl_ms: i64) -> Self {
        let runs = Mutex::default();
        Self { ttl_ms, runs }
    }

    /// `run` must have read only the brief's namespaces.
    pub fn remember(&self, record: &IncidentRecord, brief: &Brief, run: &Investigation) {
        let cited = run.conclusion.iter().flat_map(|found| &found.citations);
        let mut tools = cited.filter_map(|number| run.steps.get(number - 1));
        if tools.any(|step| TOOLS_OF_PRESENT.contains(&step.tool.as_str())) {
            let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
            runs.push_front((key_of(record, brief), run.clone()));
            runs.truncate(CONCLUSIONS_MAX);
        }
    }

    fn find(&self, key: &str, brief: &Brief, now: Timestamp) -> Option<Investigation> {
        let runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, run) = runs.iter().find(|(known, _)| known == key)?;
        let has_same_offer = match (&run.offer, &brief.offer) {
            (Some(then), Some(now)) => is_same_step(then, now),
            (then, now) => then == now,
        };
        let age_ms = now.since_ms(run.started_at);
        (has_same_offer && (AGE_MIN_MS..self.ttl_ms).contains(&age_ms)).then(|| run.clone())
    }

    /// Takes the cited steps again, and returns the earlier conclusion if they still support it.
    pub async fn reuse(
        &self,
        sources: &dyn Sources,
        record: &IncidentRecord,
        brief: &Brief,
    ) -> Option<Investigation> {
        let now = sources.now();
        let earlier = self.find(&key_of(record, brief), brief, now)?;
        let found = earlier.conclusion.as_ref()?;
        let cited = found.citations.iter();
        let cited = cited.filter_map(|number| earlier.steps.get(number - 1));
        let calls = cited.filter_map(|step| {
            let arguments = serde_json::from_str(&step.arguments).ok()?;
            Some((step.tool.as_str(), arguments))
        });
        let mut steps = brief.steps[..1].to_vec();
        let again = call_all(sources, &brief.scope(&brief.services), calls.collect()).await;
        steps.extend(again.into_iter().filter(|step| step.result.is_ok()));
        let quotations = found.quotations.iter().map(|quoted| locate(quoted, &steps));
        let quotations: Vec<_> = quotations.collect::<Option<_>>()?;
        let labels = [("model", earlier.model.clone())];
        metrics::counter!("picket_model_cache_hits_total", &labels).increment(1);
        metrics::counter!("picket_model_cache_saved_micro_usd_total", &labels)
            .increment((earlier.cost_usd * 1e6) as u64);
        Some(Investigation {
            model: earlier.model.clone(),
            started_at: now,
            ended_at: Some(sources.now()),
            offer: brief.offer.clone(),
            steps: steps.iter().map(excerpt_of).collect(),
            conclusion: Some(Conclusion {
                citations: cited_steps(&quotations),
                quotations,
                ..found.clone()
            }),
            is_reused: true,
            end: InvestigationEnd::Answered,
            ..Investigation::default()
        })
    }
}
