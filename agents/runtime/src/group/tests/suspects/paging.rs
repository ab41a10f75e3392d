//! What `mesh.page_url` hears from an agent and from the observer.

use super::*;
use crate::test_mesh::Pager;
use picket_core::pages::{Author, PageContext, PageUrlSender, ProblemPage, Quiet};
use picket_core::steering::Steering;

fn left_to_person() -> Readings {
    half_crashing(vec![network_policy_edit()])
}

fn observers_page(severity: Severity) -> ProblemPage {
    ProblemPage {
        workload: api(),
        incident: "api-1".into(),
        severity,
        summary: "No pod runs".into(),
        next_step: "look".into(),
        since: CHANGED_AT,
        over_at: None,
        sent_by_agent: false,
        has_recovered: false,
        is_about_action: false,
        context: PageContext::default(),
    }
}

/// Runs the observer's sender as a new process.
async fn forward(bus: &InMemoryBus, pager: &Pager) {
    let mut sender = PageUrlSender::new("east".into(), Author::Observer);
    sender.send_all(bus, pager, None).await.unwrap();
}

fn severities(pager: &Pager) -> Vec<String> {
    let pages = pager.texts();
    pages.iter().map(|text| text[..5].to_owned()).collect()
}

#[tokio::test]
async fn incident_that_worsens_pages_again_but_not_after_a_restart() {
    let mut mesh = Mesh::sre(&asking());
    mesh.run_until(200, &left_to_person()).await;
    assert_eq!(severities(&mesh.pager), ["Sev-3"]);
    mesh.facts.tier = 1;
    let record = mesh.run_until(260, &left_to_person()).await.unwrap();
    let worst = record.incident.severity.to_string();
    assert_eq!(severities(&mesh.pager), ["Sev-3", &worst]);
    assert!(record.worsened_at.is_some());
    mesh.agents.start_over("second".into(), 1);
    mesh.run_until(500, &left_to_person()).await;
    assert_eq!(severities(&mesh.pager).len(), 2);
}

#[tokio::test]
async fn crash_whose_page_was_not_needed_pages_only_when_the_workload_is_down() {
    let mut readings = left_to_person();
    let paged = Mesh::sre(&asking()).run_until(200, &readings).await;
    let mut mesh = Mesh::sre(&asking());
    mesh.tune_out(&paged.unwrap(), CHANGED_AT);
    let held = mesh.run_until(200, &readings).await.unwrap();
    assert!(matches!(held.quiet, Some(Quiet::Tuned { .. })), "{held:?}");
    assert_eq!(severities(&mesh.pager).len(), 0);
    readings.pods.as_mut().unwrap().current.ready = 0;
    let failure = readings.failure.as_mut().unwrap();
    failure.problem.as_mut().unwrap().impact = Impact::Down;
    mesh.run_until(280, &readings).await;
    assert_eq!(severities(&mesh.pager), ["Sev-2"]);
}

#[tokio::test]
async fn agent_and_observer_page_once_and_the_observer_raises_alone() {
    let mut mesh = Mesh::sre(&asking());
    let record = mesh.run_until(200, &left_to_person()).await.unwrap();
    for (severity, expected) in [(Severity::Three, 1), (Severity::One, 2), (Severity::One, 2)] {
        let page = ProblemPage {
            incident: record.incident.id.clone(),
            sent_by_agent: true,
            ..observers_page(severity)
        };
        page.publish(&mesh.bus).await.unwrap();
        forward(&mesh.bus, &mesh.pager).await;
        assert_eq!(severities(&mesh.pager).len(), expected);
    }
}

#[tokio::test]
async fn the_agent_pages_with_the_observers_severity_and_so_only_once() {
    let mut mesh = Mesh::sre(&asking());
    let readings = Readings {
        api_severity: Some(Severity::Two),
        api_down_since: Some(CHANGED_AT),
        ..left_to_person()
    };
    let record = mesh.run_until(200, &readings).await.unwrap();
    let page = ProblemPage {
        incident: record.incident.id,
        ..observers_page(Severity::Two)
    };
    page.publish(&mesh.bus).await.unwrap();
    forward(&mesh.bus, &mesh.pager).await;
    let pages = mesh.pages();
    assert!(
        pages.len() == 1 && pages[0].starts_with("Sev-2 Down"),
        "{pages:?}"
    );
}

#[tokio::test]
async fn pages_without_the_coordinator_and_proposes_when_it_returns() {
    let coordinator = &asking();
    let mut mesh = Mesh::sre(coordinator);
    let broken = crashing(vec![edit_of("Service", &["spec", "ports"], true)]);
    coordinator.lock().is_down = true;
    mesh.run_until(200, &broken).await;
    let pages = mesh.pages();
    assert_eq!(pages.len(), 1);
    assert!(
        pages[0].contains("coordinator does not answer"),
        "{pages:?}"
    );
    assert_eq!(mesh.agents.blind_spots()[0].kind, "no_coordinator");
    mesh.agents.start_over("second".into(), 1);
    mesh.run_until(400, &broken).await;
    assert!(coordinator.commands().is_empty());

    coordinator.lock().is_down = false;
    mesh.run_until(430, &broken).await;
    assert_eq!(coordinator.proposals().len(), 1);
    assert_eq!(severities(&mesh.pager).len(), 1);
    assert_eq!(mesh.agents.blind_spots(), []);
}

async fn publish_page(bus: &InMemoryBus, name: &str, severity: Severity) {
    let page = ProblemPage {
        workload: shop(name),
        incident: name.into(),
        ..observers_page(severity)
    };
    page.publish(bus).await.unwrap();
}

#[tokio::test]
async fn grave_page_overtakes_a_backlog_and_a_lost_bus_repeats_none() {
    let (pager, bus) = (Pager::default(), InMemoryBus::default());
    let mut sender = PageUrlSender::new("east".into(), Author::Observer);
    for name in ["a", "b", "c"] {
        publish_page(&bus, name, Severity::Three).await;
    }
    sender.read(&bus).await.unwrap();
    assert!(sender.send_next(&bus, &pager, None).await.unwrap());
    publish_page(&bus, "d", Severity::One).await;
    sender.send_all(&bus, &pager, None).await.unwrap();
    assert_eq!(severities(&pager), ["Sev-3", "Sev-1", "Sev-3", "Sev-3"]);

    let emptied = InMemoryBus::default();
    sender.read(&emptied).await.unwrap();
    publish_page(&emptied, "a", Severity::Three).await;
    forward(&emptied, &pager).await;
    assert_eq!(severities(&pager).len(), 4);
}

#[tokio::test]
async fn senders_that_know_different_mutes_repeat_a_page_only_once() {
    let (pager, bus) = (Pager::default(), InMemoryBus::default());
    let mut steering = Steering::default();
    steering.mutes.push(mute_of_everything(at(60)));
    publish_page(&bus, "a", Severity::Three).await;
    let mut senders = [None, Some((&steering, CHANGED_AT))]
        .map(|mutes| (PageUrlSender::new("east".into(), Author::Observer), mutes));
    for _ in 0..5 {
        for (sender, mutes) in &mut senders {
            sender.send_all(&bus, &pager, *mutes).await.unwrap();
        }
    }
    assert_eq!(severities(&pager).len(), 2);
}
