//! `picket bench policy`: measures how long it takes to decide on a proposed action, in the agent's
//! local policy check and in the coordinator.

use anyhow::bail;
use picket_adapters::clock::wall_clock;
use picket_agent_runtime::AgentPolicyCheck;
use picket_coordinator::{NodeConfig, RaftTimers, pki, serve_on};
use picket_coordinator_client::CoordinatorClient;
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::{Answer, Command};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, Principal, ServiceId};
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, SafetyPolicyEngine as _};
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_state_machine::Settings;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

const CLUSTER: &str = "bench";
/// Number of decisions after which the facts are posted again. This keeps them fresh, and posting
/// them is not measured.
const DECISIONS_BETWEEN_FACTS_UPDATES: usize = 50;
/// Number of services whose facts fit into one command (1 MiB). In a larger cluster, proposals
/// target only this many services.
const SERVICES_PER_FACTS_COMMAND: usize = 3000;

/// Options of the policy benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct PolicyOptions {
    /// Number of services, with four pods each.
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(20..=10_000))]
    services: u32,
    /// Number of proposals. They cycle through the services.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    decisions: u32,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// The results. Times are wall-clock times.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct PolicyReport {
    /// Number of services in the facts for the agent's own policy check.
    pub services: u32,
    /// Number of services that the coordinator knows, limited to those that fit into one command.
    pub services_coordinator: u32,
    /// Number of proposals.
    pub decisions: u32,
    /// Number of permitted proposals.
    pub permitted: u32,
    /// Median time of the agent's local policy check.
    pub policy_us_p50: f64,
    /// 95th percentile of the time of the agent's local policy check.
    pub policy_us_p95: f64,
    /// Median time of the local policy check plus the coordinator's decision. The decision arrives
    /// over mutual TLS, after at least two of three nodes have stored the proposal on disk.
    pub decision_ms_p50: f64,
    /// 95th percentile of the time of the local policy check plus the coordinator's decision.
    pub decision_ms_p95: f64,
}

/// Runs the measurement and prints the results.
///
/// # Errors
/// Returns an error if the coordinator cannot be started or does not answer.
pub async fn run(options: &PolicyOptions) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let report = run_benchmark(options, folder.path()).await?;
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    let PolicyReport {
        services,
        services_coordinator,
        decisions,
        permitted,
        policy_us_p50,
        policy_us_p95,
        decision_ms_p50,
        decision_ms_p95,
    } = report;
    println!(
        "{decisions} proposals in a cluster of {services} services ({permitted} permitted): policy \
         check p50 {policy_us_p50:.0} us, p95 {policy_us_p95:.0} us; including the coordinator's \
         decision ({services_coordinator} services) p50 {decision_ms_p50:.1} ms, p95 \
         {decision_ms_p95:.1} ms"
    );
    Ok(())
}

async fn run_benchmark(options: &PolicyOptions, folder: &Path) -> anyhow::Result<PolicyReport> {
    let (agent, observer, human) = (
        Principal::Agent(AgentKind::Sre),
        Principal::Observer(CLUSTER.into()),
        Principal::Human("bench".into()),
    );
    let mut principals: Vec<_> = (1..=3).map(Principal::Node).collect();
    let actuator = Principal::Actuator(CLUSTER.into());
    principals.extend([&agent, &observer, &actuator, &human].map(Clone::clone));
    let keys = folder.join("pki");
    pki::init_demo(&keys, &principals, &["127.0.0.1".to_owned()])?;
    let (mut listeners, mut addresses) = (Vec::new(), BTreeMap::new());
    for id in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        addresses.insert(id, listener.local_addr()?.to_string());
        listeners.push((id, listener));
    }
    let mut nodes = Vec::new();
    for (id, listener) in listeners {
        let config = NodeConfig {
            id,
            listen: addresses[&id].clone(),
            peers: addresses.clone(),
            data_dir: folder.join(format!("node-{id}")),
            pki_dir: keys.clone(),
            settings: Settings {
                demonstration: true,
                ..Settings::default()
            },
            clock: Arc::new(wall_clock),
            bootstrap: id == 1,
            timers: RaftTimers::default(),
        };
        nodes.push(serve_on(listener, config).await?);
    }
    let endpoints: Vec<_> = addresses.into_values().collect();
    let client = |who: &Principal| CoordinatorClient::from_pki_dir(&keys, who, endpoints.clone());
    // In a cluster without an actuator, the coordinator permits nothing.
    client(&actuator)?
        .submit("register".into(), Command::Register)
        .await?;
    let report = measure_decisions(
        options,
        &client(&agent)?,
        &client(&observer)?,
        &client(&human)?,
    )
    .await;
    for node in nodes {
        node.shutdown().await;
    }
    report
}

