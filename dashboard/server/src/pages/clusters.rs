//! Clusters with their health and coverage, and the graph of their services.

use super::measured::{gap, is_running};
use super::overview::allowed;
use crate::caller::Caller;
use crate::commands::{reason_or, saying, submit};
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::{ClusterFreshness, CommandRequest, CommandResult, Freshness, Tone};
use crate::{in_force, outage, project, words};
use axum::Json;
use axum::extract::Path;
use picket_core::access::{AccessChange, Permission, Target};
use picket_core::coordination::Command;
use picket_core::graph::{CallEdge, EdgeSource};
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::phase::Phase;
use picket_core::policy::Restriction;
use picket_core::telemetry_coverage::ServiceCoverage;
use picket_core::time::format_duration_ms;
use picket_core::topics::{PublishedService, graph_topic};
use picket_dashboard_api::services::{Cluster, Connections, Coverage, Edge, Graph, Node};
use picket_store::sees_service;
use std::collections::{BTreeMap, BTreeSet};

/// An older report of the coverage says nothing about the present.
const COVERAGE_AGE_MAX_MS: i64 = 3 * 60_000;
/// A restart of the observer leaves a shorter gap.
pub const GAP_MIN_MS: i64 = 30_000;

pub fn workloads<'a>(view: &'a View, cluster: &ClusterName) -> Vec<&'a PublishedService> {
    // The list of clusters calls this for each, so it must not read the workloads of the others.
    let first = ServiceId::new(cluster.clone(), "", "");
    let from_first = view
        .inventory
        .workloads
        .range(first..)
        .map(|(_, one)| &**one);
    let own = from_first.take_while(|one| one.service.cluster == *cluster);
    own.filter(|one| sees_service(&view.access, &one.service))
        .collect()
}

/// Returns all calls in a cluster, also those that the caller may not see.
fn calls<'a>(view: &'a View, cluster: &ClusterName) -> &'a [CallEdge] {
    match view.inventory.graphs.get(&graph_topic(cluster)) {
        Some(graph) => &graph.calls,
        None => &[],
    }
}

pub fn coverage_of(view: &View, service: &ServiceId) -> ServiceCoverage {
    let report = view.inventory.coverage.get(&service.cluster);
    let report = report.filter(|report| view.now.since_ms(report.at) < COVERAGE_AGE_MAX_MS);
    report
        .and_then(|report| report.services.get(service))
        .copied()
        .unwrap_or_default()
}

/// Describes services by their present state.
pub struct Nodes<'a> {
    view: &'a View,
    /// The worst open incident of each service.
    incidents: BTreeMap<&'a ServiceId, &'a IncidentRecord>,
}

impl<'a> Nodes<'a> {
    pub fn new(view: &'a View) -> Self {
        let mut incidents = BTreeMap::new();
        for record in view.open_incidents() {
            for service in
                std::iter::once(&record.incident.service).chain(&record.incident.services)
            {
                incidents.entry(service).or_insert(record);
            }
        }
        Self { view, incidents }
    }

    /// Another team's workload has no figures.
    pub fn node(&self, service: &ServiceId) -> Node {
        let is_seen = sees_service(&self.view.access, service);
        let known = self.view.inventory.workloads.get(service);
        let pods = known
            .filter(|_| is_seen)
            .and_then(|one| one.facts.as_ref())
            .map(|facts| (facts.ready, facts.desired));
        let incident = self.incidents.get(service);
        let coverage = if is_seen {
            coverage_of(self.view, service)
        } else {
            ServiceCoverage::default()
        };
        let state = match pods {
            Some((ready, desired)) if ready < desired => format!("{ready} of {desired} pods ready"),
            _ if incident.is_some() => "incident".to_owned(),
            _ if let Some(symptom) = coverage.unusual => {
                format!("unusual: {}", words::symptom_label(symptom))
            }
            _ => String::new(),
        };
        Node {
            id: service.to_string(),
            namespace: service.namespace.clone(),
            name: service.name.clone(),
            pods,
            requests_per_s: coverage.per_s.map(f64::from),
            failed: coverage.failed.map(f64::from),
            p95_ms: coverage.p95_ms.map(f64::from),
            is_measured: coverage.requests || coverage.usage,
            tone: match incident {
                Some(record)
                    if record.incident.outage().is_some()
                        || record.incident.severity.number() <= 2 =>
                {
                    Tone::Bad
                }
                Some(_) => Tone::Asks,
                None => Tone::Quiet,
            },
            state,
            incident: incident.map(|record| record.incident.id.to_string()),
            hops: None,
        }
    }

