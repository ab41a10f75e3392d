//! `--model`: replays with the product's investigations, and scores what a person gains by following
//! them.

mod advisor;
mod answer;
mod judge;
mod model;
mod report;
mod series;
mod step;
#[cfg(test)]
mod tests;

pub use advisor::{Advisor, ModelSource};
pub use judge::{Advice, Run, judge_advice};
pub use report::{AdviceReport, Advised};
pub use series::PastSeries;

use tokio::runtime::Handle;

/// Runs work that takes real time on the runtime `outside`. Tokio does not advance a paused clock
/// while a blocking task runs, so the replay stands still meanwhile.
pub async fn with_clock_stopped<T: Send + 'static>(
    outside: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let outside = outside.clone();
    let done = tokio::task::spawn_blocking(move || outside.block_on(work)).await;
    done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
