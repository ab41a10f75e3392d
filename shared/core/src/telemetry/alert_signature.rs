//! Tells an alert that the gateway accepted from one that a client of the bus made up.
//!
//! The key is the cluster's webhook token, because whoever has it can send any alert anyway. The
//! signature is an attribute, so it crosses the link to a hub of any release.

use crate::signal::LogRecord;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

const ATTRIBUTE: &str = "alert.signature";

fn mac_of(alert: &LogRecord, token: &str) -> Hmac<Sha256> {
    let attributes = Vec::from_iter(alert.attributes.pairs().filter(|one| one.0 != ATTRIBUTE));
    // The text of a service does not show where its parts end.
    let service = &alert.resource.service;
    let statement = (
        "picket alert 1",
        (&service.namespace, &service.name, &alert.resource),
        (alert.at, alert.severity, &alert.body, attributes),
    );
    let mut mac = Hmac::<Sha256>::new_from_slice(token.as_bytes()).expect("HMAC takes any key");
    mac.update(&serde_json::to_vec(&statement).expect("serialization cannot fail"));
    mac
}

pub fn sign(alert: &mut LogRecord, token: &str) {
    let signature = hex::encode(mac_of(alert, token).finalize().into_bytes());
    alert.attributes.insert(ATTRIBUTE.to_owned(), signature);
}

#[must_use]
pub fn is_signed(alert: &LogRecord, token: &str) -> bool {
    let text = alert.attributes.value(ATTRIBUTE);
    text.and_then(|text| hex::decode(text).ok())
        .is_some_and(|signature| mac_of(alert, token).verify_slice(&signature).is_ok())
}
