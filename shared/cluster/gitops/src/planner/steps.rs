//! Plans one commit for all steps of a restore, which may lie in several applications.

use super::{Planned, Task};
use crate::plan::{self, Found, StepTarget};
use crate::render::{Key, Workspace, join};
use crate::yaml::EditResult;
use picket_core::bounds::check_steps;
use picket_core::proposal::Work;

/// Splits a restore of several objects into its steps. A step names the same object in an undo.
pub(crate) fn parts_of(work: &Work) -> Vec<Work> {
    let parts = work.action().parts();
    if parts.len() < 2 {
        return vec![work.clone()];
    }
    parts
        .into_iter()
        .map(|action| Work::Do { action })
        .collect()
}

impl Task {
    /// Joins the tasks of [`parts_of`] the work.
    pub(crate) fn of_parts(work: &Work, mut parts: Vec<Self>) -> Self {
        if parts.len() == 1 {
            return parts.remove(0);
        }
        let first = parts[0].clone();
        Self {
            work: work.clone(),
            parts,
            ..first
        }
    }

    pub(super) fn is_restore(&self) -> bool {
        !self.work.action().remediation.steps().is_empty()
    }

    fn step_target(&self) -> StepTarget<'_> {
        let action = self.work.action();
        StepTarget {
            step: &action.remediation.steps()[0],
            key: plan::target_key(action),
            live: self.live.object.as_ref(),
        }
    }

    /// Returns true if the step belongs to the application that was found for `other`.
    fn shares_application(&self, other: &Self, found: &Found) -> bool {
        let owner = |task: &Self| task.owners.last().map(|owner| Key::of(owner, ""));
        let objects = &found.levels[found.levels.len() - 1].objects;
        owner(self) == owner(other) && objects.contains_key(&plan::anchor_key(self.work.action()))
    }

    pub(super) fn plan_restore(&self, workspace: &mut Workspace) -> EditResult<Planned> {
        let action = self.work.action();
        check_steps(&action.service, action.remediation.steps()).map_err(String::from)?;
        let mut left: Vec<&Self> = self.parts.iter().collect();
        if left.is_empty() {
            left.push(self);
        }
        let mut whole = self.plan_application(workspace, &mut left)?;
        while !left.is_empty() {
            // Two applications may have their lines in one file.
            let folder = whole.plan.path.split('/').next().unwrap_or_default();
            for change in &whole.plan.changes {
                let text = (change.mode != "0").then_some(change.text.as_str());
                workspace.keep(&join(folder, &change.path), text)?;
            }
            let next = self.plan_application(workspace, &mut left)?;
            let [one, other] = [&whole, &next].map(|planned| planned.branch.mirror.display_name());
            if one != other {
                return Err(format!(
                    "its objects lie in {one} and in {other}, so one commit cannot restore them"
                ));
            }
            whole.plan.append(next.plan);
            whole.readers.extend(next.readers);
        }
        if whole.readers.len() > 1 {
            let note = "Several applications deploy this commit, in no fixed order.";
            whole.plan.notes.push(note.to_owned());
        }
        let order = plan::manifests_of(action);
        let steps = &mut whole.plan.steps;
        steps.sort_by_key(|step| order.iter().position(|object| *object == step.object));
        Ok(whole)
    }

    /// Plans the last step that is left, with the others of its application. Workloads come last,
    /// and only they lead to the chart of a `helm` entry.
    fn plan_application(
        &self,
        workspace: &mut Workspace,
        left: &mut Vec<&Self>,
    ) -> EditResult<Planned> {
        let leader = left.pop().ok_or("it has no steps")?;
        let found = leader.locate(workspace).flatten();
        let found =
            found.map_err(|why| format!("{}: {why}", plan::anchor_key(leader.work.action())))?;
        let others = left.extract_if(.., |part| part.shares_application(leader, &found));
        let targets: Vec<_> = others.chain([leader]).map(Self::step_target).collect();
        let plan = plan::plan_steps(workspace, found, &self.work, &targets, self.key.as_ref())?;
        leader.check_delivery(workspace, plan)
    }
}
