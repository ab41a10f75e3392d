//! Tests when a model's answer is reused for a later incident.

use super::*;
use picket_diagnosis::model::AnswerCache;

const TTL_S: i64 = 3600;

/// Diagnoses two incidents. Returns the later diagnosis and the saved cost of each hit.
fn diagnose_in_turn(
    models: &[&Arc<MockModel>],
    first: &IncidentScene,
    later: &IncidentScene,
) -> (Diagnosis, Vec<u64>) {
    let hits = Arc::new(Mutex::new(Vec::new()));
    let counted = hits.clone();
    let cache = AnswerCache::new(TTL_S * 1000, move |hit| {
        counted.lock().unwrap().push(hit.micro_usd);
    });
    let engine =
        engine_with_models(&RETRIEVER, models, EngineSettings::default()).with_cache(cache);
    poll_ready_future(engine.diagnose(&first.incident(), &first.context)).unwrap();
    let incident = Incident {
        id: "inc-2".into(),
        ..later.incident()
    };
    let diagnosis = poll_ready_future(engine.diagnose(&incident, &later.context)).unwrap();
    (diagnosis, hits.lock().unwrap().clone())
}

/// Returns [`bad_deployment_scene`], some seconds later and with slightly different figures.
fn recurrence(later_s: i64) -> IncidentScene {
    IncidentScene::new(later_s + 125)
        .with_rollout("pricing", later_s + 48)
        .with_symptom("pricing", Symptom::ErrorRateHigh, later_s + 60)
        .edit_last_anomaly(|a| a.value = 12.0)
        .with_symptom("cart", Symptom::ErrorRateHigh, later_s + 67)
}

fn agreeing_model() -> Arc<MockModel> {
    model_with_fixed_answer("sage", "bad_deployment", "pricing", "rollback")
}

#[test]
fn each_model_gets_its_own_answer_back() {
    let other = model_with_fixed_answer("owl", "unknown", "pricing", "none");
    let models = [&agreeing_model(), &other];
    let (reused, hits) = diagnose_in_turn(&models, &bad_deployment_scene(), &recurrence(600));
    assert_eq!(hits, [4500, 4500]);
    assert!(models.iter().all(|m| m.asked.lock().unwrap().len() == 1));
    assert!(reused.cost_usd == 0.0 && reused.sentence.contains("reused"));
    let stances: Vec<_> = reused.opinions.into_iter().map(|o| o.stance).collect();
    assert_eq!(stances, [ModelAgreement::Agrees, ModelAgreement::Unknown]);
    let asked = diagnose_with_models(&recurrence(600), &models);
    assert_eq!(
        (reused.verdict, reused.confidence),
        (asked.verdict, asked.confidence)
    );
}

#[test]
fn model_is_asked_again_when_the_evidence_differs_or_the_answer_is_old() {
    let alert = |scene: IncidentScene, name: &str, text: &str| {
        let scene = scene.with_symptom("pricing", Symptom::AlertFiring, 70);
        scene.edit_last_anomaly(|a| {
            (a.detector, a.alert) = (DetectorKind::Alert, Some(name.into()));
            a.series = text.into();
        })
    };
    const TEXT: &str = "a disk of the storage cluster is filling up and will refuse writes soon";
    let first = alert(bad_deployment_scene(), "NearFull", TEXT);
    let same = |later_s| alert(recurrence(later_s), "NearFull", TEXT);
    let hits = |later: &IncidentScene| {
        let model = agreeing_model();
        let hits = diagnose_in_turn(&[&model], &first, later).1.len();
        assert_eq!(model.asked.lock().unwrap().len(), 2 - hits);
        hits
    };
    assert_eq!(hits(&same(0)), 1);
    let mut worse = same(0);
    worse.anomalies[0].value = 90.0;
    let mut unchanged = same(0);
    unchanged.context.changes.clear();
    for (difference, later) in [
        ("alert", alert(recurrence(0), "CriticallyFull", TEXT)),
        ("text", alert(recurrence(0), "NearFull", "a disk is gone")),
        (
            "symptom",
            same(0).with_symptom("cart", Symptom::CpuHigh, 70),
        ),
        ("value", worse),
        ("rollout", unchanged),
    ] {
        assert_eq!(hits(&later), 0, "{difference}");
    }
    for (later_s, expected) in [(TTL_S - 10, 1), (TTL_S, 0)] {
        let later = recurrence(later_s);
        let (_, hits) = diagnose_in_turn(&[&agreeing_model()], &bad_deployment_scene(), &later);
        assert_eq!(hits.len(), expected);
    }
}

#[test]
fn answer_that_fails_validation_is_not_reused() {
    let model = model_with_fixed_answer("sage", "bad_deployment", "cart", "none");
    let (later, hits) = diagnose_in_turn(&[&model], &bad_deployment_scene(), &recurrence(600));
    assert!(hits.is_empty() && !later.sentence.contains("reused"));
    assert_eq!(model.asked.lock().unwrap().len(), 2);
}
