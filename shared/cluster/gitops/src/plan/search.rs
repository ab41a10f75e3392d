//! Tries edits, and keeps one only if rendering shows exactly the intended change.

use super::difference::{Difference, differences, followers, is_derived, is_same};
use super::readers::Readers;
use crate::http::array_at;
use crate::pointer::{FieldsByPointer, set_at_pointer, value_at};
use crate::render::{App, Edits, Key, Level, Workspace, shown};
use crate::yaml::EditResult;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The fields of an owner's `spec` whose effect rendering shows. It cannot judge others, such as `prune`.
const RENDERED_FIELDS: [&str; 16] = [
    "chart",
    "chartRef",
    "commonMetadata",
    "components",
    "images",
    "patches",
    "patchesJson6902",
    "patchesStrategicMerge",
    "path",
    "postBuild",
    "postRenderers",
    "source",
    "sourceRef",
    "sources",
    "values",
    "valuesFrom",
];

/// Among the wanted fields, it says that the object must appear, or vanish if it is `null`.
pub(super) const KIND: &str = "/kind";

pub(super) struct Search<'a> {
    pub workspace: &'a mut Workspace,
    pub app: App,
    /// The rendering without edits.
    pub start: Vec<Level>,
    /// The edits that were kept.
    pub edits: Edits,
    /// The rendering with these edits.
    pub levels: Vec<Level>,
    pub readers: Readers,
    /// The wanted fields of all objects of a change, because one line may set those of several.
    pub wanted: BTreeMap<Key, FieldsByPointer>,
    /// True if an edit that changes the version of a chart may change all that the chart renders.
    pub may_change_chart: bool,
    /// True if an edit may also change the [`followers`] of a container's resources.
    pub may_change_followers: bool,
    /// Those that the kept edits change.
    pub followers: BTreeSet<String>,
    /// The fields that differ between two renderings of the same files.
    random: BTreeSet<Difference>,
    /// Why the first edit that had the intended effect was not kept.
    pub obstacle: Option<String>,
}

fn is_rendered(pointer: &str) -> bool {
    let field = pointer
        .strip_prefix("/spec/")
        .and_then(|rest| rest.split('/').next());
    field.is_some_and(|field| RENDERED_FIELDS.contains(&field))
}

pub(super) fn object_in<'a>(levels: &'a [Level], key: &Key) -> &'a Value {
    let found = levels.last().and_then(|level| level.objects.get(key));
    found.map_or(&Value::Null, AsRef::as_ref)
}

/// Returns the object with these fields.
pub(super) fn with_fields(object: &Value, fields: &FieldsByPointer) -> Value {
    let mut object = object.clone();
    for (pointer, value) in fields {
        set_at_pointer(&mut object, pointer, value);
    }
    object
}

pub(super) fn has_other_charts(one: &[Level], other: &[Level]) -> bool {
    one.iter()
        .zip(other)
        .any(|(one, other)| one.charts != other.charts)
}

/// Returns true if a HelmRelease may take its chart or values from the object. A manifest can leave
/// its namespace to a kustomization.
fn may_refer_to(release: &Value, object: &Key) -> bool {
    let spec = &release["spec"];
    let mut references = [&spec["chartRef"], &spec["chart"]["spec"]["sourceRef"]]
        .into_iter()
        .chain(array_at(spec, "/valuesFrom"));
    references.any(|one| {
        let namespace = one["namespace"].as_str();
        one["kind"] == object.kind.as_str()
            && one["name"] == object.name.as_str()
            && (namespace.or(release["metadata"]["namespace"].as_str()))
                .is_none_or(|namespace| namespace == object.namespace)
    })
}

/// Returns the fields that the object has.
pub(super) fn reached(object: &Value, fields: &FieldsByPointer) -> FieldsByPointer {
    let mut fields = fields.clone();
    fields.retain(|pointer, value| is_same(pointer, value_at(object, pointer), value));
    fields
}

impl<'a> Search<'a> {
    pub(super) fn new(workspace: &'a mut Workspace, app: App, levels: Vec<Level>) -> Self {
        Self {
            readers: Readers::find(workspace, &levels),
            workspace,
            app,
            start: levels.clone(),
            edits: Edits::new(),
            levels,
            wanted: BTreeMap::new(),
            may_change_chart: false,
            may_change_followers: false,
            followers: BTreeSet::new(),
            random: BTreeSet::new(),
            obstacle: None,
        }
    }

    pub(super) fn object(&self, key: &Key) -> &Value {
        object_in(&self.levels, key)
    }

    pub(super) fn files(&self) -> BTreeSet<String> {
        self.levels
            .iter()
            .flat_map(|level| level.files.iter().cloned())
            .collect()
    }

    pub(super) fn text(&self, path: &str) -> Option<String> {
        self.edits
            .get(path)
            .cloned()
            .unwrap_or_else(|| self.workspace.read(path))
    }

    fn with(&self, more: &Edits) -> Edits {
        self.edits.clone().into_iter().chain(more.clone()).collect()
    }

    pub(super) fn render_with(&mut self, more: &Edits) -> EditResult<Vec<Level>> {
        let edits = self.with(more);
        self.workspace.render(&self.app, &edits)
    }

    fn is_in_owner(&self, difference: &Difference) -> bool {
        // Flux deploys its own folder, so an owner can appear on two levels.
        self.app.links[difference.level..].contains(&difference.key)
    }

