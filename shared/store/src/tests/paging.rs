//! The dashboard's lists, on each database.

use super::records::{FIRST_RECORD_MS, decision_batch, sample_entry, sample_incident, viewer_of};
use super::{new_store_service, open_store};
use crate::sql::Statement;
use crate::{
    PageQuery, RecordBatch, RedactedAuditRecord, Store, StoreRequest, StoreResponse, StoreService,
    TrackRecordPoint,
};
use picket_core::access::{Activity, Target};
use picket_core::anomaly::Symptom;
use picket_core::audit::{AuditEntry, AuditRecord, genesis_hash};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_curves::{Curve, IncidentCurves};
use picket_core::pod_inspection::{PodEvidence, PodRecord};
use picket_core::time::Timestamp;
use serde_json::json;

pub async fn run_paging_suite(place: &str) {
    let folder = tempfile::tempdir().unwrap();
    let owner = new_store_service(open_store(place), &folder.path().join("journal"));
    pages_hold_each_visible_decision_once(&owner).await;
    search_continues_past_its_limit_and_misses_hidden_names(&owner, &open_store(place)).await;
    write_oversight_records(&owner).await;
    audit_shows_a_team_only_its_own(&owner).await;
    curves_and_track_record_are_read_back(&owner).await;
    super::investigations::runs_are_counted_and_go_with_their_incident(&owner, &open_store(place))
        .await;
}

/// Follows `next` to the end, and returns the ids and the number of requests.
async fn read_all<S: Store>(
    owner: &StoreService<S>,
    mut query: PageQuery,
    ask: fn(PageQuery) -> StoreRequest,
) -> (Vec<String>, usize) {
    let (mut ids, mut requests) = (Vec::new(), 0);
    loop {
        requests += 1;
        query.after = match owner.answer(&ask(query.clone())).await {
            StoreResponse::DecisionPage { page } => {
                ids.extend(page.items.into_iter().map(|one| one.id.0));
                page.next
            }
            StoreResponse::IncidentPage { page } => {
                ids.extend(page.items.into_iter().map(|one| one.record.incident.id.0));
                page.next
            }
            StoreResponse::AuditPage { page } => {
                let names = page
                    .items
                    .iter()
                    .map(|one| format!("{} {}", one.actor, one.kind));
                ids.extend(names);
                page.next
            }
            other => panic!("{other:?}"),
        };
        if query.after.is_none() {
            return (ids, requests);
        }
    }
}

async fn pages_hold_each_visible_decision_once<S: Store>(owner: &StoreService<S>) {
    let places = [
        ServiceId::new("east", "shop", "cart"),
        ServiceId::new("east", "shop-2", "StatefulSet/shop"),
        ServiceId::new("west", "shop", "east"),
        ServiceId::new("shop", "", "node-1"),
    ];
    let mut batch = decision_batch(0..40);
    for (n, decision) in batch.decisions.iter_mut().enumerate() {
        decision.proposal.action.service = places[n % 4].clone();
        // Pages end in the middle of decisions with the same time.
        decision.made_at = Timestamp(FIRST_RECORD_MS + n as i64 / 10);
    }
    let decisions = batch.decisions.clone();
    owner.write(batch).await.unwrap();
    let mut two_teams = viewer_of(&["west"], &["shop"]);
    two_teams.grants.extend(viewer_of(&[], &["shop-2"]).grants);
    let (mut of_finops, mut nobody) = (viewer_of(&[], &[]), viewer_of(&[], &[]));
    of_finops.grants[0].scope.agents.insert(AgentKind::FinOps);
    nobody.grants.clear();
    for (access, cluster, count) in [
        (viewer_of(&[], &[]), "", 40),
        (viewer_of(&[], &[]), "shop", 10),
        (viewer_of(&[], &["shop"]), "", 20),
        (viewer_of(&["east"], &[]), "", 20),
        (viewer_of(&["east"], &["shop"]), "west", 0),
        (two_teams, "", 20),
        (of_finops, "", 0),
        (nobody, "", 0),
    ] {
        let query = PageQuery {
            cluster: cluster.to_owned(),
            state: "shadowed".to_owned(),
            ..PageQuery::new(access, 3)
        };
        let is_selected = |target: Target| query.access.sees(&target) && query.fits(&target);
        let selected = decisions
            .iter()
            .rev()
            .filter(|one| is_selected(one.target()));
        let expected: Vec<_> = selected.map(|one| one.id.to_string()).collect();
        let ask = |query| StoreRequest::DecisionPage { query };
        let (found, _) = read_all(owner, query.clone(), ask).await;
        assert_eq!((found.len(), &found), (count, &expected), "{query:?}");
    }
}

