//! Tests the parameters of remedies.

use super::*;
use picket_core::advice::{ContainerAdvice, RequestAdvice};
use picket_core::ports::Autoscaler;
use picket_core::requests::{ContainerRequest, Requested};
use picket_diagnosis::default_remedy_for;

const GIB: f64 = 1024.0 * MIB;

/// Returns the remedy for `cart`, of which only what `edit` sets is known.
fn remedy(cause: Cause, edit: impl FnOnce(&mut Readings)) -> Option<Remediation> {
    let mut scene = IncidentScene::new(0);
    scene.context.readings.clear();
    scene.context.graph = Arc::default();
    let context = scene.edit_readings("cart", edit).context;
    let cause = built_in_catalogue().get(cause).unwrap();
    default_remedy_for(cause, &service_id("cart"), &context).map(|a| a.remediation)
}

fn autoscaler(min: u32, max: u32) -> Option<Autoscaler> {
    let name = "cart".into();
    Some(Autoscaler { name, min, max })
}

#[test]
fn raises_memory_limit_with_headroom() {
    let limit = |mib: f64, seen: f64| {
        remedy(Cause::MemoryLimitTooLow, |r| {
            r.memory_limit_bytes = Some(mib * MIB);
            r.memory_working_set_max_bytes = Some(seen * MIB);
        })
    };
    assert_eq!(limit(256.0, 250.0), Some(memory_limit("cart", 384)));
    assert_eq!(limit(256.0, 400.0), Some(memory_limit("cart", 500)));
    assert_eq!(limit(f64::NAN, 400.0), None);
}

#[test]
fn scales_with_load_within_bounds() {
    for (from, rate, cpu, to) in [
        (4, Some(150.0), None, Some(6)),
        (4, Some(101.0), None, Some(5)),
        (4, Some(90.0), None, Some(5)),
        (4, Some(900.0), None, Some(8)),
        (1, Some(900.0), None, Some(2)),
        (4, None, Some(0.9), Some(6)),
        (0, Some(200.0), None, None),
        (4, Some(f64::INFINITY), None, None),
    ] {
        let found = remedy(Cause::LoadSurge, |r| {
            r.replicas_desired = Some(from);
            r.request_rate = rate;
            r.request_rate_usual = Some(100.0);
            r.cpu_utilization = cpu;
        });
        assert_eq!(found, to.map(|to| scale(from, to)), "{from}, {rate:?}");
    }
}

#[test]
fn raises_autoscaler_maximum_only_when_reached() {
    let surge = |from| {
        remedy(Cause::LoadSurge, |r| {
            r.replicas_desired = Some(from);
            r.cpu_utilization = Some(0.9);
            r.autoscaler = autoscaler(2, 6);
        })
    };
    assert_eq!(surge(4), None, "an autoscaler below its maximum");
    let raised = Remediation::SetReplicaBounds {
        autoscaler: "cart".into(),
        min: 2,
        max: 9,
        from_max: 6,
    };
    assert_eq!(surge(6), Some(raised));
}

#[test]
fn rollback_targets_previous_revision_if_none_is_known_healthy() {
    let back = |revision| remedy(Cause::BadDeployment, |r| r.revision = revision);
    let previous = Remediation::Rollback { to_revision: 5 };
    assert_eq!(back(Some((7, 5))), Some(previous));
    assert_eq!(back(Some((1, 0))), None);
    assert_eq!(back(None), None);
}

#[test]
fn expands_volume_for_a_week_of_growth_within_bounds() {
    for (growth, gib) in [(0.0, 15), (GIB / 86_400.0, 16), (GIB, 40)] {
        let found = remedy(Cause::DiskFilling, |r| {
            r.volumes = vec![
                ("small".into(), GIB, GIB * 0.9, 0.0),
                ("data".into(), 10.0 * GIB, GIB, growth),
            ];
        });
        let expanded = Remediation::ExpandVolume {
            claim: "data".into(),
            size_bytes: gib << 30,
        };
        assert_eq!(found, Some(expanded));
    }
}

