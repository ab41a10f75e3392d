//! A client for Argo CD's REST API (argo-cd.readthedocs.io, API docs: ApplicationService).

use super::{DeliveryController, DeliveryStatus, SelfHealOperation, SyncBlocker};
use crate::http::{JsonClient, TokenHeader, array_at, text_at};
use crate::settings::ControllerSettings;
use picket_core::ports::PortResult;
use picket_core::redact::Redacted;
use reqwest::{Method, Url};
use serde_json::{Value, json};
use std::time::Duration;

/// Maximum number of out-of-sync objects in a result.
const OUT_OF_SYNC_OBJECTS_MAX: usize = 50;
/// Argo CD answers a refresh only when it has compared the whole Application, and a sync only when
/// it has resolved the revision.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// An Argo CD Application. This client never uses Argo CD's rollback, because it would make the
/// cluster differ from the branch.
#[derive(Clone, Debug)]
pub struct ArgoCdClient {
    api: JsonClient,
    application: String,
    namespace: String,
}

impl ArgoCdClient {
    /// Creates a client from validated settings.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub fn new(settings: &ControllerSettings, timeout: Duration) -> Result<Self, String> {
        let api = JsonClient::new(
            "Argo CD",
            &settings.url,
            &settings.token_file,
            &settings.ca_file,
            TokenHeader::Bearer,
            timeout,
        )?;
        Ok(Self {
            api,
            application: settings.application.clone(),
            namespace: settings.namespace.clone(),
        })
    }

    fn application_url(&self, more: &[&str]) -> PortResult<Url> {
        let mut url = self
            .api
            .url_for(&[&["api", "v1", "applications", &self.application], more].concat())?;
        if !self.namespace.is_empty() {
            url.query_pairs_mut()
                .append_pair("appNamespace", &self.namespace);
        }
        Ok(url)
    }

    /// Reads the Application, or the names and specs of all if the settings name none.
    pub(crate) async fn applications(&self) -> PortResult<Vec<Value>> {
        let mut found = match self.application.as_str() {
            "" => {
                let mut url = self.api.url_for(&["api", "v1", "applications"])?;
                url.set_query(Some(
                    "fields=items.metadata.name,items.metadata.namespace,items.spec",
                ));
                let mut list = self.api.for_long_list().get(url, &[]).await?;
                let items = list.get_mut("items").and_then(Value::as_array_mut);
                items.map(std::mem::take).unwrap_or_default()
            }
            _ => vec![self.api.get(self.application_url(&[])?, &[]).await?],
        };
        for application in found.iter_mut().filter(|one| one.is_object()) {
            (application["apiVersion"], application["kind"]) =
                (json!("argoproj.io/v1alpha1"), json!("Application"));
        }
        Ok(found)
    }

    async fn fetch_blocking_sync_window(&self) -> PortResult<Option<String>> {
        let windows = self
            .api
            .get(self.application_url(&["syncwindows"])?, &[])
            .await?;
        Ok(describe_blocking_sync_window(&windows).map(|when| {
            format!(
                "Argo CD does not sync the Application {} {when}",
                self.application
            )
        }))
    }
}

impl DeliveryController for ArgoCdClient {
    /// Refreshes an Application that syncs automatically; Argo CD would refuse any revision except
    /// its own branch. Syncs any other Application to the revision, which needs no refresh.
    async fn request_sync(&self, revision: &str, _at: &str) -> PortResult<()> {
        let (api, mut url) = (
            self.api.with_timeout_at_least(SYNC_TIMEOUT),
            self.application_url(&[])?,
        );
        if has_auto_sync(&api.get(url.clone(), &[]).await?) {
            url.query_pairs_mut().append_pair("refresh", "normal");
            return api.get(url, &[]).await.map(drop);
        }
        if let Some(why) = self.fetch_blocking_sync_window().await? {
            return Err(api.refused_error(&why));
        }
        let body = json!({
            "name": self.application,
            "appNamespace": self.namespace,
            "revision": revision,
            "prune": false,
            "dryRun": false,
        });
        api.send(Method::POST, self.application_url(&["sync"])?, &[], &body)
            .await
            .map(drop)
    }

