//! Decides when a fault ends: through a remedy in the cluster's objects, through a manual repair,
//! or by itself.

use super::lifecycle::ActiveFault;
use super::{FaultKind, RemedyOutcome};
use crate::cluster::SimCluster;
use crate::truth::FaultEndedBy;

impl FaultKind {
    /// Returns true if the fault affects users, as opposed to posing a risk or wasting resources.
    #[must_use]
    pub const fn harms_users(self) -> bool {
        !matches!(
            self,
            Self::CertificateExpiring
                | Self::SuspiciousWorkload
                | Self::OverRequested
                | Self::IdleService
        )
    }

    #[must_use]
    pub const fn has_unreliable_remedy(self) -> bool {
        matches!(
            self,
            Self::OomKill
                | Self::MemoryLeak
                | Self::LatencySpike
                | Self::SlowDependency
                | Self::ErrorSurge
                | Self::BadDeployment
                | Self::LoadSurge
                | Self::DiskFilling
                | Self::CertificateExpiring
        )
    }
}

impl SimCluster {
    pub(super) fn end_fault_if_resolved(&mut self, index: usize) {
        let fault = &self.faults[index];
        let (kind, at, now) = (fault.plan.kind, fault.at, self.now);
        if fault.manual_repair_at <= now {
            let by = if kind.ends_by_itself() {
                FaultEndedBy::Itself
            } else {
                FaultEndedBy::Person
            };
            self.end_fault(index, by);
            return;
        }
        if kind == FaultKind::SelfHealingDeployment
            && self.release_has_warmed_up_or_was_rolled_back(fault)
        {
            self.end_fault(index, FaultEndedBy::Itself);
            return;
        }
        self.maybe_hide_symptoms(index);
        if self.remedy_made_fault_worse(&self.faults[index])
            && self.faults[index].satisfied_at.is_none()
        {
            let wait = (self.faults[index].plan.person_after_s * 1000.0) as i64;
            let fault = &mut self.faults[index];
            fault.satisfied_at = Some(now);
            fault.manual_repair_at = fault.manual_repair_at.min(now.plus_ms(wait));
            return;
        }
        let fault = &self.faults[index];
        if let Some(since) = fault
            .satisfied_at
            .filter(|_| fault.plan.luck == RemedyOutcome::Slow && is_delayed_after_change(kind))
        {
            if now.since_ms(since) >= (fault.plan.slow_s * 1000.0) as i64 {
                let by = fault.satisfied_by;
                self.end_fault(index, by);
            }
            return;
        }
        if !self.is_remedy_applied(fault) {
            // A refused certificate request never changes the certificate, so count it as failed
            // immediately.
            let asked = kind == FaultKind::CertificateExpiring
                && fault.plan.luck == RemedyOutcome::Fails
                && !fault.failed_once
                && self.services[at]
                    .certificate
                    .as_ref()
                    .is_some_and(|c| c.requests > 0);
            if asked {
                self.fail_first_remedy(index);
            }
            return;
        }
        let by = if self
            .action_ids(at)
            .iter()
            .any(|id| id.is_some() && !fault.action_ids.contains(id))
        {
            FaultEndedBy::Picket
        } else {
            FaultEndedBy::Person
        };
        let luck = fault.plan.luck;
        let fault = &mut self.faults[index];
        fault.truth.remedied_at.get_or_insert(now);
        fault.changed = true;
        match luck {
            RemedyOutcome::Fails
                if !fault.failed_once && kind != FaultKind::CertificateExpiring =>
            {
                self.fail_first_remedy(index)
            }
            RemedyOutcome::Slow if is_delayed_after_change(kind) => {
                fault.satisfied_at = Some(now);
                fault.satisfied_by = by;
            }
            _ => self.end_fault(index, by),
        }
    }

    /// Makes the first attempt of the correct remedy fail, and schedules a manual repair.
    fn fail_first_remedy(&mut self, index: usize) {
        let (at, now) = (self.faults[index].at, self.now);
        let capacity = self.services[at]
            .volume
            .as_ref()
            .map_or(0.0, |v| v.capacity_bytes);
        // Start from the desired replicas, so that a first remedy that is still rolling out does
        // not count as the second attempt.
        let (ready, usual) = (
            f64::from(self.services[at].desired_replicas()),
            self.services[at].spec.usual_utilisation,
        );
        let wait = (self.faults[index].plan.person_after_s * 1000.0) as i64;
        let fault = &mut self.faults[index];
        fault.failed_once = true;
        fault.changed = true;
        fault.truth.remedied_at.get_or_insert(now);
        fault.manual_repair_at = fault.manual_repair_at.min(now.plus_ms(wait));
        // The second attempt needs newer pods, or an even larger limit, volume or replica count.
        fault.pods_before = now;
        fault.memory_demand_bytes *= 1.45;
        fault.volume_bytes = capacity;
        let crowd = (ready + 1.5) * 0.8 / (f64::from(fault.replicas.max(1)) * usual);
        fault.load_factor = (fault.load_factor * 1.3).max(crowd);
    }

