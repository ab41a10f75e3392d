//! The state of an AWS resource before a claim, stored in
//! [`picket_core::ports::TargetSnapshot::content`].

use crate::snapshot::ResourceSnapshot;
use picket_core::scope::FencingToken;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct AwsResourceState {
    pub snapshot: ResourceSnapshot,
    /// The highest fence on the resource.
    pub fence: Option<FencingToken>,
    /// The fence token that a read has returned, and the time of that read on AWS's clock.
    /// [`Self::version`] ignores this field.
    #[serde(skip)]
    pub seen: Option<(FencingToken, i64)>,
}

impl AwsResourceState {
    /// Returns a digest of everything that an action depends on, because AWS
    /// resources have no version.
    pub(super) fn version(&self) -> String {
        self.snapshot.fingerprint(self.fence)
    }
}
