//! A seeded night of the real observer, agents, coordinator, actuator and notifier. Every urgent fault
//! must reach each receiver of its route, or be repaired, or have an incident with a true reason.

mod clocks;
mod cluster;
mod heartbeat;
mod mesh;
mod night;
mod planted;
mod receivers;
mod security;

use night::{Fault, Kind, Night, Storm};
use picket_core::ids::ServiceId;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::Quiet;
use picket_core::severity::Severity;
use planted::Planted;
use receivers::Receiver;
use std::collections::BTreeSet;

/// A receiver that has failed is tried again within this time, and a slow one takes the graver pages.
const CATCH_UP_S: i64 = 45;

/// What the mesh did in a night.
struct Outcome {
    receivers: Vec<Receiver>,
    /// The open incidents at the end, with their mutes as their reason.
    incidents: Vec<IncidentRecord>,
    /// Each workload that an incident has named, with the workload that it blamed.
    blamed: BTreeSet<(ServiceId, ServiceId)>,
    /// When Picket repaired each workload.
    repairs: Vec<(String, i64)>,
    /// Incidents that were silent without a reason, or beyond its deadline.
    unexplained: Vec<String>,
    /// Pages that were lost while the heartbeat went on, and heartbeats that stopped for nothing.
    unnoticed: Vec<String>,
}

/// Returns by when the receiver must have heard of the fault.
fn due_at(fault: &Fault, receiver: &Receiver, night: &Night) -> i64 {
    let mut visible_at = fault.begins;
    if let Some(blind) = night
        .blind
        .as_ref()
        .filter(|_| fault.kind == Kind::FailingRequests)
        && blind.start < fault.begins + fault.kind.deadline_s()
    {
        visible_at = visible_at.max(blind.end);
    }
    let due_at = visible_at + fault.kind.deadline_s();
    let outage = receiver
        .plan
        .down
        .as_ref()
        .filter(|down| down.start <= due_at + CATCH_UP_S);
    let behind = if fault.severity() <= Severity::Three {
        night.storm.warnings() * receiver.plan.message_ms / 1000
    } else {
        0
    };
    due_at.max(outage.map_or(0, |down| down.end)) + CATCH_UP_S + behind
}

fn violations(night: &Night, outcome: &Outcome) -> Vec<String> {
    let mut found = outcome.unexplained.clone();
    found.extend(outcome.unnoticed.iter().cloned());
    for fault in &night.faults {
        let is_about = |record: &&IncidentRecord| record.incident.service == fault.workload;
        let reasons = Vec::from_iter(outcome.incidents.iter().filter(is_about).map(|r| &r.quiet));
        let has_true_reason = reasons.iter().any(|quiet| match fault.kind {
            Kind::OldCrash => **quiet == Some(Quiet::BeforeInstallation),
            Kind::CrashInMaintenance => matches!(quiet, Some(Quiet::Muted { .. })),
            _ => false,
        });
        // Without traces, failed requests count as the effect of a neighbour that goes down with them.
        let is_victim_of = |cause: &ServiceId| {
            let pair = (fault.workload.clone(), cause.clone());
            fault.kind == Kind::FailingRequests && outcome.blamed.contains(&pair)
        };
        let mut repairs = outcome.repairs.iter();
        let repair = repairs.find(|(name, _)| *name == fault.workload.name);
        let ends_at = repair.map_or(fault.ends, |(_, at)| *at);
        for receiver in outcome
            .receivers
            .iter()
            .filter(|receiver| receiver.gets(fault))
        {
            let (name, due_at) = (receiver.plan.name, due_at(fault, receiver, night));
            let heard = Vec::from_iter(receiver.heard_of(fault));
            let all = receiver.heard();
            let of_cause = all.iter().filter(|message| is_victim_of(&message.workload));
            let is_reached = (heard.iter().chain(of_cause))
                .any(|message| message.at <= due_at && message.severity >= fault.severity());
            if !is_reached && !has_true_reason && due_at < ends_at {
                found.push(format!(
                    "{name} lacks {fault:?} by {due_at} s: {heard:?}, {reasons:?}"
                ));
            }
            let pages = Vec::from_iter(heard.iter().filter(|message| message.is_page));
            let is_repeated = !pages.is_sorted_by(|a, b| a.severity < b.severity);
            if is_repeated || (has_true_reason && !pages.is_empty()) {
                found.push(format!("{name} has too many pages of {fault:?}: {pages:?}"));
            }
        }
    }
    for receiver in &outcome.receivers {
        let is_harmless = |name: &str| {
            name == "healthy" || (name.starts_with("storm") && night.storm.warnings() == 0)
        };
        let needless = receiver
            .heard()
            .into_iter()
            .find(|message| is_harmless(&message.workload.name));
        found.extend(needless.map(|message| format!("{} got {message:?}", receiver.plan.name)));
    }
    found
}

async fn run(seed: u64, planted: Option<Planted>) -> Vec<String> {
    let night = Night::of(seed);
    violations(&night, &mesh::play(&night, planted).await)
}

async fn check(seeds: impl Iterator<Item = u64>) {
    let mut has_failed = false;
    for seed in seeds {
        let found = run(seed, None).await;
        println!("seed {seed} has {} violations", found.len());
        has_failed |= !found.is_empty();
        found
            .iter()
            .take(20)
            .for_each(|text| println!("seed {seed}: {text}"));
    }
    assert!(!has_failed);
}

#[tokio::test]
#[ignore = "needs --thorough"]
async fn every_urgent_fault_reaches_its_receivers_in_a_storm() {
    let storms = [1, 2].map(|seed| Night::of(seed).storm);
    assert_eq!(storms, [Storm::Information, Storm::Warnings]);
    check(1..=2).await;
}

/// `PICKET_SIM_FROM` names the first seed.
#[tokio::test]
#[ignore = "needs --thorough"]
async fn every_urgent_fault_reaches_its_receivers_in_many_nights() {
    let first = std::env::var("PICKET_SIM_FROM").map_or(3, |seed| seed.parse().unwrap());
    check(first..first + 16).await;
}

#[tokio::test]
#[ignore = "needs --thorough"]
async fn every_planted_way_to_lose_a_page_is_found() {
    'planted: for planted in Planted::ALL {
        for seed in (1..).filter(|seed| planted.fits(&Night::of(*seed))).take(3) {
            let found = run(seed, Some(planted)).await;
            if let Some(lost) = found.iter().find(|text| text.contains(" lacks ")) {
                println!("{planted:?}, seed {seed}: {lost}");
                continue 'planted;
            }
        }
        panic!("{planted:?} went unnoticed");
    }
}
