//! Advises from the first two weeks of generated months, and judges by the last two.

use super::tests::{MIB, advice_for, hpa, workload};
use crate::price::Prices;
use picket_core::time::{HOUR_MS, Timestamp};
use picket_core::usage_history::{ContainerHistory, UsageHour};
use serde_json::json;
use std::f64::consts::TAU;

const STEPS_PER_HOUR: usize = 12;
const STEPS_PER_DAY: usize = 24 * STEPS_PER_HOUR;
const HALF: usize = 14 * STEPS_PER_DAY;
const MONTHS_PER_PATTERN: u64 = 20;
const TARGET_PERCENT: u32 = 60;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Pattern {
    Daily,
    Weekly,
    Jvm,
    Autoscaled,
    Leak,
    RestartedLeak,
}

/// Cores and bytes.
type Size = (f64, f64);

struct Month {
    pattern: Pattern,
    requested: Size,
    heap_mib: u32,
    cores: Vec<f64>,
    bytes: Vec<f64>,
}

fn generate(pattern: Pattern, seed: u64) -> Month {
    let mut state = (seed * 8 + pattern as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut draw = |low: f64, high: f64| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        low + (high - low) * (state >> 32) as f64 / f64::from(u32::MAX)
    };
    let (cores, mib) = (draw(0.1, 1.5), draw(300.0, 3000.0).round());
    let (peak_day, phase) = (draw(0.0, 6.99).floor(), draw(0.0, TAU));
    let (days_to_fill, leak_per_day) = (draw(3.0, 20.0), draw(0.015, 0.05));
    let mut month = Month {
        pattern,
        requested: (cores * draw(3.0, 6.0), mib * MIB * draw(2.5, 4.0)),
        heap_mib: mib as u32,
        cores: Vec::new(),
        bytes: Vec::new(),
    };
    for step in 0..2 * HALF {
        let day = step as f64 / STEPS_PER_DAY as f64;
        let wave = (day * TAU + phase).sin();
        let (mut load, mut memory) = (cores * (1.0 + 0.6 * wave), 1.0 + 0.1 * wave);
        match pattern {
            Pattern::Weekly if (day % 7.0 - peak_day - 0.5).abs() < 0.25 => {
                (load, memory) = (load * 2.0, memory * 1.5);
            }
            Pattern::Daily | Pattern::Weekly => {}
            Pattern::Jvm => memory = 1.1 - 0.7 * (-day / days_to_fill).exp(),
            Pattern::Autoscaled => {
                let threshold = month.requested.0 * f64::from(TARGET_PERCENT) / 100.0;
                load = load * 10.0 / (load * 10.0 / threshold).ceil().max(2.0);
            }
            Pattern::Leak => memory *= 1.0 + leak_per_day * day,
            Pattern::RestartedLeak => memory *= 1.0 + 4.0 * leak_per_day * (day % 5.0),
        }
        month.cores.push(load * draw(0.85, 1.15));
        month.bytes.push(memory * mib * MIB * draw(0.97, 1.03));
    }
    month
}

