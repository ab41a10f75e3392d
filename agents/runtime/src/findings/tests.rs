use super::book::{FINDINGS_MAX, FindingBook};
use crate::causes::CauseProfile;
use crate::samples::diagnosis;
use crate::test_mesh::{Mesh, Reasoning, always, object};
use crate::{AgentProfile, Check, Found, FoundSymptom, UsageCheck, UsageResult};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::Decision;
use picket_core::diagnosis::{Diagnosis, Verdict};
use picket_core::finding::FindingSeverity;
use picket_core::finding_record::FindingState::{Accepted, Gone, Open};
use picket_core::finding_record::{
    CheckCoverage, FindingAcceptance, FindingRecord, FindingState, read_findings,
};
use picket_core::ids::AgentKind;
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::manifest::PriorityClass;
use picket_core::policy::{Policy, SettingSpec};
use picket_core::ports::Bus;
use picket_core::time::Timestamp;
use picket_inventory::{Kind, ProblemSubject};
use serde_json::json;

const CAUSES: &[CauseProfile] = &[CauseProfile::new(Cause::IdleService, "an idle service")];

const IGNORED: SettingSpec = SettingSpec::new("ignored", "At 1, nothing is found.", 0.0, 0.0, 1.0);

/// Finds every Deployment. The one named `web` shows a symptom that another agent usually handles.
const CHECK: Check = Check {
    name: "exists",
    controls: &[],
    kinds: &[Kind::Deployment],
    run: |inputs| {
        let found = inputs.objects.of_kind(Kind::Deployment).map(|object| {
            let found = Found::new(object.subject(), FindingSeverity::Low, "it exists".into());
            match object.name.as_str() {
                "web" => {
                    found.with_symptom(object.subject(), FoundSymptom::new(Symptom::CpuHigh, 1.0))
                }
                name if name.starts_with("path") => Found {
                    is_news: name != "path-without-rollout",
                    ..found.with_chain(vec![name.to_owned()])
                },
                _ => found,
            }
        });
        found
            .filter(|_| inputs.setting(&IGNORED, "shop") < 1.0)
            .collect()
    },
};

/// Reads its result from the days that the workload's certificate has left.
const USAGE_CHECK: UsageCheck = UsageCheck {
    name: "wasteful",
    needs: "a measure",
    run: |usage| match usage
        .readings
        .certificates
        .first()
        .map(|(_, s)| s / 86_400.0)
    {
        _ if usage.setting(&IGNORED) >= 1.0 => UsageResult::Passed,
        Some(..100.0) => UsageResult::Passed,
        Some(..200.0) => {
            let found = Found::new(usage.subject(), FindingSeverity::Low, "it wastes".into());
            let symptom = FoundSymptom::new(Symptom::OverRequested, 1.0);
            UsageResult::Found(Box::new(found.with_symptom(usage.subject(), symptom)))
        }
        _ => UsageResult::Unknown,
    },
};

/// Finds waste in every incident.
fn idle_diagnosis(incident: &Incident) -> Diagnosis {
    let service = incident.service.clone();
    let remediation = Remediation::Scale {
        replicas: 0,
        from: 1,
    };
    let verdict = Verdict::Cause {
        cause: Cause::IdleService,
        service: service.clone(),
        action: Some(Action {
            service,
            remediation,
        }),
    };
    Diagnosis {
        incident: incident.id.clone(),
        confidence: 1.0,
        ..diagnosis(verdict)
    }
}

impl Mesh {
    /// The coordinator records proposals as in Observe.
    fn finops(deployments: &[&str]) -> Self {
        let profile = AgentProfile {
            checks: &[CHECK],
            usage_checks: &[USAGE_CHECK],
            causes: CAUSES,
            ..AgentProfile::new(AgentKind::FinOps, PriorityClass::Repair)
        };
        let reasoning = Reasoning::Scripted(idle_diagnosis);
        let mut mesh = Self::new(vec![profile], &always(Decision::Shadowed), reasoning);
        mesh.set_deployments(deployments);
        mesh
    }

    fn set_deployments(&mut self, names: &[&str]) {
        let deployments = names.iter().copied().map(object).collect();
        self.objects.insert(Kind::Deployment, Some(deployments));
    }

