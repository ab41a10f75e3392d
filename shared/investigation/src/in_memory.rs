//! Sources for tests. They hold what the observer and the store would, in the same form.

use crate::Sources;
use futures::future::BoxFuture;
use picket_core::action::Digest;
use picket_core::graph::ServiceGraph;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{PortResult, TopicValue};
use picket_core::time::Timestamp;
use picket_core::topics::graph_topic;
use picket_inventory::activity::{ActivityKind, ActivityLog, Occurrence};
use picket_inventory::published::{self, InventoryIndex, KindCoverage};
use picket_inventory::{Kind, reduce};
use picket_knowledge::team::FoundPassage;
use picket_store::{
    IncidentParts, ListedIncident, MetricSummary, RecordPage, StoreRequest, StoreResponse,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One cluster. Everything that is added happens at `now`.
#[derive(Debug, Default)]
pub struct MemorySources {
    pub now: Timestamp,
    pub topics: BTreeMap<String, Vec<u8>>,
    pub measures: Vec<MetricSummary>,
    pub incidents: Vec<IncidentRecord>,
    passages: Vec<FoundPassage>,
    graph: ServiceGraph,
    activity: ActivityLog,
    objects: BTreeMap<Kind, Vec<Arc<str>>>,
}

impl MemorySources {
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        Self {
            now,
            ..Self::default()
        }
    }

    fn put(&mut self, topic: String, value: &impl serde::Serialize) {
        self.topics
            .insert(topic, json!(value).to_string().into_bytes());
    }

    pub fn add_service(&mut self, service: &ServiceId) {
        self.graph.observe_service(service);
        self.put(graph_topic(&service.cluster), &self.graph.snapshot());
    }

    pub fn add_call(&mut self, caller: &ServiceId, callee: &ServiceId) {
        self.graph.observe_call(caller, callee, self.now, 1);
        self.add_service(caller);
    }

    fn add_note(&mut self, kind: ActivityKind, service: &ServiceId, text: &str) {
        self.add_service(service);
        let one = Occurrence::new(kind, &service.namespace, &service.name, text, self.now);
        self.activity.count(one);
        for activity in self.activity.take_changed(&service.cluster) {
            self.put(activity.topic(), &activity);
        }
    }

    pub fn add_log(&mut self, service: &ServiceId, text: &str) {
        self.add_note(ActivityKind::Logs, service, text);
    }

    pub fn add_event(&mut self, service: &ServiceId, text: &str) {
        self.add_note(ActivityKind::Events, service, text);
    }

    pub fn add_change(&mut self, service: &ServiceId, text: &str) {
        self.add_note(ActivityKind::Changes, service, text);
    }

    /// Reduces an object of the Kubernetes API, as the observer does.
    pub fn add_object(&mut self, cluster: &ClusterName, object: &Value) {
        let kind = object["kind"].as_str().and_then(Kind::from_name);
        if let Some(object) = kind.and_then(|kind| reduce(kind, object)) {
            let list = self.objects.entry(object.kind).or_default();
            list.push(object.fields.to_string().into());
        }
        let mut kinds = BTreeMap::new();
        for (kind, list) in &self.objects {
            let shard = published::encode_shard(list);
            let digest = published::digest_of_shards([&Digest::of(&shard)]);
            kinds.insert(
                kind.as_str().to_owned(),
                KindCoverage::Complete { shards: 1, digest },
            );
            self.topics
                .insert(published::shard_topic_prefix(cluster, *kind) + "0", shard);
        }
        self.put(
            published::index_topic(cluster),
            &InventoryIndex {
                at: self.now,
                kinds,
                has_all_namespaces: true,
            },
        );
    }

    pub fn add_runbook(&mut self, title: &str, text: &str) {
        let (id, passage) = (
            self.passages.len().to_string(),
            json!({ "heading": title, "text": text }),
        );
        let found = json!({ "document": id, "title": title, "passage": passage });
        self.passages
            .extend(serde_json::from_value::<FoundPassage>(found));
    }

    pub fn add_incident(&mut self, record: IncidentRecord) {
        self.add_service(&record.incident.service);
        self.incidents.push(record);
    }

    fn answer(&self, request: StoreRequest) -> StoreResponse {
        let (measures, mut incidents) = (self.measures.iter(), self.incidents.iter().cloned());
        match request {
            StoreRequest::Series { service } => {
                let names = measures
                    .filter(|one| one.service == service)
                    .map(|one| one.series.clone());
                StoreResponse::Series {
                    names: BTreeSet::from_iter(names).into_iter().collect(),
                }
            }
            StoreRequest::Measures { query } => {
                let own = measures.filter(|one| {
                    (&one.service, &one.series) == (&query.service, &query.series)
                        && (query.from..=query.until).contains(&one.at)
                });
                StoreResponse::Measures {
                    measures: own.cloned().collect(),
                }
            }
            StoreRequest::IncidentPage { query } => {
                let selected = incidents.filter(|record| query.selects_incident(record));
                let items = selected.map(|record| ListedIncident {
                    record,
                    decision: None,
                });
                StoreResponse::IncidentPage {
                    page: RecordPage {
                        items: items.collect(),
                        next: None,
                    },
                }
            }
            StoreRequest::IncidentParts { id, .. } => {
                let record = incidents.find(|record| record.incident.id == id);
                let parts = Box::new(IncidentParts {
                    record,
                    ..IncidentParts::default()
                });
                StoreResponse::IncidentParts { parts }
            }
            StoreRequest::Passages { .. } => StoreResponse::Passages {
                passages: self.passages.clone(),
            },
            StoreRequest::PostMortems { .. } => StoreResponse::PostMortems { found: Vec::new() },
            other => StoreResponse::Failed {
                why: format!("the tools must not send {other:?}"),
            },
        }
    }
}

impl Sources for MemorySources {
    fn now(&self) -> Timestamp {
        self.now
    }

    fn latest<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, PortResult<Vec<TopicValue>>> {
        let found = self
            .topics
            .iter()
            .filter(|(topic, _)| topic.starts_with(prefix));
        let values = found.map(|(topic, value)| TopicValue {
            topic: topic.clone(),
            value: value.clone(),
            revision: 1,
        });
        Box::pin(std::future::ready(Ok(values.collect())))
    }

    fn ask_store(&self, request: StoreRequest) -> BoxFuture<'_, PortResult<StoreResponse>> {
        Box::pin(std::future::ready(Ok(self.answer(request))))
    }
}