async fn search_continues_past_its_limit_and_misses_hidden_names<S: Store>(
    owner: &StoreService<S>,
    store: &S,
) {
    let mut records: Vec<_> = (0..1_100).map(sample_incident).collect();
    let ledger = ServiceId::new("east", "bank", "vault-ledger");
    records[0].incident.services.push(ledger);
    records[0].decision = Some("waiting for vault-ledger".to_owned());
    let rare = ServiceId::new("east", "shop", "rare");
    records[1].incident.service = rare.clone();
    let batch = RecordBatch {
        incidents: records,
        ..RecordBatch::default()
    };
    owner.write(batch).await.unwrap();
    let search = |namespaces: &[&str]| PageQuery {
        search: "Vault-Ledger".to_owned(),
        ..PageQuery::new(viewer_of(&[], namespaces), 50)
    };
    let ask = |query| StoreRequest::IncidentPage { query };
    let everyone = async || read_all(owner, search(&[]), ask).await;
    assert_eq!(everyone().await, (vec!["inc-0".to_owned()], 1));
    // The words of another release cannot tell which records to skip.
    let sql = "UPDATE incident_summaries SET worded_by = '0.0.1', words = 'other'";
    store.run(vec![Statement::new(sql, [])]).await.unwrap();
    assert_eq!(everyone().await, (vec!["inc-0".to_owned()], 2));
    owner.summarise_older_incidents().await.unwrap();
    assert_eq!(everyone().await, (vec!["inc-0".to_owned()], 1));
    let team = read_all(owner, search(&["shop"]), ask).await;
    assert_eq!(team, (Vec::new(), 2));
    for namespaces in [&["bank"][..], &["bank", "shop"]] {
        let query = PageQuery::new(viewer_of(&[], namespaces), 200);
        let (found, _) = read_all(owner, query, ask).await;
        assert_eq!(found.iter().filter(|id| *id == "inc-0").count(), 1);
    }
    let of_workload = PageQuery {
        workload: Some(rare),
        ..PageQuery::new(viewer_of(&[], &[]), 50)
    };
    let history = read_all(owner, of_workload, ask).await;
    assert_eq!(history, (vec!["inc-1".to_owned()], 1));
}

fn recording(seconds: std::ops::Range<i64>) -> IncidentCurves {
    let incident = sample_incident(1).incident;
    let curve = Curve {
        service: incident.service,
        series: "latency".to_owned(),
        symptom: Symptom::LatencyHigh,
        band: Some((1.0, 3.0)),
        step_ms: 1_000,
        points: seconds.map(|s| (Timestamp(s * 1_000), 2.5)).collect(),
    };
    IncidentCurves {
        incident: incident.id,
        opened_at: incident.opened_at,
        curves: vec![curve],
        ..IncidentCurves::default()
    }
}

fn evidence(after_ms: i64, line: &str) -> PodEvidence {
    let incident = sample_incident(1).incident;
    PodEvidence {
        incident: incident.id,
        entry: sample_entry(1).id,
        service: incident.service,
        pod: "cart-1".to_owned(),
        at: incident.opened_at.plus_ms(after_ms),
        is_before_quarantine: true,
        record: PodRecord {
            logs: vec![line.into()],
            ..PodRecord::default()
        },
        connections: Vec::new(),
    }
}

