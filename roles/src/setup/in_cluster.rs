//! Finds the API server and the credentials of the pod that runs this process.

use crate::setup::wiring;
use picket_core::config::Cluster;
use picket_kubernetes::ApiObjects;

const ACCOUNT_FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Timeout of one call, in real time.
const CALL_TIMEOUT_MS: u64 = 10_000;

/// Fills the keys that a cluster with `in_cluster` leaves empty.
pub fn fill_defaults(cluster: &mut Cluster) {
    if !cluster.in_cluster {
        return;
    }
    let variable = |name: &str| std::env::var(name).ok();
    let url = api_url(variable("KUBERNETES_SERVICE_HOST").zip(variable("KUBERNETES_SERVICE_PORT")));
    for (key, default) in [
        (&mut cluster.api_url, url),
        (&mut cluster.api_ca_file, format!("{ACCOUNT_FOLDER}/ca.crt")),
        (
            &mut cluster.read_token_file,
            format!("{ACCOUNT_FOLDER}/token"),
        ),
    ] {
        if key.is_empty() {
            *key = default;
        }
    }
}

/// The kubelet's address works even while the cluster's DNS is down.
fn api_url(from_kubelet: Option<(String, String)>) -> String {
    match from_kubelet {
        Some((host, port)) if host.contains(':') => format!("https://[{host}]:{port}"),
        Some((host, port)) => format!("https://{host}:{port}"),
        None => "https://kubernetes.default.svc".to_owned(),
    }
}

/// Returns a client with the pod's service account, and the pod's namespace.
///
/// # Errors
/// Returns an error outside a pod, or if the pod has no token.
pub async fn connect() -> anyhow::Result<(ApiObjects, String)> {
    let mut cluster = Cluster {
        in_cluster: true,
        ..Cluster::default()
    };
    fill_defaults(&mut cluster);
    let namespace = wiring::read_secret(&format!("{ACCOUNT_FOLDER}/namespace"))
        .map_err(|error| error.context("this command needs a pod with a service account"))?;
    let objects = wiring::read_only_api_client(&cluster, CALL_TIMEOUT_MS).await?;
    Ok((objects, namespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fills_only_empty_keys_and_gives_no_write_access() {
        let mut cluster = Cluster {
            api_url: "https://api.example".to_owned(),
            ..Cluster::default()
        };
        fill_defaults(&mut cluster);
        assert_eq!(cluster.read_token_file, "");
        cluster.in_cluster = true;
        fill_defaults(&mut cluster);
        assert_eq!(cluster.api_url, "https://api.example");
        assert_eq!(cluster.read_token_file, format!("{ACCOUNT_FOLDER}/token"));
        assert_eq!(cluster.write_token_file, "");
        let url = |host: &str| api_url(Some((host.to_owned(), "443".to_owned())));
        assert_eq!(url("10.0.0.1"), "https://10.0.0.1:443");
        assert_eq!(url("fd00::1"), "https://[fd00::1]:443");
    }
}
