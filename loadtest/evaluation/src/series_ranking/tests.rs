//! Tests with small handwritten graphs for which the right answer is obvious.

use super::{
    Alert, CallGraph, IncidentWindowSize, MetricKind, MetricsPeriod, NormalRanges, Series,
    SuspectRanking, rank_suspects,
};
use MetricKind::{Availability, Cpu, Latency, Network, Traffic};

const WINDOW_SIZE: IncidentWindowSize = IncidentWindowSize {
    before: 3,
    during: 4,
};
const ROWS: usize = 200;

/// A shop: front calls cart and search, and cart calls store.
struct ShopFixture {
    normal: MetricsPeriod,
    incident: MetricsPeriod,
    graph: CallGraph,
}

/// Reproducible noise of 3 % around 1, different for every series.
fn noise(row: usize, seed: usize) -> f64 {
    let mixed = (row * 7919 + seed * 104_729 + 12_345) % 1009;
    1.0 + 0.06 * (mixed as f64 / 1009.0 - 0.5)
}

impl ShopFixture {
    fn new(kinds: &[MetricKind]) -> Self {
        let mut graph = CallGraph::default();
        for (caller, callee) in [("front", "cart"), ("front", "search"), ("cart", "store")] {
            graph.add_call(caller, callee);
        }
        let mut shop = Self {
            normal: MetricsPeriod::default(),
            incident: MetricsPeriod::default(),
            graph,
        };
        for (n, (node, level)) in [
            ("front", 100.0),
            ("cart", 40.0),
            ("search", 60.0),
            ("store", 20.0),
        ]
        .into_iter()
        .enumerate()
        {
            for (k, kind) in kinds.iter().enumerate() {
                let make = |rows: usize, from: usize| Series {
                    node: node.to_owned(),
                    instance: String::new(),
                    metric: format!("{kind:?}"),
                    kind: *kind,
                    readings: (0..rows)
                        .map(|row| level * noise(from + row, n * 10 + k))
                        .collect(),
                };
                shop.normal.series.push(make(ROWS, 0));
                shop.incident.series.push(make(WINDOW_SIZE.length(), 5000));
            }
        }
        shop
    }

    /// Multiplies a node's values of one kind, beginning at step `from` of the incident.
    fn multiply_metric(&mut self, node: &str, kind: MetricKind, by: f64, from: usize) -> &mut Self {
        let of = |s: &&mut Series| s.node == node && s.kind == kind;
        for series in self.incident.series.iter_mut().filter(of) {
            series
                .readings
                .iter_mut()
                .skip(WINDOW_SIZE.before + from)
                .for_each(|v| *v *= by);
        }
        self
    }

    fn rank(&self, kind: Option<MetricKind>) -> SuspectRanking {
        let evidence =
            NormalRanges::learn(&self.normal, WINDOW_SIZE).measure_deviations(&self.incident);
        rank_suspects(
            &evidence,
            &self.graph,
            &Alert {
                node: "front".to_owned(),
                kind,
            },
        )
    }

    fn named_cause(&self, kind: Option<MetricKind>) -> String {
        let ranking = self.rank(kind);
        assert!(ranking.stands_out, "{ranking:?}");
        ranking.suspects[0].node.clone()
    }
}

#[test]
fn names_no_cause_without_deviations() {
    for kind in [None, Some(Latency), Some(Availability)] {
        let ranking = ShopFixture::new(&[Latency, Availability, Traffic, Cpu]).rank(kind);
        assert!(
            !ranking.stands_out && ranking.cause().is_none(),
            "{ranking:?}"
        );
        assert_eq!(
            ranking.suspects.len(),
            4,
            "all nodes should be ranked even if no cause is reported"
        );
    }
}

#[test]
fn a_slow_callee_explains_its_callers() {
    let mut shop = ShopFixture::new(&[Latency, Traffic]);
    shop.multiply_metric("store", Latency, 5.0, 0)
        .multiply_metric("cart", Latency, 3.0, 0)
        .multiply_metric("front", Latency, 1.6, 0);
    let ranking = shop.rank(Some(Latency));
    let order: Vec<_> = ranking.suspects.iter().map(|s| s.node.as_str()).collect();
    assert_eq!(order[0], "store", "{ranking:?}");
    let sentences = ranking.cause().unwrap().reasons.join("; ");
    assert!(
        sentences.contains("latency rose")
            && sentences.contains("first at step +0")
            && sentences.contains("callers also deviate: cart"),
        "{sentences}"
    );
}

