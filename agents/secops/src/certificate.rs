//! Problems of certificates. cert-manager renews them automatically, so one that expires soon could
//! not be renewed.

use picket_core::cluster_problem::Advice;
use picket_core::time::{HOUR_MS, Timestamp};
use picket_inventory::{Impact, Problem, ProblemReason, with_reason};
use picket_inventory::{Inventory, NamespacedName};
use picket_inventory::{Kind, ProblemSubject};

/// Grace period for issuing the first certificate. An ACME challenge can take minutes.
const FIRST_ISSUANCE_GRACE_MS: i64 = 10 * 60_000;

/// Returns the problem of each certificate that has one.
pub fn find_certificate_problems(
    inventory: &Inventory,
    now: Timestamp,
) -> impl Iterator<Item = Problem> {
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
                    && now.since_ms(not_ready_since) > FIRST_ISSUANCE_GRACE_MS =>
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
            let next_step = Advice::new(
                "See which step fails",
                format!("kubectl -n {namespace} describe certificate {name}"),
            );
            let mut evidence = describe_unfinished_issuance_steps(inventory, key);
            evidence.extend(describe_secret_users(
                inventory,
                namespace,
                &certificate.secret,
            ));
            let mut problem = Problem {
                evidence,
                ..Problem::new(
                    ProblemSubject::new(Kind::Certificate.as_str(), key),
                    ProblemReason::Certificate,
                    impact,
                    summary,
                    next_step,
                    since,
                )
            };
            problem.facts.has_expired = matches!(left_ms, Some(..=0));
            Some(problem)
        })
}

/// Describes the issuance steps that have not succeeded, following the certificate's newest
/// CertificateRequest to its Order and Challenge.
fn describe_unfinished_issuance_steps(
    inventory: &Inventory,
    (namespace, name): &NamespacedName,
) -> Vec<String> {
    let mut found = Vec::new();
    let mut parent = name;
    for (kind, steps) in [
        (Kind::CertificateRequest, &inventory.certificate_requests),
        (Kind::Order, &inventory.orders),
        (Kind::Challenge, &inventory.challenges),
    ] {
        let newest = steps
            .iter()
            .filter(|(key, step)| {
                key.0 == *namespace
                    && step
                        .owner
                        .as_ref()
                        .is_some_and(|owner| owner.name == *parent)
            })
            // An Order has a Challenge for each of its names, and all must succeed.
            .filter(|(_, step)| kind != Kind::Challenge || !step.has_succeeded)
            .max_by_key(|(_, step)| step.created);
        let Some(((_, name), step)) = newest.filter(|(_, step)| !step.has_succeeded) else {
            break;
        };
        found.push(with_reason(
            format!("{} {name}", kind.as_str()),
            &step.message,
        ));
        parent = name;
    }
    found
}

/// Names the workloads whose pods read the Secret.
fn describe_secret_users(inventory: &Inventory, namespace: &str, secret: &str) -> Option<String> {
    let names: Vec<&str> = inventory
        .controllers()
        .into_iter()
        .flat_map(|(_, controllers)| controllers)
        .filter(|(key, controller)| {
            key.0 == namespace && controller.config.secrets.contains(secret)
        })
        .map(|(key, _)| key.1.as_str())
        .collect();
    (!names.is_empty()).then(|| with_reason("Used by".to_owned(), &names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const NOW: Timestamp = Timestamp(1_767_603_600_000);

    fn seconds_ago_rfc3339(seconds: i64) -> String {
        NOW.plus_ms(-seconds * 1000).to_rfc3339()
    }

    fn owned_object(name: &str, (kind, owner): (&str, &str), age_s: i64, status: Value) -> Value {
        json!({
            "metadata": {
                "namespace": "shop", "name": name, "creationTimestamp": seconds_ago_rfc3339(age_s),
                "ownerReferences": [{"kind": kind, "name": owner, "controller": true}],
            },
            "status": status,
        })
    }

    #[test]
    fn follows_certificate_to_failing_challenge() {
        let mut cluster = Inventory::default();
        let certificate = json!({
            "metadata": {"namespace": "shop", "name": "web"},
            "spec": {"secretName": "tls"},
            "status": {"notAfter": seconds_ago_rfc3339(-86_400), "renewalTime": seconds_ago_rfc3339(86_400)},
        });
        cluster.put(Kind::Certificate, &certificate);
        let pods = json!({"volumes": [{"secret": {"secretName": "tls"}}]});
        let user = json!({
            "metadata": {"namespace": "shop", "name": "front"},
            "spec": {"replicas": 0, "template": {"spec": pods}},
        });
        cluster.put(Kind::Deployment, &user);
        for (name, age_s) in [("web-9", 9000), ("web-10", 600)] {
            let ready = json!({"type": "Ready", "status": "False", "message": "Waiting"});
            let status = json!({"conditions": [ready]});
            cluster.put(
                Kind::CertificateRequest,
                &owned_object(name, ("Certificate", "web"), age_s, status),
            );
        }
        let pending = json!({"state": "pending"});
        cluster.put(
            Kind::Order,
            &owned_object("o", ("CertificateRequest", "web-10"), 600, pending),
        );
        for (name, status) in [
            ("a", json!({"state": "pending", "reason": "status 404"})),
            ("b", json!({"state": "valid"})),
        ] {
            cluster.put(
                Kind::Challenge,
                &owned_object(name, ("Order", "o"), 600, status),
            );
        }
        assert_eq!(
            find_certificate_problems(&cluster, NOW)
                .next()
                .unwrap()
                .evidence,
            [
                "CertificateRequest web-10: Waiting",
                "Order o: pending",
                "Challenge a: status 404",
                "Used by: front"
            ]
        );
    }
}
