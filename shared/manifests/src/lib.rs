//! Reads Kubernetes manifests from files, folders and streams into the objects that checks read.
//!
//! Architecture invariant: no workload is left out silently. Input that may hold one is read, listed
//! as skipped with the reason, or refused because it exceeds a limit.

mod documents;
mod files;
mod keda;
mod origins;
#[cfg(test)]
mod tests;
mod typed;
mod unread;
pub mod values;

pub use files::list_files;
pub use origins::FindSource;
pub use unread::Pointer;

use origins::Origins;
use picket_files::spaces::SuspectLines;
use picket_inventory::add_ons::AddOnObjects;
use picket_inventory::fields::str_at;
use picket_inventory::{ClusterObjects, Kind, Object, ProblemSubject, reduce};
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
/// Maximum number of containers in one scan. Each can have a dozen findings.
pub const CONTAINERS_MAX: usize = 25_000;
/// Maximum memory of the objects in one scan, as [`memory_of`] estimates it.
pub const OBJECT_BYTES_MAX: usize = 512 << 20;
/// Each further definition of an object costs one more run of the checks.
const DEFINITIONS_MAX: usize = 100;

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
    #[error("the input has more than the limit of {CONTAINERS_MAX} containers; scan it in parts")]
    Containers,
    #[error("the objects need more than the limit of {} MiB; scan them in parts", OBJECT_BYTES_MAX >> 20)]
    Memory,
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
    #[must_use]
    pub fn new(file: &str, line: Option<usize>) -> Self {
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

/// A file or a document that may hold a workload, and that checks do not see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Skipped {
    #[serde(flatten)]
    pub place: Place,
    pub why: String,
    /// True if it is no valid YAML or JSON.
    #[serde(skip)]
    pub is_broken: bool,
    /// Set if it deploys a folder as it is, which the scan may have read.
    #[serde(skip)]
    pub pointer: Option<Pointer>,
    /// The manifest of an Application or a HelmRelease, whose chart the scan may be able to render.
    #[serde(skip)]
    pub owner: Option<Value>,
    /// True if it is only listed, and fails no gate.
    #[serde(skip)]
    pub is_notice: bool,
}

impl Skipped {
    #[must_use]
    pub const fn new(place: Place, why: String) -> Self {
        Self {
            place,
            why,
            is_broken: false,
            pointer: None,
            owner: None,
            is_notice: false,
        }
    }
}

/// The objects of one cluster.
#[derive(Debug, Default)]
pub struct Manifests {
    pub objects: ClusterObjects,
    /// The number of objects that were read, including kinds that no check needs.
    pub object_count: usize,
    /// Where each object is defined, by its subject.
    pub places: BTreeMap<String, Place>,
    /// The second, third and further definitions of objects, as the folders of several environments
    /// have them.
    pub redefined: Vec<BTreeMap<String, (Object, Place)>>,
    pub skipped: Vec<Skipped>,
    /// The whole ConfigMaps and GitRepositories, to which a HelmRelease may refer.
    pub referable: Vec<(Place, Value)>,
    /// If set, the namespace of the objects that name none.
    pub release_namespace: Option<String>,
    referable_bytes: usize,
    namespaces: Vec<String>,
    containers: usize,
    bytes: usize,
}

impl Manifests {
    /// Keeps the objects of these namespaces, or of all if the list is empty. An object that names
    /// no namespace belongs to the first one, or to `default`.
    #[must_use]
    pub fn in_namespaces(namespaces: &[String]) -> Self {
        let mut objects = ClusterObjects::of_manifests(&[]);
        objects.of_manifests = Some(AddOnObjects::default());
        Self {
            objects,
            namespaces: namespaces.to_vec(),
            ..Self::default()
        }
    }

    /// Returns what was read, and begins another cluster under the same limits.
    #[must_use]
    pub fn take(&mut self) -> Self {
        let next = Self {
            containers: self.containers,
            bytes: self.bytes,
            ..Self::in_namespaces(&self.namespaces)
        };
        std::mem::replace(self, next)
    }

