//! The conformance tests for metric summaries, baselines, reviews of diagnoses, audit records and
//! recurring incidents.

use super::records::{
    FIRST_RECORD_MS, cart_service, decision_batch, sample_entry, sample_incident,
    sample_metric_summary,
};
use super::{DAY_MS, new_store_service, open_in, open_store, uniform_retention};
use crate::{
    AnyStore, Baselines, MetricSummary, MetricSummaryQuery, PrunedCounts, RecordBatch,
    RedactedAuditRecord, Retention, Store, StoreRequest, StoreResponse, StoreService,
    SummaryInterval, ValueSummary,
};
use picket_core::action::Remediation;
use picket_core::audit::AuditRecord;
use picket_core::ids::AgentKind;
use picket_core::outcome::{Adjudication, Outcome};
use picket_core::time::Timestamp;
use serde_json::json;

type AnyStoreService = StoreService<AnyStore>;

pub async fn run_history_suite(place: &str) {
    let folder = tempfile::tempdir().unwrap();
    let owner = || new_store_service(open_store(place), &folder.path().join("journal"));
    for _ in 0..2 {
        write_history_records(&owner()).await;
    }
    roll_up_counts_each_minute_once(&owner()).await;
    the_newest_baselines_of_an_agent_are_kept(&owner()).await;
    audit_records_keep_hashes_and_omit_object_contents(&owner()).await;
    decisions_include_incident_grades(&owner()).await;
    prunes_each_record_kind_by_its_own_retention(&open_store(place)).await;
    earlier_incidents_are_counted(&owner()).await;
}

fn sample_audit_records() -> Vec<AuditRecord> {
    let log = include_str!("../../../../tests/fixtures/stored/audit.json");
    let mut log: Vec<AuditRecord> = serde_json::from_str(log).unwrap();
    log[0].entry.detail["why"] = json!("refused: password=hunter2hunter2");
    log
}

fn sample_baselines(version: i64) -> Vec<Baselines> {
    vec![Baselines {
        service: cart_service(),
        at: Timestamp(FIRST_RECORD_MS + version),
        learned: json!(version),
    }]
}

async fn assert_accepted(owner: &StoreService<impl Store>, question: StoreRequest) {
    assert_eq!(owner.answer(&question).await, StoreResponse::Accepted);
}

/// Writes metric summaries for two hours, with a gap at minutes 10 to 19, and for the current
/// minute. Also writes the other kinds of records that this file tests.
pub async fn write_history_records(owner: &StoreService<impl Store>) {
    let minutes = (0..10).chain(20..120).chain([1_440]);
    let measures = minutes
        .map(|n| sample_metric_summary("rate", n, &[0.5, n as f64]))
        .collect();
    assert_accepted(owner, StoreRequest::PutMeasures { measures }).await;
    owner.roll_up().await.unwrap();
    let agent = AgentKind::FinOps;
    for services in [1, 3, 2].map(sample_baselines) {
        assert_accepted(owner, StoreRequest::PutBaselines { agent, services }).await;
    }
    let copy = |record| RedactedAuditRecord::from_record("east".into(), record);
    let records = sample_audit_records().into_iter().map(copy).collect();
    assert_accepted(owner, StoreRequest::PutAudit { records }).await;
    let grade = |(minute, correct): (i64, bool)| Adjudication {
        incident: "inc-1".into(),
        opened_at: None,
        agent: AgentKind::Sre,
        episode: "east/shop/cart|memory_leak".into(),
        correct,
        diagnosed: true,
        stated: None,
        by: "ann".into(),
        at: Timestamp(FIRST_RECORD_MS + minute * 60_000),
    };
    let grades = [(9, false), (5, true)].map(grade);
    owner
        .write(RecordBatch::from_grades(&grades))
        .await
        .unwrap();
}

async fn read_rate_summaries(owner: &AnyStoreService, step: SummaryInterval) -> Vec<MetricSummary> {
    let query = MetricSummaryQuery {
        service: cart_service(),
        series: "rate".into(),
        step,
        from: Timestamp(FIRST_RECORD_MS + 1),
        until: Timestamp(FIRST_RECORD_MS + DAY_MS),
    };
    match owner.answer(&StoreRequest::Measures { query }).await {
        StoreResponse::Measures { measures } => measures,
        other => panic!("{other:?}"),
    }
}

async fn roll_up_counts_each_minute_once(owner: &AnyStoreService) {
    for (step, count) in SummaryInterval::ALL.into_iter().zip([111, 11, 2]) {
        assert_eq!(
            read_rate_summaries(owner, step).await.len(),
            count,
            "{step:?}"
        );
    }
    // Sends a late summary 100 times in one batch, and an incomplete summary for a minute that is
    // already stored.
    let mut measures = vec![sample_metric_summary("rate", 15, &[0.5, 15.0]); 100];
    measures.push(sample_metric_summary("rate", 3, &[999.0]));
    assert_accepted(owner, StoreRequest::PutMeasures { measures }).await;
    let mut invalid = sample_metric_summary("rate", 16, &[1.0]);
    invalid.summary.count = 7;
    let measures = vec![invalid];
    let refused = owner.answer(&StoreRequest::PutMeasures { measures }).await;
    assert!(
        matches!(refused, StoreResponse::Failed { .. }),
        "{refused:?}"
    );

    owner.roll_up().await.unwrap();
    let minutes = (0..10).chain([15]).chain(20..60);
    let expected = ValueSummary::from_values(minutes.flat_map(|n| [0.5, f64::from(n)])).unwrap();
    assert_eq!(
        read_rate_summaries(owner, SummaryInterval::Hour).await[0].summary,
        expected
    );
    let names = vec!["rate".to_owned()];
    let service = cart_service();
    let answer = owner.answer(&StoreRequest::Series { service }).await;
    assert_eq!(answer, StoreResponse::Series { names });
}

