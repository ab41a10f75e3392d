//! Tests the actuator with a scripted coordinator and target, an in-memory lock service and a
//! journal on disk.

mod conflicts;
mod ending;
mod fencing;
mod locking;
mod repeated_permits;
mod retention;
mod steps;
mod waiting;

use super::{Actuator, ActuatorPorts, ActuatorSettings, OuterLockConfig};
use ed25519_dalek::SigningKey;
use picket_adapters::in_memory::{InMemoryAuditLog, InMemoryLockServer, InMemoryOuterLock};
use picket_adapters::journal::FileJournal;
use picket_core::action::{Action, Digest, Remediation};
use picket_core::claim::{ClaimBody, ClaimConfirmation, ClaimRequest, ClaimedAction};
use picket_core::coordination::{Answer, Command, LedgerEntry, StopView};
use picket_core::ids::{AgentKind, EntryId, RequestId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::outcome::{ObjectRef, Receipt, Report};
use picket_core::permit::{Permit, PermitBody};
use picket_core::ports::{
    ActionEffectStatus, AuditLog as _, OuterLock as _, PortError, PortResult, RemediationExecutor,
    TargetSnapshot,
};
use picket_core::proposal::{Proposal, Work};
use picket_core::restore::RestoreView;
use picket_core::scope::{FencingToken, Scope};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_test_kit::{Ledger, ScriptedCoordinator, refusal};
use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The calls with which a permit is carried out under the outer lock.
const LOCKED_RUN: [&str; 4] = [
    "read, locked",
    "claim, locked",
    "write, locked",
    "report, locked",
];
const NONE: [&str; 0] = [];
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
        approval_reasons: Vec::new(),
        awaits_model: false,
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
struct Claims {
    response: ClaimResponse,
    granted: BTreeMap<EntryId, RequestId>,
}

fn permitted_entry(permit: &Permit) -> LedgerEntry {
    let body = &permit.body;
    LedgerEntry {
        state: EntryState::Permitted,
        severity: Severity::Three,
        cost_pods: 1,
        tokens: body.tokens.clone(),
        ..LedgerEntry::new(body.entry.clone(), body.work.clone(), sample_proposal())
    }
}

fn actuator_epoch(ledger: &mut Ledger) -> &mut u64 {
    ledger
        .status
        .actuator_epochs
        .entry("east".into())
        .or_default()
}

fn record_call(calls: &Mutex<Vec<String>>, locks: &InMemoryLockServer, what: &str) {
    let holder = match locks.holder(&scope()) {
        None => "unlocked",
        Some(holder) if holder.starts_with("picket/") => "locked",
        Some(_) => "foreign",
    };
    calls.lock().unwrap().push(format!("{what}, {holder}"));
}

type TestActuator =
    Actuator<ScriptedCoordinator, FakePorts, InMemoryAuditLog, FileJournal, InMemoryOuterLock>;

/// A fake coordinator, target and lock server that record their calls in order.
#[derive(Clone)]
struct FakePorts {
    ledger: ScriptedCoordinator,
    claims: Arc<Mutex<Claims>>,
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
        let locks = InMemoryLockServer::new(Arc::new(move || read.load(Ordering::SeqCst)));
        let (calls, claims) = (Arc::<Mutex<_>>::default(), Arc::<Mutex<_>>::default());
        let shared = (calls.clone(), locks.clone(), claims.clone());
        let read = Arc::clone(&now_ms);
        let ledger = ScriptedCoordinator::answering(move |ledger, (_, id, command)| {
            let (calls, locks, claims) = &shared;
            answer(ledger, claims, id, command, |what| {
                record_call(calls, locks, what)
            })
        })
        .before_status(move |ledger| {
            ledger.status.now = Timestamp(read.load(Ordering::SeqCst).cast_signed());
        });
        Self {
            ledger,
            claims,
            calls,
            locks,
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
        self.add_signed_permit(permit(entry, namespace));
    }

    fn add_signed_permit(&self, permit: Permit) {
        self.ledger
            .lock()
            .put(permitted_entry(&permit), Some(permit));
    }

    fn set_entry_state(&self, entry: &str, state: EntryState) {
        self.ledger
            .lock()
            .update(&entry.into(), |entry| entry.state = state);
    }

    fn set_claim_response(&self, response: ClaimResponse) {
        self.claims.lock().unwrap().response = response;
    }

    fn entry_state(&self, entry: &str) -> EntryState {
        self.ledger.entry(entry).state
    }

    fn record_call(&self, what: &str) {
        record_call(&self.calls, &self.locks, what);
    }

    /// Returns the recorded calls and clears them.
    fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut *self.calls.lock().unwrap())
    }

    fn advance_time_ms(&self, ms: u64) {
        self.now_ms.fetch_add(ms, Ordering::SeqCst);
    }

    fn actuator(&self) -> TestActuator {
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
            coordinator: self.ledger.clone(),
            executor: self.clone(),
            audit: self.audit.clone(),
            journal,
        };
        let lock = OuterLockConfig {
            lock: self.locks.client(),
            ttl_ms: LOCK_TTL_MS,
        };
        Actuator::new(settings, ports, Some(lock))
    }

    async fn step(&self, actuator: &mut TestActuator) -> PortResult<()> {
        let now_ms = Arc::clone(&self.now_ms);
        let now = move || Timestamp(now_ms.load(Ordering::SeqCst).cast_signed());
        actuator.step(&now, 0).await
    }

    /// Takes steps that must succeed.
    async fn steps(&self, actuator: &mut TestActuator, count: usize) {
        for _ in 0..count {
            self.step(actuator).await.unwrap();
        }
    }

    /// Lets the actuator claim `act-1` and loses the answer. Later claims are confirmed.
    async fn lose_claim_answer(&self, actuator: &mut TestActuator, committed: bool) {
        self.set_claim_response(ClaimResponse::Unanswered { committed });
        self.add_permit("act-1", "shop");
        self.step(actuator).await.unwrap_err();
        self.take_calls();
        self.set_claim_response(ClaimResponse::Confirmed);
    }

    async fn count_audit_records(&self, kind: &str) -> usize {
        let records = self.audit.read(1, 1000).await.unwrap();
        records.iter().filter(|r| r.entry.kind == kind).count()
    }
}