    /// Reads a text. With `find`, an object gets the place that Helm or Kustomize name in the text.
    ///
    /// # Errors
    /// Returns an error if the text exceeds a limit.
    pub fn read_text(
        &mut self,
        file: &str,
        text: &str,
        find: Option<FindSource<'_>>,
    ) -> Result<(), ReadError> {
        let mut origins = find.map(|find| Origins::new(text, find));
        let may_be_manifest = unread::may_be_manifest(text);
        let is_template = text.contains("{{");
        let suspects = SuspectLines::find(text);
        let mut add = |line, document: Result<Value, String>| {
            let origin = (origins.as_mut()).and_then(|all| all.of(line, document.as_ref().ok()?));
            let place = origin.unwrap_or_else(|| Place::new(file, Some(line)));
            match document {
                Ok(value) => {
                    // The document parses, but its fields are not where they seem to be.
                    if may_be_manifest
                        && let Some(why) = suspects.explain(line)
                        && unread::has_stray_space(&value)
                    {
                        self.skip(Skipped::new(place.clone(), why));
                    }
                    self.add_document(&place, value);
                }
                Err(why) if may_be_manifest => {
                    let advice = match suspects.explain(line) {
                        Some(cause) => format!("; {cause}"),
                        None if is_template => RENDER_FIRST.to_owned(),
                        None => String::new(),
                    };
                    self.skip(Skipped {
                        is_broken: true,
                        ..Skipped::new(place, format!("not valid YAML or JSON ({why}){advice}"))
                    });
                }
                Err(_) => {}
            }
            if self.containers > CONTAINERS_MAX {
                Err(Limit::Containers)
            } else if self.bytes + self.referable_bytes > OBJECT_BYTES_MAX {
                Err(Limit::Memory)
            } else {
                Ok(())
            }
        };
        documents::parse(text, &mut add)
            .map_err(|(line, limit)| ReadError::Refused(Place::new(file, Some(line)), limit))
    }