    /// Returns these services in their order, with the present calls among them and the `recorded`
    /// ones. A call is shown to the teams at its ends.
    pub fn graph<'s>(
        &self,
        cluster: &ClusterName,
        services: &BTreeSet<&ServiceId>,
        recorded: impl Iterator<Item = (&'s ServiceId, &'s ServiceId)>,
    ) -> Graph {
        let index: BTreeMap<&ServiceId, u32> = services.iter().copied().zip(0..).collect();
        let mut edges = BTreeMap::new();
        let is_own = |end: &ServiceId| self.view.access.sees(&Target::service(end));
        let mut add = |from: &ServiceId, to: &ServiceId, call: Option<&CallEdge>| {
            if let (Some(&caller), Some(&callee)) = (index.get(from), index.get(to))
                && (is_own(from) || is_own(to))
            {
                let edge = Edge {
                    caller,
                    callee,
                    ..call.map(describe_call).unwrap_or_default()
                };
                edges.insert((caller, callee), edge);
            }
        };
        for (caller, callee) in recorded {
            add(caller, callee, None);
        }
        for call in calls(self.view, cluster) {
            add(&call.caller, &call.callee, Some(call));
        }
        let published = self.view.inventory.graphs.get(&graph_topic(cluster));
        Graph {
            nodes: services.iter().map(|service| self.node(service)).collect(),
            edges: edges.into_values().collect(),
            calls_unknown: !published.is_some_and(|graph| graph.has_source()),
        }
    }
}

/// Returns an edge without its ends.
fn describe_call(call: &CallEdge) -> Edge {
    let sources = call.sources.keys().map(|source| match source {
        EdgeSource::Spans => "spans",
        EdgeSource::ClientMetrics => "client metrics",
        EdgeSource::ServiceGraphConnector => "service graph connector",
        EdgeSource::Obi => "OBI",
        EdgeSource::Probe => "probe",
        EdgeSource::Other => "other",
    });
    Edge {
        calls: call.count,
        sources: sources.map(str::to_owned).collect(),
        connections: call.connections.as_ref().map(|figures| Connections {
            opened: figures.opened,
            failed: figures.failed,
            rtt_ms: figures.rtt_ms,
            database: figures.database.clone(),
        }),
        ..Edge::default()
    }
}

/// Returns the services of a cluster that the caller sees.
pub fn services_seen<'a>(view: &'a View, cluster: &ClusterName) -> BTreeSet<&'a ServiceId> {
    let mut services: BTreeSet<_> = workloads(view, cluster)
        .into_iter()
        .map(|one| &one.service)
        .collect();
    let graph = view.inventory.graphs.get(&graph_topic(cluster));
    let in_telemetry = graph.into_iter().flat_map(|graph| &graph.services);
    services.extend(in_telemetry.filter(|one| sees_service(&view.access, one)));
    // A host outside the cluster belongs to no team, but only those who call it need to know it.
    if !view.access.sees(&Target::cluster(cluster)) {
        let own = calls(view, cluster)
            .iter()
            .filter(|call| view.access.sees(&Target::service(&call.caller)));
        let called: BTreeSet<_> = own.map(|call| &call.callee).collect();
        services.retain(|one| !one.namespace.is_empty() || called.contains(one));
    }
    services
}

