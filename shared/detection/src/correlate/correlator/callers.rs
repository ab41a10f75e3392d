//! Tells the diagnosis what correlation has learned about the dependencies of a caller.

use super::Correlator;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;

impl Correlator {
    /// See [`picket_core::clues::Clues::unseen_callee`].
    #[must_use]
    pub fn unseen_callee(&self, caller: &ServiceId) -> Option<&ServiceId> {
        self.common.followers().unseen_callee(caller)
    }

    /// See [`picket_core::clues::Clues::returned_callee`].
    #[must_use]
    pub fn returned_callee(&self, caller: &ServiceId, now: Timestamp) -> Option<&ServiceId> {
        let callee = self.common.followers().returned_callee(caller)?;
        let mut calls = self.around.current_failed_calls(caller, now);
        calls.any(|call| call.may_go_to(callee)).then_some(callee)
    }
}
