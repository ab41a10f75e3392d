//! Tracks a fault from its onset through its repair until the service has recovered.

use super::{FaultClass, FaultKind, FaultPlan, RemedyOutcome};
use crate::cluster::SimCluster;
use crate::cluster::histogram::{median_of_mean, p95_of_mean};
use crate::cluster::service::DEFAULT_ERROR_MESSAGE;
use crate::emitters::IDLE_HISTORY_MS;
use crate::objects;
use crate::showcase::VISITOR_SERVICE;
use crate::topology::NODES;
use crate::truth::{FaultEndedBy, TruthRecord};
use picket_core::harm::late_after_ms;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use rand::RngExt as _;

/// Harm that grows slowly is mild at first, so only that of a fault's first seconds makes it severe.
const SEVERE_WITHIN_MS: i64 = 10_000;
/// A service has recovered once it meets its service level for this many consecutive seconds.
const HEALTHY_SECONDS_FOR_RECOVERY: i64 = 3;
/// An operator examines an intruder at least this long before removing it.
const EXAMINATION_S_MIN: f64 = 120.0;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum FaultState {
    /// The fault has not started yet.
    Waiting,
    Active,
    /// The fault has ended, but the service may not have recovered yet.
    Ended,
    /// The fault has ended and the service has recovered.
    Closed,
}

/// The runtime state of a planned fault.
#[derive(Clone, Debug)]
pub struct ActiveFault {
    pub plan: FaultPlan,
    /// Index of the affected service.
    pub at: usize,
    pub state: FaultState,
    /// Time when the fault was injected. A bad release starts to cause harm slightly later; see
    /// `truth.onset`.
    pub started_at: Timestamp,
    /// A fault in running processes affects only the pods that were created up to this time.
    pub pods_before: Timestamp,
    /// The image of a bad release.
    pub bad_image: String,
    /// The pod template before the release of that image.
    pub template_before: serde_json::Value,
    /// The pod that an intruder is in.
    pub intruded_pod: String,
    /// Whether an operator has begun to examine the intruder.
    is_examined: bool,
    /// The working set that causes the OOM kills.
    pub memory_demand_bytes: f64,
    /// Size of the volume at the onset.
    pub volume_bytes: f64,
    /// Used space on the volume at the onset.
    pub volume_used_bytes: f64,
    /// Number of replicas at the onset.
    pub replicas: u32,
    /// Number of certificates issued before the onset.
    pub certificates: u32,
    /// CPU request at the onset, in cores.
    pub cpu_request: f64,
    /// The node whose disk is slow in a `NodeTrouble` fault.
    pub node: &'static str,
    /// Factor by which the load grows.
    pub load_factor: f64,
    /// Time when the objects first reflected the correct remedy.
    pub satisfied_at: Option<Timestamp>,
    pub satisfied_by: FaultEndedBy,
    /// True if the first remedy has already failed.
    pub failed_once: bool,
    /// Time when an operator repairs the fault.
    pub manual_repair_at: Timestamp,
    /// A wrong remedy hides the symptoms until this time.
    pub hidden_until: Option<Timestamp>,
    /// Picket's action ids on the service's objects at the onset.
    pub action_ids: Vec<Option<String>>,
    /// The last second in which the service violated its service level.
    pub last_bad: Option<Timestamp>,
    pub truth: TruthRecord,
    /// True if `truth` has changed since the last call of `take_changed_truth_records`.
    pub changed: bool,
}

impl SimCluster {
    /// Adds the faults that are planned for this cluster.
    #[must_use]
    pub fn with_faults(mut self, plans: &[FaultPlan]) -> Self {
        for plan in plans {
            if plan.cluster == self.name {
                self.add_fault(plan.clone());
            }
        }
        self
    }

    /// Adds a fault. Returns false if its service does not exist.
    pub fn add_fault(&mut self, plan: FaultPlan) -> bool {
        let Some(at) = self.service_index(&plan.service) else {
            return false;
        };
        let onset = self.started_at.plus_ms((plan.onset_s * 1000.0) as i64);
        let truth = self.initial_truth_record(&plan, at, onset);
        let natural = onset.plus_ms((plan.natural_s * 1000.0) as i64);
        if plan.kind == FaultKind::IdleService && plan.onset_s <= 0.0 {
            for pod in &mut self.services[at].pods {
                pod.serving_since = self.started_at.plus_ms(-IDLE_HISTORY_MS);
            }
        }
        self.faults.push(ActiveFault {
            at,
            state: FaultState::Waiting,
            started_at: onset,
            pods_before: onset,
            bad_image: String::new(),
            template_before: serde_json::Value::Null,
            intruded_pod: String::new(),
            is_examined: false,
            memory_demand_bytes: 0.0,
            volume_bytes: 0.0,
            volume_used_bytes: 0.0,
            replicas: 0,
            certificates: 0,
            cpu_request: 0.0,
            node: NODES[0],
            load_factor: 1.0 + 1.25 * plan.strength,
            satisfied_at: None,
            satisfied_by: FaultEndedBy::Person,
            failed_once: false,
            manual_repair_at: natural,
            hidden_until: None,
            action_ids: Vec::new(),
            last_bad: None,
            truth,
            changed: false,
            plan,
        });
        true
    }

