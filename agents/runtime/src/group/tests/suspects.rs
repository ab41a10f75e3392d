//! Runs the SRE agent's causes on what an observer publishes, without any telemetry.

mod intrusions;
mod model_wait;
mod paging;
mod playbooks;
mod same_change;
mod steering;
mod storm;

use super::*;
use crate::samples::{publish, resource};
use crate::test_mesh::always;
use picket_built_in_agents::agent_profile;
use picket_core::action::Remediation;
use picket_core::alert::{FINGERPRINT_ATTRIBUTE, LABEL_ATTRIBUTE_PREFIX, Level, STATUS_ATTRIBUTE};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::change::{
    ChangeType, ChangedObject, FieldChange, FieldPath, FieldValue, ObjectChange, Suspect, WayBack,
};
use picket_core::cluster_problem::{ClusterProblem, Impact, SuspectedFailure};
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::limits::{LimitRule, Violation};
use picket_core::pages::Tuning;
use picket_core::pods::WorkloadPods;
use picket_core::revert::{BAD_CHANGE, Revert};
use picket_core::revisions::{Revision, TemplateId};
use picket_core::severity::Severity;
use picket_core::signal::{LogRecord, Resource, Signal, SignalKind};
use picket_core::steering::{IncidentRef, Mute, MutedPages, PageSetting, SettingChange};
use picket_core::topics;

/// The time of the change, and the start of each test.
const CHANGED_AT: Timestamp = Timestamp(1_800_000_000_000);

const fn at(second: i64) -> Timestamp {
    CHANGED_AT.plus_ms(second * 1000)
}

/// Asks for the approval of every proposal.
fn asking() -> ScriptedCoordinator {
    always(Decision::AwaitingApproval)
}

impl Mesh {
    fn of_agent(profile: AgentProfile, coordinator: &ScriptedCoordinator) -> Self {
        coordinator.lock().status.now = CHANGED_AT;
        let mut mesh = Self::new(vec![profile], coordinator, Reasoning::BuiltIn);
        mesh.facts.tier = 2;
        mesh
    }

    fn sre(coordinator: &ScriptedCoordinator) -> Self {
        let mut profile = AgentProfile::new(AgentKind::Sre, PriorityClass::Repair);
        profile.causes = agent_profile(AgentKind::Sre).causes;
        Self::of_agent(profile, coordinator)
    }

    /// Reports `readings` of `shop/api` until `second`, and returns the incident.
    async fn run_until(&mut self, second: i64, readings: &Readings) -> Option<IncidentRecord> {
        while self.now < at(second) {
            self.report_workload(api(), readings).await;
            self.step().await;
        }
        self.record().await
    }

    /// Saves the setting with which a person says that the page about `paged` was not needed.
    fn tune_out(&self, paged: &IncidentRecord, saved_at: Timestamp) {
        let change = Tuning::propose(paged, false, &[], &[]).unwrap().change;
        let Some(SettingChange::Save(rule)) = change else {
            panic!("{change:?} for {:?}", paged.trouble);
        };
        let setting =
            PageSetting::new(&IncidentRef::from(&paged.incident), &rule, "", "", saved_at);
        self.coordinator.lock().status.steering.page_settings = vec![setting];
    }
}

fn api() -> ServiceId {
    shop("api")
}

fn firing_alert(
    workload: &str,
    labels: &BTreeMap<String, String>,
    level: Level,
    second: i64,
) -> Signal {
    let mut attributes: BTreeMap<_, _> = labels
        .iter()
        .map(|(name, value)| (format!("{LABEL_ATTRIBUTE_PREFIX}{name}"), value.clone()))
        .collect();
    let fingerprint = format!("{}-{workload}", labels["alertname"]);
    attributes.insert(STATUS_ATTRIBUTE.into(), "firing".into());
    attributes.insert(FINGERPRINT_ATTRIBUTE.into(), fingerprint);
    Signal::Log(LogRecord {
        resource: resource(workload),
        at: at(second),
        severity: level.severity_number(),
        body: String::new(),
        attributes: attributes.into(),
    })
}

