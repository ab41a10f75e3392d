//! The settings of an observer.

use picket_core::ids::ClusterName;
use picket_detection::DetectionSettings;

#[derive(Clone, Debug)]
pub struct ObserverSettings {
    /// The cluster that the observer watches.
    pub cluster: ClusterName,
    /// The observer's name, which becomes part of the name of its durable consumer on the bus.
    pub name: String,
    /// Event time between two reports of the cluster's state to the coordinator.
    pub facts_period_ms: i64,
    /// Event time between two publications of the service graph. An edge without calls is removed
    /// after twenty such intervals.
    pub graph_refresh_ms: i64,
    /// Event time between two updates of the baselines.
    pub tick_ms: i64,
    /// How long the observer monitors a service after an action, in ms.
    pub monitor_window_ms: i64,
    pub detection: DetectionSettings,
}
