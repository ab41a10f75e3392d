//! Checks the components of the mesh itself: configuration, certificates, coordinator, bus and
//! models.

use super::report::CheckResult;
use super::with_timeout;
use crate::commands::{current_user, db};
use crate::roles::agent::unattributed::{self, UnattributedSender};
use crate::setup::wiring::Wiring;
use picket_core::coordination::CoordinatorStatus;
use picket_core::graph::GraphSnapshot;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::membership::seat_of;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_core::topics;
use picket_embedding::model;
use picket_nats::JetStreamBus;
use picket_store::{StoreRequest, StoreResponse};
use std::collections::BTreeMap;

/// Returns a passing check that summarises the configuration. Invalid values were already rejected
/// when the file was read.
pub fn check_configuration(wiring: &Wiring) -> CheckResult {
    let mesh = &wiring.config.mesh;
    CheckResult::ok(
        "configuration",
        format!(
            "clusters: {}, coordinators: {}",
            mesh.clusters.len(),
            mesh.coordinators.len()
        ),
    )
}

/// Checks whether this machine has a certificate for each configured role. A machine that runs only
/// some of the roles needs only theirs.
pub fn check_certificates(wiring: &Wiring) -> Vec<CheckResult> {
    let agents = AgentKind::ALL.into_iter().map(Principal::Agent);
    let clusters = wiring
        .cluster_names()
        .into_iter()
        .flat_map(|c| [Principal::Observer(c.clone()), Principal::Actuator(c)]);
    let mut all: Vec<Principal> = [current_user(), Principal::Dashboard]
        .into_iter()
        .chain(wiring.config.roles_beside_dashboard())
        .chain(agents)
        .chain(clusters)
        .collect();
    // A pod has only its own certificate.
    if wiring.config.mesh.clusters.iter().any(|one| one.in_cluster) {
        all.truncate(1);
    }
    let missing: Vec<String> = all
        .iter()
        .filter(|principal| wiring.coordinator_client(principal).is_err())
        .map(ToString::to_string)
        .collect();
    let at = wiring.pki_dir().display();
    vec![if missing.is_empty() {
        CheckResult::ok("certificates", format!("{} in {at}", all.len()))
    } else if missing.len() == all.len() {
        CheckResult::failed(
            "certificates",
            format!("none in {at}"),
            "run `picket pki init DIR` and set mesh.pki_dir to DIR",
        )
    } else {
        let advice = "ignore this if these roles run on other machines; otherwise copy their \
                      certificates, or create them with `picket pki`";
        CheckResult::warning(
            "certificates",
            format!("missing for {}", missing.join(", ")),
            advice,
        )
    }]
}

/// Checks that each coordinator node responds, and then the status that the nodes report.
pub async fn check_coordinators(wiring: &Wiring) -> Vec<CheckResult> {
    let mut checks = Vec::new();
    let mut first_status: Option<CoordinatorStatus> = None;
    for (id, address) in &wiring.config.mesh.coordinators {
        let name = format!("coordinator {id}");
        let asked = with_timeout(async {
            Ok(wiring
                .coordinator_client_at(&current_user(), std::slice::from_ref(address))?
                .status()
                .await?)
        })
        .await;
        checks.push(match asked {
            Ok(status) => {
                let leads = if status.leader.map(seat_of) == Some(*id) {
                    ", leads"
                } else {
                    ""
                };
                let check = CheckResult::ok(name, format!("answers at {address}{leads}"));
                first_status.get_or_insert(status);
                check
            }
            Err(why) => CheckResult::failed(
                name,
                why,
                format!(
                    "is `picket coordinator --id {id}` running, and {address} reachable from here?"
                ),
            ),
        });
    }
    if let Some(status) = first_status {
        checks.extend(check_coordinator_status(&status));
    }
    checks
}

fn check_coordinator_status(status: &CoordinatorStatus) -> Vec<CheckResult> {
    let mut checks = Vec::new();
    if status.stop.set {
        checks.push(CheckResult::warning(
            "STOP",
            format!("set by {}", status.stop.by),
            "no actions run until you release it with `picket resume`",
        ));
    }
    // Where the agents only observe, a cluster without an actuator is as intended.
    let phases = || status.phases.values().map(|view| &view.state);
    let is_asked_to_act = |cluster| {
        phases().any(|one| {
            one.phase > picket_core::phase::Phase::Observe || one.assist_in.contains_key(cluster)
        })
    };
    for cluster in status
        .facts_age_ms
        .keys()
        .filter(|one| status.is_read_only(one) && is_asked_to_act(one))
    {
        checks.push(CheckResult::warning(
            format!("{cluster}: actuator"),
            "there is none, so the cluster is read-only",
            picket_core::cluster_status::ALLOW_REPAIRS,
        ));
    }
    for (cluster, breaker) in &status.breakers {
        checks.push(CheckResult::warning(
            format!("breaker of {cluster}"),
            format!("open: {}", breaker.why),
            format!(
                "find out why actions failed, then run: picket cluster reset {cluster} --why \
                 REASON"
            ),
        ));
    }
    let broken: Vec<_> = status
        .violations
        .iter()
        .filter(|(_, count)| **count > 0)
        .map(|(id, count)| format!("{} ({count})", id.as_str()))
        .collect();
    checks.push(if broken.is_empty() {
        CheckResult::ok("invariants", "no violations recorded")
    } else {
        CheckResult::failed(
            "invariants",
            format!("broken: {}", broken.join(", ")),
            "read the audit log (picket audit export) before any agent is promoted again",
        )
    });
    checks
}

