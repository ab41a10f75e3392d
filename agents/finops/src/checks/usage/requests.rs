//! Turns the advice for a workload's requests into findings. Missing measurements never count as
//! evidence of waste.

use super::idle::is_quiet;
use crate::apply::patch_commands;
use crate::price::Prices;
use crate::sizing::{Resource, advice_in};
use picket_agent_runtime::{Found, FoundSymptom, UsageCheck, UsageResult, WorkloadUsage};
use picket_core::advice::{ContainerAdvice, RequestAdvice, WorkloadAdvice};
use picket_core::anomaly::{Direction, Symptom};
use picket_core::finding::FindingSeverity;
use picket_core::policy::HEADROOM_FACTOR;
use picket_core::time::DAY_MS;

/// Minimum number of usage samples before waste is reported. Rightsizing tools ask for about a
/// hundred; at one sample every 5 s, this minimum takes five minutes.
const MEASUREMENTS_MIN: u64 = 60;
/// Usage must be known for this many different hours of the day, because the service may need much
/// more in an hour that was not measured.
const HOURS_OF_DAY_MEASURED_MIN: u32 = 24;
/// CPU requests below this many cores are too small to be worth reducing.
const CPU_REQUEST_CORES_MIN: f64 = 0.1;
/// Less memory than this is not worth a rollout.
const FREED_BYTES_MIN: f64 = 128.0 * 1_048_576.0;
/// The advice varies from week to week, so a smaller difference would come and go.
const DIFFERENCE_FACTOR_MIN: f64 = 1.2;

pub(super) const OVER: UsageCheck = UsageCheck {
    name: "over-requested",
    needs: "requests and enough days of CPU and memory use from all its pods",
    run: |usage| {
        // A service without pods wastes nothing. The usage of a service without traffic does not
        // show how much it needs, so it is reported as idle or not at all.
        let is_idle = usage.idleness.as_ref().is_some_and(is_quiet);
        if usage.readings.replicas_desired == Some(0) || is_idle {
            UsageResult::Passed
        } else if usage.readings.advice.is_some() {
            judge(usage, find_waste)
        } else {
            judge_without_history(usage).unwrap_or(UsageResult::Unknown)
        }
    },
};

pub(super) const UNDER: UsageCheck = UsageCheck {
    name: "under-requested",
    needs: "enough days of usage history from Prometheus",
    run: |usage| judge(usage, find_shortage),
};

