//! Tests of watching the ledger for changes.

use crate::group::{Commands as _, SRE, TestCluster, east_actuator, human};
use picket_coordinator::pki;
use picket_coordinator_client::CoordinatorClient;
use picket_core::action::{Action, Digest, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::claim::ClaimRequest;
use picket_core::coordination::{Answer, Command, Decision, LedgerChange};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, EntryId, Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::permit::Permit;
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::time::{Duration, Instant};

fn service(n: usize) -> ServiceId {
    ServiceId::new("east", "shop", &format!("s{n}"))
}

pub fn set_sre_phase(phase: Phase) -> Command {
    Command::SetPhase {
        agent: AgentKind::Sre,
        phase,
        stop_epoch: 0,
        why: "test".into(),
    }
}

pub fn claim_command(permit: &Permit, actuator_epoch: u64) -> Command {
    let claim = ClaimRequest {
        entry: permit.body.entry.clone(),
        digest: permit.body.digest.clone(),
        actuator_epoch,
        before_digest: Digest::of(b"before"),
        audit_hash: Digest::of(b"audit"),
    };
    Command::Claim { claim }
}

/// Posts fresh facts about forty services with four pods each, and makes the SRE agent autonomous.
pub async fn post_facts_and_enable_autonomy(group: &TestCluster) -> Timestamp {
    let observer = group.client(&Principal::Observer("east".into()), &[1, 2, 3]);
    let observer_epoch = observer.register("observer").await;
    // A cluster without an actuator is read-only.
    let actuator = group.client(&east_actuator(), &[1, 2, 3]);
    actuator.register("first actuator").await;
    let admin = group.human_client(&[1, 2, 3]);
    let promote = set_sre_phase(Phase::Autonomous);
    admin.expect_done("promote", promote).await;
    let now = observer.status().await.unwrap().now;
    let one = || ServiceFacts {
        ready: 4,
        total: 4,
        desired: 4,
        tier: 2,
        namespaces_touched: vec!["shop".into()],
        guard: Guard::Free,
        kept_ready: Some(3),
        ..ServiceFacts::default()
    };
    let services = (0..40).map(|n| (service(n), one())).collect();
    let facts = ClusterFacts {
        cluster: "east".into(),
        observer_epoch,
        seq: 1,
        echo: now,
        services,
        ..ClusterFacts::default()
    };
    let facts = Box::new(facts);
    let post = Command::PostFacts { facts };
    observer.expect_done("facts", post).await;
    now
}

pub async fn propose(group: &TestCluster, now: Timestamp) -> Decision {
    propose_for_service(group, now, 1).await
}

pub async fn propose_for_service(group: &TestCluster, now: Timestamp, n: usize) -> Decision {
    let container = "s1".to_owned();
    let action = Action {
        service: service(n),
        remediation: Remediation::SetMemoryLimit {
            container,
            limit_bytes: 1 << 30,
        },
    };
    let proposal = Proposal {
        id: format!("p{n}").into(),
        agent: AgentKind::Sre,
        incident: "inc-1".into(),
        cause: Cause::MemoryLimitTooLow,
        severity: Severity::Three,
        confidence: 0.95,
        services_degraded: 1,
        symptoms: vec![Symptom::OomKilled],
        action,
        evidence_echo: now,
        replay: false,
        monthly_saving_usd: None,
        sentence: "more memory".into(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    };
    let agent = group.client(&SRE, &[1, 2, 3]);
    let proposal = Box::new(proposal);
    let command = Command::Propose { proposal };
    match agent.answer(&format!("propose-{n}"), command).await {
        Answer::Decided { decision, .. } => decision,
        other => panic!("{other:?}"),
    }
}

/// Fetches all ledger changes so far, page by page.
async fn all_changes(client: &CoordinatorClient) -> Vec<LedgerChange> {
    let mut changes = Vec::new();
    let mut revision = 0;
    loop {
        let page = client.watch(revision, 0).await.unwrap();
        assert!(!page.compacted);
        if page.changes.is_empty() {
            return changes;
        }
        revision = page.revision;
        changes.extend(page.changes);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_wakes_on_change_and_has_no_gaps() {
    let group = TestCluster::start().await;
    let now = post_facts_and_enable_autonomy(&group).await;
    let actuator = group.client(&east_actuator(), &[1, 2, 3]);
    let begun = Instant::now();
    let waiting = tokio::spawn({
        let actuator = actuator.clone();
        async move { actuator.watch(0, 30_000).await.unwrap() }
    });
    let decision = propose(&group, now).await;
    let Decision::Permitted { permit } = &decision else {
        panic!("{decision:?}")
    };
    let page = waiting.await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(20) && !page.changes.is_empty());
    for id in 1..=3 {
        let changes = all_changes(&group.client(&east_actuator(), &[id])).await;
        let revisions: Vec<u64> = changes.iter().map(|c| c.revision).collect();
        assert_eq!(
            revisions,
            (1..=revisions.len() as u64).collect::<Vec<_>>(),
            "the revisions on node {id} should have no gaps"
        );
        assert_eq!(changes.last().unwrap().entry.id, permit.body.entry);
    }
    let nothing = actuator
        .watch(all_changes(&actuator).await.last().unwrap().revision, 200)
        .await
        .unwrap();
    assert!(nothing.changes.is_empty() && !nothing.compacted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_survives_failover_and_reports_compaction() {
    let mut group = TestCluster::start().await;
    let now = post_facts_and_enable_autonomy(&group).await;
    let watcher = group.client(&east_actuator(), &[1, 2, 3]);
    let mut seen: Vec<LedgerChange> = Vec::new();
    for n in 1..=2 {
        propose_for_service(&group, now, n).await;
        let page = watcher.watch(seen.len() as u64, 20_000).await.unwrap();
        assert!(!page.compacted && !page.changes.is_empty());
        seen.extend(page.changes);
        let leader = group.wait_for_leader().await;
        group.stop(leader).await;
        propose_for_service(&group, now, n + 10).await;
        group.restart(leader).await.unwrap();
    }
    let all = all_changes(&watcher).await;
    seen.extend(watcher.watch(seen.len() as u64, 0).await.unwrap().changes);
    assert_eq!(seen.len(), all.len());
    for ((change, again), revision) in seen.iter().zip(&all).zip(1..) {
        assert_eq!((change.revision, &change.entry), (revision, &again.entry));
    }
    // A watcher with a revision of another ledger is told to continue from the current revision.
    let page = watcher.watch(1_000_000, 0).await.unwrap();
    assert_eq!((page.compacted, page.revision), (true, all.len() as u64));
    propose_for_service(&group, now, 30).await;
    let next = watcher.watch(page.revision, 20_000).await.unwrap();
    assert_eq!(next.changes[0].revision, page.revision + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_actuator_receives_a_signed_permit() {
    let group = TestCluster::start().await;
    let now = post_facts_and_enable_autonomy(&group).await;
    let decision = propose(&group, now).await;
    let Decision::Permitted { permit } = decision else {
        panic!("{decision:?}")
    };
    let entry: &EntryId = &permit.body.entry;
    let actuator = group.client(&east_actuator(), &[1, 2, 3]);
    let shown = all_changes(&actuator)
        .await
        .into_iter()
        .filter_map(|c| c.permit)
        .next_back()
        .expect("the watch should deliver the permit to the actuator");
    assert_eq!(shown, *permit);
    assert_eq!(actuator.permit(entry).await.unwrap(), *permit);
    shown
        .verify(&pki::read_verifying_key(&group.pki_dir()).unwrap())
        .unwrap();
    for other in [Principal::Actuator("west".into()), SRE, human()] {
        let client = group.client(&other, &[1, 2, 3]);
        let changes = all_changes(&client).await;
        assert!(changes.iter().all(|c| c.permit.is_none()), "{other}");
        assert!(
            matches!(client.permit(entry).await, Err(PortError::Refused { .. })),
            "{other}"
        );
    }
    // The permit can be claimed once. A retry of that claim gets the same answer.
    let actuator_epoch = actuator.register("actuator").await;
    let claim = claim_command(&permit, actuator_epoch);
    let first = actuator.answer("claim", claim.clone()).await;
    assert!(matches!(first, Answer::Claimed { .. }), "{first:?}");
    assert_eq!(actuator.answer("claim", claim.clone()).await, first);
    actuator.expect_refused("claim again (I9)", claim).await;
    let entries = actuator.entries(10).await.unwrap();
    assert_eq!(
        entries.iter().find(|e| e.id == *entry).map(|e| e.state),
        Some(EntryState::Claimed)
    );
    assert!(matches!(
        actuator.permit(entry).await,
        Err(PortError::NotFound { .. })
    ));
}
