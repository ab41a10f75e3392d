//! `picket bench ingest`: measures the path of telemetry through the gateway, NATS, detection and
//! the observer, beside a Prometheus that receives the same remote write.

mod load;
mod measure;
mod mesh;
mod otlp;
mod page;
mod plot;
mod remote_write;
mod report;

use anyhow::Context as _;
use clap::ValueEnum as _;
use load::{ITEMS_PER_POD, ITEMS_PER_WORKLOAD, Load, Telemetry};
use measure::{Measurement, Phases};
use mesh::Mesh;
use picket::process::programs::PICKET;
use report::Report;
use std::path::{Path, PathBuf};

/// OTLP is slower to generate and has no goal, so its parts are shorter.
const OTLP_HISTORY_S_MAX: u32 = 120;

/// A part of the benchmark. Each has a new mesh.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Part {
    /// Remote write.
    Samples,
    /// Remote write with a tenth of the series.
    FewSamples,
    /// OTLP metrics.
    Points,
    /// OTLP traces.
    Spans,
    /// OTLP logs.
    Logs,
    /// No telemetry.
    Idle,
}

impl Part {
    const fn telemetry(self) -> Option<Telemetry> {
        match self {
            Self::Samples | Self::FewSamples => Some(Telemetry::Samples),
            Self::Points => Some(Telemetry::Points),
            Self::Spans => Some(Telemetry::Spans),
            Self::Logs => Some(Telemetry::Logs),
            Self::Idle => None,
        }
    }
}

/// Options of the ingest benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct IngestOptions {
    /// Run only these parts.
    #[arg(long, value_delimiter = ',', conflicts_with = "write")]
    only: Vec<Part>,
    /// The program `picket` to measure. Defaults to the one beside this program.
    #[arg(long, value_name = "FILE")]
    picket: Option<PathBuf>,
    /// Number of series, and of points, spans or log records per interval.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(800..=380_000))]
    series: u32,
    /// Scrape interval.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=60))]
    interval_s: u32,
    /// Number of samples, points, spans or log records in a request.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(20..=4_000))]
    request_items: u32,
    /// Length of the history that is sent first, at full speed. OTLP gets at most two minutes.
    #[arg(long, default_value_t = 360, value_parser = clap::value_parser!(u32).range(60..=3_000))]
    history_s: u32,
    /// Time at the real pace before the measurement.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(5..=3_600))]
    warm_up_s: u32,
    /// Duration of each measurement. Those of OTLP take half as long.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(2..=3_600))]
    seconds: u32,
    /// Number of coordinator nodes, 1 or 3. The chart's default is 1.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=3))]
    coordinators: u8,
    /// Replace the results in this Markdown page, and write the plot to `../images` beside it.
    #[arg(long, value_name = "PAGE")]
    write: Option<PathBuf>,
    /// The profile that the page names. Defaults to the name of the program's folder.
    #[arg(long, value_name = "NAME", requires = "write")]
    profile: Option<String>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the measurements and prints the results.
///
/// # Errors
/// Returns an error with the end of its log if a process fails, and an error if detection does not
/// keep up.
pub async fn run(options: &IngestOptions) -> anyhow::Result<()> {
    let program = match &options.picket {
        Some(file) => file
            .canonicalize()
            .with_context(|| format!("--picket {}", file.display()))?,
        None => PICKET.find()?,
    };
    // A wrong page must not cost a whole run.
    let page = options.write.as_deref().map(page::Page::open).transpose()?;
    let mut report = Report::default();
    for &part in Part::value_variants() {
        if options.only.is_empty() || options.only.contains(&part) {
            let measured = run_part(options, &program, part).await?;
            report.parts.insert(part, measured);
        }
    }
    if options.json {
        picket::commands::print_json(&report.to_json())?;
    } else {
        print!("{}", report.to_markdown());
    }
    page.map_or(Ok(()), |page| page.write(&report, options, &program))
}

async fn run_part(
    options: &IngestOptions,
    program: &Path,
    part: Part,
) -> anyhow::Result<Measurement> {
    let few_workloads = options.series as usize / 10 / ITEMS_PER_WORKLOAD;
    let workloads = match part {
        Part::FewSamples | Part::Idle => few_workloads,
        _ => 10 * few_workloads,
    };
    let mut phases = Phases {
        history_s: options.history_s,
        warm_up_s: options.warm_up_s,
        measured_s: options.seconds,
    };
    if matches!(part, Part::Points | Part::Spans | Part::Logs) {
        phases.history_s = phases.history_s.min(OTLP_HISTORY_S_MAX);
        phases.measured_s /= 2;
    }
    eprintln!("{part:?}: starting a mesh that watches {workloads} workloads");
    let mut mesh = Mesh::prepare(program, options.coordinators.into())?;
    let measuring = async {
        let bus = mesh.start(workloads).await?;
        let Some(telemetry) = part.telemetry() else {
            return measure::measure_idle(&mesh, phases).await;
        };
        if telemetry == Telemetry::Samples {
            mesh.start_prometheus().await?;
        }
        let request_pods = options.request_items as usize / ITEMS_PER_POD;
        let load = Load::new(telemetry, workloads, request_pods, options.interval_s);
        measure::measure_load(&mesh, &bus, &load, phases).await
    };
    let measured = measuring.await.map_err(|error| mesh.explain(&error))?;
    mesh.remove().await?;
    Ok(measured)
}