fn judge(
    usage: &WorkloadUsage<'_>,
    find: fn(&WorkloadUsage<'_>, &WorkloadAdvice) -> Option<Found>,
) -> UsageResult {
    let Some(advice) = advice_in(usage.readings) else {
        return UsageResult::Unknown;
    };
    let is_measured = (advice.containers.iter()).any(|one| one.memory.used.is_some());
    if advice.is_left_to_vpa || advice.pods <= 0.0 {
        UsageResult::Passed
    } else if is_measured {
        find(usage, &advice).map_or(UsageResult::Passed, |one| UsageResult::Found(Box::new(one)))
    } else {
        UsageResult::Unknown
    }
}

/// Returns the present request, the advised one, and the use.
fn amounts(request: &RequestAdvice) -> Option<(f64, f64, f64)> {
    Some((request.now?, request.advised?, request.used?))
}

fn find_waste(usage: &WorkloadUsage<'_>, advice: &WorkloadAdvice) -> Option<Found> {
    let headroom = usage.setting(&HEADROOM_FACTOR);
    let is_wasteful = |one: &ContainerAdvice| {
        amounts(&one.cpu).is_some_and(|(now, advised, used)| {
            now >= CPU_REQUEST_CORES_MIN
                && now > used * headroom
                && now > advised * DIFFERENCE_FACTOR_MIN
        }) || amounts(&one.memory).is_some_and(|(now, advised, _)| {
            now - advised >= FREED_BYTES_MIN && now > advised * DIFFERENCE_FACTOR_MIN
        })
    };
    let (cores, bytes) = advice.freed();
    let saving = Prices::of(usage.supplied).monthly(cores, bytes);
    if saving.value() <= 0.0 || !advice.containers.iter().any(is_wasteful) {
        return None;
    }
    let mut found = describe(usage, advice, FindingSeverity::Low);
    saving.add_to(&mut found);
    // The prices come first, where a shortened list keeps them.
    found.evidence.rotate_right(1);
    if advice.obstacle.is_some() {
        return Some(found);
    }
    let (requested, used) = per_pod(advice, Resource::Cpu);
    let lasted_ms = (days_of(advice) * DAY_MS as f64) as i64;
    Some(found.with_symptom(usage.subject(), symptom(requested, used, lasted_ms)))
}

fn find_shortage(usage: &WorkloadUsage<'_>, advice: &WorkloadAdvice) -> Option<Found> {
    let is_short = |request: &RequestAdvice| {
        // A quota may hold the advice below the use.
        amounts(request)
            .is_some_and(|(now, advised, used)| advised.max(used) > now * DIFFERENCE_FACTOR_MIN)
    };
    let lacks_memory = |one: &ContainerAdvice| {
        is_short(&one.memory) || amounts(&one.memory).is_some_and(|(now, _, used)| used > now)
    };
    // A full node evicts a pod for its memory, and only slows it for its CPU.
    let severity = if advice.containers.iter().any(lacks_memory) {
        FindingSeverity::Medium
    } else if advice.containers.iter().any(|one| is_short(&one.cpu)) {
        FindingSeverity::Low
    } else {
        return None;
    };
    Some(describe(usage, advice, severity))
}

/// Returns what a pod requests and what it uses.
fn per_pod(advice: &WorkloadAdvice, resource: Resource) -> (f64, f64) {
    let all = advice.containers.iter().map(|one| resource.of(one));
    let advised = all.filter_map(amounts);
    advised.fold((0.0, 0.0), |sum, (now, _, used)| {
        (sum.0 + now, sum.1 + used)
    })
}

/// Returns the fewest days that a container's advice rests on.
fn days_of(advice: &WorkloadAdvice) -> f64 {
    let measured = (advice.containers.iter()).filter(|one| one.memory.used.is_some());
    measured.map(|one| one.days).reduce(f64::min).unwrap_or(0.0)
}

fn describe(
    usage: &WorkloadUsage<'_>,
    advice: &WorkloadAdvice,
    severity: FindingSeverity,
) -> Found {
    let (mut compared, mut changes) = (Vec::new(), Vec::new());
    for resource in Resource::BOTH {
        let (key, (now, used)) = (resource.key(), per_pod(advice, resource));
        if now > 0.0 {
            let (now, used) = (resource.format(now), resource.format(used));
            compared.push(format!("requests {now} of {key} and uses {used}"));
        }
    }
    let mut evidence = Vec::new();
    for one in &advice.containers {
        let name = &one.container;
        evidence.push(format!(
            "{name}: cpu: {}; memory: {}",
            one.cpu.why, one.memory.why
        ));
        for resource in Resource::BOTH {
            let request = resource.of(one);
            if let Some(advised) = request.advised.filter(|_| request.freed().abs() > 1e-6) {
                let (key, advised) = (resource.key(), resource.format(advised));
                changes.push(format!("the {key} request of {name} to {advised}"));
            }
        }
    }
    changes.extend(advice.targets.iter().map(ToString::to_string));
    let mut fix = format!("Set {}", changes.join(", "));
    if changes.is_empty() {
        fix =
            "Raise the namespace's ResourceQuota or LimitRange that the evidence names".to_owned();
    } else if let Some(why) = &advice.obstacle {
        fix = format!("{fix}. Picket does not apply this, because {why}");
    }
    let (days, compared) = (days_of(advice), compared.join(", and "));
    let summary = format!("over {days:.0} days, each pod {compared}");
    let mut found = Found::new(usage.subject(), severity, summary).with_fix(fix.clone());
    if let Some(command) = patch_commands(advice).filter(|_| !changes.is_empty()) {
        found.fix = Some(format!("{fix}. The patch: {command}"));
        found.brief_fix = Some(fix);
        found.command = Some(command);
    }
    found.evidence = evidence;
    found
}

fn symptom(requested_cores: f64, used_cores: f64, lasted_ms: i64) -> FoundSymptom {
    FoundSymptom {
        expected: requested_cores,
        direction: Direction::Down,
        series: "container.cpu.usage against k8s.container.cpu_request",
        lasted_ms,
        ..FoundSymptom::new(Symptom::OverRequested, used_cores)
    }
}

/// Judges by the telemetry that the agent has seen itself, which does not tell containers apart.
/// Returns `None` if a measurement is missing.
fn judge_without_history(usage: &WorkloadUsage<'_>) -> Option<UsageResult> {
    // If the number of replicas is unknown, Picket cannot check that all pods were measured.
    let replicas = usage.readings.replicas_desired?;
    let summary = usage.summary.as_ref()?;
    if summary.points < MEASUREMENTS_MIN
        || summary.hours < HOURS_OF_DAY_MEASURED_MIN
        || summary.pods < replicas as usize
    {
        return None;
    }
    let (requested, used) = (summary.cpu_request_cores?, summary.cpu_p95_cores?);
    let (memory, memory_used) = (summary.memory_request_bytes?, summary.memory_max_bytes?);
    let over = requested >= CPU_REQUEST_CORES_MIN
        && requested > used * usage.setting(&HEADROOM_FACTOR)
        && memory > memory_used * 1.15;
    if !over {
        return Some(UsageResult::Passed);
    }
    let text = format!(
        "each pod requests {requested:.2} cores, and uses at most {used:.2} for 95 % of the time"
    );
    let found = Found::new(usage.subject(), FindingSeverity::Low, text)
        .with_fix("lower its CPU and memory requests")
        .with_symptom(usage.subject(), symptom(requested, used, summary.span_ms));
    Some(UsageResult::Found(Box::new(found)))
}