async fn the_newest_baselines_of_an_agent_are_kept(owner: &AnyStoreService) {
    for (agent, services) in [
        (AgentKind::FinOps, sample_baselines(3)),
        (AgentKind::Sre, vec![]),
    ] {
        let (after, next) = (None, None);
        let answer = owner
            .answer(&StoreRequest::Baselines { agent, after })
            .await;
        assert_eq!(answer, StoreResponse::Baselines { services, next });
    }
}

async fn audit_records_keep_hashes_and_omit_object_contents(owner: &AnyStoreService) {
    let (since_ms, after) = (DAY_MS, None);
    let answer = owner.answer(&StoreRequest::Audit { since_ms, after }).await;
    let text = serde_json::to_string(&answer).unwrap();
    assert!(
        !text.contains("768Mi") && !text.contains("hunter2"),
        "{text}"
    );
    let StoreResponse::Audit { records, .. } = answer else {
        panic!("{text}")
    };
    let hashes = records.into_iter().map(|copy| copy.record.hash);
    assert!(hashes.eq(sample_audit_records().into_iter().map(|record| record.hash)));
}

async fn decisions_include_incident_grades(owner: &AnyStoreService) {
    owner.write(decision_batch(1..3)).await.unwrap();
    let question = StoreRequest::ShadowedActs {
        since_ms: DAY_MS,
        agent: None,
        after: None,
    };
    let StoreResponse::ShadowedActs { acts, .. } = owner.answer(&question).await else {
        panic!("expected a list of shadowed actions")
    };
    assert_eq!((acts[0].was_right, acts[1].was_right), (None, Some(false)));
}

async fn prunes_each_record_kind_by_its_own_retention(store: &AnyStore) {
    let keep = Retention {
        measures_ms: [DAY_MS, 9 * DAY_MS, 9 * DAY_MS],
        audit_ms: DAY_MS,
        ..uniform_retention(9 * DAY_MS)
    };
    let on_day = async |day: i64| {
        store
            .prune(&keep, Timestamp(FIRST_RECORD_MS + day * DAY_MS))
            .await
            .unwrap()
    };
    let first = PrunedCounts {
        measures: 111,
        audit: 4,
        ..PrunedCounts::default()
    };
    assert_eq!(on_day(2).await, first);
    assert_eq!(store.status().await.unwrap().series.records, 1);
    let rest = PrunedCounts {
        measures: 1 + 12 + 2,
        decisions: 2,
        grades: 2,
        baselines: 1,
        ..PrunedCounts::default()
    };
    assert_eq!(on_day(30).await, rest);
    assert_eq!(store.status().await.unwrap().series.records, 0);
}

async fn earlier_incidents_are_counted(owner: &AnyStoreService) {
    let at = |minute| {
        let mut record = sample_incident(minute);
        record.incident.onset = record.incident.opened_at;
        record
    };
    let incident = (&at(500).incident).into();
    let question = StoreRequest::SeenBefore { incident };
    assert_eq!(
        owner.answer(&question).await,
        StoreResponse::SeenBefore { seen: None }
    );
    // The numbers are start minutes, and each incident lasts ten minutes. The incidents at 100 and
    // 105 overlap and count once, and the one at 495 overlaps the current one at 500.
    let mut records = [0, 100, 105, 200, 300, 495, 500].map(at);
    records[0].incident.fingerprint = "east/shop/cart|latency_high".into();
    owner
        .write(RecordBatch::from_incidents(&records))
        .await
        .unwrap();
    let mut entries = [0, 100, 200, 300].map(sample_entry);
    for entry in &mut entries[..3] {
        entry.proposal.action.service = cart_service();
        entry.proposal.action.remediation = Remediation::RolloutRestart;
        entry.outcome = Some(Outcome::Recovered { why: String::new() });
    }
    owner
        .write(RecordBatch::from_entries(&entries))
        .await
        .unwrap();
    let StoreResponse::SeenBefore { seen: Some(seen) } = owner.answer(&question).await else {
        panic!("expected earlier incidents to be found")
    };
    assert_eq!(
        seen.to_string(),
        "seen before: 3 times, a restart helped twice"
    );
}

#[tokio::test]
async fn pruning_makes_the_file_smaller() {
    let folder = tempfile::tempdir().unwrap();
    let store = open_in(folder.path());
    let measures = (0..12_000)
        .map(|n| sample_metric_summary("rate", n, &[1.5]))
        .collect();
    store
        .write(&RecordBatch::from_metric_summaries(measures).unwrap())
        .await
        .unwrap();
    let before = store.status().await.unwrap().size_bytes;
    let pruned = store
        .prune(&uniform_retention(0), Timestamp(i64::MAX))
        .await
        .unwrap();
    assert_eq!(pruned.measures, 12_000);
    assert!(store.status().await.unwrap().size_bytes < before / 2);
}
