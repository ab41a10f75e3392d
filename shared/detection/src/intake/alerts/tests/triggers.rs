//! Tests alerts as the triggers of playbooks.

use super::*;
use picket_core::playbook::{Playbook, PlaybookAction, Playbooks, Trigger};
use picket_core::selector::Selector;
use picket_core::trigger::TriggerState;
use picket_core::workload_names::{PodNames, WorkloadNames};

/// The alerts arrive first, as they do after a restart.
fn state_of_worker(signals: &[Signal], selected: &str, now_s: i64) -> TriggerState {
    let mut detector = Detector::new(DetectionSettings::default());
    for signal in signals {
        detector.observe(signal);
    }
    for (name, ip) in [("worker", "10.0.0.1"), ("web", "10.0.0.2")] {
        let pod = PodNames {
            ips: vec![ip.into()],
            ..PodNames::default()
        };
        detector.register_workload(WorkloadNames {
            workload: ServiceId::new("east", "shop", name),
            pods: [(format!("{name}-1"), pod)].into(),
            aliases: [format!("{name}-metrics")].into(),
            ..WorkloadNames::default()
        });
    }
    let playbook = Playbook {
        name: "restart-worker".into(),
        selector: Selector {
            workloads: vec![selected.into()],
            ..Selector::default()
        },
        trigger: Trigger::Alert {
            name: "Stalled".into(),
        },
        for_ms: 300_000,
        action: PlaybookAction::Restart,
        max_runs: 2,
        per_ms: 86_400_000,
    };
    detector.set_playbooks(&Playbooks {
        listed: vec![playbook.into()],
        ..Playbooks::default()
    });
    detector.alert_state(
        &ServiceId::new("east", "shop", "worker"),
        "Stalled",
        at_second(now_s),
    )
}

#[test]
fn finds_the_workload_by_any_usual_label_but_never_takes_the_alert_of_another() {
    for (subject, label, selected, holds) in [
        ("shop/worker", "severity=none", "*", true),
        ("/worker-metrics", "service=worker-metrics", "*", true),
        ("shop/pods", "instance=10.0.0.1:9090", "*", true),
        ("/Node/a", "app=worker", "*", true),
        ("shop/Alert/Stalled", "container=worker", "*", true),
        ("/Alert/Stalled", "queue=mail", "worker", true),
        ("/Alert/Stalled", "queue=mail", "*", false),
        ("/Alert/Stalled", "application=web", "worker", false),
        ("lab/Alert/Stalled", "queue=mail", "worker", false),
        ("lab/worker", "deployment=worker", "worker", false),
        ("shop/web", "app=worker", "worker", false),
        ("shop/unknown", "container=worker", "worker", false),
    ] {
        let (key, value) = label.split_once('=').unwrap();
        let mut alert = Alert::of_deployment("Stalled", "worker", 0)
            .with_attribute(&format!("{LABEL_ATTRIBUTE_PREFIX}{key}"), value);
        let (namespace, name) = subject.split_once('/').unwrap();
        (alert.service.namespace, alert.service.name) = (namespace.into(), name.into());
        let state = state_of_worker(&[alert.to_signal(30, None)], selected, 60);
        let since = at_second(0);
        let is_held = state == TriggerState::Holds { since };
        assert_eq!(is_held, holds, "{subject} {label}");
    }
}

#[test]
fn alert_ends_only_if_a_working_sender_resolves_it() {
    let [alert, watchdog] =
        ["Stalled", "Watchdog"].map(|name| Alert::of_deployment(name, "worker", 0));
    let signals = [
        alert.to_signal(0, None),
        alert.to_signal(60, Some(60)),
        watchdog.to_signal(0, None),
        watchdog.to_signal(60, Some(60)),
    ];
    for (count, now_s, expected) in [
        (1, 30 * 3_600, TriggerState::Unknown),
        (2, 600, TriggerState::Ended { is_of_pod: false }),
        (4, 600, TriggerState::Unknown),
    ] {
        assert_eq!(
            state_of_worker(&signals[..count], "worker", now_s),
            expected
        );
    }
}