fn start() -> (FakePorts, TestActuator) {
    let world = FakePorts::new();
    let actuator = world.actuator();
    (world, actuator)
}

fn unavailable(what: &str) -> PortError {
    PortError::Unavailable {
        what: what.into(),
        why: "not yet".into(),
    }
}

/// The coordinator's script.
fn answer(
    ledger: &mut Ledger,
    claims: &Mutex<Claims>,
    request_id: RequestId,
    command: Command,
    record_call: impl Fn(&str),
) -> PortResult<Answer> {
    match command {
        Command::Register => {
            *actuator_epoch(ledger) += 1;
            let epoch = *actuator_epoch(ledger);
            return Ok(Answer::Epoch { epoch });
        }
        Command::Claim { claim } => {
            record_call("claim");
            return answer_claim(ledger, &mut claims.lock().unwrap(), request_id, claim);
        }
        Command::Report { entry, report, .. } => {
            record_call("report");
            if !ledger.entries.contains_key(&entry) {
                return Ok(refusal(LimitRule::NotAllowed, "not in the ledger"));
            }
            ledger.update(&entry, |known| {
                known.fenced = report.is_fenced();
                known.state = match (known.state, &report) {
                    (EntryState::Claimed, Report::Applied { .. }) => EntryState::Observing,
                    (EntryState::Claimed, Report::NoEffect { .. }) => EntryState::Failed,
                    (EntryState::Claimed, Report::CannotTell { .. }) => EntryState::Indeterminate,
                    // A late report does not change the state.
                    (state, _) => state,
                };
                known.report = Some(report);
            });
        }
        Command::Withdraw { entry, why, .. } => {
            record_call(&format!("withdraw ({why})"));
            ledger.update(&entry, |known| known.state = EntryState::Cancelled);
        }
        Command::FenceRaised { stop_epoch, .. } => {
            record_call("fences raised");
            assert_eq!(stop_epoch, ledger.status.stop.epoch);
            ledger.status.stop.fences_missing.clear();
        }
        Command::UploadJournal { last, .. } => {
            if let Some(restore) = ledger.status.restore.as_mut().filter(|_| last) {
                restore.journals_missing.clear();
            }
        }
        other => panic!("unexpected command {other:?}"),
    }
    Ok(Answer::Done)
}

fn answer_claim(
    ledger: &mut Ledger,
    claims: &mut Claims,
    request_id: RequestId,
    claim: ClaimRequest,
) -> PortResult<Answer> {
    // Like the real coordinator, the fake confirms a repeated claim only if it equals the request
    // that was granted.
    let granted = claims.granted.get(&claim.entry);
    if claims.response == ClaimResponse::Refused || granted.is_some_and(|id| *id != request_id) {
        return Ok(refusal(LimitRule::Cooldown, "too soon"));
    }
    if claims.response != (ClaimResponse::Unanswered { committed: false }) {
        ledger.update(&claim.entry, |known| {
            (known.state, known.claim) = (EntryState::Claimed, Some(claim.clone()));
        });
        claims.granted.insert(claim.entry.clone(), request_id);
    }
    if claims.response != ClaimResponse::Confirmed {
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

impl RemediationExecutor for FakePorts {
    async fn prepare(&self, _work: &Work) -> PortResult<TargetSnapshot> {
        self.record_call("read");
        let waits = self.not_ready.load(Ordering::SeqCst);
        if waits > 0 {
            self.not_ready.store(waits - 1, Ordering::SeqCst);
            return Err(unavailable("the merge"));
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
            return Err(unavailable("cluster"));
        }
        Ok(vec!["kube-system".to_owned()])
    }

    async fn abandon(&self, _: &Work) -> PortResult<()> {
        self.record_call("abandon");
        if self.targets_unavailable.load(Ordering::SeqCst) {
            return Err(unavailable("forge"));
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
