//! The table of the bus's topics. The hub derives from it what a joined cluster may read and write:
//! an observer gets the topics of its cluster that list it as a writer or a reader.

use crate::action_query::{ActionAnswer, ActionQuery};
use crate::facts::{ClusterFacts, ServiceFacts};
use crate::finding_record::{CheckCoverage, FindingAcceptance, FindingRecord};
use crate::graph::GraphSnapshot;
use crate::ids::{ClusterName, ServiceId};
use crate::incident_record::{DetectionLag, Freshness, IncidentRecord};
use crate::investigation::PublishedInvestigation;
use crate::log_patterns::NewLogPatterns;
use crate::lookup::{Lookup, LookupAnswer};
use crate::outcome::Adjudication;
use crate::pages::{PageDelivery, ProblemPage, Told};
use crate::parts::PartReport;
use crate::pod_inspection::PodEvidence;
use crate::ports::{PortError, PortResult, Readings};
use crate::post_mortem::PostMortem;
use crate::requests::RequestRecord;
use crate::telemetry_coverage::TelemetryCoverage;
use crate::time::Timestamp;
use crate::topic::{Key, Role, Topic, Unbound};
use crate::usage_history::WorkloadHistory;
use crate::workload_names::WorkloadNames;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

macro_rules! topics {
    ($($(#[$doc:meta])* $name:ident: $value:ty = $prefix:literal $key:ident,
        $($writer:ident)+ => $($reader:ident)+;)+) => {
        $($(#[$doc])* pub const $name: Topic<$value> = Topic {
            prefix: $prefix,
            key: Key::$key,
            writers: &[$(Role::$writer),+],
            readers: &[$(Role::$reader),+],
            value: std::marker::PhantomData,
        };)+
        /// Every declaration, without its type.
        pub const ALL: &[Topic<Unbound>] = &[$($name.cast()),+];
    };
}

// NAME: value = prefix and what follows it, writers => readers
topics! {
    /// A namespace's recent events, logs or changes: `picket_inventory::activity::Activity`.
    ACTIVITY: Unbound = "activity." InCluster, Observer => Agent Dashboard;
    EVIDENCE: PodEvidence = "evidence." InCluster, Observer => Recorder;
    FACTS: PublishedFacts = "facts." Cluster, Observer => Agent Dashboard CommandLine;
    /// When the observer first scanned the cluster for problems.
    FIRST_SCAN: Timestamp = "first-look." Cluster, Observer => Observer;
    FRESHNESS: Freshness = "freshness." Cluster, Observer => Dashboard;
    GRAPH: GraphSnapshot = "graph." Cluster, Observer => Agent Dashboard CommandLine;
    /// The index and the shards of `picket_inventory::published`.
    INVENTORY: Unbound = "inventory." InCluster, Observer => Agent Dashboard;
    LOGS: PublishedLogs = "logs." InCluster, Observer => Agent;
    /// By [`Lookup::slot`], as its answer is.
    LOOKUP: Lookup = "log-query." InCluster, Agent Dashboard => Observer;
    LOOKUP_ANSWER: LookupAnswer = "log-answer." InCluster, Observer => Agent Dashboard;
    /// Its loss tells the observer that the bus has lost all its values.
    MARKER: Unbound = "marker." Cluster, Observer => Observer;
    /// A workload that no longer exists has no pods and no aliases.
    NAMES: WorkloadNames = "names." InCluster, Observer => Agent CommandLine;
    /// The agents end the pages of a cluster that was removed.
    PAGE: ProblemPage = "page." InCluster, Observer Agent => Agent Notifier;
    /// The time at which the poller of Prometheus resumes after a restart.
    PROMETHEUS: Unbound = "prometheus." Cluster, Observer => Observer;
    SERVICE: PublishedService = "service." InCluster, Observer => Agent Dashboard CommandLine;
    USAGE: WorkloadHistory = "usage." InCluster, Observer => Agent;
    /// What was usual for a service: `picket_detection::PublishedWeek`.
    WEEK: Unbound = "week." InCluster, Observer => Agent Observer;
    /// When the week of each namespace was read from Prometheus.
    WEEK_READ: Unbound = "week-read." Cluster, Observer => Observer;
    STOP: StopReport = "stop." InCluster, Actuator => CommandLine;

    /// A level that a user has accepted as normal: `picket_detection::Acceptance`.
    ACCEPTED: Unbound = "accepted." InCluster, CommandLine => Agent Observer;
    /// A kind of object that the agents need: `picket_inventory::published::KindRequest`.
    WANTED: Unbound = "wanted." InCluster, Agent => Observer;

    INCIDENT: IncidentRecord = "incident." Other, Agent Observer => Any;
    /// An agent's page about an incident. It ends with the incident.
    INCIDENT_PAGE: ProblemPage = "incident-page." Other, Agent => Agent Notifier;
    /// Marks a notice to `mesh.page_url` as sent.
    PAGED: Unbound = "paged." Other, Agent => Agent Notifier;
    /// What `mesh.page_url` has heard of a page. The hub sends the pages of a joined cluster, so its
    /// observer has no access.
    TOLD: Told = "told." InCluster, Agent Notifier => Agent Notifier;
    /// By the sender and the time. The observer of the hub's own cluster writes it too.
    DELIVERY: PageDelivery = "delivery." Other, Agent Notifier => Recorder;
    ACTION_QUERY: ActionQuery = "action-query." InCluster, Agent CommandLine Dashboard => Agent;
    ACTION_ANSWER: ActionAnswer = "action-answer." InCluster, Agent => Agent CommandLine Dashboard;
    /// By the incident.
    INVESTIGATION: PublishedInvestigation = "investigation." Other,
        Agent => Agent Recorder Dashboard Notifier CommandLine;
    POST_MORTEM: PostMortem = "post_mortem." Other, Agent => Agent;
    /// A user's review of the diagnosis of an incident.
    GRADE: Adjudication = "grade." Other, CommandLine Dashboard => Recorder Dashboard CommandLine;
    FINDING: Vec<FindingRecord> = "finding." InCluster, Agent => Any;
    FINDING_ACCEPTED: FindingAcceptance = "finding-accepted." InCluster,
        CommandLine Dashboard => Agent;
    FINDING_COVERAGE: CheckCoverage = "finding-coverage." InCluster, Agent => Dashboard CommandLine;
    REQUESTS: RequestRecord = "requests." InCluster, Agent => Agent;
    DETECTION_LAG: DetectionLag = "detection-lag." Cluster, Agent => Dashboard;
    TELEMETRY_COVERAGE: TelemetryCoverage = "telemetry-coverage." Cluster,
        Agent => Dashboard CommandLine;
    /// The senders of telemetry that belongs to no workload.
    UNATTRIBUTED: Unbound = "unattributed." Cluster, Agent => Dashboard CommandLine;
    /// The loss of `agents.marker` tells the agents that the bus has lost all its values. Under
    /// `agents.replicas.`, each replica says which clusters it watches.
    AGENTS: Unbound = "agents." Other, Agent => Agent;
    /// `model-spend.all` holds what all processes have spent on models.
    MODEL_SPEND: Unbound = "model-spend." Other, Any => Any;

    /// A silence that is proposed for an incident: `SilenceProposal` in `picket_chatops`.
    SILENCE: Unbound = "silence." Other, Notifier => CommandLine;
    /// A user's signed confirmation of it: `SilenceRequest` in `picket_chatops`.
    SILENCE_CONFIRMED: Unbound = "silence-confirmed." Other, CommandLine => Notifier;
    /// The `records` and the `address` of the notifier on duty.
    NOTIFIER: Unbound = "notifier." Other, Notifier => Notifier;
    PART: PartReport = "part." Other, Any => Any;
}

#[must_use]
pub fn graph_topic(cluster: &ClusterName) -> String {
    GRAPH.of(cluster).name
}

#[must_use]
pub fn facts_topic(cluster: &ClusterName) -> String {
    FACTS.of(cluster).name
}

#[must_use]
pub fn service_topic(service: &ServiceId) -> String {
    SERVICE.of_service(service).name
}

#[must_use]
pub fn workload_names_topic_prefix(cluster: &ClusterName) -> String {
    NAMES.of(cluster).name
}

/// Returns the topic for the last STOP that a cluster confirmed; value: [`StopReport`].
#[must_use]
pub fn stop_report_topic(cluster: &ClusterName) -> String {
    STOP.of(cluster).name + "report"
}

/// What an actuator found when it blocked older writes in its cluster after a STOP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopReport {
    pub stop_epoch: u64,
    /// Namespaces in which the actuator set no fencing token, because it may not write there.
    pub read_only_namespaces: Vec<String>,
    /// Why a running action cannot be blocked yet, such as a branch whose server is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

/// The cluster snapshot that the observer publishes for the agents each time it reads the cluster.
/// The coordinator receives its copy separately.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PublishedFacts {
    /// The cluster snapshot. Services that are published on separate topics are left out.
    pub facts: ClusterFacts,
    /// Always empty. Agents of the previous release require the field.
    pub readings: BTreeMap<ServiceId, Readings>,
    /// Always true. Without it, agents of the previous release forget the services that they know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub services_apart: bool,
    /// See [`crate::ports::ClusterReader::deleted_namespaces`]. Their services count as gone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub deleted_namespaces: BTreeSet<String>,
}

