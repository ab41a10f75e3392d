//! Carries a writer's signature in a header, where readers that do not check it never see it.

use async_nats::HeaderMap;
use picket_core::time::Timestamp;
use std::sync::Arc;

const HEADER: &str = "Picket-Signature";

/// Takes a topic and its value, or a subject and a question. Returns their signature, if they need
/// one.
pub type WriteSigner = Arc<dyn Fn(&str, &[u8]) -> Option<String> + Send + Sync>;
/// Takes a topic, its value, the signature, which is empty if there is none, and the time at which
/// the server stored it. Returns true if the reader may believe the value.
pub type WriterCheck = Arc<dyn Fn(&str, &[u8], &str, Timestamp) -> bool + Send + Sync>;

pub(super) fn headers(signer: Option<&WriteSigner>, name: &str, value: &[u8]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Some(signature) = signer.and_then(|sign| sign(name, value)) {
        headers.insert(HEADER, signature);
    }
    headers
}

pub(super) fn signature_in(headers: Option<&HeaderMap>) -> &str {
    let value = headers.and_then(|all| all.get(HEADER));
    value.map_or("", |value| value.as_str())
}
