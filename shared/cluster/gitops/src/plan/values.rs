//! Proposes the key of a chart's values that may reach a field, and the files that can hold it.

use super::candidates::{PLACES_WITHOUT_PROBE_MAX, edit_of, marker, plain, prefer_marked};
use super::search::{Search, object_in};
use crate::http::{array_at, text_at};
use crate::pointer::{FieldsByPointer, join_steps, set_at_pointer, split_pointer, value_at};
use crate::render::{App, Chart, Edits, Key, Part, Release, Root, join};
use crate::render::{folder_of, is_kustomization, name_of, text_or};
use crate::yaml;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const KEYS_MAX: usize = 10;

/// The value of each key that a chart or its user mentions.
type Keys = BTreeMap<Vec<String>, Value>;

fn add_keys(keys: &mut Keys, path: &[String], values: &Value) {
    for (key, value) in values.as_object().into_iter().flatten() {
        let path = [path, std::slice::from_ref(key)].concat();
        add_keys(keys, &path, value);
        keys.insert(
            path,
            if value.is_object() {
                json!({})
            } else {
                value.clone()
            },
        );
    }
}

/// Returns the keys whose value is the part of a text that changes, as a tag is of an image, each
/// with the new part.
fn parts_of(keys: &Keys, old: &str, new: &str) -> Vec<(String, Value)> {
    let parts = keys.iter().filter_map(|(path, known)| {
        let known = Some(plain(known)).filter(|known| !known.is_empty() && known != old)?;
        let part = old.match_indices(&known).find_map(|(at, _)| {
            new.strip_prefix(&old[..at])?
                .strip_suffix(&old[at + known.len()..])
        })?;
        Some((join_steps(path), json!(part)))
    });
    parts.take(KEYS_MAX).collect()
}

