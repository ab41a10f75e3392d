//! Tests the actuator with a scripted coordinator and target, an in-memory lock service and a
//! journal on disk.

mod conflicts;
mod ending;
mod fencing;
mod locking;
mod repeated_permits;
mod retention;
mod waiting;

use super::{Actuator, ActuatorPorts, ActuatorSettings, OuterLockConfig};
use ed25519_dalek::SigningKey;
use picket_adapters::in_memory::{InMemoryAuditLog, InMemoryLockServer, InMemoryOuterLock};
use picket_adapters::journal::FileJournal;
use picket_core::action::{Action, Digest, Remediation};
use picket_core::claim::{ClaimBody, ClaimConfirmation, ClaimRequest, ClaimedAction};
use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, LedgerChange, LedgerEntry, StopView, WatchPage,
};
use picket_core::ids::{AgentKind, EntryId, RequestId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::{ObjectRef, Receipt, Report};
use picket_core::permit::{Permit, PermitBody};
use picket_core::ports::{
    ActionEffectStatus, AuditLog as _, Coordinator, OuterLock as _, PortError, PortResult,
    RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::{Proposal, Work};
use picket_core::restore::{JournaledAct, RestoreView};
use picket_core::scope::{FencingToken, Scope};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

const LOCK_TTL_MS: u64 = 30_000;
const WRITE_TIMEOUT_MS: i64 = 3000;
const DAY_MS: i64 = 24 * 3_600_000;

fn sample_action() -> Work {
    Work::Do {
        action: Action {
            service: ServiceId::new("east", "shop", "cart"),
            remediation: Remediation::RolloutRestart,
        },
    }
}

fn scope() -> Scope {
    Scope::Namespace("east".into(), "shop".into())
}

fn signing_key() -> SigningKey {
    SigningKey::from_bytes(&[7; 32])
}

fn permit(entry: &str, namespace: &str) -> Permit {
    let body = PermitBody {
        entry: entry.into(),
        cluster: "east".into(),
        work: sample_action(),
        digest: sample_action().digest(),
        tokens: BTreeMap::from([(
            Scope::Namespace("east".into(), namespace.to_owned()),
            FencingToken(3),
        )]),
        reserved_pods: 1,
        issued_at: Timestamp(0),
        expires_at: Timestamp(20_000_000),
        stop_epoch: 0,
        restore_epoch: 0,
        demonstration: false,
    };
    Permit::sign(body, &signing_key())
}

fn sample_proposal() -> Proposal {
    Proposal {
        id: "p".into(),
        agent: AgentKind::Sre,
        incident: "i".into(),
        cause: picket_core::cause::Cause::MemoryLeak,
        severity: Severity::Three,
        confidence: 0.9,
        services_degraded: 1,
        symptoms: Vec::new(),
        action: sample_action().action().clone(),
        evidence_echo: Timestamp(0),
        replay: false,
        monthly_saving_usd: None,
        sentence: String::new(),
        model: None,
    }
}

/// How the coordinator responds to a claim.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
enum ClaimResponse {
    #[default]
    Confirmed,
    Refused,
    /// The response is lost.
    Unanswered {
        committed: bool,
    },
}

#[derive(Default)]
struct FakeLedger {
    entries: BTreeMap<EntryId, FakeEntry>,
    changes: Vec<(EntryId, EntryState)>,
    claims: ClaimResponse,
    granted: BTreeMap<EntryId, RequestId>,
    epochs: u64,
    stop: StopView,
    restore: Option<RestoreView>,
    restore_epoch: u64,
    backup_revision: u64,
    uploaded: Vec<JournaledAct>,
    longest_wait_ms: u64,
}

struct FakeEntry {
    permit: Permit,
    state: EntryState,
    claim: Option<ClaimRequest>,
    report: Option<Report>,
    fenced: bool,
}

impl FakeLedger {
    fn set_entry_state(&mut self, id: &EntryId, state: EntryState) {
        self.entries
            .get_mut(id)
            .expect("the entry must be in the fake ledger")
            .state = state;
        self.changes.push((id.clone(), state));
    }

    fn entry(&self, id: &EntryId, state: EntryState) -> LedgerEntry {
        let known = &self.entries[id];
        let body = &known.permit.body;
        LedgerEntry {
            id: id.clone(),
            state,
            parent: None,
            child: None,
            work: body.work.clone(),
            digest: body.digest.clone(),
            proposal: sample_proposal(),
            severity: Severity::Three,
            cost_pods: 1,
            violations: Vec::new(),
            approved_by: None,
            first_approved_by: None,
            by_others: None,
            preview: None,
            tokens: body.tokens.clone(),
            actuator_epoch: None,
            claim: known
                .claim
                .clone()
                .filter(|_| state != EntryState::Permitted),
            fenced: known.fenced,
            asked: None,
            report: known.report.clone(),
            outcome: None,
            paging: false,
            history: Vec::new(),
            deadline: None,
        }
    }
}

/// A fake coordinator, target and lock server that record their calls in order.
#[derive(Clone)]
struct FakePorts {
    ledger: Arc<Mutex<FakeLedger>>,
    calls: Arc<Mutex<Vec<String>>>,
    now_ms: Arc<AtomicU64>,
    locks: InMemoryLockServer,
    audit: InMemoryAuditLog,
    journal: Arc<tempfile::TempDir>,
    targets_unavailable: Arc<AtomicBool>,
    /// How many more reads report that the target is not ready.
    not_ready: Arc<AtomicU64>,
    /// Whether the target refuses the permitted action.
    refuses: Arc<AtomicBool>,
    /// The errors of the next writes, the last one first.
    write_errors: Arc<Mutex<Vec<PortError>>>,
    /// Whether more than the status of the target changes after the claim.
    is_target_changed: bool,
    /// A hook that runs while the actuator reads the target again after a conflict.
    during_refresh: fn(&Self),
}

impl FakePorts {
    fn new() -> Self {
        let now_ms = Arc::new(AtomicU64::new(1_000_000));
        let read = Arc::clone(&now_ms);
        Self {
            ledger: Arc::default(),
            calls: Arc::default(),
            locks: InMemoryLockServer::new(Arc::new(move || read.load(Ordering::SeqCst))),
            now_ms,
            audit: InMemoryAuditLog::default(),
            journal: Arc::new(tempfile::tempdir().unwrap()),
            targets_unavailable: Arc::default(),
            not_ready: Arc::default(),
            refuses: Arc::default(),
            write_errors: Arc::default(),
            is_target_changed: false,
            during_refresh: |_| {},
        }
    }

    fn add_permit(&self, entry: &str, namespace: &str) {
        let mut ledger = self.ledger.lock().unwrap();
        let known = FakeEntry {
            permit: permit(entry, namespace),
            state: EntryState::Permitted,
            claim: None,
            report: None,
            fenced: false,
        };
        ledger.entries.insert(entry.into(), known);
        ledger.changes.push((entry.into(), EntryState::Permitted));
    }

    fn set_entry_state(&self, entry: &str, state: EntryState) {
        self.ledger
            .lock()
            .unwrap()
            .set_entry_state(&entry.into(), state);
    }

    fn set_claim_response(&self, claims: ClaimResponse) {
        self.ledger.lock().unwrap().claims = claims;
    }

    fn entry_state(&self, entry: &str) -> EntryState {
        self.ledger.lock().unwrap().entries[&EntryId::from(entry)].state
    }

    fn record_call(&self, what: &str) {
        let holder = self.locks.holder(&scope()).map_or("unlocked", |holder| {
            if holder.starts_with("picket/") {
                "locked"
            } else {
                "foreign"
            }
        });
        self.calls.lock().unwrap().push(format!("{what}, {holder}"));
    }

    /// Returns the recorded calls and clears them.
    fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut *self.calls.lock().unwrap())
    }

    fn advance_time_ms(&self, ms: u64) {
        self.now_ms.fetch_add(ms, Ordering::SeqCst);
    }

    fn actuator(&self) -> Actuator<Self, Self, InMemoryAuditLog, FileJournal, InMemoryOuterLock> {
        let settings = ActuatorSettings {
            cluster: "east".into(),
            key: signing_key().verifying_key(),
            deadline_ms: 25_000,
            write_timeout_ms: WRITE_TIMEOUT_MS,
            demonstration: false,
            journal_age_ms: DAY_MS,
            journal_entries_max: 3,
        };
        let journal = FileJournal::open(self.journal.path()).unwrap();
        let ports = ActuatorPorts {
            coordinator: self.clone(),
            executor: self.clone(),
            audit: self.audit.clone(),
            journal,
        };
        Actuator::new(
            settings,
            ports,
            Some(OuterLockConfig {
                lock: self.locks.client(),
                ttl_ms: LOCK_TTL_MS,
            }),
        )
    }

    async fn step(
        &self,
        actuator: &mut Actuator<Self, Self, InMemoryAuditLog, FileJournal, InMemoryOuterLock>,
    ) -> PortResult<()> {
        let now_ms = Arc::clone(&self.now_ms);
        actuator
            .step(
                &move || Timestamp(now_ms.load(Ordering::SeqCst).cast_signed()),
                0,
            )
            .await
    }

    async fn count_audit_records(&self, kind: &str) -> usize {
        self.audit
            .read(1, 1000)
            .await
            .unwrap()
            .iter()
            .filter(|record| record.entry.kind == kind)
            .count()
    }
}

