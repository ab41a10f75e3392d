//! What `mesh.page_url` hears from an agent and from the observer.

use super::*;
use picket_core::pages::{Author, PageContext, PageUrlSender, ProblemPage, Quiet, Tuning};
use picket_core::steering::{IncidentRef, Mute, MutedPages, PageSetting, SettingChange, Steering};

fn left_to_person() -> Readings {
    half_crashing(vec![Suspect {
        way_back: WayBack::Command("kubectl delete networkpolicy api".into()),
        ..edit_of("NetworkPolicy", &["spec", "egress"], true)
    }])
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
async fn forward(bus: &InMemoryBus, pager: &Recorder) {
    let mut sender = PageUrlSender::new("east".into(), Author::Observer);
    sender.send_all(bus, &pager, None).await.unwrap();
}

fn severities(recorder: &Recorder) -> Vec<String> {
    let pages = recorder.pages.lock().unwrap();
    Vec::from_iter(pages.iter().map(|text| text[..5].to_owned()))
}

#[tokio::test]
async fn incident_that_worsens_pages_again_but_not_after_a_restart() {
    let recorder = Recorder::default();
    let mut mesh = Mesh::new(&recorder);
    mesh.run_until(200, &left_to_person()).await;
    assert_eq!(severities(&recorder), ["Sev-3"]);
    mesh.facts.tier = 1;
    let record = mesh.run_until(260, &left_to_person()).await.unwrap();
    let worst = record.incident.severity.to_string();
    assert_eq!(severities(&recorder), ["Sev-3", &worst]);
    assert!(record.worsened_at.is_some());
    mesh.agents.start_over("second".into(), 1);
    mesh.run_until(500, &left_to_person()).await;
    assert_eq!(severities(&recorder).len(), 2);
}

#[tokio::test]
async fn crash_whose_page_was_not_needed_pages_only_when_the_workload_is_down() {
    let (first, second) = (Recorder::default(), Recorder::default());
    let paged = Mesh::new(&first)
        .run_until(200, &left_to_person())
        .await
        .unwrap();
    let change = Tuning::propose(&paged, false, &[], &[]).unwrap().change;
    let Some(SettingChange::Save(rule)) = change else {
        panic!("{change:?} for {:?}", paged.trouble);
    };
    let setting = PageSetting::new(
        &IncidentRef::from(&paged.incident),
        &rule,
        "",
        "",
        CHANGED_AT,
    );
    second.coordinator.lock().status.steering.page_settings = vec![setting];

    let (mut mesh, mut readings) = (Mesh::new(&second), left_to_person());
    let held = mesh.run_until(200, &readings).await.unwrap();
    assert!(matches!(held.quiet, Some(Quiet::Tuned { .. })), "{held:?}");
    assert_eq!(severities(&second).len(), 0);
    readings.pods.as_mut().unwrap().current.ready = 0;
    readings
        .failure
        .as_mut()
        .unwrap()
        .problem
        .as_mut()
        .unwrap()
        .impact = Impact::Down;
    mesh.run_until(280, &readings).await;
    assert_eq!(severities(&second), ["Sev-2"]);
}

#[tokio::test]
async fn agent_and_observer_page_once_and_the_observer_raises_alone() {
    let recorder = Recorder::default();
    let mut mesh = Mesh::new(&recorder);
    let record = mesh.run_until(200, &left_to_person()).await.unwrap();
    for (severity, expected) in [(Severity::Three, 1), (Severity::One, 2), (Severity::One, 2)] {
        let page = ProblemPage {
            incident: record.incident.id.clone(),
            sent_by_agent: true,
            ..observers_page(severity)
        };
        page.publish(&mesh.bus).await.unwrap();
        forward(&mesh.bus, &recorder).await;
        assert_eq!(severities(&recorder).len(), expected);
    }
}

#[tokio::test]
async fn pages_without_the_coordinator_and_proposes_when_it_returns() {
    let recorder = Recorder::default();
    let (coordinator, mut mesh) = (&recorder.coordinator, Mesh::new(&recorder));
    let broken = crashing(vec![edit_of("Service", &["spec", "ports"], true)]);
    coordinator.lock().is_down = true;
    mesh.run_until(200, &broken).await;
    let pages = recorder.pages.lock().unwrap().clone();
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
    assert_eq!(severities(&recorder).len(), 1);
    assert_eq!(mesh.agents.blind_spots(), []);
}

async fn publish(bus: &InMemoryBus, name: &str, severity: Severity) {
    let page = ProblemPage {
        workload: ServiceId::new("east", "shop", name),
        incident: name.into(),
        ..observers_page(severity)
    };
    page.publish(bus).await.unwrap();
}

#[tokio::test]
async fn grave_page_overtakes_a_backlog_and_a_lost_bus_repeats_none() {
    let (recorder, bus) = (Recorder::default(), InMemoryBus::default());
    let mut sender = PageUrlSender::new("east".into(), Author::Observer);
    for name in ["a", "b", "c"] {
        publish(&bus, name, Severity::Three).await;
    }
    sender.read(&bus).await.unwrap();
    assert!(sender.send_next(&bus, &&recorder, None).await.unwrap());
    publish(&bus, "d", Severity::One).await;
    sender.send_all(&bus, &&recorder, None).await.unwrap();
    assert_eq!(severities(&recorder), ["Sev-3", "Sev-1", "Sev-3", "Sev-3"]);

    let emptied = InMemoryBus::default();
    sender.read(&emptied).await.unwrap();
    publish(&emptied, "a", Severity::Three).await;
    forward(&emptied, &recorder).await;
    assert_eq!(severities(&recorder).len(), 4);
}

#[tokio::test]
async fn senders_that_know_different_mutes_repeat_a_page_only_once() {
    let (recorder, bus) = (Recorder::default(), InMemoryBus::default());
    let mut steering = Steering::default();
    steering.mutes.push(Mute {
        id: "mute-1".into(),
        pages: MutedPages::Workloads(Default::default()),
        scopes: BTreeSet::from([Default::default()]),
        by: "kim".into(),
        why: "known".into(),
        since: CHANGED_AT,
        until: CHANGED_AT.plus_ms(60_000),
        is_partial: false,
    });
    publish(&bus, "a", Severity::Three).await;
    let mut senders = [None, Some((&steering, CHANGED_AT))]
        .map(|mutes| (PageUrlSender::new("east".into(), Author::Observer), mutes));
    for _ in 0..5 {
        for (sender, mutes) in &mut senders {
            sender.send_all(&bus, &&recorder, *mutes).await.unwrap();
        }
    }
    assert_eq!(severities(&recorder).len(), 2);
}
