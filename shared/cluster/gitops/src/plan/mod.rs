//! Computes the file changes of an action. The functions are pure, so the write depends only on
//! what was read before the claim [M3].

mod backward;
mod fields;
pub(crate) mod helm;
mod quarantine;
mod revert;

pub(crate) use fields::restarted_at_pointer;
pub(crate) use quarantine::file_name;

use crate::git::{FileChange, RepositoryFile};
use crate::manifest::{self, Manifest, ObjectKey};
use crate::pointer::{self, FieldsByPointer, values_at};
use crate::settings::HelmValues;
use crate::yaml::{self, EditResult};
use picket_core::action::{Action, Remediation};
use picket_core::outcome::{GIT_KIND_PREFIX, ObjectRef};
use picket_core::proposal::Work;
use picket_core::quarantine::{PodSelector, policy_name};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Field of receipts that contains the entry's id, as in the commit's trailer.
pub(crate) const ACTION_ID_POINTER: &str = "/commit/Picket-Action-Id";

/// Everything that was read before the claim. Stored in
/// [`picket_core::ports::TargetSnapshot::content`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PlanInput {
    /// The branch and its repository.
    pub branch: String,
    /// The file to change or create.
    pub path: String,
    /// The current file, if it exists.
    pub file: Option<RepositoryFile>,
    /// For a rollback: the earlier file. For an undo: the file before the action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<String>,
    /// For an undo: the file as the action left it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<String>,
    /// For a quarantine: the selector of the workload's pods.
    #[serde(flatten)]
    pub pods: PodSelector,
    /// For a quarantine: the kustomizations that must list the new file, and the text to add.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed_in: Vec<(RepositoryFile, String)>,
    /// The pull request to merge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<MergeablePullRequest>,
    /// Set if the file holds Helm values instead of a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub helm: Option<HelmValues>,
    /// For a revert that needs a restart: the file with the workload's manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted: Option<RepositoryFile>,
}

impl PlanInput {
    /// Returns the manifest of the action's target in `text`, which is one version of the file.
    pub(crate) fn find_target_manifest(&self, text: &str, at: &ObjectRef) -> EditResult<Manifest> {
        match &self.helm {
            Some(values) => helm::deployment_from_values(values, text),
            None => manifest::find_unique(text, object_key(at)),
        }
    }

    /// Returns the time of a restart: that in its pull request, or else the commit's.
    fn restart_time(&self, at: Timestamp) -> EditResult<String> {
        let requested = self.request.as_ref().and_then(|r| r.restarted_at.clone());
        requested.map_or_else(|| fields::rfc3339(at), Ok)
    }

    /// Returns the file's text with these fields of the target set.
    fn with_fields(
        &self,
        file: &RepositoryFile,
        found: &Manifest,
        fields: &FieldsByPointer,
    ) -> EditResult<String> {
        match &self.helm {
            Some(values) => helm::set_values_for_fields(values, file, found, fields),
            None => edit_fields(file, found, fields),
        }
    }
}

/// A pull request whose checks have passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MergeablePullRequest {
    /// The head commit of the pull request's branch.
    pub commit: String,
    /// For a restart: the time in the changed file.
    pub restarted_at: Option<String>,
}

/// The changes to commit, and the fields for the receipt.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CommitPlan {
    pub changes: Vec<FileChange>,
    pub before: FieldsByPointer,
    pub after: FieldsByPointer,
}

/// Returns the object that an action changes.
pub(crate) fn target_object(action: &Action) -> ObjectRef {
    let service = &action.service;
    let (kind, name) = match &action.remediation {
        Remediation::ExpandVolume { claim, .. } => ("PersistentVolumeClaim", claim.clone()),
        Remediation::RenewCertificate { secret } => ("Secret", secret.clone()),
        Remediation::SetReplicaBounds { autoscaler, .. } => {
            ("HorizontalPodAutoscaler", autoscaler.clone())
        }
        Remediation::Quarantine => ("NetworkPolicy", policy_name(&service.name)),
        Remediation::RevertChange { revert } => (&*revert.object.kind, revert.object.name.clone()),
        _ => {
            let (kind, name) = service
                .name
                .split_once('/')
                .unwrap_or(("Deployment", &service.name));
            (kind, name.to_owned())
        }
    };
    ObjectRef {
        kind: format!("{GIT_KIND_PREFIX}{kind}"),
        namespace: service.namespace.clone(),
        name,
    }
}

