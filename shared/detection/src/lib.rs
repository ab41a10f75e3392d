//! Detection: from telemetry to anomalies ([`Detector`]), from anomalies to incidents
//! ([`Correlator`]).
//!
//! The crate is pure: time is an argument, randomness comes from a seeded ChaCha stream, and
//! nothing waits or does I/O. It tolerates non-finite values, out-of-order points, gaps, resets and
//! any number of senders.
//!
//! | part | method |
//! |---|---|
//! | `exporters` | Prometheus samples: histograms built from their buckets, pairs of servers counted once |
//! | `directory` | attributes signals to workloads |
//! | `measure` | maps the names and units of all emitters to a short list of measures |
//! | `cadence` | estimates reporting intervals, in which staleness and persistence are counted |
//! | `baseline` | exponentially weighted mean and variance for uneven sampling, clipped residuals, median/MAD start |
//! | `seasonal` | swings of load that recur at the same time of the day or week |
//! | `suppress` | consecutive-breach persistence with hysteresis |
//! | `outage` | calls that worked and now fail, before they have a baseline |
//! | `refusals` | answers of 401, 403 and 404 that take the place of successes |
//! | `connections` | TCP connections that worked and now all fail |
//! | `forecast` | Theil–Sen line to a bound |
//! | `isolation_forest`, `joint` | Isolation Forest (Liu, Ting, Zhou 2008) over a service's features |
//! | `stream` | nearest-neighbour novelty of the levels, envelope and calendar residual of any series |
//! | `service` | derives series and symptoms from measures |
//! | `alerts` | tracks the user's own alerts until they are resolved |
//! | `idleness` | measures time without requests; missing data never counts as idle |
//! | `correlate` | one incident per cause: along the service graph, then by what victims share |
//!
//! Each file names the source of its method.

mod alerts;
mod baseline;
mod cadence;
mod call_edges;
mod changes;
mod connections;
mod correlate;
mod counter;
mod detector;
mod directory;
mod distribution;
pub mod edges;
pub mod exporters;
mod flow_ends;
mod forecast;
mod idleness;
pub mod intake;
mod isolation_forest;
mod joint;
mod keys;
mod learned;
pub mod measure;
mod outage;
mod probe_edges;
mod processes;
mod refusals;
mod seasonal;
mod series;
mod service;
mod settings;
mod stream;
mod suppress;
mod use_summary;

pub use baseline::Baseline;
pub use correlate::{CorrelationSettings, Correlator, IncidentEvent, Surroundings};
pub use detector::{Acceptance, Detector, NodeLoad};
pub use directory::{EndKind, FlowEnd, UnattributedReason, UnattributedSignals, WorkloadDirectory};
pub use flow_ends::FlowEnds;
pub use idleness::Idleness;
pub use isolation_forest::IsolationForest;
pub use learned::LearnedServiceState;
pub use series::SeriesView;
pub use service::PodUsage;
pub use settings::DetectionSettings;
pub use stream::{StreamDetector, StreamProfile, StreamScore};
pub use use_summary::UsageSummary;

#[cfg(test)]
mod tests;
