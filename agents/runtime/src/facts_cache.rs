//! Caches the cluster state that a cluster's observer publishes.

use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::log_patterns::NewLogPatterns;
use picket_core::ports::{Bus, PortResult, Readings};
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedFacts, PublishedService};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The observer has stopped reading logs that are older, so they say nothing about the present.
const LOGS_AGE_MS_MAX: i64 = 2 * 60_000;

/// The latest state of a cluster and its services, as published by its observer.
#[derive(Debug, Default)]
pub(super) struct ClusterStateCache {
    /// `None` until the observer has read the cluster once.
    pub facts: Option<Arc<ClusterFacts>>,
    pub readings: BTreeMap<ServiceId, Readings>,
    pub deleted_namespaces: BTreeSet<String>,
    /// Updates of single services that arrived before the first cluster-wide state.
    early: BTreeMap<ServiceId, ServiceFacts>,
    facts_revision: u64,
    services_revision: u64,
    logs: BTreeMap<ServiceId, NewLogPatterns>,
    logs_revision: u64,
}

impl ClusterStateCache {
    /// Applies new values from the bus. If a value is invalid, the previous one is kept.
    pub async fn refresh<B: Bus>(&mut self, bus: &B, cluster: &ClusterName) -> PortResult<()> {
        let (services, facts) = (topics::SERVICE.of(cluster), topics::FACTS.of(cluster));
        for service in services.read_new(bus, &mut self.services_revision).await? {
            self.apply_service_update(service);
        }
        if let Some(published) = facts.get_new(bus, &mut self.facts_revision).await? {
            self.apply_cluster_facts(published);
        }
        Ok(())
    }

    pub async fn refresh_logs<B: Bus>(&mut self, bus: &B, cluster: &ClusterName) -> PortResult<()> {
        let topic = topics::LOGS.of(cluster);
        for new in topic.read_new(bus, &mut self.logs_revision).await? {
            let oldest = new.logs.read_at.plus_ms(-LOGS_AGE_MS_MAX);
            self.logs.retain(|_, known| known.read_at >= oldest);
            self.logs.insert(new.service, new.logs);
        }
        Ok(())
    }

    pub fn logs(&self, service: &ServiceId, now: Timestamp) -> Option<&NewLogPatterns> {
        let known = self.logs.get(service);
        known.filter(|logs| now.since_ms(logs.read_at) <= LOGS_AGE_MS_MAX)
    }

    fn apply_service_update(&mut self, update: PublishedService) {
        let services = match &mut self.facts {
            Some(facts) => &mut Arc::make_mut(facts).services,
            None => &mut self.early,
        };
        match update.facts {
            Some(known) => {
                services.insert(update.service.clone(), known);
                self.readings.insert(update.service, update.readings);
            }
            // A failing Job or CronJob has a problem, but no facts.
            None if update.readings.api.is_some() => {
                self.readings.insert(update.service, update.readings);
            }
            None => {
                services.remove(&update.service);
                self.readings.remove(&update.service);
            }
        }
    }

    fn apply_cluster_facts(&mut self, published: PublishedFacts) {
        let known = self.facts.take().map_or_else(
            || std::mem::take(&mut self.early),
            |facts| Arc::unwrap_or_clone(facts).services,
        );
        self.deleted_namespaces = published.deleted_namespaces;
        self.facts = Some(Arc::new(ClusterFacts {
            services: known,
            ..published.facts
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{published_facts, shop};

    fn published_service(name: &str, is_there: bool) -> PublishedService {
        PublishedService {
            service: shop(name),
            facts: is_there.then(ServiceFacts::default),
            readings: Readings::default(),
        }
    }

    #[test]
    fn buffers_service_updates_until_cluster_state_arrives() {
        let mut known = ClusterStateCache::default();
        known.apply_service_update(published_service("cart", true));
        known.apply_service_update(published_service("pay", true));
        assert!(
            known.facts.is_none(),
            "service updates alone must not count as a complete cluster state"
        );
        known.apply_cluster_facts(published_facts(1, Timestamp(0)));
        known.apply_service_update(published_service("pay", false));
        known.apply_cluster_facts(published_facts(2, Timestamp(0)));
        let facts = known.facts.unwrap();
        assert_eq!(
            (facts.seq, facts.services.keys().collect::<Vec<_>>()),
            (2, vec![&shop("cart")])
        );
    }

    #[tokio::test]
    async fn published_logs_count_only_while_they_are_fresh() {
        let bus = picket_adapters::in_memory::InMemoryBus::default();
        let (cart, mut known) = (shop("cart"), ClusterStateCache::default());
        let published = topics::PublishedLogs {
            service: cart.clone(),
            logs: NewLogPatterns::default(),
        };
        let topic = topics::LOGS.of_service(&cart);
        topic.put(&bus, &published).await.unwrap();
        known.refresh_logs(&bus, &cart.cluster).await.unwrap();
        assert!(known.logs(&cart, Timestamp(20_000)).is_some());
        assert!(known.logs(&cart, Timestamp(200_000)).is_none());
    }
}
