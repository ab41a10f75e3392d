//! Conformance tests for all implementations of the store. Some tests write from child processes
//! and kill them.

use super::records::{FIRST_RECORD_MS, decision_batch, sample_entry, sample_incident};
use super::{documents, open_store};
use crate::{
    DecisionQuery, IncidentQuery, NEWEST_SCHEMA_VERSION, RecordBatch, Store, StoredDecision,
};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use std::io::{BufRead as _, BufReader, Lines};
use std::ops::Range;
use std::process::{Child, ChildStdout, Command, Stdio};

/// Number of decisions per batch.
const BATCH_SIZE: i64 = 10;
const LOCATION_VARIABLE: &str = "PICKET_STORE_TEST_PLACE";
const DECISION_RANGE_VARIABLE: &str = "PICKET_STORE_TEST_NUMBERS";

/// Runs all conformance tests. `fresh` creates an empty store with the given name and returns its
/// location.
pub async fn run_conformance_suite(fresh: impl AsyncFn(&str) -> String) {
    two_processes_write_at_once(&fresh("together").await).await;
    accepted_batches_survive_kill(&fresh("killed").await).await;
    let place = fresh("records").await;
    newer_states_replace_older_ones(&place).await;
    decisions_include_their_diagnosis_and_incident(&place).await;
    pagination_returns_every_record(&place).await;
    old_records_are_pruned(&place).await;
    migrates_up_and_down(&place).await;
    super::history::run_history_suite(&fresh("history").await).await;
    super::findings::run_findings_suite(&fresh("findings").await).await;
    super::paging::run_paging_suite(&fresh("paging").await).await;
    super::report::run_report_suite(&fresh("report").await).await;
    run_document_suite(fresh).await;
}

/// Runs the tests of documents, whose table of embeddings is the only one that pgvector changes.
pub async fn run_document_suite(fresh: impl AsyncFn(&str) -> String) {
    documents::documents_are_found_after_a_restart(&fresh("documents").await).await;
    documents::search_returns_most_similar_passages(&fresh("many").await).await;
}

/// A child process that writes decisions, and prints a line after each accepted batch.
struct WriterProcess {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl WriterProcess {
    fn start(place: &str, numbers: Range<i64>) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "tests::conformance::writes_in_a_process_of_its_own",
                "--ignored",
                "--nocapture",
            ])
            .env(LOCATION_VARIABLE, place)
            .env(
                DECISION_RANGE_VARIABLE,
                format!("{} {}", numbers.start, numbers.end),
            )
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, output }
    }

    /// Waits until the child has written its next batch. Returns the number of the first decision
    /// after that batch.
    fn next_accepted(&mut self) -> Option<i64> {
        self.output
            .by_ref()
            .map_while(Result::ok)
            .find_map(|line| line.split_once("accepted ")?.1.parse().ok())
    }
}

#[tokio::test]
#[ignore = "the conformance suite starts it as a process"]
async fn writes_in_a_process_of_its_own() {
    let Ok(place) = std::env::var(LOCATION_VARIABLE) else {
        return;
    };
    let numbers: Vec<i64> = std::env::var(DECISION_RANGE_VARIABLE)
        .unwrap()
        .split(' ')
        .map(|n| n.parse().unwrap())
        .collect();
    let store = open_store(&place);
    for first in (numbers[0]..numbers[1]).step_by(BATCH_SIZE as usize) {
        store
            .write(&decision_batch(first..first + BATCH_SIZE))
            .await
            .unwrap();
        println!("accepted {}", first + BATCH_SIZE);
    }
}

pub fn all_decisions_query() -> DecisionQuery {
    DecisionQuery {
        since: Timestamp(0),
        state: None,
        agent: None,
        after: None,
        max: 10_000,
    }
}

async fn stored_decision_numbers(store: &impl Store) -> Vec<i64> {
    let stored = store.decisions(&all_decisions_query()).await.unwrap();
    stored
        .iter()
        .rev()
        .map(|k| (k.decision.made_at.0 - FIRST_RECORD_MS) / 60_000)
        .collect()
}