/// Checks the telemetry bus and its streams.
pub async fn check_bus(connected: &Result<JetStreamBus, String>) -> CheckResult {
    let checked = match connected {
        Ok(bus) => {
            with_timeout(async { Ok((bus.servers(), bus.stream_differences().await?)) }).await
        }
        Err(why) => Err(why.clone()),
    };
    match checked {
        Ok((servers, different)) if different.is_empty() => {
            CheckResult::ok("bus", format!("{servers} with JetStream"))
        }
        Ok((_, different)) => CheckResult::warning(
            "bus",
            different.join("; "),
            "Picket changes no existing stream: use `nats stream edit`, or adapt mesh.nats",
        ),
        Err(why) => CheckResult::failed(
            "bus",
            why,
            "is nats-server running with JetStream (-js), and are mesh.nats_url and mesh.nats right?",
        ),
    }
}

/// Checks the store. Without it, Picket works but cannot show past decisions and incidents.
pub async fn check_store(wiring: &Wiring) -> CheckResult {
    let advice = "run `picket db status` for details; docs/guides/store.md describes the effects of an outage";
    match with_timeout(db::connect_and_query_store(wiring, &StoreRequest::Status)).await {
        Ok(StoreResponse::Status { status }) => match status.trouble {
            None => CheckResult::ok("store", status.place),
            Some(trouble) => CheckResult::warning("store", trouble, advice),
        },
        Ok(_) => CheckResult::warning(
            "store",
            "the store runs a different release",
            "start the same release everywhere",
        ),
        Err(why) => CheckResult::warning("store", why, advice),
    }
}

/// Checks for the embedding model, which the search in runbooks needs.
pub fn check_embedding_model(name: &str) -> CheckResult {
    match model::Model::named(name).and_then(|model| model.locate()) {
        Ok(dir) => CheckResult::ok("embedding model", dir.display().to_string()),
        Err(error) => CheckResult::failed(
            "embedding model",
            error.to_string(),
            "agents need it: run `picket model pull`, or set PICKET_MODEL_DIR to its folder",
        ),
    }
}

/// Maximum number of senders named in one warning about unattributed telemetry.
const SENDERS_PER_CHECK_MAX: usize = 3;

/// Checks whether all telemetry belongs to a workload. Returns a warning for each reason why some
/// does not.
pub async fn check_telemetry(bus: &JetStreamBus) -> Vec<CheckResult> {
    let Ok(senders) =
        with_timeout(async { Ok(unattributed::read_published_senders(bus).await?) }).await
    else {
        return Vec::new();
    };
    let mut by_reason: BTreeMap<(&ClusterName, &str), Vec<&UnattributedSender>> = BTreeMap::new();
    for sender in &senders {
        by_reason
            .entry((&sender.cluster, &sender.fix))
            .or_default()
            .push(sender);
    }
    let warning = |((cluster, fix), senders): ((&ClusterName, &str), Vec<&UnattributedSender>)| {
        let signals: u64 = senders.iter().map(|sender| sender.signals).sum();
        let names: Vec<&str> = senders
            .iter()
            .take(SENDERS_PER_CHECK_MAX)
            .map(|sender| sender.sender.as_str())
            .collect();
        let more = if senders.len() > SENDERS_PER_CHECK_MAX {
            format!(" and {} more", senders.len() - SENDERS_PER_CHECK_MAX)
        } else {
            String::new()
        };
        let found = format!(
            "{signals} signals belong to no workload, from {}{more}",
            names.join(", ")
        );
        CheckResult::warning(format!("{cluster}: telemetry"), found, fix)
    };
    by_reason.into_iter().map(warning).collect()
}

/// Warns about each cluster whose published service graph has no source.
pub async fn check_service_graphs(bus: &JetStreamBus) -> Vec<CheckResult> {
    const PREFIX: &str = topics::GRAPH.prefix;
    let values = with_timeout(async { Ok(bus.latest(PREFIX, 0).await?) }).await;
    let warnings = values.into_iter().flatten().filter_map(|value| {
        let graph: GraphSnapshot = serde_json::from_slice(&value.value).ok()?;
        let cluster = value.topic.strip_prefix(PREFIX)?;
        (!graph.has_source()).then(|| {
            CheckResult::warning(
                format!("{cluster}: service graph"),
                "nothing shows the calls between services, so the blast radius is unknown",
                "Send traces, or run `picket flows` (docs/guides/flows.md). Until then, actions that \
                 callers would notice need approval.",
            )
        })
    });
    warnings.collect()
}
