use super::*;
use crate::samples::{self, at};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::alert::{FINGERPRINT_ATTRIBUTE, Level, STATUS_ATTRIBUTE};
use picket_core::alert_signature::sign;
use picket_core::anomaly::{DetectorKind, Symptom};
use picket_core::coordination::{Answer, Command};
use picket_core::ids::EntryId;
use picket_core::log_patterns::LogPattern;
use picket_core::outcome::Receipt;
use picket_core::playbook::ListedPlaybook;
use picket_core::ports::{Bus as _, ClusterReader, PortResult};
use picket_core::revisions::{Revision, TemplateId};
use picket_core::selector::Selector;
use picket_core::signal::{LogRecord, Resource, Signal, SignalBatch, SignalKind};
use picket_core::topics;
use picket_test_kit::ScriptedCoordinator;

const TOKEN: &str = "token";

fn id(name: &str) -> ServiceId {
    ServiceId::new("east", "mail", name)
}

fn three_releases() -> Readings {
    let revisions = [3, 2, 1].map(|number: i64| Revision {
        number,
        template: TemplateId::from_template(&number.to_string()),
        created: Some(at(number - 1000)),
        ready_since: None,
    });
    let mut readings = Readings::default();
    readings.circumstances.history.revisions = revisions.into();
    readings
}

struct Cluster(Vec<ClusterProblem>);

impl ClusterReader for Cluster {
    async fn read(
        &self,
        _: &BTreeMap<EntryId, u32>,
        _: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        let known = |name: &str| (id(name), ServiceFacts::default(), three_releases());
        Ok(["worker", "web", "db"].map(known).into())
    }

    async fn shows(&self, _: &Receipt) -> PortResult<bool> {
        Ok(true)
    }

    async fn problems(&self, _: Timestamp) -> Option<Vec<ClusterProblem>> {
        Some(self.0.clone())
    }
}

type Watcher = Observer<InMemoryBus, ScriptedCoordinator, Cluster>;

/// Each playbook waits for a minute, and selects `worker` and `web`.
fn observer(problems: Vec<ClusterProblem>) -> Watcher {
    let coordinator = ScriptedCoordinator::answering(|_, (.., command)| match command {
        Command::Register => Ok(Answer::Epoch { epoch: 1 }),
        _ => Ok(Answer::Done),
    });
    let alert = |name: &str| Trigger::Alert { name: name.into() };
    let error = Some("pool * exhausted".into());
    let triggers = [
        ("stalled", alert("Stalled")),
        ("slow", alert("Slow")),
        ("harm", Trigger::Harm { error: None }),
        ("pool", Trigger::Harm { error }),
    ];
    let listed = triggers.map(|(name, trigger)| {
        ListedPlaybook::from(Playbook {
            name: name.to_owned(),
            selector: Selector {
                workloads: vec!["w*".into()],
                ..Selector::default()
            },
            trigger,
            for_ms: 60_000,
            action: PlaybookAction::Rollback,
            max_runs: 2,
            per_ms: 86_400_000,
        })
    });
    coordinator.lock().status.playbooks.listed = listed.into();
    let bus = InMemoryBus::default();
    let mut observer = Observer::new(samples::settings(), bus, coordinator, Cluster(problems));
    observer.set_tokens(Some(TOKEN), Some("ingest"));
    observer
}

/// Runs a round, and returns what the coordinator has accepted, as `workload:playbook?Unproven`.
async fn attested(observer: &mut Watcher, second: i64) -> String {
    observer.coordinator.lock().status.now = at(second);
    Box::pin(observer.step(at(second))).await.unwrap();
    let mut found = Vec::new();
    for (service, facts) in &observer.posted.as_ref().unwrap().services {
        for one in &observer.triggers.playbooks.listed {
            if let Some(attested) = facts.triggers.get(&one.digest) {
                let doubt = attested
                    .unproven
                    .map(|what| format!("?{what:?}"))
                    .unwrap_or_default();
                found.push(format!("{}:{}{doubt}", service.name, one.playbook.name));
            }
        }
    }
    found.join(" ")
}

