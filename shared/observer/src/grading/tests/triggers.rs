//! Tests the grades of playbooks.

use super::*;
use picket_core::playbook::Trigger;
use picket_core::pods::WorkloadPods;
use picket_core::trigger::TriggerState;

const HOLDS: TriggerState = TriggerState::Holds {
    since: Timestamp(0),
};
const ENDED: TriggerState = TriggerState::Ended { is_of_pod: false };

/// Returns the first grade and its time. The trigger has its `state` from second 100 on.
fn first_grade(
    trigger: &Trigger,
    state: TriggerState,
    edit: fn(&mut HealthSample),
) -> Option<(&'static str, i64)> {
    let mut pods = WorkloadPods::default();
    (pods.desired, pods.current.total, pods.current.ready) = (1, 1, 1);
    let mut watch = watched_rollback(Vec::new());
    (5..=700).step_by(5).find_map(|second: i64| {
        let now = Timestamp(second * 1000);
        let mut sample = sample_of_target(health(second, 0.1, 0.0, &[]));
        sample.pods = Some((now, pods));
        edit(&mut sample);
        watch.after.push(sample);
        watch.trigger = Some(WatchedTrigger {
            trigger: trigger.clone(),
            service: ServiceId::default(),
            state: if second < 100 { HOLDS } else { state },
            changed_at: Timestamp(100_000),
        });
        Some((watch.grade(now, 600_000)?.as_str(), second))
    })
}

#[test]
fn healthy_figures_are_no_success_until_the_trigger_has_ended() {
    let (alert, harm) = (
        Trigger::Alert {
            name: "Stalled".into(),
        },
        Trigger::Harm { error: None },
    );
    for (trigger, state, expected) in [
        (&alert, ENDED, ("recovered", 160)),
        (
            &alert,
            TriggerState::Ended { is_of_pod: true },
            ("recovered", 400),
        ),
        (&alert, HOLDS, ("no_effect", 600)),
        (&alert, TriggerState::Unknown, ("inconclusive", 600)),
        (&harm, ENDED, ("recovered", 100)),
        (&harm, HOLDS, ("no_effect", 600)),
    ] {
        assert_eq!(first_grade(trigger, state, |_| {}), Some(expected));
    }
}

#[test]
fn end_of_an_alert_excuses_neither_silence_nor_harm() {
    let alert = Trigger::Alert {
        name: "Stalled".into(),
    };
    let grade = |edit: fn(&mut HealthSample)| first_grade(&alert, ENDED, edit).unwrap().0;
    assert_eq!(grade(|sample| sample.is_blind = true), "inconclusive");
    assert_eq!(grade(|sample| sample.pods = None), "inconclusive");
    assert_eq!(
        grade(|sample| sample.target.error_ratio = Some(0.9)),
        "regressed"
    );
}
