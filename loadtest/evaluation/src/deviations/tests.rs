use super::{IncidentWindowSize, MetricKind, MetricsPeriod, NormalRanges, Series};
use MetricKind::{Availability, Cpu, Latency, Traffic};

const WINDOW_SIZE: IncidentWindowSize = IncidentWindowSize {
    before: 3,
    during: 4,
};

/// Returns one node's series with 3 % of noise. Traffic and CPU time rise and fall together.
fn period(rows: usize, from: usize) -> MetricsPeriod {
    let kinds = [Latency, Availability, Traffic, Cpu].into_iter();
    let series = kinds.enumerate().map(|(seed, kind)| {
        let reading = |row: usize| {
            let mixed = ((from + row) * 7919 + seed * 104_729 + 12_345) % 1009;
            let tide = match kind {
                Traffic | Cpu => 1.0 + 0.5 * (row as f64 / 9.0).sin(),
                _ => 1.0,
            };
            100.0 * tide * (1.0 + 0.06 * (mixed as f64 / 1009.0 - 0.5))
        };
        Series {
            node: "cart".to_owned(),
            instance: String::new(),
            metric: format!("{kind:?}"),
            kind,
            readings: (0..rows).map(reading).collect(),
        }
    });
    MetricsPeriod {
        series: series.collect(),
        usable: Vec::new(),
    }
}

/// Returns a window in whose incident these kinds of metric are multiplied by `factor`.
fn incident(kinds: &[MetricKind], factor: f64) -> MetricsPeriod {
    // By design, 2 % of quiet windows deviate. The noise of this one is far from that limit.
    let mut window = period(WINDOW_SIZE.length(), 4000);
    for series in &mut window.series {
        if kinds.contains(&series.kind) {
            for reading in &mut series.readings[WINDOW_SIZE.before..] {
                *reading *= factor;
            }
        }
    }
    window
}

fn deviating(normal: &MetricsPeriod, window: &MetricsPeriod) -> Vec<MetricKind> {
    let evidence = NormalRanges::learn(normal, WINDOW_SIZE).measure_deviations(window);
    let all = evidence.nodes.values().flat_map(|node| &node.deviations);
    all.filter(|(_, deviation)| deviation.is_significant())
        .map(|(kind, _)| *kind)
        .collect()
}

#[test]
fn finds_harmful_deviations_that_traffic_does_not_explain() {
    let normal = period(200, 0);
    for (kinds, factor, expected) in [
        (vec![], 1.0, vec![]),
        (vec![Latency, Availability], 5.0, vec![Latency]),
        (vec![Latency, Availability], 0.9, vec![Availability]),
        (vec![Traffic, Cpu], 1.8, vec![]),
        (vec![Cpu], 4.0, vec![Cpu]),
    ] {
        let found = deviating(&normal, &incident(&kinds, factor));
        assert_eq!(found, expected, "{kinds:?} times {factor}");
    }
}

#[test]
fn is_independent_of_units_and_missing_values() {
    let mut periods = [period(200, 0), incident(&[Latency], 5.0)];
    for series in periods.iter_mut().flat_map(|period| &mut period.series) {
        series.readings[WINDOW_SIZE.before] = f64::NAN;
        for reading in &mut series.readings {
            *reading /= 1e6;
        }
    }
    assert_eq!(deviating(&periods[0], &periods[1]), [Latency]);
}

#[test]
fn finds_nothing_without_enough_values() {
    let (normal, slow) = (period(200, 0), incident(&[Latency], 5.0));
    assert_eq!(deviating(&normal.window(0, 10), &slow), []);
    assert_eq!(deviating(&normal, &slow.window(1000, 7)), []);
    assert_eq!(deviating(&normal, &MetricsPeriod::default()), []);
}
