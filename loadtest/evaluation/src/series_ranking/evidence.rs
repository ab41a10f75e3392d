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
    /// First step of the incident at which the metric left its normal range.
    pub onset: Option<usize>,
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
    /// For each kind of metric, -log10 of the share of normal windows with values at least as high.
    pub surprises: BTreeMap<MetricKind, f64>,
    /// Mean number of requests during the incident, in the unit of the traffic series.
    pub traffic: f64,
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
                onset: measured.onset,
            };
        }
        let surprise = self.surprises.entry(series.kind).or_default();
        *surprise = surprise.max(measured.surprise);
    }

    #[must_use]
    pub fn deviation(&self, kind: MetricKind) -> Option<&Deviation> {
        self.deviations.get(&kind)
    }

    /// Returns an anomaly score for the node: Fisher's sum of the log tail probabilities of its
    /// latency, errors, network time, and the CPU time and sent bytes that traffic does not
    /// explain. Deviations within the normal range count too, because several small ones can add
    /// up.
    #[must_use]
    pub fn anomaly_score(&self) -> f64 {
        self.sum_anomaly_scores(&[MetricKind::Latency, MetricKind::Errors])
            + self.local_anomaly_score()
    }

    /// Same as [`Self::surprise`], but without metrics that the node's callees can cause.
    #[must_use]
    pub fn local_anomaly_score(&self) -> f64 {
        self.sum_anomaly_scores(&[MetricKind::Cpu, MetricKind::Sent, MetricKind::Network])
    }

    fn sum_anomaly_scores(&self, kinds: &[MetricKind]) -> f64 {
        kinds
            .iter()
            .filter_map(|kind| self.surprises.get(kind))
            .sum()
    }
}

/// The deviations of all nodes in a window.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WindowEvidence {
    pub nodes: BTreeMap<String, NodeEvidence>,
}
