//! Recognises the values of a chart among the files that no rendering has used.

use picket_gitops::Renderable;
use picket_inventory::fields::{array_at, str_at};
use picket_manifests::{Place, Skipped, values};
use std::collections::BTreeSet;
use std::path::Path;

/// A release of Helm must fit into a Secret, so its files are smaller.
const FILE_BYTES_MAX: u64 = 4 << 20;
const CHART_FILES: [&str; 4] = [
    "Chart.yaml",
    "requirements.yaml",
    "values.yaml",
    "values.schema.json",
];
/// Their files share keys such as `image` and `volumes` with charts.
const OTHER_TOOLS: [&str; 4] = [".github/", ".gitlab", ".circleci/", "compose."];
/// These show that values describe pods, even if their chart is elsewhere.
const POD_WORDS: [&str; 4] = ["securitycontext", "hostnetwork", "image:", "resources:"];
const WHY: &str = "it looks like the values of a chart, but the scan has not used it; scan the chart with --values";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    /// The file would change a chart of the scan.
    Likely,
    /// It may belong to another tool or to a chart elsewhere, and `--values` would not help then.
    Doubtful,
}

/// The charts of a scan.
pub(super) struct Charts<'a> {
    folders: BTreeSet<&'a Path>,
    /// The topmost keys of the values that they read.
    keys: BTreeSet<String>,
}

pub(super) fn text_of(file: &Path) -> String {
    picket_files::read_text_up_to(file, FILE_BYTES_MAX).unwrap_or_default()
}

impl<'a> Charts<'a> {
    pub fn new(all: &'a [Renderable]) -> Self {
        let (mut folders, mut keys) = (BTreeSet::new(), BTreeSet::new());
        for chart in all
            .iter()
            .filter(|one| one.is_chart() && one.values.is_none())
        {
            folders.insert(chart.folder());
            keys.insert("global".to_owned());
            let defaults = values::read(&chart.folder().join("values.yaml")).unwrap_or_default();
            keys.extend(
                defaults
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(key, _)| key.clone()),
            );
            let head = values::read(&chart.file).unwrap_or_default();
            for one in array_at(&head, "/dependencies") {
                keys.extend(
                    str_at(one, "/alias")
                        .or(str_at(one, "/name"))
                        .map(str::to_owned),
                );
            }
            for part in &chart.parts {
                for rest in text_of(part).split(".Values.").skip(1) {
                    let mut words = rest.split(|c: char| !c.is_alphanumeric() && c != '_');
                    keys.extend(words.next().map(str::to_owned));
                }
            }
        }
        Self { folders, keys }
    }

    /// Returns the entry for a canonical file, which the user knows as `shown`, if it has values.
    pub fn judge(&self, file: &Path, shown: &str, has_chosen_values: bool) -> Option<Skipped> {
        let is_own = CHART_FILES.iter().any(|name| file.ends_with(name))
            && file.with_file_name("Chart.yaml").is_file();
        if is_own
            || !matches!(file.extension()?.to_str()?, "yaml" | "yml" | "json")
            || OTHER_TOOLS.iter().any(|part| shown.contains(part))
        {
            return None;
        }
        let fit = self.fit_of(file)?;
        // No choice of paths could leave out the files in the chart's own folder.
        let mut inside = self
            .folders
            .iter()
            .filter_map(|one| file.strip_prefix(one).ok());
        let is_notice = fit == Fit::Doubtful
            || inside.any(|path| {
                has_chosen_values
                    || ["ci", "tests", "examples", "files"]
                        .iter()
                        .any(|one| path.starts_with(one))
            });
        Some(Skipped {
            is_notice,
            ..Skipped::new(Place::new(shown, None), WHY.to_owned())
        })
    }

    fn fit_of(&self, file: &Path) -> Option<Fit> {
        let is_called_values = file
            .file_name()
            .is_some_and(|name| name.to_string_lossy().contains("values"))
            || file.parent().is_some_and(|one| one.ends_with("values"));
        if self.folders.is_empty() && !is_called_values {
            return None;
        }
        let text = text_of(file);
        let parsed = values::parse(&text).unwrap_or_default();
        if parsed["apiVersion"].is_string() && parsed["kind"].is_string() {
            return None;
        }
        let own = parsed.as_object().into_iter().flatten();
        let (known, unknown): (Vec<_>, Vec<_>) =
            own.partition(|(key, _)| self.keys.contains(key.as_str()));
        let lower = text.to_lowercase();
        let describes_pods = POD_WORDS.iter().any(|word| lower.contains(word));
        if known.is_empty() {
            (is_called_values && describes_pods).then_some(Fit::Doubtful)
        } else if is_called_values
            || known.len() > unknown.len()
            || lower.contains("securitycontext")
        {
            Some(Fit::Likely)
        } else {
            (known.len() == unknown.len()).then_some(Fit::Doubtful)
        }
    }
}
