//! The Pod Security Standards of Kubernetes, as checks.

mod baseline;
#[cfg(test)]
mod generated;
mod part;
mod restricted;
mod standard;
#[cfg(test)]
mod tests;

pub use standard::Standard;

use crate::system::is_system;
use part::Part;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::{ClusterObjects, ContainerRole, ContainerSpec, Kind, Object};
use std::collections::BTreeSet;

struct Rule {
    judge: fn(&mut Part<'_>),
    severity: FindingSeverity,
    /// Continues a sentence that starts with the pod or the container.
    problem: &'static str,
    fix: &'static str,
}

macro_rules! check {
    ($name:literal, $controls:expr, $severity:ident, $judge:path, $problem:literal, $fix:literal) => {
        Check {
            name: $name,
            controls: &$controls,
            kinds: &Kind::WORKLOADS,
            run: |inputs| {
                let rule = Rule {
                    judge: $judge,
                    severity: FindingSeverity::$severity,
                    problem: $problem,
                    fix: $fix,
                };
                rule.run(inputs, $name == PRIVILEGED)
            },
        }
    };
}

/// The only check whose field is known of a container that a webhook has added to a pod.
const PRIVILEGED: &str = "privileged-container";
/// The baseline standard has the first of [`CHECKS`], and the restricted one has all.
const BASELINE_COUNT: usize = 13;

pub const CHECKS: &[Check] = &[
    check!(
        "privileged-container",
        ["C-0057"],
        High,
        baseline::privileged,
        "is privileged, so an attacker in it can control its node",
        "Remove securityContext.privileged, and add only the capabilities that the container needs"
    ),
    check!(
        "host-process",
        [],
        High,
        baseline::host_process,
        "runs as a process of its Windows node",
        "Remove windowsOptions.hostProcess"
    ),
    check!(
        "host-network",
        ["C-0041"],
        High,
        baseline::host_network,
        "uses the network of its node, which no NetworkPolicy restricts",
        "Remove hostNetwork, and publish the ports with a Service"
    ),
    check!(
        "host-pid-ipc",
        ["C-0038"],
        High,
        baseline::host_pid_ipc,
        "shares the processes or the shared memory of its node",
        "Remove hostPID and hostIPC"
    ),
    check!(
        "host-path-volume",
        ["C-0048", "C-0045", "C-0074"],
        High,
        baseline::host_path,
        "mounts files of its node",
        "Move the data to another type of volume, or mount only the folder that the pod needs, read-only"
    ),
    check!(
        "added-capabilities",
        ["C-0046"],
        High,
        baseline::capabilities,
        "adds capabilities beyond the defaults",
        "Remove these capabilities from securityContext.capabilities.add"
    ),
    check!(
        "host-port",
        ["C-0044"],
        Medium,
        baseline::host_port,
        "listens on a port of its node",
        "Remove hostPort, and publish the port with a Service"
    ),
    check!(
        "probe-host",
        [],
        Medium,
        baseline::probe_host,
        "has a probe or hook that makes the kubelet call another host",
        "Remove the host, so that the kubelet calls the pod"
    ),
    check!(
        "unconfined-apparmor",
        [],
        Medium,
        baseline::app_armor,
        "switches AppArmor off",
        "Use the profile RuntimeDefault or a Localhost profile"
    ),
    check!(
        "unconfined-seccomp",
        ["C-0055", "C-0210"],
        Medium,
        baseline::seccomp,
        "switches the filter of system calls off",
        "Use the seccomp profile RuntimeDefault or a Localhost profile"
    ),
    check!(
        "custom-selinux",
        [],
        Medium,
        baseline::selinux,
        "sets an SELinux user, role or type that is not meant for containers",
        "Remove these fields from securityContext.seLinuxOptions"
    ),
    check!(
        "unmasked-proc",
        [],
        Medium,
        baseline::proc_mount,
        "sees the parts of /proc that are usually hidden",
        "Remove securityContext.procMount"
    ),
    check!(
        "unsafe-sysctls",
        [],
        Medium,
        baseline::sysctls,
        "sets kernel parameters that can affect other pods",
        "Remove these parameters from securityContext.sysctls"
    ),
    check!(
        "root-user",
        ["C-0013"],
        Medium,
        restricted::root_user,
        "asks to run as root",
        "Set runAsUser to a user that can run the image"
    ),
    check!(
        "root-allowed",
        ["C-0013"],
        Low,
        restricted::non_root,
        "does not forbid running as root",
        "Set runAsNonRoot to true. If the image's user is root, also set runAsUser"
    ),
    check!(
        "privilege-escalation",
        ["C-0016"],
        Low,
        restricted::privilege_escalation,
        "lets its processes gain privileges, for example through setuid programs",
        "Set allowPrivilegeEscalation to false"
    ),
    check!(
        "kept-capabilities",
        ["C-0046"],
        Low,
        restricted::capabilities,
        "keeps capabilities that few programs need",
        "Drop ALL capabilities, and add at most NET_BIND_SERVICE"
    ),
    check!(
        "missing-seccomp",
        ["C-0055", "C-0210"],
        Low,
        restricted::seccomp,
        "has no seccomp profile, so it may make any system call",
        "Set seccompProfile.type to RuntimeDefault"
    ),
    check!(
        "volume-type",
        [],
        Low,
        restricted::volume_type,
        "mounts storage without a claim",
        "Mount the storage through a PersistentVolumeClaim"
    ),
];

impl Rule {
    fn run(&self, inputs: &CheckInputs<'_>, judges_injected: bool) -> Vec<Found> {
        let objects = inputs.objects;
        let standard = inputs.supplied.get().copied();
        let standard = standard.unwrap_or(Standard::RESTRICTED_LATEST);
        // Of a pod that comes from a template, the inventory keeps few fields, and not the image.
        let can_judge = |holder: &Object, container: &ContainerSpec<'_>| {
            judges_injected
                || !container.fields["image"].is_null()
                || !holder.is_created_from_template()
        };
        let mut found = Vec::new();
        for workload in objects.workloads() {
            let containers = workload.containers().filter(|own| can_judge(workload, own));
            for container in [None].into_iter().chain(containers.map(Some)) {
                let part = Part::new(standard, workload, workload, container);
                found.extend(self.find(objects, workload, part));
            }
        }
        // Webhooks and `kubectl debug` add containers that are in no template.
        let mut seen = BTreeSet::new();
        for pod in objects.pods_with_added_containers() {
            let workload = objects.template_of(objects.workload_of(pod));
            for container in pod.containers().filter(|own| can_judge(pod, own)) {
                if workload.containers().all(|own| own.name != container.name)
                    && let Some(mut added) = self.find(
                        objects,
                        workload,
                        Part::new(standard, workload, pod, Some(container)),
                    )
                    && seen.insert((workload.subject(), container.name))
                {
                    let evidence = format!("It is in pod {}, but not in the template", pod.name);
                    added.evidence.push(evidence);
                    added.patch = None;
                    found.push(added);
                }
            }
        }
        found
    }

    fn find(
        &self,
        objects: &ClusterObjects,
        workload: &Object,
        mut part: Part<'_>,
    ) -> Option<Found> {
        (self.judge)(&mut part);
        if part.edits.is_empty() {
            return None;
        }
        let mut summary = match part.container {
            Some(container) => format!("{container} {}", self.problem),
            None => format!("The pod {}", self.problem),
        };
        if !part.names.is_empty() {
            summary = format!("{summary}: {}", part.names.join(", "));
        }
        let fix = match part.container.map(|container| container.role) {
            Some(ContainerRole::Ephemeral) => {
                "Delete the pod when the debugging is over; an ephemeral container cannot be removed"
            }
            _ => self.fix,
        };
        let mut found = Found::new(workload.subject(), self.severity, summary).with_fix(fix);
        found.container = part.container.map(|container| container.name.to_owned());
        found.is_system = is_system(objects, workload);
        found.controls = part.controls;
        Some(part.edits.add_to(found))
    }
}
