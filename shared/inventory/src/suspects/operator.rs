//! An operator overwrites what it has made, so its change goes back through its own object.

use super::{is_metadata, keys, quote_for_shell};
use picket_core::change::{FieldChange, FieldValue, ObjectChange, WayBack};
use picket_core::owner::ManagingTool;
use serde_json::{Value, json};

/// Returns the way back for a change that an operator has made; `None` for any other.
///
/// `owner` is the operator's object, if Picket may read it. It may hold credentials, so the result
/// has only the name of a field, and values that the change itself shows.
#[must_use]
pub fn way_through_operator(change: &ObjectChange, owner: Option<&Value>) -> Option<WayBack> {
    let Some(ManagingTool::Operator {
        kind,
        name,
        api_version: Some(version),
    }) = &change.tool
    else {
        return None;
    };
    // Several operators have kinds such as `Cluster`.
    let resource = format!("{}.{}", kind.to_lowercase(), version.split('/').next()?);
    let kubectl = |verb: &str| match change.object.namespace.as_str() {
        "" => format!("kubectl {verb} {resource} {name}"),
        namespace => format!("kubectl -n {namespace} {verb} {resource} {name}"),
    };
    let mut values = Vec::new();
    if let Some(owner) = owner {
        collect_values(&mut vec!["spec".to_owned()], &owner["spec"], &mut values);
    }
    let fields = change.fields.iter().filter(|field| !is_metadata(field));
    let mut sources: Vec<_> = fields.filter_map(|it| source_of(it, &values)).collect();
    // One version may set the images of several containers.
    sources.sort_by(|a, b| a.path.cmp(b.path));
    sources.dedup_by(|a, b| a.path == b.path);
    let (mut step, command) = if sources.is_empty() {
        let step =
            format!("Take it back in the {kind} {name}, whose operator overwrites a direct change");
        (step, kubectl("edit"))
    } else {
        let settings: Vec<_> = sources.iter().map(Source::describe).collect();
        let patch: Value = sources.iter().flat_map(Source::operations).collect();
        let patch = quote_for_shell(&patch.to_string());
        (
            format!("In the {kind} {name}, set {}", settings.join(", and ")),
            format!("{} --type=json -p {patch}", kubectl("patch")),
        )
    };
    if let Some(tool) = owner.and_then(ManagingTool::detect) {
        step = format!("{step}, and do the same in its source for {tool}");
    }
    Some(WayBack::ThroughOwner { step, command })
}

/// The field of an operator's object from which a changed value comes.
struct Source<'a> {
    path: &'a [String],
    now: &'a Value,
    earlier: Value,
}

impl Source<'_> {
    fn describe(&self) -> String {
        let earlier = match &self.earlier {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        // Anyone who may write the object chooses these texts, and terminals print them.
        format!("{} back to {earlier}", self.path.join(".")).replace(char::is_control, " ")
    }

    /// The patch fails if someone has changed the field since Picket read it.
    fn operations(&self) -> [Value; 2] {
        let escape = |key: &String| format!("/{}", key.replace('~', "~0").replace('/', "~1"));
        let pointer: String = self.path.iter().map(escape).collect();
        [
            json!({"op": "test", "path": pointer, "value": self.now}),
            json!({"op": "replace", "path": pointer, "value": self.earlier}),
        ]
    }
}

type PathAndValue<'a> = (Vec<String>, &'a Value);

fn collect_values<'a>(path: &mut Vec<String>, value: &'a Value, found: &mut Vec<PathAndValue<'a>>) {
    let inner: Vec<_> = match value {
        Value::Object(map) => map.iter().map(|(key, it)| (key.clone(), it)).collect(),
        Value::Array(items) => {
            let numbered = items.iter().enumerate();
            numbered.map(|(at, item)| (at.to_string(), item)).collect()
        }
        _ => return found.push((path.clone(), value)),
    };
    for (key, value) in inner {
        path.push(key);
        collect_values(path, value, found);
        path.pop();
    }
}

/// Returns the only field that has the new value. Picket does not guess between two.
fn source_of<'a>(field: &FieldChange, values: &'a [PathAndValue<'a>]) -> Option<Source<'a>> {
    if !matches!(
        (&field.before, &field.after),
        (FieldValue::Json(_), FieldValue::Json(_))
    ) {
        return None;
    }
    let (before, after) = (field.before.parsed()?, field.after.parsed()?);
    let names: Vec<_> = keys(field).collect();
    // Numbers and amounts repeat by chance, so their names must agree too.
    let ending = match names[..] {
        [.., "limits" | "requests", _] => &names[names.len() - 2..],
        _ => &names[names.len().saturating_sub(1)..],
    };
    let mut found = values.iter().filter_map(|(path, now)| {
        let earlier = if ending == ["image"] {
            earlier_part(before.as_str()?, after.as_str()?, now.as_str()?)?.into()
        } else {
            let own = path.get(path.len().checked_sub(ending.len())?..)?;
            (**now == after && own == ending).then(|| before.clone())?
        };
        Some(Source { path, now, earlier })
    });
    found.next().filter(|_| found.next().is_none())
}

/// Returns what the earlier image had in place of `part`, if nothing else differs. The part is the
/// whole image, its repository, its tag, or a version in the tag.
fn earlier_part<'a>(before: &'a str, after: &str, part: &str) -> Option<&'a str> {
    after.match_indices(part).find_map(|(at, _)| {
        let (start, end) = (&after[..at], &after[at + part.len()..]);
        let is_whole = (start.is_empty()
            || start.trim_end_matches('v').ends_with([':', '@', '/', '-']))
            && (end.is_empty() || end.starts_with([':', '@', '-']));
        let earlier = before.strip_prefix(start)?.strip_suffix(end)?;
        (is_whole && !part.is_empty() && !earlier.is_empty()).then_some(earlier)
    })
}
