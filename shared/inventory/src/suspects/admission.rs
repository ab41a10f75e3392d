//! What admits a workload's pods to the cluster and to a node. The cluster says why it refuses a
//! pod, so such a change counts however old it is.

use super::target::{Trouble, containers};
use super::{Case, Fit, Support, keys};
use crate::Kind;
use crate::fields::{array_at, selects};
use picket_core::quantity::parse_json_field as amount;
use serde_json::{Value, json};

pub(super) const WEBHOOKS: [Kind; 2] = [
    Kind::ValidatingWebhookConfiguration,
    Kind::MutatingWebhookConfiguration,
];

pub(super) const KINDS: [Kind; 8] = [
    Kind::ResourceQuota,
    Kind::LimitRange,
    Kind::Namespace,
    Kind::Node,
    Kind::ServiceAccount,
    Kind::PersistentVolumeClaim,
    WEBHOOKS[0],
    WEBHOOKS[1],
];

const ENFORCE: &str = "pod-security.kubernetes.io/enforce";

pub(super) fn admits(case: &Case<'_>) -> Option<Fit> {
    let (target, name) = (case.target, &case.change.object.name);
    let fit = match case.kind {
        Kind::ResourceQuota if case.is_in_namespace() => quota(case),
        Kind::LimitRange if case.is_in_namespace() => limit_range(case),
        Kind::Namespace if *name == target.id.namespace => namespace(case),
        Kind::ServiceAccount if case.is_in_namespace() && case.versions().1.is_null() => {
            let is_named = target.says(&format!("serviceaccount {name:?} not found"));
            is_named.then(|| refusal(case, "their account is gone"))
        }
        Kind::PersistentVolumeClaim if case.is_in_namespace() => {
            let new = case.versions().1;
            let is_gone = new.is_null() || !new["metadata"]["deletionTimestamp"].is_null();
            let why = format!("new pods of {} cannot mount it", target.name());
            (is_gone && target.says(&format!("persistentvolumeclaim {name:?}")))
                .then(|| Fit::new(Support::Certain, why))
        }
        kind if WEBHOOKS.contains(&kind) => webhook(case),
        _ => None,
    }?;
    Some(dated(case, fit))
}

/// Dates an old change that the cluster's message confirms to the start of the failure, but before
/// any recent one.
fn dated(case: &Case<'_>, fit: Fit) -> Fit {
    let oldest = case.scene.failing.since.plus_ms(-super::LOOKBACK_MS);
    if fit.support == Support::Certain {
        fit.effective(case.change.at.max(oldest))
    } else {
        fit
    }
}

fn refusal(case: &Case<'_>, reason: &str) -> Fit {
    let why = format!("new pods of {} are refused: {reason}", case.target.name());
    Fit::new(Support::Certain, why)
}

fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

fn quota(case: &Case<'_>) -> Option<Fit> {
    let (old, new) = case.versions();
    let start = format!(" quota: {}", case.change.object.name);
    // "exceeded quota: NAME, requested: pods=1, …" or "failed quota: NAME: must specify cpu …"
    let lines = case.target.messages.lines();
    let details = lines.filter_map(|line| line.split_once(&start)?.1.strip_prefix([',', ':']));
    let words: Vec<_> = details
        .flat_map(|d| d.split([' ', ',', '=', ';']))
        .collect();
    let is_rescoped = ["scopes", "scopeSelector"]
        .iter()
        .any(|k| old["spec"][k] != new["spec"][k]);
    let (resource, _) = entries(&new["spec"]["hard"]).find(|(resource, limit)| {
        let before = amount(&old["spec"]["hard"][resource]);
        words.contains(&resource.as_str())
            && (is_rescoped || before.is_none() || amount(limit) < before)
    })?;
    let reason = if case.target.says(&format!("exceeded{start},")) {
        format!("they exceed its limit on {resource}")
    } else {
        format!("it demands a value for {resource}, and they have none")
    };
    Some(refusal(case, &reason))
}

