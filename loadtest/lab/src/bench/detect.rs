//! `picket bench detect`: measures baselines and Isolation Forests on one thread.

use picket_core::time::Timestamp;
use picket_detection::{Baseline, IsolationForest};
use std::hint::black_box;
use std::time::Instant;

/// Time between two points of a series.
const INTERVAL_MS: i64 = 5_000;
/// Number of points that each series receives before the measurement, so that its baseline is ready
/// to detect anomalies.
const WARM_UP_POINTS: usize = 16;
/// Number of rows that a forest is fitted to, and of features in a row.
const ISOLATION_FOREST_ROWS: usize = 256;
const ISOLATION_FOREST_FEATURES: usize = 8;
/// Number of times that fitting the forest and scoring all rows are repeated. The median time is
/// reported.
const REPEATS: usize = 51;

/// Options of the detection benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct DetectOptions {
    /// Number of series. Each has its own baseline.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=2_000_000))]
    series: u32,
    /// Number of points per series after the warm-up.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    points: u32,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct DetectReport {
    /// Number of baselines in memory at the same time.
    pub series: u32,
    /// Values evaluated and learned per second of CPU time.
    pub updates_per_cpu_s: f64,
    /// Memory of one baseline, including its heap.
    pub bytes_per_series: f64,
    /// Median wall-clock time to fit a forest of 100 trees to 256 rows with 8 features.
    pub iforest_fit_ms: f64,
    /// Median wall-clock time to score one row.
    pub iforest_score_us: f64,
    /// Number of values at least three standard deviations from their baseline. It confirms that
    /// the benchmark did evaluate the values.
    pub breaches: u64,
}

/// Returns the CPU time of this thread in seconds, or the wall-clock time if the kernel does not
/// report it. The kernel updates it every few milliseconds.
fn thread_cpu_seconds(started: Instant) -> f64 {
    let spent = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let ns = spent.and_then(|text| text.split_whitespace().next()?.parse::<f64>().ok());
    ns.map_or_else(|| started.elapsed().as_secs_f64(), |ns| ns / 1e9)
}

/// Returns a pseudo-random number between 0 and 1, uniformly distributed. It only depends on
/// `number`.
fn uniform_random(number: u64) -> f64 {
    let z = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    ((z ^ (z >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Evaluates and learns values as detection does for each window of a series. The series take
/// turns, as in the export of a collector.
fn measure_baselines(options: &DetectOptions, started: Instant) -> (f64, f64, u64) {
    let mut series: Vec<Baseline> = (0..options.series)
        .map(|_| Baseline::new(450_000, 12, 50_000))
        .collect();
    // The values are drawn before the measurement, so that only the baselines are measured.
    let noise: Vec<f64> = (0..4096)
        .map(|n| {
            100.0
                + 10.0
                    * (uniform_random(3 * n)
                        + uniform_random(3 * n + 1)
                        + uniform_random(3 * n + 2)
                        - 1.5)
        })
        .collect();
    let mut breaches = 0;
    let mut pass = |point: usize| {
        let at = Timestamp(point as i64 * INTERVAL_MS);
        for (number, baseline) in series.iter_mut().enumerate() {
            let value = noise[(number * 31 + point * 17) % noise.len()];
            let expected = baseline.expected().unwrap_or(value);
            breaches += u64::from(
                baseline.is_warm() && (value - expected).abs() >= 3.0 * baseline.sigma(0.1),
            );
            baseline.add_value(at, value, 0.1);
        }
    };
    (0..WARM_UP_POINTS).for_each(&mut pass);
    let before = thread_cpu_seconds(started);
    (WARM_UP_POINTS..WARM_UP_POINTS + options.points as usize).for_each(&mut pass);
    let spent = thread_cpu_seconds(started) - before;
    let bytes: usize = series.iter().map(Baseline::memory_bytes).sum();
    let updates = f64::from(options.series) * f64::from(options.points);
    (
        updates / spent.max(1e-9),
        bytes as f64 / f64::from(options.series),
        breaches,
    )
}

/// Returns the milliseconds to fit a forest, and the microseconds to score a row.
fn measure_forest() -> anyhow::Result<(f64, f64)> {
    let row = |r: usize| -> [f32; ISOLATION_FOREST_FEATURES] {
        std::array::from_fn(|f| uniform_random((r * ISOLATION_FOREST_FEATURES + f) as u64) as f32)
    };
    let rows: Vec<_> = (0..ISOLATION_FOREST_ROWS).map(row).collect();
    let (mut fits, mut scores) = (Vec::new(), Vec::new());
    for seed in 0..REPEATS as u64 {
        let begun = Instant::now();
        let forest = black_box(IsolationForest::fit(&rows, seed));
        fits.push(begun.elapsed().as_secs_f64() * 1e3);
        let forest = forest.ok_or_else(|| anyhow::anyhow!("no forest could be fitted"))?;
        let begun = Instant::now();
        black_box(rows.iter().map(|row| forest.score(row)).sum::<f32>());
        scores.push(begun.elapsed().as_secs_f64() * 1e6 / ISOLATION_FOREST_ROWS as f64);
    }
    Ok((median(&mut fits), median(&mut scores)))
}

/// Runs the measurement and prints the results.
///
/// # Errors
/// Returns an error if the forest cannot be fitted.
pub fn run(options: &DetectOptions) -> anyhow::Result<()> {
    let started = Instant::now();
    let (updates_per_cpu_s, bytes_per_series, breaches) = measure_baselines(options, started);
    let (iforest_fit_ms, iforest_score_us) = measure_forest()?;
    let report = DetectReport {
        series: options.series,
        updates_per_cpu_s,
        bytes_per_series,
        iforest_fit_ms,
        iforest_score_us,
        breaches,
    };
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    println!(
        "{} series: {updates_per_cpu_s:.0} updates per second of processor time, \
         {bytes_per_series:.0} bytes each",
        report.series
    );
    println!(
        "Isolation Forest ({ISOLATION_FOREST_ROWS} x {ISOLATION_FOREST_FEATURES}): fitted in \
         {iforest_fit_ms:.2} ms, a row scored \
         in {iforest_score_us:.2} us"
    );
    Ok(())
}