/// The state of one service, which the observer publishes for the agents when it has changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PublishedService {
    pub service: ServiceId,
    /// The observed state of the service; `None` if it no longer exists.
    pub facts: Option<ServiceFacts>,
    /// The service's resource settings and measurements from the cluster's API.
    pub readings: Readings,
}

/// What is new in a workload's logs. The observer renews it while there is harm nearby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedLogs {
    pub service: ServiceId,
    pub logs: NewLogPatterns,
}

/// Checks that a topic consists of tokens of letters, digits, `-` and `_`, joined by dots.
///
/// # Errors
/// Returns `Refused` if the topic is invalid.
pub fn validate(topic: &str) -> PortResult<()> {
    let token = |token: &str| {
        !token.is_empty()
            && token
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    };
    if topic.len() <= 255 && topic.split('.').all(token) {
        return Ok(());
    }
    let why = "a topic must consist of dot-separated tokens of letters, digits, - and _, and have \
               at most 255 bytes"
        .to_owned();
    Err(PortError::refused(format!("topic `{topic}`"), why))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Processes of different releases share a bus, so these names cannot change.
    #[test]
    fn names_stay_the_same() {
        let cluster = ClusterName::from("a.b");
        let names = ALL.iter().map(|topic| match topic.key {
            Key::Other => topic.all().name,
            _ => topic.of(&cluster).name,
        });
        assert_eq!(
            Vec::from_iter(names).join(" "),
            "activity.a_b. evidence.a_b. facts.a_b first-look.a_b freshness.a_b graph.a_b \
             inventory.a_b. logs.a_b. log-query.a_b. log-answer.a_b. \
             marker.a_b names.a_b. page.a_b. prometheus.a_b service.a_b. usage.a_b. \
             week.a_b. week-read.a_b \
             stop.a_b. accepted.a_b. wanted.a_b. incident. incident-page. paged. \
             told.a_b. delivery. action-query.a_b. action-answer.a_b. investigation. \
             post_mortem. grade. finding.a_b. finding-accepted.a_b. finding-coverage.a_b. \
             requests.a_b. detection-lag.a_b telemetry-coverage.a_b unattributed.a_b agents. \
             model-spend. silence. silence-confirmed. notifier. part."
        );
        assert_eq!(stop_report_topic(&cluster), "stop.a_b.report");
        let service = ServiceId::try_from("east/shop/cart".to_owned()).unwrap();
        let digest = crate::action::Digest::of(b"east/shop/cart");
        assert_eq!(service_topic(&service), format!("service.east.{digest}"));
    }
}
