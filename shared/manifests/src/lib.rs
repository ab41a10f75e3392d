//! Reads Kubernetes manifests from files, folders and streams into the objects that checks read.
//!
//! Architecture invariant: nothing is left out silently. Input is read, listed as skipped with the
//! reason, or refused because it exceeds a limit.

mod documents;
mod files;
#[cfg(test)]
mod tests;

use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ClusterObjects, Kind, reduce};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// Maximum size of one file or stream. The export of 5,000 workloads fits.
pub const FILE_BYTES_MAX: u64 = 64 << 20;
/// Maximum depth of mappings and lists. The deepest manifests are CustomResourceDefinitions.
pub const DEPTH_MAX: usize = 100;
/// Maximum number of keys and values in one object. The API server stores far fewer.
pub const NODES_MAX: usize = 250_000;
/// Maximum memory that the anchors and aliases of one file may repeat.
pub const ALIAS_BYTES_MAX: usize = 16 << 20;

/// The limit that an input exceeds.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    #[error("the input is larger than the limit of {} MiB; split it", FILE_BYTES_MAX >> 20)]
    Size,
    #[error("mappings and lists are nested deeper than the limit of {DEPTH_MAX}")]
    Depth,
    #[error("an object has more than the limit of {NODES_MAX} keys and values")]
    Nodes,
    #[error("anchors and aliases repeat more than the limit of {} MiB", ALIAS_BYTES_MAX >> 20)]
    Aliases,
}

/// Why the manifests cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{0}: cannot be read: {1}")]
    Unreadable(String, std::io::Error),
    #[error("{0}: {1}")]
    Refused(Place, Limit),
}

/// A file, or a line in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Place {
    pub file: String,
    pub line: Option<usize>,
}

impl Place {
    fn new(file: &str, line: Option<usize>) -> Self {
        let file = file.to_owned();
        Self { file, line }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        self.line.map_or(Ok(()), |line| write!(f, ":{line}"))
    }
}

/// A file or a document that checks do not see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Skipped {
    #[serde(flatten)]
    pub place: Place,
    pub why: String,
}

/// The objects of all inputs that were read so far.
#[derive(Debug, Default)]
pub struct Manifests {
    pub objects: ClusterObjects,
    /// The number of objects that were read, including kinds that no check needs.
    pub object_count: usize,
    /// Where each object is defined, by its subject.
    pub places: BTreeMap<String, Place>,
    pub skipped: Vec<Skipped>,
    /// Files and folders that were skipped for their name or type, without reading them.
    pub unopened: Vec<Skipped>,
    namespaces: Vec<String>,
}

impl Manifests {
    /// Keeps the objects of these namespaces, or of all if the list is empty. An object that names
    /// no namespace belongs to the first one, or to `default`.
    #[must_use]
    pub fn in_namespaces(namespaces: &[String]) -> Self {
        Self {
            objects: ClusterObjects::of_manifests(&[]),
            namespaces: namespaces.to_vec(),
            ..Self::default()
        }
    }

    fn add_text(&mut self, file: &str, text: &str) -> Result<(), ReadError> {
        let mut is_empty = true;
        let mut add = |line, document: Result<Value, String>| {
            let place = Place::new(file, Some(line));
            match document {
                Ok(Value::Null) => return,
                Ok(value) => self.add_document(&place, value),
                Err(why) if text.contains("{{") => self.skip(
                    &place,
                    format!("not valid YAML or JSON ({why}); {RENDER_FIRST}"),
                ),
                Err(why) => self.skip(&place, format!("not valid YAML or JSON ({why})")),
            }
            is_empty = false;
        };
        documents::parse(text, &mut add)
            .map_err(|(line, limit)| ReadError::Refused(Place::new(file, Some(line)), limit))?;
        if is_empty {
            self.skip(&Place::new(file, None), "it is empty".to_owned());
        }
        Ok(())
    }

