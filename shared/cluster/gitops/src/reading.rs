//! Reads the files that an action needs from a branch.

use crate::git::{Entry, File, Query};
use crate::http::{items, text};
use crate::live::Live;
use crate::location::Location;
use crate::manifest::{self, Manifest, ObjectKey};
use crate::plan::{self, Reading};
use crate::pointer;
use crate::settings::{GitOpsEntry, HelmValues};
use crate::trailer::{self, Trailers};
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::outcome::{IN_GIT, ObjectRef, Receipt};
use picket_core::ports::{PortError, PortResult};
use picket_core::proposal::Work;
use picket_core::quarantine::PodSelector;
use serde_json::Value;

/// Maximum number of a file's commits that are searched for a different pod template.
const HISTORY_MAX: usize = 50;

/// The relevant files below the configured folder.
struct Folder {
    manifests: Vec<File>,
    kustomizations: Vec<File>,
    charts: Vec<String>,
}

/// Reads the branch at `head` for the work.
pub(crate) async fn read(
    location: &Location,
    work: &Work,
    head: &str,
    live: Live<'_>,
) -> PortResult<Reading> {
    let action = work.action();
    let at = plan::target(action);
    let mut reading = Reading {
        branch: location.mirror.name(),
        ..Reading::default()
    };
    if matches!(action.remediation, Remediation::RenewCertificate { .. }) {
        return Err(refused(
            &at,
            "a certificate can be renewed only through the cluster's API, not through git",
        ));
    }
    if let Some(values) = helm_values(&location.entry, action) {
        plan::helm::ensure_applicable(values, action, live.object)
            .map_err(|why| refused(&at, &why))?;
        reading.path = manifest::joined(location.entry.folder(), &values.file);
        let missing = || refused(&at, &format!("{} does not exist", reading.path));
        reading.file = Some(
            location
                .mirror
                .file(head, &reading.path)
                .await?
                .ok_or_else(missing)?,
        );
        reading.helm = Some(values.clone());
    } else if let Remediation::Quarantine = action.remediation {
        policy(location, action, head, &mut reading).await?;
    } else {
        let folder = folder(location, head, &at.name).await?;
        let (file, _) = editable_manifest(location, &folder, &at, action.kind())?;
        reading.path.clone_from(&file.path);
        reading.file = Some(file);
    }
    match work {
        Work::Do { action } if matches!(action.remediation, Remediation::Rollback { .. }) => {
            reading.earlier = other_template(location, head, &reading, &at, live.revision).await?;
        }
        Work::Undo { receipt, .. } => {
            read_for_undo(location, head, &at, receipt, &mut reading).await?
        }
        Work::Do { .. } => {}
    }
    Ok(reading)
}

/// Returns the Helm values from which the action's target is rendered.
pub(crate) fn helm_values<'a>(entry: &'a GitOpsEntry, action: &Action) -> Option<&'a HelmValues> {
    let is_workload = plan::object_key(&plan::target(action)).kind == "Deployment";
    entry.helm_values(&action.service).filter(|_| is_workload)
}

/// Returns false only if no file in the folder can be a manifest of the object.
pub(crate) async fn may_define(
    location: &Location,
    head: &str,
    key: ObjectKey<'_>,
) -> PortResult<bool> {
    let folder = folder(location, head, key.name).await?;
    Ok(manifest::find(&folder.manifests, key) != Ok(None))
}

fn no_manifest(location: &Location, at: &ObjectRef) -> PortError {
    let (key, below) = (plan::object_key(at), location.entry.folder());
    let mut why = format!(
        "no manifest below `{below}` of {} defines it",
        location.mirror.name()
    );
    if key.kind == "Deployment" {
        why += "; if a chart renders it, see `helm` in docs/gitops.md";
    }
    refused(at, &why)
}

async fn folder(location: &Location, head: &str, name: &str) -> PortResult<Folder> {
    let below = location.entry.folder();
    let entries = location.mirror.entries(head, below).await?;
    let naming = location.mirror.files_containing(head, below, name).await?;
    let is_yaml = |path: &str| path.ends_with(".yaml") || path.ends_with(".yml");
    let is_manifest = |entry: &&Entry| {
        is_yaml(&entry.path)
            && !manifest::is_kustomization(&entry.path)
            && naming.contains(&entry.path)
    };
    let manifests: Vec<Entry> = entries.iter().filter(is_manifest).cloned().collect();
    let kustomizations: Vec<Entry> = entries
        .iter()
        .filter(|entry| manifest::is_kustomization(&entry.path))
        .cloned()
        .collect();
    let charts = entries
        .iter()
        .filter(|entry| entry.path.rsplit('/').next() == Some("Chart.yaml"));
    Ok(Folder {
        charts: charts
            .map(|entry| manifest::folder_of(&entry.path).to_owned())
            .collect(),
        manifests: location.mirror.files(&manifests).await?,
        kustomizations: location.mirror.files(&kustomizations).await?,
    })
}

