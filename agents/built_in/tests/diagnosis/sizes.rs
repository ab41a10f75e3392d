//! Tests the parameters of remedies.

use super::MIB;
use picket_built_in_agents::built_in_catalogue;
use picket_core::action::Remediation;
use picket_core::advice::{ContainerAdvice, RequestAdvice, WorkloadAdvice};
use picket_core::cause::Cause;
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::ports::{Autoscaler, DiagnosisContext, Readings};
use picket_core::requests::{ContainerRequest, Requested};
use picket_core::time::Timestamp;
use picket_diagnosis::default_remedy_for;
use std::collections::BTreeMap;
use std::sync::Arc;

const GIB: f64 = 1024.0 * MIB;

fn remediation_for_readings(cause: Cause, readings: Readings) -> Option<Remediation> {
    let service = ServiceId::new("c", "n", "cart");
    let context = DiagnosisContext {
        graph: Arc::new(ServiceGraph::default()),
        facts: None,
        changes: Vec::new(),
        readings: BTreeMap::from([(service.clone(), readings)]),
        now: Timestamp(0),
        reliability: Default::default(),
        post_mortems: Default::default(),
        mitigations: picket_core::mitigation::MitigationScope::default(),
        notes: Default::default(),
    };
    let cause = built_in_catalogue().get(cause).unwrap();
    default_remedy_for(cause, &service, &context).map(|a| a.remediation)
}

#[test]
fn raises_memory_limit_with_headroom() {
    let limit = |mib: f64, seen: f64| {
        remediation_for_readings(
            Cause::MemoryLimitTooLow,
            Readings {
                memory_limit_bytes: Some(mib * MIB),
                memory_working_set_max_bytes: Some(seen * MIB),
                ..Readings::default()
            },
        )
    };
    let to = |mib: u64| {
        Some(Remediation::SetMemoryLimit {
            container: "cart".into(),
            limit_bytes: mib << 20,
        })
    };
    assert_eq!(limit(256.0, 250.0), to(384));
    assert_eq!(limit(256.0, 400.0), to(500));
    assert_eq!(limit(f64::NAN, 400.0), None);
    assert_eq!(
        remediation_for_readings(Cause::MemoryLimitTooLow, Readings::default()),
        None
    );
}

#[test]
fn scales_with_load_within_bounds() {
    let scale = |from: u32, rate: Option<f64>, cpu: Option<f64>| match remediation_for_readings(
        Cause::LoadSurge,
        Readings {
            replicas_desired: Some(from),
            request_rate: rate,
            request_rate_usual: Some(100.0),
            cpu_utilization: cpu,
            ..Readings::default()
        },
    ) {
        Some(Remediation::Scale {
            replicas,
            from: was,
        }) => {
            assert_eq!(was, from);
            Some(replicas)
        }
        _ => None,
    };
    assert_eq!(scale(4, Some(150.0), None), Some(6));
    assert_eq!(scale(4, Some(101.0), None), Some(5));
    assert_eq!(scale(4, Some(90.0), None), Some(5));
    assert_eq!(scale(4, Some(900.0), None), Some(8));
    assert_eq!(scale(1, Some(900.0), None), Some(2));
    assert_eq!(scale(4, None, Some(0.9)), Some(6));
    assert_eq!(scale(0, Some(200.0), None), None);
    assert_eq!(scale(4, Some(f64::INFINITY), None), None);
}

#[test]
fn raises_autoscaler_maximum_only_when_reached() {
    let surge = |from: u32, max: u32| {
        let autoscaler = Some(Autoscaler {
            name: "cart".into(),
            min: 2,
            max,
        });
        remediation_for_readings(
            Cause::LoadSurge,
            Readings {
                replicas_desired: Some(from),
                cpu_utilization: Some(0.9),
                autoscaler,
                ..Readings::default()
            },
        )
    };
    assert_eq!(
        surge(4, 6),
        None,
        "an autoscaler below its maximum must be left alone"
    );
    assert_eq!(
        surge(6, 6),
        Some(Remediation::SetReplicaBounds {
            autoscaler: "cart".into(),
            min: 2,
            max: 9,
            from_max: 6
        })
    );
}

