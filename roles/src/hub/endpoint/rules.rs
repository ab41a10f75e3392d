//! Decides what a joined cluster's role may read and write on the bus. Readers believe the names
//! inside a value, so those must be the cluster's own, too. A topic that is not listed is refused.

use picket_adapters::work_report::failure_topic;
use picket_coordinator::pki::ClusterIdentity;
use picket_core::facts::ServiceFacts;
use picket_core::ids::{ClusterName, Principal, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::parts::{Part, PartReport};
use picket_core::signal::{Signal, SignalBatch};
use picket_core::topic::{Key, Role, Topic, Unbound};
use picket_core::topics;
use picket_detection::PublishedWeek;
use picket_inventory::activity::Activity;
use serde::de::DeserializeOwned;

/// Returns the topics of a cluster that its observer writes.
pub fn observers_topics() -> impl Iterator<Item = &'static Topic<Unbound>> {
    let all = topics::ALL.iter();
    all.filter(|one| one.key != Key::Other && one.writers.contains(&Role::Observer))
}

/// Returns the declaration of a topic whose second token is the cluster.
fn declared_in(cluster: &ClusterName, topic: &str) -> Option<&'static Topic<Unbound>> {
    let declared = topics::ALL
        .iter()
        .find(|one| topic.starts_with(one.prefix))?;
    let is_own = topic.split('.').nth(1) == Some(cluster.as_str());
    (is_own && declared.key != Key::Other).then_some(declared)
}

fn holds<T: DeserializeOwned>(value: &[u8], check: impl FnOnce(T) -> bool) -> bool {
    serde_json::from_slice(value).is_ok_and(check)
}

pub fn may_publish(who: &ClusterIdentity, batch: &SignalBatch) -> bool {
    let is_own = |signal: &Signal| {
        signal.resource().service.cluster == who.cluster
            && !matches!(signal, Signal::Flow(flow) if flow.peer.cluster != who.cluster)
    };
    !matches!(who.role, Principal::Actuator(_))
        && batch.cluster == who.cluster
        && batch.signals.iter().all(is_own)
}

pub fn may_pull(who: &ClusterIdentity, filter: &str) -> bool {
    matches!(who.role, Principal::Observer(_)) && filter == format!("telemetry.{}.>", who.cluster)
}

/// Returns true if the role may ask for a prefix. It gets only the values that [`belongs_to`] its
/// cluster, because `facts.east` also matches `facts.east-2`.
pub fn may_list(who: &ClusterIdentity, prefix: &str) -> bool {
    matches!(who.role, Principal::Observer(_))
        && (prefix == IncidentRecord::TOPIC_PREFIX || is_observer_topic(&who.cluster, prefix))
}

fn is_observer_topic(cluster: &ClusterName, topic: &str) -> bool {
    declared_in(cluster, topic).is_some_and(|one| {
        one.writers.contains(&Role::Observer) || one.readers.contains(&Role::Observer)
    })
}

pub fn belongs_to(cluster: &ClusterName, topic: &str, value: &[u8]) -> bool {
    if topic.starts_with(IncidentRecord::TOPIC_PREFIX) {
        return holds(value, |record: IncidentRecord| {
            record.incident.service.cluster == *cluster
        });
    }
    is_observer_topic(cluster, topic)
}

pub fn may_write(who: &ClusterIdentity, topic: &str, value: &[u8]) -> bool {
    let cluster = who.cluster.clone();
    let part = match who.role {
        Principal::Observer(_) => Part::Observer { cluster },
        Principal::Actuator(_) => Part::Actuator { cluster },
        _ => Part::ClusterGateway { cluster },
    };
    if topic.starts_with(PartReport::TOPIC_PREFIX) {
        let is_shared = topic == part.topic() || failure_topic(&part).as_deref() == Some(topic);
        return holds(value, |report: PartReport| {
            report.part == part && (is_shared || topic == report.replica_topic())
        });
    }
    match who.role {
        Principal::Observer(_) if topic.starts_with(IncidentRecord::TOPIC_PREFIX) => {
            holds(value, |record: IncidentRecord| {
                topic == IncidentRecord::topic(&record.incident.id)
                    && is_observers_incident(&who.cluster, &record)
            })
        }
        Principal::Observer(_) => is_observers_value(&who.cluster, topic, value),
        Principal::Actuator(_) => topic == topics::stop_report_topic(&who.cluster),
        _ => false,
    }
}

