//! Plans the containment of a pod: first the deny rules, which do nothing until a pod has the
//! quarantine label, and then the label. In this order the pod is never without a policy.

#[cfg(test)]
mod tests;

use picket_agent_runtime::{Plan, PlanInputs};
use picket_core::action::Remediation;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ids::ServiceId;
use picket_core::isolation::{ALWAYS_OPEN, Isolation, calico_rule, cilium_rule};
use picket_core::quarantine::{LABEL, label_value, pod_policy_name};
use picket_inventory::{ClusterObjects, Kind, Object};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Minimum score of a serious security event (direct signals score 10).
pub const SERIOUS_EVENT_SCORE: f64 = 5.0;
/// One rule alone fires too often by mistake.
const RULES_WITHOUT_APPROVAL_MIN: usize = 2;
/// If replacements are taken over too, a further quarantine only adds a pod.
const QUARANTINED_PODS_MAX: usize = 3;

/// The kinds without which nothing can be said about a pod's isolation.
const NEEDED: [Kind; 5] = [
    Kind::Deployment,
    Kind::ReplicaSet,
    Kind::Pod,
    Kind::Service,
    Kind::NetworkPolicy,
];

/// The API server has an APIService for each version that it serves. Version `v1alpha1` of this
/// group has only the predecessor of ClusterNetworkPolicy.
const CLUSTER_POLICY_APIS: [&str; 3] = [
    "v1alpha2.policy.networking.k8s.io",
    "v1beta1.policy.networking.k8s.io",
    "v1.policy.networking.k8s.io",
];

/// Returns `None` unless the service has a security event.
pub fn plan(inputs: &PlanInputs<'_>) -> Option<Plan> {
    let (service, objects) = (inputs.service, inputs.cluster.objects);
    let mut events: Vec<_> = inputs.incident.anomalies.iter().collect();
    events.retain(|a| a.service == *service && a.symptom == Symptom::SecurityFinding);
    if events.is_empty() {
        return None;
    }
    let unknown = NEEDED.iter().find_map(|kind| objects.why_unknown(*kind));
    let pod = match choose_pod(inputs, &events, unknown.is_none()) {
        Ok(pod) => pod,
        Err(why) => return Some(Plan::new(Err(why))),
    };
    let rules: BTreeSet<_> = events.iter().filter_map(|a| a.object.as_ref()).collect();
    let has_one_rule = rules.len() < RULES_WITHOUT_APPROVAL_MIN;
    let rule = missing_deny_rule(inputs);
    let mut note = vec![match rule {
        Some(_) => format!("This affects no pod until a later step quarantines {pod}."),
        None => "A replacement starts, and the pod stays for examination.".to_owned(),
    }];
    if has_one_rule {
        note.push("This needs approval: only one rule has fired.".to_owned());
    }
    // The list of policies comes last, because a long note is cut.
    note.push(format!("What remains open: {}.", ALWAYS_OPEN.join("; ")));
    note.push(match (&unknown, gap(objects, service, pod)) {
        (Some(why), _) => {
            format!("This needs approval: which policies select the pod is unknown, as {why}.")
        }
        (None, Some(gap)) => format!("After all steps the pod is {gap}."),
        (None, None) => "No NetworkPolicy will admit its traffic; a probe checks whether the \
                         network plugin enforces that."
            .to_owned(),
    });
    let label = Remediation::QuarantinePod { pod: pod.into() };
    let by_hand = |plugin, rule| {
        format!("with {plugin}, apply this rule to override all allow rules:\n{rule}")
    };
    Some(Plan {
        next: Ok(rule.unwrap_or(label)),
        note: note.join(" "),
        details: vec![
            by_hand("Cilium", cilium_rule(service)),
            by_hand("Calico", calico_rule(service)),
        ],
        needs_approval: has_one_rule || unknown.is_some(),
    })
}

