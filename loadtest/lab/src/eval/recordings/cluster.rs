//! The API server of a replay: the recorded objects and logs, as they were at the current time.

use super::file::{Frame, LogLine};
use crate::eval::mesh::send_list;
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::{Json, Router, routing::get};
use picket_core::time::Timestamp;
use picket_inventory::{InventoryUpdate, Kind, NamespacedName, key_of};
use picket_kubernetes::ChangeSink;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Clone, Default)]
pub struct RecordedCluster(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    objects: BTreeMap<(Kind, NamespacedName), Value>,
    logs: Vec<(Timestamp, LogLine)>,
    log_requests: usize,
    shows_config_maps: bool,
}

#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LogQuery {
    container: String,
    previous: bool,
    tail_lines: Option<usize>,
    since_time: String,
    limit_bytes: Option<usize>,
    timestamps: bool,
}

impl RecordedCluster {
    pub fn new(shows_config_maps: bool) -> Self {
        let cluster = Self::default();
        cluster.lock().shows_config_maps = shows_config_maps;
        cluster
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns what the observer's watch would get from this frame.
    pub fn play(&self, at: Timestamp, frame: &Frame) -> Option<InventoryUpdate> {
        let mut contents = self.lock();
        if let Frame::Log(line) = frame {
            contents.logs.push((at, line.clone()));
        }
        let (Frame::Object(object) | Frame::Deleted(object)) = frame else {
            return None;
        };
        let (kind, key) = (Kind::from_name(object["kind"].as_str()?)?, key_of(object)?);
        if !picket_kubernetes::is_selected(kind, object) {
            return None;
        }
        if matches!(frame, Frame::Deleted(_)) {
            contents.objects.remove(&(kind, key.clone()));
            return Some(InventoryUpdate::Removed { kind, key });
        }
        let object = if kind.is_read_without_content() && !contents.shows_config_maps {
            json!({"kind": "PartialObjectMetadata", "metadata": object["metadata"]})
        } else {
            object.clone()
        };
        contents.objects.insert((kind, key), object.clone());
        let objects = vec![object];
        Some(InventoryUpdate::Put { kind, objects })
    }

    fn list(&self, kind: Kind, namespace: Option<&str>) -> Vec<Value> {
        let contents = self.lock();
        let listed = (contents.objects.iter())
            .filter(|((of, key), _)| *of == kind && namespace.is_none_or(|name| name == key.0));
        listed.map(|(_, object)| object.clone()).collect()
    }

    pub fn send_lists(&self, changes: &ChangeSink) {
        for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Secret) {
            send_list(changes, kind, self.list(kind, None));
        }
    }

    pub fn log_requests(&self) -> usize {
        self.lock().log_requests
    }

    pub fn router(&self) -> Router {
        Router::new()
            .route("/api/v1/namespaces/{namespace}/pods/{pod}/log", get(log))
            .fallback(get(list))
            .with_state(self.clone())
    }
}

async fn list(State(cluster): State<RecordedCluster>, uri: Uri) -> (StatusCode, Json<Value>) {
    let namespace = uri
        .path()
        .split('/')
        .skip_while(|part| *part != "namespaces")
        .nth(1);
    let is_asked = |kind: &Kind| {
        uri.path().ends_with(kind.plural()) && kind.collection_path(namespace) == uri.path()
    };
    let Some(kind) = Kind::ALL.into_iter().find(is_asked) else {
        let status = json!({"status": "Failure", "reason": "NotFound", "code": 404});
        return (StatusCode::NOT_FOUND, Json(status));
    };
    let mut list = json!({"metadata": {"resourceVersion": "1"}});
    list["items"] = Value::Array(cluster.list(kind, namespace));
    (StatusCode::OK, Json(list))
}

async fn log(
    State(cluster): State<RecordedCluster>,
    Path(pod): Path<NamespacedName>,
    Query(query): Query<LogQuery>,
) -> Result<Vec<u8>, StatusCode> {
    let mut contents = cluster.lock();
    // The last lines of an ended container are read without a limit of bytes.
    contents.log_requests += usize::from(query.limit_bytes.is_some());
    let object = contents.objects.get(&(Kind::Pod, pod.clone()));
    let status = &object.ok_or(StatusCode::NOT_FOUND)?["status"];
    let lists = ["containerStatuses", "initContainerStatuses"].map(|key| status[key].as_array());
    let mut containers = lists.into_iter().flatten().flatten();
    let container = containers.find(|one| one["name"] == *query.container);
    let container = container.ok_or(StatusCode::BAD_REQUEST)?;
    // While a container waits for its restart, its last run is also the previous one.
    let is_earlier = query.previous && container["state"]["waiting"].is_null();
    let restarts = container["restartCount"].as_i64().unwrap_or(0) - i64::from(is_earlier);
    let since = Timestamp::parse(&query.since_time);
    let first = contents.logs.partition_point(|(at, _)| Some(*at) < since);
    let lines = Vec::from_iter(contents.logs[first..].iter().filter(|(_, line)| {
        (&line.namespace, &line.pod) == (&pod.0, &pod.1)
            && (&line.container, line.restarts) == (&query.container, restarts)
    }));
    let first = query
        .tail_lines
        .map_or(0, |n| lines.len().saturating_sub(n));
    let mut text = String::new();
    for (at, line) in &lines[first..] {
        if query.timestamps {
            let fraction = format!(".{:03}Z ", at.0.rem_euclid(1000));
            text += &at.to_rfc3339().replace('Z', &fraction);
        }
        text.extend([line.text.as_str(), "\n"]);
    }
    let mut bytes = text.into_bytes();
    bytes.truncate(query.limit_bytes.unwrap_or(usize::MAX));
    Ok(bytes)
}
