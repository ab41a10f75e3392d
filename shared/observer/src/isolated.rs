//! Keeps watching the connections of isolated pods. The ledger's grade is final, so a connection that
//! comes later gets a page of its own.

use super::outbox::Outbox;
use super::{mark_if_due, to_json_bytes};
use crate::grading::{BreachWatch, FlowNames};
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::pages::{PageContext, ProblemPage};
use picket_core::pod_inspection::PodInspection;
use picket_core::ports::{Bus, ClusterReader, PortError, PortResult};
use picket_core::severity::Severity;
use picket_core::signal::NetworkFlow;
use picket_core::time::Timestamp;
use picket_detection::Detector;
use std::collections::BTreeMap;

const PODS_MAX: usize = 200;
/// The cluster has no probes once none has reported for this long.
const REPORT_AGE_MS_MAX: i64 = 60_000;
const INSPECTION_INTERVAL_MS: i64 = 30_000;

#[derive(Debug)]
pub(super) struct IsolatedPod {
    incident: IncidentId,
    service: ServiceId,
    name: String,
    /// `None` until the pod is inspected, if it was isolated before this observer started.
    watch: Option<BreachWatch>,
    is_lifted: bool,
    inspected_at: Option<Timestamp>,
    page: Option<ProblemPage>,
}

impl IsolatedPod {
    pub const fn new(
        incident: IncidentId,
        service: ServiceId,
        name: String,
        watch: Option<BreachWatch>,
    ) -> Self {
        Self {
            incident,
            service,
            name,
            watch,
            is_lifted: false,
            inspected_at: None,
            page: None,
        }
    }

    /// A breach counts only after an inspection, because the address may be another pod's by now.
    fn needs_inspection(&self) -> bool {
        self.watch.as_ref().is_none_or(|one| one.breach.is_some())
    }

    /// Returns false once the pod or its quarantine is gone.
    fn update(&mut self, found: PortResult<PodInspection>, now: Timestamp) -> bool {
        let pod = match found {
            Ok(pod) if pod.is_quarantined && pod.is_running => pod,
            Ok(_) | Err(PortError::NotFound { .. }) => return false,
            Err(error) => {
                tracing::warn!(pod = self.name, %error, "failed to inspect an isolated pod");
                return true;
            }
        };
        let watch = self.watch.take().filter(|one| one.pod == pod.location);
        let watch = self
            .watch
            .insert(watch.unwrap_or_else(|| BreachWatch::new(pod.location, now)));
        let (service, name) = (&self.service, &self.name);
        if let (None, Some(breach)) = (&self.page, &watch.breach) {
            self.page = Some(ProblemPage {
                workload: ServiceId::of_workload(
                    service.cluster.clone(),
                    &service.namespace,
                    "Pod",
                    name,
                ),
                incident: self.incident.clone(),
                severity: Severity::Two,
                summary: format!("the quarantine of {name} has failed: the pod {breach}"),
                next_step: "check the network plugin's rules, or delete the pod".to_owned(),
                since: now,
                over_at: None,
                sent_by_agent: false,
                has_recovered: false,
                is_about_action: true,
                context: PageContext::default(),
            });
        }
        true
    }
}

#[derive(Debug, Default)]
pub(super) struct IsolatedPods {
    pods: BTreeMap<EntryId, IsolatedPod>,
    /// When a probe last reported.
    reported_at: Option<Timestamp>,
    outbox: Outbox,
}

impl IsolatedPods {
    pub fn has_probes(&self, now: Timestamp) -> bool {
        (self.reported_at).is_some_and(|at| now.since_ms(at) <= REPORT_AGE_MS_MAX)
    }

    /// Adds a pod, unless it is known. At the limit, it replaces one without a page.
    pub fn add(&mut self, entry: &EntryId, pod: IsolatedPod) {
        if self.pods.contains_key(entry) {
            return;
        }
        if self.pods.len() >= PODS_MAX {
            self.pods.extract_if(.., |_, one| one.page.is_none()).next();
        }
        if self.pods.len() < PODS_MAX {
            self.pods.insert(entry.clone(), pod);
        }
    }

    pub fn lift(&mut self, entry: &EntryId) {
        if let Some(pod) = self.pods.get_mut(entry) {
            pod.is_lifted = true;
        }
    }

