//! The text of a refusal depends on the rule level.

use super::*;
use picket_core::cause::Cause;

#[test]
fn low_confidence_names_the_setting_that_applies() {
    let reason = |level, mut proposal: Proposal| {
        let mut w = World::at_level(level);
        proposal.confidence = 0.5;
        let (id, _) = w.propose(proposal);
        w.entry(&id).violations[0].reason.clone()
    };
    let cart = || service("shop", 1);
    assert_eq!(
        reason(RuleLevel(4), restart_proposal(cart())),
        "confidence 0.50 is below 0.90, asked for rollout_restart (policy: `limits.min_confidence`)"
    );
    assert_eq!(
        reason(RuleLevel(5), restart_proposal(cart())),
        "confidence 0.50 is below 0.90, the minimum for rollout_restart \
         (policy: `limits.min_confidence_irreversible`)"
    );
    assert!(
        reason(RuleLevel(5), memory_limit_proposal(cart())).ends_with("`limits.min_confidence`)")
    );
}

#[test]
fn retry_gets_same_refusal_text_after_rule_level_rises() {
    let refusal = |w: &mut World, id: &str| match w.send_as(&human(), id, Command::Register) {
        Reply::Refused { violations } => violations[0].reason.clone(),
        other => panic!("{other:?}"),
    };
    let mut w = World::at_level(RuleLevel(4));
    let before = refusal(&mut w, "before");
    assert!(before.contains("may not say this"), "{before}");
    w.raise_level(RuleLevel(5));
    assert_eq!(refusal(&mut w, "before"), before);
    assert!(refusal(&mut w, "after").contains("may not send this command"));
}

#[test]
fn seventh_level_stores_codes_and_shows_sentences() {
    for (level, sentence) in [
        (RuleLevel(6), "the catalogue does not allow the sre agent"),
        (RuleLevel(7), "the manifest of the sre agent does not allow"),
    ] {
        let mut w = World::at_level(level);
        let (id, _) = w.propose(Proposal {
            cause: Cause::DiskFilling,
            confidence: 0.5,
            ..restart_proposal(service("shop", 1))
        });
        let stored = w.stored();
        let code = r#"{"code":"not_in_catalogue","args":["rollout_restart","disk_filling","sre"]}"#;
        // The entry, the log of changes and the cached answer each hold the refusal.
        let counts = [sentence, "is below", code].map(|text| stored.matches(text).count());
        let expected = if level == RuleLevel(6) {
            [3, 3, 0]
        } else {
            [0, 0, 3]
        };
        assert_eq!(counts, expected);

        let read = snapshot_round_trip(&w.state);
        let shown = serde_json::to_value(&read.entry(&id).unwrap().violations).unwrap();
        assert!(shown[0]["reason"].as_str().unwrap().starts_with(sentence));
        let reason = "confidence 0.50 is below 0.90, the minimum for rollout_restart \
                      (policy: `limits.min_confidence_irreversible`)";
        assert_eq!(
            shown[1],
            serde_json::json!({ "rule": "confidence", "invariant": null, "reason": reason })
        );
    }
}