async fn two_processes_write_at_once(place: &str) {
    let mut writers = [
        WriterProcess::start(place, 0..200),
        WriterProcess::start(place, 100..300),
    ];
    for writer in &mut writers {
        while writer.next_accepted().is_some() {}
        assert!(writer.child.wait().unwrap().success());
    }
    assert_eq!(
        stored_decision_numbers(&open_store(place)).await,
        (0..300).collect::<Vec<_>>()
    );
}

async fn accepted_batches_survive_kill(place: &str) {
    let mut writer = WriterProcess::start(place, 0..1_000_000);
    for _ in 0..5 {
        writer
            .next_accepted()
            .expect("the writer should accept another batch");
    }
    writer.child.kill().unwrap();
    writer.child.wait().unwrap();
    let accepted = std::iter::from_fn(|| writer.next_accepted())
        .last()
        .unwrap_or(5 * BATCH_SIZE);
    let stored = stored_decision_numbers(&open_store(place)).await;
    let count = stored.len() as i64;
    assert!(
        count >= accepted,
        "{accepted} decisions were accepted, but only {count} are stored"
    );
    // The store contains only whole batches.
    assert_eq!((count % BATCH_SIZE, stored), (0, (0..count).collect()));
}

async fn newer_states_replace_older_ones(place: &str) {
    let store = open_store(place);
    let early = decision_batch(0..1);
    let mut later = sample_entry(0);
    later.state = EntryState::Settled;
    later
        .history
        .push((Timestamp(FIRST_RECORD_MS + 1_000), EntryState::Settled));
    for batch in [&early, &RecordBatch::from_entries(&[later]), &early] {
        store.write(batch).await.unwrap();
    }
    let stored = store.decisions(&all_decisions_query()).await.unwrap();
    assert_eq!(
        stored.iter().map(|k| k.decision.state).collect::<Vec<_>>(),
        [EntryState::Settled]
    );
    // A recreated coordinator cluster reuses entry ids.
    let mut again = sample_entry(0);
    again.history[0].0 = Timestamp(FIRST_RECORD_MS + 30_000);
    let batch = RecordBatch::from_entries(&[again]);
    store.write(&batch).await.unwrap();
    assert_eq!(stored_decision_numbers(&store).await.len(), 2);
}

async fn write_incident(store: &impl Store, record: &IncidentRecord) {
    let batch = RecordBatch::from_incidents(std::slice::from_ref(record));
    store.write(&batch).await.unwrap();
}

async fn decisions_include_their_diagnosis_and_incident(place: &str) {
    let store = open_store(place);
    store.write(&decision_batch(1..3)).await.unwrap();
    let mut record = sample_incident(1);
    let led_to_it = record.diagnosis.clone();
    write_incident(&store, &record).await;
    // The store must ignore a diagnosis from after the decision.
    record.diagnosis.as_mut().unwrap().sentence = "it is over".into();
    write_incident(&store, &record).await;
    let of_shadowed = DecisionQuery {
        state: Some(EntryState::Shadowed),
        agent: Some(AgentKind::Sre),
        since: Timestamp(FIRST_RECORD_MS + 60_000),
        ..all_decisions_query()
    };
    let stored = store.decisions(&of_shadowed).await.unwrap();
    let [second, first] = &stored[..] else {
        panic!("{stored:?}")
    };
    assert_eq!((&second.diagnosis, second.incident), (&None, None));
    assert_eq!(first.diagnosis, led_to_it);
    let end = (IncidentStatus::Resolved, record.incident.updated_at);
    assert_eq!(first.incident, Some(end));
    let of_finops = DecisionQuery {
        agent: Some(AgentKind::FinOps),
        ..all_decisions_query()
    };
    assert_eq!(store.decisions(&of_finops).await.unwrap(), []);
    let of = |id: Option<&str>| IncidentQuery {
        since: Timestamp(FIRST_RECORD_MS),
        id: id.map(Into::into),
        workload: None,
        search: String::new(),
        after: None,
        max: 9,
    };
    assert_eq!(
        store.incidents(&of(None)).await.unwrap(),
        std::slice::from_ref(&record)
    );
    assert_eq!(store.incidents(&of(Some("inc-1"))).await.unwrap(), [record]);
    assert_eq!(store.incidents(&of(Some("inc-2"))).await.unwrap(), []);
    for (name, count) in [("cart", 1), ("search", 0)] {
        let query = IncidentQuery {
            workload: Some(ServiceId::new("east", "shop", name)),
            ..of(None)
        };
        assert_eq!(store.incidents(&query).await.unwrap().len(), count);
    }
    // The record of an open incident may be some minutes old.
    let mut lasting = sample_incident(2);
    lasting.incident.status = IncidentStatus::Open;
    write_incident(&store, &lasting).await;
    let recent = IncidentQuery {
        since: lasting.incident.updated_at.plus_ms(60_000),
        ..of(None)
    };
    assert_eq!(store.incidents(&recent).await.unwrap(), [lasting]);
}

