//! What a new installation still needs. One cluster is enough for a step, because a fleet may keep
//! others read-only on purpose. A step whose state is unknown is left out.

use super::clusters::{coverage_of, workloads};
use super::measured::{clusters_of_caller, is_running};
use crate::ServerState;
use crate::own_objects::is_picket;
use crate::view::View;
use picket_core::access::{Permission, Target};
use picket_core::cluster_status::ALLOW_REPAIRS;
use picket_core::coordination::CoordinatorStatus;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::phase::Phase;
use picket_core::words::Undelivered;
use picket_dashboard_api::status::{SetupKind, SetupStep};

/// Where the configuration sends pages.
#[derive(Copy, Clone, Debug, Default)]
pub struct Receivers {
    pub has_page_url: bool,
    /// True if the notifier has a channel that reaches people.
    pub has_channel: bool,
    pub has_heartbeat_url: bool,
}

impl Receivers {
    /// Returns what keeps every page from reaching a person.
    #[must_use]
    pub fn obstacle(self, parts: &[PartState]) -> Option<Undelivered> {
        let fails = |state: &PartState| state.part == Part::Chat && state.standing.is_unhealthy();
        if self.has_page_url {
            None
        } else if self.has_channel {
            parts
                .iter()
                .any(fails)
                .then_some(Undelivered::NotifierFails)
        } else {
            Some(Undelivered::NoReceiver)
        }
    }
}

fn done(kind: SetupKind) -> SetupStep {
    SetupStep {
        kind,
        is_done: true,
        ..SetupStep::default()
    }
}

fn open(kind: SetupKind, cluster: Option<&ClusterName>, what: &str, next: &str) -> SetupStep {
    SetupStep {
        kind,
        is_done: false,
        cluster: cluster.map(ToString::to_string),
        what: what.to_owned(),
        next: next.to_owned(),
        guide: match kind {
            SetupKind::Metrics => "/manual/telemetry",
            SetupKind::Receiver => "/manual/chatops",
            SetupKind::Heartbeat => "/manual/monitoring",
            SetupKind::Writes | SetupKind::Assist => "",
        }
        .to_owned(),
    }
}

fn health_of(view: &View, part: &Part) -> Option<PartHealth> {
    let state = view.polled.parts.iter().find(|one| one.part == *part);
    state.map(|one| one.standing)
}

fn metrics(view: &View, clusters: &[&ClusterName], is_from_up: bool) -> Option<SetupStep> {
    // This agent reports which workloads have metrics.
    if !is_running(view, AgentKind::Sre) {
        return None;
    }
    let (mut has_workloads, mut requests, mut usage) = (false, false, false);
    let all = clusters.iter().flat_map(|name| workloads(view, name));
    for workload in all.filter(|one| !is_picket(one)) {
        let coverage = coverage_of(view, &workload.service);
        has_workloads = true;
        requests |= coverage.requests;
        usage |= coverage.usage;
    }
    let (connect, deploy) = if is_from_up {
        (
            "Run `picket up --prometheus URL`, or send OpenTelemetry.",
            "Deploy one, or check the option `--namespace` of `picket up`.",
        )
    } else {
        (
            "Name your Prometheus in the Helm value `cluster.prometheusUrl`, or send OpenTelemetry.",
            "Deploy one, or check the Helm value `cluster.namespaces`.",
        )
    };
    let (what, next) = match (requests, usage) {
        (true, true) => return Some(done(SetupKind::Metrics)),
        _ if !has_workloads => ("Picket sees none of your workloads yet.", deploy),
        (false, false) => (
            "No metrics of your workloads arrive, so Picket misses errors, latency and waste.",
            connect,
        ),
        (true, false) => (
            "Memory and CPU are not measured, so Picket misses leaks and waste.",
            connect,
        ),
        (false, true) => (
            "Requests are not measured, so Picket misses errors and latency.",
            "Export request metrics or spans from your services.",
        ),
    };
    Some(open(
        SetupKind::Metrics,
        clusters.first().copied(),
        what,
        next,
    ))
}

fn receiver(view: &View, receivers: Receivers, is_from_up: bool) -> Option<SetupStep> {
    let add = if is_from_up {
        "Write Slack, Teams or PagerDuty into a channels file, and name it as \
         `orchestration.chatops.channels_file` in `~/.local/share/picket/up/CLUSTER/picket.yaml`. \
         Then run `picket up` again."
    } else {
        "Add Slack, Teams or PagerDuty to the channels file, which is the Helm value \
         `notifier.channels`."
    };
    let (what, next) = match health_of(view, &Part::Chat) {
        _ if receivers.has_page_url => return Some(done(SetupKind::Receiver)),
        _ if !receivers.has_channel => ("Picket tells nobody about incidents or approvals.", add),
        Some(PartHealth::Working) => return Some(done(SetupKind::Receiver)),
        None | Some(PartHealth::Unknown) => return None,
        Some(_) => (
            "A receiver is configured, but the notifier is not working.",
            "Read the notifier's log, or run `picket doctor`.",
        ),
    };
    Some(open(SetupKind::Receiver, None, what, next))
}

