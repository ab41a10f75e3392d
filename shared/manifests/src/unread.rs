//! Tells input that may hold a workload from input that plainly holds none.

use picket_files::spaces::NON_BREAKING;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{Kind, Object};
use serde_json::Value;

/// The ends of API groups whose objects describe pods, but start none.
const POLICY_GROUPS: [&str; 4] = [
    "kyverno.io",
    "gatekeeper.sh",
    "apiextensions.k8s.io",
    "admissionregistration.k8s.io",
];
/// The ends of API groups whose objects start no pod, unless they list containers.
const QUIET_GROUPS: [&str; 27] = [
    "k8s.io",
    "cert-manager.io",
    "external-secrets.io",
    "bitnami.com",
    "secrets.hashicorp.com",
    "traefik.io",
    "traefik.containo.us",
    "networking.istio.io",
    "security.istio.io",
    "telemetry.istio.io",
    "cilium.io",
    "projectcalico.org",
    "metallb.io",
    "linkerd.io",
    "projectcontour.io",
    "konghq.com",
    "source.toolkit.fluxcd.io",
    "notification.toolkit.fluxcd.io",
    "image.toolkit.fluxcd.io",
    "route.openshift.io",
    "image.openshift.io",
    "console.openshift.io",
    "gke.io",
    "cloud.google.com",
    "k8s.aws",
    "karpenter.sh",
    "backstage.io",
];
/// The same for the ends of kinds in any group.
const QUIET_KINDS: [&str; 22] = [
    "Monitor",
    "Monitoring",
    "Scrape",
    "Probe",
    "Rule",
    "Rules",
    "Policy",
    "Secret",
    "Route",
    "Class",
    "Binding",
    "Dashboard",
    "Datasource",
    "Folder",
    "Project",
    "ScaledObject",
    "Authentication",
    "Issuer",
    "User",
    "Topic",
    "AlertmanagerConfig",
    "ScrapeConfig",
];
/// Templates and programs from which other tools make manifests.
const SOURCE_EXTENSIONS: [&str; 12] = [
    "jsonnet",
    "libsonnet",
    "cue",
    "dhall",
    "tf",
    "tpl",
    "tmpl",
    "gotmpl",
    "template",
    "j2",
    "jinja",
    "manifest",
];

/// A folder that an Argo CD Application or a Flux Kustomization deploys without changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// `None` for the repository from which Flux itself is deployed.
    pub repository: Option<String>,
    pub path: String,
}

impl Pointer {
    pub(crate) fn of(owner: &Value) -> Option<Self> {
        let (spec, source) = (&owner["spec"], &owner["spec"]["source"]);
        let lacks = |of: &Value, fields: &[&str]| fields.iter().all(|name| of[name].is_null());
        let (repository, path) = match owner["kind"].as_str()? {
            "Kustomization"
                if spec["sourceRef"]["name"] == "flux-system"
                    && lacks(spec, &["patches", "components", "images"]) =>
            {
                (None, str_at(spec, "/path").unwrap_or("."))
            }
            "Application"
                if lacks(source, &["helm", "kustomize", "plugin"])
                    && matches!(
                        str_at(source, "/targetRevision"),
                        None | Some("HEAD" | "main" | "master")
                    ) =>
            {
                (
                    Some(str_at(source, "/repoURL")?.to_owned()),
                    str_at(source, "/path")?,
                )
            }
            _ => return None,
        };
        let path = path.to_owned();
        Some(Self { repository, path })
    }
}

/// An escape could spell any of these words.
pub(crate) fn may_be_manifest(text: &str) -> bool {
    let words = ["apiVersion", "containers", "releases:", "\\u00", "\\x"];
    words.iter().any(|word| text.contains(word))
}

