//! Resolves incidents that were left open before this agent restarted. No other component would
//! resolve them.

use super::case::IncidentCase;
use picket_core::ids::{AgentKind, ClusterName, IncidentId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// After telemetry has been current for this long, the agent has opened a new incident for every
/// ongoing problem.
pub(super) const REDETECTION_WAIT_MS: i64 = 60_000;
/// After a restart, the agent also waits for this many telemetry reports before it resolves old
/// incidents, because a baseline needs twelve to detect anomalies.
pub(super) const REDETECTION_WAIT_REPORTS: i64 = 12;

/// Marks this agent's published incidents in `cluster` as resolved, except those in `known`.
pub(super) async fn resolve_incidents_from_before_restart<B: Bus>(
    bus: &B,
    kind: AgentKind,
    cluster: &ClusterName,
    known: &BTreeMap<IncidentId, IncidentCase>,
    now: Timestamp,
) -> PortResult<()> {
    for value in bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await? {
        let Ok(mut record) = serde_json::from_slice::<IncidentRecord>(&value.value) else {
            continue;
        };
        let is_from_api = record.is_from_api();
        let incident = &mut record.incident;
        let is_ours =
            !is_from_api && incident.agent == kind && incident.service.cluster == *cluster;
        if !is_ours || incident.status != IncidentStatus::Open || known.contains_key(&incident.id) {
            continue;
        }
        (
            incident.status,
            incident.updated_at,
            record.needs_person_since,
        ) = (IncidentStatus::Resolved, now, None);
        bus.put(
            &value.topic,
            serde_json::to_vec(&record).expect("serialization cannot fail"),
        )
        .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::ids::ServiceId;
    use picket_core::incident::Incident;
    use picket_core::severity::Severity;

    fn incident(id: &str, agent: AgentKind, cluster: &str) -> Incident {
        let service = ServiceId::new(cluster, "shop", "cart");
        Incident {
            id: id.into(),
            agent,
            fingerprint: "f".into(),
            services: vec![service.clone()],
            service,
            severity: Severity::Three,
            opened_at: Timestamp(0),
            onset: Timestamp(0),
            updated_at: Timestamp(0),
            status: IncidentStatus::Open,
            anomalies: Vec::new(),
            subgraph: Vec::new(),
        }
    }

    #[tokio::test]
    async fn resolves_incidents_from_before_restart() {
        let bus = InMemoryBus::default();
        let (mine, other) = (AgentKind::Sre, AgentKind::SecOps);
        let all = [
            ("old", mine, "east"),
            ("known", mine, "east"),
            ("theirs", other, "east"),
            ("there", mine, "west"),
            ("api-1", mine, "east"),
        ];
        for (id, agent, cluster) in all {
            let incident = incident(id, agent, cluster);
            let record = IncidentRecord {
                incident,
                diagnosis: None,
                decision: None,
                entry: None,
                needs_person_since: Some(Timestamp(5)),
                was_there_before: false,
            };
            bus.put(
                &IncidentRecord::topic(&id.into()),
                serde_json::to_vec(&record).unwrap(),
            )
            .await
            .unwrap();
        }
        let known = BTreeMap::from([(
            "known".into(),
            IncidentCase::new(incident("known", mine, "east"), Timestamp(0), Timestamp(0)),
        )]);
        resolve_incidents_from_before_restart(&bus, mine, &"east".into(), &known, Timestamp(9))
            .await
            .unwrap();
        let mut needing = Vec::new();
        for value in bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await.unwrap() {
            let record: IncidentRecord = serde_json::from_slice(&value.value).unwrap();
            assert_eq!(
                record.needs_person_since.is_some(),
                record.incident.status == IncidentStatus::Open
            );
            needing.extend(
                record
                    .needs_person_since
                    .map(|_| record.incident.id.to_string()),
            );
        }
        needing.sort();
        assert_eq!(needing, ["api-1", "known", "theirs", "there"]);
    }
}
