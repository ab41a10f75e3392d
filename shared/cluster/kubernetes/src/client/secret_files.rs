//! Reads and writes the text files in one Secret. Picket keeps its own keys this way; the observer
//! and the actuator may read no Secret.

use super::api::{ApiObjects, percent_encode};
use super::error::CallKind;
use k8s_openapi::ByteString;
use picket_core::ports::{PortError, PortResult};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const JSON: &str = "application/json";

/// The contents of a Secret.
pub struct StoredFiles {
    /// Changes with each write.
    pub version: String,
    /// The text of each file, by name.
    pub files: BTreeMap<String, String>,
}

/// One Secret, which may not exist yet.
#[derive(Clone)]
pub struct SecretFiles {
    objects: ApiObjects,
    namespace: String,
    name: String,
}

impl SecretFiles {
    #[must_use]
    pub fn new(objects: ApiObjects, namespace: &str, name: &str) -> Self {
        Self {
            objects,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns the files, or `None` if the Secret does not exist.
    ///
    /// # Errors
    /// Returns an error if the server refuses or does not answer, or if a file is not text.
    pub async fn read(&self) -> PortResult<Option<StoredFiles>> {
        let (what, path) = (self.describe(), self.path());
        let objects = &self.objects;
        let answer = objects.call(what, CallKind::Read, "GET", path, JSON, Vec::new());
        let mut secret = match answer.await {
            Err(PortError::NotFound { .. }) => return Ok(None),
            answer => answer?,
        };
        let unreadable = |why: String| PortError::refused(self.describe(), why);
        let data = secret.get_mut("data").map(Value::take).unwrap_or_default();
        let data: Option<BTreeMap<String, ByteString>> =
            serde_json::from_value(data).map_err(|error| unreadable(error.to_string()))?;
        let mut files = BTreeMap::new();
        for (name, bytes) in data.unwrap_or_default() {
            let text = String::from_utf8(bytes.0);
            let text = text.map_err(|_| unreadable(format!("{name} is not text")))?;
            files.insert(name, text);
        }
        let version = secret["metadata"]["resourceVersion"].as_str();
        let version = version.unwrap_or_default().to_owned();
        Ok(Some(StoredFiles { version, files }))
    }

    /// Replaces all files at once. `version` is the one that was read, or `None` to create the
    /// Secret.
    ///
    /// # Errors
    /// Returns `Conflict` if another client has written the Secret since.
    pub async fn write(
        &self,
        files: &BTreeMap<String, String>,
        version: Option<&str>,
    ) -> PortResult<()> {
        let data: BTreeMap<&String, ByteString> = files
            .iter()
            .map(|(name, text)| (name, ByteString(text.clone().into_bytes())))
            .collect();
        let mut secret = json!({"apiVersion": "v1", "kind": "Secret", "data": data,
            "metadata": {"name": self.name, "labels": {"app.kubernetes.io/part-of": "picket"}}});
        let (method, path) = match version {
            Some(version) => {
                secret["metadata"]["resourceVersion"] = version.into();
                ("PUT", self.path())
            }
            None => ("POST", self.collection_path()),
        };
        let (what, body) = (self.describe(), secret.to_string().into_bytes());
        let objects = &self.objects;
        let answer = objects.call(what, CallKind::Write, method, path, JSON, body);
        answer.await.map(drop)
    }

    fn describe(&self) -> String {
        format!("Secret {}/{}", self.namespace, self.name)
    }

    fn collection_path(&self) -> String {
        let namespace = percent_encode(&self.namespace);
        format!("/api/v1/namespaces/{namespace}/secrets")
    }

    fn path(&self) -> String {
        format!("{}/{}", self.collection_path(), percent_encode(&self.name))
    }
}