    async fn hold(&self) -> PortResult<Option<SyncBlocker>> {
        if let Some(why) = self.fetch_blocking_sync_window().await? {
            return Ok(Some(SyncBlocker::Planned(why)));
        }
        let application = self.api.get(self.application_url(&[])?, &[]).await?;
        let is_busy = application["operation"].is_object() && !has_auto_sync(&application);
        Ok(is_busy.then_some(SyncBlocker::Busy))
    }

    async fn delivery(&self) -> PortResult<DeliveryStatus> {
        Ok(parse_delivery(
            &self.api.get(self.application_url(&[])?, &[]).await?,
        ))
    }
}

/// Automatic sync is on if `automated` is set without `enabled: false`.
pub(crate) fn has_auto_sync(application: &Value) -> bool {
    application
        .pointer("/spec/syncPolicy/automated")
        .is_some_and(|a| a.is_object() && a.get("enabled") != Some(&Value::Bool(false)))
}

/// Describes the sync window that blocks automatic syncs. Ignores the response's `canSync`: it
/// applies to manual syncs, which a window may allow for operators but not for Picket.
fn describe_blocking_sync_window(windows: &Value) -> Option<String> {
    let find = |list: &str, kind: &str| {
        let window = array_at(windows, list)
            .iter()
            .find(|window| window["kind"] == kind)?;
        let (schedule, duration) = (text_at(window, "/schedule"), text_at(window, "/duration"));
        Some(format!("its {kind} window (`{schedule}` for {duration})"))
    };
    match (
        find("/activeWindows", "deny"),
        find("/activeWindows", "allow"),
    ) {
        (Some(deny), _) => Some(format!("during {deny}")),
        (None, Some(_)) => None,
        (None, None) => find("/assignedWindows", "allow").map(|allow| format!("outside {allow}")),
    }
}

fn resource_name(resource: &Value) -> String {
    let [kind, namespace, name] = ["/kind", "/namespace", "/name"].map(|at| text_at(resource, at));
    format!("{kind} {namespace}/{name}")
}

/// Returns Argo CD's last operation if it was a self-heal, which is the only automatic sync that is
/// limited to some resources.
fn last_self_heal(application: &Value) -> Option<SelfHealOperation> {
    let state = application.pointer("/status/operationState")?;
    let is_self_heal = state["operation"]["initiatedBy"]["automated"] == true
        && !array_at(state, "/operation/sync/resources").is_empty();
    let synced = array_at(state, "/syncResult/resources").iter();
    (is_self_heal && state["phase"] == "Succeeded").then(|| SelfHealOperation {
        started_at: text_at(state, "/startedAt").to_owned(),
        objects: synced
            .take(OUT_OF_SYNC_OBJECTS_MAX)
            .map(resource_name)
            .collect(),
    })
}

fn parse_delivery(application: &Value) -> DeliveryStatus {
    let field = |pointer: &str| {
        Some(text_at(application, pointer).to_owned()).filter(|text| !text.is_empty())
    };
    let (sync, health) = (
        text_at(application, "/status/sync/status"),
        text_at(application, "/status/health/status"),
    );
    let (phase, message) = (
        text_at(application, "/status/operationState/phase"),
        text_at(application, "/status/operationState/message"),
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
    let conditions = array_at(application, "/status/conditions").iter();
    let broken: Vec<_> = conditions
        .filter(|c| text_at(c, "/type").ends_with("Error"))
        .map(|c| text_at(c, "/message"))
        .collect();
    let resources = array_at(application, "/status/resources").iter();
    let differing = resources.filter(|r| text_at(r, "/status") == "OutOfSync");
    let heals =
        application.pointer("/spec/syncPolicy/automated/selfHeal") == Some(&Value::Bool(true));
    let mut why = format!("sync {sync}, health {health}");
    for words in [phase, message]
        .into_iter()
        .chain(broken.iter().copied())
        .filter(|words| !words.is_empty())
    {
        why += &format!(", {}", Redacted::new(words));
    }
    DeliveryStatus {
        applied,
        // The health status is ignored, because the observer evaluates it: an application with an
        // incident is expected to be unhealthy.
        has_failed: matches!(phase, "Failed" | "Error") || !broken.is_empty(),
        is_waiting: false,
        why,
        out_of_sync: differing
            .take(OUT_OF_SYNC_OBJECTS_MAX)
            .map(resource_name)
            .collect(),
        self_heals: heals && has_auto_sync(application),
        last_revert: last_self_heal(application),
    }
}
