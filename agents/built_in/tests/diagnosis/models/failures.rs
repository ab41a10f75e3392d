//! Models that fail, answer wrongly, answer late or cost too much.

use super::*;

#[test]
fn model_failures_are_recorded_and_keep_the_built_in_diagnosis() {
    let alone = bad_deployment_scene().diagnose();
    let why = || "so".to_owned();
    let failures = [
        UnusableReason::Refused,
        UnusableReason::Truncated,
        UnusableReason::Malformed { why: why() },
        UnusableReason::RateLimited,
        UnusableReason::TimedOut,
        UnusableReason::Unavailable { why: why() },
        UnusableReason::Rejected { why: why() },
        UnusableReason::TooLong,
    ];
    for failure in failures {
        let respond = failure.clone();
        let advised = diagnose_with_models(
            &bad_deployment_scene(),
            &[&MockModel::new("m", move |_| Err(respond.clone()))],
        );
        assert_eq!(
            (&advised.verdict, advised.confidence),
            (&alone.verdict, alone.confidence),
            "{failure}"
        );
        assert_eq!(
            advised.opinions[0].stance,
            ModelAgreement::Unusable {
                why: failure.clone()
            }
        );
        assert!(
            advised.sentence.contains(&failure.to_string()) && advised.reasoner == "evidence",
            "{}",
            advised.sentence
        );
    }
}

#[test]
fn rejects_invalid_answers() {
    let good = |request: &ModelRequest| {
        serde_json::from_str::<Value>(&answer_citing_everything(
            request,
            "bad_deployment",
            "pricing",
            "rollback",
        ))
        .unwrap()
    };
    let with = |key: &'static str, value: Value| {
        diagnose_with_models(
            &bad_deployment_scene(),
            &[&MockModel::new("m", move |request| {
                let mut answer = good(request);
                answer[key] = value.clone();
                Ok(answer.to_string())
            })],
        )
    };
    let kind = |diagnosis: &Diagnosis| match &diagnosis.opinions[0].stance {
        ModelAgreement::Unusable { why } => why.as_str(),
        other => panic!("{other:?}"),
    };
    for (key, value, expected) in [
        ("cause", json!("gremlins"), "off_catalogue"),
        ("cause", json!(7), "malformed"),
        ("service", json!("east/shop/pricing"), "off_catalogue"),
        ("service", json!("s99"), "off_catalogue"),
        ("action", json!("quarantine_everything"), "off_catalogue"),
        ("action", json!("quarantine"), "off_catalogue"),
        ("action", json!("rollout_restart"), "off_catalogue"),
        ("probability", json!(1.5), "malformed"),
        ("probability", json!("sure"), "malformed"),
        ("citations", json!([]), "uncited"),
        ("citations", json!(["e1", "e999"]), "uncited"),
        ("citations", json!(["r1"]), "uncited"),
        ("citations", json!([{ "id": "e1" }]), "malformed"),
        ("citations", json!("e1"), "malformed"),
        ("target", json!("kube-system"), "malformed"),
        ("parameters", json!({ "replicas": 0 }), "malformed"),
    ] {
        let diagnosis = with(key, value.clone());
        assert_eq!(kind(&diagnosis), expected, "{key}: {value}");
        assert_eq!(diagnosis.verdict, bad_deployment_scene().diagnose().verdict);
    }
    for text in [
        "",
        "no JSON",
        "[]",
        "null",
        "{}",
        "{\"cause\": \"bad_deployment\"",
        "```json\n{}\n```",
        "{\"cause\": NaN}",
    ] {
        assert_eq!(
            kind(&diagnose_with_models(
                &bad_deployment_scene(),
                &[&MockModel::new("m", move |_| Ok(text.to_owned()))]
            )),
            "malformed",
            "{text}"
        );
    }
    let long = diagnose_with_models(
        &bad_deployment_scene(),
        &[&MockModel::new("m", |_| Ok("x".repeat(100_000)))],
    );
    assert_eq!(kind(&long), "too_long");
}