pub async fn services(caller: Caller, Path(name): Path<String>) -> Reply<Graph> {
    let (cluster, view) = (caller.cluster(&name)?, caller.view());
    let services = services_seen(&view, &cluster);
    if services.is_empty() && !view.clusters().contains(&cluster) {
        return Err(Failure::not_found("cluster"));
    }
    Ok(Json(Nodes::new(&view).graph(
        &cluster,
        &services,
        std::iter::empty(),
    )))
}

fn coverage(view: &View, cluster: &ClusterName, workloads: &[&PublishedService]) -> Vec<Coverage> {
    let connected: BTreeSet<_> = calls(view, cluster)
        .iter()
        .flat_map(|call| [&call.caller, &call.callee])
        .collect();
    let count = |title: &str, without: &str, is_covered: &dyn Fn(&ServiceId) -> bool| {
        let services = workloads.iter().map(|one| &one.service);
        let missing: Vec<_> = services.filter(|service| !is_covered(service)).collect();
        let name = |service: &ServiceId| format!("{}/{}", service.namespace, service.name);
        Coverage {
            title: title.to_owned(),
            covered: (workloads.len() - missing.len()) as u32,
            of: workloads.len() as u32,
            without: without.to_owned(),
            missing: missing.into_iter().map(name).collect(),
        }
    };
    vec![
        count(
            "Requests",
            "Slow and failing requests go unnoticed.",
            &|service| coverage_of(view, service).requests,
        ),
        count(
            "Memory and CPU",
            "Leaks and waste go unnoticed.",
            &|service| coverage_of(view, service).usage,
        ),
        count(
            "Calls between services",
            "Causes cannot be traced from one service to another.",
            &|service| connected.contains(service),
        ),
    ]
}

fn describe_health(view: &View, cluster: &Cluster, fresh_within_ms: i64) -> (Tone, String) {
    let ClusterFreshness {
        telemetry_at_ms,
        facts_at_ms,
        unknown,
        ..
    } = cluster.freshness;
    let is_late = |at_ms: i64| view.now.0 - at_ms > fresh_within_ms;
    if !cluster.breaker.is_empty() {
        return (
            Tone::Asks,
            format!("All actions are paused: {}.", cluster.breaker),
        );
    }
    if let Some(part) = cluster.parts.iter().find(|part| part.is_trouble) {
        return (
            Tone::Asks,
            format!("The {} is not working: {}.", part.title, part.missing),
        );
    }
    if unknown || facts_at_ms.is_none_or(is_late) {
        return (
            Tone::Asks,
            "The state of this cluster is not known at present.".to_owned(),
        );
    }
    let ready = format!(
        "{} of {} have all their pods ready.",
        cluster.workloads - cluster.workloads_degraded,
        words::format_count(cluster.workloads as usize, "workload", "workloads")
    );
    let name = ClusterName::from(cluster.name.as_str());
    if let Some(spot) = view.blind_spots.iter().find(|spot| spot.concerns(&name)) {
        return (Tone::Asks, format!("{ready} {}", spot.what));
    }
    match telemetry_at_ms {
        None => (Tone::Quiet, format!("{ready} No telemetry has arrived.")),
        Some(at_ms) if is_late(at_ms) => (Tone::Asks, format!("{ready} Telemetry is late.")),
        Some(_) => (Tone::Quiet, ready),
    }
}

/// Describes the silence of a joined cluster whose last report has this age.
fn describe_gap(age_ms: i64) -> Option<String> {
    (age_ms >= GAP_MIN_MS).then(|| {
        format!(
            "No report has arrived for {}: the link to the hub or the observer is down. Picket \
             starts no action here.",
            format_duration_ms(age_ms)
        )
    })
}

