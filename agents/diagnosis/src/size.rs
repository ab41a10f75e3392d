//! Computes the parameters of a remedy, such as a new memory limit or replica count, from a
//! service's current metrics and settings. The result is `None` if a required value is missing.

use crate::circumstances::unsupported_workload_kind_reason;
use crate::obstacle::{killed_container, why_remedy_would_fail};
use crate::signs::{CPU_THROTTLED_SHARE, CPU_THROTTLED_SHARE_HEAVY};
use picket_core::action::{Action, Remediation};
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::incident::ChangeKind;
use picket_core::limits::SCALE_FACTOR_MAX;
use picket_core::ports::{DiagnosisContext, Readings};

const MIB: f64 = 1_048_576.0;
const GIB: f64 = 1_073_741_824.0;
/// The new memory limit is at least this multiple of the peak working set. The real demand may be
/// higher than that peak, because the old limit capped it.
const MEMORY_LIMIT_HEADROOM_FACTOR: f64 = 1.25;
/// Minimum factor for raising a memory limit. With a smaller step, the container
/// would soon be killed again.
const MEMORY_GROWTH_FACTOR_MIN: f64 = 1.5;
/// Target CPU use per replica, as a share of its limit.
const TARGET_CPU_UTILISATION: f64 = 0.6;
/// One action multiplies the replica count by at most this, so that a wrong measurement cannot more
/// than double the cost. Heavy throttling confirms a request rate that calls for more.
const REPLICA_GROWTH_FACTOR_MAX: u32 = 2;
/// Minimum factor for the replicas of a throttled service. Its CPU use understates its demand.
const THROTTLED_GROWTH_FACTOR_MIN: f64 = 1.5;
/// Minimum factor for expanding a volume.
const VOLUME_GROWTH_FACTOR_MIN: f64 = 1.5;
/// An expanded volume should have room for this many seconds of growth at the current rate.
const VOLUME_FORECAST_HORIZON_S: f64 = 7.0 * 86_400.0;
/// Largest factor of one expansion. Otherwise a short burst of writes would be
/// extrapolated to a whole week.
const VOLUME_GROWTH_FACTOR_MAX: f64 = 4.0;
/// Unless the symptom names a claim, volumes with a smaller share in use are ignored.
const VOLUME_USED_SHARE_MIN: f64 = 0.5;
/// Rightsizing sets the memory request to at least this multiple of the peak working set.
const RIGHTSIZING_MEMORY_HEADROOM: f64 = 1.15;
/// Rightsizing sets the memory request to at least this multiple of the maximum heap size, to leave
/// room for the runtime's off-heap memory.
const HEAP_HEADROOM: f64 = 1.25;
/// Rightsizing: minimum memory request.
const MEMORY_FLOOR_MIB: f64 = 64.0;
/// Rightsizing: minimum and step of the CPU request, in millicores.
const CPU_FLOOR_MILLICORES: u64 = 25;
const CPU_STEP_MILLICORES: f64 = 10.0;

/// Returns the remedy for a cause on a service, or `None` if there is no remedy or a reading is
/// missing.
///
/// `object` names the affected volume claim, certificate or container. If it is `None`, the most
/// urgent claim or certificate is chosen, and a memory limit is raised only if it is clear which
/// container was killed.
#[must_use]
pub fn remedy_for(
    cause: Cause,
    service: &ServiceId,
    object: Option<&str>,
    context: &DiagnosisContext,
) -> Option<Action> {
    if unsupported_workload_kind_reason(service).is_some() {
        return None;
    }
    let readings = context.readings.get(service);
    if readings.is_some_and(|readings| why_remedy_would_fail(cause, readings, object).is_some()) {
        return None;
    }
    let sized = |size: fn(&Readings, &ServiceId) -> Option<Remediation>| {
        readings.and_then(|r| size(r, service))
    };
    let remediation = match cause {
        Cause::MemoryLimitTooLow => higher_memory_limit(readings?, service, object)?,
        Cause::MemoryLeak | Cause::StuckProcess => Remediation::RolloutRestart,
        Cause::BadDeployment | Cause::CrashLoop => rollback_remediation(readings?)?,
        Cause::LoadSurge => {
            let mut changes = context.changes.iter();
            let has_acted = changes.any(|c| c.service == *service && c.kind == ChangeKind::Picket);
            scale_up(readings?, has_acted)?
        }
        Cause::DiskFilling => larger_volume(readings?, object)?,
        Cause::CertificateExpiring => certificate_renewal(readings, object)?,
        Cause::SlowDependency => return None,
        Cause::OverRequested => sized(rightsized_requests)?,
        Cause::IdleService => sized(|r, _| {
            r.replicas_desired
                .filter(|n| *n > 0)
                .map(|from| Remediation::Scale { replicas: 0, from })
        })?,
        Cause::ScaledToZero => sized(|r, _| scale_up_from_zero(r))?,
        Cause::SuspiciousWorkload => Remediation::Quarantine,
        Cause::Named(_) => return None,
    };
    Some(Action {
        service: service.clone(),
        remediation,
    })
}