#[test]
fn caller_keeps_unexplained_blame() {
    let mut shop = ShopFixture::new(&[Latency, Traffic]);
    shop.multiply_metric("store", Latency, 1.3, 0)
        .multiply_metric("cart", Latency, 6.0, 0)
        .multiply_metric("front", Latency, 2.0, 0);
    assert_eq!(shop.named_cause(Some(Latency)), "cart");
}

#[test]
fn blames_slow_caller_of_healthy_callees() {
    let mut shop = ShopFixture::new(&[Latency, Traffic]);
    shop.multiply_metric("front", Latency, 3.0, 0);
    assert_eq!(shop.named_cause(Some(Latency)), "front");
}

#[test]
fn availability_alert_is_blamed_on_failing_callee() {
    let mut shop = ShopFixture::new(&[Availability, Latency, Traffic]);
    shop.multiply_metric("search", Availability, 0.90, 0)
        .multiply_metric("front", Availability, 0.95, 0)
        .multiply_metric("cart", Latency, 4.0, 0);
    assert_eq!(
        shop.named_cause(Some(Availability)),
        "search",
        "an availability alert should be blamed on the failing node, not the slow one"
    );
}

#[test]
fn blames_caller_for_lost_traffic() {
    let mut shop = ShopFixture::new(&[Latency, Traffic]);
    // The cart returns errors before it calls the store.
    shop.multiply_metric("store", Traffic, 0.05, 0);
    let ranking = shop.rank(None);
    assert_eq!(ranking.suspects[0].node, "cart", "{ranking:?}");
    assert!(
        ranking.suspects[0].reasons[0].contains("store lost its traffic"),
        "{ranking:?}"
    );
    // There are fewer users, so all nodes lose traffic equally and none is to blame.
    let mut fewer = ShopFixture::new(&[Latency, Traffic]);
    for node in ["front", "cart", "search", "store"] {
        fewer.multiply_metric(node, Traffic, 0.3, 0);
    }
    assert!(!fewer.rank(None).stands_out);
}

#[test]
fn cpu_usage_counts_only_if_traffic_does_not_explain_it() {
    let mut shop = ShopFixture::new(&[Latency, Traffic, Cpu]);
    // Traffic and CPU time rise and fall together over the day.
    for period in [&mut shop.normal, &mut shop.incident] {
        let tide = |row: usize| 1.0 + 0.5 * (row as f64 / 9.0).sin();
        for series in period
            .series
            .iter_mut()
            .filter(|s| matches!(s.kind, Traffic | Cpu))
        {
            series
                .readings
                .iter_mut()
                .enumerate()
                .for_each(|(row, v)| *v *= tide(row));
        }
    }
    let mut surge = ShopFixture {
        normal: shop.normal.clone(),
        incident: shop.incident.clone(),
        graph: shop.graph.clone(),
    };
    for node in ["front", "cart", "search", "store"] {
        surge
            .multiply_metric(node, Traffic, 1.8, 0)
            .multiply_metric(node, Cpu, 1.8, 0);
    }
    assert!(!surge.rank(None).stands_out, "{:?}", surge.rank(None));
    shop.multiply_metric("search", Cpu, 4.0, 0)
        .multiply_metric("front", Latency, 1.3, 0);
    assert_eq!(shop.named_cause(None), "search");
}

#[test]
fn blames_callee_even_if_intermediate_caller_shows_no_deviation() {
    let mut shop = ShopFixture::new(&[Latency, Traffic, Network]);
    shop.multiply_metric("store", Network, 20.0, 0)
        .multiply_metric("front", Latency, 1.3, 0);
    assert_eq!(shop.named_cause(None), "store");
}

