//! Metric series with values at regular steps.

/// What a metric measures. This determines whether a rise or a fall is harmful, and which node may
/// be responsible for it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MetricKind {
    /// Response time. An increase is a problem of the node or of its callees.
    Latency,
    /// Share of successful requests. A decrease is a problem of the node or of its callees.
    Availability,
    /// Number of requests. A decrease is not a problem of this node: either users send fewer
    /// requests, or a caller fails before it calls this node.
    Traffic,
    /// CPU time. An increase beyond what the traffic explains is a problem of the node itself.
    Cpu,
    /// Memory. An increase is a problem of the node itself.
    Memory,
    /// Time between a caller and this node beyond the node's own response time. An increase is a
    /// problem of the node's network.
    Network,
    /// Bytes sent. An increase beyond what the traffic explains is weak evidence of a fault.
    Sent,
    /// Anything else; not used.
    Other,
}

impl MetricKind {
    /// Returns true if the values normally grow with the node's traffic.
    #[must_use]
    pub const fn grows_with_traffic(self) -> bool {
        matches!(self, Self::Cpu | Self::Sent)
    }
}

/// The values of one metric of one instance of a node.
#[derive(Clone, Debug)]
pub struct Series {
    /// The node in the call graph.
    pub node: String,
    /// The instance (pod); empty if the node has only one.
    pub instance: String,
    /// The metric's name, unique within the node and instance.
    pub metric: String,
    pub kind: MetricKind,
    /// One value per row of the period, in any unit; NaN if it is missing.
    pub readings: Vec<f64>,
}

impl Series {
    pub(crate) fn key(&self) -> (String, String, String) {
        (
            self.node.clone(),
            self.instance.clone(),
            self.metric.clone(),
        )
    }
}

/// Several series over the same rows. Each row is one time step.
#[derive(Clone, Debug, Default)]
pub struct MetricsPeriod {
    pub series: Vec<Series>,
    /// False for rows that must be ignored, because something else is known to have happened then.
    /// If empty, all rows are used.
    pub usable: Vec<bool>,
}

impl MetricsPeriod {
    #[must_use]
    pub fn row_count(&self) -> usize {
        self.series
            .iter()
            .map(|s| s.readings.len())
            .max()
            .unwrap_or(0)
    }

    /// Returns true if all these rows may be used.
    #[must_use]
    pub fn are_rows_usable(&self, rows: std::ops::Range<usize>) -> bool {
        self.usable.is_empty()
            || rows
                .into_iter()
                .all(|row| self.usable.get(row).copied().unwrap_or(false))
    }

    /// Returns `length` rows that begin at row `from`. Rows outside the period have no values.
    #[must_use]
    pub fn window(&self, from: i64, length: usize) -> Self {
        let at = |s: &Series, row: i64| {
            usize::try_from(row)
                .ok()
                .and_then(|row| s.readings.get(row))
                .copied()
                .unwrap_or(f64::NAN)
        };
        let cut = |s: &Series| Series {
            readings: (0..length as i64).map(|i| at(s, from + i)).collect(),
            ..s.clone()
        };
        Self {
            series: self.series.iter().map(cut).collect(),
            usable: Vec::new(),
        }
    }
}

/// How a window is divided: steps before the incident, and steps of the incident.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IncidentWindowSize {
    pub before: usize,
    /// Number of time steps during the incident; at least 1.
    pub during: usize,
}

impl IncidentWindowSize {
    /// Returns the total number of steps.
    #[must_use]
    pub const fn length(self) -> usize {
        self.before + self.during
    }
}