/// Returns the changes of `set_requests` as text; empty without a remedy.
pub(super) fn describe_changes(remedy: Option<Remediation>) -> String {
    let changes = remedy.iter().flat_map(Remediation::request_changes);
    let changes: Vec<_> = changes.map(ToString::to_string).collect();
    changes.join(", ")
}

#[test]
fn rightsizing_respects_minimum_requests() {
    // Each pair is a request and the use.
    let to = |cores: (f64, f64), mib: (f64, f64), heap_limit_bytes| {
        describe_changes(remedy(Cause::OverRequested, |r| {
            r.cpu_request_cores = Some(cores.0);
            r.cpu_p95_cores = Some(cores.1);
            r.memory_request_bytes = Some(mib.0 * MIB);
            r.memory_working_set_max_bytes = Some(mib.1 * MIB);
            r.heap_limit_bytes = heap_limit_bytes;
        }))
    };
    assert_eq!(
        to((0.2, 0.121), (400.0, 200.0), None),
        "CPU of cart from 200m to 130m, memory of cart from 400Mi to 230Mi"
    );
    assert_eq!(
        to((0.04, 0.001), (100.0, 10.0), None),
        "CPU of cart from 40m to 25m, memory of cart from 100Mi to 64Mi"
    );
    assert_eq!(to((0.2, f64::NAN), (100.0, 10.0), None), "");
    assert_eq!(
        to((0.1, 0.05), (1536.0, 620.0), Some(GIB)),
        "CPU of cart from 100m to 50m, memory of cart from 1536Mi to 1280Mi",
        "the memory request must cover the maximum heap size, not just current usage"
    );
}

#[test]
fn rightsizing_changes_all_containers_unless_an_autoscaler_reads_them() {
    let request = |name: &str| ContainerRequest {
        container: name.into(),
        resource: Requested::Cpu,
        amount: 1000,
    };
    let advice = |(name, cores): (&str, f64)| ContainerAdvice {
        container: name.into(),
        cpu: RequestAdvice {
            advised: Some(cores),
            ..RequestAdvice::default()
        },
        ..ContainerAdvice::default()
    };

    let sized = |autoscaler| {
        remedy(Cause::OverRequested, |r| {
            r.requests = ["cart", "proxy"].map(request).into();
            r.advice.get_or_insert_default().containers =
                [("cart", 1.5), ("proxy", 0.1)].map(advice).into();
            r.autoscaler = autoscaler;
        })
    };
    assert_eq!(
        describe_changes(sized(None)),
        "CPU of cart from 1 to 1500m, CPU of proxy from 1 to 500m"
    );
    assert_eq!(sized(autoscaler(1, 5)), None);
}

#[test]
fn computes_parameters_of_other_remedies() {
    let idle = |desired| remedy(Cause::IdleService, |r| r.replicas_desired = Some(desired));
    assert_eq!(idle(3), Some(scale(3, 0)));
    assert_eq!(idle(0), None);
    let back = |desired, before| {
        remedy(Cause::ScaledToZero, |r| {
            r.replicas_desired = Some(desired);
            r.replicas_before_zero = Some(before);
        })
    };
    for (before, replicas) in [(3, 3), (0, 1), (40, 4)] {
        assert_eq!(back(0, before), Some(scale(0, replicas)), "{before}");
    }
    assert_eq!(back(2, 3), None);
    let renewal = remedy(Cause::CertificateExpiring, |r| {
        r.certificates = vec![("later".into(), 9e6), ("soon".into(), 3600.0)];
    });
    let secret = "soon".into();
    assert_eq!(renewal, Some(Remediation::RenewCertificate { secret }));
}

#[test]
fn only_some_remedies_need_no_readings() {
    let deny = Remediation::DenyTraffic {
        cluster_wide: false,
    };
    for (cause, expected) in [
        (Cause::SuspiciousWorkload, Some(deny)),
        (Cause::StuckProcess, Some(Remediation::RolloutRestart)),
        (Cause::SlowDependency, None),
        (Cause::MemoryLimitTooLow, None),
        (Cause::DiskFilling, None),
    ] {
        assert_eq!(remedy(cause, |_| ()), expected, "{cause}");
    }
}
