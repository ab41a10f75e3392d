//! `picket gitops preview`: finds the edit in a folder on this machine, without a cluster.

use crate::git::{GitCredentialEnv, GitRunner};
use crate::plan::{self, Found, LiveTarget, Locator, Plan};
use crate::render::{Key, Workspace, join, shown};
use crate::settings::{GitOpsSettings, Repository};
use crate::sources::Sources;
use crate::yaml::EditResult;
use picket_core::action::{Action, Remediation};
use picket_core::autoscaler::may_measure;
use picket_core::ids::ServiceId;
use picket_core::ports::PortError;
use picket_core::proposal::Work;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const WORKLOAD_KINDS: [&str; 4] = ["Deployment", "StatefulSet", "DaemonSet", "Rollout"];

/// A change of a workload in a local repository.
#[derive(Clone, Debug)]
pub struct LocalChange {
    pub repository: PathBuf,
    /// The deployed folder, relative to the repository.
    pub path: PathBuf,
    /// Relative to `path`, the repository or the current folder.
    pub value_files: Vec<PathBuf>,
    /// Where charts and remote bases may be fetched from.
    pub allowed_sources: Vec<String>,
    pub namespace: String,
    /// `NAME` or `KIND/NAME`.
    pub name: String,
    /// For `Scale`, `from` is ignored.
    pub remediation: Remediation,
}

/// The result of a [`LocalChange`].
#[derive(Clone, Debug, serde::Serialize)]
pub struct LocalDiff {
    pub diff: String,
    pub files: Vec<String>,
    pub notes: Vec<String>,
}

impl LocalChange {
    /// Finds the edit in a copy of the repository.
    ///
    /// # Errors
    /// Returns why there is no edit that makes exactly this change.
    pub async fn preview(self) -> Result<LocalDiff, String> {
        self.in_copy(|change, workspace| {
            let found = change.locate(workspace, &Value::Null);
            let plan = found.and_then(|found| change.plan(workspace, found));
            let plan = explain(plan, workspace)?;
            Ok(LocalDiff {
                diff: plan.diff,
                files: plan.changes.into_iter().map(|change| change.path).collect(),
                notes: plan.notes,
            })
        })
        .await
    }