#[test]
fn blames_caller_of_new_node() {
    let mut shop = ShopFixture::new(&[Availability, Traffic]);
    shop.multiply_metric("store", Availability, 0.8, 0)
        .multiply_metric("cart", Availability, 0.9, 0)
        .multiply_metric("front", Availability, 0.95, 0);
    shop.graph.add_call("store", "misspelt");
    let readings = vec![0.0; WINDOW_SIZE.length()];
    let (node, metric) = ("misspelt".to_owned(), "Availability".to_owned());
    shop.incident.series.push(Series {
        node,
        instance: String::new(),
        metric,
        kind: Availability,
        readings,
    });
    assert_eq!(shop.named_cause(Some(Availability)), "store");
}

#[test]
fn small_deviations_add_up_without_call_graph() {
    let mut shop = ShopFixture::new(&[Latency, Traffic, Cpu]);
    shop.graph = CallGraph::default();
    shop.multiply_metric("cart", Latency, 1.04, 0)
        .multiply_metric("cart", Cpu, 1.04, 0)
        .multiply_metric("search", Latency, 1.03, 0);
    let ranking = shop.rank(None);
    assert_eq!(ranking.suspects[0].node, "cart", "{ranking:?}");
    assert!(
        !ranking.stands_out,
        "small deviations should affect the ranking, but no cause should be reported"
    );
    shop.multiply_metric("front", Latency, 1.045, 0);
    assert_eq!(
        shop.rank(None).suspects[0].node,
        "cart",
        "the alerting node's own latency should not make it the top suspect"
    );
}

#[test]
fn ranking_is_independent_of_units_and_missing_values() {
    let mut shop = ShopFixture::new(&[Latency, Availability, Traffic, Cpu]);
    shop.multiply_metric("store", Latency, 5.0, 1)
        .multiply_metric("cart", Latency, 3.0, 1)
        .multiply_metric("front", Latency, 1.6, 1);
    let before = shop.rank(None);
    for period in [&mut shop.normal, &mut shop.incident] {
        for series in &mut period.series {
            let unit = match series.kind {
                Latency => 1000.0,
                Availability => 0.01,
                Traffic => 1.0 / 60.0,
                _ => 0.001,
            };
            series.readings.iter_mut().for_each(|v| *v *= unit);
        }
    }
    let after = shop.rank(None);
    assert_eq!(before.stands_out, after.stands_out);
    for (a, b) in before.suspects.iter().zip(&after.suspects) {
        assert!(
            a.node == b.node && (a.blame - b.blame).abs() < 1e-9,
            "{a:?} {b:?}"
        );
    }
    shop.incident
        .series
        .iter_mut()
        .for_each(|s| s.readings[WINDOW_SIZE.before] = f64::NAN);
    shop.normal
        .series
        .iter_mut()
        .for_each(|s| s.readings[17] = f64::NAN);
    assert_eq!(shop.named_cause(None), "store");
}

#[test]
fn handles_cycles_empty_windows_and_unknown_nodes() {
    let mut shop = ShopFixture::new(&[Latency, Traffic]);
    shop.graph.add_call("store", "front");
    shop.graph.add_call("store", "cart");
    shop.multiply_metric("store", Latency, 5.0, 0)
        .multiply_metric("cart", Latency, 5.0, 0)
        .multiply_metric("front", Latency, 5.0, 0);
    let ranking = shop.rank(None);
    let blame: f64 = ranking.suspects.iter().map(|s| s.blame).sum();
    assert!(
        (blame - 1.0).abs() < 1e-6,
        "the shares of blame should add up to 1: {ranking:?}"
    );
    let evidence = NormalRanges::learn(&shop.normal, WINDOW_SIZE)
        .measure_deviations(&MetricsPeriod::default());
    assert_eq!(
        rank_suspects(
            &evidence,
            &shop.graph,
            &Alert {
                node: "nobody".to_owned(),
                kind: None
            }
        ),
        SuspectRanking::default()
    );
    let silent = shop.incident.window(1000, WINDOW_SIZE.length());
    let evidence = NormalRanges::learn(&shop.normal, WINDOW_SIZE).measure_deviations(&silent);
    assert!(
        !rank_suspects(
            &evidence,
            &shop.graph,
            &Alert {
                node: "front".to_owned(),
                kind: None
            }
        )
        .stands_out
    );
    let short = shop.normal.window(0, 10);
    assert!(
        NormalRanges::learn(&short, WINDOW_SIZE)
            .measure_deviations(&shop.incident)
            .nodes
            .values()
            .all(|n| n.deviations.is_empty())
    );
}