#[test]
fn rollback_targets_previous_revision_if_none_is_known_healthy() {
    let back = |revision| {
        remediation_for_readings(
            Cause::BadDeployment,
            Readings {
                revision,
                ..Readings::default()
            },
        )
    };
    assert_eq!(
        back(Some((7, 5))),
        Some(Remediation::Rollback { to_revision: 5 })
    );
    assert_eq!(back(Some((1, 0))), None);
    assert_eq!(back(None), None);
}

#[test]
fn expands_volume_for_a_week_of_growth_within_bounds() {
    let grow = |growth: f64| {
        remediation_for_readings(
            Cause::DiskFilling,
            Readings {
                volumes: vec![
                    ("small".into(), GIB, GIB * 0.9, 0.0),
                    ("data".into(), 10.0 * GIB, GIB, growth),
                ],
                ..Readings::default()
            },
        )
    };
    let to = |gib: u64| {
        Some(Remediation::ExpandVolume {
            claim: "data".into(),
            size_bytes: gib << 30,
        })
    };
    assert_eq!(grow(0.0), to(15));
    assert_eq!(grow(GIB / 86_400.0), to(16));
    assert_eq!(grow(GIB), to(40));
    assert_eq!(
        remediation_for_readings(Cause::DiskFilling, Readings::default()),
        None
    );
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
        let readings = Readings {
            cpu_request_cores: Some(cores.0),
            cpu_p95_cores: Some(cores.1),
            memory_request_bytes: Some(mib.0 * MIB),
            memory_working_set_max_bytes: Some(mib.1 * MIB),
            heap_limit_bytes,
            ..Readings::default()
        };
        describe_changes(remediation_for_readings(Cause::OverRequested, readings))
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
    let mut readings = Readings {
        requests: ["cart", "proxy"].map(request).into(),
        advice: Some(WorkloadAdvice {
            containers: [("cart", 1.5), ("proxy", 0.1)].map(advice).into(),
            ..WorkloadAdvice::default()
        }),
        ..Readings::default()
    };
    assert_eq!(
        describe_changes(remediation_for_readings(
            Cause::OverRequested,
            readings.clone()
        )),
        "CPU of cart from 1 to 1500m, CPU of proxy from 1 to 500m"
    );
    readings.autoscaler = Some(Autoscaler {
        name: "cart".into(),
        min: 1,
        max: 5,
    });
    assert_eq!(
        remediation_for_readings(Cause::OverRequested, readings),
        None
    );
}

#[test]
fn computes_parameters_of_other_remedies() {
    assert_eq!(
        remediation_for_readings(
            Cause::IdleService,
            Readings {
                replicas_desired: Some(3),
                ..Readings::default()
            }
        ),
        Some(Remediation::Scale {
            replicas: 0,
            from: 3
        })
    );
    assert_eq!(
        remediation_for_readings(
            Cause::IdleService,
            Readings {
                replicas_desired: Some(0),
                ..Readings::default()
            }
        ),
        None
    );
    let back = |desired, before| {
        let readings = Readings {
            replicas_desired: Some(desired),
            replicas_before_zero: before,
            ..Readings::default()
        };
        remediation_for_readings(Cause::ScaledToZero, readings)
    };
    for (before, replicas) in [(3, 3), (0, 1), (40, 4)] {
        assert_eq!(
            back(0, Some(before)),
            Some(Remediation::Scale { replicas, from: 0 }),
            "{before}"
        );
    }
    assert_eq!(back(2, Some(3)), None);
    assert_eq!(
        remediation_for_readings(
            Cause::CertificateExpiring,
            Readings {
                certificates: vec![("later".into(), 9e6), ("soon".into(), 3600.0)],
                ..Readings::default()
            }
        ),
        Some(Remediation::RenewCertificate {
            secret: "soon".into()
        })
    );
    assert_eq!(
        remediation_for_readings(Cause::SuspiciousWorkload, Readings::default()),
        Some(Remediation::DenyTraffic {
            cluster_wide: false
        })
    );
    assert_eq!(
        remediation_for_readings(Cause::StuckProcess, Readings::default()),
        Some(Remediation::RolloutRestart)
    );
    assert_eq!(
        remediation_for_readings(Cause::SlowDependency, Readings::default()),
        None
    );
}
