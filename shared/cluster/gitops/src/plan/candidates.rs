//! Proposes edits that may set a field. Rendering decides, so a wrong guess costs only time.

use super::difference::is_same;
use super::search::{Search, object_in, reached};
use crate::http::text_at;
use crate::pointer::{FieldsByPointer, join_steps, set_at_pointer, split_pointer, value_at};
use crate::render::{Chart, Edits, Key, Level, Part, Root, is_yaml, join, text_or};
use crate::yaml::{self, EditResult};
use picket_core::quantity;
use serde_json::{Value, json};
use std::ops::Range;

const REPLACEMENTS_MAX: usize = 12;
/// With more places than this, one rendering with a different number in each finds the right one.
pub(super) const PLACES_WITHOUT_PROBE_MAX: usize = 3;
const FIRST_MARKER: usize = 70_001;

/// Where a file has the old value of a field, and what would replace it.
#[derive(Clone)]
pub(super) struct Place {
    pub path: String,
    pub range: Range<usize>,
    old: String,
    new: String,
    /// True if its line does not mention the field.
    is_unlikely: bool,
}

fn sort_places(places: &mut [Place]) {
    places.sort_by(|a, b| (&a.path, b.range.start).cmp(&(&b.path, a.range.start)));
}

pub(super) fn edit_of(path: &str, text: String) -> Edits {
    Edits::from([(path.to_owned(), Some(text))])
}

pub(super) fn plain(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), ToOwned::to_owned)
}

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(
        text.find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(text.len()),
    )
}

/// Returns a value of the same unit that stands for place `n`.
pub(super) fn marker(like: &str, n: usize) -> String {
    format!("{}{}", FIRST_MARKER + n, split_number(like).1)
}

/// Returns the place whose marker has reached the field.
pub(super) fn marked_place(field: &Value) -> Option<usize> {
    let number = split_number(&plain(field)).0.parse::<usize>().ok()?;
    number.checked_sub(FIRST_MARKER)
}

/// Moves the place whose marker has reached the field to the front.
pub(super) fn prefer_marked<T>(places: &mut [T], field: &Value) {
    if let Some(first) = marked_place(field).and_then(|n| places.get_mut(..=n)) {
        first.rotate_right(1);
    }
}

/// Returns where a word stands outside comments, each time with its line in lower case.
fn occurrences(text: &str, word: &str) -> Vec<(Range<usize>, String)> {
    let found = text.match_indices(word).filter_map(|(start, _)| {
        let (before, after) = (&text[..start], &text[start + word.len()..]);
        let head = before.rsplit('\n').next()?;
        let is_alone = !head.ends_with(|c: char| c.is_alphanumeric() || c == '.')
            && !after.starts_with(|c: char| c.is_alphanumeric() || ".-_".contains(c));
        let is_comment = head.trim_start().starts_with('#') || head.contains(" #");
        (is_alone && !is_comment).then(|| (start..start + word.len(), head.to_lowercase()))
    });
    found.collect()
}