/// Judges a file of a folder whose name is not that of a manifest.
pub(crate) fn why_file_matters(name: &str, read: impl Fn() -> String) -> Option<&'static str> {
    let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
    if extension == "tgz" {
        return Some("it may be a packaged chart; scan the output of `helm template`");
    }
    let is_source = SOURCE_EXTENSIONS.contains(&extension);
    let is_renamed =
        ["", "txt"].contains(&extension) || stem.ends_with(".yaml") || stem.ends_with(".yml");
    let text = (is_source || is_renamed).then(read)?;
    let lower = text.to_lowercase();
    let deploys = ["helm_release", "kubernetes_deployment", "releases:"]
        .iter()
        .any(|word| lower.contains(word))
        || (lower.contains("container")
            && ["apiversion", "deployment", "statefulset", "daemonset"]
                .iter()
                .any(|word| lower.contains(word)));
    if is_source && deploys {
        Some("Picket does not render this language; scan the manifests that it makes")
    } else {
        (text.contains("containers:") && text.lines().any(|line| line.starts_with("apiVersion:")))
            .then_some("its name does not end in .yaml, .yml or .json; give it as an argument")
    }
}

/// Judges a document without `apiVersion` or `kind`.
pub(crate) fn why_untyped_matters(document: &Value) -> Option<String> {
    if array_at(document, "/releases")
        .iter()
        .any(|one| one["chart"].is_string())
    {
        return Some("it is a Helmfile; scan the output of `helmfile template`".to_owned());
    }
    let is_workload = (document["kind"].as_str().and_then(Kind::from_name))
        .is_some_and(|kind| Kind::WORKLOADS.contains(&kind) && document["metadata"].is_object());
    (is_workload || has_containers(&document["spec"]))
        .then(|| "it looks like a workload, but lacks `apiVersion` or `kind`".to_owned())
}

/// Judges an object of a kind that no check reads. An operator may start pods for any custom one.
pub(crate) fn why_kind_matters(group: &str, kind: &str, object: &Value) -> Option<String> {
    let is_in = |groups: &[&str]| groups.iter().any(|end| group.ends_with(end));
    let name = str_at(object, "/metadata/name");
    let is_quiet = name.is_none()
        || !group.contains('.')
        || is_in(&QUIET_GROUPS)
        || QUIET_KINDS.iter().any(|end| kind.ends_with(end));
    let why = match kind {
        "Kustomization" if group.ends_with("k8s.io") => "must be rendered; scan its folder",
        _ if is_in(&POLICY_GROUPS) || (is_quiet && !has_containers(object)) => return None,
        "HelmRelease" | "HelmChart" => {
            "installs a chart; scan the output of `helm template` with its values"
        }
        "Application" | "ApplicationSet" | "Kustomization" => {
            "deploys what this scan has not rendered"
        }
        _ => "may start pods that Picket cannot see here; scan the cluster",
    };
    Some(format!("{kind} {} {why}", name.unwrap_or("without a name")))
}

/// Returns why a workload is no whole one.
pub(crate) fn why_incomplete(object: &Object, manifest: &Value) -> Option<&'static str> {
    if !Kind::WORKLOADS.contains(&object.kind) || manifest.pointer("/spec/workloadRef").is_some() {
        return None;
    }
    let needs_selector = matches!(
        object.kind,
        Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet
    );
    let has_image = object
        .containers()
        .any(|one| !one.fields["image"].is_null());
    if object.containers().next().is_none() {
        Some("has no containers")
    } else {
        (needs_selector && manifest["spec"]["selector"].is_null() && !has_image)
            .then_some("has neither a selector nor an image")
    }
}

/// Returns true if a non-breaking space has become a part of a key or of a value, where its author
/// meant an indentation or a separator.
pub(crate) fn has_stray_space(value: &Value) -> bool {
    /// These hold any text.
    const PROSE: [&str; 7] = [
        "annotations",
        "args",
        "command",
        "data",
        "description",
        "stringData",
        "value",
    ];
    let is_stray = |text: &str| {
        let mut words = text.split(NON_BREAKING);
        text.ends_with(NON_BREAKING)
            || words
                .next()
                .zip(words.next())
                .is_some_and(|(first, _)| first.is_empty() || first == "-" || first.ends_with(':'))
    };
    match value {
        Value::String(text) => is_stray(text),
        Value::Array(items) => items.iter().any(has_stray_space),
        Value::Object(fields) => fields.iter().any(|(key, field)| {
            is_stray(key) || (!PROSE.contains(&key.as_str()) && has_stray_space(field))
        }),
        _ => false,
    }
}

fn has_containers(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_containers),
        Value::Object(fields) => {
            !array_at(value, "/containers").is_empty() || fields.values().any(has_containers)
        }
        _ => false,
    }
}
