//! Checks that turn the reports of other tools into findings, one for each object or container.

use crate::exploits::Use;
use crate::images::{self, ByImage, SCAN_KINDS, Scan, Threat};
use picket_agent_runtime::{Check, CheckInputs, Found, workloads_and};
use picket_core::finding::FindingSeverity::{Critical, High, Low, Medium};
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{
    ClusterObjects, ContainerSpec, Failure, Kind, Object, ProblemSubject, pluralise,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const POLICY_KINDS: [Kind; 4] = [
    Kind::PolicyReport,
    Kind::ClusterPolicyReport,
    Kind::Report,
    Kind::ClusterReport,
];

pub const VULNERABLE_IMAGE: Check = Check {
    name: "vulnerable-image",
    controls: &[],
    kinds: workloads_and![Kind::VulnerabilityReport, Kind::VulnerabilityManifest],
    run: vulnerable_images,
};

pub const UNSCANNED_IMAGE: Check = Check {
    name: "unscanned-image",
    run: unscanned_images,
    ..VULNERABLE_IMAGE
};

pub const SECRET_IN_IMAGE: Check = Check {
    name: "secret-in-image",
    controls: &[],
    kinds: workloads_and![Kind::ExposedSecretReport],
    run: secrets_in_images,
};

pub const TRIVY: Check = Check {
    name: "trivy-report",
    controls: &[],
    kinds: workloads_and![Kind::ConfigAuditReport],
    run: |inputs| failed_rules(inputs.objects, &[Kind::ConfigAuditReport], &BTreeSet::new()),
};

pub const POLICIES: Check = Check {
    name: "policy-report",
    controls: &[],
    kinds: workloads_and![
        Kind::PolicyReport,
        Kind::ClusterPolicyReport,
        Kind::Report,
        Kind::ClusterReport
    ],
    run: |inputs| failed_rules(inputs.objects, &POLICY_KINDS, &BTreeSet::new()),
};

pub const KUBESCAPE: Check = Check {
    name: "kubescape-report",
    controls: &[],
    kinds: workloads_and![
        Kind::WorkloadConfigurationScan,
        Kind::WorkloadConfigurationScanSummary
    ],
    run: failed_controls,
};

fn containers(objects: &ClusterObjects) -> impl Iterator<Item = (&Object, ContainerSpec<'_>)> {
    let workloads = objects.workloads();
    workloads.flat_map(|workload| workload.containers().map(move |one| (workload, one)))
}

fn at_image(workload: &Object, container: ContainerSpec<'_>, mut found: Found) -> Found {
    let mut edits = crate::edits::Edits::of_container(workload, container);
    edits.blame("/image");
    found.container = Some(container.name.to_owned());
    edits.add_to(found)
}

fn vulnerable_images(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let (scans, has_kev) = (images::scans(inputs), images::exploits(inputs).has_kev());
    let describe = |(workload, container): (&Object, ContainerSpec<'_>)| {
        let Scan {
            count,
            rating,
            worst,
        } = scans.of(container)?;
        // Most images have a vulnerability that is rated critical but not exploited.
        let by_use = match worst[0].order() {
            (Use::Known, _) => Some(Critical),
            (Use::Likely { .. }, _) => Some(High),
            (_, Some(Critical)) => Some(Medium),
            (_, Some(High)) => Some(Low),
            _ => None,
        };
        // Only the list shows that a vulnerability is not exploited.
        let severity = by_use.max(rating.filter(|_| !has_kev))?;
        let mut summary = format!(
            "{container} has a vulnerable image ({}; {count} in all)",
            worst[0]
        );
        if !has_kev {
            summary += "; without a KEV list, the scanner's severity counts";
        }
        let mut found = Found::new(workload.subject(), severity, summary)
            .with_fix("Build the image again with the fixed packages, and roll it out");
        found.evidence.extend(worst.iter().map(describe_threat));
        Some(at_image(workload, container, found))
    };
    containers(inputs.objects).filter_map(describe).collect()
}

fn describe_threat(threat: &Threat<'_>) -> String {
    let package = threat.vulnerability.package;
    match threat.vulnerability.fixed_in {
        "" => format!("{threat}: {package}, which has no fix yet"),
        version => format!("{threat}: {package}, fixed in {version}"),
    }
}

/// Reports that are too large for etcd go missing, and those are often about the worst images.
fn unscanned_images(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let objects = inputs.objects;
    let has_scanner = SCAN_KINDS
        .iter()
        .any(|kind| objects.of_kind(*kind).next().is_some());
    if !has_scanner {
        return Vec::new();
    }
    let scans = images::scans(inputs);
    let describe = |(workload, container): (&Object, ContainerSpec<'_>)| {
        let summary = format!(
            "{container} has unknown vulnerabilities, because the report about its image is missing or empty"
        );
        let found = Found::new(workload.subject(), Low, summary)
            .with_fix("Look in the scanner's log for an image that it cannot read, or a report that is too large");
        at_image(workload, container, found)
    };
    let unscanned = containers(objects).filter(|(_, container)| scans.of(*container).is_none());
    unscanned.map(describe).collect()
}

fn secrets_in_images(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let secrets = ByImage::new(
        inputs.objects,
        &[Kind::ExposedSecretReport],
        |report| Some(array_at(&report.fields, "/secrets")).filter(|all| !all.is_empty()),
        |all| all.len(),
    );
    let describe = |(workload, container): (&Object, ContainerSpec<'_>)| {
        let all = secrets.of(container)?;
        let count = pluralise(all.len(), "secret");
        let summary = format!("{container} has an image in which Trivy found {count}");
        let mut found = Found::new(workload.subject(), High, summary)
            .with_fix("Revoke the secrets, and build the image without them");
        let places = all.iter().filter_map(|place| str_at(place, ""));
        found.evidence.extend(places.map(str::to_owned));
        Some(at_image(workload, container, found))
    };
    containers(inputs.objects).filter_map(describe).collect()
}

fn failed_controls(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let own = crate::profile()
        .checks
        .iter()
        .flat_map(|check| check.controls);
    // A summary lacks the titles and the fields.
    let kinds = match inputs
        .objects
        .of_kind(Kind::WorkloadConfigurationScan)
        .next()
    {
        Some(_) => [Kind::WorkloadConfigurationScan],
        None => [Kind::WorkloadConfigurationScanSummary],
    };
    failed_rules(inputs.objects, &kinds, &own.copied().collect())
}

/// Joins the failures of each object, without the rules that Picket checks itself.
fn failed_rules(objects: &ClusterObjects, kinds: &[Kind], own: &BTreeSet<&str>) -> Vec<Found> {
    let mut by_subject = BTreeMap::<_, BTreeMap<_, _>>::new();
    for report in kinds.iter().flat_map(|kind| objects.of_kind(*kind)) {
        for failure in report.failures().filter(|one| !own.contains(one.rule)) {
            if let Some(subject) = topmost(objects, &failure.subject) {
                // Kyverno repeats a rule under another name for the owners of pods.
                let key = (failure.rule, failure.title.trim_start_matches("autogen-"));
                by_subject
                    .entry(subject)
                    .or_default()
                    .insert(key, (failure, report));
            }
        }
    }
    let describe = |(subject, failures): (_, BTreeMap<_, (Failure<'_>, &Object)>)| {
        let mut failures: Vec<_> = failures.into_values().collect();
        failures.sort_by_key(|(failure, _)| Reverse(failure.severity));
        let (worst, report) = &failures[0];
        let count = pluralise(failures.len(), "rule");
        let summary = format!(
            "It fails {count} of another tool; the worst is {}",
            worst.rule
        );
        let fix = format!(
            "Read the details with `kubectl get -o yaml {}`",
            kubectl_arguments(report)
        );
        let mut found = Found::new(subject, worst.severity, summary).with_fix(fix);
        for (
            Failure {
                rule,
                title,
                severity,
                paths,
                ..
            },
            _,
        ) in &failures
        {
            found
                .evidence
                .push(format!("{rule} ({severity}) {title}").trim_end().to_owned());
            found.paths.extend(paths.iter().map(ToString::to_string));
        }
        found
    };
    by_subject.into_iter().map(describe).collect()
}

/// Names the group too, because several tools have a kind `Report`.
fn kubectl_arguments(report: &Object) -> String {
    let kind = format!("{}.{}", report.kind.plural(), report.kind.group());
    ProblemSubject {
        kind,
        ..report.subject()
    }
    .kubectl_arguments()
}

/// Returns the workload above a report's subject; `None` for what is left of an earlier release.
fn topmost(objects: &ClusterObjects, subject: &ProblemSubject) -> Option<ProblemSubject> {
    let kind = Kind::from_name(&subject.kind);
    let Some(object) = kind.and_then(|kind| objects.get(kind, &subject.namespace, &subject.name))
    else {
        // Manifests have no ReplicaSets, whose name is that of the Deployment and a hash.
        let owner = subject
            .name
            .rsplit_once('-')
            .filter(|_| kind == Some(Kind::ReplicaSet));
        let owner =
            owner.and_then(|(name, _)| objects.get(Kind::Deployment, &subject.namespace, name));
        return Some(owner.map_or_else(|| subject.clone(), Object::subject));
    };
    let is_old = object.kind == Kind::ReplicaSet && object.fields["spec"]["replicas"] == 0;
    (!is_old && !object.has_ended()).then(|| objects.workload_of(object).subject())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn deployment(name: &str, image: &str) -> Value {
        let pod = json!({"containers": [{"name": "app", "image": image}]});
        json!({"kind": "Deployment", "metadata": {"namespace": "shop", "name": name}, "spec": {"template": {"spec": pod}}})
    }

    fn texts(check: &Check, objects: &[Value]) -> Vec<String> {
        let stored = format!("{:?}", ClusterObjects::of_manifests(objects));
        assert!(!stored.contains("hunter2"), "{stored}");
        let text = |one: &Found| {
            format!(
                "{} {}: {}",
                one.severity,
                one.subject.name,
                one.evidence.first().map_or("", String::as_str)
            )
        };
        check.find_in(objects).iter().map(text).collect()
    }

    #[test]
    fn reports_belong_to_the_image_and_an_empty_one_means_unknown() {
        let trivy = |kind: &str, tag: &str, found: Value| {
            json!({"kind": kind, "metadata": {"name": tag}, "report": {
                "registry": {"server": "index.docker.io"}, "vulnerabilities": found, "secrets": found,
                "artifact": {"repository": "library/web", "tag": tag, "digest": format!("sha256:{tag}")}}})
        };
        let critical = json!([{"vulnerabilityID": "CVE-1", "severity": "CRITICAL", "resource": "zlib", "fixedVersion": "2"}]);
        let secret = json!([{"ruleID": "aws-key", "target": "/app/.env", "match": "hunter2"}]);
        let advisory = json!({"vulnerability": {"id": "GHSA-x", "severity": "High"}, "artifact": {"name": "jar"}, "relatedVulnerabilities": [{"id": "CVE-2"}]});
        let objects = [
            deployment("tagged", "web:1"),
            deployment("pinned", "docker.io/web:9@sha256:1"),
            deployment("empty", "web:2"),
            deployment("missing", "other.example/web:1"),
            deployment("grype", "registry.example:5000/api"),
            trivy("VulnerabilityReport", "1", critical),
            trivy("VulnerabilityReport", "2", json!([])),
            trivy("ExposedSecretReport", "2", secret),
            json!({"kind": "VulnerabilityManifest", "spec": {"payload": {"matches": [advisory]}},
                "metadata": {"name": "api", "annotations": {"kubescape.io/image-tag": "registry.example:5000/api:latest"}}}),
        ];
        assert_eq!(
            texts(&VULNERABLE_IMAGE, &objects),
            [
                "high grype: CVE-2, high: jar, which has no fix yet",
                "critical pinned: CVE-1, critical: zlib, fixed in 2",
                "critical tagged: CVE-1, critical: zlib, fixed in 2",
            ]
        );
        assert_eq!(
            texts(&UNSCANNED_IMAGE, &objects),
            ["low empty: ", "low missing: "]
        );
        assert_eq!(
            texts(&SECRET_IN_IMAGE, &objects),
            ["high empty: aws-key in /app/.env"]
        );
    }

    #[test]
    fn failed_rules_are_joined_at_the_workload() {
        let set = |name: &str, replicas: u32| {
            json!({"kind": "ReplicaSet", "spec": {"replicas": replicas}, "metadata": {"namespace": "shop", "name": name,
                "ownerReferences": [{"kind": "Deployment", "name": "api", "controller": true}]}})
        };
        let audit = |name: &str, severity: &str| {
            let labels = json!({"trivy-operator.resource.kind": "ReplicaSet", "trivy-operator.resource.name": name});
            json!({"kind": "ConfigAuditReport", "metadata": {"namespace": "shop", "name": name, "labels": labels}, "report": {"checks": [
                {"checkID": name, "title": "Title", "severity": severity, "success": false, "messages": ["hunter2"]},
                {"checkID": "passed", "severity": "CRITICAL", "success": true}]}})
        };
        let control = |status: &str, severity: &str| json!({"name": "Name", "status": {"status": status}, "severity": {"severity": severity}});
        let objects = [
            deployment("api", "api:1"),
            set("api-new", 1),
            set("api-old", 0),
            audit("api-new", "LOW"),
            audit("api-old", "HIGH"),
            json!({"kind": "PolicyReport", "metadata": {"namespace": "shop", "name": "a"}, "scope": {"kind": "Deployment", "name": "api"},
                "results": [{"policy": "owner", "rule": "label", "result": "fail", "message": "hunter2"}, {"policy": "other", "result": "pass", "severity": "high"}]}),
            json!({"kind": "ClusterReport", "metadata": {"name": "b"},
                "results": [{"policy": "quota", "result": "warn", "resources": [{"kind": "Namespace", "name": "shop"}]}]}),
            json!({"kind": "WorkloadConfigurationScan", "metadata": {"namespace": "shop", "name": "c",
                    "labels": {"kubescape.io/workload-kind": "Deployment", "kubescape.io/workload-name": "api"}},
                "spec": {"controls": {"C-0057": control("failed", "Critical"), "C-9998": control("passed", "Critical"), "C-9999": control("failed", "High")}}}),
        ];
        assert_eq!(texts(&TRIVY, &objects), ["low api: api-new (low) Title"]);
        let mut by_default = objects.clone();
        by_default.last_mut().unwrap()["kind"] = json!("WorkloadConfigurationScanSummary");
        assert_eq!(texts(&KUBESCAPE, &by_default), texts(&KUBESCAPE, &objects));
        assert_eq!(
            texts(&POLICIES, &objects),
            ["low shop: quota (low)", "medium api: owner (medium) label"]
        );
        assert_eq!(
            texts(&KUBESCAPE, &objects),
            ["high api: C-9999 (high) Name"]
        );
    }
}
