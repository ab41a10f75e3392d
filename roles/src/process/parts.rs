//! Publishes this component's health reports and receives those of the other components.

use crate::hub::link::ClusterBus;
use crate::setup::side_files;
use crate::setup::wiring::Wiring;
use picket_adapters::clock::{ClockJumps, wall_clock};
use picket_adapters::work_report::{BusProgressReporter, record_last_success};
use picket_coordinator_client::CoordinatorClient;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::{Config, SeparableRole};
use picket_core::coordination::CoordinatorStatus;
use picket_core::ids::Principal;
use picket_core::parts::{
    ComponentHealthProvider, HealthTracker, Part, PartHealth, PartReport, PartState,
    merged_blind_spots,
};
use picket_core::ports::{Bus, Coordinator as _, PortError, PortResult};
use picket_nats::JetStreamBus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Real time between two reads of the components' health reports.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for one call to the bus or the coordinator.
const CALL_DEADLINE: Duration = Duration::from_secs(4);
/// Joined clusters name the kinds of their blind spots, so the number of series needs a limit.
const BLIND_SPOT_KINDS_PER_CLUSTER_MAX: usize = 128;

/// The number of blind spots by cluster and kind.
type BlindSpotCounts = BTreeMap<String, BTreeMap<String, u32>>;

/// Returns the components that should run. A cluster without a token for its observer or actuator
/// has no such component.
#[must_use]
pub fn expected_components(config: &Config) -> BTreeSet<Part> {
    let mesh = &config.mesh;
    let mut parts = BTreeSet::from([Part::Gateway, Part::Dashboard]);
    parts.extend(mesh.agents.iter().map(|kind| Part::Agent { kind: *kind }));
    parts.extend(
        mesh.coordinators
            .keys()
            .map(|id| Part::Coordinator { id: *id }),
    );
    for cluster in &mesh.clusters {
        let name = || cluster.name.as_str().into();
        parts.extend(
            (cluster.has_kubeconfig() || !cluster.read_token_file.is_empty())
                .then(|| Part::Observer { cluster: name() }),
        );
        parts.extend(
            (!cluster.write_token_file.is_empty()).then(|| Part::Actuator { cluster: name() }),
        );
    }
    let chatops = &config.orchestration.chatops;
    let is_named = !chatops.channels_file.is_empty() || !chatops.slack_webhook.is_empty();
    // The chat settings file exists only on the notifier's machine, and it may disable all
    // channels.
    if side_files::read_chat_settings(config).map_or(is_named, |settings| !settings.is_off()) {
        parts.insert(Part::Chat);
    }
    if config.runs_separately(SeparableRole::Recorder) {
        parts.insert(Part::Recorder);
    }
    if !config.hub.address.is_empty() {
        parts.insert(Part::Hub);
    }
    parts
}

/// Returns a reporter for the component `part`. It uses the given connection to the bus. Without
/// one, it connects by itself, and the component's work does not wait for that.
#[must_use]
pub fn health_reporter(
    wiring: &Wiring,
    part: Part,
    bus: Option<JetStreamBus>,
) -> BusProgressReporter {
    if let Some(bus) = bus {
        return report_on(part, bus);
    }
    let role = match &part {
        Part::Actuator { cluster } => Principal::Actuator(cluster.clone()),
        _ => Principal::Gateway,
    };
    let shared = Arc::new((wiring.clone(), role));
    BusProgressReporter::start(part, process_instance_id(), move || {
        let shared = shared.clone();
        async move {
            let connected = ClusterBus::connect(&shared.0, &shared.1).await;
            connected.map_err(|error| PortError::Unavailable {
                what: "the bus".to_owned(),
                why: format!("{error:#}"),
            })
        }
    })
}

/// Returns a reporter for the component `part` that uses this bus.
#[must_use]
pub fn report_on<B: Bus + Clone + 'static>(part: Part, bus: B) -> BusProgressReporter {
    BusProgressReporter::start(part, process_instance_id(), move || {
        std::future::ready(Ok(bus.clone()))
    })
}

/// Returns `host:pid`.
fn process_instance_id() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("{}:{}", host.trim(), std::process::id())
}

/// Receives the reports of all components, until the returned view is dropped. Timestamps in the
/// view use the mesh's clock, which a demo may speed up.
#[must_use]
pub fn watch_health_reports(
    wiring: &Wiring,
    bus: JetStreamBus,
    coordinator: CoordinatorClient,
) -> ComponentHealthProvider {
    let clock = wiring.clock;
    let mut roll = HealthTracker::new(expected_components(&wiring.config), wall_clock());
    let (sender, receiver) = watch::channel(Vec::new());
    let (config, mut known) = (wiring.config.clone(), None);
    tokio::spawn(async move {
        let (mut counts, mut jumps) = (BlindSpotCounts::new(), ClockJumps::from_now());
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !sender.is_closed() {
            ticks.tick().await;
            let (reports, members, status) = tokio::join!(
                with_timeout(bus.latest(PartReport::TOPIC_PREFIX, roll.revision())),
                with_timeout(coordinator.members()),
                with_timeout(coordinator.status())
            );
            let now = wall_clock();
            roll.follow_clock_jump(jumps.take().unwrap_or(0));
            roll.record_bus_poll(reports.ok().as_deref(), now);
            if let Ok(members) = members {
                roll.record_members(&members, now);
            }
            if let Ok(status) = status {
                roll.record_fleet(&status);
                known = Some(status);
            }
            let states = without_removed_clusters(roll.states(now), &config, known.as_ref());
            states.iter().for_each(update_health_metrics);
            count_blind_spots(&mut counts, merged_blind_spots(&states));
            update_blind_spot_metric(&counts);
            sender.send_replace(
                states
                    .into_iter()
                    .map(|state| state.convert_times(|at| clock.event_time_at(at)))
                    .collect(),
            );
        }
    });
    Arc::new(move || receiver.borrow().clone())
}