async fn measure_decisions(
    options: &PolicyOptions,
    agent: &CoordinatorClient,
    observer: &CoordinatorClient,
    human: &CoordinatorClient,
) -> anyhow::Result<PolicyReport> {
    let epoch = match observer
        .submit("register".into(), Command::Register)
        .await?
    {
        Answer::Epoch { epoch } => epoch,
        other => bail!("the observer cannot register: {other:?}"),
    };
    let granted = Command::SetPhase {
        agent: AgentKind::Sre,
        phase: Phase::Autonomous,
        stop_epoch: 0,
        why: "bench".into(),
    };
    human.submit("grant".into(), granted).await?;
    let mut facts = healthy_cluster_facts(options.services, epoch);
    let whole_cluster = facts.clone();
    while facts.services.len() > SERVICES_PER_FACTS_COMMAND {
        facts.services.pop_last();
    }
    let early = AgentPolicyCheck::default();
    let (mut alone, mut whole, mut permitted) = (Vec::new(), Vec::new(), 0);
    let services: Vec<ServiceId> = facts.services.keys().cloned().collect();
    for n in 0..options.decisions as usize {
        if n % DECISIONS_BETWEEN_FACTS_UPDATES == 0 {
            facts.seq += 1;
            facts.echo = observer.status().await?.now;
            observer
                .submit(
                    format!("facts-{n}").into(),
                    Command::PostFacts {
                        facts: Box::new(facts.clone()),
                    },
                )
                .await?;
        }
        let proposal = build_proposal(n, services[n % services.len()].clone(), facts.echo);
        let begun = Instant::now();
        let broken = early.check(&proposal, &whole_cluster, facts.echo);
        alone.push(begun.elapsed());
        if !broken.is_empty() {
            bail!("the early check rejected a valid proposal: {broken:?}");
        }
        let answer = agent
            .submit(
                format!("propose-{n}").into(),
                Command::Propose {
                    proposal: Box::new(proposal),
                },
            )
            .await?;
        whole.push(begun.elapsed());
        match answer {
            Answer::Decided { decision, .. } => {
                permitted += u32::from(decision.as_str() == "permitted")
            }
            other => bail!("unexpected response to a proposal: {other:?}"),
        }
    }
    let (alone, whole) = (sorted(alone), sorted(whole));
    Ok(PolicyReport {
        services: options.services,
        services_coordinator: services.len() as u32,
        decisions: options.decisions,
        permitted,
        policy_us_p50: quantile_s(&alone, 0.50) * 1e6,
        policy_us_p95: quantile_s(&alone, 0.95) * 1e6,
        decision_ms_p50: quantile_s(&whole, 0.50) * 1e3,
        decision_ms_p95: quantile_s(&whole, 0.95) * 1e3,
    })
}

fn sorted(mut times: Vec<Duration>) -> Vec<Duration> {
    times.sort();
    times
}

/// Returns the quantile `share` of sorted times, in seconds.
fn quantile_s(times: &[Duration], share: f64) -> f64 {
    times[((times.len() - 1) as f64 * share).round() as usize].as_secs_f64()
}

/// Returns the facts of a healthy cluster. Every service has callers in its own namespace.
fn healthy_cluster_facts(services: u32, observer_epoch: u64) -> ClusterFacts {
    let id = |n: u32| ServiceId::new(CLUSTER, &format!("ns-{}", n % 50), &format!("service-{n}"));
    let one = |n: u32| {
        let dependants = (1..=3).map(|k| id((n + 50 * k) % services)).collect();
        ServiceFacts {
            ready: 4,
            total: 4,
            desired: 4,
            tier: 2,
            dependants,
            namespaces_touched: vec![format!("ns-{}", n % 50)],
            guard: Guard::Free,
            kept_ready: Some(3),
            ..ServiceFacts::default()
        }
    };
    let services = (0..services).map(|n| (id(n), one(n))).collect();
    ClusterFacts {
        cluster: CLUSTER.into(),
        observer_epoch,
        seq: 0,
        echo: Timestamp(0),
        graph_version: 1,
        services,
    }
}

fn build_proposal(n: usize, service: ServiceId, evidence_echo: Timestamp) -> Proposal {
    Proposal {
        id: format!("p-{n}").into(),
        agent: AgentKind::Sre,
        incident: format!("i-{n}").into(),
        cause: Cause::MemoryLimitTooLow,
        severity: Severity::Three,
        confidence: 0.95,
        services_degraded: 1,
        symptoms: vec![Symptom::OomKilled],
        action: Action {
            remediation: Remediation::SetMemoryLimit {
                container: service.name.clone(),
                limit_bytes: 1 << 30,
            },
            service,
        },
        evidence_echo,
        replay: false,
        monthly_saving_usd: None,
        sentence: "more memory".into(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    }
}