    fn add_document(&mut self, place: &Place, mut document: Value) {
        let is_list = str_at(&document, "/kind").is_some_and(|kind| kind.ends_with("List"));
        let is_array = document.is_array();
        let items = match document.get_mut("items").filter(|_| is_list) {
            Some(items) => items.take(),
            None if is_array => document.take(),
            None => {
                if let Err(why) = self.add_object(place, document) {
                    self.skip(place, why);
                }
                return;
            }
        };
        let Value::Array(items) = items else { return };
        for mut item in items {
            documents::inherit_type(&document, &mut item);
            self.add_document(place, item);
        }
    }

    /// Returns the reason if the object is skipped.
    fn add_object(&mut self, place: &Place, mut value: Value) -> Result<(), String> {
        let text = |pointer| str_at(&value, pointer).map(str::to_owned);
        let (Some(version), Some(kind_name)) = (text("/apiVersion"), text("/kind")) else {
            return Err("not a Kubernetes manifest: it needs `apiVersion` and `kind`".to_owned());
        };
        let Some(name) = text("/metadata/name").or_else(|| text("/metadata/generateName")) else {
            return Err(format!(
                "the {kind_name} has no text in `metadata.name`; {RENDER_FIRST}"
            ));
        };
        let group = version.rsplit_once('/').map_or("", |(group, _)| group);
        // Add-ons reuse names such as `Service`. `extensions` is the former group of several kinds.
        let kind = Kind::from_name(&kind_name)
            .filter(|kind| [kind.group(), "extensions"].contains(&group));
        let namespace = match &value["metadata"]["namespace"] {
            _ if kind.is_some_and(|kind| !kind.is_namespaced()) => "",
            Value::String(own) if !own.is_empty() => own,
            Value::String(_) | Value::Null => self.namespaces.first().map_or("default", |n| n),
            _ => {
                return Err(format!(
                    "{kind_name} {name} has no text in `metadata.namespace`; {RENDER_FIRST}"
                ));
            }
        }
        .to_owned();
        let is_wanted = self.namespaces.is_empty() || self.namespaces.contains(&namespace);
        if !is_wanted && !namespace.is_empty() {
            return Ok(());
        }
        value["metadata"]["name"] = name.as_str().into();
        value["metadata"]["namespace"] = namespace.into();
        // `reduce` leaves the pod's specification to the owner, which the input may not contain.
        let owners = value["metadata"]["ownerReferences"].take();
        let Some(mut object) = kind.and_then(|kind| reduce(kind, &value)) else {
            if !array_at(&value, "/spec/template/spec/containers").is_empty() {
                return Err(format!(
                    "{name} is a {kind_name} of {version}, whose pods Picket cannot check"
                ));
            }
            self.object_count += 1;
            return Ok(());
        };
        if object.is_other_namespace(&self.namespaces) {
            return Ok(());
        }
        object.fields["metadata"]["ownerReferences"] = owners;
        let subject = object.subject().to_string();
        if Kind::WORKLOADS.contains(&object.kind)
            && object.containers().next().is_none()
            && value.pointer("/spec/workloadRef").is_none()
        {
            return Err(format!("{subject} has no containers; {RENDER_FIRST}"));
        }
        let known = self
            .objects
            .get(object.kind, &object.namespace, &object.name);
        let differs = known.is_some_and(|known| *known != object);
        match self.places.insert(subject.clone(), place.clone()) {
            Some(earlier) if differs => self.skip(
                &earlier,
                format!("{subject} is replaced by its definition in {place}; scan them apart"),
            ),
            Some(_) => {}
            None => self.object_count += 1,
        }
        self.objects.put(object);
        Ok(())
    }

    fn skip(&mut self, place: &Place, why: String) {
        let place = place.clone();
        let skipped = Skipped { place, why };
        // A long list of other things gets one entry.
        if self.skipped.last() != Some(&skipped) {
            self.skipped.push(skipped);
        }
    }
}

const RENDER_FIRST: &str =
    "if it is a template or a patch, scan the output of `helm template` or `kustomize build`";
