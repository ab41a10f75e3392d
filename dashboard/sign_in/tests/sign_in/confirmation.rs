//! Tests that a second approval needs a new proof of identity, for exactly one action.

use crate::mesh::{Mesh, PASSWORD, operator};
use picket_core::access::{Binding, Role};
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, Principal, ServiceId};
use picket_core::investigation::OfferVerdict;
use picket_core::limits::LimitRule;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use picket_sign_in::api;

fn approval_of(entry: &LedgerEntry) -> Command {
    Command::Approve {
        entry: entry.id.clone(),
        digest: entry.digest.clone(),
        stop_epoch: 0,
    }
}

/// Returns an action that one person has approved, and its confirmation page.
async fn half_approved_action(mesh: &Mesh) -> (LedgerEntry, String) {
    mesh.submit(Command::SetPhase {
        agent: AgentKind::Sre,
        phase: Phase::Assist,
        stop_epoch: 0,
        why: "test".into(),
    })
    .await;
    let actuator = mesh.client(&Principal::Actuator("east".into()));
    actuator.submit_once(Command::Register).await.unwrap();
    let observer = mesh.client(&Principal::Observer("east".into()));
    let Ok(Answer::Epoch { epoch }) = observer.submit_once(Command::Register).await else {
        panic!("the observer must get an epoch");
    };
    let now = observer.status().await.unwrap().now;
    let service = |n: usize| ServiceId::new("east", "shop", &format!("s{n}"));
    let healthy = ServiceFacts {
        ready: 4,
        total: 4,
        desired: 4,
        tier: 2,
        namespaces_touched: vec!["shop".into()],
        guard: Guard::Free,
        kept_ready: Some(3),
        ..ServiceFacts::default()
    };
    let facts = Box::new(ClusterFacts {
        cluster: "east".into(),
        observer_epoch: epoch,
        seq: 1,
        echo: now,
        services: (0..40).map(|n| (service(n), healthy.clone())).collect(),
        ..ClusterFacts::default()
    });
    let posted = observer.submit_once(Command::PostFacts { facts }).await;
    assert_eq!(posted, Ok(Answer::Done));
    let proposal = Box::new(Proposal {
        id: "p1".into(),
        agent: AgentKind::Sre,
        incident: "inc-1".into(),
        cause: Cause::MemoryLimitTooLow,
        severity: Severity::Three,
        confidence: 0.95,
        services_degraded: 1,
        symptoms: vec![Symptom::OomKilled],
        action: Action {
            service: service(1),
            remediation: Remediation::SetMemoryLimit {
                container: "app".to_owned(),
                limit_bytes: 1 << 30,
            },
        },
        evidence_echo: now,
        replay: false,
        monthly_saving_usd: None,
        sentence: "<b> needs memory".into(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    });
    let agent = mesh.client(&Principal::Agent(AgentKind::Sre));
    agent
        .submit_once(Command::Propose { proposal })
        .await
        .unwrap();
    let entry = read_entry(mesh).await;
    mesh.submit(approval_of(&entry)).await;
    let (id, digest) = (&entry.id, &entry.digest);
    let page = format!(
        "{}?entry={id}&digest={digest}&next=%2Fapprovals",
        api::CONFIRM
    );
    (entry, page)
}

async fn read_entry(mesh: &Mesh) -> LedgerEntry {
    let client = mesh.client(&operator());
    client.entries(10).await.unwrap().remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_warning_that_arrives_while_the_page_is_open_asks_again() {
    let mesh = Mesh::start().await;
    let mut kim = mesh.add_user("kim", Role::Approver).await;
    let (entry, target) = half_approved_action(&mesh).await;
    let (page, proof) = (
        kim.get(&target).await,
        format!("name=kim&password={PASSWORD}"),
    );
    mesh.warnings.lock().unwrap().0 = [(entry.id.to_string(), OfferVerdict::Harms)].into();
    let again = kim.submit(&page.action(), &proof).await;
    again.assert(409, "will do harm");
    assert_eq!(read_entry(&mesh).await.approved_by, None);
    kim.submit(&again.action(), &proof).await;
    assert_eq!(read_entry(&mesh).await.approved_by.unwrap(), "user:kim");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_user_confirms_with_the_password() {
    let mesh = Mesh::start().await;
    let mut kim = mesh.add_user("kim", Role::Approver).await;
    let mut lee = mesh.add_user("lee", Role::Viewer).await;
    let (entry, target) = half_approved_action(&mesh).await;
    let dashboard = mesh.client_for(kim.get(api::SESSION).await.json());
    let answer = dashboard.submit_once(approval_of(&entry)).await.unwrap();
    let Answer::Refused { violations } = &answer else {
        panic!("{answer:?}");
    };
    assert_eq!(violations[0].rule, LimitRule::Unconfirmed);

    assert_eq!(mesh.browser().get(&target).await.url.path(), api::SIGN_IN);
    let page = kim.get(&target).await;
    page.assert(200, "&lt;b&gt; needs memory");
    page.assert(200, "human:operator");
    let action = page.action();
    let changed = action.replace(&entry.digest.0, &"0".repeat(64));
    let proof = |name: &str| format!("name={name}&password={PASSWORD}");
    for (target, form, status, why) in [
        (&action, "name=kim".to_owned(), 401, "wrong"),
        (&action, proof("lee"), 403, "you proved to be lee"),
        (&changed, proof("kim"), 404, "has changed"),
    ] {
        kim.submit(target, &form).await.assert(status, why);
    }
    let of_viewer = lee.submit(&action, &proof("lee")).await;
    of_viewer.assert(409, "Refused");
    assert_eq!(read_entry(&mesh).await.approved_by, None);

    assert_eq!(
        kim.submit(&action, &proof("kim")).await.url.path(),
        "/approvals"
    );
    assert_eq!(read_entry(&mesh).await.approved_by.unwrap(), "user:kim");
    let audit = mesh.client(&operator()).activity(0).await.unwrap();
    let own = audit.iter().filter(|one| one.by == "user:kim");
    assert_eq!(Vec::from_iter(own.map(|one| one.result.as_str())), ["done"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn providers_user_confirms_by_signing_in_again() {
    let (mesh, _provider) = Mesh::with_provider().await;
    let mut kim = mesh.browser();
    kim.use_provider(api::SIGN_IN, "kim")
        .await
        .assert(200, "kim");
    let (_, target) = half_approved_action(&mesh).await;
    let action = kim.get(&target).await.action();
    // The provider shows its login page although Kim has a session there.
    let callback = kim.visit_provider(&action, "kim").await;
    assert_eq!(read_entry(&mesh).await.approved_by, None);
    assert_eq!(kim.get(callback.as_str()).await.url.path(), "/approvals");
    let approved_by = read_entry(&mesh).await.approved_by;
    assert_eq!(approved_by.unwrap(), "user:kim@example.com");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_admin_confirms_a_request() {
    let mesh = Mesh::start().await;
    let mut ada = mesh.add_user("ada", Role::Admin).await;
    mesh.require_second_admin_for_grants().await;
    mesh.grant("user:eve", Role::Operator).await;
    let admin = mesh.client(&operator());
    let request = admin.roles().await.unwrap().requests.remove(0);
    let target = format!(
        "{}?request={}&digest={}",
        api::CONFIRM,
        request.id,
        request.digest
    );
    let page = ada.get(&target).await;
    page.assert(200, "bind user:eve as operator");
    let form = format!("name=ada&password={PASSWORD}");
    assert_eq!(ada.submit(&page.action(), &form).await.text, "ada");
    let eve = Binding::everywhere("user:eve".parse().unwrap(), Role::Operator);
    assert!(admin.roles().await.unwrap().bindings.all.contains(&eve));
}
