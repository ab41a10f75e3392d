//! `picket finding ls | show | accept`.

use super::incident::{ACCEPT_CHECK_INTERVAL, ACCEPT_CHECKS_MAX};
use super::table;
use crate::commands::scan::{Listed, describe_groups, patch_command, printable};
use crate::roles::dashboard::acceptance::parse_reason;
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_core::config::Span;
use picket_core::dates::parse_deadline;
use picket_core::finding::FindingSeverity;
use picket_core::finding_record::{CheckCoverage, FindingAcceptance, FindingRecord, FindingState};
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::parts::{HealthTracker, Part, PartHealth, PartReport};
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_dashboard_api::findings::AcceptRequest;
use picket_dashboard_api::routes;
use picket_nats::JetStreamBus;
use picket_store::format_utc;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Inspect and accept findings.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum FindingCommand {
    /// List what each check has found, worst first, and the checks whose result is unknown.
    Ls {
        #[command(flatten)]
        filter: FindingFilter,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show a finding with its evidence, fix and episode.
    Show {
        /// Id of the finding.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Accept a finding until a date. It proposes no action until then.
    Accept {
        /// Id of the finding.
        id: String,
        /// The last day in UTC, such as `2027-03-31`, a time in RFC 3339, or a period such as `30d`.
        #[arg(long, value_name = "DATE", value_parser = parse_until)]
        until: Until,
        /// Why the finding is acceptable. The finding shows this.
        #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Clone, Debug, Default, clap::Args)]
pub struct FindingFilter {
    /// List only the findings of this agent.
    #[arg(long, value_name = "NAME")]
    agent: Option<AgentKind>,
    /// List only the findings in this cluster.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// List only the findings in this namespace. Can be repeated.
    #[arg(long, short, value_name = "NS")]
    namespace: Vec<String>,
    /// List only findings of at least this severity: low, medium, high or critical.
    #[arg(long)]
    severity: Option<FindingSeverity>,
    /// List each finding of this check, with its id.
    #[arg(long, value_name = "NAME")]
    check: Option<String>,
    /// List each finding, also those that are accepted or gone.
    #[arg(long)]
    all: bool,
}

/// The end of an acceptance.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Until {
    At(Timestamp),
    AfterMs(i64),
}

fn parse_until(text: &str) -> Result<Until, String> {
    if let Ok(span) = text.parse::<Span>() {
        return Ok(Until::AfterMs(span.ms()));
    }
    parse_deadline(text)
        .map(Until::At)
        .map_err(|why| format!("it {why}; give a day such as 2027-03-31, or a period such as 30d"))
}

impl FindingFilter {
    fn covers(&self, cluster: &ClusterName, agent: AgentKind, check: Option<&str>) -> bool {
        let allows = |wanted: &Option<String>, name| wanted.as_deref().is_none_or(|w| w == name);
        allows(&self.cluster, cluster.as_str())
            && self.agent.is_none_or(|wanted| wanted == agent)
            && check.is_none_or(|check| allows(&self.check, check))
    }

    fn selects(&self, record: &FindingRecord, now: Timestamp) -> bool {
        let finding = &record.finding;
        let is_in = |wanted: &String| {
            let parts = finding.subject.split_once('/');
            parts.is_some_and(|(namespace, rest)| namespace == wanted && rest.contains('/'))
        };
        self.covers(&record.cluster, finding.agent, Some(&finding.check))
            && (self.namespace.is_empty() || self.namespace.iter().any(is_in))
            && self.severity.is_none_or(|least| finding.severity >= least)
            && (self.all || record.state(now) == FindingState::Open)
    }
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the bus does not answer or the finding is unknown.
pub async fn run(wiring: &Wiring, command: &FindingCommand) -> anyhow::Result<()> {
    let (source, now) = (RecordSource::connect(wiring).await?, wiring.clock.now());
    match command {
        FindingCommand::Ls { filter, json } => {
            let agents = Vec::from_iter(filter.agent);
            super::agent::check_registered(|| super::user_client(wiring), agents).await?;
            list(&source, filter, *json, now).await
        }
        FindingCommand::Show { id, json } => {
            let record = find(&source, id).await?;
            if *json {
                return super::print_json(&with_state(&record, now));
            }
            print_finding(&record, now);
            Ok(())
        }
        FindingCommand::Accept {
            id,
            until,
            why,
            json,
        } => {
            let until = match *until {
                Until::At(at) => at,
                Until::AfterMs(ms) => now.plus_ms(ms),
            };
            let end = format_utc(until);
            anyhow::ensure!(until > now, "--until must be in the future, not {end}");
            let acceptance = FindingAcceptance {
                until,
                by: super::current_user().to_string(),
                why: why.clone(),
                at: now,
            };
            let record = accept(wiring, &source, id, &acceptance).await?;
            if matches!(source, RecordSource::Bus(_)) {
                let comment = format!("until {end}: {why}");
                let note = picket_core::access::UserNote::new(
                    &acceptance.by,
                    "accept_finding",
                    id,
                    record.target(),
                    &comment,
                );
                crate::roles::dashboard::note::record(&super::user_client(wiring)?, note).await;
            }
            if *json {
                return super::print_json(&with_state(&record, now));
            }
            println!("{id} accepted until {end}; it proposes nothing until then");
            Ok(())
        }
    }
}

#[derive(serde::Serialize)]
struct FindingWithState<'a> {
    state: FindingState,
    #[serde(flatten)]
    record: &'a FindingRecord,
}

fn with_state(record: &FindingRecord, now: Timestamp) -> FindingWithState<'_> {
    let state = record.state(now);
    FindingWithState { state, record }
}

async fn list(
    source: &RecordSource,
    filter: &FindingFilter,
    json: bool,
    now: Timestamp,
) -> anyhow::Result<()> {
    let mut records = read_records(source, filter.all).await?;
    records.retain(|record| filter.selects(record, now));
    records.sort_by_cached_key(|record| {
        let finding = &record.finding;
        let cents = (finding.monthly_saving_usd.unwrap_or(0.0) * 100.0) as i64;
        let place = (record.cluster.clone(), finding.subject.clone());
        (record.state(now), finding.order(), Reverse(cents), place)
    });
    let mut coverage = source.read(RecordQuery::Coverage).await?.coverage;
    coverage.retain(|one| filter.covers(&one.cluster, one.agent, None));
    let mut unknown: Vec<_> = coverage
        .iter()
        .flat_map(|of| of.unknown.iter().map(move |(check, why)| (of, check, why)))
        .filter(|(of, check, _)| filter.covers(&of.cluster, of.agent, Some(check)))
        .collect();
    unknown.sort_by_key(|(of, check, _)| (&of.cluster, *check));
    let left_out: usize = coverage.iter().map(|one| one.left_out).sum();
    if coverage.is_empty() {
        eprintln!(
            "no agent has reported on its checks: check the name in --cluster, and whether the \
             agents run (`picket doctor`)"
        );
    }
    if let RecordSource::Bus(bus) = source {
        warn_of_stopped_agents(bus, &coverage).await?;
    }
    if json {
        let findings: Vec<_> = records.iter().map(|one| with_state(one, now)).collect();
        let unknown = unknown.iter().map(|(of, check, why)| {
            json!({ "cluster": of.cluster, "agent": of.agent, "check": check, "why": why })
        });
        let unknown: Vec<_> = unknown.collect();
        let report = json!({ "findings": findings, "unknown": unknown, "left_out": left_out });
        return super::print_json(&report);
    }
    if filter.all || filter.check.is_some() || records.is_empty() {
        print_table(&records, filter.all, now);
    } else {
        print_groups(&records);
    }
    if !unknown.is_empty() {
        println!();
    }
    // Until the first scan is complete, nearly every check is unknown, each for a kind of its own.
    for of_cluster in unknown.chunk_by(|a, b| a.0.cluster == b.0.cluster) {
        let (of, check, why) = of_cluster[0];
        println!("not checked in {}: {check}: {why}", of.cluster);
        if of_cluster.len() > 1 {
            println!("  and {} more; --json lists them", of_cluster.len() - 1);
        }
    }
    if left_out > 0 {
        println!("\n{left_out} less severe findings are beyond the agents' limit and not listed");
    }
    Ok(())
}

async fn read_findings(source: &RecordSource, prefix: &str) -> anyhow::Result<Vec<FindingRecord>> {
    let prefix = prefix.to_owned();
    Ok(source
        .read(RecordQuery::Findings { prefix })
        .await?
        .findings)
}

/// The bus keeps the findings of an agent that has stopped, and they look current.
async fn warn_of_stopped_agents(
    bus: &JetStreamBus,
    coverage: &[CheckCoverage],
) -> anyhow::Result<()> {
    let agents = coverage.iter().map(|one| Part::Agent { kind: one.agent });
    let agents: BTreeSet<_> = agents.collect();
    let (mut health, now) = (
        HealthTracker::new(agents.clone(), Timestamp(0)),
        wall_clock(),
    );
    let reports = bus.latest(PartReport::TOPIC_PREFIX, 0).await?;
    health.record_bus_poll(Some(&reports), now);
    for state in health.states(now) {
        if agents.contains(&state.part) && state.standing != PartHealth::Working {
            let (agent, health) = (state.part.title(), state.describe_health(now));
            eprintln!("the findings of the {agent} may be out of date: {health}");
        }
    }
    Ok(())
}

/// Returns the findings on the bus. `with_stored` adds those that only the store still has.
async fn read_records(
    source: &RecordSource,
    with_stored: bool,
) -> anyhow::Result<Vec<FindingRecord>> {
    let mut records = Vec::new();
    if with_stored {
        match source.read(RecordQuery::StoredFindings { id: None }).await {
            Ok(stored) => records = stored.findings,
            Err(error) => eprintln!("findings that went over a week ago are missing: {error:#}"),
        }
    }
    records.extend(read_findings(source, FindingRecord::TOPIC_PREFIX).await?);
    let by_id = records.into_iter().map(|one| (one.finding.id.clone(), one));
    Ok(by_id.collect::<BTreeMap<_, _>>().into_values().collect())
}

/// Returns a finding from the bus, which has the newest state, or else from the store.
async fn find(source: &RecordSource, id: &str) -> anyhow::Result<FindingRecord> {
    let mut records = read_findings(source, FindingRecord::TOPIC_PREFIX).await?;
    records.retain(|record| record.finding.id == id);
    if records.is_empty() && !id.is_empty() {
        let id = Some(id.to_owned());
        // Without a store, only findings on the bus are found.
        let stored = source.read(RecordQuery::StoredFindings { id }).await;
        records = stored.unwrap_or_default().findings;
    }
    let missing = || format!("no finding `{id}` (`picket finding ls --all` lists them)");
    records.pop().with_context(missing)
}

/// Asks the agent to accept a finding, and returns the finding once the agent has done so.
async fn accept(
    wiring: &Wiring,
    source: &RecordSource,
    id: &str,
    acceptance: &FindingAcceptance,
) -> anyhow::Result<FindingRecord> {
    let record = find(source, id).await?;
    anyhow::ensure!(record.gone_at.is_none(), "{id} is gone already");
    match source {
        RecordSource::Bus(bus) => {
            let topic = format!("{}{id}", FindingAcceptance::topic_prefix(&record.cluster));
            let (user, target) = (super::user_client(wiring)?, record.target());
            let signed = user.sign_acceptance(id, &target, acceptance).await?;
            bus.put(&topic, signed).await?;
        }
        RecordSource::Dashboard(login) => {
            let request = AcceptRequest {
                until_ms: acceptance.until.0,
                why: acceptance.why.clone(),
            };
            login.command(&routes::ACCEPT.of(id), &request).await?;
        }
    }
    let agent = record.finding.agent;
    let prefix = FindingRecord::topic_prefix(&record.cluster, agent);
    let page = format!("{prefix}{}", FindingRecord::page_of(id));
    for _ in 0..ACCEPT_CHECKS_MAX {
        tokio::time::sleep(ACCEPT_CHECK_INTERVAL).await;
        let mut records = read_findings(source, &page).await?.into_iter();
        // The coordinator fills in the name and the time itself.
        let is_this =
            |one: &FindingAcceptance| one.until == acceptance.until && one.why == acceptance.why;
        let is_accepted = |now: &FindingRecord| {
            now.finding.id == id && now.accepted.as_ref().is_some_and(is_this)
        };
        if let Some(accepted) = records.find(is_accepted) {
            return Ok(accepted);
        }
    }
    anyhow::bail!(
        "the acceptance is stored, but the {agent} agent has not applied it yet; `picket doctor` \
         says whether the agent runs"
    )
}

fn print_groups(records: &[FindingRecord]) {
    let listed = records.iter().map(|record| Listed {
        finding: &record.finding,
        name: format!("{}/{}", record.cluster, record.finding.subject),
        label: Some(record.finding.id.clone()),
    });
    for line in describe_groups(&Vec::from_iter(listed)) {
        println!("{}", printable(&line));
    }
    println!("--check NAME lists each finding with its id, and `picket finding show ID` its patch");
}

fn print_table(records: &[FindingRecord], all: bool, now: Timestamp) {
    let row = |record: &FindingRecord| {
        let finding = &record.finding;
        let saving = finding.monthly_saving_usd;
        let saving = saving.map(|usd| format!(" (saving: {usd:.2} USD a month)"));
        [
            finding.id.clone(),
            finding.severity.to_string(),
            match record.state(now) {
                FindingState::Open if finding.is_system => "open (system)".to_owned(),
                state => state.to_string(),
            },
            finding.check.clone(),
            format!("{}/{}", record.cluster, finding.subject),
            format!("{}{}", finding.summary, saving.unwrap_or_default()),
        ]
    };
    table::print(
        [
            "FINDING", "SEVERITY", "STATE", "CHECK", "SUBJECT", "SUMMARY",
        ],
        &records.iter().map(row).collect::<Vec<_>>(),
        if all {
            "no findings"
        } else {
            "no open findings; --all also lists those that are accepted or gone"
        },
    );
}

fn print_finding(record: &FindingRecord, now: Timestamp) {
    let finding = &record.finding;
    let (id, cluster, state) = (&finding.id, &record.cluster, record.state(now));
    println!(
        "{id} {} {cluster}/{}: {state}",
        finding.severity, finding.subject
    );
    println!("{}\n", finding.summary);
    let accepted = record.accepted.as_ref().filter(|one| now < one.until);
    let lines = [
        (
            "check",
            Some(format!("{} of the {} agent", finding.check, finding.agent)),
        ),
        (
            "controls",
            (!finding.controls.is_empty()).then(|| finding.controls.join(", ")),
        ),
        ("container", finding.container.clone()),
        ("first seen", Some(format_utc(record.first_seen))),
        ("gone since", record.gone_at.map(format_utc)),
        (
            "accepted",
            accepted
                .map(|one| format!("until {} by {}: {}", format_utc(one.until), one.by, one.why)),
        ),
        (
            "saving",
            finding
                .monthly_saving_usd
                .map(|usd| format!("{usd:.2} USD a month")),
        ),
        (
            "exception",
            finding
                .exception
                .as_ref()
                .map(|one| format!("until {}: {}", format_utc(one.expires), one.reason)),
        ),
        (
            "system component",
            finding
                .is_system
                .then(|| "it needs its privileges".to_owned()),
        ),
        ("same cause as", finding.part_of.clone()),
        (
            "attack path",
            (!finding.chain.is_empty()).then(|| finding.chain.join(" → ")),
        ),
        (
            "fields",
            (!finding.paths.is_empty()).then(|| finding.paths.join(", ")),
        ),
        ("repair", finding.fix.clone()),
        ("patch", patch_command(finding)),
    ];
    for (name, text) in lines {
        if let Some(text) = text {
            println!("{name}: {}", printable(&text));
        }
    }
    for line in &finding.evidence {
        println!("evidence: {line}");
    }
    if let Some(episode) = &record.episode {
        println!("episode: {episode} (`picket incident show {episode}` has its proposal)");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn until_takes_a_day_a_time_or_a_period() {
        let at = |text| Ok(Until::At(Timestamp::parse(text).unwrap()));
        assert_eq!(parse_until("2027-03-31"), at("2027-03-31T23:59:59Z"));
        assert_eq!(
            parse_until("2027-03-31T12:00:00+02:00"),
            at("2027-03-31T10:00:00Z")
        );
        assert_eq!(parse_until("31 Mar 2027"), at("2027-03-31T23:59:59Z"));
        assert_eq!(parse_until("2d"), Ok(Until::AfterMs(172_800_000)));
        for text in ["", "soon", "2027-02-30", "3/4/2027", "30"] {
            assert!(parse_until(text).is_err(), "{text}");
        }
    }

    #[test]
    fn filters_select_by_place_least_severity_and_state() {
        let record: FindingRecord = serde_json::from_value(json!({
            "id": "f-1", "agent": "sre", "check": "one-replica", "controls": [],
            "subject": "shop/Deployment/cart", "severity": "high", "summary": "", "cluster": "east",
            "first_seen": 0, "updated_at": 0,
            "accepted": { "until": 10, "by": "ann", "why": "planned", "at": 0 },
        }))
        .unwrap();
        let selects = |arguments: &str, now| {
            use clap::{Args as _, FromArgMatches as _};
            let command =
                FindingFilter::augment_args(clap::Command::new("ls").no_binary_name(true));
            let matches = command.get_matches_from(arguments.split_whitespace());
            let filter = FindingFilter::from_arg_matches(&matches).unwrap();
            filter.selects(&record, Timestamp(now))
        };
        assert!(selects(
            "--agent sre --cluster east -n pay -n shop --severity medium",
            10
        ));
        assert!(!selects("", 9) && selects("--all", 9));
        for other in [
            "--agent finops",
            "--cluster west",
            "-n sho",
            "--severity critical",
            "--check idle",
        ] {
            assert!(!selects(other, 10), "{other}");
        }
    }
}