impl Search<'_> {
    /// Gives the object these fields.
    pub(super) fn set_fields(&mut self, key: &Key, fields: &FieldsByPointer) -> EditResult<()> {
        let last = self.levels.len() - 1;
        for (pointer, value) in fields {
            let mut pending = fields.clone();
            let done = reached(self.object(key), fields);
            pending.retain(|pointer, _| !done.contains_key(pointer));
            if !pending.contains_key(pointer) {
                continue;
            }
            let mut candidates = self.replacements(key, pointer, value);
            candidates.extend(self.in_manifests(last, key, pointer, value));
            candidates.extend(self.in_values(key, pointer, value));
            candidates.extend(self.patches(last, key, &pending));
            candidates.extend(self.patches_in_owner(last, key, &pending));
            candidates
                .sort_by_cached_key(|edits| edits.keys().any(|path| self.is_last_resort(path)));
            let attempt = |this: &mut Self| {
                candidates
                    .iter()
                    .any(|edits| this.attempt(key, fields, Some(pointer), edits))
            };
            let mut is_set = attempt(self);
            // An edit that changes nothing else is better, so it had the first turn.
            if !is_set && self.obstacle.is_some() && pointer.contains("/resources/") {
                (self.may_change_followers, self.obstacle) = (true, None);
                is_set = attempt(self);
            }
            if !is_set {
                return Err(self
                    .obstacle
                    .take()
                    .unwrap_or_else(|| self.describe_miss(pointer)));
            }
            self.obstacle = None;
        }
        Ok(())
    }

    fn describe_miss(&self, pointer: &str) -> String {
        let has_values = |part: &Part| matches!(part, Part::Helm(one) if !one.values.is_empty() || matches!(one.chart, Chart::Remote { .. }));
        match (
            &self.levels[0].root,
            self.levels[0].parts.iter().any(has_values),
        ) {
            (Root::Owner(owner), true) if self.levels.len() == 1 => {
                format!(
                    "no file in git sets {pointer}, and Picket finds no manifest of {} to set it in",
                    Key::of(owner, "")
                )
            }
            _ => format!("Picket finds no value in git that sets {pointer}"),
        }
    }

    /// Returns true for a file that others read too, or may read elsewhere.
    pub(super) fn is_last_resort(&self, path: &str) -> bool {
        let is_default = |part: &Part| {
            let Part::Helm(release) = part else {
                return false;
            };
            let own = match release.value_files.last() {
                None if release.values.is_empty() => join(part.path(), "values.yaml"),
                last => last.cloned().unwrap_or_default(),
            };
            path != own
                && (release.value_files.iter().any(|file| file == path)
                    || path.starts_with(&format!("{}/", part.path())))
        };
        self.readers.is_shared(path)
            || self.workspace.obstacle(path).is_some()
            || self
                .levels
                .iter()
                .flat_map(|level| &level.parts)
                .any(is_default)
    }

    /// Returns the files that the application reads, each with its text.
    pub(super) fn texts(&self) -> Vec<(String, String)> {
        let files = self.files().into_iter();
        files
            .filter_map(|path| self.text(&path).map(|text| (path, text)))
            .collect()
    }

    /// Finds where the old value of a field is written, whatever the format of the file.
    pub(super) fn places(
        &self,
        texts: &[(String, String)],
        key: &Key,
        pointer: &str,
        value: &Value,
    ) -> Vec<Place> {
        let old = value_at(self.object(key), pointer);
        let is_word = |one: &Value| {
            !one.is_null()
                && !one.is_array()
                && !one.is_object()
                && !plain(one).contains(['\n', '"', '\''])
                && one != ""
        };
        if !is_word(old) || !is_word(value) {
            return Vec::new();
        }
        let (old, new) = (plain(old), plain(value));
        let stem: String = pointer
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .to_lowercase()
            .chars()
            .take(3)
            .collect();
        let mut words = vec![(old.clone(), new.clone())];
        // A chart may append the unit itself.
        let (number, unit) = split_number(&old);
        if let Some((wanted, one)) = quantity::parse(&new).zip(quantity::parse(&format!("1{unit}")))
            && !number.is_empty()
            && !unit.is_empty()
        {
            words.push((number.to_owned(), (wanted / one).to_string()));
        }
        let mut places = Vec::new();
        for (path, text) in texts {
            for (word, new) in &words {
                let is_common = word.parse::<f64>().is_ok() || word.parse::<bool>().is_ok();
                let is_telling = |line: &str| {
                    [&stem, "value", "count", "size"]
                        .iter()
                        .any(|hint| line.contains(hint))
                };
                let found = occurrences(text, word)
                    .into_iter()
                    .filter(|(_, line)| !is_common || is_telling(line));
                places.extend(found.map(|(range, line)| Place {
                    path: path.clone(),
                    range,
                    old: word.clone(),
                    new: new.clone(),
                    is_unlikely: !line.contains(&stem),
                }));
            }
        }
        places
    }

    /// Writes the new texts, from the end of each file so that no place moves.
    pub(super) fn replace(&self, places: &mut [Place]) -> Edits {
        sort_places(places);
        let mut edits = Edits::new();
        for place in places {
            let entry = edits.entry(place.path.clone());
            if let Some(text) = entry.or_insert_with(|| self.text(&place.path)) {
                text.replace_range(place.range.clone(), &place.new);
            }
        }
        edits
    }

    /// Sorts the places, and renders with the marker of each in place of its value.
    pub(super) fn probe(&mut self, places: &mut [Place]) -> EditResult<Vec<Level>> {
        sort_places(places);
        let mut marked = places.to_vec();
        for (n, place) in marked.iter_mut().enumerate() {
            place.new = marker(&place.old, n);
        }
        let edits = self.replace(&mut marked);
        self.render_with(&edits)
    }

    /// Replaces the old value where it is written.
    fn replacements(&mut self, key: &Key, pointer: &str, value: &Value) -> Vec<Edits> {
        let mut places = self.places(&self.texts(), key, pointer, value);
        let old = plain(value_at(self.object(key), pointer));
        if places.len() > PLACES_WITHOUT_PROBE_MAX && !split_number(&old).0.is_empty() {
            match self.probe(&mut places) {
                Ok(probed) => {
                    prefer_marked(&mut places, value_at(object_in(&probed, key), pointer));
                    places.truncate(PLACES_WITHOUT_PROBE_MAX);
                }
                Err(_) => places.sort_by_key(|place| place.is_unlikely),
            }
        }
        let places = places.into_iter().take(REPLACEMENTS_MAX);
        places.map(|place| self.replace(&mut [place])).collect()
    }

    /// Sets the field in each manifest or patch of the object.
    pub(super) fn in_manifests(
        &self,
        level: usize,
        key: &Key,
        pointer: &str,
        value: &Value,
    ) -> Vec<Edits> {
        let (level, mut found) = (&self.levels[level], Vec::new());
        let object = level.objects.get(key).map_or(&Value::Null, AsRef::as_ref);
        for path in level.files.iter().filter(|path| is_yaml(path)) {
            let text = self
                .text(path)
                .filter(|text| text.contains(&key.kind))
                .unwrap_or_default();
            for (index, document) in yaml::documents(&text)
                .unwrap_or_default()
                .iter()
                .enumerate()
            {
                // A kustomization may add a prefix or suffix to the name.
                if document["kind"] == key.kind.as_str()
                    && key.name.contains(text_at(document, "/metadata/name"))
                {
                    let edited = translate(pointer, object, document)
                        .and_then(|at| yaml::set_field(&text, index, &at, value).ok());
                    found.extend(edited.map(|text| edit_of(path, text)));
                }
            }
        }
        found
    }

    /// Returns patches of the object, each with the kustomization of its part if there is one.
    fn patch_items(
        &self,
        level: usize,
        key: &Key,
        fields: &FieldsByPointer,
    ) -> Vec<(Option<String>, Value)> {
        let (level, mut found) = (&self.levels[level], Vec::new());
        let object = level.objects.get(key).map_or(&Value::Null, AsRef::as_ref);
        for part in &level.parts {
            let Part::Kustomize(folder, options) = part else {
                continue;
            };
            let path = self
                .workspace
                .kustomization_in(folder)
                .and_then(|path| self.workspace.resolve(&path));
            let own = path
                .as_ref()
                .map_or(Value::Null, |path| self.workspace.document(path));
            let [prefix, suffix] = ["namePrefix", "nameSuffix"]
                .map(|field| text_or(&options[field], text_at(&own[field], "")));
            let name = key.name.strip_prefix(prefix).unwrap_or(&key.name);
            let name = name.strip_suffix(suffix).unwrap_or(name);
            let mut merge = json!({"apiVersion": object["apiVersion"], "kind": key.kind, "metadata": {"name": name}});
            let is_mergeable = fields.iter().all(|(at, value)| {
                add_to_patch(&mut merge, object, &split_pointer(at), value).is_some()
            });
            // A strategic merge is easier to read, but it may reorder a list.
            let bodies = is_mergeable
                .then_some(merge)
                .into_iter()
                .chain([json_patch(object, fields)]);
            let targets = [
                json!({"kind": key.kind, "name": name}),
                json!({"kind": key.kind, "name": name, "namespace": key.namespace}),
            ];
            let bodies: Vec<_> = bodies.map(|body| yaml::to_block_yaml(&body)).collect();
            for (target, body) in targets
                .iter()
                .flat_map(|target| bodies.iter().map(move |body| (target, body)))
            {
                found.push((path.clone(), json!({"target": target, "patch": body})));
            }
        }
        found
    }

    /// Adds a patch to the level's own kustomization.
    pub(super) fn patches(&self, level: usize, key: &Key, fields: &FieldsByPointer) -> Vec<Edits> {
        let items = self.patch_items(level, key, fields).into_iter();
        let edits = items.filter_map(|(path, item)| {
            let path = path?;
            let text = yaml::append_list_item(&self.text(&path)?, "patches", &item).ok()?;
            Some(edit_of(&path, text))
        });
        edits.collect()
    }

    /// Adds a patch to the manifest of the level's Flux Kustomization, for a folder that clusters share.
    pub(super) fn patches_in_owner(
        &self,
        level: usize,
        key: &Key,
        fields: &FieldsByPointer,
    ) -> Vec<Edits> {
        let mut found = Vec::new();
        let Some(owner) = self.app.links[..level]
            .last()
            .filter(|one| one.kind == "Kustomization")
        else {
            return found;
        };
        for path in &self.levels[level - 1].files {
            let Some(text) = self.text(path).filter(|text| text.contains(&owner.name)) else {
                continue;
            };
            let documents = yaml::documents(&text).unwrap_or_default();
            let Some(index) = documents
                .iter()
                .position(|one| Key::of(one, &owner.namespace) == *owner)
            else {
                continue;
            };
            for (_, item) in self.patch_items(level, key, fields) {
                let edited = yaml::append_list_item_at(&text, index, &["spec", "patches"], &item);
                found.extend(edited.map(|text| edit_of(path, text)));
            }
        }
        found
    }
}

