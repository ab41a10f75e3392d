//! `picket top`.

use super::conclusions::format_advice;
use super::overview::{MeshOverview, OverviewReader};
use super::table;
use crate::setup::wiring::Wiring;
use picket_core::incident_record::IncidentRecord;
use picket_core::phase::Phase;
use picket_core::words::{IncidentWords, describe_decision, describe_state};
use std::io::IsTerminal as _;
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
/// Maximum rows per table in live mode, so that the output fits on the screen.
const LIVE_ROWS_MAX: usize = 10;

#[derive(Clone, Debug, clap::Args)]
pub struct TopOptions {
    /// Print once and exit. This is the default if the output is not a terminal.
    #[arg(long)]
    once: bool,
    /// Print JSON once and exit.
    #[arg(long)]
    json: bool,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator or the bus does not answer at the start.
pub async fn run(wiring: &Wiring, options: &TopOptions) -> anyhow::Result<()> {
    let reader = OverviewReader::connect(wiring).await?;
    let first = reader.read(0).await?;
    if options.json {
        return super::print_json(&first);
    }
    if options.once || !std::io::stdout().is_terminal() {
        print_overview(&first, usize::MAX);
        return Ok(());
    }
    let mut newest = anyhow::Ok(first);
    loop {
        std::print!("{CLEAR_SCREEN}");
        match newest {
            Ok(overview) => print_overview(&overview, LIVE_ROWS_MAX),
            Err(error) => println!("{error:#}; retrying"),
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
        newest = reader.read(0).await;
    }
}

/// Leaves out the episodes of findings, which only the JSON has.
fn incidents_of(overview: &MeshOverview) -> impl Iterator<Item = &IncidentRecord> {
    let records = overview.incidents.iter();
    records.filter(|record| !record.incident.is_episode())
}

fn print_overview(overview: &MeshOverview, rows_max: usize) {
    print_blind_spots(overview, rows_max);
    print_status(overview);
    let incidents = incidents_of(overview).take(rows_max).map(|record| {
        let incident = &record.incident;
        [
            incident.id.to_string(),
            incident.severity.to_string(),
            incident.service.to_string(),
            IncidentWords::of(record).title,
            describe_decision(record).unwrap_or_default(),
        ]
    });
    let header = ["INCIDENT", "SEVERITY", "SERVICE", "PROBLEM", "DECISION"];
    table::print(header, &Vec::from_iter(incidents), "no open incidents");
    println!();
    let actions = overview.actions.iter().take(rows_max).map(|entry| {
        let mark = match (&entry.parent, &entry.proposal.model) {
            (Some(_), _) => "undo: ",
            (None, Some(_)) => "by a model: ",
            (None, None) if entry.proposal.is_requested() => "on request: ",
            (None, None) if entry.proposal.is_playbook() => "by a playbook: ",
            (None, None) => "",
        };
        let action = format!("{mark}{}", entry.work.action().sentence());
        [
            entry.id.to_string(),
            describe_state(entry.state).to_owned(),
            action,
        ]
    });
    table::print(
        ["ID", "STATE", "ACTION"],
        &Vec::from_iter(actions),
        "no open actions",
    );
    for entry in overview.actions.iter().take(rows_max) {
        if let Some(words) = overview.advice.get(&entry.id) {
            println!("\n{}:\n{}", entry.id, format_advice(words));
        }
    }
}

fn print_blind_spots(overview: &MeshOverview, rows_max: usize) {
    let Some(spots) = &overview.blind_spots else {
        println!("blind spots: unknown; run `picket doctor`");
        return;
    };
    for spot in spots.iter().take(rows_max) {
        let place = spot.cluster.as_ref().map(|name| format!(" in {name}"));
        println!(
            "blind spot{}: {} {}",
            place.unwrap_or_default(),
            spot.what,
            spot.fix
        );
    }
    if spots.len() > rows_max {
        println!("`picket doctor` lists all {} blind spots", spots.len());
    }
}

fn print_status(overview: &MeshOverview) {
    let status = &overview.status;
    if status.stop.set {
        println!("STOP was set by {}", status.stop.by);
    }
    let phases = status.phases.iter().map(|(agent, view)| {
        let policy = overview.policy.as_ref();
        let highest = policy.map_or(Phase::Autonomous, |policy| policy.highest_phase(*agent));
        let phase = view.state.phase.min(highest);
        let mut text = format!("{agent} in {phase}");
        let exceptions = view.state.assist_in.keys();
        let exceptions = exceptions.chain(view.state.capped_in.keys());
        for cluster in std::collections::BTreeSet::from_iter(exceptions) {
            let there = view.state.phase_in(cluster).min(highest);
            if there != phase {
                text += &format!(" ({there} in {cluster})");
            }
        }
        text
    });
    println!("agents: {}", Vec::from_iter(phases).join(", "));
    if overview.policy.is_none() {
        println!("the policy may allow less, but your role cannot read it");
    }
    for cluster in status.facts_age_ms.keys() {
        let age_ms = status.silence_ms(cluster).unwrap_or_default();
        let mode = if status.is_read_only(cluster) {
            ", read-only"
        } else {
            ""
        };
        let is_blocked = status.breakers.contains_key(cluster);
        let breaker = if is_blocked { ", breaker open" } else { "" };
        println!("{cluster}: read {} s ago{breaker}{mode}", age_ms / 1000);
    }
    println!(
        "open incidents: {}, open actions: {}, locks: {}\n",
        incidents_of(overview).count(),
        overview.actions.len(),
        status.leases_total
    );
}
