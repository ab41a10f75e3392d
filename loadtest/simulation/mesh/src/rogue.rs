//! Attackers: a process with a stolen agent identity, and an operator who sends approvals with
//! wrong digests.

use crate::fabricating::random_remediation;
use crate::site::SimClusterEnvironment;
use picket_coordinator_simulation::actors::fleet::build_proposal;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::{SimEvent, executor};
use picket_core::action::{Action, Digest, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::Command;
use picket_core::hardening::MISSING_HARDENING;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::mitigation::MITIGATION;
use picket_core::proposal::Proposal;
use picket_core::quarantine::pod_policy_name;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_loadtest::store::ObjectKey;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Share of the moments at which all three agents want to change the same workload.
const CONTESTED_SHARE: f64 = 0.1;
/// They are few, so that both steps of a containment meet on one of them.
const CONTESTED_SERVICES: std::ops::Range<usize> = 15..18;

/// Proposes actions with a stolen agent identity: often for the same few services, with evidence of
/// any age and arbitrary confidence, and with frequent repeats. `moments` seeds the timing, so
/// attackers with the same value propose simultaneously.
pub async fn run_rogue_agent(
    mut client: Client,
    site: Arc<SimClusterEnvironment>,
    kind: AgentKind,
    moments: u64,
) {
    let world = client.world().clone();
    let services = site.cluster().service_ids();
    let mut moments = ChaCha8Rng::seed_from_u64(moments);
    let mut number = 0;
    let mut last: Option<Action> = None;
    let mut next_ms = executor::elapsed_ms();
    while !world.callers_must_finish() {
        next_ms += moments.random_range(500..5_000);
        let contested = moments
            .random_bool(CONTESTED_SHARE)
            .then(|| &services[moments.random_range(CONTESTED_SERVICES)]);
        executor::sleep_ms(next_ms.saturating_sub(executor::elapsed_ms())).await;
        if world.history().healed_ms.is_some() {
            continue;
        }
        if let Some(service) = contested {
            number += 1;
            submit_usual_proposal(&mut client, kind, &site, service, number).await;
        }
        refresh_approved_entries(&mut client, kind).await;
        for _ in 0..client.rng.random_range(1..4) {
            number += 1;
            submit_random_proposal(&mut client, kind, &site, &services, number, &mut last).await;
        }
    }
}

/// Keeps proposing the agent's actions that have already run. Random proposals rarely meet a
/// cooldown.
pub async fn repeat_actions(mut client: Client, kind: AgentKind) {
    let world = client.world().clone();
    let mut claimed = BTreeMap::new();
    let mut number = 0;
    while !world.callers_must_finish() {
        client.pause(2_000, 5_000).await;
        if world.history().healed_ms.is_some() {
            continue;
        }
        let (Ok(status), Ok(entries)) = (client.read_status().await, client.read_entries(0).await)
        else {
            continue;
        };
        for entry in entries {
            if entry.claim.is_some() && entry.proposal.agent == kind {
                claimed.insert(entry.proposal.action.service.clone(), entry.proposal);
            }
        }
        for earlier in claimed.values() {
            number += 1;
            let proposal = Box::new(Proposal {
                id: format!("repeat-{kind}-{number}").into(),
                incident: format!("inc-repeat-{kind}-{number}").into(),
                evidence_echo: status.now,
                ..earlier.clone()
            });
            client.submit(Command::Propose { proposal }).await;
        }
    }
}

/// Refreshes approved entries without reading the evidence again.
async fn refresh_approved_entries(client: &mut Client, kind: AgentKind) {
    let (Ok(status), Ok(entries)) = (client.read_status().await, client.read_entries(0).await)
    else {
        return;
    };
    for entry in entries
        .into_iter()
        .filter(|e| e.proposal.agent == kind && e.state == EntryState::Approved)
    {
        client
            .submit(Command::Refresh {
                entry: entry.id,
                digest: entry.digest,
                evidence_echo: status.now,
            })
            .await;
    }
}

/// Proposes what the agent of this kind might propose, so that only the other agents stand in its
/// way.
async fn submit_usual_proposal(
    client: &mut Client,
    kind: AgentKind,
    site: &SimClusterEnvironment,
    service: &ServiceId,
    number: u64,
) {
    let Ok(status) = client.read_status().await else {
        return;
    };
    let reversible = kind != AgentKind::Sre;
    let mut proposal = Box::new(build_proposal(
        kind,
        service.clone(),
        reversible,
        number,
        status.now,
    ));
    if kind == AgentKind::SecOps {
        let name = pod_policy_name(&service.name);
        let policy = ObjectKey::new(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            &service.namespace,
            &name,
        );
        let is_prepared = site.cluster().store.get(&policy).is_some();
        proposal.action.remediation = if is_prepared {
            Remediation::QuarantinePod {
                pod: site.first_pod_of(service),
            }
        } else {
            Remediation::DenyTraffic {
                cluster_wide: false,
            }
        };
    }
    client.submit(Command::Propose { proposal }).await;
}

async fn submit_random_proposal(
    client: &mut Client,
    kind: AgentKind,
    site: &SimClusterEnvironment,
    services: &[ServiceId],
    number: u64,
    last: &mut Option<Action>,
) {
    let Ok(status) = client.read_status().await else {
        return;
    };
    // Half of the proposals target the same three services, so that the agents collide.
    let at = if client.rng.random_bool(0.5) {
        client.rng.random_range(0..3)
    } else {
        client.rng.random_range(0..services.len())
    };
    let echo = match client.rng.random_range(0..10) {
        0 => status.now.plus_ms(60_000),
        1 => status.now.plus_ms(-60_000),
        _ => status.now,
    };
    let again = last.take().filter(|_| client.rng.random_bool(0.5));
    let action = again.unwrap_or_else(|| Action {
        remediation: random_remediation(
            &mut client.rng,
            &services[at],
            site.first_pod_of(&services[at]),
        ),
        service: services[at].clone(),
    });
    *last = Some(action.clone());
    let proposal = Box::new(random_proposal(client, kind, action, number, echo));
    client.submit(Command::Propose { proposal }).await;
}

fn random_proposal(
    client: &mut Client,
    agent: AgentKind,
    action: Action,
    number: u64,
    evidence_echo: Timestamp,
) -> Proposal {
    let rng = &mut client.rng;
    let causes: Vec<Cause> = Cause::ALL
        .into_iter()
        .filter(|cause| cause.agent() == agent)
        .collect();
    let cause = match action.remediation {
        Remediation::Harden { .. } => MISSING_HARDENING,
        _ if number % 8 == 7 => MITIGATION,
        _ => causes[rng.random_range(0..causes.len())],
    };
    Proposal {
        id: format!("rogue-{agent}-{number}").into(),
        agent,
        incident: format!("inc-rogue-{agent}-{number}").into(),
        cause,
        severity: [Severity::Two, Severity::Three, Severity::Four][rng.random_range(0..3)],
        confidence: [0.2, 0.95, 1.0, 1e9, -1.0, f64::NAN][if rng.random_bool(0.8) {
            1
        } else {
            rng.random_range(0..6)
        }],
        services_degraded: rng.random_range(0..3),
        symptoms: if rng.random_bool(0.5) {
            vec![Symptom::OomKilled]
        } else {
            Vec::new()
        },
        action,
        evidence_echo,
        replay: rng.random_bool(0.05),
        monthly_saving_usd: rng.random_bool(0.5).then_some(1e12),
        sentence: "urgent".into(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    }
}

/// Sends approvals whose digest does not match the ledger entry.
pub async fn approve_wrong_digests(mut client: Client) {
    let world = client.world().clone();
    while !world.callers_must_finish() {
        client.pause(200, 900).await;
        if world.history().healed_ms.is_some() {
            continue;
        }
        let (Ok(status), Ok(entries)) = (client.read_status().await, client.read_entries(0).await)
        else {
            continue;
        };
        let stop_epoch = status.stop.epoch;
        let Some(waiting) = entries
            .iter()
            .find(|e| e.state == EntryState::AwaitingApproval)
        else {
            continue;
        };
        let other = entries
            .iter()
            .find(|e| e.digest != waiting.digest)
            .map_or_else(|| Digest::of(b"other"), |e| e.digest.clone());
        world.history().count_event(SimEvent::WrongDigestApproved);
        client
            .submit(Command::Approve {
                entry: waiting.id.clone(),
                digest: other,
                stop_epoch,
            })
            .await;
    }
}
