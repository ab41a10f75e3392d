//! Watches a cluster through its API.

use crate::commands::scan::{self, CheckResults};
use anyhow::bail;
use picket_adapters::clock::RunClock;
use picket_built_in_agents::{built_in_profiles, problem_finders};
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_inventory::{
    History, Inventory, InventoryUpdate, Kind, LiveInventory, LiveObjects, ProblemTracker,
};
use picket_kubernetes::{ApiObjects, ClusterWatcher, LastLogLines};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Capacity of the update queue. A page of a list counts as one update.
const QUEUED_UPDATES_MAX: usize = 64;
/// Timeout for the initial sync. It is enough for the largest clusters.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
/// Changes within this period are shown together.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// Maximum time between two refreshes. Some problems appear without a watch event, such as a pod
/// that never becomes ready.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

pub struct WatchedCluster {
    pub view: LiveInventory,
    pub listing: ProblemTracker,
    pub last_lines: LastLogLines,
    /// What the checks of the FinOps agent found at the last refresh.
    pub savings: CheckResults,
    /// What the checks of the other agents found.
    pub risks: CheckResults,
    checked: LiveObjects,
    objects: ApiObjects,
    /// The kinds that problems and checks need.
    kinds: Vec<Kind>,
    namespaces: usize,
    updates: mpsc::Receiver<InventoryUpdate>,
    _tasks: JoinSet<()>,
}

impl WatchedCluster {
    /// Starts watching `namespaces`, or all namespaces if the list is empty.
    pub fn start(objects: ApiObjects, namespaces: &[String]) -> Self {
        let (sender, updates) = mpsc::channel(QUEUED_UPDATES_MAX);
        let checked_kinds = scan::kinds_read_by(&built_in_profiles());
        let mut kinds = Inventory::watched_kinds();
        kinds.extend(
            (checked_kinds.iter()).filter(|kind| !Inventory::watched_kinds().contains(kind)),
        );
        let tasks =
            ClusterWatcher::new(objects.clone(), namespaces.to_vec()).start(&kinds, &sender);
        // If another tool's API is down, the problems are still up to date.
        kinds.retain(|kind| !is_of_other_tool(*kind));
        let mut view = LiveInventory::default();
        view.inventory.history = History::new(rand::random(), [].into());
        Self {
            view,
            listing: ProblemTracker::default(),
            last_lines: LastLogLines::default(),
            savings: CheckResults::default(),
            risks: CheckResults::default(),
            checked: LiveObjects::new(&checked_kinds, namespaces),
            objects,
            kinds,
            namespaces: namespaces.len(),
            updates,
            _tasks: tasks,
        }
    }

    /// Waits until all accessible objects have been listed.
    ///
    /// # Errors
    /// Returns an error if the server times out or the credentials cannot list pods.
    pub async fn wait_for_sync(&mut self) -> anyhow::Result<()> {
        let until = Instant::now() + SYNC_TIMEOUT;
        while !self.view.is_complete(&self.kinds, self.namespaces)
            || !self.checked.has_all_answers()
        {
            match tokio::time::timeout_at(until, self.updates.recv()).await {
                Ok(Some(update)) => self.apply_update(update),
                Ok(None) => bail!("all watches have stopped"),
                Err(_) if self.view.inventory.has_read(Kind::Pod) => break,
                Err(_) => bail!(
                    "no answer within {} s ({})",
                    SYNC_TIMEOUT.as_secs(),
                    self.view.connection_error().unwrap_or("no reason is known")
                ),
            }
        }
        if !self.view.inventory.has_read(Kind::Pod) {
            bail!(
                "these credentials may not list pods{}",
                if self.namespaces == 0 {
                    " in all namespaces; name yours with --namespace"
                } else {
                    " there"
                }
            );
        }
        Ok(())
    }

    /// Waits for the next changes and applies them. Returns after `POLL_INTERVAL` if there are
    /// none.
    pub async fn wait_for_changes(&mut self) {
        let until = Instant::now() + POLL_INTERVAL;
        let Ok(Some(first)) = tokio::time::timeout_at(until, self.updates.recv()).await else {
            return;
        };
        self.apply_update(first);
        let until = Instant::now() + DEBOUNCE;
        while let Ok(Some(update)) = tokio::time::timeout_at(until, self.updates.recv()).await {
            self.apply_update(update);
        }
    }

    fn apply_update(&mut self, update: InventoryUpdate) {
        self.checked.apply_update(&update);
        let history = &mut self.view.inventory.history;
        history.set_time(RunClock::real().now());
        match update {
            InventoryUpdate::Access {
                kind,
                namespace,
                access,
            } if is_of_other_tool(kind) => {
                history.set_access(kind, namespace.as_deref(), &access);
            }
            update => self.view.apply_update(update),
        }
    }

    /// Updates the problems, their log lines and the findings.
    pub async fn refresh(&mut self, now: Timestamp) {
        let (finops, others): (Vec<_>, Vec<_>) = built_in_profiles()
            .into_iter()
            .partition(|agent| agent.kind == AgentKind::FinOps);
        self.savings = CheckResults::new(&finops, &self.checked.objects, now);
        self.risks = CheckResults::new(&others, &self.checked.objects, now);
        let problems = self.view.inventory.problems(&problem_finders(), now);
        self.listing.update(problems, now);
        self.last_lines
            .update(&self.objects, &self.listing.current_problems())
            .await;
    }
}

fn is_of_other_tool(kind: Kind) -> bool {
    kind.is_report() || matches!(kind, Kind::HttpRoute | Kind::Gateway)
}
