//! The deviations of the nodes during an incident.

use super::normal_range::WindowDeviation;
use super::series::{MetricKind, Series};
use std::collections::BTreeMap;

/// How far a metric moved in its harmful direction, such as up for latency or down for
/// availability.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Deviation {
    /// Size of the deviation from the usual level or from the level just before, whichever is
    /// smaller. It is a log ratio; for availability, a share of the usual level.
    pub effect: f64,
    /// `effect` divided by the limit that 98 % of normal windows stay below. Values of 1 or more
    /// are significant.
    pub sigma: f64,
    /// The name of the metric that deviated.
    pub metric: String,
}

impl Deviation {
    /// Returns true if the deviation is outside the normal range.
    #[must_use]
    pub fn is_significant(&self) -> bool {
        self.sigma >= 1.0
    }
}

/// The deviations of one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeEvidence {
    /// The largest deviation of each kind of metric. For [`MetricKind::Traffic`], it
    /// is the loss of traffic.
    pub deviations: BTreeMap<MetricKind, Deviation>,
}

impl NodeEvidence {
    pub(crate) fn record_deviation(&mut self, series: &Series, measured: &WindowDeviation) {
        let (effect, sigma) = match series.kind {
            MetricKind::Availability | MetricKind::Traffic => (measured.down, measured.down_sigma),
            _ => (measured.up, measured.up_sigma),
        };
        let known = self.deviations.entry(series.kind).or_default();
        if sigma > known.sigma {
            *known = Deviation {
                effect,
                sigma,
                metric: series.metric.clone(),
            };
        }
    }
}

/// The deviations of all nodes in a window.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WindowEvidence {
    pub nodes: BTreeMap<String, NodeEvidence>,
}
