//! `picket bench graph`: measures the service graph at a given size: updates, and queries for the
//! blast radius.

use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::hint::black_box;
use std::time::Instant;

/// Maximum number of services that a service calls.
const CALLEES_MAX: u32 = 4;
/// Number of timed blast radius queries, and of timed edge updates. The median is reported.
const REPEATS: usize = 2001;

/// Options of the service graph benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct GraphOptions {
    /// Number of services.
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(2..=20_000))]
    services: u32,
    /// Seed for the graph's edges.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// The results. Times are wall-clock times.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct GraphReport {
    pub services: usize,
    pub edges: usize,
    /// Median time to find all direct and indirect callers of a random service.
    pub blast_radius_us_p50: f64,
    /// Median time to record a call on a known edge.
    pub update_us_p50: f64,
    /// Mean number of direct and indirect callers. It shows how large the queries were.
    pub dependants_mean: f64,
}

/// Runs the measurement and prints the results.
///
/// # Errors
/// Returns an error if the report cannot be written as JSON.
pub fn run(options: &GraphOptions) -> anyhow::Result<()> {
    let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
    let services: Vec<_> = (0..options.services)
        .map(|n| ServiceId::new("bench", &format!("ns-{}", n % 50), &format!("service-{n}")))
        .collect();
    let mut graph = ServiceGraph::default();
    let mut calls = Vec::new();
    // Services only call services later in the list, as in layered systems. This avoids cycles, and
    // most services depend on the last ones.
    for caller in 0..options.services {
        graph.observe_service(&services[caller as usize]);
        for _ in 0..rng.random_range(0..=CALLEES_MAX) {
            let callee = rng.random_range(caller..options.services);
            calls.push((caller as usize, callee as usize));
            graph.observe_call(
                &services[caller as usize],
                &services[callee as usize],
                Timestamp(0),
                1,
            );
        }
    }
    let mut drawn = |most: usize| rng.random_range(0..most);
    let (mut asked, mut updated, mut dependants) = (Vec::new(), Vec::new(), 0);
    for _ in 0..REPEATS {
        let service = &services[drawn(services.len())];
        let begun = Instant::now();
        let found = black_box(graph.dependants(service));
        asked.push(begun.elapsed());
        dependants += found.len();
        if let Some((caller, callee)) = (!calls.is_empty()).then(|| calls[drawn(calls.len())]) {
            let begun = Instant::now();
            graph.observe_call(&services[caller], &services[callee], Timestamp(1), 1);
            updated.push(begun.elapsed());
        }
    }
    let median_us = |mut times: Vec<std::time::Duration>| {
        times.sort();
        times
            .get(times.len() / 2)
            .map_or(0.0, |time| time.as_secs_f64() * 1e6)
    };
    let report = GraphReport {
        services: graph.services().count(),
        edges: graph.snapshot().calls.len(),
        blast_radius_us_p50: median_us(asked),
        update_us_p50: median_us(updated),
        dependants_mean: dependants as f64 / REPEATS as f64,
    };
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    let GraphReport {
        services,
        edges,
        blast_radius_us_p50,
        update_us_p50,
        dependants_mean,
    } = report;
    println!(
        "{services} services, {edges} edges: blast radius query {blast_radius_us_p50:.1} us \
         ({dependants_mean:.0} dependants), edge update {update_us_p50:.2} us"
    );
    Ok(())
}