fn describe(
    view: &View,
    name: &ClusterName,
    freshness: &Freshness,
    active: &[Restriction],
    is_from_up: bool,
) -> Cluster {
    let (workloads, target) = (workloads(view, name), Target::cluster(name));
    let degraded = workloads.iter().filter_map(|one| one.facts.as_ref());
    let parts = view.polled.parts.iter();
    let parts = parts.filter(|state| state.part.cluster() == Some(name));
    let parts: Vec<_> = parts.cloned().collect();
    let breaker = view.status().and_then(|status| status.breakers.get(name));
    let (mut grants, mut observes) = (Vec::new(), false);
    for (agent, phase) in view.status().into_iter().flat_map(|status| &status.phases) {
        observes |= phase.state.phase_in(name) == Phase::Observe;
        grants.extend(phase.state.assist_in.get(name).map(|grant| {
            format!(
                "{} has Assist from {}: {}.",
                words::agent_label(agent),
                grant.by,
                grant.why
            )
        }));
    }
    let own = freshness
        .clusters
        .iter()
        .find(|one| one.cluster == name.as_str());
    let senders =
        project::unattributed_senders(&view.polled).filter(|one| one.cluster == name.as_str());
    let incidents = view.open_incidents().into_iter();
    let may = |permission| view.access.may(permission, &target);
    let is_stopped = view.status().is_some_and(|status| status.stop.set);
    let graph = view.inventory.graphs.get(&graph_topic(name));
    let mut cluster = Cluster {
        name: name.to_string(),
        freshness: own.cloned().unwrap_or_default(),
        parts: outage::to_component_views(&parts),
        nodes: graph
            .and_then(|graph| graph.nodes)
            .filter(|_| view.access.sees(&target)),
        workloads: workloads.len() as u32,
        workloads_degraded: degraded.filter(|facts| facts.ready < facts.desired).count() as u32,
        workloads_measured: workloads
            .iter()
            .filter_map(|one| coverage_of(view, &one.service).per_s)
            .count() as u32,
        incidents_open: incidents
            .filter(|one| one.incident.service.cluster == *name)
            .count() as u32,
        coverage: coverage(view, name, &workloads),
        unattributed: senders.cloned().collect(),
        breaker: breaker
            .map(|breaker| breaker.why.clone())
            .unwrap_or_default(),
        restrictions: in_force::count(active.iter().filter(|one| in_force::reaches(one, name))),
        assist_grant: grants.join(" "),
        can: allowed([
            (
                "grant-assist",
                observes && !is_stopped && may(Permission::Promote),
            ),
            (
                "revoke-assist",
                !grants.is_empty() && may(Permission::Demote),
            ),
            (
                "reset-breaker",
                breaker.is_some() && may(Permission::Resume),
            ),
        ]),
        ..Cluster::default()
    };
    (cluster.tone, cluster.sentence) = describe_health(view, &cluster, freshness.fresh_within_ms);
    let fleet = view.status().map(|status| &status.fleet);
    // Without the coordinator, the age of the last report is unknown.
    let is_joined =
        !view.polled.coordinator.is_old && fleet.is_some_and(|fleet| fleet.keys_of(name).is_some());
    let age_ms = view.status().and_then(|status| status.silence_ms(name));
    if let Some(gap) = age_ms.and_then(describe_gap).filter(|_| is_joined) {
        (cluster.tone, cluster.sentence) = (Tone::Asks, gap);
    }
    let member = fleet.and_then(|fleet| fleet.members.get(name));
    let is_read_only = view.status().map(|status| status.is_read_only(name));
    cluster.may_write = is_read_only.map(|is_read_only| !is_read_only);
    if let Some(status) = view.status() {
        for agent in status.phases.keys() {
            let phase = in_force::phase_in(status, active, *agent, name);
            let title = words::agent_label(agent).to_owned();
            cluster.modes.push((title, phase.to_string()));
        }
    }
    let mut versions = parts.iter().map(|one| &one.version);
    cluster.version = versions
        .find(|one| !one.is_empty())
        .cloned()
        .unwrap_or_default();
    (cluster.is_connected, cluster.connection) =
        match age_ms.filter(|_| !view.polled.coordinator.is_old) {
            Some(..GAP_MIN_MS) => (true, "connected".to_owned()),
            Some(age_ms) => (false, format!("silent for {}", format_duration_ms(age_ms))),
            None => (false, "unknown".to_owned()),
        };
    for totals in view.inventory.finding_totals.iter() {
        if totals.target.cluster.as_ref() == Some(name) && view.access.sees(&totals.target) {
            cluster.monthly_saving_usd += totals.monthly_saving_usd;
            cluster.risks_high += totals.risks_high;
        }
    }
    cluster.savings = super::savings::found_in(view, name);
    let is_checked = |kind| gap(view, name, "", kind).is_none();
    cluster.is_saving_measured = cluster.is_connected
        && is_running(view, AgentKind::FinOps)
        && (!cluster.savings.is_empty() || is_checked(AgentKind::FinOps));
    cluster.are_risks_measured = cluster.is_connected
        && (cluster.risks_high > 0
            || (is_checked(AgentKind::Sre) && is_checked(AgentKind::SecOps)));
    if member.is_some_and(|one| one.stage == picket_core::fleet::JoinStage::Invited) {
        "waiting to join".clone_into(&mut cluster.connection);
        "Waiting to join. If that takes minutes, read the log of the Job for the keys in that cluster.".clone_into(&mut cluster.sentence);
    } else if is_read_only == Some(true) {
        let advice = if is_from_up {
            "`picket up` never writes. To allow repairs, install Picket with Helm"
        } else {
            picket_core::cluster_status::ALLOW_REPAIRS
        };
        cluster.sentence +=
            &format!(" This cluster is read-only, so Picket only observes. {advice}.");
    } else if let Some(cap) = fleet.and_then(|fleet| fleet.caps.get(name)) {
        let sentence = format!(
            " Earned phases are capped at {} here: {}.",
            cap.at_most, cap.why
        );
        cluster.sentence.push_str(&sentence);
    }
    cluster
}

