//! The remedy `rollback`.

use super::{Fields, Properties, Style};
use crate::action::{Action, Remediation, Reversibility};
use crate::change::WayBack;
use crate::effects::{Effects, Release};
use crate::owner::ManagingTool;
use crate::ports::Readings;
use crate::precondition::Precondition::{NotPaused, WithinQuota};
use serde_json::Value;

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Compensating,
    replaces_pods: true,
    // A rollback is the remedy for a rollout that does not finish, and ends it.
    preconditions: &[NotPaused, WithinQuota],
};

pub(super) fn effects(to_revision: i64) -> Effects {
    Effects {
        ends_rollout: true,
        release: Release::Revision(to_revision),
        ..PROPERTIES.effects()
    }
}

pub(super) fn describe(style: Style<'_>, to_revision: i64) -> String {
    match style {
        Style::Sentence(service) => format!("roll {service} back to revision {to_revision}"),
        Style::Summary(replaced) => {
            let (from, to) = replaced.versions;
            let from = from.map(|version| format!(" from release {version}"));
            let to = to.unwrap_or_else(|| format!("revision {to_revision}"));
            format!("Roll back{} to {to}", from.unwrap_or_default())
        }
    }
}

/// Returns the field that restores a revision's pod template.
#[must_use]
pub fn fields(template: Value) -> Fields {
    Fields::from([("/spec/template".to_owned(), template)])
}

/// Returns true for an annotation with the hash of a ConfigMap or Secret.
#[must_use]
pub fn is_checksum_key(key: &str) -> bool {
    let key = key.to_lowercase();
    let mut words = key.split(|c: char| !c.is_alphanumeric());
    words.any(|word| word.contains("checksum") || word.contains("sha256") || word.ends_with("hash"))
}

/// Returns true for a label that names the version of an application or of its chart.
#[must_use]
pub fn is_version_key(key: &str) -> bool {
    matches!(key.rsplit('/').next(), Some("version" | "chart"))
}

/// Controllers and webhooks read annotations under a domain. Of those, only a few are mere marks.
fn is_mark_annotation(key: &str) -> bool {
    const NAMES: [&str; 3] = ["restartedAt", "last-reloaded-from", "change-cause"];
    let (prefix, name) = key.split_once('/').unwrap_or(("", key));
    !prefix.contains('.') || NAMES.contains(&name) || is_checksum_key(key)
}

/// Returns a pod template without what only marks a release or forces a rollout. A mark stays if
/// the pods read it through the downward API.
#[must_use]
pub fn without_marks(template: &Value) -> Value {
    let (spec, mut template) = (template["spec"].to_string(), template.clone());
    for map in ["annotations", "labels"] {
        let is_mark = if map == "labels" {
            is_version_key
        } else {
            is_mark_annotation
        };
        let Some(Value::Object(metadata)) = template.get_mut("metadata") else {
            break;
        };
        let Some(Value::Object(mut entries)) = metadata.shift_remove(map) else {
            continue;
        };
        let is_read = |key: &str| {
            spec.contains(&format!("\"metadata.{map}\""))
                || spec.contains(&format!("metadata.{map}['{key}']"))
        };
        entries.retain(|key, _| !is_mark(key) || is_read(key));
        metadata.extend((!entries.is_empty()).then(|| (map.to_owned(), entries.into())));
    }
    // By default, Reloader puts its checksums into variables.
    let is_checksum = |variable: &Value| {
        let name = variable["name"].as_str();
        name.is_some_and(|name| name.starts_with("STAKATER_"))
    };
    let containers = template.pointer_mut("/spec/containers");
    let containers = containers
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    for container in containers.filter_map(Value::as_object_mut) {
        if let Some(Value::Array(mut variables)) = container.shift_remove("env") {
            variables.retain(|variable| !is_checksum(variable));
            container.extend((!variables.is_empty()).then(|| ("env".to_owned(), variables.into())));
        }
    }
    template.sort_all_objects();
    template
}

/// Says that a rollback would start the same pods again.
#[must_use]
pub fn describe_same_pods(to_revision: i64) -> String {
    format!(
        "revision {to_revision} differs only in checksums or version labels, so its pods would \
         run and read the same as now"
    )
}

/// Returns why the action cannot change what runs, if it is such a rollback.
#[must_use]
pub fn why_useless(action: &Action, known: &Readings) -> Option<String> {
    let Remediation::Rollback { to_revision } = action.remediation else {
        return None;
    };
    // In git, a rollback can restore an older chart. The actuator refuses one that does not.
    let is_in_git = matches!(
        known.circumstances.owner,
        Some(ManagingTool::ArgoCd { .. } | ManagingTool::Flux { .. })
    );
    // A selector may name a version label.
    let mut suspects = known.failure.iter().flat_map(|failure| &failure.suspects);
    let is_shown_to_harm = suspects.any(|suspect| {
        suspect.is_certain
            && suspect.way_back == WayBack::OwnRemedy
            && suspect.workload == action.service
    });
    let history = &known.circumstances.history;
    (history.differ_in_marks.contains(&to_revision) && !is_in_git && !is_shown_to_harm)
        .then(|| describe_same_pods(to_revision))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ServiceId;
    use serde_json::json;

    #[test]
    fn only_marks_that_nothing_reads_make_no_difference() {
        let version = "app.kubernetes.io/version";
        let field = format!("metadata.labels['{version}']");
        let reads_version = json!([{"name": "V", "valueFrom": {"fieldRef": {"fieldPath": field}}}]);
        for (map, key, env, is_same) in [
            ("annotations", "checksum/config", json!([]), true),
            ("annotations", "example.com/configHash", json!([]), true),
            ("annotations", "rollme", json!([]), true),
            ("annotations", "vault.hashicorp.com/role", json!([]), false),
            ("labels", "helm.sh/chart", json!([]), true),
            ("labels", version, json!([]), true),
            ("labels", version, reads_version, false),
            ("labels", "tier", json!([]), false),
        ] {
            let spec = json!({"containers": [{"name": "api", "env": env}]});
            let old = json!({"metadata": {}, "spec": spec});
            let new = json!({"metadata": {map: {key: "2"}}, "spec": spec});
            assert_eq!(without_marks(&old) == without_marks(&new), is_same, "{key}");
        }
        for (name, is_same) in [("STAKATER_API_CONFIGMAP", true), ("DB_HOST", false)] {
            let old = json!({"spec": {"containers": [{}]}});
            let new = json!({"spec": {"containers": [{"env": [{"name": name, "value": "2"}]}]}});
            assert_eq!(
                without_marks(&old) == without_marks(&new),
                is_same,
                "{name}"
            );
        }
    }

    #[test]
    fn rollback_over_marks_alone_is_useless() {
        let mut known = Readings::default();
        known.circumstances.history.differ_in_marks = vec![2];
        let is_useless = |to_revision| {
            let action = Action {
                service: ServiceId::new("east", "shop", "api"),
                remediation: Remediation::Rollback { to_revision },
            };
            why_useless(&action, &known).is_some()
        };
        assert_eq!([2, 1].map(is_useless), [true, false]);
    }
}