fn peak(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

/// Returns a percentile in which each value weighs `growth` times as much as the one before.
fn percentile(values: &[f64], percent: f64, growth: f64) -> f64 {
    let weights = (0..).map(|index: i32| growth.powi(index));
    let mut weighted: Vec<(f64, f64)> = values.iter().copied().zip(weights).collect();
    weighted.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut left = weighted.iter().map(|pair| pair.1).sum::<f64>() * percent / 100.0;
    for (value, weight) in weighted {
        left -= weight;
        if left <= 0.0 {
            return value;
        }
    }
    peak(values)
}

fn formula(cores: &[f64], bytes: &[f64]) -> Size {
    (percentile(cores, 95.0, 1.0), peak(bytes) * 1.15)
}

fn picket(month: &Month) -> Option<Size> {
    let hours = month.bytes[..HALF].chunks(STEPS_PER_HOUR).zip(0_i64..);
    let hour = |(bytes, index): (&[f64], i64)| UsageHour {
        start: Timestamp(index * HOUR_MS),
        pods: 1.0,
        memory_peak_bytes: peak(bytes),
        ..UsageHour::default()
    };
    let history = ContainerHistory {
        hours: hours.map(hour).collect(),
        // The advice reads only the 95th.
        cpu_percentiles: vec![percentile(&month.cores[..HALF], 95.0, 1.0) as f32; 101],
        ..ContainerHistory::default()
    };
    let requests = json!({"cpu": month.requested.0, "memory": month.requested.1});
    let mut app = json!({"name": "app", "resources": {"requests": requests}});
    if month.pattern == Pattern::Jvm {
        app["args"] = json!([format!("-Xmx{}m", month.heap_mib)]);
    }
    let mut manifests = vec![workload("Deployment", &json!({"containers": [app]}))];
    if month.pattern == Pattern::Autoscaled {
        manifests.push(hpa(TARGET_PERCENT));
    }
    let advice = advice_for(&manifests, &history).containers.remove(0);
    advice.cpu.advised.zip(advice.memory.advised)
}

/// KRR leaves alone the resource that an autoscaler targets.
fn krr(month: &Month) -> Size {
    let (cores, bytes) = formula(&month.cores[..HALF], &month.bytes[..HALF]);
    match month.pattern {
        Pattern::Autoscaled => (month.requested.0, bytes),
        _ => (cores, bytes),
    }
}

/// The VPA's target: the 90th percentile plus 15 %, of CPU use and of eight daily peaks of memory,
/// with weights that halve each day. It must not share a resource with an autoscaler.
fn vpa(month: &Month) -> Size {
    let days = month.bytes[6 * STEPS_PER_DAY..HALF].chunks(STEPS_PER_DAY);
    let peaks: Vec<_> = days.map(peak).collect();
    let growth = (1.0 / STEPS_PER_DAY as f64).exp2();
    let cores = match month.pattern {
        Pattern::Autoscaled => month.requested.0,
        _ => percentile(&month.cores[..HALF], 90.0, growth) * 1.15,
    };
    (cores, percentile(&peaks, 90.0, 2.0) * 1.15)
}

#[derive(Debug, Default)]
struct Score {
    /// Months in which memory use later exceeded the advice.
    exceeded: usize,
    advised_leaks: usize,
    /// The saving in the months without a leak, as a share of the formula's with hindsight.
    saved_share: f64,
}

fn score(months: &[Month], advise: fn(&Month) -> Option<Size>) -> Score {
    let (mut score, mut saved, mut possible) = (Score::default(), 0.0, 0.0);
    for month in months {
        let (advice, later) = (advise(month), &month.bytes[HALF..]);
        score.exceeded += usize::from(advice.is_some_and(|size| peak(later) > size.1));
        if matches!(month.pattern, Pattern::Leak | Pattern::RestartedLeak) {
            score.advised_leaks += usize::from(advice.is_some());
            continue;
        }
        let saving = |size: Size| {
            let (cores, bytes) = (month.requested.0 - size.0, month.requested.1 - size.1);
            Prices::default().monthly(cores, bytes).value()
        };
        saved += advice.map_or(0.0, saving);
        possible += saving(formula(&month.cores[HALF..], later));
    }
    score.saved_share = saved / possible;
    score
}

#[test]
fn advice_holds_for_two_weeks_and_saves_most_of_what_hindsight_would() {
    use Pattern::{Autoscaled, Daily, Jvm, Leak, RestartedLeak, Weekly};
    let mut months = Vec::new();
    for pattern in [Daily, Weekly, Jvm, Autoscaled, Leak, RestartedLeak] {
        months.extend((0..MONTHS_PER_PATTERN).map(|seed| generate(pattern, seed)));
    }
    let own = score(&months, picket);
    println!("{} months\nPicket: {own:.3?}", months.len());
    println!("KRR: {:.3?}", score(&months, |month| Some(krr(month))));
    println!("VPA: {:.3?}", score(&months, |month| Some(vpa(month))));
    assert_eq!((own.exceeded, own.advised_leaks), (0, 0));
    assert!(own.saved_share >= 0.8, "{own:?}");
}