fn signed_alert(workload: &str, status: &str, second: i64) -> LogRecord {
    let attributes = [
        (STATUS_ATTRIBUTE, status),
        (FINGERPRINT_ATTRIBUTE, workload),
        ("alert.label.alertname", "Stalled"),
    ];
    let mut alert = LogRecord {
        resource: Resource {
            service: id(workload),
            ..Resource::default()
        },
        at: at(second),
        severity: Level::Warning.severity_number(),
        body: String::new(),
        attributes: attributes
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    };
    sign(&mut alert, TOKEN);
    alert
}

fn crash_loop() -> Anomaly {
    Anomaly {
        detector: DetectorKind::Direct,
        score: 10.0,
        last_seen: at(60),
        ..samples::anomaly(id("worker"), Symptom::CrashLoop, at(0))
    }
}

async fn send(bus: &InMemoryBus, alert: LogRecord) {
    let key = Digest::of(format!("{alert:?}").as_bytes());
    let batch = SignalBatch {
        cluster: "east".into(),
        namespace: "mail".into(),
        kind: SignalKind::Logs,
        replay: false,
        signals: vec![Signal::Log(alert)],
    };
    bus.publish(&batch, &key).await.unwrap();
}

#[tokio::test]
async fn attests_an_alert_only_for_its_playbook_and_workload_and_only_while_it_is_due() {
    let mut observer = observer(Vec::new());
    for workload in ["worker", "db"] {
        send(&observer.bus, signed_alert(workload, "firing", 0)).await;
    }
    for (second, expected) in [(0, ""), (59, ""), (60, "worker:stalled")] {
        assert_eq!(attested(&mut observer, second).await, expected, "{second}");
    }
    send(&observer.bus, signed_alert("worker", "resolved", 70)).await;
    assert_eq!(attested(&mut observer, 70).await, "");
}

#[tokio::test]
async fn only_a_recent_alert_as_the_gateway_signed_it_is_proof() {
    let edits: [fn(&mut LogRecord); 6] = [
        |alert| alert.attributes.retain(|key, _| key != "alert.signature"),
        |alert| sign(alert, "token of another cluster"),
        |alert| alert.at = at(-1),
        |alert| *alert = signed_alert("worker", "firing", -3_601),
        |alert| {
            *alert = signed_alert("web", "firing", 0);
            alert.resource.service = id("worker");
        },
        |alert| {
            *alert = signed_alert("worker", "resolved", 0);
            alert
                .attributes
                .insert(STATUS_ATTRIBUTE.into(), "firing".into());
        },
    ];
    for (case, edit) in edits.into_iter().enumerate() {
        let mut observer = observer(Vec::new());
        let mut alert = signed_alert("worker", "firing", 0);
        edit(&mut alert);
        send(&observer.bus, alert).await;
        attested(&mut observer, 0).await;
        assert_eq!(
            attested(&mut observer, 60).await,
            "worker:stalled?Alert",
            "{case}"
        );
    }
}

#[tokio::test]
async fn alerts_and_security_events_are_proof_only_under_a_token_of_their_own() {
    for (webhook, ingest, is_proof) in [
        (Some(TOKEN), Some("ingest"), true),
        (Some(TOKEN), Some(TOKEN), false),
        (None, Some(TOKEN), false),
        (None, None, false),
    ] {
        let mut observer = observer(Vec::new());
        observer.set_tokens(webhook, ingest);
        send(&observer.bus, signed_alert("worker", "firing", 0)).await;
        attested(&mut observer, 0).await;
        observer
            .fired_rules
            .record(&["shell", "miner"].map(|rule| Anomaly {
                service: id("db"),
                symptom: Symptom::SecurityFinding,
                object: Some(rule.to_owned()),
                ..crash_loop()
            }));
        let expected = if is_proof {
            "worker:stalled"
        } else {
            "worker:stalled?Alert"
        };
        assert_eq!(attested(&mut observer, 60).await, expected);
        let services = &observer.posted.as_ref().unwrap().services;
        assert_eq!(services[&id("db")].security_rules == 2, is_proof);
        for name in ["worker", "db"] {
            assert_eq!(services[&id(name)].lacks_webhook_token, !is_proof, "{name}");
        }
    }
}

#[tokio::test]
async fn telemetry_is_no_proof_of_harm() {
    let mut observer = observer(Vec::new());
    send(&observer.bus, signed_alert("worker", "firing", 0)).await;
    attested(&mut observer, 0).await;
    observer.tick_at = Some(at(60));
    observer.active = vec![crash_loop()];
    assert_eq!(
        attested(&mut observer, 60).await,
        "worker:stalled worker:harm?Harm"
    );
}

