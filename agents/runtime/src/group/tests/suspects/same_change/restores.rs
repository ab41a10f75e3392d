//! The observer knows the last good state.

use super::*;
use picket_core::change::NoRestore;
use picket_core::coordination::StepState;
use picket_core::manifest::MITIGATION_KINDS;
use picket_core::mitigation::MITIGATION;
use picket_core::steps::{Edit, ObjectStep, Operation, STEPS_MAX, Source};
use picket_core::words::ObjectDiff;

const DNS_POLICY: [&str; 4] = ["spec", "template", "spec", "dnsPolicy"];

fn step(kind: &str, name: &str, operation: Operation, path: &[&str]) -> ObjectStep {
    let uid = if operation == Operation::Create {
        ""
    } else {
        "1"
    };
    let edit = Edit {
        path: FieldPath::of_keys(path),
        from: FieldValue::Json("\"Default\"".into()),
        to: Source::Earlier {
            value: FieldValue::Json("\"ClusterFirst\"".into()),
            sealed: Vec::new(),
        },
    };
    ObjectStep {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: name.into(),
            uid: uid.into(),
        },
        operation,
        edits: Vec::from_iter((!path.is_empty()).then_some(edit)),
        good_until: CHANGED_AT,
    }
}

fn template_step(name: &str) -> ObjectStep {
    step("Deployment", name, Operation::Patch, &DNS_POLICY)
}

fn restorable(kind: &str, path: &[&str], operation: Operation) -> Suspect {
    Suspect {
        way_back: WayBack::Restore(vec![step(kind, "api", operation, path)]),
        ..edit_of(kind, path, false)
    }
}

/// Returns a workload that a rollback would repair, as would its part of a plan.
fn part(name: &str) -> Readings {
    let mut readings = released(name, "args", 0);
    readings.restore = vec![template_step(name)];
    readings.failure.as_mut().unwrap().suspects[0].same_as_restore = readings.restore.clone();
    readings
}

fn databases(count: usize) -> Vec<String> {
    (1..=count).map(|number| format!("db{number:02}")).collect()
}

impl Mesh {
    fn with_mitigations(coordinator: &ScriptedCoordinator) -> Self {
        let mut profile = AgentProfile::new(AgentKind::Sre, PriorityClass::Repair);
        profile.causes = agent_profile(AgentKind::Sre).causes;
        profile.mitigations = MITIGATION_KINDS;
        Self::of_agent(profile, coordinator)
    }

    /// Also attests the steps of the workload's suspects.
    async fn report_restorable(&mut self, name: &str, readings: &Readings) {
        let suspects = readings.failure.iter().flat_map(|it| &it.suspects);
        let steps = suspects.flat_map(Suspect::restore_steps);
        self.facts.restores = steps.map(ObjectStep::digest).collect();
        self.report_workload(shop(name), readings).await;
    }

    async fn after_change_of(names: &[String]) -> Self {
        let mut mesh = Self::sre(&keeping());
        for name in names {
            mesh.report_restorable(name, &part(name)).await;
        }
        mesh.wait_until(90).await;
        mesh
    }

    /// Returns how many steps each proposal has. A rollback has none.
    fn plan_sizes(&self) -> Vec<usize> {
        let proposals = self.proposals();
        let steps = proposals.iter().map(|it| it.action.remediation.steps());
        steps.map(<[_]>::len).collect()
    }

    fn end_entry(&self, id: &str, state: EntryState, rule: LimitRule) {
        let mut entry = self.coordinator.entry(id);
        entry.state = state;
        entry.violations = vec![Violation::new(rule, None, "the webhook says no")];
        self.coordinator.put(entry);
    }
}