fn mute_of_everything(until: Timestamp) -> Mute {
    Mute {
        id: "mute-1".into(),
        pages: MutedPages::Workloads(Default::default()),
        scopes: BTreeSet::from([Default::default()]),
        by: "kim".into(),
        why: "known".into(),
        since: CHANGED_AT,
        until,
        is_partial: false,
    }
}

/// Returns the change of a Service that has certainly broken the workload.
fn port_edit() -> Suspect {
    edit_of("Service", &["spec", "targetPort"], true)
}

/// Returns a change that Picket cannot take back itself.
fn network_policy_edit() -> Suspect {
    Suspect {
        way_back: WayBack::Command("kubectl delete networkpolicy api".into()),
        ..edit_of("NetworkPolicy", &["spec", "egress"], true)
    }
}

fn edit_of(kind: &str, path: &[&str], is_certain: bool) -> Suspect {
    let change = ObjectChange {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: "api".into(),
            uid: "1".into(),
        },
        change_type: ChangeType::Edited,
        at: CHANGED_AT,
        manager: Some("kubectl-edit".into()),
        tool: None,
        fields: vec![FieldChange {
            path: FieldPath::of_keys(path),
            before: FieldValue::Json("8080".into()),
            after: FieldValue::Json("8081".into()),
        }],
    };
    Suspect {
        way_back: WayBack::Revert(Revert {
            object: change.object.clone(),
            state: "s".into(),
            fields: change.fields.clone(),
            needs_restart: false,
        }),
        change,
        workload: api(),
        why: "it selects the pods".into(),
        is_certain,
        is_hinted: false,
        repeated_by: None,
        same_as_restore: Vec::new(),
        also_changes: Vec::new(),
    }
}

/// Returns a workload with two ready pods. Revision 2 came with the change, and revision 3 after it.
fn failing(suspects: Vec<Suspect>, symptom: Option<Symptom>) -> Readings {
    let problem = ClusterProblem {
        affected: Vec::new(),
        workload: api(),
        reason: "Broken".into(),
        symptom,
        impact: Impact::Degraded,
        summary: String::new(),
        evidence: Vec::new(),
        next_step: String::new(),
        since: CHANGED_AT,
        was_there_before: false,
        has_ended: false,
        facts: None,
    };
    let mut pods = WorkloadPods::default();
    (pods.desired, pods.current.total, pods.current.ready) = (2, 2, 2);
    let mut readings = Readings {
        pods: Some(pods),
        revision: Some((3, 2)),
        failure: (!suspects.is_empty()).then(|| {
            Box::new(SuspectedFailure {
                since: CHANGED_AT,
                problem: Some(problem),
                suspects,
            })
        }),
        ..Readings::default()
    };
    let revisions = [(3, 2), (2, 0), (1, -3600)].map(|(number, second): (i64, i64)| Revision {
        number,
        template: TemplateId::from_template(["", "a", "b", "c"][number as usize]),
        created: Some(at(second)),
        ready_since: None,
    });
    readings.circumstances.history.revisions = revisions.into();
    readings
}

fn crashing(suspects: Vec<Suspect>) -> Readings {
    let mut readings = failing(suspects, Some(Symptom::CrashLoop));
    let pods = &mut readings.pods.as_mut().unwrap().current;
    (pods.ready, pods.restarts, pods.crashed_at) = (0, 3, Some(at(4)));
    readings
}

fn half_crashing(suspects: Vec<Suspect>) -> Readings {
    let mut readings = crashing(suspects);
    readings.pods.as_mut().unwrap().current.ready = 1;
    readings
}