impl Coordinator for FakePorts {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        match &command {
            Command::Register | Command::UploadJournal { .. } => {}
            Command::Claim { .. } => self.record_call("claim"),
            Command::Report { .. } => self.record_call("report"),
            Command::FenceRaised { .. } => self.record_call("fences raised"),
            Command::Withdraw { why, .. } => self.record_call(&format!("withdraw ({why})")),
            other => panic!("unexpected command {other:?}"),
        }
        let mut ledger = self.ledger.lock().unwrap();
        match command {
            Command::Claim { claim } => {
                // Like the real coordinator, the fake confirms a repeated claim only if it equals
                // the request that was granted.
                let granted = ledger.granted.get(&claim.entry);
                if ledger.claims == ClaimResponse::Refused
                    || granted.is_some_and(|id| *id != request_id)
                {
                    return Ok(Answer::Refused {
                        violations: vec![Violation::new(LimitRule::Cooldown, None, "too soon")],
                    });
                }
                if ledger.claims != (ClaimResponse::Unanswered { committed: false }) {
                    ledger.entries.get_mut(&claim.entry).unwrap().claim = Some(claim.clone());
                    ledger.set_entry_state(&claim.entry, EntryState::Claimed);
                    ledger.granted.insert(claim.entry.clone(), request_id);
                }
                if ledger.claims != ClaimResponse::Confirmed {
                    return Err(PortError::Timeout {
                        what: "claim".into(),
                    });
                }
                let body = ClaimBody {
                    entry: claim.entry,
                    digest: claim.digest,
                    actuator_epoch: claim.actuator_epoch,
                    claimed_at: Timestamp(0),
                    act_deadline: Timestamp(30_000),
                    token: FencingToken(3),
                };
                Ok(Answer::Claimed {
                    confirmation: ClaimConfirmation::sign(body, &signing_key()),
                })
            }
            Command::Report { entry, report, .. } => {
                let Some(known) = ledger.entries.get_mut(&entry) else {
                    return Ok(Answer::Refused {
                        violations: vec![Violation::new(
                            LimitRule::NotAllowed,
                            None,
                            "not in the ledger",
                        )],
                    });
                };
                known.fenced = report.is_fenced();
                let state = match (known.state, &report) {
                    (EntryState::Claimed, Report::Applied { .. }) => EntryState::Observing,
                    (EntryState::Claimed, Report::NoEffect { .. }) => EntryState::Failed,
                    (EntryState::Claimed, Report::CannotTell { .. }) => EntryState::Indeterminate,
                    // A late report does not change the state.
                    (state, _) => state,
                };
                known.report = Some(report);
                ledger.set_entry_state(&entry, state);
                Ok(Answer::Done)
            }
            Command::Withdraw { entry, .. } => {
                ledger.set_entry_state(&entry, EntryState::Cancelled);
                Ok(Answer::Done)
            }
            Command::FenceRaised { stop_epoch, .. } => {
                assert_eq!(stop_epoch, ledger.stop.epoch);
                ledger.stop.fences_missing.clear();
                Ok(Answer::Done)
            }
            Command::UploadJournal { acts, last, .. } => {
                ledger.uploaded.extend(acts);
                if let Some(restore) = ledger.restore.as_mut().filter(|_| last) {
                    restore.journals_missing.clear();
                }
                Ok(Answer::Done)
            }
            _ => {
                ledger.epochs += 1;
                Ok(Answer::Epoch {
                    epoch: ledger.epochs,
                })
            }
        }
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        let ledger = self.ledger.lock().unwrap();
        Ok(CoordinatorStatus {
            leases_total: 0,
            actuator_epochs: BTreeMap::from([("east".into(), ledger.epochs)]),
            policy_version: 0,
            backup_revision: ledger.backup_revision,
            holds: Default::default(),
            restore: ledger.restore.clone(),
            fleet: Default::default(),
            now: Timestamp(self.now_ms.load(Ordering::SeqCst).cast_signed()),
            revision: ledger.changes.len() as u64,
            leader: Some(1),
            restore_epoch: ledger.restore_epoch,
            demonstration: false,
            stop: ledger.stop.clone(),
            phases: BTreeMap::new(),
            leases: Vec::new(),
            violations: BTreeMap::new(),
            report_age_ms: Default::default(),
            facts_age_ms: BTreeMap::new(),
            breakers: BTreeMap::new(),
        })
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        let ledger = self.ledger.lock().unwrap();
        let entries = ledger
            .entries
            .iter()
            .map(|(id, known)| ledger.entry(id, known.state));
        Ok(entries
            .filter(|e| settled_max > 0 || !e.is_over())
            .collect())
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        let mut ledger = self.ledger.lock().unwrap();
        ledger.longest_wait_ms = ledger.longest_wait_ms.max(wait_ms);
        let changes = ledger
            .changes
            .iter()
            .zip(1_u64..)
            .filter(|(_, at)| *at > revision);
        let changes = changes.map(|((id, state), revision)| {
            let permit =
                (*state == EntryState::Permitted).then(|| ledger.entries[id].permit.clone());
            LedgerChange {
                revision,
                entry: ledger.entry(id, *state),
                permit,
            }
        });
        Ok(WatchPage {
            now: None,
            changes: changes.collect(),
            revision: ledger.changes.len() as u64,
            compacted: false,
        })
    }
}

