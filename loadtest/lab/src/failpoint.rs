//! Failpoints for tests: each port of the actuator can kill the process after a certain step of an
//! action, as a power failure would. The actuators of the product have none.
//!
//! A file contains the name of the step. The process removes the file before it dies, so that the
//! restarted process continues.

use anyhow::{Context as _, ensure};
use picket::roles::actuator;
use picket::setup::wiring::Wiring;
use picket_actuator::ActuatorPorts;
use picket_core::audit::{AuditEntry, AuditRecord};
use picket_core::claim::ClaimedAction;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::{EntryId, RequestId};
use picket_core::outcome::Receipt;
use picket_core::ports::{
    ActionEffectStatus, AuditLog, Coordinator, Journal, JournalEntry, PortResult,
    RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use std::path::PathBuf;

/// The environment variable that names the folder with the failpoint files. If it is set, the demo
/// runs its actuators with failpoints.
pub const FAILPOINTS_ENV_VAR: &str = "PICKET_FAILPOINTS";

/// The steps of an action, in order. The process dies after the step is complete.
pub const FAILPOINT_STEPS: [&str; 9] = [
    "checked",
    "read",
    "audited",
    "journaled",
    "claimed",
    "written",
    "noted",
    "recorded",
    "reported",
];

/// Runs the actuator of a simulated cluster with failpoints.
///
/// # Errors
/// Returns an error if the actuator cannot start, or if the cluster is not simulated.
pub async fn run_actuator(wiring: &Wiring, cluster: &str) -> anyhow::Result<()> {
    ensure!(
        wiring.cluster_config(cluster)?.simulated,
        "{cluster} is not a simulated cluster, so its actuator must not have failpoints"
    );
    let folder = std::env::var_os(FAILPOINTS_ENV_VAR)
        .with_context(|| format!("{FAILPOINTS_ENV_VAR} is not set"))?;
    let file = PathBuf::from(folder).join(cluster);
    let wrap = |ports: actuator::ProductionActuatorPorts| ActuatorPorts {
        coordinator: FailpointPort::new(ports.coordinator, file.clone()),
        executor: FailpointPort::new(ports.executor, file.clone()),
        audit: FailpointPort::new(ports.audit, file.clone()),
        journal: FailpointPort::new(ports.journal, file.clone()),
    };
    actuator::run_with_wrapped_ports(wiring, cluster, wrap).await
}

/// Wraps a port and can kill the process after a call.
#[derive(Clone, Debug)]
pub struct FailpointPort<P> {
    port: P,
    /// The file that names the step after which this actuator crashes.
    file: PathBuf,
}

impl<P> FailpointPort<P> {
    /// Wraps a port. If `file` exists, it contains the step after which the process dies.
    pub const fn new(port: P, file: PathBuf) -> Self {
        Self { port, file }
    }

    /// Kills the process if the failpoint file names this step.
    fn crash_if_armed(&self, step: &str) {
        if std::fs::read_to_string(&self.file).is_ok_and(|wanted| wanted == step)
            && std::fs::remove_file(&self.file).is_ok()
        {
            tracing::warn!(step, "failpoint hit");
            // SIGKILL runs no destructors and flushes nothing.
            _ = nix::sys::signal::kill(nix::unistd::getpid(), nix::sys::signal::Signal::SIGKILL);
        }
    }
}

impl<C: Coordinator> Coordinator for FailpointPort<C> {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        let step = match &command {
            Command::Claim { .. } => Some("claimed"),
            Command::Report { .. } => Some("reported"),
            _ => None,
        };
        let answer = self.port.submit(request_id, command).await;
        if let (Some(step), Ok(Answer::Claimed { .. } | Answer::Done)) = (step, &answer) {
            self.crash_if_armed(step);
        }
        answer
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.port.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.port.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        self.port.watch(revision, wait_ms).await
    }
}

impl<X: RemediationExecutor> RemediationExecutor for FailpointPort<X> {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        let before = self.port.prepare(work).await?;
        self.crash_if_armed("read");
        Ok(before)
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        let receipt = self.port.execute(claimed, before, now).await?;
        self.crash_if_armed("written");
        Ok(receipt)
    }

    async fn refresh(
        &self,
        work: &Work,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        self.port.refresh(work, before, conflicts).await
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        self.port.prove(entry, token, work, before, now).await
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        self.port.fence(work, token).await
    }

    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        self.port.fence_all(token).await
    }

    async fn abandon(&self, work: &Work) -> PortResult<()> {
        self.port.abandon(work).await
    }
}

impl<A: AuditLog> AuditLog for FailpointPort<A> {
    async fn append(&self, entry: AuditEntry) -> PortResult<AuditRecord> {
        let step = match entry.kind.as_str() {
            "claim_intent" => Some("audited"),
            "applied" | "undone" | "no_effect" | "cannot_tell" => Some("recorded"),
            _ => None,
        };
        let record = self.port.append(entry).await?;
        if let Some(step) = step {
            self.crash_if_armed(step);
        }
        Ok(record)
    }

    async fn read(&self, from_seq: u64, max: usize) -> PortResult<Vec<AuditRecord>> {
        self.port.read(from_seq, max).await
    }
}

impl<J: Journal> Journal for FailpointPort<J> {
    async fn write(&self, entry: &JournalEntry) -> PortResult<()> {
        self.port.write(entry).await?;
        self.crash_if_armed(if entry.report.is_some() {
            "noted"
        } else {
            "journaled"
        });
        Ok(())
    }

    async fn open_entries(&self) -> PortResult<Vec<JournalEntry>> {
        self.port.open_entries().await
    }

    async fn forget(&self, entry: &EntryId) -> PortResult<()> {
        self.port.forget(entry).await
    }

    async fn raise(&self, scope: &Scope, token: FencingToken) -> PortResult<bool> {
        let raised = self.port.raise(scope, token).await?;
        self.crash_if_armed("checked");
        Ok(raised)
    }
}