/// Same as [`remedy_for`], for the most urgent volume claim or certificate.
#[must_use]
pub fn default_remedy_for(
    cause: Cause,
    service: &ServiceId,
    context: &DiagnosisContext,
) -> Option<Action> {
    remedy_for(cause, service, None, context)
}

fn container_name(readings: &Readings, service: &ServiceId) -> String {
    readings
        .container
        .clone()
        .unwrap_or_else(|| service.workload_name().to_owned())
}

fn filter_finite_positive(value: Option<f64>) -> Option<f64> {
    value.filter(|v| v.is_finite() && *v > 0.0)
}

fn higher_memory_limit(
    readings: &Readings,
    service: &ServiceId,
    object: Option<&str>,
) -> Option<Remediation> {
    let (container, limit, seen) = match killed_container(readings, object) {
        // Ignore the measured working set, because it covers the whole pod and not this container.
        Some(one) => (
            one.name.clone(),
            filter_finite_positive(one.memory_limit_bytes)?,
            None,
        ),
        None => (
            container_name(readings, service),
            filter_finite_positive(readings.memory_limit_bytes)?,
            filter_finite_positive(readings.memory_working_set_max_bytes),
        ),
    };
    let bytes = (seen.unwrap_or(limit) * MEMORY_LIMIT_HEADROOM_FACTOR)
        .max(limit * MEMORY_GROWTH_FACTOR_MIN);
    Some(Remediation::SetMemoryLimit {
        container,
        limit_bytes: round_up(bytes, MIB),
    })
}

/// Returns a rollback to the newest healthy revision. If none is recorded, the target is the
/// previous revision, and the rollback needs approval.
fn rollback_remediation(readings: &Readings) -> Option<Remediation> {
    let previous = || {
        let (now, before) = readings.revision?;
        (before > 0 && before != now).then_some(before)
    };
    let healthy = readings.circumstances.history.rollback_target();
    let to_revision = healthy.or_else(previous)?;
    Some(Remediation::Rollback { to_revision })
}

/// `has_acted` means that Picket may have added replicas already. The usual request rate then no
/// longer belongs to their number, so CPU decides alone if it is known.
fn more_replicas(readings: &Readings, has_acted: bool) -> Option<Remediation> {
    let from = readings.replicas_desired.filter(|n| *n > 0)?;
    let throttled = filter_finite_positive(readings.cpu_throttled).unwrap_or(0.0);
    let by_throttling = (throttled >= CPU_THROTTLED_SHARE)
        .then(|| (1.0 / (1.0 - throttled)).max(THROTTLED_GROWTH_FACTOR_MIN));
    let by_cpu = filter_finite_positive(readings.cpu_utilization)
        .map(|used| used / TARGET_CPU_UTILISATION)
        .into_iter()
        .chain(by_throttling)
        .reduce(f64::max)
        .map(|ratio| ratio.min(f64::from(REPLICA_GROWTH_FACTOR_MAX)));
    let most = if throttled >= CPU_THROTTLED_SHARE_HEAVY {
        SCALE_FACTOR_MAX
    } else {
        REPLICA_GROWTH_FACTOR_MAX
    };
    let by_rate = filter_finite_positive(readings.request_rate)
        .zip(filter_finite_positive(readings.request_rate_usual))
        .filter(|_| !has_acted || by_cpu.is_none())
        .map(|(now, usual)| (now / usual).min(f64::from(most)));
    let ratio = by_rate.into_iter().chain(by_cpu).reduce(f64::max)?;
    let wanted = (f64::from(from) * ratio - 1e-6).ceil() as u32;
    Some(Remediation::Scale {
        replicas: wanted.max(from.saturating_add(1)),
        from,
    })
}

/// Scales the service. If an autoscaler controls the replicas, raises its maximum instead, but only
/// once the maximum is reached; until then the autoscaler can still scale by itself.
fn scale_up(readings: &Readings, has_acted: bool) -> Option<Remediation> {
    let more = more_replicas(readings, has_acted)?;
    let (Some(autoscaler), Remediation::Scale { replicas, from }) = (&readings.autoscaler, &more)
    else {
        return Some(more);
    };
    (*from >= autoscaler.max).then(|| Remediation::SetReplicaBounds {
        autoscaler: autoscaler.name.clone(),
        min: autoscaler.min.max(1),
        max: *replicas,
        from_max: autoscaler.max,
    })
}

