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
//! | `harm` | requests that fail or are late, beyond the week of their route |
//! | `undone` | steady work that ends, and backlogs that grow while their consumers do less, or for an hour |
//! | `refusals` | answers of 401, 403 and 404 that take the place of successes |
//! | `connections` | TCP connections that worked and now all fail |
//! | `forecast` | Theil–Sen line to a bound |
//! | `isolation_forest`, `joint` | Isolation Forest (Liu, Ting, Zhou 2008) over a service's features |
//! | `stream` | nearest-neighbour novelty of the levels, envelope and calendar residual of any series |
//! | `service` | derives series and symptoms from measures |
//! | `alerts` | tracks the user's own alerts until they are resolved |
//! | `idleness` | measures time without requests; missing data never counts as idle |
//! | `correlate` | one incident per cause: along the service graph, then by what victims share |

mod attribution;
mod correlate;
mod detector;
mod graph;
mod harm;
pub mod intake;
mod methods;
mod service;
mod settings;
mod undone;

pub use attribution::directory::{
    EndKind, FlowEnd, UnattributedReason, UnattributedSignals, WorkloadDirectory,
};
pub use attribution::flow_ends::FlowEnds;
pub use correlate::{
    CallFailure, CorrelationSettings, Correlator, FailedCall, IncidentEvent, MISCONFIGURED,
    NamedService, Surroundings,
};
pub use detector::learned::LearnedServiceState;
pub use detector::published_weeks::{PublishedWeek, WeekFeed};
pub use detector::{Acceptance, Detector, NodeLoad};
pub use graph::edges;
pub use intake::alerts::signed::SignedAlerts;
pub use intake::{exporters, measure};
pub use methods::baseline::Baseline;
pub use methods::idleness::Idleness;
pub use methods::isolation_forest::IsolationForest;
pub use methods::series::SeriesView;
pub use methods::stream::{StreamDetector, StreamProfile, StreamScore};
pub use methods::use_summary::UsageSummary;
pub use service::PodUsage;
pub use settings::DetectionSettings;

#[cfg(test)]
mod tests;
