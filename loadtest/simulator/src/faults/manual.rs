//! Simulates manual changes by operators, who repair faults, delete quarantined pods and
//! over-provision services.

use super::FaultKind;
use crate::cluster::SimCluster;
use crate::objects;
use crate::topology::CPU_REQUEST_SHARE;
use serde_json::json;

impl SimCluster {
    /// Repairs faults that persist in the cluster's state. Others, such as a stuck process,
    /// need no change, because their effects stop when the fault ends.
    pub(super) fn repair_manually(&mut self, index: usize) {
        let fault = &self.faults[index];
        let (at, kind, used_before) = (fault.at, fault.plan.kind, fault.volume_used_bytes);
        match kind {
            FaultKind::CertificateExpiring => {
                let life_ms = (self.parameters.certificate_life_s * 1000.0) as i64;
                self.issue_certificate(at, self.now.plus_ms(life_ms));
            }
            FaultKind::ErrorSurge | FaultKind::BadDeployment | FaultKind::CrashLoop => {
                self.roll_back_manually(index);
            }
            FaultKind::DiskFilling => {
                if let Some(volume) = self.services[at].volume.as_mut() {
                    volume.used_bytes = volume.used_bytes.min(used_before);
                }
            }
            FaultKind::OverRequested => {
                let usual = self.services[at].spec.full_load_cores * CPU_REQUEST_SHARE;
                self.set_cpu_request(at, usual);
            }
            FaultKind::IdleService => self.scale_manually(at, 0),
            _ => {}
        }
    }

    /// Restores the wasteful configuration if it has been corrected.
    pub(super) fn reintroduce_waste(&mut self, index: usize) {
        let at = self.faults[index].at;
        let (spec, view) = (
            &self.services[at].spec,
            self.services[at].deployment.as_ref(),
        );
        let (cores, replicas) = (spec.cpu_request(), spec.replicas);
        match self.faults[index].plan.kind {
            FaultKind::OverRequested => {
                if view.is_some_and(|d| d.cpu_request < cores) {
                    self.set_cpu_request(at, cores);
                }
                self.faults[index].cpu_request = cores;
            }
            FaultKind::IdleService => {
                if view.is_some_and(|d| d.replicas < replicas) {
                    self.scale_manually(at, replicas);
                }
                self.faults[index].replicas = replicas;
            }
            _ => {}
        }
    }

    /// Picket reads the history of changes, so a harmful release must not heal where it stands.
    fn roll_back_manually(&mut self, index: usize) {
        let (fault, now) = (&self.faults[index], self.now.to_rfc3339());
        let key = objects::deployment_key(&self.services[fault.at].spec);
        self.store.update(&key, |deployment| {
            let template = &mut deployment["spec"]["template"];
            if template["spec"]["containers"][0]["image"] == fault.bad_image {
                *template = fault.template_before.clone();
                deployment["metadata"]["managedFields"] = json!([{
                    "manager": "kubectl", "operation": "Update", "apiVersion": "apps/v1", "time": now
                }]);
            }
        });
    }

    fn set_cpu_request(&mut self, at: usize, cores: f64) {
        let spec = self.services[at].spec.clone();
        let limit = cores.max(spec.cpu_request()).max(spec.full_load_cores);
        let milli = |cores: f64| json!(format!("{}m", (cores * 1000.0).round()));
        self.store
            .update(&objects::deployment_key(&spec), |deployment| {
                let resources =
                    &mut deployment["spec"]["template"]["spec"]["containers"][0]["resources"];
                resources["requests"]["cpu"] = milli(cores);
                resources["limits"]["cpu"] = milli(limit);
            });
    }

    fn scale_manually(&mut self, at: usize, replicas: u32) {
        let key = objects::deployment_key(&self.services[at].spec);
        self.store.update(&key, |deployment| {
            deployment["spec"]["replicas"] = json!(replicas)
        });
    }

    /// Deletes each quarantined pod once an operator has examined it.
    pub(super) fn delete_examined_pods(&mut self) {
        if !self.parameters.delete_quarantined_pods {
            return;
        }
        for fault in &self.faults {
            let service = &self.services[fault.at];
            let is_examined =
                |end| self.now.since_ms(end) as f64 >= fault.plan.person_after_s * 1000.0;
            if let Some(pod) = service
                .released
                .iter()
                .find(|pod| pod.name == fault.intruded_pod)
                && fault.truth.end.is_some_and(is_examined)
            {
                _ = self.store.delete(&pod.key(&service.spec), None);
            }
        }
    }
}