    /// Panics on a page, unless it is the notice about a path.
    async fn run_for_s(&mut self, seconds: i64) {
        for _ in 0..seconds / 5 {
            self.step().await;
        }
        for text in self.pages() {
            assert!(text.contains("/path"), "unexpected page {text}");
        }
    }

    async fn finding(&self, name: &str) -> FindingRecord {
        let records = read_findings(&self.bus, FindingRecord::TOPIC_PREFIX).await;
        let mut records = records.unwrap().into_iter();
        records.find(|r| r.finding.subject.ends_with(name)).unwrap()
    }

    async fn state(&self, name: &str) -> FindingState {
        self.finding(name).await.state(self.now)
    }

    async fn why_unknown(&self, check: &str) -> Option<String> {
        let values = self.bus.latest(CheckCoverage::TOPIC_PREFIX, 0).await;
        let coverage = serde_json::from_slice::<CheckCoverage>(&values.unwrap()[0].value);
        coverage.unwrap().unknown.remove(check)
    }

    async fn episode(&self, name: &str) -> Incident {
        let topic = IncidentRecord::topic(&self.finding(name).await.episode.unwrap());
        let values = self.bus.latest(&topic, 0).await.unwrap();
        let record = serde_json::from_slice::<IncidentRecord>(&values[0].value);
        record.unwrap().incident
    }

    /// Only the acceptances of `ann` pass the agents' check.
    async fn accept_for_s(&self, name: &str, by: &str, seconds: i64) {
        let acceptance = FindingAcceptance {
            until: self.now.plus_ms(seconds * 1000),
            by: by.into(),
            why: "planned".into(),
            at: self.now,
        };
        let prefix = FindingAcceptance::topic_prefix(&"east".into());
        let topic = format!("{prefix}{}", self.finding(name).await.finding.id);
        let value = serde_json::to_vec(&acceptance).unwrap();
        self.bus.put(&topic, value).await.unwrap();
    }

    /// Accepts a finding that has proposed once, and checks that it is silent for just that long.
    async fn assert_acceptance_suspends_proposals(&mut self, name: &str) {
        let episode = self.episode(name).await;
        assert!(episode.is_episode());
        assert_eq!(self.proposals().len(), 1);
        assert_eq!(self.proposals()[0].incident, episode.id);
        self.accept_for_s(name, "ann", 200).await;
        self.run_for_s(5).await;
        assert_eq!(self.episode(name).await.status, IncidentStatus::Resolved);
        self.restart();
        self.run_for_s(190).await;
        assert_eq!(self.state(name).await, Accepted);
        assert_eq!(self.proposals().len(), 1);
        self.run_for_s(30).await;
        assert_eq!(self.finding(name).await.accepted, None);
        assert_eq!(self.proposals().len(), 2);
    }
}

#[tokio::test]
async fn findings_outlast_unknown_results_and_restarts_until_they_are_gone() {
    let mut mesh = Mesh::finops(&["cart", "pay"]);
    mesh.run_for_s(10).await;
    let (cart, pay) = (mesh.finding("cart").await, mesh.finding("pay").await);
    let written = mesh.bus.latest("finding", 0).await.unwrap();
    mesh.run_for_s(1_300).await;
    assert_eq!(mesh.bus.latest("finding", 0).await.unwrap(), written);

    mesh.objects.insert(Kind::Deployment, None);
    mesh.run_for_s(10).await;
    assert_eq!(mesh.why_unknown("exists").await.unwrap(), "forbidden");
    assert_eq!(mesh.state("pay").await, Open);

    mesh.set_deployments(&["cart"]);
    mesh.restart();
    mesh.run_for_s(10).await;
    assert_eq!(mesh.why_unknown("exists").await, None);
    assert_eq!(mesh.state("cart").await, Open);
    assert_eq!(mesh.state("pay").await, Gone);
    assert_eq!(mesh.finding("cart").await.first_seen, cart.first_seen);

    // The bus loses its topics, and the store answers late with what it has.
    mesh.bus = InMemoryBus::default();
    mesh.restart();
    mesh.run_for_s(10).await;
    mesh.agents
        .restore_findings(vec![cart.clone(), pay], mesh.now);
    mesh.run_for_s(10).await;
    assert_eq!(mesh.finding("cart").await.first_seen, cart.first_seen);
    assert_eq!(mesh.state("pay").await, Gone);
}

