//! What the reader of a diff must know, because something outside git may overtake it.

use super::deployer::OVERRIDE_FILE;
use super::search::Search;
use crate::render::{Chart, Part, Root, name_of};
use crate::versions::is_range;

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
