//! Reads the switches and numbers that a manifest has as text: in quotes, or as a variable that Flux
//! or `envsubst` fills in later. To a check, such a field would look unset.

use crate::documents::typed_scalar;
use serde_json::Value;

/// The keys under these are the user's own.
const FREE: [&str; 5] = [
    "labels",
    "annotations",
    "selector",
    "matchLabels",
    "nodeSelector",
];

/// The texts, and the lists of texts, that decide who can reach a pod and what it may do.
const DECISIVE_TEXTS: [&str; 6] = [
    "apiGroups",
    "cidr",
    "resources",
    "serviceAccountName",
    "type",
    "verbs",
];

/// What a field holds, besides a plain switch or number.
#[derive(Copy, Clone, PartialEq)]
enum Form {
    NoText,
    /// The name of a port, or a percentage.
    Word,
    /// Such as `500m`. It stays a text.
    Quantity,
}

fn form_of(key: &str) -> Option<Form> {
    Some(match key {
        "allowPrivilegeEscalation"
        | "automountServiceAccountToken"
        | "averageUtilization"
        | "containerPort"
        | "endPort"
        | "fsGroup"
        | "hostIPC"
        | "hostNetwork"
        | "hostPID"
        | "hostPort"
        | "hostProcess"
        | "hostUsers"
        | "maxReplicas"
        | "maxSkew"
        | "minReplicas"
        | "number"
        | "parallelism"
        | "paused"
        | "privileged"
        | "readOnly"
        | "readOnlyRootFilesystem"
        | "replicas"
        | "runAsGroup"
        | "runAsNonRoot"
        | "runAsUser"
        | "shareProcessNamespace"
        | "suspend"
        | "targetCPUUtilizationPercentage" => Form::NoText,
        // A text in place of these hides all their fields.
        "limits" | "requests" | "resources" | "securityContext" => Form::NoText,
        "maxSurge" | "maxUnavailable" | "minAvailable" | "port" | "targetPort" => Form::Word,
        // A quota has keys such as `requests.cpu`.
        _ if matches!(key.rsplit('.').next(), Some("cpu" | "memory" | "storage")) => Form::Quantity,
        _ => return None,
    })
}

/// Gives each such field the value that its author means, and a variable its default. Returns the
/// fields whose deployed value is unknown, as `` `PATH: TEXT` ``. A default does not make it known.
pub(crate) fn resolve(fields: &mut Value) -> Vec<String> {
    let mut unknown = Vec::new();
    resolve_below(fields, "", &mut unknown);
    unknown
}

fn resolve_below(value: &mut Value, path: &str, unknown: &mut Vec<String>) {
    match value {
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                resolve_below(item, &format!("{path}[{index}]"), unknown);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields
                .iter_mut()
                .filter(|(key, _)| !FREE.contains(&key.as_str()))
            {
                let path = format!("{path}.{key}");
                let describe = |text: &str| format!("`{}: {text:.60}`", &path[1..]);
                if DECISIVE_TEXTS.contains(&key.as_str()) {
                    let texts = match &mut *field {
                        Value::Array(items) => items.as_mut_slice(),
                        single if form_of(key).is_none() => std::slice::from_mut(single),
                        _ => &mut [],
                    };
                    for item in texts {
                        if let Some(text) = item.as_str().filter(|text| text.contains("${")) {
                            unknown.push(describe(text));
                            *item = with_defaults(text)
                                .unwrap_or_else(|| text.to_owned())
                                .into();
                        }
                    }
                }
                match (form_of(key), &*field) {
                    (Some(form), Value::String(text)) => {
                        let meant = read(text, form);
                        if meant.is_none() || text.contains("${") {
                            unknown.push(describe(text));
                        }
                        if let Some(meant) = meant {
                            *field = meant;
                        }
                    }
                    // YAML reads a bare `{{ name }}` as a mapping, whose key the parser leaves empty.
                    (Some(_), Value::Object(template)) if template.contains_key("") => {
                        unknown.push(format!("`{}: {{{{ … }}}}`", &path[1..]));
                    }
                    _ => resolve_below(field, &path, unknown),
                }
            }
        }
        _ => {}
    }
}

fn read(written: &str, form: Form) -> Option<Value> {
    let text = with_defaults(written)?;
    let is_word = text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || ".+-%".contains(c));
    match (form, typed_scalar(&text)) {
        (Form::NoText, typed) => typed,
        (Form::Word, Some(number @ Value::Number(_))) => Some(number),
        _ => is_word.then(|| text.into()),
    }
}

/// Replaces each `${NAME:=DEFAULT}`, also with `:-`, `=` or `-`. Returns `None` if one has no default.
fn with_defaults(text: &str) -> Option<String> {
    let mut pieces = text.split("${");
    let mut filled = pieces.next()?.to_owned();
    for piece in pieces {
        let (variable, rest) = piece.split_once('}')?;
        let operator = variable.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        let default = operator.trim_start_matches(':').strip_prefix(['=', '-'])?;
        filled += default.trim_matches(['"', '\'']);
        filled += rest;
    }
    // With an empty default, the real value comes from elsewhere.
    (!filled.is_empty() || text.is_empty()).then_some(filled)
}
