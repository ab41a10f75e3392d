//! When an incident is investigated, and what becomes of the answer.

use super::*;
use futures::future::BoxFuture;
use picket_core::pages::Quiet;
use picket_core::ports::{PortResult, TopicValue};
use picket_core::words::ConclusionWords;
use picket_store::{StoreRequest, StoreResponse};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

fn offering(remediation: Remediation) -> (IncidentRecord, Action) {
    let service = service_id("cart");
    let action = Action {
        service,
        remediation,
    };
    let mut record = paging(&unclear_scene());
    record.diagnosis.as_mut().unwrap().verdict = Verdict::Offer {
        cause: picket_core::mitigation::MITIGATION,
        action: action.clone(),
        reasons: Vec::new(),
    };
    (record, action)
}

#[tokio::test(start_paused = true)]
async fn a_page_starts_it_and_news_start_it_again_twice() {
    let model = ScriptedModel::new(|_| conclusion(json!({ "offer": "useless" })));
    let mut desk = desk_with(&[&model]);
    let (mut record, restart) = offering(Remediation::RolloutRestart);
    record.quiet = Some(Quiet::Harmless);
    assert_eq!(desk.follow(&record).await, None);

    record.quiet = None;
    let found = desk.follow(&record).await.unwrap().investigation;
    assert!(found.warns_against(&restart) && model.has_read(&restart.sentence()));
    assert_eq!(found.conclusion.unwrap().workload, Some(service_id("cart")));
    desk.follow(&record).await;
    assert_eq!(model.calls(), 1);

    record.diagnosis.as_mut().unwrap().details.failed_repairs = vec![restart.kind()];
    desk.follow(&record).await;
    assert!(model.has_read("Tried without effect"));
    for (to_revision, is_judged) in [(3, true), (2, false)] {
        let (record, rollback) = offering(Remediation::Rollback { to_revision });
        let found = desk.follow(&record).await.unwrap();
        assert_eq!(found.shown().warns_against(&rollback), is_judged);
        assert_eq!((found.runs().count(), model.calls()), (3, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn the_same_repair_for_another_workload_of_the_change_is_no_news() {
    let model = ScriptedModel::new(|_| conclusion(json!({ "offer": "useless" })));
    let mut desk = desk_with(&[&model]);
    let (first, _) = offering(Remediation::Rollback { to_revision: 3 });
    desk.follow(&first).await;
    for (remediation, calls) in [
        (Remediation::Rollback { to_revision: 7 }, 1),
        (Remediation::RolloutRestart, 2),
    ] {
        let (mut record, _) = offering(remediation);
        record.incident.service = service_id("orders");
        if let Verdict::Offer { action, .. } = &mut record.diagnosis.as_mut().unwrap().verdict {
            action.service = service_id("orders");
        }
        record.add_part(&first, None);
        desk.follow(&record).await;
        assert_eq!(model.calls(), calls);
    }
}

#[tokio::test(start_paused = true)]
async fn no_cause_or_an_invented_quotation_leaves_the_offer_alone() {
    let invented = json!([{ "step": 1, "text": "the disk is on fire" }]);
    for (fields, note) in [
        (json!({ "found": false }), "wrote this"),
        (json!({ "quotations": [] }), "cites no evidence"),
        (json!({ "quotations": invented }), "cites no evidence"),
    ] {
        let model = ScriptedModel::new(move |_| {
            let mut fields = fields.clone();
            fields["offer"] = "harms".into();
            conclusion(fields)
        });
        let (record, offer) = offering(Remediation::RolloutRestart);
        let found = desk_with(&[&model]).follow(&record).await.unwrap();
        let words = ConclusionWords::of(found.shown(), Some(&offer));
        assert!(
            words.warning.is_none() && words.note.contains(note),
            "{words:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_gravest_goes_first_and_the_others_say_that_they_wait() {
    let mut desk = desk_with(&[&ScriptedModel::new(|_| None)]);
    let [mut mild, mut grave] = [(); 2].map(|()| paging(&unclear_scene()));
    (mild.incident.id, mild.incident.severity) = ("inc-0".into(), Severity::Three);
    grave.incident.severity = Severity::One;
    for number in 1..=4 {
        grave.incident.id = format!("inc-{number}").into();
        desk.publish(&grave).await;
    }
    let end = |found: Option<PublishedInvestigation>| found.unwrap().investigation.end;
    assert_eq!(end(desk.follow(&mild).await), InvestigationEnd::Queued);
    tokio::time::sleep(std::time::Duration::from_secs(600)).await;
    assert_eq!(end(desk.follow(&grave).await), InvestigationEnd::OutOfTime);
    assert_eq!(end(desk.follow(&mild).await), InvestigationEnd::Running);
}

#[tokio::test(start_paused = true)]
async fn a_second_model_works_blind_and_its_dissent_is_shown() {
    let first = ScriptedModel::new(|_| conclusion(json!({ "cause": "Mine." })));
    let second = ScriptedModel {
        name: "second",
        ..ScriptedModel::new(|_| conclusion(json!({ "offer": "harms" })))
    };
    let (record, offer) = offering(Remediation::RolloutRestart);
    let found = desk_with(&[&first, &second]).follow(&record).await.unwrap();
    let words = ConclusionWords::of(found.shown(), Some(&offer)).text();
    assert!(
        words.starts_with("second says that it will do harm"),
        "{words}"
    );
    assert!(words.contains("Cause: Mine.") && words.contains("Cause, says second"));
    assert!(!second.has_read("Mine.") && found.shown().tokens == 200);
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_the_model_reads_limits_the_readers_but_the_owner_gets_a_conclusion() {
    let ledger = ServiceId::new("east", "bank", "ledger");
    for to in ["callers", "dependencies"] {
        let mut sources = sources_of(&unclear_scene());
        sources.add_call(&service_id("cart"), &ledger);
        sources.add_log(&ledger, "sold a goldbar");
        let model = ScriptedModel::new(move |request| match request.exchanges.len() {
            0 => call_tools([
                ("widen", json!({ "to": to })),
                ("log_patterns", json!({ "service": "ledger" })),
            ]),
            _ => conclusion(json!({})),
        });
        let mut desk = Desk::new(Arc::new(sources), &[&model]);
        let found = desk.follow(&paging(&unclear_scene())).await.unwrap();
        let has_read = to == "dependencies";
        let second = model.requests.lock().unwrap().remove(1);
        assert_eq!(all_shown_in(&second).contains("goldbar"), has_read);
        assert!(
            !model.has_read("goldbar"),
            "the run for the owner has read it"
        );
        assert_eq!(found.services.contains(&ledger), has_read);
        let of_owner = found.readable(|read| !read.contains(&ledger)).unwrap();
        assert!(of_owner.shown().conclusion.is_some());
        assert!(!json!(of_owner).to_string().contains("goldbar"));
    }
}

/// Each hour has its own sources.
struct Hours(Vec<MemorySources>, AtomicI64);

impl Hours {
    fn current(&self) -> &MemorySources {
        &self.0[self.1.load(Relaxed) as usize]
    }
}

impl Sources for Hours {
    fn now(&self) -> Timestamp {
        self.current().now()
    }

    fn latest<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, PortResult<Vec<TopicValue>>> {
        self.current().latest(prefix)
    }

    fn ask_store(&self, request: StoreRequest) -> BoxFuture<'_, PortResult<StoreResponse>> {
        self.current().ask_store(request)
    }
}

#[tokio::test(start_paused = true)]
async fn a_conclusion_is_reused_only_if_its_quotation_is_found_again() {
    let hours = (0..).zip(["the heap is full", "the heap is full", "the disk is full"]);
    let hours = hours.map(|(hour, line)| {
        let mut sources = MemorySources::new(timestamp_at_second(200 + hour * 3600));
        sources.add_log(&service_id("cart"), line);
        sources
    });
    let sources = Arc::new(Hours(hours.collect(), AtomicI64::new(0)));
    let model = ScriptedModel::new(|request| match request.exchanges.len() {
        0 => call_tools([("log_patterns", json!({ "service": "cart", "since": "10m" }))]),
        _ => conclusion(json!({ "quotations": [{ "step": 0, "text": "the heap is full" }] })),
    });
    let mut desk = Desk::new(sources.clone(), &[&model]);
    for (hour, is_reused) in (0..).zip([false, true, false]) {
        sources.1.store(hour, Relaxed);
        let (mut record, calls) = (paging(&unclear_scene()), model.calls());
        record.incident.id = format!("inc-{hour}").into();
        let found = desk.follow(&record).await.unwrap().investigation;
        assert_eq!(
            (found.is_reused, model.calls() == calls),
            (is_reused, is_reused)
        );
    }
}
