//! The conformance tests for the report.

use super::findings::sample_finding;
use super::owner::ledger_with;
use super::records::{FIRST_RECORD_MS, cart_service, decision_batch, sample_incident, viewer_of};
use super::{DAY_MS, new_store_service, open_store, uniform_retention};
use crate::sql::Statement;
use crate::{
    LedgerAndBusReader, RecordBatch, Report, ReportQuery, SqlBackend as _, Store, StoreRequest,
    StoreResponse, StoreService,
};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::access::{Activity, Target};
use picket_core::config::Span;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::pages::{PageDelivery, SentPage};
use picket_core::saving::SavingProgress;
use picket_core::steering::PAGE_NOT_NEEDED;
use picket_core::time::Timestamp;
use picket_core::topics;

/// The first minute is 08:00 UTC.
fn minute(n: i64) -> Timestamp {
    Timestamp(FIRST_RECORD_MS + n * 60_000)
}

fn vault() -> ServiceId {
    ServiceId::new("east", "bank", "vault")
}

fn incident(n: i64, service: ServiceId, minutes: i64) -> IncidentRecord {
    let mut record = sample_incident(n);
    let incident = &mut record.incident;
    incident.service = service;
    [incident.onset, incident.opened_at, incident.updated_at] = [n, n, n + minutes].map(minute);
    record.has_recovered = true;
    // It blames cart, whose team would own every incident.
    record.diagnosis = None;
    record
}

pub fn delivery(n: i64, receiver: &str, place: ServiceId, incident: &str) -> PageDelivery {
    PageDelivery {
        sender: "first".to_owned(),
        at: minute(n),
        previous_at: None,
        page: SentPage {
            receiver: receiver.to_owned(),
            channel: "webhook".to_owned(),
            place,
            incident: Some(incident.into()),
            ..SentPage::default()
        },
    }
}

fn command(n: i64, kind: &str, incident: &str, service: &ServiceId) -> Activity {
    Activity {
        number: n.unsigned_abs(),
        at: minute(n),
        by: "user:kim".to_owned(),
        kind: kind.to_owned(),
        subject: incident.to_owned(),
        target: Target::service(service).of_agent(AgentKind::Sre),
        comment: String::new(),
        result: "done".to_owned(),
    }
}

fn query_of(namespaces: &[&str]) -> ReportQuery {
    ReportQuery::new(viewer_of(&[], namespaces), Span::from_ms(DAY_MS))
}

pub async fn ask(owner: &StoreService<impl Store>, query: ReportQuery) -> Report {
    let query = Box::new(query);
    match owner.answer(&StoreRequest::Report { query }).await {
        StoreResponse::Report { report } => *report,
        other => panic!("{other:?}"),
    }
}

/// Returns the figures that are neither zero nor unknown, with one line for each row.
fn describe(report: &Report) -> Vec<String> {
    let mut figures = report.figures.clone();
    figures.retain(|figure| figure.value.is_some_and(|value| value > 0.0));
    let rows = figures.chunk_by(|a, b| a.section == b.section && a.of == b.of);
    Vec::from_iter(rows.map(|row| {
        let values = row
            .iter()
            .map(|it| format!(" {}={}", it.name, it.value.unwrap()));
        format!(
            "{}:{}{}",
            row[0].section,
            row[0].of,
            String::from_iter(values)
        )
    }))
}

