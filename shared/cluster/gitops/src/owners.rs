//! Finds the Application, Kustomization or HelmRelease that deploys an object. Anyone can forge a
//! tracking annotation, so an owner counts only if it lists the object and targets this cluster.

use crate::http::{array_at, text_at};
use crate::render::{Key, copies_into, is_owner, text_or};
use picket_core::owner::ManagingTool;
use serde_json::Value;

/// The names that Argo CD has for its own cluster.
const LOCAL_DESTINATIONS: [&str; 2] = ["https://kubernetes.default.svc", "in-cluster"];

pub(crate) fn lists(owner: &Value, key: &Key, live: Option<&Value>) -> bool {
    let is_object = |one: &Value| {
        one["kind"] == *key.kind && one["namespace"] == *key.namespace && one["name"] == *key.name
    };
    let is_entry = |entry: &Value| {
        let id = text_at(entry, "/id");
        id.starts_with(&format!("{}_{}_", key.namespace, key.name))
            && id.ends_with(&format!("_{}", key.kind))
    };
    // Before Flux 2.8, a HelmRelease has no inventory. Its rendering then shows the object.
    let is_labelled = || {
        let (own, labels) = (
            Key::of(owner, ""),
            live.map_or(&Value::Null, |live| &live["metadata"]["labels"]),
        );
        own.kind == "HelmRelease"
            && owner["status"]["inventory"].is_null()
            && labels["helm.toolkit.fluxcd.io/name"] == *own.name
            && labels["helm.toolkit.fluxcd.io/namespace"] == *own.namespace
            && text_or(&owner["spec"]["targetNamespace"], &own.namespace) == key.namespace
    };
    array_at(owner, "/status/resources").iter().any(is_object)
        || array_at(owner, "/status/inventory/entries")
            .iter()
            .any(is_entry)
        || is_labelled()
}

pub(crate) fn targets(owner: &Value, destination: &str) -> bool {
    let Some(named) = owner["spec"].get("destination") else {
        return owner["spec"]["kubeConfig"].is_null();
    };
    let mut names = ["/server", "/name"]
        .into_iter()
        .map(|at| text_at(named, at).trim_end_matches('/'));
    match destination {
        "" => names.any(|name| LOCAL_DESTINATIONS.contains(&name)),
        _ => names.any(|name| {
            !name.is_empty()
                && destination
                    .split(',')
                    .any(|one| one.trim().trim_end_matches('/') == name)
        }),
    }
}

/// Returns the name of the Application that the object's own marks claim.
pub(crate) fn claimed_application(live: Option<&Value>) -> Option<String> {
    match ManagingTool::detect_gitops_controller(live?)? {
        ManagingTool::ArgoCd { application } => Some(application),
        _ => None,
    }
}

/// Returns the object's owner, after the owner's own if it has one. `destination` has the names of this
/// cluster in an Argo CD that runs elsewhere.
pub(crate) fn find(
    objects: &[Value],
    key: &Key,
    live: Option<&Value>,
    destination: &str,
) -> Result<Vec<Value>, String> {
    let listing = |key: &Key, live, destination| -> Vec<&Value> {
        let is_other = |owner: &Value| Key::of(owner, "") != *key;
        objects
            .iter()
            .filter(|one| {
                is_owner(one) && is_other(one) && targets(one, destination) && lists(one, key, live)
            })
            .collect()
    };
    let mut owners = listing(key, live, destination);
    if let Some(claimed) = claimed_application(live).filter(|_| owners.len() > 1) {
        owners.retain(|owner| claimed.rsplit('_').next() == Some(text_at(owner, "/metadata/name")));
    }
    match owners[..] {
        [] => Ok(Vec::new()),
        [owner] => {
            // If clusters share a HelmRelease, only the manifest of its Kustomization is their own.
            let levels = if owner["kind"] == "HelmRelease" { 2 } else { 1 };
            let mut chain = vec![owner.clone()];
            for _ in 0..levels {
                if let [parent] = listing(&Key::of(&chain[0], ""), None, "")[..] {
                    chain.insert(0, parent.clone());
                }
            }
            Ok(chain)
        }
        [one, other, ..] => Err(format!(
            "both {} and {} deploy it",
            Key::of(one, ""),
            Key::of(other, "")
        )),
    }
}

/// Returns true for an Application that only a sync request deploys.
pub(crate) fn is_manual(owner: &Value) -> bool {
    owner["kind"] == "Application" && !crate::delivery::has_auto_sync(owner)
}

/// Returns true if the owner reverts a direct change by itself.
pub(crate) fn heals(owner: &Value) -> bool {
    let spec = &owner["spec"];
    match text_at(owner, "/kind") {
        "Application" => !is_manual(owner) && spec["syncPolicy"]["automated"]["selfHeal"] == true,
        "HelmRelease" => spec["driftDetection"]["mode"] == "enabled" && spec["suspend"] != true,
        _ => spec["suspend"] != true,
    }
}

/// Returns the owner's sources in Flux, as far as the cluster has them. Those of an ExternalArtifact are
/// the ones from which it is copied.
pub(crate) fn sources_of<'a>(owner: &Value, objects: &'a [Value]) -> Vec<&'a Value> {
    let reference = &owner["spec"]["sourceRef"];
    if reference["kind"] != "ExternalArtifact" {
        return Vec::from_iter(source_named(reference, owner, objects));
    }
    let namespace = text_or(
        &reference["namespace"],
        text_at(owner, "/metadata/namespace"),
    );
    let mut sources = Vec::new();
    for generator in objects
        .iter()
        .filter(|one| one["metadata"]["namespace"] == namespace)
    {
        for (source, ..) in copies_into(generator, &reference["name"]) {
            sources.extend(source_named(source, generator, objects));
        }
    }
    sources
}

fn source_named<'a>(reference: &Value, owner: &Value, objects: &'a [Value]) -> Option<&'a Value> {
    let namespace = text_or(
        &reference["namespace"],
        text_at(owner, "/metadata/namespace"),
    );
    let is_named = |one: &&Value| {
        one["kind"] == reference["kind"] && one["metadata"]["name"] == reference["name"]
    };
    objects
        .iter()
        .filter(is_named)
        .find(|one| one["metadata"]["namespace"] == namespace)
}

/// Returns the git repositories that the owner names, each with its path.
pub(crate) fn repositories<'a>(owner: &'a Value, objects: &'a [Value]) -> Vec<(&'a str, &'a str)> {
    let sources = array_at(owner, "/spec/sources")
        .iter()
        .chain(owner.pointer("/spec/source"));
    let of_argo = sources
        .filter(|one| one["chart"].is_null())
        .map(|one| (text_at(one, "/repoURL"), text_at(one, "/path")));
    let of_flux = sources_of(owner, objects)
        .into_iter()
        .map(|source| (text_at(source, "/spec/url"), text_at(owner, "/spec/path")));
    of_argo.chain(of_flux).collect()
}
