//! The remedy `set_requests`.

use super::*;
use picket_core::requests::{REQUESTS_TOO_LOW, RequestChange, Requested};

fn set_requests(amounts: &[(u64, u64)]) -> Proposal {
    let change = |&(from, to): &(u64, u64)| RequestChange {
        container: "app".into(),
        resource: Requested::Cpu,
        from,
        to,
    };
    let mut proposal = resize_proposal(service("shop", 1));
    proposal.action.remediation = Remediation::SetRequests {
        changes: amounts.iter().map(change).collect(),
    };
    proposal
}
