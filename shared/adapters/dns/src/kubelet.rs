//! The addresses of Services that the kubelet puts into a container's environment. They need no
//! earlier lookup, and stay valid when a pod behind the Service is replaced.

use std::net::IpAddr;

/// The chart sets this variable. The kubelet lists only the Services of the pod's own namespace.
const NAMESPACE_VARIABLE: &str = "PICKET_POD_NAMESPACE";

/// Returns the cluster IP of `SERVICE.NAMESPACE.svc` in this pod's namespace. For a StatefulSet's
/// `POD.SERVICE.NAMESPACE.svc`, it is that of the Service which has the pod's name.
#[must_use]
pub fn service_address(host: &str) -> Option<IpAddr> {
    let namespace = std::env::var(NAMESPACE_VARIABLE).ok()?;
    let address = std::env::var(variable_of(host, &namespace)?).ok()?;
    address.parse().ok()
}

fn variable_of(host: &str, namespace: &str) -> Option<String> {
    let host = host.trim_end_matches('.');
    let host = host.strip_suffix(".cluster.local").unwrap_or(host);
    let (names, found_in) = host.strip_suffix(".svc")?.rsplit_once('.')?;
    let service = names.split('.').next()?.to_uppercase().replace('-', "_");
    (found_in == namespace).then(|| format!("{service}_SERVICE_HOST"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_services_of_the_own_namespace() {
        for (host, expected) in [
            ("sign-in.ops.svc", Some("SIGN_IN_SERVICE_HOST")),
            ("db.ops.svc.cluster.local.", Some("DB_SERVICE_HOST")),
            ("nats-0.nats.ops.svc", Some("NATS_0_SERVICE_HOST")),
            ("db.shop.svc", None),
            ("ops.shop.svc", None),
            ("db.ops.svc.example.com", None),
            ("ops.svc", None),
            ("db", None),
        ] {
            assert_eq!(variable_of(host, "ops").as_deref(), expected, "{host}");
        }
    }
}
