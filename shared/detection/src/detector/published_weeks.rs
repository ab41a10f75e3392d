//! The weeks that the observer has read from Prometheus, on their way to the live detectors.

use crate::{Detector, LearnedServiceState};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::Bus;
use picket_core::time::Timestamp;
use picket_core::topic::Topic;
use picket_core::topics;
use serde::{Deserialize, Serialize};

const READ_INTERVAL_MS: i64 = 60_000;

/// What was usual for a service in the last week.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PublishedWeek {
    pub service: ServiceId,
    pub learned: LearnedServiceState,
}

impl PublishedWeek {
    pub const TOPICS: Topic<Self> = topics::WEEK.bind();
}

/// Follows the weeks of one cluster.
#[derive(Debug)]
pub struct WeekFeed {
    cluster: ClusterName,
    revision: u64,
    read_at: Option<Timestamp>,
}

impl WeekFeed {
    #[must_use]
    pub fn new(cluster: &ClusterName) -> Self {
        Self {
            cluster: cluster.clone(),
            revision: 0,
            read_at: None,
        }
    }

    /// Gives the detector the new weeks, once in a minute of its time.
    pub async fn update(&mut self, bus: &impl Bus, detector: &mut Detector) {
        let now = detector.last_window_end().unwrap_or_default();
        if self
            .read_at
            .is_some_and(|at| (0..READ_INTERVAL_MS).contains(&now.since_ms(at)))
        {
            return;
        }
        self.read_at = Some(now);
        let weeks = PublishedWeek::TOPICS.of(&self.cluster);
        // A failed read must not stop detection, and the next one makes up for it.
        if let Ok(weeks) = weeks.read_new(bus, &mut self.revision).await {
            for week in weeks {
                detector.restore_learned_state(week.service, week.learned);
            }
        }
    }
}
