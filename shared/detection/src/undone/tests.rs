use super::backlog::BacklogWatch;
use super::creep::CreepWatch;
use super::meter::WorkMeter;
use super::queue::QueueSeries;
use super::stop::StopWatch;
use super::*;

const DAY: i64 = 1_440;
/// A Monday at midnight.
const START: Timestamp = Timestamp(20_003 * DAY_MS);
const STEPS_S: [i64; 4] = [5, 30, 60, 300];

/// Draws the work of one second.
fn draw(per_s: f64, seed: &mut u64) -> f64 {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
    (per_s + (*seed >> 40) as f64 / f64::from(1 << 24)).floor()
}

/// Returns the minutes at which pages begin and end. `second` returns the work of one second in a
/// minute, and the length of the queue after it.
fn pages(
    step_s: i64,
    minutes: i64,
    mut second: impl FnMut(i64) -> (f64, f64),
    mut watch: impl FnMut(Step, f64) -> Option<Urgency>,
) -> Vec<i64> {
    let (mut meter, mut changes, mut done) = (WorkMeter::default(), Vec::new(), 0.0);
    meter.report(0, START, 0.0);
    for s in 1..=minutes * 60 {
        let (at, (more, length)) = (START.plus_ms(s * 1_000), second((s - 1) / 60));
        done += more;
        if s % step_s == 0 {
            meter.report(0, at, std::mem::take(&mut done));
            if let Some((step, _)) = meter.close(at, None)
                && (watch(step, length) == Some(Urgency::Page)) != (changes.len() % 2 == 1)
            {
                changes.push(s / 60);
            }
        }
    }
    changes
}

fn stops(step_s: i64, minutes: i64, sigma: f64, rate: impl Fn(i64) -> f64) -> Vec<i64> {
    let (mut watch, mut seed) = (StopWatch::default(), 1);
    let second = |minute| (draw(rate(minute), &mut seed), 0.0);
    pages(step_s, minutes, second, |step, _| {
        watch.observe(step, false, sigma);
        watch.shortfall().map(|found| found.harm.urgency)
    })
}

/// `rates` returns what arrives and what the consumers can do, per second.
fn backlogs(step_s: i64, minutes: i64, is_counted: bool, rates: fn(i64) -> [f64; 2]) -> Vec<i64> {
    let (mut watch, mut seed, mut length) = (BacklogWatch::default(), 1, 0.0);
    let second = |minute| {
        let [new, capacity] = rates(minute).map(|rate| draw(rate, &mut seed));
        let done = capacity.min(length + new);
        length += new - done;
        (when(is_counted, done), length)
    };
    pages(step_s, minutes, second, |step, length| {
        watch.observe(step, length, is_counted, 3.0);
        watch.shortfall().map(|found| found.harm.urgency)
    })
}

fn when(is_on: bool, rate: f64) -> f64 {
    if is_on { rate } else { 0.0 }
}

fn office(minute: i64) -> f64 {
    when(
        minute / DAY % 7 < 5 && (480..1_080).contains(&(minute % DAY)),
        20.0,
    )
}

#[test]
fn a_stop_pages_until_work_is_back_however_long_it_lasts() {
    for step_s in STEPS_S {
        for (usual, left) in [(0.5, 0.0), (50.0, 0.0), (50.0, 1.0)] {
            let rate = |m| when(!(20..2 * DAY).contains(&m), usual) + left;
            let expected = [20 + (step_s / 60).max(2), 2 * DAY + step_s / 60];
            assert_eq!(stops(step_s, 2 * DAY + 60, 3.0, rate), expected);
        }
    }
    assert_eq!(stops(30, 60, 6.0, |m| when(m < 20, 50.0)), [24]);
}

#[test]
fn usual_lulls_page_nobody() {
    type Rate = fn(i64) -> f64;
    let cases: [(&str, Rate); 8] = [
        ("office hours", office),
        ("fading", |m| (120 - m).clamp(0, 60) as f64),
        ("waves", |m| 30.0 * (m as f64 / 229.2).cos().max(0.0)),
        ("thin", |m| when(m < 300, 0.1)),
        ("cron", |m| when(m % 15 < 2, 50.0)),
        ("batches", |m| when(m % 217 > 100, 50.0)),
        ("burst", |m| 1.0 + when((60..200).contains(&m), 99.0)),
        ("halved", |m| 25.0 + when(m < 60, 25.0)),
    ];
    for (name, rate) in cases {
        for step_s in [30, 300] {
            assert_eq!(stops(step_s, 8 * DAY, 3.0, rate), [0; 0], "{name} {step_s}");
        }
    }
}

#[test]
fn an_idle_weekend_does_not_excuse_monday() {
    let noon = 7 * DAY + 720;
    let rate = |m| when(m < noon, office(m));
    assert_eq!(stops(60, noon + 30, 3.0, rate), [noon + 2]);
}

#[test]
fn a_daily_stop_becomes_usual() {
    let rate = |m| when(!(180..190).contains(&(m % DAY)), 5.0);
    assert_eq!(
        stops(60, 9 * DAY, 3.0, rate),
        [182, 191, DAY + 182, DAY + 191]
    );
}

#[test]
fn a_stalled_queue_pages_until_it_drains() {
    for step_s in STEPS_S {
        for is_counted in [true, false] {
            let rates = |m| [0.5, when(!(20..60).contains(&m), 99.0)];
            let wait = (step_s * if is_counted { 1 } else { 3 } / 60).max(2);
            assert_eq!(
                backlogs(step_s, 90, is_counted, rates),
                [20 + wait, 60 + step_s / 60]
            );
        }
    }
    assert_eq!(
        backlogs(30, 60, true, |m| [10.0, 4.0 + when(m < 20, 9.0)]),
        [22]
    );
}

