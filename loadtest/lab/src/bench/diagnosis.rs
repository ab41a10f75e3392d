//! `picket bench diagnosis`: measures how long the built-in reasoner takes for one incident, with
//! many runbooks and a large service graph.

use picket_built_in_agents::{built_in_catalogue, built_in_documents};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::graph::ServiceGraph;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, Incident, IncidentStatus};
use picket_core::knowledge::Document;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use picket_embedding::{BertEmbedder, model};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::sync::Arc;
use std::time::Instant;

/// Maximum number of services that a service calls.
const CALLEES_MAX: usize = 3;
/// The time at which the incidents are diagnosed.
const NOW: Timestamp = Timestamp(1_767_600_000_000);

/// Options of the diagnosis benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct DiagnosisOptions {
    /// Number of runbooks: the built-in ones and variants of them.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    runbooks: u32,
    /// Number of services in the graph.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(10..=10_000))]
    services: u32,
    /// Number of distinct incidents to diagnose.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    incidents: u32,
    /// Seed for the graph and the incidents.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// The results. Times are wall-clock times.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct DiagnosisReport {
    pub runbooks: u32,
    /// Number of services in the graph.
    pub services: u32,
    pub incidents: u32,
    /// Number of incidents whose cause was named.
    pub named: u32,
    /// Median time of a diagnosis.
    pub diagnosis_ms_p50: f64,
    /// 95th percentile of the time of a diagnosis.
    pub diagnosis_ms_p95: f64,
    /// Time to split, index and embed the runbooks.
    pub index_s: f64,
}

/// Runs the measurement and prints the results.
///
/// # Errors
/// Returns an error if the model is missing or fails.
pub fn run(options: &DiagnosisOptions) -> anyhow::Result<()> {
    let begun = Instant::now();
    let embedder = Arc::new(BertEmbedder::load(&model::locate()?)?);
    let retriever = Arc::new(Retriever::new(
        generate_runbooks(options.runbooks as usize),
        Some(embedder),
    )?);
    let index_s = begun.elapsed().as_secs_f64();
    let engine = EvidenceEngine::new(built_in_catalogue(), retriever, EngineSettings::default());
    let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
    let services: Vec<_> = (0..options.services)
        .map(|n| ServiceId::new("bench", &format!("ns-{}", n % 20), &format!("service-{n}")))
        .collect();
    let graph = Arc::new(generate_graph(&services, &mut rng));
    let (mut times, mut named) = (Vec::new(), 0);
    for number in 0..options.incidents {
        let (incident, context) = generate_incident(number, &services, &graph, &mut rng);
        let started = Instant::now();
        let diagnosis = engine.diagnose_sync(&incident, &context)?;
        times.push(started.elapsed().as_secs_f64() * 1e3);
        named += u32::from(diagnosis.named_cause().is_some());
    }
    times.sort_by(f64::total_cmp);
    let at = |share: f64| times[((times.len() - 1) as f64 * share).round() as usize];
    let report = DiagnosisReport {
        runbooks: options.runbooks,
        services: options.services,
        incidents: options.incidents,
        named,
        diagnosis_ms_p50: at(0.50),
        diagnosis_ms_p95: at(0.95),
        index_s,
    };
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    let DiagnosisReport {
        runbooks,
        services,
        incidents,
        diagnosis_ms_p50,
        diagnosis_ms_p95,
        ..
    } = report;
    println!(
        "{incidents} incidents among {services} services with {runbooks} runbooks: \
         {diagnosis_ms_p50:.1} ms each, p95 {diagnosis_ms_p95:.1} ms; the cause was named in \
         {named}; the knowledge base was indexed in {index_s:.1} s"
    );
    Ok(())
}

/// Returns `count` runbooks: those that ship with Picket, and variants of them. A variant has the
/// same content for another system, as large collections often do.
fn generate_runbooks(count: usize) -> Vec<Document> {
    let shipped = built_in_documents();
    (0..count)
        .map(|number| {
            let mut document = shipped[number % shipped.len()].clone();
            let copy = number / shipped.len();
            if copy > 0 {
                document.id = format!("{}-{copy}", document.id).into();
                document.title = format!("{} (platform {copy})", document.title);
                document.text = format!(
                    "{}\n\n## Platform {copy}\n\nApplies to installations of generation {copy}.\n",
                    document.text
                );
            }
            document
        })
        .collect()
}

