//! Runs the group under faults and checks the result.

use crate::clock;
use crate::group::NodeGroup;
use crate::namespaces::NetworkNamespaces;
use crate::nemesis;
use crate::register::Register;
use crate::schedule;
use crate::verdict::{self, RunReport};
use crate::writer::{ClientCallHistory, RegisterWriter, SharedState, register_scope};
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Number of clients.
const WRITER_COUNT: u32 = 20;
/// Number of registers, each with its own scope.
const REGISTER_COUNT: usize = 5;
/// Deadline of a writer's call. It is short, so that some outcomes stay unknown.
const WRITER_CALL_TIMEOUT_MS: u64 = 3_000;
/// After all faults have ended, every node must serve within this time. It allows for other load on
/// the machine.
const HEAL_DEADLINE_S: u64 = 45;
/// Deadline of a call that must be answered.
const LONG_TIMEOUT_MS: u64 = 40_000;

/// Options of a run.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct RunOptions {
    /// Seed for all random choices; random by default. Timing still differs between runs with the
    /// same seed.
    #[arg(long)]
    pub seed: Option<u64>,
    /// How long to inject faults.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
}

/// The principal used for the run's own calls.
#[must_use]
pub fn operator_principal() -> Principal {
    Principal::Human("chaos".into())
}

fn writer_principal(writer: u32) -> Principal {
    Principal::Human(format!("writer-{writer}"))
}

/// Starts the group, injects faults, heals them and checks the result.
///
/// # Errors
/// Returns an error if processes, files or the network cannot be controlled. A violated guarantee
/// is a finding, not an error.
pub async fn run(
    seed: u64,
    seconds: u64,
    namespaces: Option<NetworkNamespaces>,
) -> io::Result<RunReport> {
    let with_partitions = namespaces.is_some();
    let callers: Vec<_> = (0..WRITER_COUNT)
        .map(writer_principal)
        .chain([operator_principal()])
        .collect();
    let mut group = NodeGroup::start(&std::env::current_exe()?, &callers, namespaces)?;
    let ids = group.ids();
    let schedule = schedule::generate_schedule(seed, seconds, &ids, with_partitions);
    println!("seed {seed}: {} faults", schedule.len());
    schedule
        .iter()
        .for_each(|scheduled| println!("{scheduled}"));
    let result = run_schedule(&mut group, seed, seconds, &schedule).await;
    match &result {
        Ok(verdict) if verdict.findings.is_empty() => {}
        _ => println!("{}", group.log_tails()),
    }
    result
}

async fn run_schedule(
    group: &mut NodeGroup,
    seed: u64,
    seconds: u64,
    schedule: &[schedule::ScheduledFault],
) -> io::Result<RunReport> {
    let ids = group.ids();
    wait_until_serving(group).await?;
    let shared = Arc::new(SharedState {
        registers: (0..REGISTER_COUNT).map(|_| Register::default()).collect(),
        closing: AtomicBool::new(false),
    });
    let until_us = clock::now_us() + seconds * 1_000_000;
    let mut writers = Vec::new();
    for number in 0..WRITER_COUNT {
        let mut order = ids.clone();
        order.rotate_left(number as usize % ids.len());
        let client = group.client(&writer_principal(number), &order, WRITER_CALL_TIMEOUT_MS)?;
        writers.push(tokio::spawn(
            RegisterWriter::new(number, client, shared.clone(), seed).run_until_closed(),
        ));
    }
    let status_client = group.client(&operator_principal(), &ids, 1_000)?;
    let done = nemesis::inject_faults(group, schedule, &status_client, until_us).await?;
    println!(
        "healed; faults {:?}; successive leaders {:?}",
        done.faults, done.leaders
    );
    let mut findings = Vec::new();
    match wait_until_serving(group).await {
        Ok(took) => println!(
            "every node served {:.1} s after the faults ended",
            took.as_secs_f64()
        ),
        Err(error) => findings.push(format!("not healed: {error}")),
    }
    shared.closing.store(true, Ordering::Relaxed);
    let mut records = Vec::new();
    for writer in writers {
        records.push(writer.await.map_err(io::Error::other)?);
    }
    // Everything acknowledged must be on disk, so kill all processes before checking it.
    for id in &ids {
        group.sigkill(*id);
    }
    group.heal_all_faults()?;
    if let Err(error) = wait_until_serving(group).await {
        findings.push(format!(
            "the group did not recover after all nodes were killed: {error}"
        ));
    }
    let registers: Vec<_> = shared.registers.iter().map(Register::snapshot).collect();
    let mut verdict = verdict::check_run(&records, &registers);
    let (resent, lost) = resend_acknowledged(group, &records).await?;
    verdict.resent = resent;
    verdict.findings.extend(lost);
    verdict.findings.extend(findings);
    verdict.findings.extend(broken_invariants(group).await);
    verdict.findings.append(&mut group.unexpected_exits);
    verdict.findings.extend(group.panics());
    if done.leaders.len() < 2 || verdict.refused == 0 || verdict.unknown == 0 {
        verdict.findings.push(format!(
            "the faults had too little effect: leaders {:?}, {} stale accesses, {} unknown",
            done.leaders, verdict.refused, verdict.unknown
        ));
    }
    Ok(verdict)
}

