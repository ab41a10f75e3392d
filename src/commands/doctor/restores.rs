//! Checks which restores Picket has the rights for.

use super::report::CheckResult;
use super::with_timeout;
use crate::setup::wiring;
use futures::future::try_join_all;
use picket_core::config::Cluster;
use picket_core::ports::PortError;
use picket_kubernetes::{Kind, VersionedStore as _};
use picket_sealing::KEY_ANNOTATION;
use std::collections::BTreeSet;

const HOW_TO_GRANT: &str = "set changer.enabled=true in the chart, or apply \
    deploy/kubernetes/changer.yaml; for ConfigMaps, also apply config-maps.yaml in each namespace \
    of history.config_map_namespaces";
/// Stands for all namespaces in an access review.
const ANY_NAMESPACE: &str = "default";
const TIMEOUT_MS: u64 = 5_000;

/// Checks with the actuator's credentials. `opted_in` are the namespaces whose ConfigMaps Picket may
/// read.
pub async fn check_rights(cluster: &Cluster, opted_in: &[String]) -> CheckResult {
    let name = format!("{}: restores", cluster.name);
    let mut namespaces: BTreeSet<_> = cluster.namespaces.iter().map(String::as_str).collect();
    if namespaces.is_empty() {
        namespaces.extend(opted_in.iter().map(String::as_str).chain([ANY_NAMESPACE]));
    }
    let found = with_timeout(async {
        let executor = wiring::build_kubernetes_executor(cluster)?;
        match executor.check_changes().await {
            Err(refusal @ PortError::Refused { .. }) => return Ok(Err(refusal)),
            checked => checked?,
        }
        let reviews = namespaces
            .iter()
            .map(|namespace| executor.missing_change_permissions(namespace));
        Ok(Ok(try_join_all(reviews).await?))
    });
    match found.await {
        Ok(Ok(missing)) => describe_rights(name, namespaces.into_iter().zip(missing), opted_in),
        Ok(Err(refusal)) => CheckResult::warning(name, "none is offered", refusal.to_string()),
        Err(why) => CheckResult::warning(
            name,
            format!("unknown: {why}"),
            "fix the actuator's access first",
        ),
    }
}

/// `missing` has what the account lacks in each namespace, as `verb kinds`.
fn describe_rights<'a>(
    name: String,
    missing: impl Iterator<Item = (&'a str, Vec<String>)>,
    opted_in: &[String],
) -> CheckResult {
    let mut gaps = Vec::new();
    for (namespace, mut rights) in missing {
        if !opted_in.iter().any(|listed| listed == namespace) {
            rights.retain(|right| !right.ends_with(Kind::ConfigMap.plural()));
        }
        if !rights.is_empty() {
            gaps.push(format!("{} in {namespace}", rights.join(", ")));
        }
    }
    if !gaps.is_empty() {
        let found = format!("those that must {} are refused", gaps.join("; or "));
        return CheckResult::warning(name, found, HOW_TO_GRANT);
    }
    let config_maps = match opted_in {
        [] => "no ConfigMap, because history.config_map_namespaces is empty".to_owned(),
        namespaces => format!("the ConfigMaps in {}", namespaces.join(", ")),
    };
    CheckResult::ok(
        name,
        format!("Picket may restore workloads and Services, and {config_maps}"),
    )
}

/// Checks with the observer's credentials, which can only see whether the actuator has published
/// its key.
pub async fn check_key(cluster: &Cluster) -> Option<CheckResult> {
    // The chart names a fence only if the cluster has an actuator.
    let (namespace, account) = cluster.fence_account.split_once('/')?;
    let name = format!("{}: restores", cluster.name);
    let has_key = with_timeout(async {
        let objects = wiring::read_only_api_client(cluster, TIMEOUT_MS).await?;
        match objects
            .get(&Kind::ServiceAccount.object_ref(namespace, account))
            .await
        {
            Err(PortError::Refused { .. } | PortError::NotFound { .. }) => Ok(false),
            fence => Ok(fence?["metadata"]["annotations"][KEY_ANNOTATION].is_string()),
        }
    });
    Some(match has_key.await {
        Ok(true) => CheckResult::ok(
            name,
            "turned on; `picket doctor` in the actuator's pod checks the rights in each namespace",
        ),
        Ok(false) => CheckResult::warning(
            name,
            "none is offered, because the observer finds no key of the actuator",
            "set changer.enabled=true in the chart; if it is set, run `picket doctor` in the \
             actuator's pod",
        ),
        Err(why) => CheckResult::warning(
            name,
            format!("unknown: {why}"),
            "fix the observer's access first",
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_for_config_maps_count_only_where_a_namespace_has_opted_in() {
        let lacking = |namespace| (namespace, vec!["create configmaps".to_owned()]);
        for (opted_in, status, found) in [
            (vec![], "ok", "no ConfigMap"),
            (
                vec!["shop".to_owned()],
                "warning",
                "must create configmaps in shop are refused",
            ),
        ] {
            let missing = ["lab", "shop"].map(lacking).into_iter();
            let check = serde_json::json!(describe_rights(String::new(), missing, &opted_in));
            assert_eq!(check["status"], status);
            assert!(check["found"].as_str().unwrap().contains(found), "{check}");
        }
    }
}
