//! Reads the files that an action needs from a branch.

use crate::git::{CommitQuery, RepositoryFile, TreeEntry};
use crate::http::{array_at, text_at};
use crate::live::LiveTarget;
use crate::location::ManifestLocation;
use crate::manifest::{self, Manifest, ObjectKey};
use crate::plan::{self, PlanInput};
use crate::pointer;
use crate::settings::{GitOpsEntry, HelmValues};
use crate::trailer::{self, Trailers};
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::outcome::{GIT_KIND_PREFIX, ObjectRef, Receipt};
use picket_core::ports::{PortError, PortResult};
use picket_core::proposal::Work;
use picket_core::quarantine::PodSelector;
use serde_json::Value;

/// Maximum number of a file's commits that are searched for a different pod template.
const FILE_HISTORY_COMMITS_MAX: usize = 50;

/// The relevant files below the configured folder.
struct FolderFiles {
    manifests: Vec<RepositoryFile>,
    kustomizations: Vec<RepositoryFile>,
    charts: Vec<String>,
}

/// Reads the files that an action or undo needs from the branch at `head`.
pub(crate) async fn read_plan_input(
    location: &ManifestLocation,
    work: &Work,
    head: &str,
    live: LiveTarget<'_>,
) -> PortResult<PlanInput> {
    let action = work.action();
    let at = plan::target_object(action);
    let mut reading = PlanInput {
        branch: location.mirror.display_name(),
        ..PlanInput::default()
    };
    if matches!(action.remediation, Remediation::RenewCertificate { .. }) {
        return Err(refusal_error(
            &at,
            "a certificate can be renewed only through the cluster's API, not through git",
        ));
    }
    if let Some(values) = helm_values(&location.entry, action) {
        plan::helm::ensure_applicable(values, action, live.object)
            .map_err(|why| refusal_error(&at, &why))?;
        reading.path = manifest::join_path(location.entry.folder(), &values.file);
        let missing = || refusal_error(&at, &format!("{} does not exist", reading.path));
        reading.file = Some(
            location
                .mirror
                .read_file(head, &reading.path)
                .await?
                .ok_or_else(missing)?,
        );
        reading.helm = Some(values.clone());
    } else if let Remediation::Quarantine = action.remediation {
        read_for_quarantine(location, action, head, &mut reading).await?;
    } else {
        let folder = read_folder(location, head, &at.name).await?;
        let (file, _) = editable_manifest(location, &folder, &at, action.kind())?;
        reading.path.clone_from(&file.path);
        reading.file = Some(file);
    }
    if let Some(restart) = plan::restart_with(action) {
        let workload = plan::target_object(&restart);
        let folder = read_folder(location, head, &workload.name).await?;
        let (file, _) = editable_manifest(location, &folder, &workload, restart.kind())?;
        reading.restarted = Some(file);
    }
    match work {
        Work::Do { action } if matches!(action.remediation, Remediation::Rollback { .. }) => {
            reading.earlier =
                previous_release_file(location, head, &reading, &at, live.revision).await?;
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
    let is_workload = plan::object_key(&plan::target_object(action)).kind == "Deployment";
    entry.helm_values(&action.service).filter(|_| is_workload)
}

/// Returns false only if no file in the folder can be a manifest of the object.
pub(crate) async fn may_contain_manifest(
    location: &ManifestLocation,
    head: &str,
    key: ObjectKey<'_>,
) -> PortResult<bool> {
    let folder = read_folder(location, head, key.name).await?;
    Ok(manifest::find_manifest(&folder.manifests, key) != Ok(None))
}

fn missing_manifest_error(location: &ManifestLocation, at: &ObjectRef) -> PortError {
    let (key, below) = (plan::object_key(at), location.entry.folder());
    let mut why = format!(
        "no manifest below `{below}` of {} defines it",
        location.mirror.display_name()
    );
    if key.kind == "Deployment" {
        why += "; if a chart renders it, see `helm` in docs/gitops.md";
    }
    refusal_error(at, &why)
}

async fn read_folder(
    location: &ManifestLocation,
    head: &str,
    name: &str,
) -> PortResult<FolderFiles> {
    let below = location.entry.folder();
    let entries = location.mirror.list_tree_entries(head, below).await?;
    let naming = location.mirror.files_containing(head, below, name).await?;
    let is_yaml = |path: &str| path.ends_with(".yaml") || path.ends_with(".yml");
    let is_manifest = |entry: &&TreeEntry| {
        is_yaml(&entry.path)
            && !manifest::is_kustomization(&entry.path)
            && naming.contains(&entry.path)
    };
    let manifests: Vec<TreeEntry> = entries.iter().filter(is_manifest).cloned().collect();
    let kustomizations: Vec<TreeEntry> = entries
        .iter()
        .filter(|entry| manifest::is_kustomization(&entry.path))
        .cloned()
        .collect();
    let charts = entries
        .iter()
        .filter(|entry| entry.path.rsplit('/').next() == Some("Chart.yaml"));
    Ok(FolderFiles {
        charts: charts
            .map(|entry| manifest::folder_of(&entry.path).to_owned())
            .collect(),
        manifests: location.mirror.read_files(&manifests).await?,
        kustomizations: location.mirror.read_files(&kustomizations).await?,
    })
}

/// Returns the only manifest of the object, provided that a change of it reaches the cluster.
fn editable_manifest(
    location: &ManifestLocation,
    folder: &FolderFiles,
    at: &ObjectRef,
    kind: RemediationKind,
) -> PortResult<(RepositoryFile, Manifest)> {
    let to_error = |why: String| refusal_error(at, &why);
    let wanted = plan::object_key(at);
    let (index, manifest) = manifest::find_manifest(&folder.manifests, wanted)
        .map_err(to_error)?
        .ok_or_else(|| missing_manifest_error(location, at))?;
    let file = &folder.manifests[index];
    if let Some(chart) = folder
        .charts
        .iter()
        .find(|chart| is_below(&file.path, chart))
    {
        return Err(refusal_error(
            at,
            &format!("{} belongs to the Helm chart in `{chart}`", file.path),
        ));
    }
    if let Some(why) =
        manifest::edit_refusal_reason(&folder.kustomizations, wanted.kind, wanted.name, kind)
    {
        return Err(refusal_error(at, &why));
    }
    if let Some(why) =
        namespace_mismatch(&location.entry, folder, &file.path, &manifest, at).map_err(to_error)?
    {
        return Err(refusal_error(at, &why));
    }
    Ok((file.clone(), manifest))
}

/// Returns why the manifest may belong to another namespace.
fn namespace_mismatch(
    entry: &GitOpsEntry,
    folder: &FolderFiles,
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
            "{path} specifies no namespace, and the folder is configured for several namespaces"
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

/// Reads the files for a quarantine. The NetworkPolicy's file goes next to the Deployment's
/// manifest, and into the same kustomizations.
async fn read_for_quarantine(
    location: &ManifestLocation,
    action: &Action,
    head: &str,
    reading: &mut PlanInput,
) -> PortResult<()> {
    let service = &action.service;
    let at = plan::target_object(action);
    let deployment = ObjectRef {
        kind: format!("{}Deployment", GIT_KIND_PREFIX),
        namespace: service.namespace.clone(),
        name: service.name.clone(),
    };
    let folder = read_folder(location, head, &service.name).await?;
    let (file, manifest) = editable_manifest(location, &folder, &deployment, action.kind())?;
    if let Some(why) = plan::unmanaged_reason(&manifest.object) {
        return Err(refusal_error(&deployment, why));
    }
    reading.pods = PodSelector::from_workload(&manifest.object);
    let name = plan::file_name(&service.name);
    reading.path = manifest::join_path(manifest::folder_of(&file.path), &name);
    // `folder` has all files that mention the service's name, so it includes any existing policy,
    // whose name contains the service's.
    let to_error = |why: String| refusal_error(&at, &why);
    reading.file = match manifest::find_manifest(&folder.manifests, plan::object_key(&at))
        .map_err(to_error)?
    {
        Some((index, _)) if folder.manifests[index].path == reading.path => {
            Some(folder.manifests[index].clone())
        }
        Some((index, _)) => {
            return Err(refusal_error(
                &at,
                &format!(
                    "{} already defines a policy with this name",
                    folder.manifests[index].path
                ),
            ));
        }
        None if location
            .mirror
            .read_file(head, &reading.path)
            .await?
            .is_some() =>
        {
            return Err(refusal_error(
                &at,
                &format!("{} already exists with other content", reading.path),
            ));
        }
        None => None,
    };
    let listing = manifest::kustomizations_listing(&folder.kustomizations, &file.path, &name)
        .map_err(to_error)?;
    let there = manifest::kustomizations_listing(&folder.kustomizations, &reading.path, &name)
        .map_err(to_error)?;
    let missing = listing
        .into_iter()
        .filter(|(file, _)| !there.iter().any(|(other, _)| other.path == file.path));
    reading.listed_in = missing
        .map(|(file, listed)| (file.clone(), listed))
        .collect();
    Ok(())
}

/// Returns the pod template without the restart annotation, so that a restart does not count as a
/// release.
fn template_without_restart_annotation(file: &str, key: ObjectKey<'_>) -> Option<Value> {
    let mut object = manifest::find_unique(file, key).ok()?.object;
    // Setting the annotation before removing it also removes an `annotations` map that was empty
    // before a restart.
    for value in [Value::Bool(true), Value::Null] {
        pointer::set_at_pointer(&mut object, &plan::restarted_at_pointer(), &value)?;
    }
    object.pointer("/spec/template").cloned()
}

/// Compares only images, because the cluster adds defaults and containers to a template.
fn has_same_images(template: &Value, revision: &Value) -> bool {
    ["/spec/containers", "/spec/initContainers"]
        .into_iter()
        .all(|list| {
            let deployed = array_at(revision, list);
            let is_deployed = |image| deployed.iter().any(|other| other["image"] == image);
            array_at(template, list)
                .iter()
                .all(|container| is_deployed(text_at(container, "/image")))
        })
}

/// Returns the newest earlier version of the file with a different pod template, along the branch's
/// first parents. If the proposed revision is known, the version must have its images.
async fn previous_release_file(
    location: &ManifestLocation,
    head: &str,
    reading: &PlanInput,
    at: &ObjectRef,
    revision: Option<&Value>,
) -> PortResult<Option<String>> {
    let Some(file) = &reading.file else {
        return Ok(None);
    };
    let wanted = plan::object_key(at);
    let template = |text: &str| template_without_restart_annotation(text, wanted);
    let now = template(&file.text);
    let (path, allowed_signers) = (Some(file.path.as_str()), location.allowed_signers());
    let query = CommitQuery {
        until: head,
        since: None,
        containing: None,
        path,
        max: FILE_HISTORY_COMMITS_MAX,
        allowed_signers,
    };
    let mut made_by = None;
    for commit in location.mirror.list_commits(query).await? {
        let Some(earlier) = location.mirror.read_file(&commit.id, &file.path).await? else {
            return Ok(None);
        };
        match template(&earlier.text) {
            // An earlier version cannot be parsed, so the history is unusable.
            None => return Ok(None),
            Some(other) if Some(&other) != now.as_ref() => {
                if revision.is_some_and(|revision| !has_same_images(&other, revision)) {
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
                    Err(refusal_error(at, "it was already rolled back"))
                } else {
                    Ok(Some(earlier.text))
                };
            }
            Some(_) => {
                made_by = location
                    .is_picket_commit(&commit)
                    .then(|| trailer::parse_trailers(&commit.message))
            }
        }
    }
    Ok(None)
}

/// Reads the files for an undo. The original action's commit must be on the branch and must be
/// Picket's last change of this object [M5].
async fn read_for_undo(
    location: &ManifestLocation,
    head: &str,
    at: &ObjectRef,
    receipt: &Receipt,
    reading: &mut PlanInput,
) -> PortResult<()> {
    let (act, before) = (
        receipt.resource_version_after.as_str(),
        receipt.resource_version_before.as_str(),
    );
    if !location.mirror.is_ancestor(act, head).await? {
        return Err(refusal_error(
            at,
            "the action's commit is not on the branch any more",
        ));
    }
    let commit = location
        .mirror
        .read_commit(act, location.allowed_signers())
        .await?;
    let stamp = receipt
        .after
        .get(plan::ACTION_ID_POINTER)
        .and_then(serde_json::Value::as_str);
    if stamp.is_none()
        || trailer::parse_trailers(&commit.message)
            .action_id
            .as_deref()
            != stamp
    {
        return Err(refusal_error(
            at,
            "the action's commit does not have the receipt's stamp",
        ));
    }
    let target = trailer::format_target(at);
    let later = location.actions_between(act, head, &reading.path).await?;
    if later
        .iter()
        .any(|trailers| trailers.action_id.is_some() && trailers.target.as_ref() == Some(&target))
    {
        return Err(refusal_error(at, "another action has changed it since"));
    }
    if location.mirror.is_ancestor(before, act).await? {
        reading.earlier = location
            .mirror
            .read_file(before, &reading.path)
            .await?
            .map(|file| file.text);
        reading.left = location
            .mirror
            .read_file(act, &reading.path)
            .await?
            .map(|file| file.text);
    }
    Ok(())
}

pub(crate) fn refusal_error(at: &ObjectRef, why: &str) -> PortError {
    let kind = at.kind.strip_prefix(GIT_KIND_PREFIX).unwrap_or(&at.kind);
    PortError::refused(format!("{kind} {}/{} in git", at.namespace, at.name), why)
}
