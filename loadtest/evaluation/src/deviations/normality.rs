//! Learns what is normal for every series.

use super::evidence::WindowEvidence;
use super::normal_range::NormalRange;
use super::series::{IncidentWindowSize, MetricKind, MetricsPeriod, Series};
use std::collections::BTreeMap;

type SeriesKey = (String, String, String);

/// What is normal for each series. It is learned once per normal period and window shape, and can
/// then evaluate any number of windows.
#[derive(Clone, Debug)]
pub struct NormalRanges {
    shape: IncidentWindowSize,
    ranges: BTreeMap<SeriesKey, NormalRange>,
}

fn traffic_of(period: &MetricsPeriod) -> BTreeMap<(&str, &str), &[f64]> {
    let traffic = period
        .series
        .iter()
        .filter(|s| s.kind == MetricKind::Traffic);
    traffic
        .map(|s| {
            (
                (s.node.as_str(), s.instance.as_str()),
                s.readings.as_slice(),
            )
        })
        .collect()
}

impl NormalRanges {
    /// Learns the normal range of each series from sliding windows of the given length. Ignores
    /// series with fewer than 30 usable windows.
    #[must_use]
    pub fn learn(period: &MetricsPeriod, shape: IncidentWindowSize) -> Self {
        let traffic = traffic_of(period);
        let usable = |row: usize| {
            period.usable.is_empty() || period.usable.get(row).copied().unwrap_or(false)
        };
        let learn = |s: &Series| {
            let traffic = traffic
                .get(&(s.node.as_str(), s.instance.as_str()))
                .copied();
            Some((
                s.key(),
                NormalRange::learn(s.kind, &s.readings, traffic, shape, &usable)?,
            ))
        };
        let used = period.series.iter().filter(|s| s.kind != MetricKind::Other);
        Self {
            shape,
            ranges: used.filter_map(learn).collect(),
        }
    }

    /// Returns each node's largest deviation per kind of metric in the window. A node that is
    /// absent from the normal period gets no deviations, because its caller is responsible for the
    /// new calls.
    #[must_use]
    pub fn measure_deviations(&self, window: &MetricsPeriod) -> WindowEvidence {
        let traffic = traffic_of(window);
        let mut evidence = WindowEvidence::default();
        for series in &window.series {
            let node = evidence.nodes.entry(series.node.clone()).or_default();
            let traffic = traffic
                .get(&(series.node.as_str(), series.instance.as_str()))
                .copied();
            let normal_range = self.ranges.get(&series.key());
            if let Some(measured) = normal_range
                .and_then(|y| y.measure_deviation(&series.readings, traffic, self.shape))
            {
                node.record_deviation(series, &measured);
            }
        }
        evidence
    }
}
