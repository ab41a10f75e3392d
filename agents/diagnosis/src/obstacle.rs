//! Finds reasons why a remedy would not work, even though Picket could propose it.

use picket_core::action::Action;
use picket_core::cause::Cause;
use picket_core::ports::{ContainerReading, DiagnosisContext, Readings};
use picket_core::precondition::MEMORY_MIN_BYTES;

const MIB: f64 = 1_048_576.0;
/// Two values of a memory limit count as equal if their relative difference is at most this.
const MEMORY_LIMIT_RELATIVE_TOLERANCE: f64 = 0.01;

/// Returns the container that was OOM-killed: the one that the symptom names, or else the only one
/// with a memory limit.
pub(crate) fn killed_container<'a>(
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

/// Returns why the remedy for this cause would not work, or `None` if nothing is known against it.
/// The diagnosis appends "so I change nothing" to the text.
pub(crate) fn why_remedy_would_fail(
    cause: Cause,
    readings: &Readings,
    named: Option<&str>,
) -> Option<String> {
    match cause {
        Cause::MemoryLimitTooLow
            if !readings.containers.is_empty() && killed_container(readings, named).is_none() =>
        {
            Some("it has several containers, and it is unknown which one was killed".to_owned())
        }
        Cause::MemoryLimitTooLow
            if readings.pods.is_some_and(|pods| {
                pods.old.oom_killed_at.is_some() && pods.current.oom_killed_at.is_none()
            }) =>
        {
            Some("only pods that are being replaced were killed".to_owned())
        }
        Cause::OverRequested if !readings.containers.is_empty() => {
            Some("it has several containers, and what each of them uses is not known".to_owned())
        }
        Cause::MemoryLimitTooLow => {
            let killed = killed_container(readings, named);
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
        _ => None,
    }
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

/// Returns true if the action replaces pods and may stop all of them at the same time.
pub(crate) fn may_stop_all_pods(action: &Action, context: &DiagnosisContext) -> bool {
    let replaces = action.kind().replaces_pods();
    let known = context
        .facts
        .as_ref()
        .and_then(|facts| facts.services.get(&action.service));
    replaces && known.is_some_and(|known| known.desired > 0 && known.kept_ready == Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ports::ContainerRole;

    fn why_raising_limit_would_fail(readings: &Readings, named: Option<&str>) -> String {
        why_remedy_would_fail(Cause::MemoryLimitTooLow, readings, named).unwrap_or_default()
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