    /// Returns true for a ConfigMap from which only the workload's own release takes values. A
    /// generator renames it with each edit, so either rendering may refer to it.
    fn is_in_own_values(&mut self, difference: &Difference, renderings: [&[Level]; 2]) -> bool {
        let Difference {
            level,
            key,
            pointer,
        } = difference;
        let is_read = renderings.iter().any(|levels| {
            let links = self.app.links[*level..].iter();
            links
                .filter_map(|link| levels[*level].objects.get(link))
                .any(|release| may_refer_to(release, key))
        });
        key.kind == "ConfigMap"
            && (pointer.is_empty() || pointer.starts_with("/data/"))
            && is_read
            && self.is_own_source(difference)
    }

    /// Returns the differences that are neither random nor in what the workload's owners render it from.
    pub(super) fn real_differences(&mut self, one: &[Level], other: &[Level]) -> Vec<Difference> {
        let mut found = differences(one, other);
        found.retain(|one| !self.is_in_owner(one) || !is_rendered(&one.pointer));
        found.retain(|difference| !self.is_in_own_values(difference, [one, other]));
        let is_real = |random: &BTreeSet<_>, one: &Difference| {
            !random.contains(&one.clone().without_random_name())
        };
        // Rendering again only now also reveals a field that holds the time.
        if found.iter().any(|one| is_real(&self.random, one))
            && let Ok(again) = self.render_with(&Edits::new())
        {
            let random = differences(&self.levels, &again).into_iter();
            self.random
                .extend(random.map(Difference::without_random_name));
        }
        found.retain(|one| is_real(&self.random, one));
        found
    }

    /// Keeps the edits if they give the object the field `needed`, or else all fields, and change
    /// nothing but these fields and those in [`Self::wanted`].
    pub(super) fn attempt(
        &mut self,
        key: &Key,
        fields: &FieldsByPointer,
        needed: Option<&str>,
        more: &Edits,
    ) -> bool {
        let Ok(after) = self.render_with(more) else {
            return false;
        };
        let own = reached(object_in(&after, key), fields);
        if !needed.map_or(own.len() == fields.len(), |pointer| {
            own.contains_key(pointer)
        }) {
            return false;
        }
        let mut changes = self.wanted.clone();
        for (other, wanted) in &mut changes {
            *wanted = reached(object_in(&after, other), wanted);
        }
        changes.entry(key.clone()).or_default().extend(own);
        let changes: Vec<_> = changes.iter().collect();
        if let Err(why) = self.check(&changes, &after, more) {
            self.obstacle.get_or_insert(why);
            return false;
        }
        (self.edits, self.levels) = (self.with(more), after);
        true
    }

    /// Returns true for a source of charts or values that no other release reads.
    fn is_own_source(&mut self, Difference { level, key, .. }: &Difference) -> bool {
        let declared = self.workspace.declared();
        let rendered = self.levels[*level].objects.values().map(AsRef::as_ref);
        let all = rendered.chain(&self.workspace.live);
        let is_own = |one: &Value| {
            let mut links = self.app.links.iter();
            links.any(|link| Key::of(one, &link.namespace) == *link)
        };
        (key.kind.ends_with("Repository") || key.kind == "ConfigMap" || key.kind == "Secret")
            && all
                .chain(declared.iter().map(|(_, one)| one))
                .all(|one| is_own(one) || !may_refer_to(one, key))
    }

    /// Fails unless the rendering `after` the edits differs only by these fields of these objects.
    pub(super) fn check(
        &mut self,
        changes: &[(&Key, &FieldsByPointer)],
        after: &[Level],
        more: &Edits,
    ) -> EditResult<()> {
        let edits = self.with(more);
        if let Some(why) = edits.keys().find_map(|path| self.workspace.obstacle(path)) {
            return Err(why);
        }
        let checkouts: BTreeSet<_> = edits.keys().map(|path| path.split('/').next()).collect();
        if checkouts.len() > 1 {
            return Err("the change needs commits in two repositories".to_owned());
        }
        let mut expected = self.levels.clone();
        for &(key, fields) in changes {
            let object = match self.object(key) {
                Value::Null => object_in(after, key),
                old => old,
            };
            let objects = &mut expected[after.len() - 1].objects;
            if object.is_null() || fields.get(KIND).is_some_and(Value::is_null) {
                objects.remove(key);
            } else {
                objects.insert(key.clone(), Arc::new(with_fields(object, fields)));
            }
        }
        let mut levels = expected.iter().zip(after);
        let level_of_chart = levels.position(|(one, other)| one.charts != other.charts);
        let level_of_chart = level_of_chart.filter(|_| self.may_change_chart);
        let mut following = Vec::new();
        for other in self.real_differences(&expected, after) {
            let comes_with_chart = level_of_chart
                .is_some_and(|level| other.level >= level || self.is_own_source(&other));
            if (comes_with_chart && !self.is_in_owner(&other)) || is_derived(&other.pointer) {
                continue;
            }
            let own = changes.iter().find(|(key, _)| **key == other.key);
            let objects = [self.object(&other.key), object_in(after, &other.key)];
            if self.may_change_followers
                && let Some((_, reached)) = own
                && let Some(names) = followers(&other.pointer, reached, objects)
            {
                following.extend(names);
                continue;
            }
            let files: Vec<_> = more.keys().map(|path| shown(path)).collect();
            let what = if own.is_some() {
                other.pointer
            } else {
                other.key.to_string()
            };
            return Err(format!(
                "the edit of {} would also change {what}",
                files.join(", ")
            ));
        }
        self.readers
            .check(self.workspace, &edits, &self.start, after)?;
        self.followers.extend(following);
        Ok(())
    }
}
