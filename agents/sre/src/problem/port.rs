//! Services that send requests to a port which none of their pods has.

use super::relations::{Backends, Fault, Relations};
use super::service::IndirectSymptom;
use super::{Impact, ProblemReason};
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::record::PodPorts;
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;

pub fn find_missing_ports(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let mut found = Vec::new();
    for (service, behind) in relations.services() {
        // Pods that are not ready count too, so that a rollout can bring a new port.
        let missing = ports_of(&service.fields)
            .iter()
            .filter(|port| !is_served(behind, port));
        found.extend(missing.filter_map(|port| symptom(relations, service, behind, port)));
    }
    found
}

fn ports_of(service: &Value) -> &[Value] {
    array_at(service, "/spec/ports")
}

fn is_served(behind: &Backends<'_>, port: &Value) -> bool {
    behind.values().flatten().any(|pod| pod.ports.serve(port))
}

fn symptom(
    relations: &Relations<'_>,
    service: &Object,
    behind: &Backends<'_>,
    port: &Value,
) -> Option<IndirectSymptom> {
    let (namespace, target) = (&service.namespace, PodPorts::target_of(port));
    let is_headless = service.fields["spec"]["clusterIP"] == "None";
    // The clients of a headless Service choose the port themselves.
    if is_headless || service.fields["spec"]["type"] == "ExternalName" {
        return None;
    }
    let (workload, _) = behind.first_key_value()?;
    let field = match str_at(port, "/name") {
        Some(name) => format!("spec.ports[name={name}].targetPort"),
        None => "spec.ports[0].targetPort".to_owned(),
    };
    let protocol = str_at(port, "/protocol").unwrap_or("TCP");
    let what = format!(
        "Service {} sends requests to {protocol} port {target} ({field}), which no pod of {} declares",
        service.name, workload.name
    );
    // A program can listen on a port that its pod does not declare, but a name must be declared.
    let what = if target.is_string() {
        what
    } else {
        format!("Suspected: {what}")
    };
    let advice = "Compare the target port with the pods' ports";
    let fault = Fault::new(service.subject(), ProblemReason::PortMismatch, what, advice);
    let are_declared = behind.values().flatten().all(|pod| pod.ports.are_declared);
    let by_service = relations.find_break(&service.subject(), |earlier| {
        let is_same = |old: &&Value| {
            old["name"] == port["name"]
                || (old["port"] == port["port"]
                    && ports_of(&service.fields)
                        .iter()
                        .all(|now| now["name"] != old["name"]))
        };
        let old = ports_of(earlier).iter().find(is_same)?;
        // Another version with the same target, as after a blue-green switch, may declare nothing.
        if PodPorts::target_of(old) == target
            && old["protocol"] == port["protocol"]
            && !are_declared
            && !target.is_string()
        {
            return None;
        }
        let has_port = |workload: &&ProblemSubject| {
            let mut pods = relations.workloads[*workload].live_pods();
            pods.any(|pod| pod.ports.serve(old))
        };
        relations
            .selected_by(namespace, earlier)
            .find(has_port)
            .cloned()
    });
    let by_template = || {
        let found = relations.find_break(workload, |earlier| {
            let ports = PodPorts::read(&earlier["spec"]["template"]["spec"]);
            ports.serve(port).then(|| workload.clone())
        });
        found.filter(|_| are_declared || target.is_string())
    };
    let works = |service: &Object, behind: &Backends<'_>| {
        ports_of(&service.fields)
            .iter()
            .any(|port| is_served(behind, port))
    };
    if let Some(change) = by_service.or_else(by_template) {
        let impact = if works(service, behind) {
            Impact::Degraded
        } else {
            Impact::Down
        };
        return relations.outage(fault, change, impact);
    }
    if !target.is_string() && !are_declared {
        return None;
    }
    // If a declared port has a Service, this one is probably an additional port, as for metrics.
    let is_reachable = relations.backends_in(namespace).any(|(name, pods)| {
        pods.contains_key(workload)
            && (relations.objects.get(Kind::Service, namespace, name))
                .is_some_and(|one| works(one, pods))
    });
    match (target.is_string(), is_reachable) {
        (false, true) => None,
        (true, false) => {
            let since = relations.settled_at(&service.subject())?;
            Some(fault.of(workload.clone(), Impact::Down, since))
        }
        _ => relations.risk(fault),
    }
}
