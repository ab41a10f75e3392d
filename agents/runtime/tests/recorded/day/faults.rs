//! Injects faults into the simulated services and checks the incidents and their causes.

use super::*;
use picket_core::anomaly::Symptom;
use picket_core::diagnosis::{Abstention, Verdict};

/// Simulates half an hour without a fault, and then the fault. Returns each change of the diagnosis
/// with the number of seconds since the beginning of the fault.
fn diagnose_fault(
    fault: Fault,
    with: FaultTrigger,
    minutes: i64,
    marked: bool,
) -> (DetectionPipeline, Vec<(i64, String)>) {
    const QUIET_S: i64 = 1_800;
    let (mut watch, mut cluster) = (new_pipeline(marked), SimulatedCluster::new(2, marked));
    simulate_seconds(&mut watch, &mut cluster, 0..QUIET_S, Fault::None);
    assert_eq!(watch.opened, [], "before {fault:?}");
    cluster.begin_fault(with, fault, QUIET_S);
    simulate_seconds(
        &mut watch,
        &mut cluster,
        QUIET_S..QUIET_S + minutes * 60,
        fault,
    );
    assert!(
        watch
            .opened
            .iter()
            .all(|(service, _)| service == "shop/orders"),
        "{fault:?}: {:?}",
        watch.opened
    );
    // Stale evidence does not change the diagnosis.
    let is_news = |verdict: &Verdict| {
        !matches!(
            verdict,
            Verdict::Abstained {
                why: Abstention::Stale
            }
        )
    };
    let mut verdicts: Vec<_> = watch
        .verdicts
        .iter()
        .filter(|(_, verdict)| is_news(verdict))
        .map(|(at, verdict)| {
            (
                at.since_ms(SIMULATION_START) / 1_000 - QUIET_S,
                summarise_verdict(verdict),
            )
        })
        .collect();
    verdicts.dedup_by(|next, before| next.1 == before.1);
    let after_s = watch
        .first_opened
        .map(|at| at.since_ms(SIMULATION_START) / 1_000 - QUIET_S);
    println!(
        "{fault:?} with {with:?}, marked {marked}: incident after {after_s:?} s, {:?}, then \
         {verdicts:?}",
        watch.opened
    );
    // Load may fall again and a new release may stabilise, so the diagnosis can take eight reports.
    let may_pass_s = if with == FaultTrigger::Nothing {
        120
    } else {
        480
    };
    assert!(
        !verdicts
            .iter()
            .any(|(after_s, verdict)| verdict == "passes" && *after_s > may_pass_s),
        "{fault:?} lasts: {verdicts:?}"
    );
    (watch, verdicts)
}

fn summarise_verdict(verdict: &Verdict) -> String {
    match verdict {
        _ if let Some((cause, service)) = verdict.certain_cause() => {
            format!("{cause} of {}", service.name)
        }
        Verdict::Abstained {
            why: Abstention::SelfHealing { .. },
        } => "passes".to_owned(),
        _ => "unknown".to_owned(),
    }
}

#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn attributes_each_fault_to_its_workload() {
    let faults = [
        (Fault::Latency, 5, Symptom::LatencyHigh, "unknown"),
        (Fault::Errors, 5, Symptom::ErrorRateHigh, "unknown"),
        (
            Fault::Leak,
            14,
            Symptom::MemoryHigh,
            "memory_leak of orders",
        ),
        (
            Fault::Kills,
            11,
            Symptom::OomKilled,
            "memory_limit_too_low of orders",
        ),
        (Fault::CrashLoop, 5, Symptom::CrashLoop, "unknown"),
        (Fault::Cpu, 12, Symptom::CpuHigh, ""),
        (
            Fault::Disk,
            3,
            Symptom::DiskFilling,
            "disk_filling of orders",
        ),
    ];
    for (marked, (fault, minutes, symptom, expected)) in [true, false]
        .into_iter()
        .flat_map(|marked| faults.map(|fault| (marked, fault)))
    {
        let (watch, verdicts) = diagnose_fault(fault, FaultTrigger::Nothing, minutes, marked);
        assert!(
            watch.seen.contains(&("shop/orders".to_owned(), symptom)),
            "{fault:?}: {:?}",
            watch.seen
        );
        let lasting: Vec<_> = verdicts
            .iter()
            .map(|(_, verdict)| verdict.as_str())
            .filter(|verdict| *verdict != "passes")
            .collect();
        // Busy CPU alone opens no incident, so it gets no verdict.
        assert_eq!(lasting.join(", "), expected, "{fault:?}: {verdicts:?}");
    }
}

/// Telemetry does not report releases. The detector recognizes one by new pods with another
/// template.
#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn diagnosis_is_stable_after_release_or_load() {
    let faults = [
        (
            Fault::Latency,
            FaultTrigger::Release,
            "bad_deployment of orders",
        ),
        (
            Fault::Errors,
            FaultTrigger::Release,
            "bad_deployment of orders",
        ),
        (
            Fault::CrashLoop,
            FaultTrigger::Release,
            "crash_loop of orders",
        ),
        (Fault::Cpu, FaultTrigger::Load, "load_surge of orders"),
    ];
    for (marked, (fault, with, expected)) in [true, false]
        .into_iter()
        .flat_map(|marked| faults.map(|fault| (marked, fault)))
    {
        let (_, verdicts) = diagnose_fault(fault, with, 8, marked);
        let named: Vec<_> = verdicts
            .iter()
            .skip_while(|(_, verdict)| verdict == "unknown" || verdict == "passes")
            .map(|(_, verdict)| verdict.as_str())
            .collect();
        assert_eq!(named, [expected], "{fault:?} with {with:?}: {verdicts:?}");
        assert!(
            verdicts.last().is_some_and(|(after_s, _)| *after_s <= 480),
            "{fault:?} with {with:?}: {verdicts:?}"
        );
    }
}
