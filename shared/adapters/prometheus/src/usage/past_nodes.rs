//! Reads from kube-state-metrics which nodes ran in a period, and what their pods requested.

use super::owners::Owners;
use super::{label, value_of};
use crate::measures::with_matchers;
use crate::server::{Prometheus, Transport};
use picket_core::ports::PortResult;
use picket_core::time::{DAY_MS, Timestamp};
use std::collections::BTreeMap;

const STEP_S: i64 = 300;
/// Keeps the address of a query short.
const NODES_PER_QUERY: usize = 40;
const DAYS_MAX: i64 = 400;
const RESOURCES: [&str; 4] = ["cpu", "memory", "nvidia_com_gpu", "amd_com_gpu"];

/// Cores, bytes and GPUs, as the mean over the whole period.
type Size = [f64; 3];

/// A node that ran at some time.
#[derive(Debug, Default, PartialEq)]
pub struct PastNode {
    pub capacity: Size,
    /// By the namespace, the kind and the name of each workload.
    pub requests: BTreeMap<[String; 3], Size>,
}

/// Returns the nodes whose `providerID` is wanted, by that id.
///
/// # Errors
/// Returns an error if the server fails or gives a partial answer.
pub async fn read_past_nodes<T: Transport>(
    transport: T,
    matchers: &str,
    (from, until): (Timestamp, Timestamp),
    is_wanted: impl Fn(&str) -> bool,
) -> PortResult<BTreeMap<String, PastNode>> {
    let mut server = Prometheus::new(transport);
    server.needs_whole_answers = true;
    let (mut nodes, mut end) = (BTreeMap::<String, PastNode>::new(), until);
    let steps = until.since_ms(from).max(1) as f64 / (1000 * STEP_S) as f64;
    while end > from.max(until.plus_ms(-DAYS_MAX * DAY_MS)) {
        let span = format!("{}s", (end.since_ms(from).min(DAY_MS) / 1000).max(STEP_S));
        let ask = async |query: String| {
            let query = with_matchers(&query, matchers);
            server.query_instant(&query, Some(end)).await
        };
        let infos = ask(format!("last_over_time(kube_node_info{{}}[{span}])")).await?;
        let ids = infos
            .iter()
            .map(|one| (label(one, "node"), label(one, "provider_id")));
        let ids: BTreeMap<_, _> = ids.filter(|(_, id)| is_wanted(id)).collect();
        let mut owners = Owners::default();
        for (owned, metric) in [
            ("pod", "pod"),
            ("job_name", "job"),
            ("replicaset", "replicaset"),
        ] {
            if !ids.is_empty() {
                let all = ask(format!("last_over_time(kube_{metric}_owner{{}}[{span}])")).await?;
                owners.add(owned, &all, end);
            }
        }
        for names in Vec::from_iter(ids.keys().copied()).chunks(NODES_PER_QUERY) {
            let names = names.join("|").replace(['"', '\\', '{', '}'], ".");
            let (selector, pod) = (
                format!(r#"{{node=~"{names}"}}"#),
                "namespace, pod, exported_namespace, exported_pod",
            );
            let capacity = format!("max by (node, resource) (kube_node_status_capacity{selector})");
            let requests = format!(
                "sum by (node, resource, {pod}) (max by (node, resource, container, exported_container, {pod}) \
                 (kube_pod_container_resource_requests{selector})) \
                 unless on ({pod}) (kube_pod_status_phase{{phase=~\"Succeeded|Failed\"}} == 1)"
            );
            for (query, is_capacity) in [(capacity, true), (requests, false)] {
                for series in ask(format!("sum_over_time(({query})[{span}:{STEP_S}s])")).await? {
                    let at = RESOURCES
                        .iter()
                        .position(|name| *name == label(&series, "resource"));
                    let Some((at, id)) = at.zip(ids.get(label(&series, "node"))) else {
                        continue;
                    };
                    let (node, namespace) = (
                        nodes.entry((*id).to_owned()).or_default(),
                        label(&series, "namespace"),
                    );
                    let size = if is_capacity {
                        &mut node.capacity
                    } else {
                        let (kind, name) = owners.workload_of(namespace, label(&series, "pod"));
                        node.requests
                            .entry([namespace, kind, name].map(str::to_owned))
                            .or_default()
                    };
                    size[at.min(2)] += value_of(&series).unwrap_or_default() / steps;
                }
            }
        }
        end = end.plus_ms(-DAY_MS);
    }
    nodes.retain(|_, node| node.capacity[0] > 0.0);
    Ok(nodes)
}
