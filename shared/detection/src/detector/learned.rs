//! What a detector has learned about a service, in the form that is stored across restarts.

use crate::methods::baseline::BaselineSnapshot;
use crate::methods::idleness::IdleTracker;
use crate::methods::seasonal::SeasonalProfiles;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The baselines, seasonal profiles and idle time of one service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LearnedServiceState {
    /// Version of the stored format. A detector ignores state whose version is not
    /// [`Self::FORMAT`].
    pub(crate) format: u32,
    pub(crate) series: BTreeMap<String, LearnedSeries>,
    pub(crate) idle: Option<IdleTracker>,
}

impl LearnedServiceState {
    pub(crate) const FORMAT: u32 = 1;

    pub(crate) fn is_empty(&self) -> bool {
        self.series.is_empty() && self.idle.is_none()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LearnedSeries {
    pub level: Option<BaselineSnapshot>,
    pub seasons: Option<SeasonalProfiles>,
}