/// Writes curves, evidence, a post-mortem, an investigation, commands of users and a track record.
pub async fn write_oversight_records<S: Store>(owner: &StoreService<S>) {
    for one in [evidence(2, "token=hunter2"), evidence(1, "older")] {
        let batch = RecordBatch::from_pod_evidence(&[one]);
        owner.write(batch).await.unwrap();
    }
    super::investigations::write_marked_investigation(owner).await;
    let curves = vec![recording(0..10), recording(5..20)];
    let answer = owner.answer(&StoreRequest::PutCurves { curves }).await;
    assert_eq!(answer, StoreResponse::Accepted);
    let incident = sample_incident(1).incident;
    let post_mortem = Box::new(crate::ConfirmedPostMortem {
        incident: incident.id,
        opened_at: incident.opened_at,
        agent: incident.agent,
        service: incident.service,
        services: [picket_core::ids::ServiceId::new("east", "bank", "vault")].into(),
        text: "# Cart\nThe cache leaked token=hunter2\nvault leaked, too\n\
               -----BEGIN PRIVATE KEY-----\nleaked\n-----END PRIVATE KEY-----"
            .to_owned(),
        by: "user:kim@example.com".to_owned(),
        at: incident.opened_at,
    });
    let answer = owner
        .answer(&StoreRequest::PutPostMortem { post_mortem })
        .await;
    assert_eq!(answer, StoreResponse::Accepted);
    let command = |number: u64, kind: &str, target| Activity {
        number,
        at: Timestamp(FIRST_RECORD_MS + 100 + number as i64),
        by: "user:kim@example.com".to_owned(),
        kind: kind.to_owned(),
        subject: String::new(),
        target,
        comment: String::new(),
        result: "done".to_owned(),
    };
    let mut batch = RecordBatch::from_activity(&[
        command(1, "approve", Target::namespace(&"east".into(), "shop")),
        command(2, "deny", Target::namespace(&"east".into(), "bank")),
        command(3, "stop", Target::mesh()),
    ]);
    batch.track_records.push(TrackRecordPoint {
        agent: AgentKind::Sre,
        at: Timestamp(FIRST_RECORD_MS),
        episodes: 4,
        accuracy: 0.75,
        low: 0.1,
        high: 1.0,
    });
    owner.write(batch).await.unwrap();
}

async fn audit_shows_a_team_only_its_own<S: Store>(owner: &StoreService<S>) {
    let record = |n: i64, kind: &str, subject: String, detail: serde_json::Value| {
        let entry = AuditEntry {
            at: Timestamp(FIRST_RECORD_MS + 50 + n),
            actor: "actuator:east".to_owned(),
            kind: kind.to_owned(),
            subject,
            detail,
        };
        let record = AuditRecord::link(1, genesis_hash(), entry);
        RedactedAuditRecord::from_record("east".into(), record)
    };
    // The store knows no step of a plan, so the first record is the team's only through its plan.
    let [plan, other] = [0, 1].map(|n| sample_entry(n).id.0);
    let records = vec![
        record(0, "applied", "step".to_owned(), json!({"step_of": plan})),
        record(1, "not_claimed", other, json!({})),
        record(2, "claim_intent", plan, json!({})),
    ];
    let answer = owner.answer(&StoreRequest::PutAudit { records }).await;
    assert_eq!(answer, StoreResponse::Accepted);
    let ask = |query| StoreRequest::AuditPage { query };
    let (all, _) = read_all(owner, PageQuery::new(viewer_of(&[], &[]), 2), ask).await;
    assert_eq!(all.len(), 6, "{all:?}");
    let (own, _) = read_all(owner, PageQuery::new(viewer_of(&[], &["shop"]), 2), ask).await;
    let expected = [
        "user:kim@example.com stop",
        "user:kim@example.com approve",
        "actuator:east claim_intent",
        "actuator:east applied",
    ];
    assert_eq!(own, expected);
}

async fn curves_and_track_record_are_read_back<S: Store>(owner: &StoreService<S>) {
    let question = StoreRequest::IncidentParts {
        id: "inc-1".into(),
        opened_since: Timestamp(0),
    };
    let StoreResponse::IncidentParts { parts } = owner.answer(&question).await else {
        panic!("expected the parts of an incident");
    };
    assert_eq!(parts.curves, recording(0..20));
    assert_eq!(
        parts.pod_evidence,
        [evidence(2, "token=[redacted: secret]")]
    );
    assert_eq!(parts.decisions[0].id, sample_entry(1).id);
    assert_eq!(parts.post_mortem.unwrap().by, "user:kim@example.com");
    for (namespace, search, expected) in [
        (
            "shop",
            "what leaks?",
            "The cache leaked token=[redacted: secret]",
        ),
        ("shop", "vault", ""),
        ("bank", "what leaks?", ""),
    ] {
        let query = PageQuery {
            search: search.to_owned(),
            ..PageQuery::new(viewer_of(&[], &[namespace]), 1)
        };
        let answer = owner.answer(&StoreRequest::PostMortems { query }).await;
        let StoreResponse::PostMortems { found } = answer else {
            panic!("{answer:?}");
        };
        let texts: String = found.into_iter().map(|one| one.text).collect();
        assert_eq!(texts, expected, "{namespace} {search}");
    }
    let question = StoreRequest::TrackRecord {
        agent: AgentKind::Sre,
        since: Timestamp(FIRST_RECORD_MS),
    };
    let answer = owner.answer(&question).await;
    let is_right = matches!(&answer, StoreResponse::TrackRecord { points } if points.len() == 1);
    assert!(is_right, "{answer:?}");
}
