//! Reads the nodes, the pods and their use: from the API servers, or from a mesh.

use crate::setup::prometheus::PrometheusConnection;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_agent_finops::cost::{Bill, ClusterState, ContainerUse, KINDS, NodeSize, ReplacedNode};
use picket_agent_runtime::ObjectsMirror;
use picket_core::config::Cluster;
use picket_core::ports::{Coordinator as _, PortResult};
use picket_core::time::Timestamp;
use picket_inventory::{ClusterObjects, Kind, ProblemSubject};
use picket_kubernetes::{ApiObjects, Kubeconfig};
use picket_prometheus::{PastNode, Prometheus, read_past_nodes, require_one_cluster};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// An observer needs some seconds to publish a kind that no agent has asked for.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Reads the cluster of a context. Without `prometheus`, it searches for one.
pub(super) async fn of_context(
    access: &Kubeconfig,
    prometheus: Option<&str>,
    notes: &mut Vec<String>,
) -> anyhow::Result<(ClusterState, Cluster)> {
    let name = access.context_name()?;
    eprintln!("reading the cluster of context {name}");
    let server = ApiObjects::new(access.client().await?, crate::commands::up::CALL_TIMEOUT_MS);
    let objects = crate::commands::scan::cluster::read(&server, KINDS, &[])
        .await
        .with_context(|| format!("the cluster of context {name}"))?;
    let url = match prometheus {
        Some("off") => None,
        Some(url) => Some(url.to_owned()),
        None => {
            let found = crate::setup::prometheus_search::find(server, &[]).await;
            if found.url.is_none() && !found.message.is_empty() {
                notes.push(format!("{name}: {}", found.message));
            }
            found.url
        }
    };
    let file = access.file.as_ref().map(|file| file.display().to_string());
    let cluster = Cluster {
        name: name.clone(),
        context: name,
        kubeconfig: file.unwrap_or_default(),
        prometheus_url: url.unwrap_or_default(),
        ..Cluster::default()
    };
    with_use(&cluster, objects, notes).await
}