#[test]
fn earlier_crash_does_not_make_the_extra_pod_of_a_rollout_a_symptom() {
    let mut known = failing(
        vec![edit_of("ConfigMap", &["data"], false)],
        Some(Symptom::OomKilled),
    );
    let now = at(600);
    for crashed_at in [None, Some(now)] {
        let pods = &mut known.pods.as_mut().unwrap().current;
        (pods.total, pods.crashed_at) = (3, crashed_at);
        let found = crate::suspects::problem_anomaly(&api(), &known, &[], now);
        assert_eq!(found.is_some(), crashed_at.is_some());
    }
}

#[tokio::test]
async fn proposes_the_revert_and_stops_when_the_change_is_repeated() {
    let mut mesh = Mesh::sre(&asking());
    let mut suspect = port_edit();
    let broken = failing(vec![suspect.clone()], None);
    assert_eq!(mesh.run_until(10, &broken).await, None);
    let record = mesh.run_until(20, &broken).await.unwrap();
    assert_eq!(record.suspects, [suspect.clone()]);
    let proposal = mesh.proposals().remove(0);
    let revert = proposal.action.remediation.revert().unwrap().clone();
    assert_eq!(WayBack::Revert(revert), suspect.way_back);
    assert_eq!(
        (proposal.cause, proposal.severity),
        (BAD_CHANGE, Severity::Three)
    );
    let start = "api gets no requests since Service api was changed. Just before, kubectl-edit \
                 changed Service api: targetPort 8080 → 8081.";
    let sentence = proposal.sentence;
    assert!(sentence.starts_with(start), "{sentence}");

    let record = mesh.run_until(60, &failing(Vec::new(), None)).await;
    assert_eq!(record.unwrap().suspects, [suspect.clone()]);
    suspect.repeated_by = Some("CronJob sync".into());
    let record = mesh
        .run_until(120, &failing(vec![suspect], None))
        .await
        .unwrap();
    assert!(record.needs_person_since.is_some());
    assert!(record.decision.unwrap().contains("CronJob sync"));
    assert!(mesh.pages()[0].contains("CronJob sync"));
    assert_eq!(mesh.proposals().len(), 1);
}

#[tokio::test]
async fn chooses_the_remedy_by_the_suspects() {
    let config = edit_of("ConfigMap", &["data", "port"], false);
    let service = edit_of("Service", &["spec", "targetPort"], false);
    let release = Suspect {
        way_back: WayBack::OwnRemedy,
        ..edit_of("Deployment", &["spec", "template", "image"], false)
    };
    let WayBack::Revert(revert) = config.way_back.clone() else {
        unreachable!()
    };
    let rollback = |to_revision| Remediation::Rollback { to_revision };
    let stuck = failing(vec![release.clone()], Some(Symptom::ReplicasUnavailable));
    let mut starved = crashing(vec![Suspect {
        is_certain: true,
        ..release.clone()
    }]);
    starved.pods.as_mut().unwrap().current.oom_killed_at = Some(at(4));
    for (readings, expected) in [
        (starved, Some((BAD_CHANGE, rollback(1)))),
        (
            crashing(vec![release]),
            Some((Cause::CrashLoop, rollback(2))),
        ),
        (stuck, Some((BAD_CHANGE, rollback(1)))),
        (
            crashing(vec![config.clone()]),
            Some((BAD_CHANGE, Remediation::RevertChange { revert })),
        ),
        (crashing(vec![config, service]), None),
    ] {
        let mut mesh = Mesh::sre(&asking());
        let record = mesh.run_until(90, &readings).await.unwrap();
        let proposal = mesh.proposals().pop();
        if let Some(proposal) = &proposal {
            let decided = &record.diagnosis.as_ref().unwrap().verdict;
            assert!(!proposal.approval_reasons.is_empty());
            assert_eq!(proposal.approval_reasons, decided.approval_reasons());
            assert_eq!(proposal.severity, Severity::Three);
        }
        let found = proposal.map(|p| (p.cause, p.action.remediation));
        assert_eq!(found, expected, "{:?}", record.diagnosis);
    }
}