impl Search<'_> {
    fn known_keys(&mut self, release: &Release) -> Keys {
        let mut keys = Keys::new();
        for (path, chart) in self
            .workspace
            .charts_of(release, None)
            .unwrap_or_default()
            .into_iter()
            .rev()
        {
            for file in self.workspace.files_below(&join(&chart, "templates")) {
                for rest in self
                    .workspace
                    .read(&file)
                    .unwrap_or_default()
                    .split(".Values.")
                    .skip(1)
                {
                    let name = rest
                        .split(|c: char| !c.is_alphanumeric() && !"._".contains(c))
                        .next()
                        .unwrap_or_default();
                    let steps = name.split('.').map(ToOwned::to_owned);
                    keys.entry(path.iter().cloned().chain(steps).collect())
                        .or_default();
                }
            }
            add_keys(
                &mut keys,
                &path,
                &self.workspace.document(&join(&chart, "values.yaml")),
            );
        }
        let files = release
            .value_files
            .iter()
            .filter_map(|file| self.text(file));
        for text in files.chain(release.values.iter().cloned()) {
            yaml::documents(&text)
                .iter()
                .flatten()
                .for_each(|values| add_keys(&mut keys, &[], values));
        }
        keys
    }

    /// Returns pointers into the values, each with what to write there. The likeliest come first.
    fn likely_values(
        &mut self,
        release: &Release,
        key: &Key,
        pointer: &str,
        value: &Value,
    ) -> Vec<(String, Value)> {
        let (object, steps, keys) = (
            self.object(key).clone(),
            split_pointer(pointer),
            self.known_keys(release),
        );
        let is_structure = |step: &String| {
            matches!(
                step.as_str(),
                "spec" | "template" | "metadata" | "containers" | "initContainers"
            ) || step.parse::<usize>().is_ok()
        };
        let Some(at) = steps.iter().position(|step| !is_structure(step)) else {
            return Vec::new();
        };
        let (field, rest, old) = (
            &steps[at],
            join_steps(&steps[at + 1..]),
            value_at(&object, pointer),
        );
        let stem = field.to_lowercase().trim_end_matches('s').to_owned();
        // Each place has a key, the pointer below it, and whether the chart is known to have it.
        let mut places = vec![(vec![field.clone()], rest.as_str(), false)];
        for (path, known) in &keys {
            let Some((last, parent)) = path.split_last() else {
                continue;
            };
            if last.to_lowercase().contains(&stem)
                && (known.is_null() || known.is_object() != rest.is_empty())
            {
                places.push((path.clone(), &rest, true));
            } else if known == old
                && old.is_string()
                && !join_steps(path).ends_with(&format!("/{field}{rest}"))
            {
                places.push((path.clone(), "", true));
            } else if last == "image" || last == "containers" {
                places.push(([parent, std::slice::from_ref(field)].concat(), &rest, false));
            }
        }
        let container = text_at(&object, &format!("{}/name", join_steps(&steps[..at])));
        let names = key
            .name
            .split('-')
            .chain(container.split('-'))
            .filter(|word| !word.is_empty());
        places.sort_by_cached_key(|(path, _, is_known)| {
            let text = path.join(".").to_lowercase();
            (
                Reverse(names.clone().filter(|word| text.contains(word)).count()),
                !is_known,
                path.len(),
                text,
            )
        });
        places.dedup_by(|one, other| one.0 == other.0);
        if places.len() > PLACES_WITHOUT_PROBE_MAX && plain(value).starts_with(char::is_numeric) {
            let (mut markers, mut probe) = (Value::Null, release.clone());
            for (n, (path, rest, _)) in places.iter().enumerate().filter(|(_, place)| place.2) {
                let text = marker(&plain(value), n);
                set_at_pointer(
                    &mut markers,
                    &(join_steps(path) + rest),
                    &text.parse::<u64>().map_or(json!(text), Value::from),
                );
            }
            probe.values.push(markers.to_string());
            if let Ok(probed) = self.workspace.render(
                &App::new(Root::Part(Part::Helm(probe)), &key.namespace),
                &self.edits,
            ) {
                prefer_marked(&mut places, value_at(object_in(&probed, key), pointer));
            }
        }
        let mut changed = object.clone();
        set_at_pointer(&mut changed, pointer, value);
        let whole = value_at(&changed, &join_steps(&steps[..=at]));
        let mut found = Vec::new();
        for (path, rest, _) in places.into_iter().take(KEYS_MAX) {
            found.push((join_steps(&path) + rest, value.clone()));
            // A chart may drop its own defaults as soon as a map has one entry.
            let has_defaults = !value_at(&object, &join_steps(&steps[..=at])).is_null();
            if found.len() < KEYS_MAX && !rest.is_empty() && has_defaults && field != "annotations"
            {
                found.push((join_steps(&path), whole.clone()));
            }
        }
        match old.as_str().zip(value.as_str()) {
            Some((old, new)) => [parts_of(&keys, old, new), found].concat(),
            None => found,
        }
    }

    /// Returns the files from which the level's generators may make this entry of a ConfigMap.
    fn generator_files(&self, level: usize, config_map: &str, entry: &str) -> Vec<String> {
        let mut found = Vec::new();
        let files = &self.levels[level].files;
        for file in files.iter().filter(|file| is_kustomization(file)) {
            let kustomization = self.workspace.document(file);
            // Kustomize may add a prefix, a suffix and a hash to the name.
            let sources = array_at(&kustomization, "/configMapGenerator")
                .iter()
                .filter(|generator| config_map.contains(text_at(generator, "/name")))
                .flat_map(|generator| array_at(generator, "/files"))
                .filter_map(Value::as_str);
            for source in sources {
                let (name, path) = source.split_once('=').unwrap_or((name_of(source), source));
                if name == entry {
                    found.extend(self.workspace.resolve(&join(folder_of(file), path)));
                }
            }
        }
        found
    }

    /// Sets a key in each ConfigMap of a HelmRelease's `valuesFrom`. The last comes first, because
    /// it overrides the others.
    fn in_values_from(&self, level: usize, release: &Key, at: &str, value: &Value) -> Vec<Edits> {
        let mut found = Vec::new();
        let references = array_at(
            object_in(&self.levels[..=level], release),
            "/spec/valuesFrom",
        );
        for reference in references.iter().rev() {
            if reference["kind"] != "ConfigMap" || reference["targetPath"].is_string() {
                continue;
            }
            let entry = text_or(&reference["valuesKey"], "values.yaml");
            let config_map = Key {
                kind: "ConfigMap".to_owned(),
                namespace: release.namespace.clone(),
                name: text_at(reference, "/name").to_owned(),
            };
            for file in self.generator_files(level, &config_map.name, entry) {
                let edited = yaml::set_field(&self.text(&file).unwrap_or_default(), 0, at, value);
                found.extend(edited.map(|text| edit_of(&file, text)));
            }
            let pointer = format!("/data/{entry}{at}");
            found.extend(self.in_manifests(level, &config_map, &pointer, value));
        }
        found
    }

    /// Sets a key of the values, in the place that only this release reads.
    pub(super) fn in_values(&mut self, key: &Key, pointer: &str, value: &Value) -> Vec<Edits> {
        let (last, mut found) = (self.levels.len() - 1, Vec::new());
        for part in self.levels[last].parts.clone() {
            let Part::Helm(release) = part else { continue };
            let file = match (release.value_files.last(), &release.chart) {
                (None, Chart::Local(chart)) => Some(join(chart, "values.yaml")),
                (file, _) => file.cloned(),
            };
            for (at, value) in self.likely_values(&release, key, pointer, value) {
                let (mut edits, mut in_owner) = (Vec::new(), None);
                if let Some(link) = self.app.links.last() {
                    // A value in the owner would hide later edits of these.
                    edits = self.in_values_from(last - 1, link, &at, &value);
                    let at = format!("{}{at}", release.values_pointer);
                    edits.extend(self.in_manifests(last - 1, link, &at, &value));
                    let fields = FieldsByPointer::from([(at, value.clone())]);
                    edits.extend(self.patches(last - 1, link, &fields).into_iter().take(1));
                    in_owner = self
                        .patches_in_owner(last - 1, link, &fields)
                        .into_iter()
                        .next();
                }
                if let Some(file) = &file
                    && let Ok(text) =
                        yaml::set_field(&self.text(file).unwrap_or_default(), 0, &at, &value)
                {
                    edits.insert(
                        if release.values.is_empty() {
                            0
                        } else {
                            edits.len()
                        },
                        edit_of(file, text),
                    );
                }
                found.extend(edits.into_iter().chain(in_owner));
            }
        }
        found
    }
}
