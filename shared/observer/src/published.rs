//! Publishes a cluster's services on the bus. Only changes are published, so the cost of an idle
//! cluster does not depend on its size.

use super::outbox::CONCURRENT_PUTS;
use picket_core::blind_spot::BlindSpot;
use picket_core::cluster_problem::ClusterProblem;
use picket_core::facts::ClusterFacts;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{Bus, PortResult, Readings};
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedService};
use std::collections::BTreeMap;

/// Unchanged values are republished, because the bus deletes them after a week.
const REPUBLISH_INTERVAL_MS: i64 = 5 * 86_400_000;
/// The kubelet, too, forgets the crashes of a container that has run for this long.
const CRASH_MEMORY_MS: i64 = 10 * 60_000;
/// The kubelet restarts a container no more often than this in its first minute.
const RESTARTS_OF_NEW_WORKLOAD_MAX: u32 = 3;

/// Publishes the state of each service on the bus, and remembers what it last published and when.
#[derive(Debug, Default)]
pub(super) struct ServicePublisher {
    services: BTreeMap<ServiceId, (Timestamp, PublishedService)>,
    /// Whether the previous observer's values have been read from the bus.
    has_read: bool,
    graph: Option<(Timestamp, Vec<u8>)>,
    /// Set while the bus does not take the graph. The steps between two attempts succeed.
    pub lost_graph: Option<BlindSpot>,
}

impl ServicePublisher {
    /// Reads what the previous observer has published, once. Call this before [`Self::update`].
    pub async fn load_from_bus<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> PortResult<()> {
        if !self.has_read {
            let left = topics::SERVICE.of(cluster).read(bus).await?;
            self.services = left
                .filter(|left| !is_removal(left))
                .map(|left| (left.service.clone(), (now, left)))
                .collect();
            self.has_read = true;
        }
        Ok(())
    }

    /// Makes the next [`Self::load_from_bus`] replace what this observer has published.
    pub fn read_again(&mut self) {
        (self.has_read, self.graph) = (false, None);
    }

    /// Makes the next update publish everything.
    pub fn forget_published(&mut self) {
        for (at, _) in self.services.values_mut() {
            *at = Timestamp(i64::MIN);
        }
        self.graph = None;
    }

    /// Returns the settings and resource usage that were last published for a service.
    pub fn readings(&self, service: &ServiceId) -> Option<&Readings> {
        self.services.get(service).map(|(_, last)| &last.readings)
    }

    /// Returns how long pods must run to outlast the service's last crash.
    pub fn quiet_needed_ms(&self, service: &ServiceId) -> Option<i64> {
        self.readings(service).and_then(quiet_needed_ms)
    }

    /// Publishes the added, changed and removed services.
    pub async fn update<B: Bus>(
        &mut self,
        bus: &B,
        facts: &ClusterFacts,
        readings: &BTreeMap<ServiceId, Readings>,
    ) -> PortResult<()> {
        let changed = self.changed_services(facts, readings);
        for together in changed.chunks(CONCURRENT_PUTS) {
            let puts = together.iter().map(|service| {
                topics::SERVICE
                    .of_service(&service.service)
                    .put(bus, service)
            });
            futures::future::try_join_all(puts).await?;
            for service in together {
                let id = &service.service;
                if is_removal(service) {
                    self.services.remove(id);
                    continue;
                }
                self.services
                    .insert(id.clone(), (facts.echo, service.clone()));
            }
        }
        Ok(())
    }

