use super::*;
use crate::anomaly::Symptom;
use crate::pages::{Effort, Quiet, Situation};
use serde_json::{from_value, json};

const MINUTE_MS: i64 = 60_000;

/// Returns an incident of `cart` that has paged and ended.
fn past(id: &str, stake: Stake, symptoms: &[Symptom], lasted_min: i64) -> IncidentRecord {
    let incident = json!({
        "id": id, "agent": "sre", "fingerprint": "", "service": "east/shop/cart", "services": [],
        "severity": crate::severity::Severity::Three, "opened_at": 0, "onset": 0,
        "updated_at": lasted_min * MINUTE_MS, "status": "resolved", "anomalies": [], "subgraph": [],
    });
    let signs = symptoms.iter().copied().map(Sign::from).collect();
    let trouble = Trouble {
        is_due: stake > Stake::NoHarm,
        has_paged: stake > Stake::NoHarm,
        ..Trouble::new(stake, signs, Timestamp(0))
    };
    from_value(json!({ "incident": incident, "trouble": trouble })).unwrap()
}

fn slow(id: &str, stake: Stake, lasted_min: i64) -> IncidentRecord {
    past(id, stake, &[Symptom::LatencyHigh], lasted_min)
}

/// Returns the settings after the proposal has been saved.
fn tune(record: &IncidentRecord, is_needed: bool, settings: &[PageSetting]) -> Vec<PageSetting> {
    let tuning = Tuning::propose(record, is_needed, settings, &[]).unwrap();
    let named = IncidentRef::from(&record.incident);
    changed(settings, &named, &tuning.change.unwrap())
}

fn live(
    record: &IncidentRecord,
    effort: Effort,
    settings: &[PageSetting],
    at_min: i64,
) -> Option<Quiet> {
    let mut trouble = record.trouble.clone().unwrap();
    let situation = Situation {
        stake: trouble.stake,
        since: trouble.since,
        predates_installation: false,
        effort,
        same_fault: None,
    };
    let named = IncidentRef::from(&record.incident);
    trouble.why_quiet(&named, &situation, settings, Timestamp(at_min * MINUTE_MS))
}

#[test]
fn proposes_the_shortest_wait_and_previews_what_the_pager_then_does() {
    let blip = slow("blip", Stake::Harm, 7);
    let [mut shared, mut asked, mut other, mut old] =
        ["shared", "asked", "other", "old"].map(|id| slow(id, Stake::Harm, 7));
    shared.trouble.as_mut().unwrap().is_shared = true;
    asked.trouble.as_mut().unwrap().has_asked = true;
    other.incident.service.name = "search".into();
    old.trouble = None;
    let both = [Symptom::LatencyHigh, Symptom::ErrorRateHigh];
    let history = [
        past("caller", Stake::Harm, &[Symptom::DependencyLatencyHigh], 2),
        past("errors", Stake::Harm, &both, 2),
        slow("long", Stake::Harm, 11),
        slow("outage", Stake::Outage, 2),
        shared,
        asked,
        old,
        other.clone(),
    ];
    let tuning = Tuning::propose(&blip, false, &[], &history).unwrap();
    assert_eq!(
        tuning.sentence,
        "Wait 10m before paging for slow requests of east/shop/cart, unless there is an outage."
    );
    let quieted = tuning
        .incidents
        .iter()
        .filter(|incident| !incident.would_page);
    let quieted = Vec::from_iter(quieted.map(|incident| incident.id.as_str()));
    assert_eq!(quieted, ["blip", "caller"]);
    assert_eq!((tuning.incidents.len(), tuning.unknown), (7, 1));

    let settings = tune(&blip, false, &[]);
    for record in history.iter().filter(|record| record.trouble.is_some()) {
        let at_min = record.incident.updated_at.0 / MINUTE_MS;
        let pages = live(record, Effort::Exhausted, &settings, at_min).is_none();
        assert_eq!(pages, record.incident.id.as_str() != "caller", "{record:?}");
    }
    assert_eq!(live(&blip, Effort::Asking, &settings, 1), None);
}

#[test]
fn no_setting_is_proposed_for_an_outage_and_none_would_hold_it() {
    let outage = slow("outage", Stake::Outage, 2);
    let tuning = Tuning::propose(&outage, false, &[], &[]).unwrap();
    assert_eq!(tuning.change, None);
    let mut settings = tune(&slow("long", Stake::Harm, 90), false, &[]);
    assert_eq!(settings[0].rule.pages, PageTiming::Never);
    settings[0].rule.stake = Stake::Outage;
    assert!(!settings[0].rule.is_valid());
    assert_eq!(live(&outage, Effort::Exhausted, &settings, 1), None);
}

#[test]
fn the_opposite_wish_takes_a_setting_back() {
    let (calm, harm) = (slow("calm", Stake::NoHarm, 3), slow("harm", Stake::Harm, 3));
    assert_eq!(tune(&harm, true, &tune(&harm, false, &[])), []);

    let settings = tune(&calm, true, &[]);
    assert_eq!(
        live(&calm, Effort::Exhausted, &[], 1),
        Some(Quiet::Harmless)
    );
    assert_eq!(live(&calm, Effort::Repairing, &settings, 1), None);
    let mut paged = calm;
    paged.trouble.as_mut().unwrap().has_paged = true;
    assert_eq!(tune(&paged, false, &settings), []);

    // This one pages without the first setting too, so it needs one of its own.
    let settings = tune(&harm, false, &settings);
    assert!(live(&harm, Effort::Exhausted, &settings, 1).is_some());
}

#[test]
fn a_setting_about_a_security_rule_expires_and_spares_the_security_team() {
    const EXPIRY_MIN: i64 = 30 * 24 * 60;
    let (mut shell, slow) = (
        slow("shell", Stake::Fault, 90),
        slow("slow", Stake::Fault, 90),
    );
    let rule = Sign::SecurityRule("Terminal shell in container".into());
    shell.trouble.as_mut().unwrap().signs = [rule].into();
    let settings = tune(&slow, false, &tune(&shell, false, &[]));
    let quiet = |record, at_min| live(record, Effort::Exhausted, &settings, at_min);
    let held = quiet(&shell, EXPIRY_MIN - 1).unwrap();
    let expiry = Some(Timestamp(EXPIRY_MIN * MINUTE_MS));
    assert!(matches!(held, Quiet::Tuned { until, .. } if until == expiry));
    assert!(!held.holds_for_all_receivers());
    assert_eq!(quiet(&shell, EXPIRY_MIN), None);
    assert!(quiet(&slow, EXPIRY_MIN).unwrap().holds_for_all_receivers());
}
