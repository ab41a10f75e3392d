//! Reads the benchmark's files: `groundtruth/NAME.yaml` (alerts and root cause, at the top
//! level or below `spec`) and `scenarios/NAME.json` (only the category is used). A scenario
//! may have only one of them.

use super::report::ItBenchError;
use crate::{Dataset, DatasetError};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

/// Largest file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of scenarios in a data set.
const SCENARIOS_MAX: usize = 10_000;
/// Maximum number of YAML nodes in a ground-truth file, counting repetitions through YAML aliases.
const YAML_NODES_MAX: usize = 50_000;
/// Maximum number of entries in a list.
const LIST_ENTRIES_MAX: usize = 500;

/// Several entities that the benchmark treats as one.
pub(super) struct EntityGroup {
    pub id: String,
    pub kind: Option<String>,
    pub namespace: Option<String>,
    pub name: Option<String>,
    /// Regular expressions that match the names of its entities.
    pub filters: Vec<String>,
    pub root_cause: bool,
}

/// An alert and the group that it is about, if the file names one.
pub(super) struct Alert {
    pub id: String,
    pub group: Option<String>,
}

/// The ground truth of a scenario.
pub(super) struct GroundTruth {
    pub groups: Vec<EntityGroup>,
    pub alerts: Vec<Alert>,
    /// Lists of ids of entity groups. The benchmark treats the groups in one list as equivalent.
    pub aliases: Vec<Vec<String>>,
}

#[derive(Default)]
pub(super) struct Scenario {
    pub category: Option<String>,
    pub truth: Option<GroundTruth>,
}

/// A value with its path in the file, for error messages.
struct LocatedValue<'a> {
    path: &'a Path,
    key: String,
    value: &'a Value,
}

impl<'a> LocatedValue<'a> {
    fn malformed_error(&self, why: &str) -> DatasetError {
        let key = if self.key.is_empty() {
            "top level"
        } else {
            &self.key
        };
        DatasetError::Malformed {
            path: self.path.to_owned(),
            line: 0,
            why: format!("{key}: {why}"),
        }
    }

    /// Returns a field, or null if it is missing.
    fn get(&self, name: &str) -> LocatedValue<'a> {
        let key = if self.key.is_empty() {
            name.to_owned()
        } else {
            format!("{}.{name}", self.key)
        };
        LocatedValue {
            path: self.path,
            key,
            value: self.value.get(name).unwrap_or(&Value::Null),
        }
    }

    /// Returns the entries of a list, or none if it is missing.
    fn as_list(&self) -> Result<Vec<LocatedValue<'a>>, DatasetError> {
        let entries = match self.value {
            Value::Null => return Ok(Vec::new()),
            Value::Array(entries) if entries.len() <= LIST_ENTRIES_MAX => entries,
            Value::Array(_) => {
                return Err(self.malformed_error(&format!("more than {LIST_ENTRIES_MAX} entries")));
            }
            _ => return Err(self.malformed_error("expected a list")),
        };
        let entry = |(number, value)| LocatedValue {
            path: self.path,
            key: format!("{}[{number}]", self.key),
            value,
        };
        Ok(entries.iter().enumerate().map(entry).collect())
    }

    fn optional_text(&self) -> Result<Option<String>, DatasetError> {
        match self.value {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text.clone())),
            _ => Err(self.malformed_error("expected a string")),
        }
    }

    fn required_text(&self) -> Result<String, DatasetError> {
        self.optional_text()?
            .filter(|text| !text.is_empty())
            .ok_or_else(|| self.malformed_error("expected a non-empty string"))
    }

    /// Returns a list of strings. A single string counts as a list of one.
    fn as_text_list(&self) -> Result<Vec<String>, DatasetError> {
        if self.value.is_string() {
            return Ok(vec![self.required_text()?]);
        }
        self.as_list()?
            .iter()
            .map(LocatedValue::required_text)
            .collect()
    }

    fn as_bool(&self) -> Result<bool, DatasetError> {
        match self.value {
            Value::Null => Ok(false),
            Value::Bool(flag) => Ok(*flag),
            _ => Err(self.malformed_error("expected true or false")),
        }
    }
}

fn read_limited_text(path: &Path) -> Result<String, DatasetError> {
    let io = |error| DatasetError::Io {
        path: path.to_owned(),
        error,
    };
    let malformed = |why: String| DatasetError::Malformed {
        path: path.to_owned(),
        line: 0,
        why,
    };
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .map_err(io)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(io)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(malformed(format!(
            "the file is longer than {FILE_BYTES_MAX} bytes"
        )));
    }
    picket_files::text::decode(&bytes)
        .map(Into::into)
        .map_err(|error| malformed(error.to_string()))
}

