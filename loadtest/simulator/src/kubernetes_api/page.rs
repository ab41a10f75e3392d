//! Serves paginated lists.

use super::resource::{Resource, ResourcePath};
use super::selector::Selector;
use super::server::{QueryParameters, parse_selector};
use super::status::Status;
use crate::store::ObjectStore;
use axum::http::HeaderMap;
use axum::http::header::ACCEPT;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

/// Format version of [`ContinueToken`].
const CONTINUE_TOKEN_VERSION: &str = "meta.k8s.io/v1";

/// The position at which a list continues. It is opaque to clients.
#[derive(Debug, Deserialize, Serialize)]
struct ContinueToken {
    #[serde(default)]
    v: String,
    /// The version that all pages of the list show.
    #[serde(default)]
    rv: u64,
    /// Namespace and name of the last object on the previous page.
    #[serde(default)]
    after: (String, String),
}

impl ContinueToken {
    fn decode(text: &str) -> Result<Self, Status> {
        let refused = |why: String| {
            Status::bad_request(format!(
                "invalid continue token: continue key is not valid: {why}"
            ))
        };
        let decoded = URL_SAFE_NO_PAD
            .decode(text)
            .map_err(|error| refused(error.to_string()))?;
        let read: Self =
            serde_json::from_slice(&decoded).map_err(|error| refused(error.to_string()))?;
        match read.v.as_str() {
            CONTINUE_TOKEN_VERSION => Ok(read),
            other => Err(refused(format!(
                "server does not recognize this encoded version {other}"
            ))),
        }
    }

    fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(json!(self).to_string())
    }
}

/// Returns true if the client requested only metadata.
pub(super) fn wants_metadata(headers: &HeaderMap) -> bool {
    let accepted = headers
        .get(ACCEPT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    // The first supported format takes precedence.
    accepted
        .split(',')
        .next()
        .is_some_and(|first| first.contains("as=PartialObjectMetadata"))
}

/// Converts an object to `PartialObjectMetadata`.
pub(super) fn to_partial_metadata(object: &Value) -> Value {
    json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": object["metadata"]})
}

pub(super) fn list_objects(
    store: &ObjectStore,
    place: &ResourcePath,
    parameters: &QueryParameters,
    headers: &HeaderMap,
) -> Result<Response, Status> {
    let selector = parse_selector(parameters)?;
    let limit = match parameters.get("limit").map(String::as_str) {
        None | Some("" | "0") => usize::MAX,
        Some(text) => text
            .parse()
            .map_err(|_| Status::bad_request(format!("limit: Invalid value: \"{text}\"")))?,
    };
    let from = parameters
        .get("continue")
        .filter(|text| !text.is_empty())
        .map(|text| ContinueToken::decode(text))
        .transpose()?;
    let version = from.as_ref().map_or(store.revision(), |from| from.rv);
    if store.events_after(version).is_err() {
        let why = "The provided continue parameter is too old to display a consistent list \
                   result. You can start a new list without the continue parameter.";
        return Err(Status::expired(why));
    }
    let resource = place.resource;
    let objects = store.list(
        &resource.api_version(),
        resource.kind,
        place.namespace.as_deref(),
    );
    let (page, left) = select_page(&objects, &selector, from.as_ref(), limit);
    let next = page.last().filter(|_| left > 0).map(|last| {
        ContinueToken {
            v: CONTINUE_TOKEN_VERSION.into(),
            rv: version,
            after: namespace_and_name(last),
        }
        .encode()
    });
    let only_metadata = wants_metadata(headers);
    let mut metadata = json!({"resourceVersion": version.to_string()});
    if let Some(next) = next {
        metadata["continue"] = json!(next);
        if selector == Selector::default() {
            metadata["remainingItemCount"] = json!(left);
        }
    }
    let (kind, api_version) = kind_of_list(resource, only_metadata);
    let items = page
        .into_iter()
        .map(|object| {
            if only_metadata {
                ListItem::Metadata(object)
            } else {
                ListItem::Whole(object)
            }
        })
        .collect();
    Ok(axum::Json(ListResponse {
        kind,
        api_version,
        metadata,
        items,
    })
    .into_response())
}

fn kind_of_list(resource: &Resource, only_metadata: bool) -> (String, String) {
    match only_metadata {
        true => (
            "PartialObjectMetadataList".to_owned(),
            "meta.k8s.io/v1".to_owned(),
        ),
        false => (format!("{}List", resource.kind), resource.api_version()),
    }
}

fn namespace_and_name(object: &Value) -> (String, String) {
    let text = |field: &str| {
        object["metadata"][field]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    (text("namespace"), text("name"))
}

/// The objects of one page, and how many come after them.
fn select_page<'a>(
    objects: &'a [std::sync::Arc<Value>],
    selector: &Selector,
    from: Option<&ContinueToken>,
    limit: usize,
) -> (Vec<&'a Value>, usize) {
    let is_after =
        |object: &&Value| from.is_none_or(|from| namespace_and_name(object) > from.after);
    let mut selected = objects
        .iter()
        .map(AsRef::as_ref)
        .filter(is_after)
        .filter(|object| selector.matches(object));
    let page: Vec<&Value> = selected.by_ref().take(limit).collect();
    (page, selected.count())
}

/// The body of a list response. It borrows the store's objects to avoid copies, because most
/// requests are lists.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ListResponse<'a> {
    kind: String,
    api_version: String,
    metadata: Value,
    items: Vec<ListItem<'a>>,
}

enum ListItem<'a> {
    Whole(&'a Value),
    Metadata(&'a Value),
}

impl Serialize for ListItem<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Metadata(object) => to_partial_metadata(object).serialize(serializer),
            // Only the list has `kind` and `apiVersion`, not its items.
            Self::Whole(Value::Object(fields)) => serializer.collect_map(
                fields
                    .iter()
                    .filter(|(name, _)| *name != "kind" && *name != "apiVersion"),
            ),
            Self::Whole(other) => other.serialize(serializer),
        }
    }
}