async fn pagination_returns_every_record(place: &str) {
    let store = open_store(place);
    // Twenty decisions have the same time.
    let one_o_clock = Timestamp(FIRST_RECORD_MS + 3_600_000);
    let mut entries: Vec<_> = (10..30).map(sample_entry).collect();
    for entry in &mut entries {
        entry.history[0].0 = one_o_clock;
    }
    let batch = RecordBatch::from_entries(&entries);
    store.write(&batch).await.unwrap();
    let (mut after, mut seen) = (None, Vec::new());
    loop {
        let query = DecisionQuery {
            since: one_o_clock,
            after,
            max: 7,
            ..all_decisions_query()
        };
        let page = store.decisions(&query).await.unwrap();
        let Some(StoredDecision { decision, .. }) = page.last() else {
            break;
        };
        after = Some((decision.made_at, decision.id.clone()));
        seen.extend(page.into_iter().map(|stored| stored.decision.id));
    }
    let expected: Vec<_> = entries.into_iter().rev().map(|entry| entry.id).collect();
    assert_eq!(seen, expected);
}

async fn old_records_are_pruned(place: &str) {
    let store = open_store(place);
    let before = store.status().await.unwrap();
    assert_eq!(
        (before.schema, before.since, before.incidents.records),
        (NEWEST_SCHEMA_VERSION, Some(Timestamp(FIRST_RECORD_MS)), 2)
    );
    assert!(before.size_bytes > 0);
    // Removes everything except the twenty decisions at one o'clock.
    let retention = super::uniform_retention(1_000);
    let one_o_clock = Timestamp(FIRST_RECORD_MS + 3_600_000);
    let pruned = store.prune(&retention, one_o_clock).await.unwrap();
    assert_eq!(pruned.decisions, before.decisions.records - 20);
    assert_eq!(pruned.incidents, 2);
    let after = store.status().await.unwrap();
    assert_eq!(after.decisions.records, 20);
    assert_eq!(after.decisions.oldest, Some(one_o_clock));
    assert_eq!((after.incidents.records, after.incidents.oldest), (0, None));
}

pub async fn migrates_up_and_down(place: &str) {
    let migrate = async |version| open_store(place).migrate(version).await;
    assert_eq!(migrate(0).await.unwrap(), NEWEST_SCHEMA_VERSION);
    for version in (0..=NEWEST_SCHEMA_VERSION).chain((0..NEWEST_SCHEMA_VERSION).rev()) {
        migrate(version).await.unwrap();
    }
    assert!(migrate(NEWEST_SCHEMA_VERSION + 1).await.is_err());
    // The next use migrates to the newest version again.
    let store = open_store(place);
    store.write(&decision_batch(0..1)).await.unwrap();
    assert_eq!(stored_decision_numbers(&store).await, [0]);
}