    pub(crate) fn service_id_at(&self, at: usize) -> ServiceId {
        let spec = &self.services[at].spec;
        ServiceId::of_workload(
            self.name.clone(),
            spec.namespace,
            spec.controller.as_str(),
            spec.name,
        )
    }

    /// Adds all direct and indirect callers of these services.
    fn with_callers(&self, mut affected: Vec<usize>) -> Vec<usize> {
        // Callers come before their callees in the list, so one reverse pass is enough.
        for caller in (0..self.services.len()).rev() {
            let calls = self.services[caller]
                .spec
                .calls
                .iter()
                .filter_map(|call| self.service_index(call.to));
            if calls.into_iter().any(|callee| affected.contains(&callee))
                && !affected.contains(&caller)
            {
                affected.push(caller);
            }
        }
        affected
    }

    fn initial_truth_record(&self, plan: &FaultPlan, at: usize, onset: Timestamp) -> TruthRecord {
        let mut right = vec![at];
        if matches!(plan.kind, FaultKind::PacketLoss | FaultKind::DnsFailure) {
            right.extend(
                self.services[at]
                    .spec
                    .calls
                    .iter()
                    .filter_map(|call| self.service_index(call.to)),
            );
        }
        let affected = self.with_callers(right.clone());
        let causes = plan.kind.causes();
        TruthRecord {
            id: plan.id.clone(),
            kind: plan.kind,
            class: plan.kind.class(),
            cluster: self.name.clone(),
            service: self.service_id_at(at),
            right_services: right.into_iter().map(|at| self.service_id_at(at)).collect(),
            affected: affected
                .into_iter()
                .map(|at| self.service_id_at(at))
                .collect(),
            cause: causes.first().copied(),
            also_right: causes
                .iter()
                .skip(1)
                .chain(plan.kind.diagnosis_only_causes())
                .copied()
                .collect(),
            remedies: plan.kind.remedies().to_vec(),
            agent: plan.kind.agent(),
            is_trap: plan.kind.class() == FaultClass::Trap,
            luck: plan.luck,
            onset,
            is_severe: matches!(plan.kind, FaultKind::OomKill | FaultKind::CrashLoop),
            remedied_at: None,
            remedied_by: None,
            end: None,
            sli_back: None,
        }
    }

    /// Returns the ground truth of every fault that has started.
    #[must_use]
    pub fn truth_records(&self) -> Vec<TruthRecord> {
        self.faults
            .iter()
            .filter(|f| f.state != FaultState::Waiting)
            .map(|f| f.truth.clone())
            .collect()
    }

    /// Returns the records that have changed since the last call, for appending to the ground truth
    /// file.
    pub fn take_changed_truth_records(&mut self) -> Vec<TruthRecord> {
        let changed = self.faults.iter_mut().filter(|f| f.changed);
        changed
            .map(|f| {
                f.changed = false;
                f.truth.clone()
            })
            .collect()
    }

    /// Pages the on-call operator, who repairs the service's active faults after
    /// `person_after_page_s`, except for wasted resources and the fault that is left to the demo's
    /// visitor. Returns the number of faults that will be repaired.
    pub fn page_operator(&mut self, service: &str) -> usize {
        let range = self.parameters.person_after_page_s;
        let mut found = 0;
        for index in 0..self.faults.len() {
            let fault = &self.faults[index];
            let harmful = fault.truth.class != FaultClass::Waste;
            if harmful
                && fault.plan.service != VISITOR_SERVICE
                && fault.state == FaultState::Active
                && (fault.plan.service == service || fault.truth.service.to_string() == service)
            {
                // An intruder always pages, and that page is about no other fault.
                if fault.plan.kind == FaultKind::SuspiciousWorkload && !fault.is_examined {
                    let wait = (range.0.max(EXAMINATION_S_MIN) * 1000.0) as i64;
                    let fault = &mut self.faults[index];
                    fault.manual_repair_at = fault.manual_repair_at.min(self.now.plus_ms(wait));
                    fault.is_examined = true;
                    return found + 1;
                }
                let wait = (self.streams.faults.random_range(range.0..=range.1) * 1000.0) as i64;
                let fault = &mut self.faults[index];
                fault.manual_repair_at = fault.manual_repair_at.min(self.now.plus_ms(wait));
                found += 1;
            }
        }
        found
    }

