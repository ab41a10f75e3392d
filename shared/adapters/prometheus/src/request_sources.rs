//! Chooses one Prometheus metric per pod for counting its requests, when both the application and
//! its proxy report them.

use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The maximum number of tracked pods.
const PODS_MAX: usize = 50_000;
/// If the metric chosen for a pod has had no point for this long, another metric may replace it.
const STALE_AFTER_MS: i64 = 600_000;

/// Remembers which series supplies each pod's request metrics. A pod behind a proxy has two such
/// series, and switching between them would look like a counter reset.
#[derive(Debug, Default)]
pub(super) struct RequestMetricSources {
    /// The selected series and the time of its last point, by namespace, pod and metric name.
    known: BTreeMap<(String, String, &'static str), (&'static str, Timestamp)>,
}

impl RequestMetricSources {
    /// Returns whether `source` is the Prometheus metric that supplies `name` for this pod. The
    /// first source seen is chosen until it goes stale.
    pub fn select(
        &mut self,
        source: &'static str,
        namespace: &str,
        pod: &str,
        name: &'static str,
        at: Timestamp,
    ) -> bool {
        let key = (namespace.to_owned(), pod.to_owned(), name);
        if let Some((known, last)) = self.known.get_mut(&key) {
            if *known != source && at.since_ms(*last) < STALE_AFTER_MS {
                return false;
            }
            (*known, *last) = (source, at.max(*last));
            return true;
        }
        if self.known.len() >= PODS_MAX {
            self.known
                .retain(|_, (_, last)| at.since_ms(*last) < STALE_AFTER_MS);
        }
        let has_room = self.known.len() < PODS_MAX;
        if has_room {
            self.known.insert(key, (source, at));
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_source_until_it_goes_stale() {
        let mut sources = RequestMetricSources::default();
        let mut ask = |source, at_s: i64| {
            sources.select(
                source,
                "shop",
                "cart-1",
                "http.server.request.duration",
                Timestamp(at_s * 1_000),
            )
        };
        assert!(ask("app", 0));
        assert!(!ask("proxy", 0));
        assert!(ask("app", 30));
        assert!(!ask("proxy", 600));
        assert!(ask("proxy", 630));
        assert!(!ask("app", 631));
    }
}
