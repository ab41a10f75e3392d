//! What the reader of a diff must know, because something outside git may overtake it.

use super::deployer::OVERRIDE_FILE;
use super::search::{Search, has_other_charts};
use crate::render::{Chart, Key, Part, Root, name_of};
use crate::versions::is_range;
use picket_core::masking::TEMPLATE;
use std::collections::BTreeSet;

impl Search<'_> {
    /// Warns of a tool that would commit the release of a rollback again.
    pub(super) fn updater_warning(&self) -> Option<String> {
        let is_annotated = self.levels.iter().any(|level| {
            matches!(&level.root, Root::Owner(owner)
                if owner["metadata"]["annotations"]["argocd-image-updater.argoproj.io/image-list"].is_string())
        });
        let changes_marked_line = self.edits.iter().any(|(path, new)| {
            let (old, new) = (
                self.workspace.read(path).unwrap_or_default(),
                new.as_deref().unwrap_or_default(),
            );
            old.lines()
                .any(|line| line.contains("$imagepolicy") && !new.contains(line))
        });
        let (tool, remedy) = if is_annotated
            || self
                .edits
                .keys()
                .any(|path| name_of(path).starts_with(OVERRIDE_FILE))
        {
            (
                "Argo CD Image Updater",
                "add the tag to those that it ignores",
            )
        } else if changes_marked_line {
            (
                "Flux's image automation",
                "exclude the tag in its ImagePolicy",
            )
        } else {
            return None;
        };
        Some(format!(
            "{tool} may deploy the newer image again, so {remedy}."
        ))
    }

    /// Names what the kept edits change beyond the intended fields. `own` are the workloads whose pods
    /// the action is meant to replace.
    pub(super) fn side_effects(&mut self, own: &[Key]) -> Vec<String> {
        let follower = |name: &String| {
            format!("It also changes {name}, which follows the container's resources.")
        };
        let mut notes: Vec<_> = self.followers.iter().map(follower).collect();
        if has_other_charts(&self.start, &self.levels) {
            notes.push("It changes the version of a chart, so the diff shows all that the chart renders differently.".to_owned());
        }
        for other in self.restarted_workloads() {
            if !own.contains(&other) {
                notes.push(format!("It also replaces the pods of {other}."));
            }
        }
        notes
    }

    /// Returns the workloads whose pod template the kept edits change.
    pub(super) fn restarted_workloads(&mut self) -> BTreeSet<Key> {
        let (start, end) = (self.start.clone(), self.levels.clone());
        let changed = self.real_differences(&start, &end).into_iter();
        changed
            .filter(|difference| difference.pointer.starts_with(TEMPLATE))
            .map(|difference| difference.key)
            .collect()
    }

    /// Names the charts whose deployed version is unknown.
    pub(super) fn range_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for part in self.levels.iter().flat_map(|level| &level.parts) {
            if let Part::Helm(release) = part
                && let Chart::Remote { name, version, .. } = &release.chart
                && is_range(version)
            {
                warnings.push(format!(
                    "The chart {name} follows a range of versions, and Picket rendered the newest. The cluster may run another, and git does not show such upgrades."
                ));
            }
        }
        warnings
    }
}
