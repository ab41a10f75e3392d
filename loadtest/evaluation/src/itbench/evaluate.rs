//! Runs Picket's live diagnosis on the alerts of every scenario.

use super::alerts::{ConvertedAlerts, convert_alerts};
use super::architecture::demo_call_graph;
use super::read::{GroundTruth, Scenario, read_scenarios};
use super::report::{ItBenchError, ItBenchReport, ScenarioOutcome, ScenarioResult};
use crate::Dataset;
use crate::live_ranking::{NOW, correlate, graph_only_context};
use picket_built_in_agents::{built_in_catalogue, built_in_documents};
use picket_core::anomaly::Anomaly;
use picket_core::ports::DiagnosisContext;
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use std::collections::BTreeSet;
use std::sync::Arc;

fn evaluate_scenario(
    name: &str,
    truth: &GroundTruth,
    anomalies: Vec<Anomaly>,
    engine: &EvidenceEngine,
    context: &DiagnosisContext,
) -> Result<ScenarioResult, ItBenchError> {
    let right = truth.accepted_services();
    let roots = truth
        .root_cause_groups()
        .map(|group| format!("{} {}", group.kind.as_deref().unwrap_or("entity"), group.id));
    let mut judged = ScenarioResult {
        scenario: name.to_owned(),
        outcome: if truth.root_services().is_empty() {
            ScenarioOutcome::NotRankable
        } else {
            ScenarioOutcome::Case
        },
        roots: roots.collect(),
        right: right.iter().map(|service| service.name.clone()).collect(),
        ..ScenarioResult::default()
    };
    let Some((incident, ranked)) = correlate(&anomalies, &context.graph) else {
        return Ok(ScenarioResult {
            outcome: ScenarioOutcome::NoAlerts,
            ..judged
        });
    };
    judged.position = ranked
        .iter()
        .position(|service| right.contains(service))
        .map(|at| at + 1);
    judged.ranked = ranked.len();
    judged.first = Some(incident.service.name.clone());
    let diagnosis = engine.diagnose_sync(&incident, context)?;
    judged.sentence = diagnosis.sentence;
    if let Some((_, service)) = diagnosis.verdict.certain_cause() {
        let action = diagnosis.verdict.remedy().map(|(_, action)| action);
        judged.named_wrong = !right.contains(service);
        judged.named = Some(service.name.clone());
        judged.act_wrong = action.is_some_and(|action| !right.contains(&action.service));
        judged.act =
            action.map(|action| format!("{} {}", action.kind().as_str(), action.service.name));
    }
    Ok(judged)
}

/// Diagnoses every scenario of the data set. `progress` gets the number of finished
/// scenarios and their total.
///
/// The diagnosis gets the scenario's alerts as symptoms that all began now, the call graph
/// from the demo's documentation, the shipped runbooks (searched without an embedding model)
/// and default thresholds. The data set has no readings, changes or facts. An answer is right
/// if it names a service of a root-cause group or of one of its aliases. If no root-cause
/// group is a service, the scenario cannot be ranked. It is still diagnosed, and an action
/// counts as right only on an alias.
///
/// # Errors
/// Returns an error if a file cannot be read or has the wrong format, or if the diagnosis fails.
pub fn evaluate(
    set: &Dataset,
    mut progress: impl FnMut(usize, usize),
) -> Result<ItBenchReport, ItBenchError> {
    let scenarios = read_scenarios(set)?;
    let total = scenarios.len();
    let engine = EvidenceEngine::new(
        built_in_catalogue(),
        Arc::new(Retriever::new(built_in_documents(), None)?),
        EngineSettings::default(),
    );
    let context = graph_only_context(&Arc::new(demo_call_graph(NOW)));
    let (mut report, mut by_chance) = (ItBenchReport::default(), 0.0);
    for (done, (name, Scenario { category, truth })) in scenarios.into_iter().enumerate() {
        let mut judged = ScenarioResult {
            scenario: name.clone(),
            ..ScenarioResult::default()
        };
        if let Some(truth) = truth {
            let ConvertedAlerts {
                anomalies,
                unknown,
                unplaced,
            } = convert_alerts(&truth, NOW);
            report.alerts += truth.alerts.len();
            report.alerts_unknown += unknown.values().sum::<usize>();
            report.alerts_unplaced += unplaced;
            unknown
                .into_iter()
                .for_each(|(id, count)| *report.unknown.entry(id).or_default() += count);
            let services: BTreeSet<_> = anomalies.iter().map(|a| a.service.clone()).collect();
            judged = evaluate_scenario(&name, &truth, anomalies, &engine, &context)?;
            if judged.outcome == ScenarioOutcome::Case {
                by_chance += services.intersection(&truth.accepted_services()).count() as f64
                    / services.len() as f64;
            }
        }
        report.judged.push(ScenarioResult { category, ..judged });
        progress(done + 1, total);
    }
    report.compute_totals();
    report.top1_by_chance = by_chance / report.cases.max(1) as f64;
    Ok(report)
}