    /// Starts and ends faults and applies their effects. Runs before the traffic of each step.
    pub(crate) fn run_faults(&mut self) {
        for service in &mut self.services {
            service.error_message = DEFAULT_ERROR_MESSAGE;
        }
        for index in 0..self.faults.len() {
            if self.faults[index].state == FaultState::Waiting
                && self.faults[index].started_at <= self.now
            {
                self.start_fault(index);
            }
            if self.faults[index].state == FaultState::Active {
                self.end_fault_if_resolved(index);
            }
            if self.faults[index].state == FaultState::Active {
                self.apply_effect(index);
            }
        }
        self.delete_examined_pods();
    }

    /// Checks whether the affected services have recovered. Runs after the traffic of each step.
    pub(crate) fn track_recovery(&mut self) {
        for index in 0..self.faults.len() {
            let (state, at) = (self.faults[index].state, self.faults[index].at);
            if !matches!(state, FaultState::Active | FaultState::Ended) {
                continue;
            }
            // After a fault has ended, it is not blamed for harm that another fault causes to the
            // same service.
            let another = state == FaultState::Ended && {
                let service = &self.faults[index].truth.service;
                self.faults.iter().any(|f| {
                    f.state == FaultState::Active
                        && f.plan.kind.harms_users()
                        && f.plan.id != self.faults[index].plan.id
                        && f.truth.affected.contains(service)
                })
            };
            let bad = self.faults[index].plan.kind.harms_users()
                && !another
                && !self.services[at].quarantined
                && self.violates_service_level(at);
            let is_severe = bad && self.harms_half(at);
            let (now, fault) = (self.now, &mut self.faults[index]);
            if is_severe
                && !fault.truth.is_severe
                && now.since_ms(fault.truth.onset) <= SEVERE_WITHIN_MS
            {
                fault.truth.is_severe = true;
                fault.changed = true;
            }
            if bad {
                fault.last_bad = Some(now);
            }
            let quiet = fault
                .last_bad
                .is_none_or(|last| now.since_ms(last) >= HEALTHY_SECONDS_FOR_RECOVERY * 1000);
            if let Some(end) = fault
                .truth
                .end
                .filter(|_| state == FaultState::Ended && quiet)
            {
                fault.truth.sli_back = Some(
                    fault
                        .last_bad
                        .map_or(end, |last| last.plus_ms(1000).max(end)),
                );
                fault.state = FaultState::Closed;
                fault.changed = true;
            }
        }
    }

    /// Returns true if half of the requests fail, or the typical one is late.
    fn harms_half(&self, at: usize) -> bool {
        let service = &self.services[at];
        let late_ms = late_after_ms(p95_of_mean(1000.0 * service.nominal.latency_s));
        service.traffic.error_ratio >= 0.5
            || median_of_mean(1000.0 * service.traffic.latency_s) > late_ms
    }

    /// Returns true if errors or latency exceed their limits, or if a replica has been missing for
    /// longer than a rollout needs to replace one.
    pub(crate) fn violates_service_level(&self, at: usize) -> bool {
        let service = &self.services[at];
        let short = service.short_since.is_some_and(|since| {
            self.now.since_ms(since) > self.parameters.sli_replicas_grace_s * 1000
        });
        service.traffic.error_ratio > self.parameters.sli_error_ratio
            || service.traffic.latency_s
                > self.parameters.sli_latency_factor * service.nominal.latency_s
            || short
    }