#[tokio::test]
async fn each_kind_of_fault_gets_its_restore_in_time() {
    use Operation::{Create, Patch};
    let template = || vec![restorable("Deployment", &DNS_POLICY, Patch)];
    let applied_again = |mut readings: Readings| {
        readings.revision = Some((1, 0));
        readings.circumstances.history.revisions.drain(..2);
        readings.circumstances.history.revisions[0].created = Some(CHANGED_AT);
        readings
    };
    let mut unready = failing(template(), Some(Symptom::ReplicasUnavailable));
    unready.pods.as_mut().unwrap().current.ready = 0;
    let mut starved = crashing(template());
    starved.pods.as_mut().unwrap().current.oom_killed_at = Some(at(4));
    let other = |kind, path: &[&str], operation| vec![restorable(kind, path, operation)];
    let strategy = other("Deployment", &["spec", "strategy"], Patch);
    for (fault, readings) in [
        (
            "applied again, crashes",
            applied_again(crashing(template())),
        ),
        ("applied again, never ready", applied_again(unready)),
        ("applied again, out of memory", applied_again(starved)),
        ("more than a rollback takes back", crashing(template())),
        ("strategy", half_crashing(strategy)),
        ("content", crashing(other("ConfigMap", &["data"], Patch))),
        (
            "no ConfigMap",
            crashing(other("ConfigMap", &["data"], Create)),
        ),
        (
            "no Service",
            failing(other("Service", &["spec"], Create), None),
        ),
    ] {
        let mut mesh = Mesh::with_mitigations(&keeping());
        mesh.report_restorable("api", &readings).await;
        mesh.wait_until(70).await;
        let record = mesh.only_incident().await;
        let proposals = mesh.proposals().into_iter();
        let proposed: Vec<_> = proposals
            .map(|it| (it.cause, it.action.remediation))
            .collect();
        let steps = record.suspects[0].restore_steps().to_vec();
        let expected = [(BAD_CHANGE, Remediation::Change { steps })];
        assert_eq!(proposed, expected, "{fault}: {:?}", record.diagnosis);

        mesh.coordinator
            .move_entry_to("act-0", EntryState::Approved);
        mesh.wait_until(80).await;
        let state = mesh.coordinator.entry("act-0").state;
        assert_eq!(state, EntryState::Permitted, "{fault}");
    }
}

#[tokio::test]
async fn a_guess_gives_way_to_a_restore() {
    let mut mesh = Mesh::with_mitigations(&keeping());
    // Old pods crash, and a restart would clear their files.
    let mut readings = crashing(Vec::new());
    readings.revision = None;
    readings.circumstances.history.revisions.drain(..2);
    readings.circumstances.history.first_ready_at = Some(at(-3600));
    readings.pods.as_mut().unwrap().newest_at = Some(at(-3600));
    readings.wiring.get_or_insert_default().scratch_volumes = vec!["cache".into()];
    mesh.report_restorable("api", &readings).await;
    mesh.wait_until(90).await;
    let suspect = restorable("ConfigMap", &["data"], Operation::Patch);
    readings.failure = crashing(vec![suspect]).failure;
    mesh.report_restorable("api", &readings).await;
    mesh.wait_until(110).await;
    let causes: Vec<_> = mesh.proposals().iter().map(|it| it.cause).collect();
    assert_eq!(causes, [MITIGATION, BAD_CHANGE]);
}

#[tokio::test]
async fn one_change_gets_one_plan_for_each_sixteen_objects() {
    for (count, expected) in [(1, vec![0]), (6, vec![6]), (18, vec![STEPS_MAX, 2])] {
        let mesh = Mesh::after_change_of(&databases(count)).await;
        assert_eq!(mesh.plan_sizes(), expected);
        assert_eq!(offers(&mesh.only_incident().await), expected.len());
        assert_eq!(mesh.pages().len(), 1, "{:#?}", mesh.pages());
        let page = mesh.open_pages().await.remove(0);
        let commands = page.text().matches("picket approve").count();
        assert_eq!(commands, expected.len(), "{}", page.text());
        assert!(page.context.action_severity.is_some(), "{page:?}");
    }
}

#[tokio::test]
async fn a_plan_waits_a_moment_for_a_workload_that_fails_later() {
    for (fails, expected) in [(true, 2), (false, 0)] {
        let mut mesh = Mesh::sre(&keeping());
        let mut starting = healthy();
        starting.restore = vec![template_step("db2")];
        starting.pods.as_mut().unwrap().is_rolling_out = true;
        mesh.report_restorable("db2", &starting).await;
        let mut first = part("db1");
        first.pods.as_mut().unwrap().current.ready = 1;
        mesh.report_restorable("db1", &first).await;
        let has_remedy = |record: &IncidentRecord| {
            let diagnosis = record.diagnosis.as_ref();
            diagnosis.is_some_and(|it| it.verdict.remedy().is_some())
        };
        while !mesh.incidents().await.iter().any(has_remedy) && mesh.now < at(90) {
            mesh.report_cluster(Timestamp(0)).await;
            mesh.step().await;
        }
        assert_eq!(mesh.proposals(), []);
        if fails {
            mesh.report_restorable("db2", &part("db2")).await;
        }
        let second = mesh.now.since_ms(CHANGED_AT) / 1000;
        mesh.wait_until(second + 15).await;
        assert_eq!(mesh.plan_sizes(), [expected]);
    }
}

