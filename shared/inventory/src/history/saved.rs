//! Saves a history, and restores it.

use super::difference::field_value;
use super::good::GoodState;
use super::kept::{ContentId, Kept};
use super::tracked::{HashKey, screen_data};
use super::{History, ListState, Version, identity, version_key};
use crate::{Kind, Object, ProblemSubject};
use picket_core::change::{ObjectChange, PathStep};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::{self, BufRead, Write};
use std::sync::Arc;

/// One line of JSON, so that neither saving nor restoring needs a second copy in memory.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line<'a> {
    /// The key, and the namespaces whose ConfigMaps were read.
    Start(HashKey, BTreeSet<String>),
    /// The kind and namespace of a list, and until when its changes were seen.
    List(String, Option<String>, Timestamp),
    /// The kind, namespace and name come first.
    Object([String; 3], Cow<'a, Value>, Cow<'a, Version>),
    Change(Cow<'a, ObjectChange>),
    /// The actuator's public key.
    SealedFor(String),
    /// Its text is empty if it is that of the object above.
    Kept(ContentId, Kept),
    /// The workload's kind, namespace and name come first.
    Good([String; 3], Cow<'a, GoodState>),
}

impl History {
    /// Writes everything, including the key of the hashes. Only the observer may read the result.
    ///
    /// # Errors
    /// Returns the error of `out`.
    pub fn save(&self, mut out: impl Write) -> io::Result<()> {
        let mut write = |line: Line<'_>| {
            serde_json::to_writer(&mut out, &line)?;
            out.write_all(b"\n")
        };
        write(Line::Start(
            self.key.clone(),
            self.config_map_namespaces.clone(),
        ))?;
        for kind in Self::KINDS {
            for namespace in self.lists.get(&kind).into_iter().flat_map(|all| all.keys()) {
                let until = self.time_of_undated(kind, namespace.as_deref().unwrap_or_default());
                write(Line::List(kind.as_str().into(), namespace.clone(), until))?;
            }
            for object in self.objects.of_kind(kind) {
                let names = [kind.as_str(), &object.namespace, &object.name].map(String::from);
                let version = self.versions.get(&version_key(&identity(object)));
                let version = version.map(Cow::Borrowed).unwrap_or_default();
                write(Line::Object(names, Cow::Borrowed(&object.fields), version))?;
            }
        }
        for change in self.log.all() {
            write(Line::Change(Cow::Borrowed(change)))?;
        }
        if let Some(key) = &self.kept.sealed_for {
            write(Line::SealedFor(key.clone()))?;
        }
        for (id, kept) in &self.kept.by_id {
            let mut kept = kept.clone();
            if self.current_text(&kept) == Some(&kept.text) {
                kept.text = Arc::default();
            }
            write(Line::Kept(*id, kept))?;
        }
        for (workload, state) in &self.good.by_workload {
            let names = [&workload.kind, &workload.namespace, &workload.name].map(String::clone);
            write(Line::Good(names, Cow::Borrowed(state)))?;
        }
        out.flush()
    }

    fn current_text(&self, kept: &Kept) -> Option<&Arc<str>> {
        self.versions.get(&version_key(&kept.object))?.text.as_ref()
    }

    /// Reads what [`Self::save`] wrote. The next lists reveal what has changed since. ConfigMaps
    /// are forgotten in namespaces that joined or left `config_map_namespaces`.
    ///
    /// # Errors
    /// Returns an error if the input is not a saved history.
    pub fn restore(
        input: impl BufRead,
        config_map_namespaces: BTreeSet<String>,
    ) -> io::Result<Self> {
        let mut lines = serde_json::Deserializer::from_reader(input).into_iter::<Line<'_>>();
        let Some(Line::Start(key, earlier)) = lines.next().transpose()? else {
            return Err(io::Error::other("the first line is missing"));
        };
        let switched = &earlier ^ &config_map_namespaces;
        let is_kept = |kind: &str, namespace: &str| {
            kind != Kind::ConfigMap.as_str() || !switched.contains(namespace)
        };
        let mut history = Self::new(key.0, config_map_namespaces);
        for line in lines {
            match line? {
                Line::List(kind, namespace, until) => {
                    if let Some(kind) = Kind::from_name(&kind) {
                        let lists = history.lists.entry(kind).or_default();
                        lists.insert(namespace, ListState::Restored(until));
                    }
                }
                Line::Object([kind, namespace, name], fields, version)
                    if is_kept(&kind, &namespace) =>
                {
                    if let Some(kind) = Kind::from_name(&kind) {
                        let mut fields = fields.into_owned();
                        if let Some(data) = fields.get_mut("data") {
                            *data = screen_data(data, &history.key);
                        }
                        let object = Object {
                            kind,
                            namespace,
                            name,
                            fields,
                        };
                        history
                            .versions
                            .insert(version_key(&identity(&object)), version.into_owned());
                        history.objects.put(object);
                    }
                }
                Line::Change(change) if is_kept(&change.object.kind, &change.object.namespace) => {
                    history
                        .log
                        .record(screened(change.into_owned(), &history.key));
                }
                Line::SealedFor(key) => history.kept.sealed_for = Some(key),
                Line::Kept(id, mut kept) if is_kept(&kept.object.kind, &kept.object.namespace) => {
                    if kept.text.is_empty() {
                        kept.text = history.current_text(&kept).cloned().unwrap_or_default();
                    }
                    history.kept.by_id.insert(id, kept);
                }
                Line::Good([kind, namespace, name], state) => {
                    let workload = ProblemSubject::new(&kind, &(namespace, name));
                    let states = &mut history.good.by_workload;
                    states.insert(workload, state.into_owned());
                }
                _ => {}
            }
        }
        Ok(history)
    }
}

/// An earlier release may have kept values of a ConfigMap that this one hides.
fn screened(mut change: ObjectChange, key: &HashKey) -> ObjectChange {
    for field in &mut change.fields {
        for value in [&mut field.before, &mut field.after] {
            let hidden = match (&field.path.0[..], value.parsed()) {
                ([PathStep::Key(root)], Some(data)) if root == "data" => screen_data(&data, key),
                ([PathStep::Key(root), PathStep::Key(name)], Some(text)) if root == "data" => {
                    screen_data(&json!({ name: text }), key)[name].take()
                }
                _ => continue,
            };
            *value = field_value(Some(&hidden));
        }
    }
    change
}