/// Creates a connected graph without cycles: services only call services with higher numbers.
fn generate_graph(services: &[ServiceId], rng: &mut ChaCha8Rng) -> ServiceGraph {
    let mut graph = ServiceGraph::default();
    for (number, service) in services.iter().enumerate() {
        graph.observe_service(service);
        for _ in 0..CALLEES_MAX {
            if number + 1 < services.len() {
                let callee = rng.random_range(number + 1..services.len());
                graph.observe_call(service, &services[callee], NOW, 10);
            }
        }
    }
    graph
}

/// Creates an incident. One service has one of four kinds of problems, and its direct and indirect
/// callers are slow or fail.
fn generate_incident(
    number: u32,
    services: &[ServiceId],
    graph: &Arc<ServiceGraph>,
    rng: &mut ChaCha8Rng,
) -> (Incident, DiagnosisContext) {
    let root = services[rng.random_range(services.len() / 2..services.len())].clone();
    let onset = NOW.plus_ms(-70_000);
    let anomaly = |service: &ServiceId, symptom, detector, onset: Timestamp| Anomaly {
        service: service.clone(),
        pod: None,
        symptom,
        detector,
        series: "bench".to_owned(),
        score: 8.0,
        direction: Direction::Up,
        value: 1.0,
        expected: 0.1,
        onset,
        last_seen: NOW,
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    };
    let own: &[Symptom] = match number % 4 {
        0 => &[Symptom::OomKilled, Symptom::Restarts],
        1 => &[Symptom::ErrorRateHigh, Symptom::LatencyHigh],
        2 => &[
            Symptom::LatencyHigh,
            Symptom::ConnectionsSaturated,
            Symptom::CpuLow,
        ],
        _ => &[Symptom::LatencyHigh],
    };
    let mut anomalies: Vec<_> = own
        .iter()
        .map(|s| anomaly(&root, *s, DetectorKind::Baseline, onset))
        .collect();
    let callers: Vec<_> = graph.dependants(&root).into_keys().take(30).collect();
    for caller in &callers {
        anomalies.push(anomaly(
            caller,
            Symptom::LatencyHigh,
            DetectorKind::Baseline,
            onset.plus_ms(5_000),
        ));
    }
    let mut touched = vec![root.clone()];
    touched.extend(callers);
    let readings = touched.iter().map(|service| {
        let readings = Readings {
            memory_limit_bytes: Some(268_435_456.0),
            memory_working_set_max_bytes: Some(260_000_000.0),
            cpu_utilization: Some(0.3),
            replicas_desired: Some(3),
            request_rate: Some(50.0),
            request_rate_usual: Some(50.0),
            revision: Some((4, 3)),
            ..Readings::default()
        };
        (service.clone(), readings)
    });
    let changes = (number % 4 == 1).then(|| ChangeEvent {
        service: root.clone(),
        kind: ChangeKind::Deployment,
        at: onset.plus_ms(-20_000),
        what: "revision 4 rolled out".to_owned(),
        release: None,
    });
    let context = DiagnosisContext {
        graph: graph.clone(),
        facts: None,
        changes: changes.into_iter().collect(),
        readings: readings.collect(),
        reliability: Default::default(),
        post_mortems: Default::default(),
        mitigations: picket_core::mitigation::MitigationScope::default(),
        notes: Default::default(),
        now: NOW,
    };
    let incident = Incident {
        id: format!("bench-{number}").into(),
        agent: AgentKind::Sre,
        fingerprint: String::new(),
        service: root,
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        subgraph: graph.calls_around(&touched),
        services: touched,
        severity: Severity::Three,
        opened_at: onset.plus_ms(15_000),
        onset,
        updated_at: NOW,
        status: IncidentStatus::Open,
        anomalies,
    };
    (incident, context)
}