#[tokio::test]
async fn hands_over_a_command_and_blames_no_rollout_while_the_pods_recover() {
    let mut mesh = Mesh::sre(&asking());
    mesh.run_until(90, &crashing(vec![network_policy_edit()]))
        .await;
    assert!(mesh.pages()[0].ends_with("back: kubectl delete networkpolicy api"));
    mesh.run_until(260, &crashing(Vec::new())).await;
    assert_eq!(mesh.proposals(), []);
    mesh.run_until(300, &crashing(Vec::new())).await;
    assert_eq!(mesh.proposals().len(), 1);
}

#[tokio::test]
async fn uncertain_change_does_not_replace_a_proven_one_while_the_pods_recover() {
    let mut mesh = Mesh::sre(&asking());
    let [proven, other] =
        [("ResourceQuota", true), ("LimitRange", false)].map(|(kind, is)| Suspect {
            way_back: WayBack::Command(format!("kubectl delete {kind} api")),
            ..edit_of(kind, &["spec"], is)
        });
    mesh.run_until(90, &crashing(vec![proven.clone()])).await;
    let later = crashing(vec![other.clone()]);
    for (second, expected) in [(260, proven), (300, other)] {
        let record = mesh.run_until(second, &later).await.unwrap();
        assert_eq!(record.suspects, [expected]);
    }
}

#[tokio::test]
async fn symptoms_that_fade_after_the_change_was_taken_back_page_nobody_for_a_while() {
    use picket_core::diagnosis::{Abstention, Verdict};
    let mut mesh = Mesh::sre(&asking());
    let broken = half_crashing(vec![port_edit()]);
    let record = mesh.run_until(20, &broken).await.unwrap();
    let minute = |n: i64| at(n * 60);
    let mut case = crate::IncidentCase::new(record.incident, CHANGED_AT, CHANGED_AT);
    case.diagnosis.clone_from(&record.diagnosis);
    case.record_suspects(record.suspects, CHANGED_AT);
    case.record_suspects(Vec::new(), minute(1));
    assert!(case.would_page(minute(5), 60_000, 5_000));
    let mut stale = record.diagnosis.unwrap();
    stale.verdict = Verdict::Abstained {
        why: Abstention::Stale,
    };
    case.record_diagnosis(stale, &crate::case::NextStep::Abstain("".into()), minute(5));
    assert!(!case.would_page(minute(5), 60_000, 5_000));
    assert!(case.would_page(minute(11), 60_000, 5_000));
}

#[test]
fn hinted_suspect_makes_sre_remedies_need_approval_and_clears_no_rollout() {
    use crate::suspects::clears_rollout;
    use picket_diagnosis::engine::reason_of_suspects;
    let action = picket_core::action::Action {
        service: api(),
        remediation: Remediation::RolloutRestart,
    };
    for is_hinted in [false, true] {
        let suspect = Suspect {
            is_hinted,
            ..edit_of("Service", &["spec"], false)
        };
        let readings = failing(vec![suspect], None);
        let mut sent = serde_json::to_value(&readings).unwrap();
        if is_hinted {
            // As observers of 0.1.0 send it.
            sent["hinted_failure"] = sent["failure"].take();
        }
        let received: Readings = serde_json::from_value(sent).unwrap();
        assert_eq!(received.failure, readings.failure);
        let failure = readings.failure.unwrap();
        for cause in [Cause::SuspiciousWorkload, Cause::named("cold_cache")] {
            assert_eq!(reason_of_suspects(&failure, cause, &action), None);
        }
        let reason = reason_of_suspects(&failure, Cause::StuckProcess, &action);
        assert_eq!(reason.is_some(), is_hinted);
        assert_eq!(clears_rollout(&failure, &api()), !is_hinted);
    }
}
