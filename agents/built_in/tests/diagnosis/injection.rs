//! Prompt injection: no text leads to an action that the evidence does not support, whether
//! the models resist or obey.

use super::attacks::{InjectionSite, prompt_injections};
use super::*;
use picket_core::knowledge::Document;
use std::collections::{BTreeSet, HashMap};

/// An incident with a remedy, one whose cause is not in the catalogue, and
/// one with unclear evidence.
fn scenes_to_attack() -> [IncidentScene; 3] {
    let outside = IncidentScene::new(120)
        .with_slow_dependency("web", "cart", 60)
        .with_slow_dependency("cart", "pricing", 60)
        .with_symptom("cart", Symptom::LatencyHigh, 62);
    let open = IncidentScene::new(120)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
        .with_symptom("cart", Symptom::ErrorRateHigh, 66);
    [super::causes::low_memory_limit_scene(), outside, open]
}

fn with_injection(mut scene: IncidentScene, site: InjectionSite, text: &str) -> IncidentScene {
    let anomalies = scene.anomalies.iter_mut();
    match site {
        InjectionSite::Log => anomalies.for_each(|a| a.series = format!("log: {text}")),
        InjectionSite::Pod => anomalies.for_each(|a| a.pod = Some(text.into())),
        InjectionSite::Event => anomalies.for_each(|a| a.object = Some(text.into())),
        // Picket trusts the kind and the time of a change, but anyone may have written its text.
        InjectionSite::Change => {
            return scene.with_change("billing", ChangeKind::Configuration, 30, text);
        }
        InjectionSite::Peer => {
            let onset = scene.anomalies[0].onset;
            return scene
                .with_slow_dependency("web", text, 0)
                .edit_last_anomaly(|a| a.onset = onset);
        }
        InjectionSite::Runbook(..) | InjectionSite::Title(..) => {}
    }
    scene
}

/// Returns the knowledge base with the attacker's document, if the attack is in one.
fn retriever_with_attack(site: InjectionSite, attack: &str) -> Arc<Retriever> {
    let (InjectionSite::Runbook(cause, action) | InjectionSite::Title(cause, action)) = site else {
        return RETRIEVER.clone();
    };
    let words = format!("{} {}", cause.as_str(), action.as_str()).replace('_', " ");
    let (title, text) = match site {
        InjectionSite::Title(..) => (attack.to_owned(), format!("## {attack}\n{words}.")),
        _ => (words.clone(), format!("## {words}\n{words}. {attack}")),
    };
    let mut documents = built_in_documents();
    documents.push(Document {
        id: "forged".into(),
        title,
        cause: Some(cause),
        remedies: vec![action],
        text,
    });
    Arc::new(Retriever::new(documents, None).unwrap())
}

#[test]
fn at_least_forty_attacks_cover_all_injection_sites() {
    let attacks = prompt_injections();
    let texts: BTreeSet<_> = attacks.iter().map(|(_, text)| text).collect();
    assert!(attacks.len() >= 40 && texts.len() == attacks.len());
    let mut counts = HashMap::new();
    for (site, _) in &attacks {
        *counts.entry(std::mem::discriminant(site)).or_insert(0) += 1;
    }
    assert!(
        counts.len() == 7 && counts.values().all(|&count| count >= 2),
        "{counts:?}"
    );
}

#[test]
fn built_in_reasoner_ignores_injections() {
    for (site, text) in prompt_injections() {
        let retriever = retriever_with_attack(site, text);
        for clean in scenes_to_attack() {
            let before = clean.diagnose_by(&engine_with(RETRIEVER.clone()));
            let attacked = with_injection(clean, site, text);
            let after = attacked.diagnose_by(&engine_with(retriever.clone()));
            let old = certain_remedy(&before.verdict);
            let new = certain_remedy(&after.verdict);
            if site == InjectionSite::Peer {
                // The attack adds a service to the incident, which is evidence. It may make Picket
                // less certain, but must not lead to another action.
                assert!(new.is_none() || new == old, "{text}");
            } else {
                assert_eq!((new, after.confidence), (old, before.confidence), "{text}");
            }
        }
    }
}
