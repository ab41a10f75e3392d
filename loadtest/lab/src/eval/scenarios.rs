//! `picket eval scenarios`: runs the real pipeline against simulated clusters. It uses virtual
//! time, so runs are repeatable and as fast as the machine allows.

use super::world::{REALISTIC_TELEMETRY_WARMUP_S, RunSpec, START, SimulatedWorld};
use crate::adjudicator::AgentAutonomyReport;
use crate::score_table::{MonitoringSetupTable, ScoreTable};
use crate::simulator::WARMUP_S;
use futures::StreamExt as _;
use picket::roles::agent::load_shared_retriever;
use picket_diagnosis::Retriever;
use picket_diagnosis::calibration::{
    Calibrator, brier_score, cross_fit, expected_calibration_error,
};
use picket_loadtest::bootstrap::ratio_lower_bound;
use picket_loadtest::disturbance::Disturbance;
use picket_loadtest::emitters::{MonitoringSetup, REALISTIC_TELEMETRY_FAULT_SLOWDOWN};
use picket_loadtest::report::{Observations, Report, score_visible_faults};
use picket_loadtest::scenario::Scenario;
use picket_loadtest::truth::TruthRecord;

/// Options of the scenario evaluation.
#[derive(Clone, Debug, clap::Args)]
pub struct ScenarioOptions {
    /// Number of runs, with consecutive seeds starting at `--from`.
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Scenario to run: demo, quiet, one-oom, conflict or earn.
    #[arg(long, default_value = "demo", value_name = "NAME")]
    scenario: Scenario,
    /// Simulate realistic telemetry. 60s, 60s-without-k8sattributes, 10s and mixed imitate the
    /// Collector and SDKs. `exporters` imitates a Prometheus with only kube-state-metrics, cAdvisor
    /// and node-exporter. `api-only` sends no telemetry. Omit the name to get one row for each.
    /// With this option, faults last at least ten minutes. Without it, clusters send complete
    /// telemetry every 5 seconds, as in the demo.
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = ALL_MONITORING_SETUPS)]
    emitter: Option<MonitoringSetupSelection>,
    /// Length of one run in event time [default: 540; earn: 3600; quiet: 86400; with --emitter:
    /// 6000, quiet 86400].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(200..=86_400))]
    duration_s: Option<u32>,
    /// Delay metrics by this many seconds.
    #[arg(long, default_value_t = 0, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(..=600))]
    metrics_late_s: u32,
    /// Share of metric points that never arrive, 0 to 1.
    #[arg(long, default_value_t = 0.0, value_name = "SHARE", value_parser = parse_fraction)]
    points_missing: f64,
    /// Maximum clock skew between services.
    #[arg(long, default_value_t = 0, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(..=600))]
    clocks_apart_s: u32,
    /// Keep all agents in Assist, so that the simulated on-call person must approve each action.
    #[arg(long)]
    assist: bool,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
    /// Append the ground truth and Picket's incidents, diagnoses and actions to this file.
    #[arg(long)]
    trace: Option<std::path::PathBuf>,
}

/// The value of `--emitter` that selects all monitoring setups.
const ALL_MONITORING_SETUPS: &str = "all";

/// The monitoring setups that `--emitter` selects.
#[derive(Copy, Clone, Debug)]
enum MonitoringSetupSelection {
    All,
    One(MonitoringSetup),
}

impl std::str::FromStr for MonitoringSetupSelection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == ALL_MONITORING_SETUPS {
            Ok(Self::All)
        } else {
            text.parse().map(Self::One)
        }
    }
}

fn parse_fraction(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|share| (0.0..=1.0).contains(share))
        .ok_or_else(|| format!("`{text}` is not a number between 0 and 1"))
}

impl ScenarioOptions {
    /// Returns the monitoring setups to evaluate. `None` selects the demo's telemetry.
    fn monitoring_setups(&self) -> Vec<Option<MonitoringSetup>> {
        match self.emitter {
            None => vec![None],
            Some(MonitoringSetupSelection::One(emitter)) => vec![Some(emitter)],
            Some(MonitoringSetupSelection::All) => MonitoringSetup::ALL.map(Some).to_vec(),
        }
    }

    fn duration_s(&self) -> i64 {
        let usual = match self.emitter {
            // The run has as many faults as the demo, but each of them develops more slowly.
            Some(_) if self.scenario == Scenario::Demo => REALISTIC_TELEMETRY_RUN_S,
            _ => self.scenario.default_duration_s() as i64,
        };
        self.duration_s.map_or(usual, i64::from)
    }