/// Waits until each node has answered a new command and a read. Needs the
/// certificate of [`operator_principal`].
///
/// # Errors
/// Returns an error if a node does not answer before the deadline.
pub async fn wait_until_serving(group: &NodeGroup) -> io::Result<Duration> {
    let began_us = clock::now_us();
    for id in group.ids() {
        let client = group.client(&operator_principal(), &[id], HEAL_DEADLINE_S * 1_000)?;
        let left_us = (began_us + HEAL_DEADLINE_S * 1_000_000).saturating_sub(clock::now_us());
        let serving = async {
            let request_id = format!("serving-{id}-{began_us}");
            client
                .submit(
                    request_id.into(),
                    Command::ForgetAnswers {
                        requests: Vec::new(),
                    },
                )
                .await?;
            client.status().await
        };
        let served = tokio::time::timeout(Duration::from_micros(left_us), serving).await;
        served
            .map_err(|_| {
                io::Error::other(format!(
                    "node {id} did not serve within {HEAL_DEADLINE_S} s"
                ))
            })?
            .map_err(io::Error::other)?;
    }
    Ok(Duration::from_micros(clock::now_us() - began_us))
}

/// Resends every acknowledged command with its original id and expects the original response. A
/// command that the coordinator had lost would be applied again and get a different response.
async fn resend_acknowledged(
    group: &NodeGroup,
    records: &[ClientCallHistory],
) -> io::Result<(u64, Vec<String>)> {
    let mut asking = Vec::new();
    for (number, record) in records.iter().enumerate() {
        let mut order = group.ids();
        let by = number % order.len();
        order.rotate_left(by);
        let client = group.client(&writer_principal(number as u32), &order, LONG_TIMEOUT_MS)?;
        let acknowledged = record.acknowledged.clone();
        asking.push(tokio::spawn(resend_all(client, acknowledged)));
    }
    let (mut asked, mut lost) = (0, Vec::new());
    for record in asking {
        let (count, found) = record.await.map_err(io::Error::other)?;
        asked += count;
        lost.extend(found);
    }
    Ok((asked, lost))
}

async fn resend_all(
    client: CoordinatorClient,
    acknowledged: Vec<crate::writer::AcknowledgedCommand>,
) -> (u64, Vec<String>) {
    let (mut asked, mut lost) = (0, Vec::new());
    for known in acknowledged {
        asked += 1;
        match client
            .submit(known.request_id.as_str().into(), known.command.clone())
            .await
        {
            Ok(answer) if answer == known.answer => {}
            again => lost.push(format!(
                "{} was lost: the first answer was {:?}, but a retry got {again:?}",
                known.request_id, known.answer
            )),
        }
    }
    (asked, lost)
}

/// Returns the violations that the coordinator itself counted, and checks that no lease of a
/// finished client remains.
async fn broken_invariants(group: &NodeGroup) -> Vec<String> {
    let client = match group.client(&operator_principal(), &group.ids(), LONG_TIMEOUT_MS) {
        Ok(client) => client,
        Err(error) => return vec![format!("no client: {error}")],
    };
    let mut found = Vec::new();
    match client.status().await {
        Ok(status) => {
            let broken: Vec<_> = status
                .violations
                .iter()
                .filter(|(_, count)| **count > 0)
                .collect();
            if !broken.is_empty() {
                found.push(format!("the coordinator itself counted {broken:?}"));
            }
        }
        Err(error) => found.push(format!("no status: {error}")),
    }
    for number in 0..REGISTER_COUNT {
        let command = Command::QueueLease {
            scopes: vec![register_scope(number)],
            ttl_ms: 1_000,
            priority: Default::default(),
        };
        let until_us = clock::now_us() + HEAL_DEADLINE_S * 1_000_000;
        loop {
            match client
                .submit(format!("last-{number}").into(), command.clone())
                .await
            {
                Ok(Answer::Leased { .. }) => break,
                Ok(Answer::Waiting { .. }) if clock::now_us() < until_us => {
                    tokio::time::sleep(Duration::from_millis(100)).await
                }
                other => {
                    found.push(format!("scope {number} was never released: {other:?}"));
                    break;
                }
            }
        }
    }
    found
}
