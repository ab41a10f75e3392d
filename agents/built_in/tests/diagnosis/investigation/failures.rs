//! What happens while a model fails or its money is spent, and afterwards.

use super::*;
use picket_core::blind_spot::{MODEL_BUDGET, MODEL_FAILS};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The longest wait between two tries.
const WAIT_S: u64 = 180;

fn failure(why: UnusableReason) -> Option<ModelReply> {
    Some(ModelReply::new(Err(why), None))
}

fn rejection() -> Option<ModelReply> {
    let why = "status 401".to_owned();
    failure(UnusableReason::Rejected { why })
}

/// Returns a model that gives this reply until the switch is set.
fn broken_model(reply: Option<ModelReply>) -> (ScriptedModel, Arc<AtomicBool>) {
    let works = Arc::new(AtomicBool::new(false));
    let switch = works.clone();
    let model = ScriptedModel::new(move |_| {
        if works.load(Relaxed) {
            conclusion(json!({}))
        } else {
            reply.clone()
        }
    });
    (model, switch)
}

fn incident(id: &str, severity: Severity) -> IncidentRecord {
    let mut record = paging(&unclear_scene());
    record.incident.id = id.into();
    record.incident.severity = severity;
    record
}

impl Desk {
    fn spots(&self) -> Vec<String> {
        let spots = self.investigations.blind_spots().into_iter();
        spots.map(|spot| spot.kind).collect()
    }

    async fn has_conclusion(&mut self, record: &IncidentRecord) -> bool {
        let found = self.follow(record).await.unwrap();
        assert_eq!(found.earlier, [], "a retry takes the failed run's place");
        found.investigation.conclusion.is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_a_blind_spot_and_open_pages_get_their_conclusions_after_it() {
    let why = "status 503".to_owned();
    for reply in [
        rejection(),
        failure(UnusableReason::RateLimited),
        failure(UnusableReason::Unavailable { why }),
        failure(UnusableReason::TimedOut),
        None,
    ] {
        let (model, works) = broken_model(reply.clone());
        let mut desk = desk_with(&[&model]);
        let records = ["a", "b", "c", "d"].map(|id| incident(id, Severity::Two));
        for record in &records {
            desk.publish(record).await;
        }
        desk.run_for(1800).await;
        assert_eq!(desk.spots(), [MODEL_FAILS], "{reply:?}");
        // One try at a time, about every 90 s at the most.
        let tries = model.calls() - records.len();
        assert!((5..=24).contains(&tries), "{tries} after {reply:?}");

        works.store(true, Relaxed);
        desk.run_for(2 * WAIT_S).await;
        assert_eq!(desk.spots(), [""; 0], "{reply:?}");
        for record in &records {
            assert!(desk.has_conclusion(record).await, "{reply:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_ended_incident_is_not_tried_again_but_a_probe_ends_the_blind_spot() {
    let (model, works) = broken_model(rejection());
    let mut desk = desk_with(&[&model]);
    let mut record = incident("a", Severity::One);
    desk.follow(&record).await;
    record.incident.status = IncidentStatus::Resolved;
    desk.follow(&record).await;
    desk.run_for(900).await;
    let spot = desk.investigations.blind_spots().remove(0);
    assert!(spot.what.contains("scripted") && spot.what.contains("status 401"));

    works.store(true, Relaxed);
    desk.run_for(WAIT_S + 2).await;
    assert_eq!(desk.spots(), [""; 0]);
    assert!(!desk.has_conclusion(&record).await);
    let calls = model.calls();
    desk.run_for(900).await;
    assert_eq!(model.calls(), calls);
}

#[tokio::test(start_paused = true)]
async fn a_failing_second_model_is_a_blind_spot_but_repeats_no_investigation() {
    let first = ScriptedModel::new(|_| conclusion(json!({})));
    let (mut second, works) = broken_model(rejection());
    second.name = "second";
    let mut desk = desk_with(&[&first, &second]);
    desk.follow(&incident("a", Severity::Two)).await;
    assert!(desk.investigations.blind_spots()[0].what.contains("second"));
    works.store(true, Relaxed);
    desk.run_for(WAIT_S).await;
    assert_eq!((desk.spots().len(), first.calls()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_always_rejected_holds_up_no_other_incident() {
    let (model, works) = broken_model(rejection());
    let picky = ScriptedModel::new(move |request| match request.account.as_str() {
        "too-long" => rejection(),
        _ => (model.script)(request),
    });
    let mut desk = desk_with(&[&picky]);
    let other = incident("other", Severity::Three);
    desk.follow(&incident("too-long", Severity::One)).await;
    desk.follow(&other).await;
    desk.run_for(900).await;
    works.store(true, Relaxed);
    desk.run_for(3 * WAIT_S).await;
    assert!(desk.has_conclusion(&other).await);
}

#[tokio::test(start_paused = true)]
async fn bad_answers_are_paid_three_times_and_a_refusal_once() {
    for (why, runs, spots) in [
        (UnusableReason::Truncated, 3, 1),
        (UnusableReason::Refused { category: None }, 1, 0),
        (UnusableReason::IncidentSpent, 1, 0),
    ] {
        let (model, _) = broken_model(failure(why.clone()));
        let mut desk = desk_with(&[&model]);
        desk.follow(&incident("a", Severity::One)).await;
        desk.run_for(500).await;
        assert_eq!((model.calls(), desk.spots().len()), (runs, spots), "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_spent_cap_is_a_blind_spot_until_the_waiting_incidents_have_run() {
    let least = Arc::new(Mutex::new(Severity::Two));
    let paid = least.clone();
    let mut model = ScriptedModel::new(move |request| {
        if request.severity >= Some(*paid.lock().unwrap()) {
            conclusion(json!({}))
        } else {
            failure(UnusableReason::HourSpent)
        }
    });
    model.least_paid = least.clone();
    let mut desk = desk_with(&[&model]);
    let [mild, mut worsening] = ["a", "b"].map(|id| incident(id, Severity::Three));
    assert!(!desk.has_conclusion(&mild).await && !desk.has_conclusion(&worsening).await);
    worsening.incident.severity = Severity::Two;
    assert!(desk.has_conclusion(&worsening).await);
    desk.run_for(1800).await;
    assert_eq!(
        (desk.spots(), model.calls()),
        (vec![MODEL_BUDGET.to_owned()], 3)
    );

    *least.lock().unwrap() = Severity::Four;
    desk.run_for(20).await;
    assert!(desk.has_conclusion(&mild).await);
    assert_eq!(desk.spots(), [""; 0]);
}
