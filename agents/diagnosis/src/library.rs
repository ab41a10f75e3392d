//! The runbooks and post-mortems that are embedded in the binary.

use picket_core::knowledge::Document;

macro_rules! embed_documents {
    ($($id:literal),* $(,)?) => {
        /// Id and text of every document.
        const DOCUMENTS: &[(&str, &str)] = &[$(($id, include_str!(concat!("../runbooks/", $id, ".md")))),*];
    };
}

embed_documents![
    "bad-deployment",
    "certificate-expiring",
    "connection-pool-exhausted",
    "crash-loop",
    "crash-loop-without-rollout",
    "deployment-settling",
    "disk-filling",
    "dns-failure",
    "feature-flag-or-clock",
    "idle-service",
    "load-ebb",
    "load-surge",
    "memory-leak",
    "memory-limit-sizing",
    "memory-limit-too-low",
    "network-packet-loss",
    "node-pressure",
    "over-requested",
    "pm-auth-crashloop",
    "pm-checkout-oom",
    "pm-flash-sale",
    "pm-gateway-certificate",
    "pm-inventory-db",
    "pm-ledger-disk",
    "pm-miner",
    "pm-orders-deadlock",
    "pm-pricing-rollout",
    "pm-search-leak",
    "rollback-safely",
    "scaled-to-zero",
    "shared-secret-certificate-rotation",
    "slow-dependency",
    "stuck-process",
    "suspicious-workload",
    "third-party-outage",
];

/// Returns every document, parsed.
///
/// # Panics
/// Panics if a document is invalid. A test parses all of them, so this cannot
/// happen in a tested build.
#[must_use]
pub fn built_in_documents() -> Vec<Document> {
    DOCUMENTS
        .iter()
        .map(|(id, text)| {
            crate::parse_document(id, text)
                .expect("built-in documents must be valid; a test parses all of them")
        })
        .collect()
}
