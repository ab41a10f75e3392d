//! Checks access to a cluster's API server. The observer's and the actuator's credentials must
//! work, the actuator must have only the permissions that actions need, and writes without a
//! fencing token must be rejected.

use super::blind_spots::is_prometheus_unread;
use super::report::CheckResult;
use super::{restores, with_timeout};
use crate::setup::prometheus::{AUTOMATIC_URL, PrometheusConnection};
use crate::setup::wiring;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::Cluster;
use picket_core::ports::ClusterReader as _;
use picket_kubernetes::FenceEnforcement;
use picket_prometheus::Prometheus;
use std::path::Path;

/// Runs all checks for one cluster. `opted_in` are the namespaces whose ConfigMaps Picket may read.
pub async fn check_cluster(
    cluster: &Cluster,
    opted_in: &[String],
    spots: &[BlindSpot],
) -> Vec<CheckResult> {
    let mut checks = vec![
        check_read_access(cluster).await,
        check_watch_access(cluster).await,
        check_protected_workloads(cluster).await,
    ];
    // A cluster that is only observed has no actuator.
    let has_actuator = !cluster.has_kubeconfig() || !cluster.write_token_file.is_empty();
    // Among pods, only the actuator has its token.
    let is_other_pod = cluster.in_cluster && !Path::new(&cluster.write_token_file).exists();
    if has_actuator && !is_other_pod {
        checks.extend([
            check_write_access(cluster).await,
            check_fencing(cluster).await,
            restores::check_rights(cluster, opted_in).await,
        ]);
    } else {
        checks.extend(restores::check_key(cluster).await);
    }
    if !cluster.prometheus_url.is_empty() {
        let is_unread = is_prometheus_unread(spots, &cluster.name.as_str().into());
        checks.push(check_prometheus(cluster, is_unread).await);
    }
    checks
}

/// Maximum age of the newest sample. Nearly all Prometheus servers scrape at least once a minute.
const SAMPLE_AGE_MAX_S: f64 = 120.0;

async fn check_prometheus(cluster: &Cluster, is_unread: bool) -> CheckResult {
    let name = format!("{}: Prometheus", cluster.name);
    match with_timeout(async {
        Ok(Prometheus::new(PrometheusConnection::new(cluster).await?)
            .newest_sample_age_s()
            .await?)
    })
    .await
    {
        Ok(_) if is_unread => CheckResult::warning(
            name,
            "reachable from here, but the observer cannot read all that it needs",
            "follow the advice for this cluster's blind spots",
        ),
        Ok(Some(age_s)) if age_s <= SAMPLE_AGE_MAX_S => CheckResult::ok(
            name,
            format!("reachable; its newest sample is {age_s:.0} s old"),
        ),
        Ok(Some(age_s)) => CheckResult::warning(
            name,
            format!("its newest sample is {age_s:.0} s old"),
            "check Status > Targets in Prometheus; Picket reads only scraped samples",
        ),
        Ok(None) => CheckResult::warning(
            name,
            "reachable, but no target was scraped in the last few minutes",
            "check Status > Targets in Prometheus",
        ),
        Err(why) if cluster.prometheus_url == AUTOMATIC_URL => CheckResult::warning(
            name,
            why,
            "name the server in prometheus_url, or set that key to \"\" if there is none",
        ),
        Err(why) => {
            CheckResult::failed(name, why, "check prometheus_url and prometheus_token_file")
        }
    }
}

/// Checks whether the observer has the permissions to find the workloads that the cluster itself
/// depends on. Actions on those always need approval (invariant I13).
async fn check_protected_workloads(cluster: &Cluster) -> CheckResult {
    let name = format!("{}: protected workloads", cluster.name);
    match with_timeout(async {
        Ok(wiring::build_cluster_reader(cluster)
            .await?
            .missing_permissions()
            .await?)
    })
    .await
    {
        Ok(missing) if missing.is_empty() => {
            CheckResult::ok(name, "the observer can identify critical workloads")
        }
        Ok(missing) => CheckResult::warning(
            name,
            format!(
                "the observer lacks permission to {}, so every action needs approval",
                missing.join(", ")
            ),
            "apply deploy/kubernetes/rbac.yaml",
        ),
        Err(why) => {
            CheckResult::failed(name, why, "check api_url, api_ca_file and read_token_file")
        }
    }
}