/// Restores the previous number of replicas, or one if that is unknown. More than
/// `SCALE_FACTOR_MAX` need approval, which Picket asks for only if someone else set zero.
fn scale_up_from_zero(readings: &Readings) -> Option<Remediation> {
    let by_picket = readings
        .replicas_before_zero
        .map(|n| n.min(SCALE_FACTOR_MAX));
    let before = by_picket.or(readings.replicas_last_seen);
    (readings.replicas_desired == Some(0)).then_some(Remediation::Scale {
        replicas: before.unwrap_or(1).max(1),
        from: 0,
    })
}

fn larger_volume(readings: &Readings, object: Option<&str>) -> Option<Remediation> {
    let usable = |(_, capacity, available, growth): &&(String, f64, f64, f64)| {
        capacity.is_finite() && *capacity > 0.0 && available.is_finite() && growth.is_finite()
    };
    let full = |v: &(String, f64, f64, f64)| 1.0 - v.2 / v.1;
    let (claim, capacity, available, growth) = match object {
        Some(name) => readings
            .volumes
            .iter()
            .filter(usable)
            .find(|v| v.0 == name)?,
        None => readings
            .volumes
            .iter()
            .filter(usable)
            .filter(|v| full(v) >= VOLUME_USED_SHARE_MIN)
            .max_by(|a, b| full(a).total_cmp(&full(b)))?,
    };
    let lasting = capacity - available + growth.max(0.0) * VOLUME_FORECAST_HORIZON_S;
    let size = lasting.clamp(
        capacity * VOLUME_GROWTH_FACTOR_MIN,
        capacity * VOLUME_GROWTH_FACTOR_MAX,
    );
    Some(Remediation::ExpandVolume {
        claim: claim.clone(),
        size_bytes: round_up(size, GIB),
    })
}

fn certificate_renewal(readings: Option<&Readings>, object: Option<&str>) -> Option<Remediation> {
    let soonest = || {
        readings?
            .certificates
            .iter()
            .filter(|c| c.1.is_finite())
            .min_by(|a, b| a.1.total_cmp(&b.1))
            .map(|c| c.0.as_str())
    };
    object
        .or_else(soonest)
        .map(|secret| Remediation::RenewCertificate {
            secret: secret.to_owned(),
        })
}

fn rightsized_requests(readings: &Readings, service: &ServiceId) -> Option<Remediation> {
    let cpu = readings
        .cpu_p95_cores
        .filter(|v| v.is_finite() && *v >= 0.0)?;
    let memory = filter_finite_positive(readings.memory_working_set_max_bytes)?;
    let heap = filter_finite_positive(readings.heap_limit_bytes).unwrap_or(0.0);
    let millicores =
        ((cpu * 1000.0 / CPU_STEP_MILLICORES - 1e-6).ceil().max(0.0) * CPU_STEP_MILLICORES) as u64;
    Some(Remediation::SetResources {
        container: container_name(readings, service),
        cpu_request_millicores: millicores.max(CPU_FLOOR_MILLICORES),
        memory_bytes: round_up(
            (memory * RIGHTSIZING_MEMORY_HEADROOM)
                .max(MEMORY_FLOOR_MIB * MIB)
                .max(heap * HEAP_HEADROOM),
            MIB,
        ),
    })
}

/// Rounds `bytes` up to a multiple of `unit`.
fn round_up(bytes: f64, unit: f64) -> u64 {
    ((bytes / unit - 1e-6).ceil() * unit) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::graph::ServiceGraph;
    use picket_core::ports::Autoscaler;
    use picket_core::time::Timestamp;
    use std::collections::BTreeMap;
    use std::sync::Arc;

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
        };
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

    #[test]
    fn rightsizing_respects_minimum_requests() {
        let to = |cpu: f64, mib: f64| {
            remediation_for_readings(
                Cause::OverRequested,
                Readings {
                    cpu_p95_cores: Some(cpu),
                    memory_working_set_max_bytes: Some(mib * MIB),
                    ..Readings::default()
                },
            )
        };
        let expect = |cpu: u64, mib: u64| {
            Some(Remediation::SetResources {
                container: "cart".into(),
                cpu_request_millicores: cpu,
                memory_bytes: mib << 20,
            })
        };
        assert_eq!(to(0.121, 200.0), expect(130, 230));
        assert_eq!(to(0.001, 10.0), expect(25, 64));
        assert_eq!(to(f64::NAN, 10.0), None);
        let with_heap = Readings {
            cpu_p95_cores: Some(0.05),
            memory_working_set_max_bytes: Some(620.0 * MIB),
            heap_limit_bytes: Some(GIB),
            ..Readings::default()
        };
        assert_eq!(
            remediation_for_readings(Cause::OverRequested, with_heap),
            expect(50, 1280),
            "the memory request must cover the maximum heap size, not just current usage"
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
            Some(Remediation::Quarantine)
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
}