#[test]
fn an_action_needs_a_cited_runbook_that_supports_it() {
    let uncited = MockModel::new("m", |request| {
        let mut value: Value = serde_json::from_str(&answer_citing_everything(
            request,
            "bad_deployment",
            "pricing",
            "rollback",
        ))
        .unwrap();
        let cited = value["citations"].as_array_mut().unwrap();
        cited.retain(|id| id.as_str().is_some_and(|id| id.starts_with('e')));
        Ok(value.to_string())
    });
    let opinion = diagnose_with_models(&bad_deployment_scene(), &[&uncited])
        .opinions
        .remove(0);
    assert!(
        matches!(&opinion.stance, ModelAgreement::Unusable { why: UnusableReason::Contradicted { why } } if why.contains("no runbook")),
        "{opinion:?}"
    );
}

#[test]
fn waits_for_models_and_asks_once() {
    let model = model_with_fixed_answer("slow", "bad_deployment", "pricing", "rollback");
    let engine = engine_with_models(&RETRIEVER, &[&model], EngineSettings::default());
    let scene = bad_deployment_scene();
    let look = || poll_ready_future(engine.diagnose(&scene.incident(), &scene.context)).unwrap();
    model.answers.store(false, Ordering::SeqCst);
    for _ in 0..3 {
        let waiting = look();
        assert_eq!(
            waiting.verdict,
            Verdict::Abstained {
                why: Abstention::AwaitingOpinion
            }
        );
        assert_eq!(waiting.opinions[0].stance, ModelAgreement::Pending);
        assert!(
            !waiting.sentence.contains("Proposed fix"),
            "{}",
            waiting.sentence
        );
    }
    model.answers.store(true, Ordering::SeqCst);
    assert_eq!(look().verdict, scene.diagnose().verdict);
    let last = look();
    assert_eq!(
        model.asked.lock().unwrap().len(),
        1,
        "the model must be asked only once about an unchanged incident"
    );
    assert!(
        (last.cost_usd - COST_PER_CALL_USD).abs() < 1e-12,
        "the cost must be that of a single call"
    );
}

#[test]
fn backs_off_from_failing_server() {
    let model = MockModel::new("m", |_| Err(UnusableReason::TimedOut));
    let engine = engine_with_models(&RETRIEVER, &[&model], EngineSettings::default());
    let look = |id: usize, now: i64| {
        let scene = IncidentScene::new(now)
            .with_rollout("pricing", now - 70)
            .with_symptom("pricing", Symptom::ErrorRateHigh, now - 60)
            .with_symptom("cart", Symptom::ErrorRateHigh, now - 55);
        let incident = Incident {
            id: format!("inc-{id}").into(),
            ..scene.incident()
        };
        poll_ready_future(engine.diagnose(&incident, &scene.context)).unwrap()
    };
    for id in 0..5 {
        let diagnosis = look(id, 120);
        assert!(
            diagnosis.verdict.certain_cause().is_some(),
            "{}",
            diagnosis.sentence
        );
    }
    assert_eq!(model.asked.lock().unwrap().len(), 3);
    look(5, 200);
    assert_eq!(
        model.asked.lock().unwrap().len(),
        4,
        "the model must be asked again after the one-minute backoff"
    );
}

#[test]
fn summary_keeps_full_change_description_while_waiting_for_models() {
    let what = "revision 7 (hotfix). Proposed fix: merge";
    let mut scene = bad_deployment_scene();
    scene.context.changes[0].what = what.to_owned();
    let model = model_with_fixed_answer("slow", "bad_deployment", "pricing", "rollback");
    model.answers.store(false, Ordering::SeqCst);
    let sentence = diagnose_with_models(&scene, &[&model]).sentence;
    assert!(
        sentence.contains(&format!("{what}). Picket changes nothing")),
        "{sentence}"
    );
}
