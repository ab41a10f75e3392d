//! Finds the application of an action, its edit, and the controller that will deploy it.

mod steps;

pub(crate) use steps::parts_of;

use crate::branch::Branch;
use crate::http::text_at;
use crate::owners;
use crate::plan::{self, Found, LiveTarget, Locator, Plan};
use crate::render::{App, Key, Objects, Part, Root, Workspace, folder_of, join, name_of};
use crate::settings::{GitOpsEntry, HelmValues, Merger};
use crate::sources::Sources;
use crate::yaml::EditResult;
use picket_core::outcome::{GIT_KIND_PREFIX, ObjectRef};
use picket_core::ports::{PortError, PortResult};
use picket_core::proposal::Work;
use picket_sealing::ActuatorKey;
use serde_json::Value;
use std::sync::Arc;

/// Everything that is known about an action before git is read.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub work: Work,
    pub live: LiveTarget,
    /// The objects of Argo CD and Flux.
    pub objects: Arc<[Value]>,
    /// See [`owners::find`].
    pub owners: Vec<Value>,
    /// The entry for the action's namespace, with its branch.
    pub entry: Option<(GitOpsEntry, Arc<Branch>)>,
    /// True if Picket can ask Argo CD for a sync.
    pub can_sync: bool,
    /// Opens the hidden values of a restore.
    pub key: Option<ActuatorKey>,
    /// For a restore of several objects: the task of each step.
    pub parts: Vec<Self>,
}

/// An edit, and where it goes.
#[derive(Clone, Debug)]
pub(crate) struct Planned {
    pub plan: Plan,
    pub branch: Arc<Branch>,
    /// The commit that was edited.
    pub head: String,
    /// For each changed application: the owner that reads its files, if one is known.
    pub readers: Vec<Option<Key>>,
}

pub(crate) fn refusal_error(at: &ObjectRef, why: &str) -> PortError {
    let kind = at.kind.strip_prefix(GIT_KIND_PREFIX).unwrap_or(&at.kind);
    PortError::refused(format!("{kind} {}/{} in git", at.namespace, at.name), why)
}