fn limit_range(case: &Case<'_>) -> Option<Fit> {
    let (target, (old, new)) = (case.target, case.versions());
    let bound = |range: &Value, key: &str, resource: &str| {
        let limits = array_at(range, "/spec/limits").iter();
        let of_pods = limits.filter(|limit| limit["type"] != "PersistentVolumeClaim");
        of_pods
            .filter_map(|limit| amount(&limit[key][resource]))
            .reduce(f64::min)
    };
    for resource in ["cpu", "memory", "ephemeral-storage"] {
        let both = |key| (bound(old, key, resource), bound(new, key, resource));
        let fell = |key| matches!(both(key), (old, Some(new)) if old.is_none_or(|old| new < old));
        let rose = |key| both(key).1 > both(key).0;
        let is_gone = |key| matches!(both(key), (Some(_), None));
        let below_limit = format!("less than or equal to {resource} limit");
        let refusals = [
            ("max", fell("max"), format!("maximum {resource} usage")),
            ("min", rose("min"), format!("minimum {resource} usage")),
            (
                "maxLimitRequestRatio",
                fell("maxLimitRequestRatio"),
                format!("{resource} max limit to"),
            ),
            ("default", fell("default"), below_limit.clone()),
            ("defaultRequest", rose("defaultRequest"), below_limit),
            ("default", is_gone("default"), "must specify".to_owned()),
        ];
        if let Some((key, ..)) = refusals
            .iter()
            .find(|(_, is, text)| *is && target.says(text))
        {
            return Some(refusal(
                case,
                &format!("they violate its {key} for {resource}"),
            ));
        }
        let lacks = |key: &str| {
            let mut all = containers(target.template(case.after));
            all.any(|container| container["resources"][key][resource].is_null())
        };
        let mut new_pods = target
            .pods
            .iter()
            .filter(|pod| pod.created >= case.change.at);
        let support = if fell("default") && lacks("limits") {
            match resource {
                "memory" if target.says("OOM") => Some(Support::Certain),
                "cpu" if target.misbehaves => Some(Support::Opaque),
                _ => None,
            }
        } else {
            let is_default = rose("defaultRequest") && lacks("requests") && lacks("limits");
            let is_short = target.says(&format!("Insufficient {resource}"));
            (is_default && is_short).then_some(Support::Certain)
        };
        if let Some((support, pod)) = support.zip(new_pods.next()) {
            let why = format!(
                "new pods of {} get its default for {resource}",
                target.name()
            );
            return Some(Fit::new(support, why).effective(pod.created));
        }
    }
    None
}

fn namespace(case: &Case<'_>) -> Option<Fit> {
    let (old, new) = case.versions();
    let (old, new) = (&old["metadata"]["labels"], &new["metadata"]["labels"]);
    let levels = ["baseline", "restricted"];
    let level = |labels: &Value| levels.iter().position(|level| labels[ENFORCE] == *level);
    let version = format!("{ENFORCE}-version");
    let is_stricter =
        level(new) > level(old) || (level(new) == level(old) && new[&version] != old[&version]);
    if is_stricter && case.target.says("violates PodSecurity") {
        let fields = case
            .fields()
            .filter(|f| keys(f).any(|key| key.starts_with(ENFORCE)));
        let reason = format!("they violate the Pod Security level {}", new[ENFORCE]);
        return Some(refusal(case, &reason).of_fields(fields));
    }
    let configurations = WEBHOOKS
        .into_iter()
        .flat_map(|kind| case.after.list(kind, ""));
    let mut webhooks = configurations.flat_map(|(_, one)| array_at(one, "/webhooks"));
    let refusing = webhooks.find(|webhook| {
        let selector = &webhook["namespaceSelector"];
        refuses(case, webhook) && selects(selector, new) && !selects(selector, old)
    });
    if let Some(webhook) = refusing {
        return Some(refusal(
            case,
            &format!("the webhook {} now applies", webhook["name"]),
        ));
    }
    let is_mesh = |key: &str| key.contains("inject") || key.contains("istio.io/");
    let mesh: Vec<_> = case
        .fields()
        .filter(|field| keys(field).any(is_mesh))
        .collect();
    let why = format!(
        "it decides whether {} is in the service mesh",
        case.target.name()
    );
    (!mesh.is_empty() && case.target.misbehaves)
        .then(|| Fit::new(Support::Opaque, why).of_fields(mesh))
}