/// Checks whether the observer can watch the cluster instead of polling it.
async fn check_watch_access(cluster: &Cluster) -> CheckResult {
    let name = format!("{}: watches", cluster.name);
    // Assume that credentials for specific namespaces include the right to watch them.
    if !cluster.namespaces.is_empty() {
        return CheckResult::ok(
            name,
            format!("in the namespaces {}", cluster.namespaces.join(", ")),
        );
    }
    match with_timeout(async {
        Ok(wiring::build_cluster_reader(cluster)
            .await?
            .missing_watch_permissions()
            .await?)
    })
    .await
    {
        Ok(missing) if missing.is_empty() => {
            CheckResult::ok(name, "the observer can watch for changes")
        }
        Ok(missing) => CheckResult::warning(
            name,
            format!(
                "the observer lacks permission to {}, so it lists the whole cluster on every poll",
                missing.join(", ")
            ),
            "apply deploy/kubernetes/rbac.yaml",
        ),
        Err(why) => {
            CheckResult::failed(name, why, "check api_url, api_ca_file and read_token_file")
        }
    }
}

async fn check_read_access(cluster: &Cluster) -> CheckResult {
    let name = format!("{}: reading", cluster.name);
    match with_timeout(async {
        Ok(wiring::build_cluster_reader(cluster)
            .await?
            .read(&Default::default(), &Default::default())
            .await?
            .len())
    })
    .await
    {
        Ok(0) => CheckResult::warning(
            name,
            "no deployments found",
            "check that api_url in mesh.clusters points to the right cluster",
        ),
        Ok(services) => CheckResult::ok(
            name,
            format!("{services} deployments{}", describe_endpoint(cluster)),
        ),
        Err(why) => CheckResult::failed(
            name,
            why,
            "check api_url, api_ca_file and read_token_file, and apply deploy/kubernetes/rbac.yaml",
        ),
    }
}

fn describe_endpoint(cluster: &Cluster) -> String {
    if cluster.has_kubeconfig() {
        format!(" via the kubeconfig, context {}", cluster.context)
    } else {
        format!(" at {}", cluster.api_url)
    }
}

pub async fn check_write_access(cluster: &Cluster) -> CheckResult {
    let name = format!("{}: rights", cluster.name);
    match with_timeout(async {
        Ok(wiring::build_kubernetes_executor(cluster)?
            .check_permissions()
            .await?)
    })
    .await
    {
        Ok(rights) if rights.too_many.is_empty() && rights.missing.is_empty() => CheckResult::ok(
            name,
            "the actuator has the permissions that actions need; no excess permissions found",
        ),
        Ok(rights) if !rights.too_many.is_empty() => CheckResult::failed(
            name,
            format!("the actuator may {}", rights.too_many.join(", ")),
            "grant it only the roles in deploy/kubernetes/rbac.yaml",
        ),
        Ok(rights) => CheckResult::warning(
            name,
            format!(
                "the actuator lacks permission to {}",
                rights.missing.join(", ")
            ),
            "actions that need these permissions are refused before they are claimed; apply \
             deploy/kubernetes/rbac.yaml to allow them",
        ),
        Err(why) => CheckResult::failed(
            name,
            why,
            "check write_token_file on the machine of this cluster's actuator",
        ),
    }
}

pub async fn check_fencing(cluster: &Cluster) -> CheckResult {
    let name = format!("{}: fencing", cluster.name);
    match with_timeout(async {
        Ok(wiring::build_kubernetes_executor(cluster)?
            .check_fence_enforcement()
            .await?)
    })
    .await
    {
        Ok(FenceEnforcement::Enforced) => CheckResult::ok(
            name,
            "the API server refuses writes without a fencing token",
        ),
        Ok(FenceEnforcement::Missing) => CheckResult::warning(
            name,
            "the API server accepts writes without a fencing token, so only two of the three \
             safeguards are active",
            "apply deploy/kubernetes/admission.yaml (Kubernetes 1.30 or later)",
        ),
        Ok(FenceEnforcement::Unknown) => CheckResult::warning(
            name,
            "fencing was not tested, because the actuator cannot access any deployment",
            "grant the permissions above, or run this again after creating a deployment",
        ),
        Err(why) => CheckResult::failed(
            name,
            why,
            "check write_token_file on the machine of this cluster's actuator",
        ),
    }
}
