//! A client for Argo CD's REST API (argo-cd.readthedocs.io, API docs: ApplicationService).

use super::{Delivery, DeliveryController};
use crate::http::{Api, Credential, text};
use crate::settings::ControllerSettings;
use picket_core::ports::PortResult;
use reqwest::{Method, Url};
use serde_json::{Value, json};
use std::time::Duration;

/// Maximum number of out-of-sync objects in a result.
const OUT_OF_SYNC_MAX: usize = 50;

/// An Argo CD Application. This client never uses Argo CD's rollback, because it would make the
/// cluster differ from the branch.
#[derive(Clone, Debug)]
pub struct ArgoCd {
    api: Api,
    application: String,
    namespace: String,
}

impl ArgoCd {
    /// Creates a client from validated settings.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub fn new(settings: &ControllerSettings, timeout: Duration) -> Result<Self, String> {
        let ControllerSettings {
            url,
            token_file,
            ca_file,
            application,
            namespace,
            ..
        } = settings;
        let api = Api::new(
            "Argo CD",
            url,
            token_file,
            ca_file,
            Credential::Bearer,
            timeout,
        )?;
        Ok(Self {
            api,
            application: application.clone(),
            namespace: namespace.clone(),
        })
    }

    fn at(&self, more: &[&str]) -> PortResult<Url> {
        let mut url = self
            .api
            .at(&[&["api", "v1", "applications", &self.application], more].concat())?;
        if !self.namespace.is_empty() {
            url.query_pairs_mut()
                .append_pair("appNamespace", &self.namespace);
        }
        Ok(url)
    }
}

impl DeliveryController for ArgoCd {
    /// Refreshes the Application. If it does not sync automatically, also requests a sync to the
    /// revision. With automatic sync, the refresh is enough, and Argo CD would refuse any
    /// revision except its own branch.
    async fn request_sync(&self, revision: &str, _at: &str) -> PortResult<()> {
        let mut url = self.at(&[])?;
        url.query_pairs_mut().append_pair("refresh", "normal");
        let application = self.api.get(url, &[]).await?;
        if has_auto_sync(&application) {
            return Ok(());
        }
        let body = json!({"name": self.application, "appNamespace": self.namespace, "revision": revision, "prune": false, "dryRun": false});
        self.api
            .send(Method::POST, self.at(&["sync"])?, &[], &body)
            .await
            .map(drop)
    }

    async fn delivery(&self) -> PortResult<Delivery> {
        Ok(read(&self.api.get(self.at(&[])?, &[]).await?))
    }
}

/// Automatic sync is on if `automated` is set without `enabled: false`.
fn has_auto_sync(application: &Value) -> bool {
    application
        .pointer("/spec/syncPolicy/automated")
        .is_some_and(|a| a.is_object() && a.get("enabled") != Some(&Value::Bool(false)))
}

fn read(application: &Value) -> Delivery {
    let field =
        |pointer: &str| Some(text(application, pointer).to_owned()).filter(|text| !text.is_empty());
    let (sync, health) = (
        text(application, "/status/sync/status"),
        text(application, "/status/health/status"),
    );
    let (phase, message) = (
        text(application, "/status/operationState/phase"),
        text(application, "/status/operationState/message"),
    );
    let last_synced =
        field("/status/operationState/syncResult/revision").filter(|_| phase == "Succeeded");
    // `Synced` means that the cluster equals `status.sync.revision`, regardless of which client
    // applied it.
    let applied = if sync == "Synced" {
        field("/status/sync/revision")
    } else {
        last_synced
    };
    let conditions = application
        .pointer("/status/conditions")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let broken: Vec<_> = conditions
        .filter(|c| text(c, "/type").ends_with("Error"))
        .map(|c| text(c, "/message"))
        .collect();
    let resources = application
        .pointer("/status/resources")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let differing = resources.filter(|r| text(r, "/status") == "OutOfSync");
    let named = |r: &Value| {
        format!(
            "{} {}/{}",
            text(r, "/kind"),
            text(r, "/namespace"),
            text(r, "/name")
        )
    };
    let heals =
        application.pointer("/spec/syncPolicy/automated/selfHeal") == Some(&Value::Bool(true));
    let mut why = format!("sync {sync}, health {health}");
    for words in [phase, message]
        .into_iter()
        .chain(broken.iter().copied())
        .filter(|words| !words.is_empty())
    {
        why += &format!(", {words}");
    }
    Delivery {
        applied,
        // The health status is ignored, because the observer evaluates it: an application with an
        // incident is expected to be unhealthy.
        has_failed: matches!(phase, "Failed" | "Error") || !broken.is_empty(),
        why,
        out_of_sync: differing.take(OUT_OF_SYNC_MAX).map(named).collect(),
        self_heals: heals && has_auto_sync(application),
    }
}
