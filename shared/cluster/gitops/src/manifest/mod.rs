//! Finds the manifest of an object in a folder, and kustomizations that modify it.

mod kustomization;

pub(crate) use kustomization::{
    edit_refusal_reason, is_kustomization, kustomizations_listing, namespace_of,
};

use crate::git::RepositoryFile;
use crate::yaml::{self, EditResult, Node};
use serde_json::Value;

/// An object in a manifest file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Manifest {
    /// Index of the document in the file.
    pub index: usize,
    pub object: Value,
    /// True if the manifest contains a namespace.
    pub names_namespace: bool,
}

/// Identifies an object.
#[derive(Copy, Clone, Debug)]
pub(crate) struct ObjectKey<'a> {
    pub kind: &'a str,
    /// The namespace. A manifest may omit it.
    pub namespace: &'a str,
    pub name: &'a str,
}

impl ObjectKey<'_> {
    fn matches_document(&self, root: &Node) -> bool {
        let field = |path: [&str; 2]| {
            root.get(path[0])
                .and_then(|node| node.get(path[1]))
                .and_then(Node::text)
        };
        root.get("kind").and_then(Node::text) == Some(self.kind)
            && field(["metadata", "name"]) == Some(self.name)
            && field(["metadata", "namespace"]).is_none_or(|namespace| namespace == self.namespace)
    }
}

/// Returns the documents in the text that describe the object.
///
/// # Errors
/// Returns an error if the text cannot be parsed, or if the meaning of such a document depends on
/// anchors, aliases, tags or merge keys.
pub(crate) fn find_in_text(text: &str, wanted: ObjectKey<'_>) -> EditResult<Vec<Manifest>> {
    let documents = yaml::parse(text)?;
    let roots = documents
        .iter()
        .enumerate()
        .filter_map(|(index, document)| Some((index, document.root.as_ref()?)));
    let manifest = |(index, root): (usize, &Node)| {
        let object = yaml::node_to_json(root)?;
        let names_namespace = object.pointer("/metadata/namespace").is_some();
        Ok(Manifest {
            index,
            object,
            names_namespace,
        })
    };
    roots
        .filter(|(_, root)| wanted.matches_document(root))
        .map(manifest)
        .collect()
}

/// Returns the only document in the text that describes the object.
///
/// # Errors
/// Returns an error if there is none or more than one, or if the text cannot be parsed.
pub(crate) fn find_unique(text: &str, wanted: ObjectKey<'_>) -> EditResult<Manifest> {
    let mut found = find_in_text(text, wanted)?;
    match (found.pop(), found.len()) {
        (Some(manifest), 0) => Ok(manifest),
        (None, _) => Err(format!(
            "the file contains no {} {}",
            wanted.kind, wanted.name
        )),
        (_, more) => Err(format!(
            "the file contains {} definitions of {} {}",
            more + 1,
            wanted.kind,
            wanted.name
        )),
    }
}

/// Returns the only manifest of the object and the index of its file, or `None` if there is none.
///
/// # Errors
/// Returns an error if there are several, or if a file that may contain one cannot be parsed.
pub(crate) fn find_manifest(
    files: &[RepositoryFile],
    wanted: ObjectKey<'_>,
) -> EditResult<Option<(usize, Manifest)>> {
    let mut found = Vec::new();
    for (position, file) in files.iter().enumerate() {
        match find_in_text(&file.text, wanted) {
            Ok(manifests) => {
                found.extend(manifests.into_iter().map(|manifest| (position, manifest)))
            }
            Err(why) if file.text.contains(wanted.kind) => {
                return Err(format!(
                    "{} may define it but cannot be read as a plain manifest: {why}",
                    file.path
                ));
            }
            Err(_) => {}
        }
    }
    if found.len() > 1 {
        let paths: Vec<_> = found
            .iter()
            .map(|(position, _)| files[*position].path.as_str())
            .collect();
        return Err(format!(
            "{} manifests define it: {}",
            found.len(),
            paths.join(", ")
        ));
    }
    Ok(found.pop())
}

/// Returns the folder of a path; empty for the root.
pub(crate) fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// Resolves a path relative to a folder.
pub(crate) fn join_path(folder: &str, path: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in path
        .split('/')
        .filter(|part| !part.is_empty() && *part != ".")
    {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}