/// Reads the blind spots of all running components, with the notices.
///
/// # Errors
/// Returns an error if the bus does not answer.
pub async fn read_blind_spots(bus: &JetStreamBus) -> PortResult<Vec<BlindSpot>> {
    let reports = with_timeout(bus.latest(PartReport::TOPIC_PREFIX, 0)).await?;
    let now = wall_clock();
    let mut roll = HealthTracker::new(BTreeSet::new(), now);
    roll.record_bus_poll(Some(&reports), now);
    Ok(merged_blind_spots(&roll.states(now)))
}

/// A kind that has ended stays at 0, because a gauge keeps its last value.
fn count_blind_spots(counts: &mut BlindSpotCounts, spots: Vec<BlindSpot>) {
    for count in counts.values_mut().flat_map(BTreeMap::values_mut) {
        *count = 0;
    }
    for spot in spots.into_iter().filter(|spot| !spot.is_notice) {
        let kinds = counts
            .entry(spot.cluster.unwrap_or_default().0)
            .or_default();
        let fits = kinds.len() < BLIND_SPOT_KINDS_PER_CLUSTER_MAX || kinds.contains_key(&spot.kind);
        let kind = if fits { spot.kind } else { "more".to_owned() };
        *kinds.entry(kind).or_default() += 1;
    }
}

fn update_blind_spot_metric(counts: &BlindSpotCounts) {
    for (cluster, kinds) in counts {
        for (kind, count) in kinds {
            let labels = [("cluster", cluster.clone()), ("kind", kind.clone())];
            metrics::gauge!("picket_blind_spots", &labels).set(f64::from(*count));
        }
    }
}

/// The last reports of a removed cluster stay on the bus, where they would count as silent parts.
#[must_use]
pub fn without_removed_clusters(
    mut states: Vec<PartState>,
    config: &Config,
    status: Option<&CoordinatorStatus>,
) -> Vec<PartState> {
    let is_removed = |state: &PartState| {
        let (cluster, status) = (state.part.cluster()?, status?);
        let mut configured = config.mesh.clusters.iter();
        let is_known = configured.any(|one| one.name == cluster.as_str())
            || status.facts_age_ms.contains_key(cluster)
            || status.fleet.keys_of(cluster).is_some();
        Some(!is_known && state.standing == PartHealth::Silent)
    };
    states.retain(|state| is_removed(state) != Some(true));
    states
}

/// Updates the metrics of a component. While its health is unknown, the last value stays.
fn update_health_metrics(state: &PartState) {
    if let Some(at) = state.succeeded_at {
        record_last_success(&state.part, at);
    }
    if state.standing != PartHealth::Unknown {
        let working = if state.standing.is_unhealthy() {
            0.0
        } else {
            1.0
        };
        metrics::gauge!("picket_part_working", "part" => state.part.to_string()).set(working);
    }
}

async fn with_timeout<T>(call: impl Future<Output = PortResult<T>>) -> PortResult<T> {
    tokio::time::timeout(CALL_DEADLINE, call)
        .await
        .unwrap_or_else(|_| {
            Err(PortError::Timeout {
                what: "the component health query".into(),
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::config::Cluster;
    use picket_core::ids::AgentKind;

    #[test]
    fn expects_configured_components() {
        let mut config = Config::default();
        config.mesh.agents = vec![AgentKind::Sre];
        config.mesh.coordinators = [(7, "c:7000".to_owned())].into();
        let watched = Cluster {
            name: "east".into(),
            read_token_file: "/t".into(),
            ..Cluster::default()
        };
        config.mesh.clusters = vec![
            watched.clone(),
            Cluster {
                name: "west".into(),
                write_token_file: "/t".into(),
                ..watched
            },
        ];
        let names: Vec<_> = expected_components(&config)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            names,
            [
                "gateway",
                "observer-east",
                "observer-west",
                "agent-sre",
                "coordinator-7",
                "actuator-west",
                "dashboard"
            ]
        );
        config.orchestration.chatops.channels_file = "/on/another/machine.yaml".into();
        assert!(expected_components(&config).contains(&Part::Chat));
        config.mesh.separate_roles = vec![SeparableRole::Recorder];
        assert!(expected_components(&config).contains(&Part::Recorder));
        assert_eq!(
            expected_components(&Config::default())
                .iter()
                .filter(|part| matches!(part, Part::Agent { .. }))
                .count(),
            3
        );
    }

    #[test]
    fn count_of_blind_spots_returns_to_zero_and_ignores_notices() {
        let mut counts = BlindSpotCounts::new();
        let mut spot = BlindSpot::new("limit", "", "").in_cluster(&"east".into());
        count_blind_spots(&mut counts, vec![spot.clone()]);
        assert_eq!(counts["east"]["limit"], 1);
        spot.is_notice = true;
        count_blind_spots(&mut counts, vec![spot]);
        assert_eq!(counts["east"]["limit"], 0);
    }
}