    /// Works on a copy of the repository, in a thread that may block.
    pub(crate) async fn in_copy<T: Send + 'static>(
        self,
        work: impl FnOnce(&Self, &mut Workspace) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let run = move || {
            let state = tempfile::tempdir().map_err(|e| e.to_string())?;
            let sources = public_sources(&self.allowed_sources, state.path());
            let mut workspace =
                Workspace::new(sources.clone(), Vec::new()).map_err(|e| e.to_string())?;
            workspace.copy(&self.repository)?;
            workspace.home = Some("0".to_owned());
            workspace.local_git = find_git(&self.repository).map(|(folder, prefix)| {
                (
                    GitRunner::new(folder, GitCredentialEnv::default(), 6 * sources.timeouts[0]),
                    prefix,
                )
            });
            work(&self, &mut workspace)
        };
        tokio::task::spawn_blocking(run)
            .await
            .map_err(|e| e.to_string())?
    }

    /// Returns the workspace's path of a file in one of these folders, or in the current one.
    fn resolve(&self, workspace: &Workspace, folders: &[&str], path: &Path) -> EditResult<String> {
        let real = path
            .canonicalize()
            .ok()
            .zip(self.repository.canonicalize().ok());
        let inside =
            real.and_then(|(real, root)| Some(join("0", real.strip_prefix(root).ok()?.to_str()?)));
        let relative = folders
            .iter()
            .filter(|_| path.is_relative())
            .map(|folder| join(folder, &path.to_string_lossy()));
        let found = relative
            .chain(inside)
            .find_map(|path| workspace.resolve(&path));
        found.ok_or_else(|| format!("{} has no {}", self.repository.display(), path.display()))
    }

    /// Returns the workspace's paths of the deployed folder and of the values files.
    pub(crate) fn paths(&self, workspace: &Workspace) -> EditResult<(String, Vec<String>)> {
        let folder = self.resolve(workspace, &["0"], &self.path)?;
        let values = self
            .value_files
            .iter()
            .map(|file| self.resolve(workspace, &[&folder, "0"], file));
        let values = values.collect::<EditResult<Vec<_>>>()?;
        Ok((folder, values))
    }

    /// `live` is the workload as the cluster has it, or `null`.
    pub(crate) fn locate(&self, workspace: &mut Workspace, live: &Value) -> EditResult<Found> {
        let (folder, values) = self.paths(workspace)?;
        let is_chart = workspace.is_chart(&folder)
            && (!values.is_empty() || workspace.kustomization_in(&folder).is_none());
        let (kind, name) = self.name.rsplit_once('/').unwrap_or(("", &self.name));
        let kinds = WORKLOAD_KINDS
            .into_iter()
            .filter(|one| kind.is_empty() || one.eq_ignore_ascii_case(kind));
        let keys: Vec<_> = kinds
            .map(|kind| Key {
                kind: kind.into(),
                namespace: self.namespace.clone(),
                name: name.into(),
            })
            .collect();
        if keys.is_empty() {
            return Err(format!(
                "the kind must be one of {}",
                WORKLOAD_KINDS.join(", ")
            ));
        } else if !is_chart && !values.is_empty() {
            return Err(format!(
                "--values needs a chart, and {} has no Chart.yaml",
                shown(&folder)
            ));
        }
        let mut locator = Locator::new(workspace, keys);
        let found = if is_chart {
            locator.in_chart(&folder, &values, live)?
        } else {
            locator.below(&folder)?
        };
        let found = locator.with_overrides(found, &folder, &values)?;
        found.ok_or_else(|| {
            let more = locator
                .unrendered
                .map(|why| format!(", but {why}"))
                .unwrap_or_default();
            locator.obstacle.unwrap_or_else(|| {
                format!(
                    "{} renders no workload of this name and namespace{more}",
                    shown(&folder)
                )
            })
        })
    }

    /// Returns the action as it applies to the files, which stand for the cluster too.
    pub(crate) fn action_in(
        &self,
        workspace: &Workspace,
        found: &Found,
    ) -> EditResult<(Action, LiveTarget)> {
        let (key, objects) = (&found.key, &found.levels[found.levels.len() - 1].objects);
        let (object, mut remediation) = (objects[key].as_ref().clone(), self.remediation.clone());
        match &mut remediation {
            Remediation::Scale { from, .. } => {
                let mut targets = objects
                    .iter()
                    .map(|(other, one)| (other, &one["spec"]["scaleTargetRef"]));
                if let Some((autoscaler, _)) = targets.find(|(_, target)| {
                    target["name"] == *key.name
                        && target["kind"].as_str().is_none_or(|kind| kind == key.kind)
                }) {
                    return Err(format!("{autoscaler} sets its replicas"));
                } else if key.kind == "DaemonSet" {
                    return Err("a DaemonSet has no replicas".to_owned());
                }
                *from = object["spec"]["replicas"]
                    .as_u64()
                    .and_then(|n| n.try_into().ok())
                    .unwrap_or(1);
            }
            // The repository may be ahead of the cluster.
            Remediation::SetRequests { changes } => {
                let measures = |spec: &Value| {
                    spec["scaleTargetRef"]["name"] == *key.name
                        && spec["scaleTargetRef"]["kind"]
                            .as_str()
                            .is_none_or(|kind| kind == key.kind)
                        && changes
                            .iter()
                            .any(|change| may_measure(spec, &change.container, change.resource))
                };
                if let Some((autoscaler, _)) = objects.iter().find(|(other, object)| {
                    other.namespace == key.namespace && measures(&object["spec"])
                }) {
                    return Err(format!(
                        "{autoscaler} in the repository may measure these requests"
                    ));
                }
            }
            Remediation::Rollback { .. } if workspace.local_git.is_none() => {
                return Err(format!(
                    "a rollback needs the history, and {} is not a git repository",
                    self.repository.display()
                ));
            }
            _ => {}
        }
        let service = ServiceId::new(
            "local",
            &key.namespace,
            &format!("{}/{}", key.kind, key.name),
        );
        let live = LiveTarget {
            object: Some(object),
            revision: None,
        };
        Ok((
            Action {
                service,
                remediation,
            },
            live,
        ))
    }

    pub(crate) fn plan(&self, workspace: &mut Workspace, found: Found) -> EditResult<Plan> {
        let (action, live) = self.action_in(workspace, &found)?;
        plan::plan(workspace, found, &Work::Do { action }, &live)
    }
}

/// Allows these addresses, without credentials.
pub(crate) fn public_sources(allowed: &[String], state: &Path) -> Arc<Sources> {
    let repositories = allowed.iter().map(|url| Repository {
        url: url.clone(),
        ..Repository::default()
    });
    let settings = GitOpsSettings {
        repositories: repositories.collect(),
        ..GitOpsSettings::default()
    };
    Arc::new(Sources::new(&settings, state))
}

/// Words a failure for the user of a command.
pub(crate) fn explain<T>(result: EditResult<T>, workspace: &mut Workspace) -> Result<T, String> {
    match workspace.failure.take() {
        Some(PortError::Refused { why, .. }) => Err(why),
        Some(error) => Err(error.to_string()),
        None => result.map_err(|why| {
            why.replace(
                "the `repositories` that Picket may contact",
                "the sources of --allow",
            )
        }),
    }
}

/// Returns the git folder of a checkout, and the path from the checkout's root to `folder`.
fn find_git(folder: &Path) -> Option<(PathBuf, String)> {
    let folder = folder.canonicalize().ok()?;
    let root = folder.ancestors().find(|one| one.join(".git").exists())?;
    let linked = std::fs::read_to_string(root.join(".git")).unwrap_or_default();
    let git = root.join(linked.trim().strip_prefix("gitdir: ").unwrap_or(".git"));
    let prefix = folder
        .strip_prefix(root)
        .ok()?
        .iter()
        .map(|part| format!("{}/", part.display()));
    Some((git, prefix.collect()))
}