#[test]
fn queues_that_grow_by_design_page_nobody() {
    type Rates = fn(i64) -> [f64; 2];
    let cases: [(&str, bool, Rates); 5] = [
        ("burst", true, |m| [5.0 + when(m % 300 > 280, 20.0), 8.0]),
        ("dead letters", true, |m| [when(m > 60, 1.0), 0.0]),
        ("nightly consumer", true, |m| {
            [1.0, when(m % DAY > 1_380, 50.0)]
        }),
        ("nightly batch", false, |m| {
            [when(m % DAY == 120, 500.0), 9.0]
        }),
        ("always grows", false, |_| [0.3, 0.0]),
    ];
    for (name, is_counted, rates) in cases {
        assert_eq!(backlogs(30, 3 * DAY, is_counted, rates), [0; 0], "{name}");
    }
}

#[test]
fn missing_reports_are_no_evidence() {
    let mut meter = WorkMeter::default();
    let mut step = |minute: i64, done: &[f64], ready| {
        let at = START.plus_ms(minute * MINUTE_MS);
        (0..)
            .zip(done)
            .for_each(|(pod, done)| meter.report(pod, at, *done));
        let closed = meter.close(at, ready).or_else(|| meter.close(at, ready));
        closed.map(|(step, is_whole)| (step.ms, is_whole))
    };
    step(0, &[0.0, 99.0], None);
    assert_eq!(step(20, &[0.0, 0.0], None), None);
    assert_eq!(step(21, &[0.0, 99.0], None), Some((MINUTE_MS, true)));
    assert_eq!(step(22, &[0.0], Some(2.0)), Some((MINUTE_MS, false)));
    assert_eq!(step(23, &[0.0], Some(1.0)), Some((MINUTE_MS, true)));
}

#[test]
fn silent_spans_count_only_while_other_spans_arrive() {
    for (are_spans_lost, is_meant_to_stop) in [(false, false), (true, false), (false, true)] {
        let (mut watch, mut around) = (WorkWatch::default(), Circumstances::default());
        (watch.is_silent_when_idle, around.sigma) = (true, 3.0);
        for minute in 0..30 {
            around.now = START.plus_ms(minute * MINUTE_MS);
            around.is_meant_to_stop = is_meant_to_stop && minute >= 20;
            if minute < 20 || !are_spans_lost {
                around.traced_at = around.now;
            }
            watch.spans += when(minute < 20, 30.0);
            watch.meter.sign_of_life(0, around.now);
            watch.close(around);
        }
        assert_eq!(watch.is_harmed(), !are_spans_lost && !is_meant_to_stop);
    }
}

/// Returns the minutes at which pages begin and end. The consumers can do 10 messages a second, and
/// always leave `usual` ones waiting.
fn creeps(step_s: i64, minutes: i64, usual: f64, arrivals: impl Fn(i64) -> f64) -> Vec<i64> {
    let (mut watch, mut seed, mut length) = (CreepWatch::default(), 1, usual);
    let second = |minute| {
        length += draw(arrivals(minute), &mut seed);
        let done = (length - usual).min(10.0);
        length -= done;
        (done, length)
    };
    pages(step_s, minutes, second, |step, length| {
        watch.observe(step, length, true);
        watch.shortfall().map(|found| found.harm.urgency)
    })
}

#[test]
fn a_backlog_that_has_grown_for_an_hour_pages_once() {
    for step_s in STEPS_S {
        for usual in [0.0, 500.0] {
            let arrivals = |m| 9.0 + when((25..265).contains(&m), 2.0);
            assert_eq!(creeps(step_s, 600, usual, arrivals), [85, 385], "{step_s}");
        }
    }
    // It is long already, and takes 150 minutes to become four times as long.
    assert_eq!(
        creeps(60, 600, 3_000.0, |m| 9.0 + when(m >= 25, 2.0)),
        [175]
    );
}

#[test]
fn batches_stay_quiet_and_hide_no_backlog_at_another_hour() {
    let at_once = |m| 5.0 + when(m % DAY == 120, 2_000.0);
    assert_eq!(creeps(60, 3 * DAY, 0.0, at_once), [0; 0]);
    let short = |m| 9.0 + when((120..170).contains(&(m % DAY)), 20.0);
    assert_eq!(creeps(60, 3 * DAY, 0.0, short), [0; 0]);
    // Only the first night of a long batch is news, although each begins later than the one before.
    let long = |m: i64| 5.0 + when((120..300).contains(&(m % (DAY + 40))), 10.0);
    assert_eq!(creeps(60, 5 * DAY, 0.0, long), [180, 390]);
    let noon = 2 * DAY + 720;
    let both = |m| long(m) + when(m >= noon, 6.0);
    assert_eq!(creeps(60, noon + 240, 0.0, both), [180, 390, noon + 60]);
}

#[test]
fn shares_of_a_queue_add_up_and_copies_do_not() {
    let mut lengths = QueueSeries::default();
    lengths.set((1, 0), START, 900.0);
    lengths.set((2, 0), START, 40.0);
    let step = Step {
        at: START,
        ms: MINUTE_MS,
        done: 0.0,
    };
    assert_eq!(lengths.total(step, true), Some(940.0));
    assert_eq!(lengths.total(step, false), Some(900.0));
}