/// Returns the pointer in a manifest, whose lists may have other items than the rendered object's.
fn translate(pointer: &str, object: &Value, manifest: &Value) -> Option<String> {
    let (mut steps, mut object, mut manifest) = (split_pointer(pointer), object, manifest);
    for step in &mut steps {
        if let (Some(items), Ok(mut index)) = (object.as_array(), step.parse::<usize>()) {
            object = items.get(index)?;
            if object["name"].is_string() {
                index = manifest
                    .as_array()?
                    .iter()
                    .position(|item| item["name"] == object["name"])?;
            }
            (manifest, *step) = (&manifest[index], index.to_string());
        } else {
            (object, manifest) = (&object[&*step], &manifest[&*step]);
        }
    }
    Some(join_steps(&steps))
}

/// Adds a field to a strategic merge patch. Returns `None` if an item on its way has no name.
fn add_to_patch(patch: &mut Value, object: &Value, steps: &[String], value: &Value) -> Option<()> {
    let Some((step, rest)) = steps.split_first() else {
        *patch = value.clone();
        return Some(());
    };
    match object {
        Value::Array(items) => {
            let item = items.get(step.parse::<usize>().ok()?)?;
            let name = item.get("name")?;
            if patch.is_null() {
                *patch = json!([]);
            }
            let list = patch.as_array_mut()?;
            if !list.iter().any(|one| one["name"] == *name) {
                list.push(json!({ "name": name }));
            }
            add_to_patch(
                list.iter_mut().find(|one| one["name"] == *name)?,
                item,
                rest,
                value,
            )
        }
        Value::Object(_) | Value::Null if patch.is_null() || patch.is_object() => {
            add_to_patch(&mut patch[step], &object[step], rest, value)
        }
        _ => None,
    }
}

fn json_patch(object: &Value, fields: &FieldsByPointer) -> Value {
    let (mut object, mut operations) = (object.clone(), Vec::new());
    for (pointer, value) in fields {
        let steps = split_pointer(pointer);
        let paths: Vec<_> = (1..=steps.len())
            .map(|taken| join_steps(&steps[..taken]))
            .collect();
        // Without the test, the patch would hit another container once the base gains one.
        for (step, path) in steps.iter().zip(&paths) {
            let (path, name) = (format!("{path}/name"), &value_at(&object, path)["name"]);
            if step.parse::<usize>().is_ok() && name.is_string() {
                operations.push(json!({"op": "test", "path": path, "value": name}));
            }
        }
        let missing = paths.iter().find(|path| value_at(&object, path).is_null());
        set_at_pointer(&mut object, pointer, value);
        operations.push(match missing {
            _ if is_same(pointer, value, &Value::Null) => json!({"op": "remove", "path": pointer}),
            Some(path) => json!({"op": "add", "path": path, "value": value_at(&object, path)}),
            None => json!({"op": "replace", "path": pointer, "value": value}),
        });
    }
    Value::Array(operations)
}