    /// Publishes the service graph if it has changed.
    pub async fn update_graph<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        graph: Vec<u8>,
        now: Timestamp,
    ) -> PortResult<()> {
        self.lost_graph = None;
        if self
            .graph
            .as_ref()
            .is_some_and(|(at, put)| now.since_ms(*at) < REPUBLISH_INTERVAL_MS && *put == graph)
        {
            return Ok(());
        }
        if let Err(error) = bus.put(&topics::graph_topic(cluster), graph.clone()).await {
            let kilobytes = graph.len().div_ceil(1000);
            self.lost_graph = Some(BlindSpot::new(
                "graph_unpublished",
                format!("The agents lack the current service graph ({kilobytes} kB): {error}."),
                "Check the bus and its `max_payload`, or narrow `mesh.clusters[].namespaces`.",
            ));
            return Err(error);
        }
        self.graph = Some((now, graph));
        Ok(())
    }

    fn changed_services(
        &self,
        facts: &ClusterFacts,
        readings: &BTreeMap<ServiceId, Readings>,
    ) -> Vec<PublishedService> {
        let workloads = facts.services.iter().map(|(id, known)| (id, Some(known)));
        let jobs = readings
            .keys()
            .filter(|id| !facts.services.contains_key(*id));
        let all = workloads.chain(jobs.map(|id| (id, None)));
        let new = all.filter_map(|(service, known)| {
            let last = self.services.get(service);
            let readings = with_history(
                readings.get(service).cloned().unwrap_or_default(),
                last.map(|(_, put)| &put.readings),
                self.services.is_empty(),
                facts.echo,
            );
            let is_known = last.is_some_and(|(at, put)| {
                facts.echo.since_ms(*at) < REPUBLISH_INTERVAL_MS
                    && put.facts.as_ref() == known
                    && put.readings == readings
            });
            (!is_known).then(|| PublishedService {
                service: service.clone(),
                facts: known.cloned(),
                readings,
            })
        });
        let gone = self
            .services
            .keys()
            .filter(|id| !facts.services.contains_key(*id) && !readings.contains_key(*id));
        let gone = gone.map(|service| PublishedService {
            service: service.clone(),
            facts: None,
            readings: Readings::default(),
        });
        new.chain(gone).collect()
    }
}

/// A failing Job or CronJob has no facts either, but it has a problem.
fn is_removal(service: &PublishedService) -> bool {
    service.facts.is_none() && service.readings.api.is_none()
}

/// Returns the problems of Jobs and CronJobs as readings, so that the page about an alert has the
/// error of the run.
pub(super) fn readings_of_jobs(
    problems: &[ClusterProblem],
) -> impl Iterator<Item = (ServiceId, Readings)> {
    let is_of_job =
        |problem: &&ClusterProblem| matches!(problem.workload.kind(), Some("Job" | "CronJob"));
    problems.iter().filter(is_of_job).filter_map(|problem| {
        let readings = Readings {
            api: Some(problem.facts.clone()?),
            ..Readings::default()
        };
        Some((problem.workload.clone(), readings))
    })
}

/// An observer of an earlier release has published only the pods.
fn quiet_needed_ms(readings: &Readings) -> Option<i64> {
    let pods = readings.pods.unwrap_or_default();
    let of_pods = pods.current.merge(pods.old).quiet_needed_ms();
    of_pods.or(readings.quiet_needed_ms)
}

