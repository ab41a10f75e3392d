//! The working set outgrew a limit that was set too low.

use picket_agent_runtime::causes::DiagnosticSign::{
    FirstToShow, MemoryRampLong, MemoryRampShort, RolloutRecent, Shows, TrafficAbove,
    WorkingSetAtLimit,
};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MIB, MODERATE_WEIGHT, WEAK_WEIGHT, ZERO_WEIGHT, container_name,
    filter_finite_positive, round_up, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::ports::{ContainerReading, Readings};
use picket_core::precondition::{MEMORY_MIN_BYTES, largest_step};

/// The new memory limit is at least this multiple of the peak working set. The real demand may be
/// higher than that peak, because the old limit capped it.
const MEMORY_LIMIT_HEADROOM_FACTOR: f64 = 1.25;
/// Minimum factor for raising a memory limit. With a smaller step, the container
/// would soon be killed again.
const MEMORY_GROWTH_FACTOR_MIN: f64 = 1.5;
/// Two values of a memory limit count as equal if their relative difference is at most this.
const MEMORY_LIMIT_RELATIVE_TOLERANCE: f64 = 0.01;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("the memory limit of {name} is too low"),
    rows: &[
        // A limit counts as too low only if a container was OOM-killed.
        symptom_weights(Symptom::OomKilled, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // The service reaches the limit soon after each start; a leak takes longer.
        sign_weights(MemoryRampShort, MODERATE_WEIGHT, ZERO_WEIGHT),
        sign_weights(MemoryRampLong, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(WorkingSetAtLimit, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        // A new revision or higher load can also need more memory.
        sign_weights(RolloutRecent, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        symptom_weights(Symptom::Restarts, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[&[Shows(Symptom::OomKilled)]],
    explains: &[
        Symptom::OomKilled,
        Symptom::Restarts,
        Symptom::CrashLoop,
        Symptom::MemoryHigh,
        Symptom::ReplicasUnavailable,
    ],
    standalone: false,
    remedies: &[RemediationKind::SetMemoryLimit],
    object_symptom: Some(Symptom::OomKilled),
    size: |target| higher_memory_limit(target.readings?, target.service, target.object),
    obstacle: why_remedy_would_fail,
    phrases: &[
        "oomkill",
        "oom kill",
        "oom-kill",
        "out of memory",
        "memory limit",
    ],
    phrase_rank: 2,
    ..CauseProfile::new(Cause::MemoryLimitTooLow, "a memory limit that is too low")
};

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
    // The peak may be from the time of a much higher limit.
    let most = (largest_step(limit) / MIB).floor() * MIB;
    Some(Remediation::SetMemoryLimit {
        container,
        limit_bytes: round_up(bytes.min(most), MIB),
    })
}

/// Returns the container that was OOM-killed: the one that the symptom names, or else the only one
/// with a memory limit.
fn killed_container<'a>(
    readings: &'a Readings,
    named: Option<&str>,
) -> Option<&'a ContainerReading> {
    if let Some(named) = named {
        return readings
            .containers
            .iter()
            .find(|container| container.name == named);
    }
    let mut limited = readings
        .containers
        .iter()
        .filter(|container| container.memory_limit_bytes.is_some());
    limited.next().filter(|_| limited.next().is_none())
}

fn why_remedy_would_fail(readings: &Readings, named: Option<&str>) -> Option<String> {
    let killed = killed_container(readings, named);
    if !readings.containers.is_empty() && killed.is_none() {
        return Some(
            "it has several containers, and it is unknown which one was killed".to_owned(),
        );
    }
    if readings.pods.is_some_and(|pods| {
        pods.old.oom_killed_at.is_some() && pods.current.oom_killed_at.is_none()
    }) {
        return Some("only pods that are being replaced were killed".to_owned());
    }
    let limit = killed
        .map_or(readings.memory_limit_bytes, |container| {
            container.memory_limit_bytes
        })
        .filter(|limit| *limit > 0.0)?;
    describe_mistyped_limit(limit).or_else(|| {
        readings
            .memory_limit_in_pods_bytes
            .filter(|_| killed.is_none())
            .and_then(|given| describe_overridden_limit(limit, given))
    })
}

/// Describes a memory limit that is too small for any container to start, which suggests a mistyped
/// unit.
fn describe_mistyped_limit(limit: f64) -> Option<String> {
    if limit >= MEMORY_MIN_BYTES as f64 {
        return None;
    }
    let (number, unit) = if limit < 1.0 {
        (limit * 1000.0, "m")
    } else {
        (limit, "")
    };
    let meant = if number < 10_000.0 {
        format!(": {number:.0}M or {number:.0}Mi was probably meant")
    } else {
        String::new()
    };
    Some(format!(
        "its memory limit of {number:.0}{unit} is {limit} bytes, which looks like a typo{meant}"
    ))
}

fn describe_overridden_limit(limit: f64, given: f64) -> Option<String> {
    ((given - limit).abs() > MEMORY_LIMIT_RELATIVE_TOLERANCE * limit).then(|| {
        let (given, limit) = (given / MIB, limit / MIB);
        format!(
            "its pods have a memory limit of {given:.0} MiB but the workload specifies {limit:.0} \
             MiB: something overrides the limit"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ports::ContainerRole;

    fn why_raising_limit_would_fail(readings: &Readings, named: Option<&str>) -> String {
        why_remedy_would_fail(readings, named).unwrap_or_default()
    }

    #[test]
    fn reports_tiny_limit_as_typo() {
        let limit = |bytes: f64| Readings {
            memory_limit_bytes: Some(bytes),
            ..Readings::default()
        };
        assert_eq!(
            why_raising_limit_would_fail(&limit(0.5), None),
            "its memory limit of 500m is 0.5 bytes, which looks like a typo: 500M or 500Mi was \
             probably meant"
        );
        assert!(
            why_raising_limit_would_fail(&limit(512.0), None).contains("512Mi was probably meant")
        );
        assert_eq!(why_raising_limit_would_fail(&limit(64.0 * MIB), None), "");
    }

    #[test]
    fn takes_the_largest_step_that_the_actuator_allows() {
        for (limit, expected_mib) in [(10.0 * MIB, 40), (10e6, 38), (64.0 * MIB, 96)] {
            let readings = Readings {
                memory_limit_bytes: Some(limit),
                memory_working_set_max_bytes: Some(74.0 * MIB),
                ..Readings::default()
            };
            let service = ServiceId::new("east", "shop", "cart");
            let expected = Remediation::SetMemoryLimit {
                container: "cart".into(),
                limit_bytes: expected_mib << 20,
            };
            assert_eq!(
                higher_memory_limit(&readings, &service, None),
                Some(expected)
            );
        }
    }

    #[test]
    fn overridden_memory_limit_is_not_raised() {
        let pods = |mib: f64| Readings {
            memory_limit_bytes: Some(256.0 * MIB),
            memory_limit_in_pods_bytes: Some(mib * MIB),
            ..Readings::default()
        };
        assert!(why_raising_limit_would_fail(&pods(16.0), None).starts_with(
            "its pods have a memory limit of 16 MiB but the workload specifies 256 MiB"
        ));
        assert_eq!(why_raising_limit_would_fail(&pods(256.0), None), "");
    }

    #[test]
    fn raising_memory_limit_requires_known_killed_container() {
        let container = |name: &str, limit: Option<f64>| ContainerReading {
            name: name.to_owned(),
            role: ContainerRole::Main,
            memory_limit_bytes: limit.map(|mib| mib * MIB),
        };
        let with = |proxy: Option<f64>| Readings {
            containers: vec![container("proxy", proxy), container("cart", Some(256.0))],
            ..Readings::default()
        };
        assert!(
            why_raising_limit_would_fail(&with(Some(64.0)), None)
                .contains("it is unknown which one")
        );
        assert_eq!(
            why_raising_limit_would_fail(&with(Some(64.0)), Some("proxy")),
            ""
        );
        assert!(
            why_raising_limit_would_fail(&with(Some(64.0)), Some("other"))
                .contains("it is unknown which one")
        );
        assert_eq!(
            killed_container(&with(None), None).unwrap().name,
            "cart",
            "the only container with a memory limit must count as the killed one"
        );
    }
}