/// Reads what the observers of a mesh publish.
pub(super) async fn of_mesh(
    wiring: &Wiring,
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<(ClusterState, Cluster)>> {
    let bus = wiring.connect_bus().await?;
    let status = crate::commands::user_client(wiring)?.status().await?;
    let mut names: BTreeSet<_> = status.facts_age_ms.into_keys().collect();
    names.extend(wiring.cluster_names());
    let mirror = |name| ObjectsMirror::new(name, KINDS.iter().copied());
    let mut mirrors: Vec<_> = names.iter().cloned().map(mirror).collect();
    let until = Instant::now() + PUBLISH_TIMEOUT;
    loop {
        for mirror in &mut mirrors {
            mirror.refresh(&bus, wiring.clock.now()).await?;
        }
        let is_read = |mirror: &ObjectsMirror| why_unknown(mirror.objects(), KINDS).is_none();
        if mirrors.iter().all(is_read) || Instant::now() >= until {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let (mut clusters, mut failures) = (Vec::new(), Vec::new());
    for (name, mirror) in names.iter().zip(mirrors) {
        let joined = Cluster {
            name: name.to_string(),
            ..Cluster::default()
        };
        let cluster = wiring.cluster_config(name.as_str()).unwrap_or(&joined);
        match with_use(cluster, mirror.objects().clone(), notes).await {
            Ok(cluster) => clusters.push(cluster),
            Err(error) => failures.push(format!("{error:#}")),
        }
    }
    if clusters.is_empty() {
        bail!(
            failures
                .pop()
                .unwrap_or_else(|| "it has no cluster".to_owned())
        );
    }
    notes.append(&mut failures);
    Ok(clusters)
}

fn why_unknown(objects: &ClusterObjects, kinds: &[Kind]) -> Option<String> {
    kinds.iter().find_map(|kind| objects.why_unknown(*kind))
}

async fn with_use(
    cluster: &Cluster,
    objects: ClusterObjects,
    notes: &mut Vec<String>,
) -> anyhow::Result<(ClusterState, Cluster)> {
    let name = cluster.name.clone();
    if let Some(why) = why_unknown(&objects, &[Kind::Node, Kind::Pod]) {
        bail!("the cost of {name} is unknown: {why}");
    }
    if let Some(why) = why_unknown(&objects, KINDS) {
        notes.push(format!("{name}: workloads or labels may be missing: {why}"));
    }
    if !cluster.namespaces.is_empty() {
        notes.push(format!(
            "{name}: pods outside the observed namespaces count as idle"
        ));
    }
    let read = match cluster.prometheus_url.as_str() {
        "" => Err("no Prometheus is known".to_owned()),
        _ => read_use(cluster).await.map_err(|error| error.to_string()),
    };
    let used = read.and_then(|used| match used.is_empty() {
        true => Err("Prometheus has no container's use".to_owned()),
        false => Ok(used),
    });
    let used = used.unwrap_or_else(|why| {
        notes.push(format!("{name}: pods pay only for their requests: {why}"));
        ContainerUse::new()
    });
    let replaced = Vec::new();
    Ok((
        ClusterState {
            name,
            objects,
            used,
            replaced,
        },
        cluster.clone(),
    ))
}

/// Returns the nodes that ran in the period, and that the bill does not keep apart yet.
pub(super) async fn replaced_nodes(
    cluster: &Cluster,
    period: (Timestamp, Timestamp),
    bill: &Bill,
    notes: &mut Vec<String>,
) -> Vec<ReplacedNode> {
    let read = async {
        let server = std::sync::Arc::new(PrometheusConnection::new(cluster).await?);
        require_one_cluster(&Prometheus::new(server.clone()), cluster).await?;
        read_past_nodes(server, &cluster.prometheus_matchers, period, |id| {
            !bill.knows_node(id)
        })
        .await
    };
    let read = match cluster.prometheus_url.as_str() {
        "" => Err("no Prometheus is known".to_owned()),
        _ => read.await.map_err(|error| error.to_string()),
    };
    let nodes = read.unwrap_or_else(|why| {
        notes.push(format!(
            "{}: nodes that were replaced count as other charges: {why}",
            cluster.name
        ));
        [].into()
    });
    let size = |[cores, bytes, gpus]: [f64; 3]| NodeSize { cores, bytes, gpus };
    let convert = |(provider_id, node): (String, PastNode)| ReplacedNode {
        provider_id,
        capacity: size(node.capacity),
        requests: (node.requests.into_iter())
            .map(|([namespace, kind, name], own)| {
                (
                    ProblemSubject {
                        namespace,
                        kind,
                        name,
                    },
                    size(own),
                )
            })
            .collect(),
    };
    nodes.into_iter().map(convert).collect()
}

/// Returns the mean use in the last hour. `max` counts a container once that two jobs scrape.
async fn read_use(cluster: &Cluster) -> PortResult<ContainerUse> {
    let server = Prometheus::new(PrometheusConnection::new(cluster).await?);
    require_one_cluster(&server, cluster).await?;
    let selector = format!(
        r#"{{pod!="",container!="POD",{}}}[1h]"#,
        cluster.prometheus_matchers
    );
    let mut used = ContainerUse::new();
    for (function, metric, is_cpu) in [
        ("rate", "container_cpu_usage_seconds_total", true),
        ("avg_over_time", "container_memory_working_set_bytes", false),
    ] {
        let query = format!("max by (namespace, pod, container) ({function}({metric}{selector}))");
        for series in server.query_instant(&query, None).await? {
            let label = |name: &str| series.labels.get(name).cloned().unwrap_or_default();
            let size = used
                .entry(["namespace", "pod", "container"].map(label))
                .or_default();
            match series.points.first() {
                Some((_, cores)) if is_cpu => size.cores = *cores,
                Some((_, bytes)) => size.bytes = *bytes,
                None => {}
            }
        }
    }
    Ok(used)
}