    fn add_document(&mut self, place: &Place, mut document: Value) {
        let is_list = str_at(&document, "/kind").is_some_and(|kind| kind.ends_with("List"));
        let is_array = document.is_array();
        let items = match document.get_mut("items").filter(|_| is_list) {
            Some(items) => items.take(),
            None if is_array => document.take(),
            None => {
                if matches!(
                    document["kind"].as_str(),
                    Some("ConfigMap" | "GitRepository")
                ) {
                    self.referable_bytes += memory_of(&document);
                    self.referable.push((place.clone(), document.clone()));
                }
                document = keda::autoscaler_of(&document).unwrap_or(document);
                if let Err(why) = self.add_object(place, &mut document) {
                    let is_owner = matches!(
                        document["kind"].as_str(),
                        Some("Application" | "HelmRelease")
                    );
                    let owner = is_owner.then(|| document.clone());
                    self.bytes += owner.as_ref().map_or(0, memory_of);
                    self.skip(Skipped {
                        pointer: Pointer::of(&document),
                        owner,
                        ..Skipped::new(place.clone(), why)
                    });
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
    fn add_object(&mut self, place: &Place, value: &mut Value) -> Result<(), String> {
        let text = |pointer| str_at(value, pointer).map(str::to_owned);
        let (Some(version), Some(kind_name)) = (text("/apiVersion"), text("/kind")) else {
            return unread::why_untyped_matters(value).map_or(Ok(()), Err);
        };
        let group = version.rsplit_once('/').map_or("", |(group, _)| group);
        // Add-ons reuse names such as `Service`. `extensions` is the former group of several kinds.
        let kind = Kind::from_name(&kind_name)
            .filter(|kind| [kind.group(), "extensions"].contains(&group));
        let name = text("/metadata/name").or_else(|| text("/metadata/generateName"));
        let namespace = match &value["metadata"]["namespace"] {
            _ if kind.is_some_and(|kind| !kind.is_namespaced()) => Some(""),
            Value::String(own) if !own.is_empty() => Some(own.as_str()),
            Value::String(_) | Value::Null => {
                let given = self.release_namespace.as_ref().or(self.namespaces.first());
                Some(given.map_or("default", |n| n))
            }
            _ => None,
        };
        let namespace = namespace.map(str::to_owned);
        let is_other = |own: &String| !own.is_empty() && !self.namespaces.contains(own);
        // Argo CD and Flux keep their objects apart from what these deploy.
        let target = text("/spec/destination/namespace").or_else(|| text("/spec/targetNamespace"));
        if !self.namespaces.is_empty()
            && namespace.as_ref().is_some_and(is_other)
            && target.as_ref().is_none_or(is_other)
        {
            return Ok(());
        }
        if kind.is_none_or(|kind| !Kind::FOR_CHECKS.contains(&kind))
            && let Some(add_ons) = &mut self.objects.of_manifests
        {
            let subject = ProblemSubject {
                namespace: namespace.clone().unwrap_or_default(),
                kind: kind_name.clone(),
                name: name.clone().unwrap_or_default(),
            };
            add_ons.add(group, subject, value);
        }
        let Some(kind) = kind else {
            self.object_count += usize::from(name.is_some());
            return unread::why_kind_matters(group, &kind_name, value).map_or(Ok(()), Err);
        };
        let missing =
            |field| format!("the {kind_name} has no text in `metadata.{field}`{RENDER_FIRST}");
        value["metadata"]["name"] = name.ok_or_else(|| missing("name"))?.into();
        value["metadata"]["namespace"] = namespace.ok_or_else(|| missing("namespace"))?.into();
        // `reduce` leaves the pod's specification to the owner, which the input may not contain.
        let owners = value["metadata"]["ownerReferences"].take();
        let Some(mut object) = reduce(kind, value) else {
            self.object_count += 1;
            return Ok(());
        };
        if object.is_other_namespace(&self.namespaces) {
            return Ok(());
        }
        object.fields["metadata"]["ownerReferences"] = owners;
        if let Some(why) = unread::why_incomplete(&object, value) {
            return Err(format!("{} {why}{RENDER_FIRST}", object.subject()));
        }
        let unknown = typed::resolve(&mut object.fields);
        let subject = object.subject();
        self.keep(object, place)?;
        if unknown.is_empty() {
            return Ok(());
        }
        Err(format!(
            "{subject} is checked without the deployed value of {}; write a plain value there, or \
             scan the rendered manifest",
            unknown.join(", ")
        ))
    }

    fn keep(&mut self, object: Object, place: &Place) -> Result<(), String> {
        let subject = object.subject().to_string();
        let first = (self.objects).get(object.kind, &object.namespace, &object.name);
        let (is_new, others) = (first.is_none(), self.redefined.iter());
        let others: Vec<_> = others
            .map_while(|one| Some(&one.get(&subject)?.0))
            .collect();
        if first.iter().chain(&others).any(|known| **known == object) {
            return Ok(());
        }
        let position = others.len();
        if position >= DEFINITIONS_MAX {
            return Err(format!(
                "{subject} has over {DEFINITIONS_MAX} definitions; scan them apart"
            ));
        }
        self.containers += object.containers().count();
        self.bytes += memory_of(&object.fields);
        self.object_count += 1;
        if is_new {
            self.places.insert(subject, place.clone());
            self.objects.put(object);
        } else {
            let count = self.redefined.len().max(position + 1);
            self.redefined.resize_with(count, BTreeMap::new);
            self.redefined[position].insert(subject, (object, place.clone()));
        }
        Ok(())
    }

    fn skip(&mut self, skipped: Skipped) {
        // A template has an error in nearly every document.
        let repeats = |last: &Skipped| {
            *last == skipped
                || (last.is_broken && skipped.is_broken && last.place.file == skipped.place.file)
        };
        if !self.skipped.last().is_some_and(repeats) {
            self.skipped.push(skipped);
        }
    }
}

const RENDER_FIRST: &str =
    "; if it is a template or a patch, scan the folder of its chart or overlay";

fn memory_of(value: &Value) -> usize {
    match value {
        Value::String(text) => 100 + text.len(),
        Value::Array(items) => 100 + items.iter().map(memory_of).sum::<usize>(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, one)| 80 + name.len() + memory_of(one));
            400 + fields.sum::<usize>()
        }
        _ => 100,
    }
}
