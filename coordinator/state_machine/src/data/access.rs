//! Who may do what, and what users have done.

use picket_core::access::{Activity, AdminRequest, Bindings, CertificateUse, SecondAdmin};
use picket_core::ids::Principal;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Everything that the coordinator keeps about users. It is empty below rule level 8.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct AccessRecords {
    pub bindings: Bindings,
    /// True once a user or a group has been an admin without limits.
    pub had_admin: bool,
    pub second_admin: SecondAdmin,
    /// The commands that wait for a second admin, oldest first.
    pub requests: Vec<PendingRequest>,
    pub requests_made: u64,
    pub certificates: BTreeMap<String, CertificateUse>,
    /// The newest commands of users, oldest first.
    pub activity: VecDeque<Activity>,
}

impl AccessRecords {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingRequest {
    pub view: AdminRequest,
    /// The first admin, with the groups of that time. Its role is checked again at the confirmation.
    pub sender: Principal,
}