/// The id of such an incident comes from one of its workloads, so it cannot replace any other.
fn is_observers_incident(cluster: &ClusterName, record: &IncidentRecord) -> bool {
    let incident = &record.incident;
    let mut workloads = std::iter::once(&incident.service).chain(&incident.services);
    let mut named = record.named_services().into_iter();
    workloads.any(|workload| record.is_named_after(workload))
        && incident.service.cluster == *cluster
        && named.all(|service| service.cluster == *cluster)
        && record.entry.is_none()
        // The observer resolves its incident when an agent's takes over, and names that one.
        && (incident.merged_into.is_none() || incident.status == IncidentStatus::Resolved)
}

/// Returns true if the value passes the check, or if the check is for other topics.
fn passes<V: DeserializeOwned>(
    (topic, value): (&str, &[u8]),
    declared: Topic<V>,
    check: impl FnOnce(V) -> bool,
) -> bool {
    !topic.starts_with(declared.prefix) || holds(value, check)
}

fn is_observers_value(cluster: &ClusterName, topic: &str, value: &[u8]) -> bool {
    let is_observers = declared_in(cluster, topic).is_some_and(|one| {
        one.writers.contains(&Role::Observer)
            && (one.key == Key::InCluster || topic.split('.').count() == 2)
    });
    let own = |service: &ServiceId| service.cluster == *cluster;
    let own_facts = |facts: &ServiceFacts| facts.dependants.iter().all(own);
    let put = (topic, value);
    is_observers
        && passes(put, Activity::TOPICS, |one| one.cluster == *cluster)
        && passes(put, topics::EVIDENCE, |one| {
            own(&one.service) && one.connections.iter().all(|call| own(&call.peer))
        })
        && passes(put, topics::SERVICE, |one| {
            let is_own_failure = one.readings.failure.iter().all(|failure| {
                failure.problem.iter().all(|problem| own(&problem.workload))
                    && failure.suspects.iter().all(|one| own(&one.workload))
            });
            own(&one.service) && one.facts.iter().all(own_facts) && is_own_failure
        })
        && passes(put, topics::LOGS, |logs| own(&logs.service))
        && passes(put, topics::NAMES, |names| own(&names.workload))
        && passes(put, topics::PAGE, |page| own(&page.workload))
        && passes(put, topics::USAGE, |usage| own(&usage.workload))
        && passes(put, PublishedWeek::TOPICS, |week| own(&week.service))
        && passes(put, topics::FACTS, |all| {
            all.facts.cluster == *cluster
                && all.facts.services.keys().all(own)
                && all.facts.services.values().all(own_facts)
                && all.readings.keys().all(own)
        })
        && passes(put, topics::GRAPH, |graph| {
            let mut calls = graph.calls.iter();
            graph.services.iter().all(own) && calls.all(|c| own(&c.caller) && own(&c.callee))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change to the table of topics must not widen this by accident.
    #[test]
    fn joined_observer_reaches_only_these_topics() {
        let east = ClusterName::from("east");
        let allowed = |rest: &str, rule: &dyn Fn(&str) -> bool| {
            let all = topics::ALL.iter().filter(|one| rule(&one.at(rest).name));
            String::from_iter(all.map(|one| one.prefix))
        };
        let written = "activity.evidence.facts.first-look.freshness.graph.inventory.logs.log-answer.\
                       marker.names.page.prometheus.service.usage.week.week-read.";
        assert_eq!(
            String::from_iter(observers_topics().map(|one| one.prefix)),
            written
        );
        let reads = |topic: &str| is_observer_topic(&east, topic);
        assert_eq!(
            allowed("east", &reads),
            format!("{written}accepted.wanted.").replace("logs.", "logs.log-query.")
        );
        assert_eq!(allowed("east-2", &reads), "");
        // The hub checks the values of the other topics, and this value is none of them.
        let writes = |topic: &str| is_observers_value(&east, topic, b"1");
        assert_eq!(
            allowed("east", &writes),
            "first-look.freshness.inventory.log-answer.marker.prometheus.week-read."
        );
        assert_eq!(allowed("east.more", &writes), "inventory.log-answer.");
        assert_eq!(allowed("east-2", &writes), "");
    }

    #[test]
    fn observer_names_another_incident_only_when_it_resolves_its_own() {
        let stored = include_str!("../../../../tests/fixtures/stored/incident.json");
        let mut record: IncidentRecord = serde_json::from_str(stored).unwrap();
        let id = IncidentRecord::api_id_prefix(&record.incident.service) + "1";
        (record.incident.id, record.entry) = (id.into(), None);
        record.incident.merged_into = Some("inc-sre-east-1".into());
        for (status, is_accepted) in [
            (IncidentStatus::Resolved, true),
            (IncidentStatus::Open, false),
        ] {
            record.incident.status = status;
            assert_eq!(is_observers_incident(&"east".into(), &record), is_accepted);
        }
    }
}
