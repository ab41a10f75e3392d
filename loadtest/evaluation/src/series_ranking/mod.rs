//! Ranks the nodes of a call graph as the root cause of an alert. The only input is metric series
//! from a normal period and from the incident.
//!
//! Only the evaluations use this ranking. Agents rank by anomalies, with
//! [`picket_diagnosis::rank()`].
//!
//! The code is pure and does not use names or units: each value is compared with its own series. So
//! neither a shift in time nor another unit changes the result. The steps are:
//! 1. [`normality`] learns from the normal period how much windows as long as the
//!    incident vary in each series;
//! 2. [`evidence`] contains, per node and kind of metric, how far the incident deviates in
//!    the harmful direction;
//! 3. [`blame`] starts at the alerting node and passes blame on along the calls; a caller keeps
//!    what its callees do not explain ("deepest deviating node reachable from the alert", with
//!    shares instead of yes or no);
//! 4. [`ranking`] sorts the nodes, gives reasons, and decides whether any node stands out.
//!
//! Methods: tail quantiles of the same statistic over normal windows instead of a distribution
//! (conformal prediction: Vovk et al. 2005); traversal of the graph to the deepest anomalous
//! node (Chen et al., `CauseInfer`, 2014; Hardt et al., `PetShop`, 2023); personalised walks
//! against the calls (Kim et al., `MonitorRank`, 2013); Fisher's sum of log tail probabilities
//! (1925) if no calls are known.

pub mod blame;
pub mod call_graph;
pub mod evidence;
mod normal_range;
pub mod normality;
pub mod ranking;
mod reasons;
pub mod series;

pub use call_graph::CallGraph;
pub use evidence::{Deviation, NodeEvidence, WindowEvidence};
pub use normality::NormalRanges;
pub use ranking::{Alert, SuspectNode, SuspectRanking, rank_suspects};
pub use series::{IncidentWindowSize, MetricKind, MetricsPeriod, Series};

#[cfg(test)]
mod tests;