#[tokio::test]
async fn symptom_of_a_check_proposes_without_telemetry_or_page_unless_accepted() {
    let mut mesh = Mesh::finops(&["web", "cart"]);
    mesh.run_for_s(120).await;
    assert_eq!(mesh.finding("cart").await.episode, None);
    let why = mesh.why_unknown("wasteful").await.unwrap();
    assert_eq!(why, "the cluster sends no current telemetry");
    mesh.assert_acceptance_suspends_proposals("web").await;
}

#[tokio::test]
async fn unchecked_acceptance_neither_accepts_nor_ends_a_stored_one() {
    let mut mesh = Mesh::finops(&["cart", "pay"]);
    mesh.run_for_s(10).await;
    mesh.accept_for_s("cart", "ann", 200).await;
    mesh.run_for_s(5).await;
    // As after an upgrade, the topic now holds a value that fails the check.
    mesh.accept_for_s("cart", "eve", 0).await;
    mesh.accept_for_s("pay", "eve", 200).await;
    mesh.restart();
    mesh.run_for_s(10).await;
    assert_eq!(mesh.state("cart").await, Accepted);
    assert_eq!(mesh.state("pay").await, Open);
}

#[tokio::test]
async fn episode_keeps_its_id_after_a_restart_and_ends_with_its_finding() {
    let mut mesh = Mesh::finops(&["web"]);
    mesh.run_for_s(5).await;
    let id = mesh.episode("web").await.id;
    mesh.restart();
    mesh.run_for_s(5).await;
    mesh.objects.insert(Kind::Deployment, None);
    mesh.run_for_s(60).await;
    let episode = mesh.episode("web").await;
    assert_eq!((episode.id, episode.status), (id, IncidentStatus::Open));
    mesh.set_deployments(&[]);
    mesh.restart();
    mesh.run_for_s(5).await;
    assert_eq!(mesh.episode("web").await.status, IncidentStatus::Resolved);
}

#[tokio::test]
async fn waste_is_a_finding_that_only_a_measurement_ends() {
    let mut mesh = Mesh::finops(&[]);
    mesh.days_left = Some(150.0);
    mesh.run_for_s(60).await;
    mesh.assert_acceptance_suspends_proposals("batch").await;
    mesh.days_left = Some(250.0);
    mesh.run_for_s(60).await;
    assert_eq!(mesh.state("batch").await, Open);
    assert!(mesh.why_unknown("wasteful").await.is_some());
    mesh.days_left = Some(90.0);
    mesh.run_for_s(20).await;
    assert_eq!(mesh.state("batch").await, Gone);
    assert_eq!(mesh.why_unknown("wasteful").await, None);
}

#[tokio::test]
async fn checks_follow_the_settings_of_their_own_agent() {
    let mut mesh = Mesh::finops(&["cart"]);
    mesh.days_left = Some(150.0);
    mesh.run_for_s(300).await;
    for (agent, expected) in [(AgentKind::Sre, Open), (AgentKind::FinOps, Gone)] {
        let own = json!({ "settings": [{ "name": "ignored", "namespace": "shop", "value": 1 }] });
        let policy = Policy::default().with_agent(agent, serde_json::from_value(own).unwrap());
        mesh.agents.apply_policy(&policy);
        mesh.run_for_s(20).await;
        assert_eq!(mesh.state("cart").await, expected);
        assert_eq!(mesh.state("batch").await, expected);
    }
}