#[tokio::test]
async fn history_on_the_bus_is_no_proof_of_a_revision() {
    let (mut observer, mut readings) = (observer(Vec::new()), three_releases());
    readings.circumstances.history.healthy = vec![TemplateId::from_template("1")];
    let left = topics::PublishedService {
        service: id("worker"),
        facts: Some(ServiceFacts::default()),
        readings,
    };
    let topic = topics::SERVICE.of_service(&left.service);
    topic.put(&observer.bus, &left).await.unwrap();
    send(&observer.bus, signed_alert("worker", "firing", 0)).await;
    attested(&mut observer, 0).await;
    assert_eq!(attested(&mut observer, 60).await, "worker:stalled?Revision");
}

#[tokio::test]
async fn attests_an_error_pattern_only_with_harm_and_a_recent_line_of_that_workload() {
    let mut observer = observer(vec![ClusterProblem {
        symptom: Some(Symptom::CrashLoop),
        ..samples::problem(id("worker"), "CrashLoopBackOff", at(0))
    }]);
    assert_eq!(attested(&mut observer, 0).await, "");
    for (second, workload, text, logged, expected) in [
        (60, "web", "pool main exhausted", 50, "worker:harm"),
        (65, "worker", "disk full", 50, "worker:harm"),
        (70, "worker", "pool main exhausted", -600, "worker:harm"),
        (
            75,
            "worker",
            "Pool main exhausted!",
            50,
            "worker:harm worker:pool",
        ),
    ] {
        let line = LogPattern {
            text: text.into(),
            last_at: at(logged),
            ..LogPattern::default()
        };
        let logs = NewLogPatterns {
            read_at: at(second),
            patterns: vec![line],
            is_partial: false,
        };
        let service = id(workload);
        observer
            .triggers
            .keep_logs(vec![PublishedLogs { service, logs }], at(second));
        assert_eq!(attested(&mut observer, second).await, expected, "{second}");
    }
    observer.reader.0.clear();
    // A round reports before it looks for problems.
    attested(&mut observer, 80).await;
    assert_eq!(attested(&mut observer, 85).await, "");
}

#[tokio::test]
async fn new_observer_reads_the_page_settings_before_it_pages() {
    let setting = serde_json::json!({
        "id": "pages-1", "by": "kim", "why": "", "since": 0,
        "incident": { "id": "api-1", "service": id("worker"), "agent": "sre" },
        "rule": { "signs": [{ "problem": "JobFailed" }], "stake": "fault", "pages": "never" },
    });
    let failing = |name: &str| ClusterProblem {
        impact: Impact::Degraded,
        ..samples::problem(id(name), "JobFailed", at(-600))
    };
    let mut observer = observer(vec![failing("worker"), failing("web")]);
    let settings = vec![serde_json::from_value(setting).unwrap()];
    observer.coordinator.lock().status.steering.page_settings = settings;
    attested(&mut observer, 0).await;
    let pages = topics::PAGE.all().read(&observer.bus).await.unwrap();
    assert_eq!(Vec::from_iter(pages.map(|page| page.workload)), [id("web")]);
}

#[tokio::test]
async fn one_observer_publishes_facts_without_the_coordinator() {
    let (mut first, mut second) = (observer(Vec::new()), observer(Vec::new()));
    (second.bus, second.coordinator) = (first.bus.clone(), first.coordinator.clone());
    first.coordinator.lock().is_down = true;
    for now in (0..20).map(at) {
        Box::pin(first.step(now)).await.unwrap();
        Box::pin(second.step(now.plus_ms(500))).await.unwrap();
    }
    let services = topics::SERVICE.all().read(&first.bus).await.unwrap();
    assert_eq!(services.count(), 3);
    assert_eq!((first.seq, second.seq), (20, 0));
    assert_eq!(first.blind_spots()[0].kind, "no_coordinator");

    for now in (20..35).map(at) {
        Box::pin(second.step(now)).await.unwrap();
    }
    assert!(second.seq > 0, "it must replace the one that has stopped");
    second.coordinator.lock().is_down = false;
    second.coordinator.lock().status.now = at(35);
    Box::pin(second.step(at(35))).await.unwrap();
    assert!(second.posted.is_some() && second.blind_spots().is_empty());
}