fn heartbeat(receivers: Receivers) -> SetupStep {
    if receivers.has_heartbeat_url {
        return done(SetupKind::Heartbeat);
    }
    let next = "Put the address of a dead man's switch in the Helm value `heartbeatUrl`, or in \
                `mesh.heartbeat_url`.";
    let what = "Nobody is told if Picket itself stops.";
    open(SetupKind::Heartbeat, None, what, next)
}

fn writes(view: &View, status: &CoordinatorStatus, cluster: &ClusterName) -> Option<SetupStep> {
    let actuator = Part::Actuator {
        cluster: cluster.clone(),
    };
    let (what, next) = if health_of(view, &actuator).is_some_and(PartHealth::is_unhealthy) {
        (
            format!("The actuator of {cluster} is not working, so Picket cannot repair anything."),
            "Read the actuator's log, or run `picket doctor`.",
        )
    } else if status.is_read_only(cluster) {
        (
            format!("The cluster {cluster} is read-only."),
            ALLOW_REPAIRS,
        )
    } else {
        let is_known = status.actuator_epochs.contains_key(cluster);
        return is_known.then(|| done(SetupKind::Writes));
    };
    Some(open(SetupKind::Writes, Some(cluster), &what, next))
}

fn assist(status: &CoordinatorStatus, cluster: &ClusterName) -> Option<SetupStep> {
    // After STOP, the overview offers to restore the grants instead.
    if status.stop.set || status.stop.can_restore() || status.phases.is_empty() {
        return None;
    }
    let (cap, mut agents) = (status.fleet.cap_of(cluster), status.phases.values());
    if agents.any(|agent| agent.state.phase_under_cap(cluster, cap) >= Phase::Assist) {
        return Some(done(SetupKind::Assist));
    }
    let what = format!("The agents only observe in {cluster}, so they offer no repair.");
    let next = "Once Picket may write, grant Assist on the cluster's page. A person then approves every repair.";
    Some(open(SetupKind::Assist, Some(cluster), &what, next))
}

/// Returns a step that is done, or else the first.
fn furthest(steps: impl Iterator<Item = SetupStep>) -> Option<SetupStep> {
    steps.min_by_key(|step| !step.is_done)
}

/// Returns the steps for the selected cluster, or for all if that is empty. Returns none if all are
/// done, or during an outage of Picket, which the top bar reports.
pub fn steps(view: &View, selected: &str, server: &ServerState) -> Vec<SetupStep> {
    let mut clusters = clusters_of_caller(view, selected);
    let is_current =
        view.inventory.is_loaded && !view.polled.bus.is_old && !view.polled.coordinator.is_old;
    let Some(status) = view.status().filter(|_| is_current && !clusters.is_empty()) else {
        return Vec::new();
    };
    let mut steps = Vec::from_iter(metrics(view, &clusters, server.is_from_up));
    steps.extend(receiver(view, server.receivers, server.is_from_up));
    // `picket up` only observes, and its user stops it at will.
    if !server.is_from_up {
        steps.push(heartbeat(server.receivers));
        steps.extend(furthest(
            clusters
                .iter()
                .filter_map(|name| writes(view, status, name)),
        ));
        // Assist in one cluster and an actuator in another repair nothing.
        let has_actuator = |name: &&ClusterName| {
            status
                .actuator_epochs
                .get(*name)
                .is_some_and(|epoch| *epoch > 0)
        };
        if clusters.iter().any(has_actuator) {
            clusters.retain(has_actuator);
        }
        steps.extend(furthest(
            clusters.iter().filter_map(|name| assist(status, name)),
        ));
    }
    if steps.iter().all(|step| step.is_done) {
        return Vec::new();
    }
    // A team can send its own metrics, but the other steps need an admin.
    for step in steps
        .iter_mut()
        .filter(|step| !step.is_done && step.kind != SetupKind::Metrics)
    {
        let cluster = step.cluster.as_deref().map(ClusterName::from);
        let target = cluster.as_ref().map_or_else(Target::mesh, Target::cluster);
        if !view.access.may(Permission::Promote, &target) {
            "Ask an admin of Picket to set this up.".clone_into(&mut step.next);
        }
    }
    steps
}
