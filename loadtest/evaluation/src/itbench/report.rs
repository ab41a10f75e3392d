//! The results of the ITBench evaluation.

use crate::DatasetError;
use picket_core::ports::PortError;
use serde::Serialize;
use std::collections::BTreeMap;

/// Why the evaluation failed.
#[derive(Debug, thiserror::Error)]
pub enum ItBenchError {
    #[error(transparent)]
    Dataset(#[from] DatasetError),
    #[error(transparent)]
    Diagnosis(#[from] PortError),
}

/// How far a scenario can be evaluated, given its alerts and ground truth.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ScenarioOutcome {
    /// The root cause is a service of the call graph, so the ranking is evaluated.
    Case,
    /// The root cause is not a service. Only the named cause and the proposed action are evaluated.
    NotRankable,
    /// No alert is a symptom of a service, so there is nothing to diagnose.
    NoAlerts,
    /// The data set does not contain the root cause.
    #[default]
    NoTruth,
}

/// The result of one scenario.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ScenarioResult {
    /// The scenario's name in the data set.
    pub scenario: String,
    /// `sre` or `finops`, if the data set says so.
    pub category: Option<String>,
    pub outcome: ScenarioOutcome,
    /// Kind and id of each root-cause group.
    pub roots: Vec<String>,
    /// Services that are accepted as a correct answer.
    pub right: Vec<String>,
    /// Rank of the first correct service, from 1; `None` if no correct service was ranked.
    pub position: Option<usize>,
    /// Number of services that were ranked.
    pub ranked: usize,
    /// The service that was ranked first.
    pub first: Option<String>,
    /// The service that the diagnosis named as the cause, if it named one.
    pub named: Option<String>,
    /// True if the named service is wrong.
    pub named_wrong: bool,
    /// The diagnosis as a sentence.
    pub sentence: String,
    /// The proposed action and its service.
    pub act: Option<String>,
    /// True if the action is on a wrong service.
    pub act_wrong: bool,
}

/// The results of a data set.
///
/// `scenarios` is the sum of `cases`, `not_rankable`, `no_alerts` and `no_truth`. `named` plus
/// `abstained` equals `cases` plus `not_rankable`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ItBenchReport {
    /// Number of scenarios.
    pub scenarios: usize,
    /// Scenarios whose root cause is a service of the call graph.
    pub cases: usize,
    /// Scenarios with another root cause: the object of an injected fault, a feature
    /// flag, a node or a client.
    pub not_rankable: usize,
    /// Scenarios without an alert that is a symptom of a service.
    pub no_alerts: usize,
    /// Scenarios without a root cause in the data set.
    pub no_truth: usize,
    /// Share of cases in which a right service was ranked first.
    pub top1: f64,
    /// Share of cases with a right service among the first three.
    pub top3: f64,
    /// The share that `top1` would have on average if the services with
    /// alerts were ranked at random.
    pub top1_by_chance: f64,
    /// Diagnoses that named a cause.
    pub named: usize,
    /// Named causes that are wrong.
    pub named_wrong: usize,
    /// Diagnoses that named no cause.
    pub abstained: usize,
    /// Proposed actions.
    pub acts_proposed: usize,
    /// Actions on a wrong service.
    pub acts_wrong: usize,
    /// Number of alerts in all scenarios.
    pub alerts: usize,
    /// Alerts that were ignored because Picket has no such symptom.
    pub alerts_unknown: usize,
    /// Alerts that were ignored because they are not about a service.
    pub alerts_unplaced: usize,
    /// Number of alerts that map to none of Picket's symptoms, by alert id.
    pub unknown: BTreeMap<String, usize>,
    /// The result of every scenario.
    pub judged: Vec<ScenarioResult>,
}

impl ItBenchReport {
    /// Computes the totals from the results of the scenarios. Does not set the alert counts.
    pub(super) fn compute_totals(&mut self) {
        let count = |which: &dyn Fn(&ScenarioResult) -> bool| {
            self.judged.iter().filter(|one| which(one)).count()
        };
        let of = |outcome: ScenarioOutcome| count(&|one| one.outcome == outcome);
        let cases = of(ScenarioOutcome::Case);
        let share = |within: usize| {
            count(&|one| {
                one.outcome == ScenarioOutcome::Case && one.position.is_some_and(|at| at <= within)
            }) as f64
                / cases.max(1) as f64
        };
        let (top1, top3) = (share(1), share(3));
        let named = count(&|one| one.named.is_some());
        let named_wrong = count(&|one| one.named_wrong);
        let (proposed, wrong) = (count(&|one| one.act.is_some()), count(&|one| one.act_wrong));
        (self.not_rankable, self.no_alerts, self.no_truth) = (
            of(ScenarioOutcome::NotRankable),
            of(ScenarioOutcome::NoAlerts),
            of(ScenarioOutcome::NoTruth),
        );
        (self.scenarios, self.cases, self.top1, self.top3) = (self.judged.len(), cases, top1, top3);
        (self.named, self.named_wrong) = (named, named_wrong);
        self.abstained = cases + self.not_rankable - named;
        (self.acts_proposed, self.acts_wrong) = (proposed, wrong);
    }
}
