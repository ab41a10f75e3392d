//! The checks in a joined cluster, and in the pod of an observer or an actuator. No user's
//! certificate is there, so the checks of the hub would fail although nothing is wrong.

use super::report::CheckResult;
use super::{clusters, restores, with_timeout};
use crate::setup::wiring::Wiring;
use crate::setup::wiring::current_user;
use picket_core::config::Cluster;
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;

/// Returns the cluster's roles whose certificates are here, the observer first.
fn roles_here(wiring: &Wiring, cluster: &Cluster) -> Vec<Principal> {
    let name = cluster.name.as_str();
    let mut roles = vec![
        Principal::Observer(name.into()),
        Principal::Actuator(name.into()),
    ];
    roles.retain(|role| wiring.coordinator_client(role).is_ok());
    roles
}

pub fn is_apart_from_hub(wiring: &Wiring) -> bool {
    let is_its_pod = |one: &Cluster| one.in_cluster && !roles_here(wiring, one).is_empty();
    wiring.config.hub.is_joined()
        || (wiring.config.mesh.clusters.iter().any(is_its_pod)
            && wiring.coordinator_client(&current_user()).is_err())
}

pub async fn check_own_roles(wiring: &Wiring) -> Vec<CheckResult> {
    let mut checks = Vec::new();
    let opted_in = &wiring.config.history.config_map_namespaces;
    for cluster in &wiring.config.mesh.clusters {
        let roles = roles_here(wiring, cluster);
        for role in &roles {
            checks.push(check_coordinator(wiring, role).await);
        }
        match roles.first() {
            Some(Principal::Observer(_)) => {
                checks.extend(clusters::check_cluster(cluster, opted_in, &[]).await)
            }
            // The actuator's account may not read what the observer reads.
            Some(_) => checks.extend([
                clusters::check_write_access(cluster).await,
                clusters::check_fencing(cluster).await,
                restores::check_rights(cluster, opted_in).await,
            ]),
            None => checks.push(CheckResult::failed(
                "certificates",
                format!(
                    "none of an observer or actuator in {}",
                    wiring.pki_dir().display()
                ),
                "run this command where one of them runs; without the chart, `picket cluster \
                 join` gets their certificates",
            )),
        }
    }
    checks.push(CheckResult::warning(
        "the hub's parts",
        "not checked from here",
        "run `picket doctor` at the hub too; with the chart, in its admin pod",
    ));
    checks
}

async fn check_coordinator(wiring: &Wiring, role: &Principal) -> CheckResult {
    match with_timeout(async { Ok(wiring.coordinator_client(role)?.status().await?) }).await {
        Ok(_) => CheckResult::ok(role.to_string(), "reaches the coordinator"),
        Err(why) => CheckResult::failed(
            role.to_string(),
            why,
            "check that the hub is reachable from here, and that `picket cluster ls` lists the cluster",
        ),
    }
}