    /// Shows a flow to the watches of these pods, and to those of the pods that are being graded.
    pub fn observe<'a>(
        &'a mut self,
        flow: &NetworkFlow,
        ungraded: impl Iterator<Item = &'a mut BreachWatch>,
        detector: &Detector,
        now: Timestamp,
    ) {
        if flow.is_heartbeat {
            self.reported_at = self.reported_at.max(Some(flow.at.min(now)));
        } else if flow.addresses.is_none() {
            return;
        }
        let names = || {
            let ends = detector.flow_ends(flow);
            let [client, server] = [ends.client, ends.server].map(|end| {
                let id = end
                    .map(|end| end.service)
                    .filter(|id| !id.namespace.is_empty())?;
                Some(format!("{}/{}", id.namespace, id.name))
            });
            FlowNames { client, server }
        };
        let own = self.pods.values_mut().filter_map(|pod| pod.watch.as_mut());
        for watch in own.chain(ungraded) {
            watch.observe(flow, now, names);
        }
    }

    /// Inspects at most one pod, and opens and resolves the pages.
    pub async fn step<B: Bus, R: ClusterReader>(
        &mut self,
        bus: &B,
        reader: &R,
        now: Timestamp,
    ) -> PortResult<()> {
        let has_probes = self.has_probes(now);
        let next = self.pods.values_mut().find_map(|pod| {
            let is_wanted = pod.page.is_some() || (has_probes && pod.needs_inspection());
            let is_due =
                is_wanted && mark_if_due(&mut pod.inspected_at, now, INSPECTION_INTERVAL_MS);
            is_due.then_some(pod)
        });
        if let Some(pod) = next.filter(|pod| !pod.is_lifted) {
            let found = reader.inspect_pod(&pod.service, &pod.name, false).await;
            pod.is_lifted = !pod.update(found, now);
            // This repeats the page, in case the bus has lost it.
            enqueue(&mut self.outbox, pod.page.clone());
        }
        for (_, pod) in self.pods.extract_if(.., |_, pod| pod.is_lifted) {
            let over = pod.page.map(|page| ProblemPage {
                over_at: Some(now),
                ..page
            });
            enqueue(&mut self.outbox, over);
        }
        self.outbox.flush(bus).await
    }
}

fn enqueue(outbox: &mut Outbox, page: Option<ProblemPage>) {
    if let Some(page) = page {
        outbox.add(ProblemPage::topic(&page.workload), to_json_bytes(&page));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grading::breach::tests::{POD, location, opened};
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::facts::ServiceFacts;
    use picket_core::outcome::Receipt;
    use picket_core::ports::Readings;
    use picket_core::signal::FlowSide;
    use picket_detection::DetectionSettings;
    use std::collections::BTreeSet;

    /// Has a quarantined pod, if true.
    struct Reader(bool);

    impl ClusterReader for Reader {
        async fn read(
            &self,
            _: &BTreeMap<EntryId, u32>,
            _: &BTreeSet<ServiceId>,
        ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
            Ok(Vec::new())
        }

        async fn shows(&self, _: &Receipt) -> PortResult<bool> {
            Ok(true)
        }

        async fn inspect_pod(&self, _: &ServiceId, _: &str, _: bool) -> PortResult<PodInspection> {
            let pod = PodInspection {
                location: location(),
                is_running: true,
                is_quarantined: true,
                ..PodInspection::default()
            };
            let gone = PortError::NotFound { what: "it".into() };
            self.0.then_some(pod).ok_or(gone)
        }
    }

    /// Returns the page about a pod whose address connects from 60 s on.
    async fn page(deleted_s: i64, lifted_s: i64) -> Option<ProblemPage> {
        let (bus, mut pods) = (InMemoryBus::default(), IsolatedPods::default());
        let detector = Detector::new(DetectionSettings::default());
        let (entry, cart) = ("e-1".into(), ServiceId::new("east", "shop", "cart"));
        pods.add(
            &entry,
            IsolatedPod::new("inc-1".into(), cart, "cart-1".into(), None),
        );
        for at_s in (0..200).step_by(10) {
            let mut flow = opened(at_s, FlowSide::Client, POD, "203.0.113.7");
            if at_s < 60 {
                (flow.is_heartbeat, flow.addresses) = (true, None);
            }
            if at_s == lifted_s {
                pods.lift(&entry);
            }
            pods.observe(&flow, std::iter::empty(), &detector, flow.at);
            let reader = Reader(at_s < deleted_s);
            pods.step(&bus, &reader, flow.at).await.unwrap();
        }
        let pages = ProblemPage::list_for_cluster(&bus, &"east".into()).await;
        pages.unwrap().pop()
    }

    #[tokio::test]
    async fn late_connection_pages_until_the_pod_or_its_quarantine_is_gone() {
        let open = page(999, 999).await.unwrap();
        assert_eq!(
            open.summary,
            "the quarantine of cart-1 has failed: the pod opened a connection to 203.0.113.7:443"
        );
        assert_eq!((open.since, open.over_at), (Timestamp(60_000), None));
        for (deleted_s, lifted_s, over_ms) in [(100, 999, 120_000), (999, 100, 100_000)] {
            let over_at = page(deleted_s, lifted_s).await.unwrap().over_at;
            assert_eq!(over_at, Some(Timestamp(over_ms)));
        }
        assert_eq!(page(50, 999).await, None, "another pod has the address");
        assert_eq!(page(999, 50).await, None);
    }
}
