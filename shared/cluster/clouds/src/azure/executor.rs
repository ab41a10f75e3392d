//! Executes actions on Azure with a compare-and-set, and determines afterwards whether a write
//! landed.

use super::api::{ConditionalWrite, ResourceManagerClient};
use super::error::port_error;
use super::operation::{OperationStatus, poll_operation};
use super::permissions;
use super::resource::{AzureResource, AzureResourceState};
use super::stamp;
use crate::clock::Clock;
use crate::error::CallKind;
use crate::http::HttpClients;
use crate::object::{display_name, object_ref, refusal_error};
use crate::plan::{self, AppliedChange, ResourceChange, fence_above};
use crate::settings::{CloudSettings, CloudTarget};
use crate::snapshot::ResourceSnapshot;
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{ActionEffectStatus, PortError, PortResult, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_http::Response;
use serde_json::{Map, Value};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The maximum number of attempts to write a fence to a resource that keeps changing.
const FENCE_ATTEMPTS_MAX: usize = 5;

/// The Azure client, shared by all targets of a cluster.
#[derive(Clone)]
pub(crate) struct AzureConnection {
    api: Arc<ResourceManagerClient>,
    write_timeout: Duration,
}

impl AzureConnection {
    pub(crate) fn new(http: HttpClients, settings: &CloudSettings, clock: Arc<dyn Clock>) -> Self {
        Self {
            api: Arc::new(ResourceManagerClient::new(http, settings, clock)),
            write_timeout: Duration::from_millis(settings.write_timeout_ms),
        }
    }

    /// Returns `None` if the target belongs to another cloud.
    pub(crate) fn target(&self, target: &CloudTarget) -> Option<AzureTarget> {
        let resource = AzureResource::from_target(target)?;
        Some(AzureTarget {
            azure: self.clone(),
            at: object_ref(target),
            target: target.clone(),
            resource,
        })
    }
}

/// A resource on Azure.
#[derive(Clone)]
pub(crate) struct AzureTarget {
    azure: AzureConnection,
    at: ObjectRef,
    target: CloudTarget,
    resource: AzureResource,
}

impl AzureTarget {
    fn write_deadline(&self) -> Instant {
        Instant::now() + self.azure.write_timeout
    }

    /// Reads the resource. Returns `None` if it does not exist.
    async fn read(&self) -> PortResult<Option<AzureResourceState>> {
        let what = display_name(&self.at);
        let response = self
            .azure
            .api
            .get(
                &what,
                self.resource.path(),
                self.resource.api_version(),
                self.write_deadline(),
            )
            .await?;
        if response.status != 200 {
            return match port_error(&what, CallKind::Read, &response) {
                PortError::NotFound { .. } => Ok(None),
                error => Err(error),
            };
        }
        let damaged = |why: String| PortError::Damaged {
            what: format!("Azure's response for {what}"),
            why,
        };
        let body: Value =
            serde_json::from_slice(&response.body).map_err(|e| damaged(e.to_string()))?;
        self.resource.parse_state(&body).map(Some).map_err(damaged)
    }

    pub(crate) async fn snapshot(&self) -> PortResult<Option<ResourceSnapshot>> {
        Ok(self.read().await?.map(|reading| reading.snapshot))
    }

    /// Checks that the credentials allow writing. Succeeds if the permissions cannot be read,
    /// because Azure refuses an unauthorized write anyway.
    async fn check_write_permission(&self) -> PortResult<()> {
        let path = format!(
            "{}/providers/Microsoft.Authorization/permissions",
            self.resource.path()
        );
        let response = self
            .azure
            .api
            .get(
                &display_name(&self.at),
                &path,
                permissions::API_VERSION,
                self.write_deadline(),
            )
            .await?;
        let list: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        match permissions::allows_action(&list, self.resource.write_permission_name())
            .filter(|_| response.status == 200)
        {
            Some(false) => Err(refusal_error(
                &self.at,
                format!(
                    "the actuator's credentials do not allow {}",
                    self.resource.write_permission_name()
                ),
            )),
            Some(true) | None => Ok(()),
        }
    }

    /// Writes the resource only if its ETag still equals the one in `reading`.
    async fn write_if_unchanged(
        &self,
        reading: &AzureResourceState,
        size: Option<u32>,
        tags: &Map<String, Value>,
        until: Instant,
    ) -> PortResult<Response> {
        if tags.len() > stamp::TAGS_MAX {
            return Err(refusal_error(
                &self.at,
                format!("it would have more than {} tags", stamp::TAGS_MAX),
            ));
        }
        let (method, body) = self.resource.build_write_request(reading, size, tags);
        let what = display_name(&self.at);
        let write = ConditionalWrite {
            method,
            if_match: &reading.version,
            body: &body,
        };
        let response = self
            .azure
            .api
            .write(
                &what,
                self.resource.path(),
                self.resource.api_version(),
                write,
                until,
            )
            .await?;
        if matches!(response.status, 200..=202) {
            Ok(response)
        } else {
            Err(port_error(&what, CallKind::Write, &response))
        }
    }

    fn planned_size(&self, work: &Work, reading: &AzureResourceState) -> PortResult<u32> {
        match plan::plan_resource_change(work, &self.at, &self.target, &reading.snapshot)
            .map_err(|why| refusal_error(&self.at, why))?
        {
            ResourceChange::Size(size) => Ok(size),
            ResourceChange::Restart => Err(refusal_error(&self.at, "restarts are not supported")),
        }
    }

    fn decode_prepared_state(&self, before: &TargetSnapshot) -> PortResult<AzureResourceState> {
        if before.object != self.at {
            return Err(refusal_error(
                &self.at,
                "the prepared state belongs to another object",
            ));
        }
        serde_json::from_value(before.content.clone()).map_err(|e| PortError::Damaged {
            what: format!("the prepared state of {}", display_name(&self.at)),
            why: e.to_string(),
        })
    }

    pub(crate) async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        let reading = self.read().await?.ok_or_else(|| PortError::NotFound {
            what: display_name(&self.at),
        })?;
        self.planned_size(work, &reading)?;
        self.check_write_permission().await?;
        let content =
            serde_json::to_value(&reading).map_err(|e| refusal_error(&self.at, e.to_string()))?;
        Ok(TargetSnapshot {
            object: self.at.clone(),
            resource_version: reading.version,
            token: reading.snapshot.token,
            content,
        })
    }

    pub(crate) async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        let entry = claimed.entry();
        let reading = self.decode_prepared_state(before)?;
        if before
            .token
            .is_some_and(|existing| existing > claimed.token())
        {
            return Err(refusal_error(
                &self.at,
                "it has accepted a higher fencing token",
            ));
        }
        if !stamp::is_valid_tag_value(entry) {
            return Err(refusal_error(
                &self.at,
                "the entry's id is not a valid tag value",
            ));
        }
        let size = self.planned_size(claimed.work(), &reading)?;
        let until = self.write_deadline();
        let accepted = self
            .write_if_unchanged(
                &reading,
                Some(size),
                &stamp::with_action_tags(&reading.tags, entry, claimed.token()),
                until,
            )
            .await?;
        if let OperationStatus::Failed(why) =
            poll_operation(&self.azure.api, &display_name(&self.at), &accepted, until).await
        {
            return Err(refusal_error(
                &self.at,
                format!("Azure accepted the operation, but it failed: {why}"),
            ));
        }
        let body: Value = serde_json::from_slice(&accepted.body).unwrap_or_default();
        let version = self
            .resource
            .parse_state(&body)
            .map(|made| made.version)
            .unwrap_or_default();
        Ok(self.build_receipt(entry, &reading, size, version, now))
    }

    fn build_receipt(
        &self,
        entry: &EntryId,
        reading: &AzureResourceState,
        size: u32,
        version: String,
        now: Timestamp,
    ) -> Receipt {
        plan::build_receipt(AppliedChange {
            at: &self.at,
            entry,
            before: &reading.snapshot,
            change: ResourceChange::Size(size),
            rollout: None,
            versions: (reading.version.clone(), version),
            now,
        })
    }

    pub(crate) async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        let reading = self.decode_prepared_state(before)?;
        let size = self.planned_size(work, &reading)?;
        for _ in 0..FENCE_ATTEMPTS_MAX {
            let Some(current) = self.read().await? else {
                return Ok(ActionEffectStatus::Neither(format!(
                    "{} does not exist any more",
                    display_name(&self.at)
                )));
            };
            if current.snapshot.action_id.as_deref() == Some(entry.as_str()) {
                return Ok(if current.failed {
                    ActionEffectStatus::Neither(format!(
                        "the write was accepted, but an operation on {} has since failed",
                        display_name(&self.at)
                    ))
                } else {
                    // The receipt contains what Azure accepted. If another client has changed the
                    // resource since, the current version does not belong to this action and is
                    // left out. An undo must detect such a change.
                    let matches_write = current.matches_write(
                        &reading,
                        size,
                        &stamp::with_action_tags(&reading.tags, entry, token),
                    );
                    let version = if matches_write {
                        current.version
                    } else {
                        String::new()
                    };
                    ActionEffectStatus::Effect(
                        self.build_receipt(entry, &reading, size, version, now),
                    )
                });
            }
            if stamp::was_fenced_at_version(&current.tags, &reading.version) {
                return Ok(ActionEffectStatus::Absence); // By an earlier proof or fence.
            }
            if current.version != reading.version {
                return Ok(ActionEffectStatus::Neither(format!(
                    "{} was changed since it was read",
                    display_name(&self.at)
                )));
            }
            match self
                .raise_fence(&current, fence_above(token, current.snapshot.token))
                .await
            {
                Ok(()) => return Ok(ActionEffectStatus::Absence),
                Err(PortError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Err(self.contention_error())
    }

    /// Raises the fence, provided that the resource still has the version that was
    /// read. Changes nothing else.
    async fn raise_fence(
        &self,
        current: &AzureResourceState,
        fence: FencingToken,
    ) -> PortResult<()> {
        self.write_if_unchanged(
            current,
            None,
            &stamp::with_fence_tags(&current.tags, fence, &current.version),
            self.write_deadline(),
        )
        .await
        .map(drop)
    }

    pub(crate) async fn fence(&self, token: FencingToken) -> PortResult<()> {
        for _ in 0..FENCE_ATTEMPTS_MAX {
            let Some(current) = self.read().await? else {
                return Ok(());
            };
            if current
                .snapshot
                .token
                .is_some_and(|existing| existing >= token)
            {
                return Ok(());
            }
            match self.raise_fence(&current, token).await {
                // The next iteration reads the resource again to see whether the fence is set.
                Ok(()) | Err(PortError::Conflict { .. } | PortError::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Err(self.contention_error())
    }

    fn contention_error(&self) -> PortError {
        PortError::Unavailable {
            what: format!("fence of {}", display_name(&self.at)),
            why: format!("the resource kept changing; gave up after {FENCE_ATTEMPTS_MAX} attempts"),
        }
    }
}
