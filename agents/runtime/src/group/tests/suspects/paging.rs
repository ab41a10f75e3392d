//! What `mesh.page_url` hears from an agent and from the observer.

use super::*;
use picket_core::pages::{Author, PageContext, PageUrlSender, ProblemPage};

fn left_to_person() -> Readings {
    crashing(vec![Suspect {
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
    sender.read(bus).await.unwrap();
    sender.send(bus, &pager, None).await.unwrap();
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
async fn page_that_an_earlier_release_has_sent_is_not_repeated() {
    let key = format!("api-1|{}", api());
    for (mark, expected) in [
        (key.clone(), 0),
        (format!("{key}|9"), 1),
        ("api-0|x".into(), 1),
    ] {
        let recorder = Recorder::default();
        let mut mesh = Mesh::new(&recorder);
        let mut earlier = serde_json::json!(observers_page(Severity::Two));
        earlier.as_object_mut().unwrap().remove("context");
        let (page, sent) = (
            ProblemPage::topic(&api()),
            topics::PAGE_SENT.of_service(&api()),
        );
        mesh.bus
            .put(&page, earlier.to_string().into())
            .await
            .unwrap();
        mesh.bus.put(&sent.name, mark.into()).await.unwrap();
        forward(&mesh.bus, &recorder).await;
        let record = mesh.run_until(200, &left_to_person()).await.unwrap();
        assert!(record.needs_person_since.is_some());
        assert_eq!(severities(&recorder).len(), expected);
    }
}