#[tokio::test]
async fn a_plan_outlasts_a_restart_and_its_first_case() {
    let mut mesh = Mesh::after_change_of(&databases(3)).await;
    mesh.agents.start_over("second".into(), 1);
    mesh.wait_until(250).await;
    // It has recovered, and its step is still attested.
    let first = mesh.proposals().remove(0).action.service;
    mesh.facts.restores = [template_step(&first.name).digest()].into();
    mesh.report_workload(first, &healthy()).await;
    mesh.wait_until(550).await;
    mesh.coordinator
        .move_entry_to("act-0", EntryState::Approved);
    mesh.wait_until(560).await;
    assert_eq!(mesh.coordinator.entry("act-0").state, EntryState::Permitted);
    assert_eq!((mesh.plan_sizes(), mesh.pages().len()), (vec![3], 1));
}

#[tokio::test]
async fn a_plan_with_a_stale_step_is_replaced() {
    let mut put_back = healthy();
    put_back.no_restore = Some(NoRestore::AlreadyThere);
    let mut changed_again = part("db02");
    let suspect = &mut changed_again.failure.as_mut().unwrap().suspects[0];
    suspect.same_as_restore[0].edits[0].from = FieldValue::Json("\"None\"".into());
    let newer = suspect.same_as_restore[0].digest();
    let older = template_step("db02").digest();
    for (readings, attested, steps) in [
        (healthy(), vec![], 2),
        (put_back, vec![older.clone()], 2),
        (changed_again, vec![older, newer], 3),
    ] {
        let mut mesh = Mesh::after_change_of(&databases(3)).await;
        mesh.facts.restores = attested.into_iter().collect();
        mesh.report_workload(shop("db02"), &readings).await;
        mesh.wait_until(120).await;
        assert_eq!(mesh.coordinator.entry("act-0").state, EntryState::Cancelled);
        assert_eq!(mesh.plan_sizes(), [3, steps]);
    }
}

#[tokio::test]
async fn rollbacks_follow_a_refused_plan_but_not_a_denied_one() {
    for (state, rule, expected) in [
        (EntryState::Cancelled, LimitRule::NotPossible, vec![2, 0, 0]),
        (EntryState::Denied, LimitRule::DeniedByHuman, vec![2]),
    ] {
        let mut mesh = Mesh::after_change_of(&databases(2)).await;
        mesh.end_entry("act-0", state, rule);
        mesh.wait_until(150).await;
        assert_eq!(mesh.plan_sizes(), expected, "{rule:?}");
    }
}

#[tokio::test]
async fn a_refused_restore_leaves_a_rollback_or_a_page_with_the_reason() {
    let refusing = || {
        ScriptedCoordinator::answering(|_, (.., command)| match command {
            Command::Propose { proposal } if proposal.action.remediation.steps().is_empty() => {
                let (entry, decision) = ("act-0".into(), Decision::AwaitingApproval);
                Ok(Answer::Decided { entry, decision })
            }
            _ => Ok(picket_test_kit::refusal(
                LimitRule::NotAllowed,
                "the webhook says no",
            )),
        })
    };
    let content = || restorable("ConfigMap", &["data"], Operation::Patch);
    let release = restorable("Deployment", &DNS_POLICY, Operation::Patch);
    let mut mesh = Mesh::sre(&refusing());
    mesh.report_restorable("api", &crashing(vec![release]))
        .await;
    mesh.wait_until(90).await;
    assert_eq!(mesh.plan_sizes(), [1, 0]);

    for by_preview in [false, true] {
        let mut mesh = Mesh::sre(&if by_preview { keeping() } else { refusing() });
        mesh.report_restorable("api", &crashing(vec![content()]))
            .await;
        mesh.wait_until(60).await;
        if by_preview {
            mesh.end_entry("act-0", EntryState::Cancelled, LimitRule::NotPossible);
        }
        mesh.wait_until(90).await;
        let page = mesh.open_pages().await.remove(0);
        assert!(page.text().contains("the webhook says no"), "{page:?}");
        assert_eq!(page.context.action_severity, None);
        assert_eq!(mesh.plan_sizes(), [1]);
    }
}

#[tokio::test]
async fn the_page_of_a_halted_plan_names_each_step() {
    let mut mesh = Mesh::after_change_of(&databases(3)).await;
    let mut plan = mesh.coordinator.entry("act-0");
    plan.state = EntryState::Indeterminate;
    plan.steps = vec![
        StepState::Applied,
        StepState::Unknown,
        StepState::NotStarted,
    ];
    let steps = ObjectDiff::progress(&plan).unwrap();
    mesh.coordinator.put(plan);
    mesh.wait_until(110).await;
    let page = mesh.open_pages().await.remove(0);
    assert!(
        page.is_about_action && page.text().contains(&steps),
        "{page:?}"
    );
}
