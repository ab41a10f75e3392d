//! The first step: who suffers, and since when.

use super::scene::Scene;
use picket_core::anomaly::Anomaly;
use picket_core::harm::{BACKLOG_GROWING, WORK_UNDONE};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

#[derive(Clone)]
pub(super) struct Harm {
    pub sufferers: BTreeSet<ServiceId>,
    pub since: Timestamp,
    /// The newest report that shows it.
    pub seen_at: Timestamp,
    pub is_only_delay: bool,
    pub is_work_undone: bool,
    pub has_backlog: bool,
}

impl Harm {
    /// Returns `None` if users notice nothing now. An alert alone is no measured harm.
    pub fn find(scene: Scene<'_>) -> Option<Self> {
        let is_undone = |a: &Anomaly| WORK_UNDONE.contains(&a.symptom);
        let all = scene.incident.anomalies.iter().filter(|a| {
            (a.is_noticeable() || is_undone(a))
                && !a.is_harmless_now()
                && a.alert_level().is_none()
                && !a.is_slow_backlog()
        });
        // On a busy node, requests are slow long before a fault makes them fail.
        let first = (all.clone()).min_by_key(|a| (a.added_delay_ms().is_some(), a.onset))?;
        let is_only_delay = first.added_delay_ms().is_some();
        let noticed = scene.readings(&first.service).filter(|_| is_only_delay);
        Some(Self {
            sufferers: all.clone().map(|a| a.service.clone()).collect(),
            since: (noticed.and_then(|known| known.harmed_since())).unwrap_or(first.onset),
            seen_at: all.clone().map(|a| a.last_seen).max()?,
            is_only_delay,
            is_work_undone: all.clone().any(is_undone),
            has_backlog: all.clone().any(|a| a.symptom == BACKLOG_GROWING),
        })
    }
}