/// Returns the pod of the most serious event, among those that are still part of the workload.
fn choose_pod<'a>(
    inputs: &PlanInputs<'_>,
    events: &[&'a Anomaly],
    are_objects_known: bool,
) -> Result<&'a str, String> {
    let (service, objects) = (inputs.service, inputs.cluster.objects);
    if service.kind().is_some() {
        return Err("only a Deployment replaces a pod that is taken out of it".into());
    }
    let mut serious = events.to_vec();
    serious.retain(|event| event.score >= SERIOUS_EVENT_SCORE && event.pod.is_some());
    if serious.is_empty() {
        return Err("no serious event names a pod".into());
    }
    let value = label_value(&service.name);
    let mut contained = BTreeSet::new();
    for pod in objects.in_namespace(Kind::Pod, &service.namespace) {
        if pod.fields["metadata"]["labels"][LABEL] == value.as_str() {
            contained.insert(pod.name.as_str());
        }
    }
    for step in inputs.finished.iter().filter(|s| s.service == *service) {
        if let Remediation::QuarantinePod { pod } = &step.remediation {
            contained.insert(pod.as_str());
        }
    }
    let is_member = |name: &str| {
        let pod = objects.get(Kind::Pod, &service.namespace, name);
        pod.filter(|pod| !pod.has_ended()).is_some_and(|pod| {
            let owner = objects.workload_of(pod);
            owner.kind == Kind::Deployment && owner.name == service.name
        })
    };
    serious.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.onset.cmp(&b.onset)));
    let mut pods = serious.into_iter().filter_map(|event| event.pod.as_deref());
    match pods.find(|pod| !contained.contains(pod) && (!are_objects_known || is_member(pod))) {
        None => Err("its suspect pods are gone, or were quarantined before".into()),
        Some(_) if contained.len() >= QUARANTINED_PODS_MAX => Err(format!(
            "{} of its pods were quarantined and the events go on",
            contained.len()
        )),
        Some(pod) => Ok(pod),
    }
}

fn missing_deny_rule(inputs: &PlanInputs<'_>) -> Option<Remediation> {
    let (service, objects) = (inputs.service, inputs.cluster.objects);
    let name = pod_policy_name(&service.name);
    let is_in_force = objects.why_unknown(Kind::NetworkPolicy).is_none()
        && objects
            .get(Kind::NetworkPolicy, &service.namespace, &name)
            .is_some_and(|policy| {
                policy.fields["spec"]["podSelector"]["matchLabels"][LABEL]
                    == label_value(&service.name)
            });
    let has_finished = |cluster_wide| {
        let rule = Remediation::DenyTraffic { cluster_wide };
        let mut steps = inputs.finished.iter();
        steps.any(|step| step.service == *service && step.remediation == rule)
    };
    let is_served = |name: &&str| objects.get(Kind::ApiService, "", name).is_some();
    if !is_in_force && !has_finished(false) {
        return Some(Remediation::DenyTraffic {
            cluster_wide: false,
        });
    }
    (CLUSTER_POLICY_APIS.iter().any(is_served) && !has_finished(true))
        .then_some(Remediation::DenyTraffic { cluster_wide: true })
}

/// Returns why the pod will not be isolated.
fn gap(objects: &ClusterObjects, service: &ServiceId, pod: &str) -> Option<String> {
    let namespace = &service.namespace;
    let workload = objects.get(Kind::Deployment, namespace, &service.name)?;
    let metadata = &objects.get(Kind::Pod, namespace, pod)?.fields["metadata"];
    let pod = json!({"metadata": metadata, "spec": workload.pod_spec()});
    let all = |kind| -> Vec<Value> {
        let fields = |object: &Object| object.fields.clone();
        objects.in_namespace(kind, namespace).map(fields).collect()
    };
    let (services, policies) = (all(Kind::Service), all(Kind::NetworkPolicy));
    let selector = &workload.fields["spec"]["selector"];
    Isolation::evaluate(service, &pod, selector, &services, &policies).gap()
}