/// Returns the only manifest of the object, provided that a change of it reaches the cluster.
fn editable_manifest(
    location: &Location,
    folder: &Folder,
    at: &ObjectRef,
    kind: RemediationKind,
) -> PortResult<(File, Manifest)> {
    let to_error = |why: String| refused(at, &why);
    let wanted = plan::object_key(at);
    let (index, manifest) = manifest::find(&folder.manifests, wanted)
        .map_err(to_error)?
        .ok_or_else(|| no_manifest(location, at))?;
    let file = &folder.manifests[index];
    if let Some(chart) = folder
        .charts
        .iter()
        .find(|chart| is_below(&file.path, chart))
    {
        return Err(refused(
            at,
            &format!("{} belongs to the Helm chart in `{chart}`", file.path),
        ));
    }
    if let Some(why) = manifest::obstacle(&folder.kustomizations, wanted.kind, wanted.name, kind) {
        return Err(refused(at, &why));
    }
    if let Some(why) =
        namespace_mismatch(&location.entry, folder, &file.path, &manifest, at).map_err(to_error)?
    {
        return Err(refused(at, &why));
    }
    Ok((file.clone(), manifest))
}

/// Returns why the manifest may belong to another namespace.
fn namespace_mismatch(
    entry: &GitOpsEntry,
    folder: &Folder,
    path: &str,
    manifest: &Manifest,
    at: &ObjectRef,
) -> Result<Option<String>, String> {
    let declared = manifest::namespace_of(&folder.kustomizations, path)?;
    Ok(match declared {
        Some(other) if other != at.namespace => Some(format!(
            "a kustomization puts {path} into the namespace {other}"
        )),
        None if !manifest.names_namespace && entry.namespaces.len() > 1 => Some(format!(
            "{path} specifies no namespace, and the folder covers several"
        )),
        _ => None,
    })
}

fn is_below(path: &str, folder: &str) -> bool {
    folder.is_empty()
        || path
            .strip_prefix(folder)
            .is_some_and(|rest| rest.starts_with('/'))
}

/// The policy's file is placed next to the manifest of the Deployment, and is listed in
/// the same kustomizations.
async fn policy(
    location: &Location,
    action: &Action,
    head: &str,
    reading: &mut Reading,
) -> PortResult<()> {
    let service = &action.service;
    let at = plan::target(action);
    let deployment = ObjectRef {
        kind: format!("{}Deployment", IN_GIT),
        namespace: service.namespace.clone(),
        name: service.name.clone(),
    };
    let folder = folder(location, head, &service.name).await?;
    let (file, manifest) = editable_manifest(location, &folder, &deployment, action.kind())?;
    if let Some(why) = plan::unmanaged_reason(&manifest.object) {
        return Err(refused(&deployment, why));
    }
    reading.pods = PodSelector::of(&manifest.object);
    let name = plan::file_name(&service.name);
    reading.path = manifest::joined(manifest::folder_of(&file.path), &name);
    // The policy's name contains the service's name, so the folder's files include it.
    let to_error = |why: String| refused(&at, &why);
    reading.file =
        match manifest::find(&folder.manifests, plan::object_key(&at)).map_err(to_error)? {
            Some((index, _)) if folder.manifests[index].path == reading.path => {
                Some(folder.manifests[index].clone())
            }
            Some((index, _)) => {
                return Err(refused(
                    &at,
                    &format!(
                        "{} already defines a policy with this name",
                        folder.manifests[index].path
                    ),
                ));
            }
            None if location.mirror.file(head, &reading.path).await?.is_some() => {
                return Err(refused(
                    &at,
                    &format!("{} already exists with other content", reading.path),
                ));
            }
            None => None,
        };
    let listing = manifest::listing(&folder.kustomizations, &file.path, &name).map_err(to_error)?;
    let there =
        manifest::listing(&folder.kustomizations, &reading.path, &name).map_err(to_error)?;
    let missing = listing
        .into_iter()
        .filter(|(file, _)| !there.iter().any(|(other, _)| other.path == file.path));
    reading.listed_in = missing
        .map(|(file, listed)| (file.clone(), listed))
        .collect();
    Ok(())
}

