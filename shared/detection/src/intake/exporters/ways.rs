//! Selects one way for each measurement that reaches Picket in several, such as by remote write
//! and by the observer's queries. Using both would count it twice.
//!
//! The selection is not made per cluster, because one way may carry series that the other lacks.

use super::expiring_map::ExpiringMap;
use super::sample::Sample;
use picket_core::keys::key_of;
use picket_core::signal::{MetricPoint, Signal};
use picket_core::time::Timestamp;

/// Counts the changes of a point's way. Each way has totals of its own, so after a change the
/// points must begin new counters.
pub(crate) const TAKEOVERS_ATTRIBUTE: &str = "prometheus.takeovers";
/// Another way takes over when the selected one has been silent for this long, and has missed this
/// many reports. The second condition keeps rare scrapes from changing the way back and forth.
const SILENCE_MIN_MS: i64 = 90_000;
const MISSED_REPORTS_MIN: u32 = 3;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Query,
    RemoteWrite,
    Collector,
}

#[derive(Copy, Clone, Debug, Default)]
struct Selection {
    way: Option<Way>,
    last: Timestamp,
    /// The number of reports of other ways since `last`, and the time of the newest.
    missed: u32,
    missed_at: Timestamp,
    takeovers: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct WaySelector {
    selections: ExpiringMap<Selection>,
    expired_at: Timestamp,
}

impl WaySelector {
    /// Lends a point of requests to `each` if it came by the selected way.
    pub fn pass_requests(&mut self, way: Way, signal: &Signal, each: &mut dyn FnMut(&Signal)) {
        let Signal::Metric(point) = signal else {
            return;
        };
        match key_of_requests(point).map_or(Some(0), |key| self.select(way, key, point.at)) {
            None => {}
            Some(0) => each(signal),
            Some(takeovers) => {
                let mut point = point.clone();
                let name = TAKEOVERS_ATTRIBUTE.to_owned();
                point.attributes.insert(name, takeovers.to_string());
                each(&Signal::Metric(point));
            }
        }
    }

    pub fn is_selected(&mut self, sample: &Sample<'_>) -> bool {
        let key = key_of((sample.name, sample.label("job"), sample.label("instance")));
        self.select(sample.way(), key, sample.at).is_some()
    }

    /// Returns the number of takeovers, or `None` if another way is selected.
    fn select(&mut self, way: Way, key: u64, at: Timestamp) -> Option<u32> {
        if at.since_ms(self.expired_at) >= super::STATE_EXPIRY_MS {
            self.selections
                .remove_older_than(at.plus_ms(-super::STATE_EXPIRY_MS));
            self.expired_at = at;
        }
        // Requests that count twice keep their share of failures.
        let Some(selection) = self.selections.touch(key, at) else {
            return Some(0);
        };
        if *selection.way.get_or_insert(way) != way {
            if at > selection.last.max(selection.missed_at) {
                selection.missed += 1;
                selection.missed_at = at;
            }
            if selection.missed < MISSED_REPORTS_MIN || at.since_ms(selection.last) < SILENCE_MIN_MS
            {
                return None;
            }
            selection.way = Some(way);
            selection.takeovers += 1;
        }
        if at > selection.last {
            selection.last = at;
            selection.missed = 0;
        }
        Some(selection.takeovers)
    }
}

/// Returns `None` if the point does not say whose requests it counts.
fn key_of_requests(point: &MetricPoint) -> Option<u64> {
    let resource = &point.resource;
    let instance = || resource.attributes.value("service.instance.id");
    let sender = resource.pod.as_deref().or_else(instance)?;
    Some(key_of((&resource.service.namespace, sender, &point.name)))
}