impl Task {
    /// Runs a step in a workspace of its own, on a thread that may block.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        sources: &Arc<Sources>,
        step: impl FnOnce(&Self, &mut Workspace) -> EditResult<T> + Send + 'static,
    ) -> PortResult<T> {
        let (sources, at) = (sources.clone(), plan::first_manifest(self.work.action()));
        let unavailable = |why: String| PortError::Unavailable {
            what: "the folder for renderings".to_owned(),
            why,
        };
        let run = move || {
            let mut workspace = Workspace::new(sources, self.objects.to_vec())
                .map_err(|e| unavailable(e.to_string()))?;
            let result = step(&self, &mut workspace);
            match (workspace.failure.take(), result) {
                (Some(failure), _) => Err(failure),
                (None, Ok(value)) => Ok(value),
                // The reason names the step.
                (None, Err(why)) if self.is_restore() => {
                    Err(PortError::refused("the restore in git", why))
                }
                (None, Err(why)) => Err(refusal_error(&at, &why)),
            }
        };
        tokio::task::spawn_blocking(run)
            .await
            .unwrap_or_else(|e| Err(unavailable(e.to_string())))
    }

    pub(crate) fn helm_values(&self) -> Option<&HelmValues> {
        let action = self.work.action();
        let is_workload = plan::anchor_key(action).kind == "Deployment";
        self.entry
            .as_ref()?
            .0
            .helm_values(&action.service)
            .filter(|_| is_workload)
    }

    /// Returns the folder of the entry in the workspace.
    fn open_entry(&self, workspace: &mut Workspace) -> EditResult<Option<String>> {
        if let Some((entry, branch)) = &self.entry {
            workspace.home = Some(join(&workspace.add(branch.clone())?, entry.folder()));
        }
        Ok(workspace.home.clone())
    }

    /// Returns the application, or why none was found. An error means that it is ambiguous.
    pub(crate) fn locate(&self, workspace: &mut Workspace) -> EditResult<EditResult<Found>> {
        let (key, home) = (
            plan::anchor_key(self.work.action()),
            self.open_entry(workspace)?,
        );
        let file = home
            .as_ref()
            .zip(self.helm_values())
            .map(|(home, values)| join(home, &values.file));
        let mut folders = file
            .iter()
            .flat_map(|file| [folder_of(file), folder_of(folder_of(file))]);
        let chart = folders.find(|folder| workspace.is_chart(folder));
        let mut locator = Locator::new(workspace, vec![key.clone()]);
        for (n, root) in self.owners.iter().enumerate() {
            let links = self.owners[n + 1..]
                .iter()
                .map(|owner| Key::of(owner, ""))
                .collect();
            if let Some(found) = locator.in_app(App {
                links,
                ..App::new(Root::Owner(Arc::new(root.clone())), &key.namespace)
            }) {
                return Ok(Ok(found));
            }
        }
        let found = match (&home, &file, chart) {
            (_, Some(file), Some(chart))
                if name_of(file) == "values.yaml" && folder_of(file) == chart =>
            {
                locator.in_chart(chart, &[], &Value::Null)?
            }
            (_, Some(file), Some(chart)) => {
                locator.in_chart(chart, std::slice::from_ref(file), &Value::Null)?
            }
            (_, Some(file), None) => locator.among(vec![Part::File(file.clone())])?,
            (Some(home), ..) => locator.below(home)?,
            (None, ..) => None,
        };
        let is_shared_folder = self
            .entry
            .as_ref()
            .is_some_and(|(entry, _)| entry.namespaces.len() > 1);
        if let Some(Found { levels, .. }) = found
            .as_ref()
            .filter(|_| is_shared_folder && file.is_none())
            && matches!(&levels[..], [only] if only.objects[&key]["metadata"]["namespace"].is_null())
        {
            return Err(
                "its manifest specifies no namespace, and the folder is configured for several"
                    .to_owned(),
            );
        }
        Ok(found.ok_or_else(|| {
            locator.obstacle.unwrap_or_else(|| match (&self.entry, self.owners.last()) {
                (Some((entry, branch)), _) => format!("no manifest below `{}` of {} defines it", entry.folder(), branch.mirror.display_name()),
                (None, Some(owner)) => format!("the sources of {} do not render it", Key::of(owner, "")),
                (None, None) => "no Application, Kustomization or HelmRelease lists it, and the GitOps settings have no entry for it".to_owned(),
            })
        }))
    }

    pub(crate) fn plan(&self, workspace: &mut Workspace) -> EditResult<Planned> {
        plan::ensure_supported(&self.work)?;
        if self.is_restore() {
            return self.plan_restore(workspace);
        }
        // Only an object with a spec has values to compare.
        let live = LiveTarget {
            object: self
                .live
                .object
                .clone()
                .filter(|one| one["spec"].is_object()),
            ..self.live.clone()
        };
        let plan = match (
            self.locate(workspace)?,
            self.helm_values().zip(workspace.home.clone()),
        ) {
            (Ok(found), _) => plan::plan(workspace, found, &self.work, &live)?,
            (Err(_), Some((values, home))) => {
                let path = workspace
                    .resolve(&join(&home, &values.file))
                    .unwrap_or_default();
                plan::plan_unrendered(workspace, &path, values, &self.work, &live)?
            }
            (Err(why), None) => return Err(why),
        };
        self.check_delivery(workspace, plan)
    }

    /// Finds the branch of an edit, and fails unless the object's owners would deploy only that edit.
    fn check_delivery(&self, workspace: &Workspace, mut plan: Plan) -> EditResult<Planned> {
        let checkout = workspace
            .checkout_of(&plan.path)
            .ok_or("the changed file is not in git")?;
        let (branch, head) = (
            checkout
                .branch
                .clone()
                .ok_or("the changed file has no branch")?,
            checkout.commit.clone(),
        );
        let involved = &self.owners[self.owners.len().saturating_sub(plan.owners_below + 1)..];
        for owner in involved {
            let key = Key::of(owner, "");
            if owners::sources_of(owner, &self.objects)
                .into_iter()
                .chain([owner])
                .any(|one| one["spec"]["suspend"] == true)
            {
                return Err(format!("{key} or its source is suspended"));
            } else if !owners::is_manual(owner) {
                continue;
            } else if branch.repository.merged_by == Merger::Person {
                plan.notes.push(format!(
                    "{key} has no automatic sync, so sync it after the merge."
                ));
            } else if involved.len() > 1
                || owner["spec"]["sources"].is_array()
                || !self.can_sync && self.entry.is_none()
            {
                return Err(format!(
                    "{key} has no automatic sync, and Picket cannot sync only this change"
                ));
            } else if has_commits_waiting(owner, workspace, &plan) {
                return Err(format!(
                    "{key} has changes that nobody has synced, which a sync would deploy too"
                ));
            }
        }
        Ok(Planned {
            plan,
            branch,
            head,
            readers: vec![involved.first().map(|owner| Key::of(owner, ""))],
        })
    }

    /// Returns the branches to which Picket may have pushed the action.
    pub(crate) fn branches(&self, workspace: &mut Workspace) -> EditResult<Vec<Arc<Branch>>> {
        for owner in &self.owners {
            _ = workspace.outline(
                &Root::Owner(Arc::new(owner.clone())),
                "",
                &Objects::new(),
                true,
            );
        }
        let branches = workspace
            .checkouts
            .iter()
            .filter(|one| !one.is_pinned)
            .filter_map(|one| one.branch.clone());
        Ok(branches
            .filter(|branch| branch.repository.merged_by == Merger::Picket)
            .collect())
    }
}

/// Argo CD may not have seen the newest commits, so its status alone is not enough.
fn has_commits_waiting(application: &Value, workspace: &Workspace, plan: &Plan) -> bool {
    let history = workspace.history(&plan.path);
    let synced = history
        .iter()
        .position(|commit| commit.id == text_at(application, "/status/sync/revision"));
    let is_read = |path: &String| {
        plan.files.contains(path)
            || plan
                .files
                .iter()
                .any(|file| folder_of(file) == folder_of(path) && workspace.resolve(path).is_none())
    };
    text_at(application, "/status/sync/status") != "Synced"
        || synced.is_none_or(|at| {
            history[..at]
                .iter()
                .flat_map(|commit| &commit.files)
                .any(|(path, _)| is_read(path))
        })
}