/// Returns the restart that belongs in the same commit as the action or its undo.
pub(crate) fn restart_with(action: &Action) -> Option<Action> {
    action.remediation.revert()?.needs_restart.then(|| Action {
        service: action.service.clone(),
        remediation: Remediation::RolloutRestart,
    })
}

/// Refuses changes of workloads other than Deployments. With their update strategies, a new pod
/// template alone may replace no pod.
pub(crate) fn ensure_supported(action: &Action) -> EditResult<()> {
    match (action.service.kind(), &action.remediation) {
        (None, _)
        | (_, Remediation::ExpandVolume { .. } | Remediation::SetReplicaBounds { .. }) => Ok(()),
        (_, Remediation::RevertChange { revert }) if !revert.needs_restart => Ok(()),
        (Some(kind), _) => Err(format!(
            "Picket does not change a {kind} through git; edit its manifest yourself"
        )),
    }
}

/// Returns the object's identity as used in manifests.
pub(crate) fn object_key(at: &ObjectRef) -> ObjectKey<'_> {
    ObjectKey {
        kind: at.kind.strip_prefix(GIT_KIND_PREFIX).unwrap_or(&at.kind),
        namespace: &at.namespace,
        name: &at.name,
    }
}

/// Computes the commit for an action or undo. `at` is the time of the commit.
///
/// # Errors
/// Returns why the files do not allow the change.
pub(crate) fn plan_commit(
    work: &Work,
    reading: &PlanInput,
    at: Timestamp,
) -> EditResult<CommitPlan> {
    let action = work.action();
    let target = target_object(action);
    let found = reading
        .file
        .as_ref()
        .map(|file| reading.find_target_manifest(&file.text, &target))
        .transpose()?;
    if let Some(why) = found
        .as_ref()
        .and_then(|manifest| unmanaged_reason(&manifest.object))
    {
        return Err(why.to_owned());
    }
    let text = match work {
        Work::Undo { receipt, .. } => {
            backward::plan_undo_edit(action, reading, found.as_ref(), receipt)?
        }
        Work::Do { .. } => plan_action_edit(action, reading, found.as_ref(), at)?,
    };
    let (keys, text) = text;
    let made = reading
        .find_target_manifest(&text, &target)
        .map_err(|why| format!("it cannot be edited in place: {why}"))?;
    let old = found.map_or(Value::Null, |manifest| manifest.object);
    let (before, after) = (values_at(&old, &keys), values_at(&made.object, &keys));
    if before == after {
        return Err("already in the desired state".to_owned());
    }
    let mode = reading
        .file
        .as_ref()
        .map_or_else(|| "100644".to_owned(), |file| file.mode.clone());
    let mut changes = vec![FileChange {
        path: reading.path.clone(),
        mode,
        text,
    }];
    for (file, listed) in &reading.listed_in {
        changes.push(FileChange {
            path: file.path.clone(),
            mode: file.mode.clone(),
            text: yaml::append_list_item(&file.text, "resources", listed)?,
        });
    }
    if let Some((restart, file)) = restart_with(action).zip(reading.restarted.as_ref()) {
        revert::add_restart(&mut changes, &restart, file, &reading.restart_time(at)?)?;
    }
    Ok(CommitPlan {
        changes,
        before,
        after,
    })
}

/// Returns the reason if Picket must not change this object.
pub(crate) fn unmanaged_reason(object: &Value) -> Option<&'static str> {
    let managed = object
        .pointer("/metadata/labels")
        .and_then(|labels| labels.get("picket.dev/managed"))?;
    (managed == &json!("false") || managed == &json!(false))
        .then_some("it is labelled picket.dev/managed=false")
}

/// The changed pointers for the receipt, and the file's new text.
type EditedFile = (Vec<String>, String);