/// Returns the pod template without the time of a restart, which is not a release.
fn released_template(file: &str, key: ObjectKey<'_>) -> Option<Value> {
    let mut object = manifest::find_unique(file, key).ok()?.object;
    // Setting it first also removes annotations that were empty before a restart.
    for value in [Value::Bool(true), Value::Null] {
        pointer::set(&mut object, &plan::restarted_at(), &value)?;
    }
    object.pointer("/spec/template").cloned()
}

/// Compares only images, because the cluster adds defaults and containers to a template.
fn has_images_of(template: &Value, revision: &Value) -> bool {
    ["/spec/containers", "/spec/initContainers"]
        .into_iter()
        .all(|list| {
            let deployed = items(revision, list);
            let is_deployed = |image| deployed.iter().any(|other| other["image"] == image);
            items(template, list)
                .iter()
                .all(|container| is_deployed(text(container, "/image")))
        })
}

/// Returns the newest earlier version of the file with a different pod template, along the branch's
/// first parents. If the proposed revision is known, the version must have its images.
async fn other_template(
    location: &Location,
    head: &str,
    reading: &Reading,
    at: &ObjectRef,
    revision: Option<&Value>,
) -> PortResult<Option<String>> {
    let Some(file) = &reading.file else {
        return Ok(None);
    };
    let wanted = plan::object_key(at);
    let template = |text: &str| released_template(text, wanted);
    let now = template(&file.text);
    let (path, allowed_signers) = (Some(file.path.as_str()), location.allowed_signers());
    let query = Query {
        until: head,
        since: None,
        containing: None,
        path,
        max: HISTORY_MAX,
        allowed_signers,
    };
    let mut made_by = None;
    for commit in location.mirror.commits(query).await? {
        let Some(earlier) = location.mirror.file(&commit.id, &file.path).await? else {
            return Ok(None);
        };
        match template(&earlier.text) {
            // An earlier version cannot be parsed, so the history is unusable.
            None => return Ok(None),
            Some(other) if Some(&other) != now.as_ref() => {
                if revision.is_some_and(|revision| !has_images_of(&other, revision)) {
                    continue;
                }
                // If a rollback created the current template, the version before it is the one
                // that was rolled back.
                let is_rollback = |by: &Trailers| {
                    by.act.as_deref() == Some(RemediationKind::Rollback.as_str())
                        && by.undoes.is_none()
                };
                let rolled_back = made_by.as_ref().is_some_and(is_rollback);
                return if rolled_back {
                    Err(refused(at, "it was already rolled back"))
                } else {
                    Ok(Some(earlier.text))
                };
            }
            Some(_) => {
                made_by = location
                    .is_ours(&commit)
                    .then(|| trailer::read(&commit.message))
            }
        }
    }
    Ok(None)
}

/// Checks [M5]: the action's commit must be on the branch and must be Picket's
/// last change of this object.
async fn read_for_undo(
    location: &Location,
    head: &str,
    at: &ObjectRef,
    receipt: &Receipt,
    reading: &mut Reading,
) -> PortResult<()> {
    let (act, before) = (
        receipt.resource_version_after.as_str(),
        receipt.resource_version_before.as_str(),
    );
    if !location.mirror.is_ancestor(act, head).await? {
        return Err(refused(
            at,
            "the action's commit is not on the branch any more",
        ));
    }
    let commit = location
        .mirror
        .commit_of(act, location.allowed_signers())
        .await?;
    let stamp = receipt
        .after
        .get(plan::STAMP)
        .and_then(serde_json::Value::as_str);
    if stamp.is_none() || trailer::read(&commit.message).action_id.as_deref() != stamp {
        return Err(refused(
            at,
            "the action's commit does not have the receipt's stamp",
        ));
    }
    let target = trailer::named(at);
    let later = location.actions_between(act, head, &reading.path).await?;
    if later
        .iter()
        .any(|trailers| trailers.action_id.is_some() && trailers.target.as_ref() == Some(&target))
    {
        return Err(refused(at, "another action has changed it since"));
    }
    if location.mirror.is_ancestor(before, act).await? {
        reading.earlier = location
            .mirror
            .file(before, &reading.path)
            .await?
            .map(|file| file.text);
        reading.left = location
            .mirror
            .file(act, &reading.path)
            .await?
            .map(|file| file.text);
    }
    Ok(())
}

pub(crate) fn refused(at: &ObjectRef, why: &str) -> PortError {
    let kind = at.kind.strip_prefix(IN_GIT).unwrap_or(&at.kind);
    PortError::refused(format!("{kind} {}/{} in git", at.namespace, at.name), why)
}