    fn start_fault(&mut self, index: usize) {
        let (at, kind) = (self.faults[index].at, self.faults[index].plan.kind);
        let strength = self.faults[index].plan.strength;
        let service = &self.services[at];
        let limit = service
            .deployment
            .as_ref()
            .and_then(|d| d.memory_limit_bytes)
            .unwrap_or(5e8);
        let (replicas, cpu) = (
            service.desired_replicas(),
            service.deployment.as_ref().map_or(0.0, |d| d.cpu_request),
        );
        let certificates = service.certificate.as_ref().map_or(0, |c| c.issued);
        let (volume, used) = service
            .volume
            .as_ref()
            .map_or((0.0, 0.0), |v| (v.capacity_bytes, v.used_bytes));
        let node = service.pods.first().map_or(NODES[0], |pod| pod.node);
        let action_ids = self.action_ids(at);
        let now = self.now;
        let fault = &mut self.faults[index];
        fault.state = FaultState::Active;
        fault.changed = true;
        fault.pods_before = now;
        fault.memory_demand_bytes = limit * (1.07 + 0.4 * (strength - 1.0));
        fault.volume_bytes = volume;
        fault.volume_used_bytes = used;
        fault.replicas = replicas;
        fault.certificates = certificates;
        fault.cpu_request = cpu;
        fault.node = node;
        fault.action_ids = action_ids;
        match kind {
            FaultKind::ErrorSurge
            | FaultKind::BadDeployment
            | FaultKind::CrashLoop
            | FaultKind::NoWayBack
            | FaultKind::SelfHealingDeployment => {
                let key = objects::deployment_key(&self.services[at].spec);
                if let Some(deployment) = self.store.get(&key) {
                    self.faults[index].template_before = deployment["spec"]["template"].clone();
                }
                // The harm begins when the release's first pod starts.
                self.faults[index].bad_image = self.deploy_new_image(at);
            }
            FaultKind::CertificateExpiring => {
                let left_ms = (strength * 2.0 * 3600.0 * 1000.0) as i64;
                if let Some(certificate) = self.services[at].certificate.as_mut() {
                    certificate.requests = 0;
                }
                self.issue_certificate(at, now.plus_ms(left_ms));
            }
            FaultKind::OverRequested | FaultKind::IdleService => self.reintroduce_waste(index),
            FaultKind::NodeTrouble => {
                let touched: Vec<_> = (0..self.services.len())
                    .filter(|s| {
                        self.services[*s].volume.is_some()
                            && self.services[*s].pods.iter().any(|p| p.node == node)
                    })
                    .collect();
                let ids = |of: &[usize]| {
                    of.iter()
                        .map(|s| self.service_id_at(*s))
                        .chain([ServiceId::of_workload(self.name.clone(), "_", "Node", node)])
                        .collect::<Vec<_>>()
                };
                let (right, affected) = (ids(&touched), ids(&self.with_callers(touched)));
                let truth = &mut self.faults[index].truth;
                for (known, more) in [
                    (&mut truth.right_services, right),
                    (&mut truth.affected, affected),
                ] {
                    for id in more {
                        if !known.contains(&id) {
                            known.push(id);
                        }
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns Picket's action ids on all objects that a remedy for this service could change.
    pub(super) fn action_ids(&self, at: usize) -> Vec<Option<String>> {
        let spec = &self.services[at].spec;
        let mut keys = vec![objects::deployment_key(spec)];
        keys.extend((spec.volume_gib > 0).then(|| objects::volume_claim_key(spec)));
        keys.extend(spec.certificate.then(|| objects::certificate_key(spec)));
        let released = self.services[at].released.iter();
        keys.extend(released.map(|pod| pod.key(spec)));
        let mut ids: Vec<_> = keys
            .iter()
            .map(|key| {
                self.store
                    .get(key)
                    .and_then(|o| objects::annotation(o, objects::ACTION_ID_ANNOTATION))
                    .map(ToOwned::to_owned)
            })
            .collect();
        let policies = self.store.list(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            Some(spec.namespace),
        );
        ids.extend(
            policies
                .iter()
                .filter(|p| p["spec"]["podSelector"]["matchLabels"]["app"] == spec.name)
                .map(|p| {
                    objects::annotation(p, objects::ACTION_ID_ANNOTATION).map(ToOwned::to_owned)
                }),
        );
        ids
    }

    pub(super) fn end_fault(&mut self, index: usize, by: FaultEndedBy) {
        let now = self.now;
        if by == FaultEndedBy::Person {
            self.repair_manually(index);
        }
        let fault = &mut self.faults[index];
        fault.state = FaultState::Ended;
        fault.truth.end = Some(now);
        fault.truth.remedied_by = Some(by);
        fault.changed = true;
    }

    pub(crate) fn remedy_delay_ms(&self, at: usize) -> i64 {
        let slow = self.faults.iter().find(|f| {
            f.at == at && f.state == FaultState::Active && f.plan.luck == RemedyOutcome::Slow
        });
        slow.map_or(0, |fault| (fault.plan.slow_s * 1000.0) as i64)
    }

    pub(crate) fn issuer_refuses_first_renewal(&self, at: usize) -> bool {
        self.faults.iter().any(|f| {
            f.at == at
                && f.state == FaultState::Active
                && f.plan.kind == FaultKind::CertificateExpiring
                && f.plan.luck == RemedyOutcome::Fails
        })
    }
}