/// Adds what only a comparison with the `last` published readings shows.
fn with_history(
    readings: Readings,
    last: Option<&Readings>,
    is_first_report: bool,
    now: Timestamp,
) -> Readings {
    let replicas = last.and_then(|last| {
        let running = last.replicas_desired.filter(|replicas| *replicas > 0);
        running.or(last.replicas_last_seen)
    });
    let pods = readings.pods.unwrap_or_default();
    let pods = pods.current.merge(pods.old);
    let is_recent = |at| now.since_ms(at) < CRASH_MEMORY_MS;
    // A workload may be created and crash between two reports, as while another observer takes over.
    let is_new = !is_first_report && pods.restarts <= RESTARTS_OF_NEW_WORKLOAD_MAX;
    Readings {
        replicas_last_seen: replicas.filter(|_| readings.replicas_desired == Some(0)),
        was_crashing_before: pods.crashed_at.is_some_and(is_recent)
            && last.map_or(!is_new, |last| last.was_crashing_before),
        quiet_needed_ms: quiet_needed_ms(&readings).or_else(|| last.and_then(quiet_needed_ms)),
        ..readings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::facts::ServiceFacts;
    use picket_core::pods::WorkloadPods;

    /// Publishes each of `states` in turn, and returns the last result.
    fn after(states: &[(u32, Option<i64>)]) -> Readings {
        let next = |last: Option<Readings>, (replicas, crashed_at): &(u32, Option<i64>)| {
            let mut pods = WorkloadPods::default();
            pods.current.crashed_at = crashed_at.map(Timestamp);
            let readings = Readings {
                replicas_desired: Some(*replicas),
                pods: Some(pods),
                ..Readings::default()
            };
            Some(with_history(readings, last.as_ref(), true, Timestamp(0)))
        };
        states.iter().fold(None, next).unwrap()
    }

    #[tokio::test]
    async fn next_observer_knows_the_last_crash_of_pods_that_are_gone() {
        let (bus, id) = (
            InMemoryBus::default(),
            ServiceId::new("east", "shop", "cart"),
        );
        let facts = ClusterFacts {
            cluster: "east".into(),
            observer_epoch: 1,
            seq: 1,
            echo: Timestamp(0),
            graph_version: 0,
            services: [(id.clone(), ServiceFacts::default())].into(),
        };
        let mut known = Vec::new();
        // Each reading has another observer.
        for ran_ms in [None, Some(40_000), None, None, Some(5_000), None] {
            let mut observer = ServicePublisher::default();
            let loaded = observer.load_from_bus(&bus, &facts.cluster, facts.echo);
            loaded.await.unwrap();
            known.push(observer.quiet_needed_ms(&id).map(|ms| ms / 1000));
            let mut pods = WorkloadPods::default();
            pods.current.ran_ms = ran_ms;
            let readings = Readings {
                pods: Some(pods),
                ..Readings::default()
            };
            let readings = [(id.clone(), readings)].into();
            observer.update(&bus, &facts, &readings).await.unwrap();
        }
        assert_eq!(known, [None, None, Some(80), Some(80), Some(80), Some(10)]);
    }

    #[tokio::test]
    async fn publishes_the_problem_of_a_cron_job_until_it_ends() {
        let bus = InMemoryBus::default();
        let id = ServiceId::new("east", "shop", "CronJob/backup");
        let facts = ClusterFacts {
            cluster: "east".into(),
            ..ClusterFacts::default()
        };
        let failing = Readings {
            api: Some(Box::default()),
            ..Readings::default()
        };
        for readings in [BTreeMap::from([(id.clone(), failing)]), BTreeMap::new()] {
            let mut observer = ServicePublisher::default();
            let loaded = observer.load_from_bus(&bus, &facts.cluster, facts.echo);
            loaded.await.unwrap();
            observer.update(&bus, &facts, &readings).await.unwrap();
            let mut all = topics::SERVICE.of_service(&id).read(&bus).await.unwrap();
            assert_eq!(is_removal(&all.next().unwrap()), readings.is_empty());
        }
    }

    #[test]
    fn remembers_replicas_while_at_zero() {
        let seen = |states: &[_]| after(states).replicas_last_seen;
        assert_eq!(seen(&[(3, None), (0, None), (0, None)]), Some(3));
        assert_eq!(seen(&[(3, None), (0, None), (1, None)]), None);
    }

    #[test]
    fn tells_old_crashes_from_new_ones() {
        let is_old = |states: &[_]| after(states).was_crashing_before;
        assert!(is_old(&[(1, Some(-9)), (1, Some(0))]));
        assert!(!is_old(&[(1, None), (1, Some(0))]));
        assert!(!is_old(&[(1, Some(-CRASH_MEMORY_MS)), (1, Some(0))]));
    }

    #[test]
    fn workload_that_appears_with_its_first_crashes_is_new() {
        let is_old = |restarts| {
            let mut pods = WorkloadPods::default();
            (pods.current.crashed_at, pods.current.restarts) = (Some(Timestamp(0)), restarts);
            let readings = Readings {
                pods: Some(pods),
                ..Readings::default()
            };
            with_history(readings, None, false, Timestamp(0)).was_crashing_before
        };
        assert!(!is_old(1));
        assert!(is_old(40));
    }
}
