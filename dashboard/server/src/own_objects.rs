//! Sets the lesser findings about Picket itself apart, so that a user's own findings come first.

use picket_core::finding::FindingSeverity;
use picket_core::finding_record::FindingRecord;
use picket_core::guard::Guard;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::topics::PublishedService;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub fn is_picket(workload: &PublishedService) -> bool {
    let facts = workload.facts.as_ref();
    facts.is_some_and(|facts| facts.guard == Guard::Picket)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnObjects {
    workloads: BTreeSet<ServiceId>,
    /// The namespaces in which nothing else runs.
    namespaces: BTreeSet<(ClusterName, String)>,
}

impl OwnObjects {
    pub fn among(workloads: &BTreeMap<ServiceId, Arc<PublishedService>>) -> Self {
        let (mut own, mut shared) = (Self::default(), BTreeSet::new());
        for (id, workload) in workloads {
            if is_picket(workload) {
                own.workloads.insert(id.clone());
            } else {
                shared.insert((&id.cluster, &id.namespace));
            }
        }
        let alone = (own.workloads.iter())
            .filter(|id| !shared.contains(&(&id.cluster, &id.namespace)))
            .map(|id| (id.cluster.clone(), id.namespace.clone()));
        own.namespaces = alone.collect();
        own
    }

    fn is_set_apart(&self, record: &FindingRecord) -> bool {
        let (cluster, finding) = (&record.cluster, &record.finding);
        // Any workload can take Picket's name, which must not hide a serious finding.
        if finding.severity >= FindingSeverity::High || !finding.chain.is_empty() {
            return false;
        }
        let owns = |namespace: &str| {
            self.namespaces
                .contains(&(cluster.clone(), namespace.to_owned()))
        };
        let parts: Vec<&str> = finding.subject.split('/').collect();
        match parts[..] {
            ["Namespace", namespace] => owns(namespace),
            [namespace, _, name] => {
                let id = ServiceId::new(cluster.clone(), namespace, name);
                owns(namespace) || self.workloads.contains(&id)
            }
            _ => false,
        }
    }

    /// Returns the page with those findings marked as a system component's.
    pub fn mark(&self, page: &Arc<Vec<FindingRecord>>) -> Arc<Vec<FindingRecord>> {
        let mut marked = Arc::clone(page);
        for (index, record) in page.iter().enumerate() {
            if self.is_set_apart(record) {
                Arc::make_mut(&mut marked)[index].finding.is_system = true;
            }
        }
        marked
    }
}