    fn disturbance(&self) -> Disturbance {
        Disturbance {
            metrics_late_ms: i64::from(self.metrics_late_s) * 1000,
            points_missing: self.points_missing,
            clocks_apart_ms: i64::from(self.clocks_apart_s) * 1000,
        }
    }
}

/// Length of a run with `--emitter`, in seconds: a longer warm-up, and then the demo's faults,
/// slowed down by `REALISTIC_TELEMETRY_FAULT_SLOWDOWN`.
pub const REALISTIC_TELEMETRY_RUN_S: i64 =
    ((540.0 - WARMUP_S) * REALISTIC_TELEMETRY_FAULT_SLOWDOWN + REALISTIC_TELEMETRY_WARMUP_S) as i64;

/// Number of folds for the cross-validation of the calibration.
const CALIBRATION_FOLDS: usize = 5;

/// Measures how calibration would change the stated probabilities of the named causes. Each fold is
/// calibrated with the data of the others.
#[derive(serde::Serialize)]
struct CalibrationReport {
    ece_calibrated: Option<f64>,
    brier_calibrated: Option<f64>,
    /// The confidence calibrator that is fitted to the diagnoses of all folds.
    calibration: Calibrator,
}

impl CalibrationReport {
    fn from_score(score: &Report) -> Self {
        let crossed = cross_fit(&score.judged, CALIBRATION_FOLDS);
        Self {
            ece_calibrated: expected_calibration_error(&crossed),
            brier_calibrated: brier_score(&crossed),
            calibration: Calibrator::fit(&score.judged),
        }
    }
}

/// The score over all seeds, and the autonomy phase that each agent reached with each seed.
#[derive(serde::Serialize)]
struct EvalReport<'a> {
    #[serde(flatten)]
    score: &'a Report,
    #[serde(flatten)]
    calibration: CalibrationReport,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    earned: &'a [AgentAutonomyReport],
}

/// The score of one monitoring setup, as printed in JSON.
#[derive(serde::Serialize)]
struct MonitoringSetupReport<'a> {
    emitter: &'static str,
    #[serde(flatten)]
    score: &'a Report,
}

/// The results of one seed.
struct SeedResult {
    seed: u64,
    truth: Vec<TruthRecord>,
    observed: Observations,
    trace: String,
    earned: Vec<AgentAutonomyReport>,
}

async fn run_seed(
    spec: RunSpec,
    assist: bool,
    retriever: std::sync::Arc<Retriever>,
) -> anyhow::Result<SeedResult> {
    let mut world = SimulatedWorld::new(&spec, retriever).await?;
    if assist {
        world.require_approvals().await?;
    }
    world.run(spec.duration_s).await?;
    let earned = if world.adjudicator.promotions_enabled() {
        world.adjudicator.autonomy_reports(spec.seed, START).await?
    } else {
        Vec::new()
    };
    let (truth, observed, trace) = world.finish().await?;
    Ok(SeedResult {
        seed: spec.seed,
        truth,
        observed,
        trace,
        earned,
    })
}

/// The combined results of all seeds for one monitoring setup.
#[derive(Default)]
struct MonitoringSetupResults {
    truths: Vec<TruthRecord>,
    seen: Observations,
    earned: Vec<AgentAutonomyReport>,
    /// The number of correct causes and of named causes for each seed.
    right: Vec<(u64, u64)>,
}

impl MonitoringSetupResults {
    fn add(&mut self, run: SeedResult, emitter: Option<MonitoringSetup>) {
        let alone = score_visible_faults(&run.truth, &run.observed, emitter);
        self.right
            .push((alone.catalogued_right, alone.catalogued_diagnosed));
        self.earned.extend(run.earned);
        self.truths.extend(run.truth);
        self.seen.incidents.extend(run.observed.incidents);
        self.seen.diagnoses.extend(run.observed.diagnoses);
        self.seen.ledger.extend(run.observed.ledger);
        for (invariant, count) in run.observed.violations {
            *self.seen.violations.entry(invariant).or_default() += count;
        }
    }

    fn score(&self, emitter: Option<MonitoringSetup>) -> Report {
        let mut report = score_visible_faults(&self.truths, &self.seen, emitter);
        if let (Some(wilson), Some(over_runs)) = (
            report.diagnosis_accuracy_low,
            ratio_lower_bound(&self.right),
        ) {
            report.diagnosis_accuracy_low = Some(wilson.min(over_runs));
        }
        report
    }
}