fn records_of_two_teams() -> RecordBatch {
    let (cart, mut batch) = (cart_service(), decision_batch(0..6));
    let why = String::new;
    for (n, decision) in batch.decisions.iter_mut().enumerate().skip(1) {
        decision.state = EntryState::Settled;
        decision.outcome = Some(Outcome::Recovered { why: why() });
        decision.proposal.monthly_saving_usd = (n == 3).then_some(9.0);
        decision.undoes = (n == 4).then(|| "act-0001-00000001".into());
        decision.proposal.action.service = if n == 5 { vault() } else { cart.clone() };
    }
    batch.decisions[2].state = EntryState::RolledBack;
    batch.decisions[2].outcome = Some(Outcome::Regressed { why: why() });

    batch.incidents = vec![
        incident(10, cart.clone(), 1),
        incident(11, cart.clone(), 4),
        incident(20, cart.clone(), 10),
        incident(30, vault(), 60),
        incident(40, cart.clone(), 1),
    ];
    batch.incidents[0].incident.merged_into = Some("inc-11".into());
    batch.incidents[0].has_recovered = false;
    batch.incidents[4].incident.id = "ep-40".into();
    batch.activity = vec![
        command(13, "acknowledge", "inc-11", &cart),
        command(14, "acknowledge", "inc-11", &cart),
        // Another team cannot acknowledge it by naming its own namespace.
        command(22, "acknowledge", "inc-20", &vault()),
        command(23, PAGE_NOT_NEEDED, "inc-20", &cart),
        command(24, PAGE_NOT_NEEDED, "inc-20", &cart),
        command(31, PAGE_NOT_NEEDED, "inc-30", &vault()),
        command(32, PAGE_NOT_NEEDED, "inc-11", &cart),
    ];
    batch.activity[6].result = "refused".to_owned();

    batch.findings = Vec::from_iter((0..4).map(sample_finding));
    let [_, applied, risk, foreign] = &mut batch.findings[..] else {
        unreachable!()
    };
    applied.first_seen = minute(-1);
    applied.gone_at = Some(minute(0));
    applied.progress = Some(Box::new(SavingProgress {
        applied_at: Some(minute(0)),
        currency: "EUR".to_owned(),
        applied: 7.0,
        ..SavingProgress::default()
    }));
    risk.finding.monthly_saving_usd = None;
    risk.gone_at = Some(minute(0));
    foreign.finding.subject = "bank/Deployment/vault".to_owned();
    batch
}

async fn bus_with_deliveries() -> InMemoryBus {
    let mut all = [
        delivery(10, "shop", cart_service(), "inc-10"),
        delivery(20, "shop", cart_service(), "inc-20"),
        delivery(30, "bank", vault(), "inc-30"),
        // The other team's incident harms this one at 21:30 UTC.
        delivery(810, "shop", cart_service(), "inc-30"),
        delivery(21, "shop", cart_service(), "inc-20"),
        delivery(20, "", cart_service(), ""),
        delivery(20, "", cart_service(), ""),
    ];
    all[1].previous_at = Some(minute(10));
    all[4].page.is_approval_request = true;
    for (delivery, sender) in all[5..].iter_mut().zip(["second", "third"]) {
        sender.clone_into(&mut delivery.sender);
        delivery.page = SentPage::at_page_url("one key".to_owned(), cart_service());
    }
    let bus = InMemoryBus::default();
    for (n, delivery) in all.iter().enumerate() {
        topics::DELIVERY.at(n).put(&bus, delivery).await.unwrap();
    }
    bus
}

pub async fn run_report_suite(place: &str) {
    let folder = tempfile::tempdir().unwrap();
    // The summaries of incidents must come back after an upgrade from the schema without them.
    open_store(place)
        .write(&records_of_two_teams())
        .await
        .unwrap();
    open_store(place).migrate(9).await.unwrap();
    let owner = new_store_service(open_store(place), &folder.path().join("journal"));
    let early = ask(&owner, query_of(&[])).await;
    assert_eq!((early.pages, early.incidents), (0, 3));
    assert_eq!(early.gaps.len(), 1);
    assert!(
        early
            .to_markdown()
            .contains("**Incomplete:** The store is behind")
    );

    let (ledger, bus) = (ledger_with(Vec::new()), bus_with_deliveries().await);
    for _ in 0..2 {
        let mut restarted = LedgerAndBusReader::default();
        restarted.step(&ledger, &bus, &owner).await.unwrap();
    }
    counts_what_a_team_sees(&owner).await;
    each_figure_lists_its_records(&owner).await;
    says_what_is_missing(&owner, place).await;
    names_stay_text(&owner).await;

    let store = open_store(place);
    store
        .prune(&uniform_retention(1), minute(2_000))
        .await
        .unwrap();
    let pruned = ask(&owner, query_of(&[])).await;
    assert_eq!((pruned.pages, pruned.incidents), (0, 0));
}

