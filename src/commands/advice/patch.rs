//! `picket savings --repo`: the next step of the advice as one patch.

use crate::commands::print_json;
use crate::commands::scan::printable;
use picket_agent_finops::price::Monthly;
use picket_agent_finops::sizing::Step;
use picket_core::action::Remediation;
use picket_gitops::{LocalChange, LocalPatch};
use picket_inventory::{ClusterObjects, Object, pluralise};
use serde_json::{Value, json};
use std::path::PathBuf;

/// A merge starts all rollouts together, and nothing watches them for harm.
const WORKLOADS_MAX: usize = 20;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct RepositoryOptions {
    /// Print the next step of the advice as a patch for `git apply` in this checkout. It edits at
    /// most 20 workloads, and the command itself changes nothing.
    #[arg(long, value_name = "DIR", group = "source", requires = "path")]
    repo: Option<PathBuf>,
    /// Deployed folder in the checkout: manifests, a kustomization, a chart, or the objects of Argo
    /// CD or Flux that deploy these.
    #[arg(long, requires = "repo")]
    path: Option<PathBuf>,
    /// Values file of the chart, relative to PATH or DIR. Later files override earlier ones.
    #[arg(long, value_name = "FILE", requires = "repo")]
    values: Vec<PathBuf>,
    /// Address below which charts and remote bases may be fetched.
    #[arg(long, value_name = "URL", requires = "repo")]
    allow: Vec<String>,
}

pub(super) struct Patch {
    diff: String,
    /// Each with the notes about its edit.
    edited: Vec<(Step, Vec<String>)>,
    /// Each has an obstacle.
    left_out: Vec<Step>,
}

impl RepositoryOptions {
    pub const fn is_given(&self) -> bool {
        self.repo.is_some()
    }

    pub async fn patch(
        &self,
        mut steps: Vec<Step>,
        objects: &ClusterObjects,
        has_cluster: bool,
    ) -> anyhow::Result<Patch> {
        for step in steps
            .iter_mut()
            .filter(|step| step.is_autoscaled && !has_cluster)
        {
            step.obstacle = Some(
                "only the cluster shows all that its autoscaler measures; add --context".to_owned(),
            );
        }
        let change = |step: &Step| LocalChange {
            repository: self.repo.clone().unwrap_or_default(),
            path: self.path.clone().unwrap_or_default(),
            value_files: self.values.clone(),
            allowed_sources: self.allow.clone(),
            namespace: step.workload.namespace.clone(),
            name: format!("{}/{}", step.workload.kind, step.workload.name),
            remediation: Remediation::SetRequests {
                changes: step.changes.clone(),
            },
        };
        let with_kind = |workload: &Object| {
            let mut fields = workload.fields.clone();
            fields["kind"] = workload.kind.as_str().into();
            fields
        };
        let changes = steps
            .iter()
            .filter(|step| step.obstacle.is_none())
            .map(change)
            .collect();
        let live = objects.workloads().map(with_kind).collect();
        let found = LocalPatch::find(changes, live, WORKLOADS_MAX)
            .await
            .map_err(anyhow::Error::msg)?;
        let mut patch = Patch {
            diff: found.diff,
            edited: Vec::new(),
            left_out: Vec::new(),
        };
        let mut outcomes = found.outcomes.into_iter();
        for mut step in steps {
            match step.obstacle.take().map(Err).or_else(|| outcomes.next()) {
                Some(Ok(notes)) => patch.edited.push((step, notes)),
                refused => {
                    let is_full = || format!("one patch edits at most {WORKLOADS_MAX} workloads");
                    step.obstacle = Some(refused.and_then(Result::err).unwrap_or_else(is_full));
                    patch.left_out.push(step);
                }
            }
        }
        Ok(patch)
    }
}

impl Patch {
    /// Prints only the diff on standard output, so that it can go straight to `git apply`.
    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            let edited = self.edited.iter().map(|(step, notes)| {
                json!({"workload": step.workload.to_string(), "changes": step.changes, "monthly_saving": step.saving.value(), "notes": notes})
            });
            let left_out = self
                .left_out
                .iter()
                .map(|step| json!({"workload": step.workload.to_string(), "why": step.obstacle}));
            return print_json(
                &json!({"diff": self.diff, "edited": edited.collect::<Value>(), "left_out": left_out.collect::<Value>()}),
            );
        }
        // `git apply` needs the exact bytes.
        std::print!("{}", self.diff);
        for (step, notes) in &self.edited {
            let changes: Vec<_> = step.changes.iter().map(ToString::to_string).collect();
            let line = format!(
                "edited {}: {}. {}",
                step.workload,
                changes.join(", "),
                notes.join(" ")
            );
            eprintln!("{}", printable(line.trim_end()));
        }
        for step in &self.left_out {
            let why = step.obstacle.as_deref().unwrap_or_default();
            eprintln!(
                "{}",
                printable(&format!("left out {}: {why}", step.workload))
            );
        }
        let savings = self.edited.iter().map(|(step, _)| step.saving);
        match savings.reduce(|a, b| Monthly {
            amount: a.amount + b.amount,
            ..a
        }) {
            Some(saving) => eprintln!(
                "The patch edits {}, and frees requests worth {saving}. Watch them for a day before the next step.",
                pluralise(self.edited.len(), "workload")
            ),
            None => eprintln!("The patch is empty."),
        }
        Ok(())
    }
}