impl RemediationExecutor for FakePorts {
    async fn prepare(&self, _work: &Work) -> PortResult<TargetSnapshot> {
        self.record_call("read");
        if self
            .not_ready
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| {
                left.checked_sub(1)
            })
            .is_ok()
        {
            return Err(PortError::Unavailable {
                what: "the merge".into(),
                why: "its checks are not green yet".into(),
            });
        }
        if self.refuses.load(Ordering::SeqCst) {
            return Err(PortError::refused(
                "Deployment shop/cart",
                "an autoscaler sets its replicas",
            ));
        }
        Ok(TargetSnapshot {
            object: ObjectRef::default(),
            resource_version: "7".into(),
            token: None,
            content: serde_json::json!("whole"),
        })
    }

    async fn execute(
        &self,
        _claimed: &ClaimedAction,
        before: &TargetSnapshot,
        _now: Timestamp,
    ) -> PortResult<Receipt> {
        self.record_call("write");
        if let Some(error) = self.write_errors.lock().unwrap().pop() {
            return Err(error);
        }
        Ok(Receipt {
            resource_version_before: before.resource_version.clone(),
            ..Receipt::default()
        })
    }

    async fn refresh(
        &self,
        _: &Work,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        (self.during_refresh)(self);
        Ok((!self.is_target_changed).then(|| TargetSnapshot {
            resource_version: (7 + conflicts).to_string(),
            ..before.clone()
        }))
    }

    async fn prove(
        &self,
        _: &EntryId,
        _: FencingToken,
        _: &Work,
        _: &TargetSnapshot,
        _: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        self.record_call("prove");
        Ok(ActionEffectStatus::Absence)
    }

    async fn fence(&self, _: &Work, token: FencingToken) -> PortResult<()> {
        self.record_call(&format!("fence {token}"));
        Ok(())
    }

    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        self.record_call(&format!("fence all {token}"));
        if self.targets_unavailable.load(Ordering::SeqCst) {
            return Err(PortError::Unavailable {
                what: "cluster".into(),
                why: "away".into(),
            });
        }
        Ok(vec!["kube-system".to_owned()])
    }

    async fn abandon(&self, _: &Work) -> PortResult<()> {
        self.record_call("abandon");
        if self.targets_unavailable.load(Ordering::SeqCst) {
            return Err(PortError::Unavailable {
                what: "forge".into(),
                why: "away".into(),
            });
        }
        Ok(())
    }
}

async fn lock_as_other_client(world: &FakePorts, name: &str) -> InMemoryOuterLock {
    let lock = world.locks.client();
    let scope = Scope::Namespace("east".into(), name.into());
    lock.acquire(&scope, "deploy-17", 1_000_000)
        .await
        .unwrap()
        .expect("the lock must be free");
    lock
}