fn parse_group(at: &LocatedValue<'_>) -> Result<EntityGroup, DatasetError> {
    Ok(EntityGroup {
        id: at.get("id").required_text()?,
        kind: at.get("kind").optional_text()?,
        namespace: at.get("namespace").optional_text()?,
        name: at.get("name").optional_text()?,
        filters: at.get("filter").as_text_list()?,
        root_cause: at.get("root_cause").as_bool()?,
    })
}

fn read_ground_truth(path: &Path) -> Result<GroundTruth, DatasetError> {
    let options = serde_saphyr::options! { budget: serde_saphyr::budget! { max_nodes: YAML_NODES_MAX }, with_snippet: false };
    let value: Value = serde_saphyr::from_str_with_options(&read_limited_text(path)?, options)
        .map_err(|error| DatasetError::Malformed {
            path: path.to_owned(),
            line: error.location().map_or(0, |at| at.line() as usize),
            why: error.to_string(),
        })?;
    let whole = LocatedValue {
        path,
        key: String::new(),
        value: &value,
    };
    let spec = whole.get("spec");
    let spec = if spec.value.is_null() { whole } else { spec };
    let groups: Vec<_> = spec
        .get("groups")
        .as_list()?
        .iter()
        .map(parse_group)
        .collect::<Result<_, _>>()?;
    if groups.is_empty() {
        return Err(spec
            .get("groups")
            .malformed_error("expected a non-empty list of groups"));
    }
    let alert = |at: &LocatedValue<'_>| {
        Ok(Alert {
            id: at.get("id").required_text()?,
            group: at.get("group_id").optional_text()?,
        })
    };
    Ok(GroundTruth {
        groups,
        alerts: spec
            .get("alerts")
            .as_list()?
            .iter()
            .map(alert)
            .collect::<Result<_, DatasetError>>()?,
        aliases: spec
            .get("aliases")
            .as_list()?
            .iter()
            .map(LocatedValue::as_text_list)
            .collect::<Result<_, _>>()?,
    })
}

fn read_category(path: &Path) -> Result<Option<String>, DatasetError> {
    let malformed = |e: serde_json::Error| DatasetError::Malformed {
        path: path.to_owned(),
        line: e.line(),
        why: e.to_string(),
    };
    let value: Value = serde_json::from_str(&read_limited_text(path)?).map_err(malformed)?;
    LocatedValue {
        path,
        key: String::new(),
        value: &value,
    }
    .get("category")
    .optional_text()
}

/// Reads every scenario. Its name is the path of its folder in the data set
/// plus the name of its files.
pub(super) fn read_scenarios(set: &Dataset) -> Result<BTreeMap<String, Scenario>, ItBenchError> {
    let mut found: BTreeMap<String, Scenario> = BTreeMap::new();
    for path in set.files()? {
        let folder = path
            .parent()
            .and_then(Path::file_name)
            .and_then(|name| name.to_str());
        let end = path.extension().and_then(|end| end.to_str());
        let home = path
            .parent()
            .and_then(Path::parent)
            .and_then(|home| home.strip_prefix(set.folder()).ok());
        let (Some(home), Some(stem)) = (home, path.file_stem()) else {
            continue;
        };
        let name = home.join(stem).display().to_string();
        match (folder, end) {
            (Some("groundtruth"), Some("yaml" | "yml")) => {
                let scenario = found.entry(name).or_default();
                if scenario.truth.is_some() {
                    let why = "duplicate ground truth for this scenario".to_owned();
                    return Err(DatasetError::Malformed { path, line: 0, why }.into());
                }
                scenario.truth = Some(read_ground_truth(&path)?);
            }
            (Some("scenarios"), Some("json")) => {
                found.entry(name).or_default().category = read_category(&path)?
            }
            _ => {}
        }
        if found.len() > SCENARIOS_MAX {
            let why = format!("more than {SCENARIOS_MAX} scenarios");
            return Err(DatasetError::Malformed {
                path: set.folder().to_owned(),
                line: 0,
                why,
            }
            .into());
        }
    }
    if found.values().all(|scenario| scenario.truth.is_none()) {
        let what = "groundtruth/NAME.yaml".to_owned();
        return Err(DatasetError::Missing {
            path: set.folder().to_owned(),
            what,
        }
        .into());
    }
    Ok(found)
}
