//! The conformance tests for findings.

use super::owner::ledger_with;
use super::records::{FIRST_RECORD_MS, decision_batch};
use super::{DAY_MS, new_store_service, open_store, uniform_retention};
use crate::{
    FindingQuery, LedgerAndBusReader, RecordBatch, Store, StoreRequest, StoreResponse, StoreService,
};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::finding::{Finding, FindingSeverity};
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ids::AgentKind;
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;

const START: Timestamp = Timestamp(FIRST_RECORD_MS);

pub fn sample_finding(number: u32) -> FindingRecord {
    FindingRecord {
        finding: Finding {
            // These digits look like a card number.
            id: format!("f-41111111111{number:05}"),
            agent: AgentKind::SecOps,
            check: "privileged-container".into(),
            controls: vec!["C-0057".into()],
            subject: "shop/Job/backup-415-555-0123".into(),
            container: Some("app".into()),
            severity: FindingSeverity::High,
            summary: "it is privileged".into(),
            fix: None,
            evidence: Vec::new(),
            monthly_saving_usd: Some(1.5),
            paths: Vec::new(),
            patch: None,
            rank: None,
            chain: Vec::new(),
            is_system: false,
            part_of: None,
            brief_fix: None,
            command: None,
            idle_pods: None,
            exception: None,
        },
        cluster: "east".into(),
        first_seen: START,
        updated_at: START,
        gone_at: None,
        accepted: None,
        episode: Some("ep-4111111111111111-6b49d200".into()),
        progress: None,
    }
}

async fn stored(owner: &StoreService<impl Store>, mut query: FindingQuery) -> Vec<FindingRecord> {
    let mut all = Vec::new();
    loop {
        let question = StoreRequest::Findings {
            query: query.clone(),
        };
        let StoreResponse::Findings { records, next } = owner.answer(&question).await else {
            panic!("expected findings")
        };
        all.extend(records);
        let Some(after) = next else { return all };
        query.after = after;
    }
}

pub async fn run_findings_suite(place: &str) {
    // A store from before findings keeps its records.
    let store = open_store(place);
    store.write(&decision_batch(0..3)).await.unwrap();
    store.migrate(3).await.unwrap();
    let status = open_store(place).status().await.unwrap();
    assert_eq!((status.decisions.records, status.findings.records), (3, 0));

    let folder = tempfile::tempdir().unwrap();
    let owner = new_store_service(open_store(place), &folder.path().join("journal"));
    let (bus, records) = (
        InMemoryBus::default(),
        Vec::from_iter((0..250).map(sample_finding)),
    );
    let page = serde_json::to_vec(&records).unwrap();
    bus.put("finding.east.secops.0", page).await.unwrap();
    bus.put("finding.east.secops.1", b"no page".to_vec())
        .await
        .unwrap();
    let ledger = ledger_with(Vec::new());
    let mut reader = LedgerAndBusReader::default();
    reader.step(&ledger, &bus, &owner).await.unwrap();
    assert_eq!(stored(&owner, FindingQuery::default()).await, records);

    let later = START.plus_ms(DAY_MS);
    let gone = FindingRecord {
        updated_at: later,
        gone_at: Some(later),
        ..sample_finding(0)
    };
    let seen_as_new = FindingRecord {
        first_seen: later,
        updated_at: later,
        ..sample_finding(1)
    };
    for record in [gone.clone(), sample_finding(0), seen_as_new] {
        owner
            .write(RecordBatch::from_findings(&[record]))
            .await
            .unwrap();
    }
    assert_eq!(stored(&owner, FindingQuery::default()).await, records[1..]);
    let by_id = FindingQuery {
        id: Some(gone.finding.id.clone()),
        with_gone: true,
        ..FindingQuery::default()
    };
    assert_eq!(stored(&owner, by_id).await, [gone]);

    let store = open_store(place);
    let pruned = store.prune(&uniform_retention(1_000), later).await.unwrap();
    let left = store.status().await.unwrap().findings.records;
    assert_eq!((pruned.findings, left), (249, 1));
}

#[test]
fn secrets_are_removed_from_findings() {
    let (mut record, secret) = (sample_finding(1), "password=hunter2-and-more");
    record.finding.summary = secret.into();
    record.finding.fix = Some(secret.into());
    record.finding.evidence = vec![secret.into()];
    record.accepted = Some(FindingAcceptance {
        until: START,
        by: "ann".into(),
        why: secret.into(),
        at: START,
    });
    let text = serde_json::to_string(&RecordBatch::from_findings(&[record])).unwrap();
    assert_eq!(text.matches("[redacted: secret]").count(), 4, "{text}");
}