pub async fn list(caller: Caller) -> Reply<Vec<Cluster>> {
    let view = caller.view();
    let freshness = project::build_freshness(&view.polled, &caller.server.settings);
    let (names, active) = (view.clusters().into_iter(), in_force::active(&view, ""));
    Ok(Json(
        names
            .map(|name| describe(&view, name, &freshness, &active, caller.server.is_from_up))
            .collect(),
    ))
}

fn require(caller: &Caller, name: &str, permission: Permission) -> Result<ClusterName, Failure> {
    let cluster = caller.cluster(name)?;
    caller.require(permission, &Target::cluster(&cluster))?;
    Ok(cluster)
}

pub async fn grant_assist(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let (cluster, view) = (require(&caller, &name, Permission::Promote)?, caller.view());
    let result = if view
        .status()
        .is_some_and(|status| status.is_read_only(&cluster))
    {
        "Assist is granted, but this cluster is read-only, so the agents stay in Observe."
    } else {
        "Assist is granted."
    };
    let change = AccessChange::GrantAssist {
        cluster,
        agent: None,
        stop_epoch: act.stop_epoch,
        why: reason_or(&act.why, "granted on the dashboard"),
    };
    let reply = submit(&caller, "grant-assist", &act.request_id, change.into()).await;
    reply.map(saying(result))
}

pub async fn revoke_assist(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let change = AccessChange::RevokeAssist {
        cluster: require(&caller, &name, Permission::Demote)?,
        agent: None,
    };
    submit(&caller, "revoke-assist", &act.request_id, change.into()).await
}

pub async fn reset_breaker(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    let command = Command::ResetBreaker {
        cluster: require(&caller, &name, Permission::Resume)?,
        why: reason_or(&act.why, "reset on the dashboard"),
    };
    submit(&caller, "reset-breaker", &act.request_id, command).await
}
