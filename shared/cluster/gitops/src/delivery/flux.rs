//! A client for Flux's objects in the Kubernetes API (fluxcd.io:
//! Kustomization v1, GitRepository v1).

use super::{DeliveryController, DeliveryStatus, SyncBlocker};
use crate::http::{JsonClient, TokenHeader, text_at};
use crate::settings::{ControllerSettings, is_valid_kubernetes_name};
use picket_core::ports::{PortError, PortResult};
use picket_core::redact::Redacted;
use reqwest::{Method, Url};
use serde_json::{Value, json};
use std::time::Duration;

const KUSTOMIZE_API_GROUP: &str = "kustomize.toolkit.fluxcd.io";
const SOURCE_API_GROUP: &str = "source.toolkit.fluxcd.io";
const REQUESTED_AT_ANNOTATION: &str = "reconcile.fluxcd.io/requestedAt";
const MERGE_PATCH_HEADERS: [(&str, &str); 1] = [("content-type", "application/merge-patch+json")];
/// The reasons for which `Ready` is false during an ordinary delivery.
const WAITING_REASONS: [&str; 3] = ["DependencyNotReady", "Progressing", "HealthCheckCanceled"];

/// A Flux Kustomization.
#[derive(Clone, Debug)]
pub struct FluxClient {
    api: JsonClient,
    name: String,
    namespace: String,
}

impl FluxClient {
    /// Creates a client from validated settings.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub fn new(settings: &ControllerSettings, timeout: Duration) -> Result<Self, String> {
        let api = JsonClient::new(
            "Flux",
            &settings.url,
            &settings.token_file,
            &settings.ca_file,
            TokenHeader::Bearer,
            timeout,
        )?;
        Ok(Self {
            api,
            name: settings.application.clone(),
            namespace: settings.namespace.clone(),
        })
    }

    fn kustomization_url(&self) -> PortResult<Url> {
        self.object_url(
            KUSTOMIZE_API_GROUP,
            "kustomizations",
            &self.namespace,
            &self.name,
        )
    }

    /// Returns the address of the Kustomization's GitRepository.
    fn source_url(&self, kustomization: &Value) -> Option<Url> {
        let source = kustomization.pointer("/spec/sourceRef")?;
        let name = text_at(source, "/name");
        let namespace = Some(text_at(source, "/namespace"))
            .filter(|n| !n.is_empty())
            .unwrap_or(&self.namespace);
        if source["kind"] != "GitRepository"
            || !is_valid_kubernetes_name(name)
            || !is_valid_kubernetes_name(namespace)
        {
            return None;
        }
        self.object_url(SOURCE_API_GROUP, "gitrepositories", namespace, name)
            .ok()
    }

    fn object_url(
        &self,
        group: &str,
        plural: &str,
        namespace: &str,
        name: &str,
    ) -> PortResult<Url> {
        self.api
            .url_for(&["apis", group, "v1", "namespaces", namespace, plural, name])
    }

    async fn patch(&self, url: Url, patch: &Value) -> PortResult<()> {
        self.api
            .send(Method::PATCH, url, &MERGE_PATCH_HEADERS, patch)
            .await
            .map(drop)
    }
}

impl DeliveryController for FluxClient {
    /// Requests a fetch of the source, then a reconciliation of the Kustomization.
    async fn request_sync(&self, _revision: &str, at: &str) -> PortResult<()> {
        let request = json!({"metadata": {"annotations": {REQUESTED_AT_ANNOTATION: at}}});
        let kustomization = self.api.get(self.kustomization_url()?, &[]).await?;
        if let Some(source) = self.source_url(&kustomization) {
            match self.patch(source, &request).await {
                // If the source is missing or may not be annotated, still request the
                // Kustomization's reconciliation.
                Ok(()) | Err(PortError::Refused { .. } | PortError::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.patch(self.kustomization_url()?, &request).await
    }

    async fn hold(&self) -> PortResult<Option<SyncBlocker>> {
        let kustomization = self.api.get(self.kustomization_url()?, &[]).await?;
        let why = format!("Flux's Kustomization {} is suspended", self.name);
        if is_suspended(&kustomization) {
            return Ok(Some(SyncBlocker::Planned(why)));
        }
        let Some(source) = self.source_url(&kustomization) else {
            return Ok(None);
        };
        let source = self.api.get(source, &[]).await?;
        Ok(is_suspended(&source)
            .then(|| SyncBlocker::Planned(format!("the GitRepository of {why}"))))
    }

    async fn delivery(&self) -> PortResult<DeliveryStatus> {
        Ok(parse_delivery(
            &self.api.get(self.kustomization_url()?, &[]).await?,
        ))
    }
}

/// Parses `main@sha1:<commit>`, or `main/<commit>` as older releases wrote it.
fn commit_id_from_revision(revision: &str) -> Option<String> {
    let id = revision.rsplit([':', '/']).next()?;
    crate::git::is_object_id(id).then(|| id.to_owned())
}

fn is_suspended(object: &Value) -> bool {
    object["spec"]["suspend"] == true
}

fn parse_delivery(kustomization: &Value) -> DeliveryStatus {
    let suspended = is_suspended(kustomization);
    let conditions = kustomization
        .pointer("/status/conditions")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let ready = conditions
        .into_iter()
        .find(|c| text_at(c, "/type") == "Ready");
    let status = ready.map_or("Unknown", |c| text_at(c, "/status"));
    let is_waiting = status == "False"
        && ready.is_some_and(|ready| WAITING_REASONS.contains(&text_at(ready, "/reason")));
    let words = ready
        .map(|c| {
            format!(
                "{}: {}",
                text_at(c, "/reason"),
                Redacted::new(text_at(c, "/message"))
            )
        })
        .unwrap_or_default();
    DeliveryStatus {
        applied: commit_id_from_revision(text_at(kustomization, "/status/lastAppliedRevision")),
        has_failed: (status == "False" && !is_waiting) || suspended,
        is_waiting,
        why: if suspended {
            "it is suspended".to_owned()
        } else {
            words
        },
        out_of_sync: Vec::new(),
        // Every reconciliation restores the state of the branch.
        self_heals: !suspended,
        last_revert: None,
    }
}
