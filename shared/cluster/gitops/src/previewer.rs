//! Supplies the previews that the ledger waits for, and follows their pull requests. It runs beside
//! the actuator's loop, so that a slow rendering or forge delays no fence.

use crate::routed::RoutingExecutor;
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ids::{ClusterName, EntryId};
use picket_core::ports::{
    Coordinator, PortError, PortResult, RemediationExecutor, TargetInspector,
};
use picket_core::preview::{Preview, PreviewUpdate};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// How often a preview is tried while a server is down.
const ATTEMPTS_MAX: u32 = 6;
/// After each preview, pull requests come first for this long, so that a queue of previews hides no
/// merge.
const REQUESTS_TURN_MS: i64 = 3_000;
/// The pause after a failure, and between two looks at a pull request.
const PAUSE_MS: i64 = 10_000;
/// A pull request is looked at less often as it ages, to spare the forge's rate limit.
const PAUSE_MAX_MS: i64 = 120_000;
/// How many ended entries are searched at the start for a pull request that is still open.
const ENDED_ENTRIES_MAX: usize = 256;
const TEXT_CHARS_MAX: usize = 1000;

/// Follows the ledger for one cluster.
#[derive(Debug)]
pub struct Previewer {
    cluster: ClusterName,
    dashboard_url: String,
    revision: Option<u64>,
    /// The entries with work left, each with the time of its next step.
    followed: BTreeMap<EntryId, (LedgerEntry, Timestamp)>,
    failures: BTreeMap<EntryId, u32>,
    previewed_at: Timestamp,
}

impl Previewer {
    #[must_use]
    pub const fn new(cluster: ClusterName, dashboard_url: String) -> Self {
        Self {
            cluster,
            dashboard_url,
            revision: None,
            followed: BTreeMap::new(),
            failures: BTreeMap::new(),
            previewed_at: Timestamp(0),
        }
    }

    /// Waits for news for up to `wait_ms`, and takes the steps that are due. `outside` returns the
    /// executor of a target that is not in Kubernetes.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer.
    pub async fn step<'a, D: RemediationExecutor + TargetInspector, X: RemediationExecutor + 'a>(
        &mut self,
        coordinator: &impl Coordinator,
        executor: &RoutingExecutor<D>,
        outside: impl Fn(&Work) -> Option<&'a X>,
        wait_ms: u64,
    ) -> PortResult<()> {
        let due = self
            .followed
            .values()
            .filter(|(_, at)| *at <= executor.git.now());
        let wait_ms = if due.count() > 0 { 0 } else { wait_ms };
        let page = coordinator
            .watch(self.revision.unwrap_or(0), wait_ms)
            .await?;
        let entries = match self.revision.is_none() || page.compacted {
            true => coordinator.entries(ENDED_ENTRIES_MAX).await?,
            false => page
                .changes
                .into_iter()
                .map(|change| change.entry)
                .collect(),
        };
        self.revision = Some(page.revision);
        let now = executor.git.now();
        for mut entry in entries
            .into_iter()
            .filter(|one| one.work.action().service.cluster == self.cluster)
        {
            // An entry may have ended while its pull request was being opened.
            if let Some((known, _)) = self
                .followed
                .remove(&entry.id)
                .filter(|_| entry.pull_request().is_none() && entry.is_over())
            {
                entry.preview = known.preview;
            }
            let is_open = |one: &picket_core::preview::PullRequestPreview| {
                one.merged_by.is_none() || entry.is_over()
            };
            if entry.awaits_preview() || entry.pull_request().is_some_and(is_open) {
                self.followed.insert(entry.id.clone(), (entry, now));
            }
        }
        // One step at a time keeps the view of the ledger fresh.
        self.failures.retain(|id, _| self.followed.contains_key(id));
        let previews_wait = now.since_ms(self.previewed_at) < REQUESTS_TURN_MS;
        let due = self.followed.values().filter(|(_, at)| *at <= now);
        let Some((mut entry, _)) = due
            .min_by_key(|(entry, at)| {
                (
                    entry.awaits_preview() == previews_wait,
                    entry.policy_severity().number(),
                    *at,
                )
            })
            .cloned()
        else {
            return Ok(());
        };
        let age_ms = now.since_ms(entry.history.first().map_or(now, |(at, _)| *at));
        let update = if entry.is_over() {
            let is_reused = self
                .followed
                .values()
                .any(|(other, _)| !other.is_over() && other.digest == entry.digest);
            match if is_reused {
                Ok(())
            } else {
                executor.close_request(&entry).await
            } {
                Err(error @ (PortError::Unavailable { .. } | PortError::Timeout { .. })) => {
                    Err(error)
                }
                ended => {
                    self.followed.remove(&entry.id);
                    if let Err(error) = ended {
                        tracing::warn!(%error, "cannot close a pull request; close it yourself");
                    }
                    return Ok(());
                }
            }
        } else if entry.awaits_preview() {
            let link = match entry.proposal.named_incident() {
                Some(incident) => format!("{}/#/incident/{incident}", self.dashboard_url),
                None => self.dashboard_url.clone(),
            };
            // A suggestion needs a diff, which only Kubernetes and git can give.
            let preview = match outside(&entry.work).filter(|_| entry.suggestion.is_none()) {
                Some(other) => other.prepare(&entry.work).await.map(|_| Preview::default()),
                None => executor.preview(&entry, &link).await,
            };
            self.previewed_at = executor.git.now();
            let failures = self.failures.entry(entry.id.clone()).or_default();
            *failures += u32::from(preview.is_err());
            match preview {
                Ok(preview) => Ok(Some(PreviewUpdate::Ready {
                    preview: Box::new(preview),
                })),
                Err(PortError::Refused { what, why, .. }) => {
                    Ok(Some(impossible(&format!("{what}: {why}"))))
                }
                Err(error)
                    if *failures >= ATTEMPTS_MAX || matches!(error, PortError::NotFound { .. }) =>
                {
                    Ok(Some(impossible(&error.to_string())))
                }
                Err(error) => Err(error),
            }
        } else {
            executor.follow_request(&entry).await
        };
        let update = update.inspect_err(
            |error| tracing::warn!(%error, entry = %entry.id, "a preview failed; trying again"),
        );
        let (id, next) = (
            entry.id.clone(),
            executor
                .git
                .now()
                .plus_ms((age_ms / 30).clamp(PAUSE_MS, PAUSE_MAX_MS)),
        );
        let sent = match update {
            Ok(Some(update)) => {
                if let PreviewUpdate::Ready { preview } = &update {
                    entry
                        .preview
                        .iter_mut()
                        .for_each(|own| own.request.clone_from(&preview.request));
                }
                let command = Command::Preview {
                    entry: id.clone(),
                    update,
                };
                coordinator
                    .submit(format!("preview-{id}-{}", now.0).into(), command)
                    .await
                    .map(drop)
            }
            _ => Ok(()),
        };
        self.followed.insert(id, (entry, next));
        sent
    }
}

fn impossible(why: &str) -> PreviewUpdate {
    PreviewUpdate::Impossible {
        why: why.chars().take(TEXT_CHARS_MAX).collect(),
    }
}
