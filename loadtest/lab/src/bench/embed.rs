//! `picket bench embed`: measures how fast this machine runs the embedding model.

use picket_core::ports::Embedder;
use picket_embedding::{BertEmbedder, model};
use std::time::Instant;

/// A short text, like the summary of an alert.
const SHORT_TEXT: &str = "the container was killed because it ran out of memory";
/// Number of repetitions of the short text that fill the model's input limit of 256 tokens.
const LONG_TEXT_REPEATS: usize = 40;
/// Number of texts in a batch, about as many as a small collection of runbooks has.
const TEXTS_PER_BATCH: usize = 64;

/// Options of the embedding benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct EmbedOptions {
    /// Number of times to repeat each measurement. The median is reported.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    repeats: u32,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// The results. Times are wall-clock times.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct EmbedReport {
    /// Time to check and load the model's files.
    pub load_ms: f64,
    /// Median time for a text of ten words.
    pub short_ms_p50: f64,
    /// Median time for a text that fills the window of 256 tokens.
    pub long_ms_p50: f64,
    /// Texts embedded per second in batches of 64. Every fourth text has about half the maximum
    /// length.
    pub texts_per_s: f64,
}

fn elapsed_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

/// Returns the median time to embed these texts, in ms.
fn median_ms(embedder: &dyn Embedder, texts: &[String], repeats: u32) -> anyhow::Result<f64> {
    // The first call is slower, because it creates data that later calls reuse.
    embedder.embed(texts)?;
    let mut times = Vec::new();
    for _ in 0..repeats {
        let begun = Instant::now();
        embedder.embed(texts)?;
        times.push(elapsed_ms(begun));
    }
    times.sort_by(f64::total_cmp);
    Ok(times[times.len() / 2])
}

/// Runs the measurement and prints the results.
///
/// # Errors
/// Returns an error if the model is missing or fails.
pub fn run(options: &EmbedOptions) -> anyhow::Result<()> {
    let begun = Instant::now();
    let embedder = BertEmbedder::load(&model::locate()?)?;
    let load_ms = elapsed_ms(begun);
    let long = |repeats: usize| format!("{SHORT_TEXT}; ").repeat(repeats);
    let batch: Vec<_> = (0..TEXTS_PER_BATCH)
        .map(|n| {
            if n % 4 == 0 {
                long(LONG_TEXT_REPEATS / 4)
            } else {
                format!("{SHORT_TEXT} {n}")
            }
        })
        .collect();
    let report = EmbedReport {
        load_ms,
        short_ms_p50: median_ms(&embedder, &[SHORT_TEXT.to_owned()], options.repeats)?,
        long_ms_p50: median_ms(&embedder, &[long(LONG_TEXT_REPEATS)], options.repeats)?,
        texts_per_s: TEXTS_PER_BATCH as f64 * 1e3
            / median_ms(&embedder, &batch, options.repeats.div_ceil(5))?.max(1e-6),
    };
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    let EmbedReport {
        short_ms_p50,
        long_ms_p50,
        texts_per_s,
        ..
    } = report;
    println!(
        "loaded in {load_ms:.0} ms; a short text {short_ms_p50:.1} ms, a long one \
         {long_ms_p50:.1} ms; {texts_per_s:.0} texts/s in batches of {TEXTS_PER_BATCH}"
    );
    Ok(())
}
