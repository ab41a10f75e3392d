//! Reads and merges kubeconfig files. An entry gets its type only when it is chosen, because one that
//! is not used may be incomplete.

use picket_files::spaces::SuspectLines;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Enough for more than a thousand clusters with embedded certificates.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The fields with a path, which is relative to the file that contains it.
const PATH_FIELDS: [&str; 4] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "tokenFile",
];

/// The entries of one or more files, by name. The first file that has a name decides.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub clusters: BTreeMap<String, Value>,
    pub users: BTreeMap<String, Value>,
    pub contexts: BTreeMap<String, Value>,
    pub current_context: Option<String>,
}

/// Names and passwords are read as text, so that `1.10` or `5e73914` keeps its spelling.
#[derive(Deserialize)]
struct Document {
    clusters: Option<Vec<Named>>,
    users: Option<Vec<Named>>,
    contexts: Option<Vec<Named>>,
    #[serde(rename = "current-context")]
    current_context: Option<String>,
}

#[derive(Deserialize)]
struct Named {
    name: Option<String>,
    #[serde(alias = "cluster", alias = "user", alias = "context")]
    entry: Option<Entry>,
}

#[derive(Deserialize, Serialize)]
struct Entry {
    cluster: Option<String>,
    user: Option<String>,
    token: Option<String>,
    username: Option<String>,
    password: Option<String>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Entries {
    /// Reads the files of `$KUBECONFIG`, and skips those that do not exist.
    pub fn of_list(list: &OsStr) -> Result<Self, String> {
        let files: Vec<_> = std::env::split_paths(list)
            .filter(|file| file.exists())
            .collect();
        if files.is_empty() {
            return Err(format!(
                "no file of $KUBECONFIG exists ({})",
                list.display()
            ));
        }
        Self::of_files(&files)
    }

    pub fn of_files(files: &[PathBuf]) -> Result<Self, String> {
        let mut entries = Self::default();
        for file in files {
            entries
                .add_file(file)
                .map_err(|why| format!("{}: {why}", file.display()))?;
        }
        Ok(entries)
    }

    fn add_file(&mut self, file: &Path) -> Result<(), String> {
        let text = read_once(file).map_err(|error| error.to_string())?;
        let file = std::path::absolute(file).map_err(|error| error.to_string())?;
        for document in parse(&text)? {
            for (list, known) in [
                (document.clusters, &mut self.clusters),
                (document.users, &mut self.users),
                (document.contexts, &mut self.contexts),
            ] {
                for named in list.into_iter().flatten() {
                    let mut entry = json!(named.entry);
                    drop_empty_fields(&mut entry);
                    resolve_paths(&mut entry, file.parent().unwrap_or(&file));
                    known.entry(named.name.unwrap_or_default()).or_insert(entry);
                }
            }
            if self.current_context.is_none() {
                self.current_context = document.current_context.filter(|name| !name.is_empty());
            }
        }
        Ok(())
    }
}

/// Remembers the text of a pipe, as in `--kubeconfig <(…)`, which a second read would find empty.
fn read_once(file: &Path) -> std::io::Result<String> {
    static PIPES: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(text) = pipes.get(file) {
        return Ok(text.clone());
    }
    let text = picket_files::read_text_up_to(file, FILE_BYTES_MAX)?;
    if !file.is_file() {
        pipes.insert(file.to_owned(), text.clone());
    }
    Ok(text)
}

fn parse(text: &str) -> Result<Vec<Document>, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        non_finite_float_policy: serde_saphyr::NonFiniteFloatPolicy::AsString,
        // A snippet would quote the lines around the error, which may contain credentials.
        with_snippet: false,
    };
    let documents = serde_saphyr::from_multiple_with_options(text, options);
    documents.map_err(|error| {
        let line = error.location().map_or(0, |at| at.line() as usize);
        match SuspectLines::find(text).explain(line) {
            Some(cause) => format!("{error}; {cause}"),
            None => error.to_string(),
        }
    })
}

/// For `kubectl`, `null` and an empty text mean the same as a missing field. No field is a number.
fn drop_empty_fields(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.retain(|name, field| {
            // This is a plugin's own configuration.
            if name != "extension" {
                drop_empty_fields(field);
            }
            // An empty `value` clears a variable for a plugin.
            !field.is_null() && (*field != "" || name == "value")
        }),
        Value::Array(items) => items.iter_mut().for_each(drop_empty_fields),
        Value::Number(number) => *value = number.to_string().into(),
        _ => {}
    }
}

fn resolve_paths(entry: &mut Value, folder: &Path) {
    let resolve = |path: &mut String| *path = folder.join(&*path).display().to_string();
    for field in PATH_FIELDS {
        if let Some(Value::String(path)) = entry.get_mut(field) {
            resolve(path);
        }
    }
    // A bare name is looked up in `PATH`.
    if let Some(Value::String(command)) = entry.pointer_mut("/exec/command")
        && command.contains(std::path::MAIN_SEPARATOR)
    {
        resolve(command);
    }
}