fn plan_action_edit(
    action: &Action,
    reading: &PlanInput,
    found: Option<&Manifest>,
    at: Timestamp,
) -> EditResult<EditedFile> {
    match &action.remediation {
        Remediation::RenewCertificate { .. } => Err("a certificate can be renewed only through \
                                                     the cluster's API, not through git"
            .to_owned()),
        Remediation::Quarantine => {
            if found.is_some_and(|policy| !quarantine::is_created_by_picket(&policy.object)) {
                return Err("a policy of this name exists and was not created by Picket".to_owned());
            }
            Ok((
                vec!["/spec".to_owned()],
                quarantine::network_policy_yaml(
                    &action.service,
                    &reading.pods.isolation_policy_spec()?,
                ),
            ))
        }
        Remediation::Rollback { .. } => {
            let file = reading.file.as_ref().ok_or("it does not exist")?;
            let earlier = reading
                .earlier
                .as_ref()
                .ok_or("the branch's history has no other pod template that fits the revision")?;
            let pointer = "/spec/template".to_owned();
            Ok((
                vec![pointer.clone()],
                restore_entry(file, object_key(&target_object(action)), &pointer, earlier)?,
            ))
        }
        remediation => {
            let (file, found) = reading
                .file
                .as_ref()
                .zip(found)
                .ok_or("it does not exist")?;
            let stamp = reading.restart_time(at)?;
            let fields = fields::fields_for_action(remediation, &found.object, &stamp)?;
            let text = reading.with_fields(file, found, &fields)?;
            Ok((fields.into_keys().collect(), text))
        }
    }
}

/// Sets fields in the file and verifies the result.
pub(super) fn edit_fields(
    file: &RepositoryFile,
    found: &Manifest,
    fields: &FieldsByPointer,
) -> EditResult<String> {
    let (mut text, mut expected) = (file.text.clone(), found.object.clone());
    for (pointer, value) in fields {
        let existing = found.object.pointer(pointer).unwrap_or(&Value::Null);
        if existing != value {
            // Only a scalar on one line can be replaced where it stands.
            let is_block = |value: &Value| {
                value.is_array()
                    || value.is_object()
                    || value.as_str().is_some_and(|text| text.contains('\n'))
            };
            if !existing.is_null() && !value.is_null() && (is_block(existing) || is_block(value)) {
                text = yaml::set_field(&text, found.index, pointer, &Value::Null)?;
            }
            text = yaml::set_field(&text, found.index, pointer, value)?;
            pointer::set_at_pointer(&mut expected, pointer, value)
                .ok_or_else(|| format!("{pointer} is not a valid path in the manifest"))?;
        }
    }
    verify_edit(text, found.index, &expected)
}

/// Replaces one entry of the file by its earlier text and verifies the result.
pub(super) fn restore_entry(
    file: &RepositoryFile,
    wanted: ObjectKey<'_>,
    pointer: &str,
    earlier: &str,
) -> EditResult<String> {
    let (found, old) = (
        manifest::find_unique(&file.text, wanted)?,
        manifest::find_unique(earlier, wanted)?,
    );
    let text = yaml::splice_entry(&file.text, found.index, pointer, earlier, old.index)?;
    let mut expected = found.object;
    let value = old
        .object
        .pointer(pointer)
        .ok_or_else(|| format!("{pointer} is missing from the earlier version"))?;
    pointer::set_at_pointer(&mut expected, pointer, value)
        .ok_or_else(|| format!("{pointer} is not a valid path in the manifest"))?;
    verify_edit(text, found.index, &expected)
}

/// Verifies an in-place edit by parsing the new text.
fn verify_edit(text: String, index: usize, expected: &Value) -> EditResult<String> {
    let documents =
        yaml::parse(&text).map_err(|why| format!("it cannot be edited in place: {why}"))?;
    let made = documents
        .get(index)
        .and_then(|document| document.root.as_ref())
        .map(yaml::node_to_json)
        .transpose()?;
    if made.as_ref() == Some(expected) {
        Ok(text)
    } else {
        Err("it cannot be edited in place without changing other fields".to_owned())
    }
}
