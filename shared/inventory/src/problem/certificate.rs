//! Problems of certificates. cert-manager renews them automatically, so one that expires soon could
//! not be renewed.

use super::{Impact, Problem, Reason, with_reason};
use crate::inventory::Inventory;
use crate::{Kind, Subject};
use picket_core::time::Timestamp;

/// Time for the first certificate. It takes minutes if a challenge must be answered.
const ISSUING_MS: i64 = 10 * 60_000;
const HOUR_MS: i64 = 60 * 60_000;

/// Returns the problem of each certificate that has one.
pub fn problems(inventory: &Inventory, now: Timestamp) -> impl Iterator<Item = Problem> {
    inventory
        .certificates
        .iter()
        .filter_map(move |(key, certificate)| {
            let left_ms = certificate.expires.map(|expires| expires.since_ms(now));
            let is_late = certificate
                .renews
                .is_some_and(|renews| now.since_ms(renews) > HOUR_MS);
            let not_ready_since = certificate
                .ready
                .since
                .filter(|_| certificate.ready.holds == Some(false))
                .unwrap_or(certificate.created);
            let (summary, impact, since) = match left_ms {
                Some(..=0) => (
                    "The certificate has expired".to_owned(),
                    Impact::Down,
                    certificate.expires.unwrap_or_default(),
                ),
                Some(left_ms) if is_late => {
                    let left = if left_ms < 48 * HOUR_MS {
                        format!("{} h", left_ms / HOUR_MS)
                    } else {
                        format!("{} days", left_ms / 24 / HOUR_MS)
                    };
                    (
                        format!("The certificate expires in {left} and was not renewed"),
                        Impact::AtRisk,
                        certificate.renews.unwrap_or_default(),
                    )
                }
                _ if certificate.ready.holds == Some(false)
                    && now.since_ms(not_ready_since) > ISSUING_MS =>
                {
                    (
                        "The certificate is not issued".to_owned(),
                        Impact::Down,
                        not_ready_since,
                    )
                }
                _ => return None,
            };
            let (namespace, name) = key;
            let summary = with_reason(
                format!("{summary} (Secret {})", certificate.secret),
                &certificate.ready.message,
            );
            let next_step =
                format!("See which step fails: kubectl -n {namespace} describe certificate {name}");
            Some(Problem::new(
                Subject::new(Kind::Certificate.as_str(), key),
                Reason::Certificate,
                impact,
                summary,
                next_step,
                since,
            ))
        })
}
