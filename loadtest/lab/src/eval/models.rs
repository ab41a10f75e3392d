//! `picket eval models`: measures the size of the questions to a language model, and how often the
//! semantic cache reuses an answer, on the incidents of simulated clusters.

use super::world::{RunSpec, SimulatedWorld};
use picket::roles::agent::load_shared_retriever;
use picket_built_in_agents::built_in_catalogue;
use picket_core::action::Digest;
use picket_core::config::Config;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::IncidentId;
use picket_core::incident::Incident;
use picket_core::opinion::{ModelReply, ModelRequest, TokenUsage};
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, ModelClient, PortResult};
use picket_diagnosis::compress::estimate_token_count;
use picket_diagnosis::model::{AnswerCache, ModelAssistedEngine, ModelPanel};
use picket_diagnosis::{EngineSettings, EvidenceEngine};
use picket_loadtest::disturbance::Disturbance;
use picket_loadtest::report::{DETECTION_GRACE_MS, fault_explains_incident};
use picket_loadtest::scenario::Scenario;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Options of the evaluation of model calls.
#[derive(Clone, Debug, clap::Args)]
pub struct ModelOptions {
    /// Number of runs, with consecutive seeds starting at `--from`. They share one cache.
    #[arg(long, default_value_t = 4)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Default)]
struct Calls {
    /// The incident and the tokens of each call.
    made: BTreeMap<Digest, (String, u64)>,
    /// The incident, the earlier incident and the tokens of each call that the cache saved.
    saved: Vec<(IncidentId, IncidentId, u64)>,
}

/// A model that names no cause. That answer always passes validation, so only the cache's
/// comparison of the evidence prevents a wrong hit.
#[derive(Clone, Default)]
pub(super) struct CountingModel(Arc<Mutex<Calls>>);

impl CountingModel {
    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ModelClient for CountingModel {
    fn model(&self) -> &'static str {
        "counting"
    }

    fn begin(&self, key: &Digest, request: ModelRequest) {
        let parts = [
            request.instructions,
            request.data,
            request.schema.to_string(),
        ];
        let tokens = estimate_token_count(&parts.join("\n")) as u64;
        let call = (request.account, tokens);
        self.calls().made.insert(key.clone(), call);
    }

    async fn collect(&self, key: &Digest, _: u64) -> Option<ModelReply> {
        let answer =
            r#"{"cause":"unknown","service":"s1","probability":0,"citations":[],"action":"none"}"#;
        let usage = TokenUsage {
            input_tokens: self.calls().made.get(key)?.1,
            ..TokenUsage::default()
        };
        Some(ModelReply::new(Ok(answer.to_owned()), Some(usage)))
    }
}

/// The engine of the simulated agents. The model sees every incident but does not affect the run.
pub(super) struct SimEngine {
    pub evidence: EvidenceEngine,
    pub shadow: Option<Arc<ModelAssistedEngine<CountingModel>>>,
}

impl DiagnosticEngine for SimEngine {
    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        if let Some(shadow) = &self.shadow {
            shadow.diagnose(incident, context).await?;
        }
        self.evidence.diagnose(incident, context).await
    }
}

/// Runs the demo scenario with each seed and prints the results.
///
/// # Errors
/// Returns an error if the embedding model is missing or a run fails.
pub async fn run(options: &ModelOptions) -> anyhow::Result<()> {
    let retriever = tokio::task::spawn_blocking(load_shared_retriever).await??;
    let model = CountingModel::default();
    let panel = ModelPanel {
        models: vec![model.clone()],
        output_tokens_max: 1,
        wait_ms: 0,
        compressor: None,
    };
    let (counter, ttl) = (
        model.clone(),
        Config::default().diagnostics.models.cache_ttl,
    );
    let cache = AnswerCache::new(ttl.ms(), move |hit| {
        let saved = (hit.incident.clone(), hit.earlier.clone(), hit.tokens);
        counter.calls().saved.push(saved);
    });
    let settings = EngineSettings::default();
    let evidence = EvidenceEngine::new(built_in_catalogue(), retriever.clone(), settings);
    let shadow = Arc::new(ModelAssistedEngine::new(evidence, panel).with_cache(cache));
    let mut faults_of = BTreeMap::new();
    for seed in options.from..options.from + options.seeds {
        let spec = RunSpec {
            scenario: Scenario::Demo,
            seed,
            duration_s: Scenario::Demo.default_duration_s() as i64,
            disturbance: Disturbance::default(),
            emitter: None,
        };
        let mut world = SimulatedWorld::with_shadow(&spec, &retriever, Some(&shadow)).await?;
        world.run(spec.duration_s).await?;
        let (truth, observed, _) = world.finish().await?;
        for incident in observed.incidents {
            let faults: BTreeSet<_> = truth
                .iter()
                .filter(|fault| fault_explains_incident(fault, &incident, DETECTION_GRACE_MS))
                .map(|fault| (fault.kind, fault.service.name.clone()))
                .collect();
            faults_of.insert(incident.id, faults);
        }
    }
    let Calls { made, saved } = &*model.calls();
    // Faults overlap, so several can explain an incident. A hit is right if one explains both.
    let is_right = |later, earlier| {
        let both = faults_of.get(later).zip(faults_of.get(earlier));
        both.is_some_and(|(a, b)| !a.is_disjoint(b))
    };
    let wrong: Vec<_> = (saved.iter().filter(|hit| !is_right(&hit.0, &hit.1)))
        .map(|(later, earlier, _)| {
            let (now, before) = (faults_of.get(later), faults_of.get(earlier));
            format!("{later} {now:?} from {earlier} {before:?}")
        })
        .collect();
    let asked_about = made.values().map(|call| call.0.as_str());
    let incidents: BTreeSet<_> = asked_about
        .chain(saved.iter().map(|hit| hit.0.as_str()))
        .collect();
    let used: u64 = made.values().map(|call| call.1).sum();
    let spared: u64 = saved.iter().map(|hit| hit.2).sum();
    let per_incident = |tokens: u64| tokens / incidents.len().max(1) as u64;
    let report = serde_json::json!({
        "incidents": incidents.len(),
        "questions": made.len() + saved.len(),
        "hits": saved.len(),
        "wrong_hits": wrong.len(),
        "faults_of_wrong_hits": wrong,
        "tokens_per_incident": per_incident(used),
        "tokens_per_incident_without_cache": per_incident(used + spared),
    });
    if options.json {
        println!("{report:#}");
    } else {
        for (what, value) in report.as_object().into_iter().flatten() {
            println!("  {:<40} {value}", what.replace('_', " "));
        }
    }
    Ok(())
}