    /// Returns true if the objects reflect the correct remedy.
    fn is_remedy_applied(&self, fault: &ActiveFault) -> bool {
        let service = &self.services[fault.at];
        let desired = service.desired_replicas() as usize;
        let all_ready = service.ready_pod_count() >= desired;
        // The controllers see a manual change only in the next step.
        let taken_up = self.now.since_ms(fault.started_at) >= 3_000;
        let replaced = || {
            all_ready
                && service
                    .pods
                    .iter()
                    .all(|p| p.created_at > fault.pods_before)
        };
        match fault.plan.kind {
            FaultKind::OomKill => {
                all_ready
                    && service
                        .pods
                        .iter()
                        .all(|p| p.memory_limit_bytes >= fault.memory_demand_bytes)
            }
            FaultKind::MemoryLeak | FaultKind::LatencySpike | FaultKind::SlowDependency => {
                replaced()
            }
            FaultKind::ErrorSurge | FaultKind::BadDeployment | FaultKind::CrashLoop => {
                let image = service
                    .deployment
                    .as_ref()
                    .is_some_and(|d| d.image != fault.bad_image);
                taken_up
                    && image
                    && all_ready
                    && service.pods.iter().all(|p| {
                        p.image != fault.bad_image
                            && p.created_at > faulty_pods_created_until(fault)
                    })
            }
            FaultKind::LoadSurge => {
                service.ready_pod_count() >= needed_replicas(fault, service.spec.usual_utilisation)
            }
            FaultKind::DiskFilling => service
                .volume
                .as_ref()
                .is_some_and(|v| v.capacity_bytes >= 1.2 * fault.volume_bytes),
            FaultKind::CertificateExpiring => service
                .certificate
                .as_ref()
                .is_some_and(|c| c.issued > fault.certificates),
            FaultKind::SuspiciousWorkload => service
                .pod_named(&fault.intruded_pod)
                .is_some_and(|pod| self.is_isolated(fault.at, pod)),
            FaultKind::OverRequested => {
                taken_up
                    && service
                        .deployment
                        .as_ref()
                        .is_some_and(|d| d.cpu_request <= 0.6 * fault.cpu_request)
            }
            FaultKind::IdleService => {
                taken_up
                    && service
                        .deployment
                        .as_ref()
                        .is_some_and(|d| d.replicas < fault.replicas)
                    && desired <= 1
            }
            _ => false,
        }
    }

    /// Returns true if the catalogue's remedy was applied and made the fault worse.
    pub(super) fn remedy_made_fault_worse(&self, fault: &ActiveFault) -> bool {
        let service = &self.services[fault.at];
        match fault.plan.kind {
            FaultKind::NoWayBack => {
                service
                    .deployment
                    .as_ref()
                    .is_some_and(|d| d.image != fault.bad_image)
                    && service.pods.iter().any(|p| {
                        p.is_ready()
                            && p.image != fault.bad_image
                            && p.created_at > fault.started_at
                    })
            }
            FaultKind::ScaleHurts => service.ready_pod_count() > fault.replicas as usize,
            _ => false,
        }
    }

    /// Hides the symptoms temporarily after a restart that does not fix the fault, if the fault's
    /// plan says so.
    fn maybe_hide_symptoms(&mut self, index: usize) {
        let fault = &self.faults[index];
        let hideable = matches!(
            fault.plan.kind,
            FaultKind::BadFeatureFlag
                | FaultKind::ThirdPartyOutage
                | FaultKind::ErrorSurge
                | FaultKind::BadDeployment
                | FaultKind::OomKill
        );
        let restarted = || {
            self.services[fault.at]
                .pods
                .iter()
                .all(|p| p.created_at > fault.started_at && p.is_ready())
        };
        let unchanged = self.services[fault.at]
            .deployment
            .as_ref()
            .is_some_and(|d| fault.bad_image.is_empty() || d.image == fault.bad_image);
        // A release also replaces the pods, so only pods created after its rollout count as
        // restarted.
        let wrong = fault.bad_image.is_empty()
            || self.services[fault.at]
                .pods
                .iter()
                .all(|p| p.created_at > fault.started_at.plus_ms(30_000));
        if hideable
            && fault.plan.wrong_hides_s > 0.0
            && fault.hidden_until.is_none()
            && unchanged
            && wrong
            && restarted()
        {
            let until = self.now.plus_ms((fault.plan.wrong_hides_s * 1000.0) as i64);
            self.faults[index].hidden_until = Some(until);
        }
    }

    /// Returns true if all pods of the self-healing release have warmed up, or if the release was
    /// rolled back.
    fn release_has_warmed_up_or_was_rolled_back(&self, fault: &ActiveFault) -> bool {
        let service = &self.services[fault.at];
        let out = service.pods.iter().all(|p| p.image == fault.bad_image);
        let warm = || {
            service.pods.iter().all(|p| {
                p.is_ready()
                    && self.now.since_ms(p.serving_since) > self.parameters.warm_after_s * 1000
            })
        };
        let undone = service
            .deployment
            .as_ref()
            .is_some_and(|d| d.image != fault.bad_image)
            && self.now.since_ms(fault.started_at) > 10_000;
        (out && warm()) || undone
    }
}

fn faulty_pods_created_until(fault: &ActiveFault) -> picket_core::time::Timestamp {
    if fault.failed_once {
        fault.pods_before
    } else {
        picket_core::time::Timestamp(i64::MIN)
    }
}

/// Returns true if the delay of a slow remedy starts once the rollout or scaling is complete. For
/// volumes and certificates, the simulated controllers add the delay instead.
const fn is_delayed_after_change(kind: FaultKind) -> bool {
    !matches!(
        kind,
        FaultKind::DiskFilling | FaultKind::CertificateExpiring
    )
}

/// Returns the number of replicas that keeps utilisation below 80 %.
pub(super) fn needed_replicas(fault: &ActiveFault, usual_utilisation: f64) -> usize {
    (f64::from(fault.replicas) * fault.load_factor * usual_utilisation / 0.8).ceil() as usize
}