fn refuses(case: &Case<'_>, webhook: &Value) -> bool {
    // Names are unique only within one configuration, and a webhook that fails open can only deny.
    let how = if webhook["failurePolicy"] == "Ignore" {
        " denied"
    } else {
        ""
    };
    (case.target).says(&format!("webhook {}{how}", webhook["name"]))
}

fn webhook(case: &Case<'_>) -> Option<Fit> {
    let (old, new) = case.versions();
    let all = array_at(new, "/webhooks").iter();
    let mut changed = all.filter(|webhook| !array_at(old, "/webhooks").contains(webhook));
    if let Some(webhook) = changed.clone().find(|webhook| refuses(case, webhook)) {
        return Some(refusal(
            case,
            &format!("the webhook {} stands in their way", webhook["name"]),
        ));
    }
    let target = case.target;
    let namespace = case.after.get(Kind::Namespace, "", &target.id.namespace);
    let labels = &target.template(case.after)["metadata"]["labels"];
    let mutating = changed.find(|webhook| {
        let rules = array_at(webhook, "/rules").iter();
        let mut resources = rules.flat_map(|rule| array_at(rule, "/resources"));
        resources.any(|resource| resource == "pods" || resource == "*")
            && selects(
                &webhook["namespaceSelector"],
                &namespace["metadata"]["labels"],
            )
            && selects(&webhook["objectSelector"], labels)
    })?;
    let pod = target
        .pods
        .iter()
        .find(|pod| pod.created >= case.change.at)?;
    let why = format!(
        "the webhook {} can alter new pods of {}",
        mutating["name"],
        target.name()
    );
    (case.kind == Kind::MutatingWebhookConfiguration && target.trouble != Trouble::None)
        .then(|| Fit::new(Support::Opaque, why).effective(pod.created))
}

/// Fits a change after which a node no longer takes pods that wait for one.
pub(super) fn node(case: &Case<'_>) -> Option<Fit> {
    if case.kind != Kind::Node || case.target.trouble != Trouble::Unscheduled {
        return None;
    }
    let (old, new) = case.versions();
    let (spec, name) = (
        &case.target.template(case.after)["spec"],
        &case.change.object.name,
    );
    if old.is_null() || new.is_null() || node_obstacle(old, spec).is_some() {
        return None;
    }
    let (obstacle, message) = node_obstacle(new, spec)?;
    let why = format!(
        "pods of {} wait for a node, and {name} {obstacle}",
        case.target.name()
    );
    let fit = case
        .target
        .says(message)
        .then(|| Fit::new(Support::Certain, why))?;
    // Most clusters always have some nodes that a pod may not use.
    let nodes = case.after.list(Kind::Node, "");
    let is_last = nodes
        .iter()
        .all(|(_, node)| node_obstacle(node, spec).is_some());
    let support = if is_last {
        Support::Certain
    } else {
        Support::Likely
    };
    Some(dated(case, Fit { support, ..fit }))
}

/// Returns why a node does not take a pod with this `spec`, and the scheduler's word for that.
#[must_use]
pub fn node_obstacle(node: &Value, spec: &Value) -> Option<(String, &'static str)> {
    let keeps_out = |taint: &&Value| {
        let tolerates = |one: &Value| {
            let agrees = |key: &str| one[key].is_null() || one[key] == taint[key];
            agrees("key")
                && agrees("effect")
                && (one["operator"] == "Exists" || one["value"] == taint["value"])
        };
        taint["effect"] != "PreferNoSchedule"
            && !array_at(spec, "/tolerations").iter().any(tolerates)
    };
    let labels = &node["metadata"]["labels"];
    let required =
        &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let terms = array_at(required, "/nodeSelectorTerms");
    let has_labels = selects(&json!({"matchLabels": spec["nodeSelector"]}), labels)
        && (terms.is_empty() || terms.iter().any(|term| selects(term, labels)));
    if node["spec"]["unschedulable"] == true {
        Some(("is cordoned".to_owned(), "unschedulable"))
    } else if let Some(taint) = array_at(node, "/spec/taints").iter().find(keeps_out) {
        Some((
            format!("has the taint {}, which they do not tolerate", taint["key"]),
            "taint",
        ))
    } else {
        (!has_labels).then(|| {
            (
                "lacks a label that they require".to_owned(),
                "Pod's node affinity",
            )
        })
    }
}