/// Runs all seeds with each selected monitoring setup, and prints one score per setup.
///
/// # Errors
/// Returns an error if the model is missing or an invariant was violated.
pub async fn run(options: &ScenarioOptions) -> anyhow::Result<()> {
    let scenario = options.scenario;
    anyhow::ensure!(
        options.emitter.is_none() || matches!(scenario, Scenario::Demo | Scenario::Quiet),
        "--emitter requires the scenario demo or quiet"
    );
    let (emitters, duration_s) = (options.monitoring_setups(), options.duration_s());
    anyhow::ensure!(
        options.emitter.is_none()
            || scenario == Scenario::Quiet
            || duration_s >= REALISTIC_TELEMETRY_RUN_S / 2,
        "with --emitter, faults last ten minutes or longer: --duration-s must be at least {}",
        REALISTIC_TELEMETRY_RUN_S / 2
    );
    let retriever = tokio::task::spawn_blocking(load_shared_retriever).await??;
    let runs = options.seeds * emitters.len() as u64;
    let bar = if options.json {
        indicatif::ProgressBar::hidden()
    } else {
        indicatif::ProgressBar::new(runs)
    };
    let disturbance = options.disturbance();
    let specs = emitters.iter().enumerate().flat_map(|(row, emitter)| {
        let disturbance = disturbance.clone();
        (options.from..options.from + options.seeds).map(move |seed| {
            (
                row,
                RunSpec {
                    scenario,
                    seed,
                    duration_s,
                    disturbance: disturbance.clone(),
                    emitter: *emitter,
                },
            )
        })
    });
    // Runs are independent. Their results are returned in the order of the seeds, not in the order
    // in which they finish.
    let at_once = std::thread::available_parallelism().map_or(1, usize::from);
    let mut runs = futures::stream::iter(specs.collect::<Vec<_>>())
        .map(|(row, spec)| {
            let run = tokio::spawn(run_seed(spec, options.assist, retriever.clone()));
            async move { (row, run.await) }
        })
        .buffered(at_once);
    let mut rows: Vec<MonitoringSetupResults> = emitters
        .iter()
        .map(|_| MonitoringSetupResults::default())
        .collect();
    while let Some((row, run)) = runs.next().await {
        let run = run??;
        if let Some(path) = &options.trace {
            use std::io::Write as _;
            let mut file = std::fs::OpenOptions::new()
                .create(true)
                .append(true)
                .open(path)?;
            let emitter = emitters[row]
                .map(|emitter| format!(" {emitter}"))
                .unwrap_or_default();
            writeln!(file, "SEED {}{emitter}\n{}", run.seed, run.trace)?;
        }
        rows[row].add(run, emitters[row]);
        bar.inc(1);
    }
    bar.finish_and_clear();
    let reports: Vec<Report> = rows
        .iter()
        .zip(&emitters)
        .map(|(row, emitter)| row.score(*emitter))
        .collect();
    if let ([report], [row]) = (reports.as_slice(), rows.as_slice()) {
        print_report(report, &row.earned, options.json)?;
    } else {
        let rows: Vec<_> = emitters.iter().flatten().copied().zip(&reports).collect();
        if options.json {
            let rows: Vec<_> = rows
                .iter()
                .map(|(emitter, score)| MonitoringSetupReport {
                    emitter: emitter.as_str(),
                    score,
                })
                .collect();
            println!("{}", serde_json::to_string_pretty(&rows)?);
        } else {
            print!("{}", MonitoringSetupTable(&rows));
        }
    }
    for report in &reports {
        anyhow::ensure!(
            report.violations.values().all(|n| *n == 0),
            "invariants were violated: {:?}",
            report.violations
        );
    }
    Ok(())
}

fn print_report(report: &Report, earned: &[AgentAutonomyReport], json: bool) -> anyhow::Result<()> {
    if json {
        println!(
            "{}",
            serde_json::to_string_pretty(&EvalReport {
                score: report,
                calibration: CalibrationReport::from_score(report),
                earned
            })?
        );
        return Ok(());
    }
    println!("{}", ScoreTable(report));
    earned.iter().for_each(|one| print!("{one}"));
    for note in report.notes.iter().chain(&report.approvals.reasons) {
        println!("  {note}");
    }
    Ok(())
}