async fn counts_what_a_team_sees(owner: &StoreService<impl Store>) {
    let query = ReportQuery {
        time_zone: "Europe/Berlin".to_owned(),
        ..query_of(&["shop"])
    };
    let report = ask(owner, query).await;
    let expected = [
        "pages: pages=4 pages_at_night=1 approval_requests=1 not_needed=1",
        "receivers:default/page_url pages=1",
        "receivers:shop/webhook pages=3 pages_at_night=1 approval_requests=1",
        "workloads:east/shop/cart pages=4 pages_at_night=1 incidents=2 not_needed=1",
        "incidents: incidents=2 acknowledged=1 not_acknowledged=1 acknowledge_p50_s=180 \
         acknowledge_max_s=180 recovered=2 recover_p50_s=420 recover_max_s=600",
        "repairs: repairs=2 recovered=1 regressed=1 undone=2",
        "risks: new=1 gone=1",
        "savings: new=1 gone=1",
        "savings:USD found_monthly=1.5",
        "savings:EUR applied_monthly=7",
    ];
    assert_eq!(describe(&report), expected);
    assert_eq!((report.pages, report.incidents, report.repairs), (4, 2, 2));
    assert!(report.gaps.is_empty(), "{:?}", report.gaps);

    let mut query = query_of(&[]);
    let all = ask(owner, query.clone()).await;
    assert_eq!(
        describe(&all)[0],
        "pages: pages=5 approval_requests=1 not_needed=2"
    );
    query.namespaces.insert("bank".to_owned());
    assert_eq!(ask(owner, query.clone()).await.pages, 1);
    query.access = viewer_of(&[], &["shop"]);
    let foreign = ask(owner, query).await;
    assert!(describe(&foreign).is_empty());
    assert_eq!(
        foreign.gaps,
        ["Your role does not cover the namespace bank."]
    );
}

async fn each_figure_lists_its_records(owner: &StoreService<impl Store>) {
    for figure in ask(owner, query_of(&["shop"])).await.figures {
        let (_, id) = figure.link.split_once("&figure=").unwrap();
        let mut query = query_of(&["shop"]);
        query.figure = id.replace("%2F", "/");
        let records = ask(owner, query).await.records.unwrap();
        let text = format!("{records:?}");
        assert!(!text.contains("vault") && !text.contains("bank"), "{text}");
        let is_count = !figure.name.ends_with("_s") && !figure.name.ends_with("_monthly");
        let count = records.items.len() as f64;
        assert!(
            figure.value == Some(count) || (!is_count && count > 0.0),
            "{figure:?} {text}"
        );
    }
}

async fn says_what_is_missing(owner: &StoreService<impl Store>, place: &str) {
    // They need several statements, and the first follows one that never arrived.
    let many = (100..1_300).map(|n| PageDelivery {
        sender: "storm".to_owned(),
        previous_at: Some(minute(n - 1)),
        ..delivery(n, "bank", vault(), "")
    });
    let after_kill = PageDelivery {
        page: SentPage::default(),
        ..delivery(60, "", vault(), "")
    };
    let batch = RecordBatch::from_deliveries(&Vec::from_iter(many.chain([after_kill])));
    owner.write(batch).await.unwrap();
    let upgrade = format!(
        "UPDATE versions SET at = {} WHERE version = 10",
        minute(5).0
    );
    open_store(place)
        .run(vec![Statement::new(upgrade, [])])
        .await
        .unwrap();
    let query = ReportQuery {
        since: Span::from_ms(7 * DAY_MS),
        figure: "pages/pages/".to_owned(),
        after: 1_200,
        ..query_of(&[])
    };
    let report = ask(owner, query).await;
    let expected = [
        "The store's records begin at 2026-01-05 08:00.",
        "Pages have been recorded only since 2026-01-05 08:05.",
        "The records of some pages were lost, so there may have been more.",
        "A notifier was interrupted before 2026-01-05 09:00, so its last pages may be missing.",
    ];
    assert_eq!(report.gaps, expected);
    assert!(report.to_csv().contains("period,,gap,Pages have been"));
    let last = report.records.unwrap();
    assert_eq!(
        (report.pages, last.items.len(), last.next),
        (1_205, 5, None)
    );
}

async fn names_stay_text(owner: &StoreService<impl Store>) {
    let place = ServiceId::new(
        "\u{200b}=1+1",
        "odd",
        "a\u{202e}|b\n![x](http://www.x)<i>_c_d",
    );
    let batch = RecordBatch::from_deliveries(&[delivery(1, "@all", place, "")]);
    owner.write(batch).await.unwrap();
    let report = ask(owner, query_of(&["odd"]))
        .await
        .linked_to("https://picket.example");
    let (markdown, csv) = (report.to_markdown(), report.to_csv());
    for wanted in [
        r"| =1+1/odd/a\|b !\[x\](http\://www\.x)\<i\>\_c_d | [1][r",
        r"| \@all/webhook |",
        "[r1]: <https://picket.example/report?since=1d&until=1767686400000&zone=UTC&figure=pages%2Fpages%2F>",
    ] {
        assert!(markdown.contains(wanted), "{wanted}\n{markdown}");
    }
    for wanted in [
        "\r\nreceivers,'@all/webhook,pages,1,",
        "\r\nworkloads,\"'=1+1/odd/a|b\n",
    ] {
        assert!(csv.contains(wanted), "{wanted}\n{csv}");
    }
}
