//! Builds the actions that tests give to executors.

use picket_core::action::{Action, Remediation};
use picket_core::ids::ServiceId;
use picket_core::outcome::Receipt;
use picket_core::proposal::Work;
use picket_core::requests::{RequestChange, Requested};

pub const fn scale(from: u32, to: u32) -> Remediation {
    Remediation::Scale { replicas: to, from }
}

pub fn memory_limit(container: &str, mebibytes: u64) -> Remediation {
    Remediation::SetMemoryLimit {
        container: container.into(),
        limit_bytes: mebibytes << 20,
    }
}

/// Changes a container's request, in millicores.
pub fn cpu_request(container: &str, from: u64, to: u64) -> Remediation {
    let changes = vec![RequestChange {
        container: container.into(),
        resource: Requested::Cpu,
        from,
        to,
    }];
    Remediation::SetRequests { changes }
}

pub fn expand_volume(claim: &str, gibibytes: u64) -> Remediation {
    Remediation::ExpandVolume {
        claim: claim.into(),
        size_bytes: gibibytes << 30,
    }
}

pub fn renew_certificate(secret: &str) -> Remediation {
    let secret = secret.into();
    Remediation::RenewCertificate { secret }
}

pub fn action_on(service: ServiceId, remediation: Remediation) -> Work {
    let action = Action {
        service,
        remediation,
    };
    Work::Do { action }
}

/// Returns an action on a service in the namespace `shop` of the cluster `east`.
pub fn shop_action(name: &str, remediation: Remediation) -> Work {
    action_on(ServiceId::new("east", "shop", name), remediation)
}

/// Returns an action on `east/shop/cart`.
pub fn cart_action(remediation: Remediation) -> Work {
    shop_action("cart", remediation)
}

pub fn undo_of(work: &Work, receipt: &Receipt) -> Work {
    Work::Undo {
        action: work.action().clone(),
        receipt: receipt.clone(),
    }
}
