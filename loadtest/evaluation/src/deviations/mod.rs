//! Finds how far metric series deviate during an incident from a normal period.
//!
//! Each value is compared with its own series, so neither a shift in time nor another unit changes
//! the result. The limits are tail quantiles of the same statistic over normal windows, not those
//! of a distribution (conformal prediction: Vovk et al. 2005).

mod call_graph;
mod evidence;
mod normal_range;
mod normality;
mod series;

pub use call_graph::CallGraph;
pub use evidence::{Deviation, WindowEvidence};
pub use normality::NormalRanges;
pub use series::{IncidentWindowSize, MetricKind, MetricsPeriod, Series};

#[cfg(test)]
mod tests;