#[test]
fn worst_findings_are_kept_and_topics_are_rewritten_daily() {
    let (cluster, agent) = ("east".into(), AgentKind::Sre);
    let mut book = FindingBook::new(&cluster, agent, ["low", "high"].into());
    let findings = |check, severity, count| {
        let finding = |number: usize| {
            let subject = ProblemSubject {
                namespace: String::new(),
                kind: "Node".into(),
                name: number.to_string(),
            };
            let found = Found::new(subject, severity, String::new());
            found.into_finding(Some(&cluster), agent, check, &[])
        };
        (0..count).map(finding).collect()
    };
    let low = findings("low", FindingSeverity::Low, FINDINGS_MAX);
    book.record_result("low", low, |_| true, Timestamp(0));
    let high = findings("high", FindingSeverity::High, 3);
    book.record_result("high", high, |_| true, Timestamp(0));
    let high = book.records().filter(|r| r.finding.check == "high").count();
    assert_eq!((book.records().count(), high), (FINDINGS_MAX, 3));
    assert!(book.blind_spot().is_some());
    book.record_result("low", Vec::new(), |_| true, Timestamp(0));
    assert_eq!(book.blind_spot(), None);

    let mut book = FindingBook::new(&cluster, agent, ["low"].into());
    let low = findings("low", FindingSeverity::Low, 1);
    book.record_result("low", low, |_| true, Timestamp(0));
    let mut writes_at = |hours: i64| {
        book.expire(Timestamp(hours * 3_600_000));
        let values = book.unwritten(usize::MAX);
        for value in &values {
            book.mark_written(value);
        }
        values.len()
    };
    assert_eq!([0, 23, 24].map(&mut writes_at), [2, 0, 2]);

    let id = book.records().next().unwrap().finding.id.clone();
    let applied = picket_core::saving::SavingProgress {
        applied_at: Some(Timestamp(0)),
        ..Default::default()
    };
    book.set_progress([(id, applied)].into(), Timestamp(0));
    book.record_result("low", Vec::new(), |_| true, Timestamp(0));
    let kept_after = |days: i64| {
        book.expire(Timestamp(days * 86_400_000));
        book.records().count()
    };
    assert_eq!([89, 91].map(kept_after), [1, 0], "an applied saving stays");
}

#[tokio::test]
async fn only_a_path_that_is_new_after_a_rollout_notifies_and_only_once() {
    let mut mesh = Mesh::finops(&["path-old"]);
    mesh.run_for_s(15).await;
    let more: &[&str] = &["path-old", "path-new", "path-without-rollout"];
    for deployments in [more, &["path-old"], more] {
        mesh.set_deployments(deployments);
        mesh.run_for_s(15).await;
        mesh.restart();
    }
    mesh.run_for_s(15).await;
    let notices = mesh.pages();
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert!(notices[0].contains("east/shop/Deployment/path-new: it exists (Next"));
}

#[test]
fn full_page_of_the_longest_findings_fits_on_the_bus() {
    let (cluster, agent) = ("east".into(), AgentKind::Sre);
    let mut book = FindingBook::new(&cluster, agent, ["long"].into());
    let text = "x".repeat(1_000);
    let on_first_page = |number: usize| {
        let subject = ProblemSubject {
            namespace: "n".repeat(63),
            kind: "Deployment".into(),
            name: "n".repeat(253),
        };
        let found = Found::new(subject, FindingSeverity::Low, text.clone());
        let mut finding = found.into_finding(Some(&cluster), agent, "long", &[]);
        finding.id = format!("f-00{number}");
        (finding.fix, finding.patch) = (Some(text.clone()), Some(text.clone()));
        for list in [
            &mut finding.evidence,
            &mut finding.paths,
            &mut finding.chain,
        ] {
            *list = vec![text.clone(); 8];
        }
        finding
    };
    // There are 128 pages. This allows for findings that are gone, and for an uneven spread.
    let count = FINDINGS_MAX / 64;
    let findings = (0..count).map(on_first_page).collect();
    book.record_result("long", findings, |_| true, Timestamp(0));
    let page = book.unwritten(1).remove(0).value;
    assert!(page.len() < 1 << 20, "{} bytes", page.len());
    let read: Vec<FindingRecord> = serde_json::from_slice(&page).unwrap();
    assert_eq!(read.len(), count);
}

#[test]
fn lists_reach_the_bus_whole_or_say_how_much_is_missing() {
    let published = |count: usize| {
        let (cluster, agent) = ("east".into(), AgentKind::Sre);
        let subject = ProblemSubject {
            namespace: String::new(),
            kind: "Node".into(),
            name: "a".into(),
        };
        let mut found = Found::new(subject, FindingSeverity::Low, String::new());
        found.evidence = vec!["x".repeat(1_000); count];
        let finding = found.into_finding(Some(&cluster), agent, "long", &[]);
        let mut book = FindingBook::new(&cluster, agent, ["long"].into());
        book.record_result("long", vec![finding], |_| true, Timestamp(0));
        let page = book.unwritten(1).remove(0).value;
        let mut read: Vec<FindingRecord> = serde_json::from_slice(&page).unwrap();
        read.remove(0).finding.evidence
    };
    assert_eq!(published(100), vec!["x".repeat(1_000); 100]);
    assert_eq!(published(2_000)[128..], ["and 1872 more"]);
}
