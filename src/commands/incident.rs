//! `picket incident ls | show | silence | accept | judge`.

use super::{mute, page_settings, steering, table};
use crate::roles::dashboard::acceptance::{parse_reason, publish_acceptance};
use crate::roles::dashboard::relay;
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::session::Login;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_core::cause::Cause;
use picket_core::config::Span;
use picket_core::coordination::{Answer, Command};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::IncidentId;
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::outcome::Adjudication;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_core::words::{IncidentWords, describe_decision, describe_evidence, describe_repair};
use picket_dashboard_api::incidents::JudgeRequest;
use picket_dashboard_api::routes;
use picket_dashboard_server::{describe_conclusion, describe_way_back};
use picket_nats::JetStreamBus;
use picket_store::incident_matches_search;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often, and at what interval, `accept` checks whether the agent has ended the incident.
pub(super) const ACCEPT_CHECKS_MAX: u32 = 30;
pub(super) const ACCEPT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Inspect incidents.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum IncidentCommand {
    /// List incidents, newest first. The JSON also has the episodes of findings.
    Ls {
        /// List stored incidents from this period, such as `30d`. By default, lists those on the
        /// bus, which keeps them for a week.
        #[arg(long, value_name = "TIME")]
        since: Option<Span>,
        /// List only incidents that mention all of these words in their id, services, symptoms,
        /// cause, evidence or decision.
        #[arg(long, value_name = "WORDS")]
        search: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show an incident with its diagnosis and evidence. With -v, also the rules that decided.
    Show {
        /// Id of the incident.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    #[command(flatten)]
    Steer(steering::SteeringCommand),
    #[command(flatten)]
    Muting(mute::MuteCommand),
    #[command(flatten)]
    Tuning(page_settings::PageSettingCommand),
    /// Confirm a proposed Alertmanager silence for an incident's alerts. To hold back Picket's own
    /// pages, use `mute`.
    Silence {
        /// Id of the incident.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// End an incident by accepting its latency and errors as the new normal, its service as
    /// gone, or its intrusion as handled.
    Accept {
        /// Id of the incident.
        id: String,
        /// Why the new level is acceptable. The incident shows this.
        #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Record whether the diagnosis was correct.
    Judge {
        /// Id of the incident.
        id: String,
        /// Mark the diagnosis as correct.
        #[arg(
            long,
            conflicts_with = "incorrect",
            required_unless_present = "incorrect"
        )]
        correct: bool,
        /// Mark the diagnosis as incorrect.
        #[arg(long)]
        incorrect: bool,
        /// The actual cause, if the diagnosis was wrong.
        #[arg(long)]
        cause: Option<Cause>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Refuses a misspelt cause. Asks the coordinator only about a name that is not built in.
async fn check_cause(wiring: &Wiring, cause: Cause) -> anyhow::Result<()> {
    if cause.is_built_in() {
        return Ok(());
    }
    let manifests = async { anyhow::Ok(super::user_client(wiring)?.agents().await?) };
    let manifests = manifests.await.with_context(|| {
        format!(
            "unknown cause `{cause}`: it is not built in, and the coordinator cannot be asked \
             whether an agent has it"
        )
    })?;
    let listed = manifests.iter().flat_map(|one| one.causes.keys().copied());
    let known: BTreeSet<_> = listed.chain(Cause::ALL).collect();
    let names: Vec<_> = known.iter().map(Cause::as_str).collect();
    anyhow::ensure!(
        known.contains(&cause),
        "unknown cause `{cause}`; expected one of: {}",
        names.join(", ")
    );
    Ok(())
}

pub(super) async fn read_incidents_from_bus(
    wiring: &Wiring,
) -> anyhow::Result<Vec<IncidentRecord>> {
    let source = RecordSource::connect(wiring).await?;
    let query = RecordQuery::Incidents { id: None };
    let mut records = source.read(query).await?.incidents;
    records.sort_by_key(|r| std::cmp::Reverse(r.incident.opened_at));
    Ok(records)
}

/// Returns the stored incidents that changed in the last `since_ms` milliseconds, or only the one
/// with the given id.
async fn read_incidents_from_store(
    wiring: &Wiring,
    since_ms: i64,
    id: Option<IncidentId>,
    search: &str,
) -> anyhow::Result<Vec<IncidentRecord>> {
    let query = RecordQuery::StoredIncidents {
        since_ms,
        id,
        workload: None,
        search: search.to_owned(),
    };
    let source = RecordSource::connect(wiring).await?;
    Ok(source.read(query).await?.incidents)
}

/// Returns an incident. Reads the bus first, which keeps the newest state for a week, and then the
/// store, which keeps it longer.
pub(super) async fn find_incident(wiring: &Wiring, id: &str) -> anyhow::Result<IncidentRecord> {
    let query = RecordQuery::Incidents {
        id: Some(id.into()),
    };
    let live = RecordSource::connect(wiring).await?.read(query).await?;
    let is_wanted = |record: &IncidentRecord| record.incident.id.as_str() == id;
    if let Some(found) = live.incidents.into_iter().find(is_wanted) {
        return Ok(found);
    }
    // Without a store, only incidents on the bus are found.
    let stored = read_incidents_from_store(wiring, i64::MAX, Some(id.into()), "")
        .await
        .unwrap_or_default();
    stored.into_iter().next().with_context(|| {
        format!("no incident `{id}` (`picket incident ls --since 30d` lists them)")
    })
}

/// Returns the cause as the key of an episode has it.
fn cause_key(record: &IncidentRecord) -> String {
    match record.diagnosis.as_ref().map(Diagnosis::named_cause) {
        None => "-".to_owned(),
        Some(Some((cause, _))) => cause.to_string(),
        Some(None) => "abstained".to_owned(),
    }
}

const fn state_label(record: &IncidentRecord) -> &'static str {
    match (record.incident.status, record.needs_person_since) {
        (IncidentStatus::Open, Some(_)) => "needs a person",
        (IncidentStatus::Open, None) => "open",
        _ if record.incident.merged_into.is_some() => "merged",
        _ if record.incident.has_given_way => "gave way",
        (IncidentStatus::Resolved, _) => "resolved",
    }
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the bus does not answer or the incident is unknown.
pub async fn run(
    wiring: &Wiring,
    command: &IncidentCommand,
    is_verbose: bool,
) -> anyhow::Result<()> {
    match command {
        IncidentCommand::Ls {
            since,
            search,
            json,
        } => {
            let words = search.as_deref().unwrap_or_default();
            let mut records = match since {
                Some(since) => read_incidents_from_store(wiring, since.ms(), None, words).await?,
                None => read_incidents_from_bus(wiring).await?,
            };
            records.retain(|record| incident_matches_search(record, words));
            if *json {
                return super::print_json(&records);
            }
            let is_open = |r: &IncidentRecord| r.incident.status == IncidentStatus::Open;
            let has_episodes = records
                .iter()
                .any(|r| r.incident.is_episode() && is_open(r));
            records.retain(|record| !record.incident.is_episode());
            let status = match records.iter().any(is_open) {
                true => steering::read_status(wiring).await,
                false => None,
            };
            let undelivered = steering::undelivered(wiring);
            let row = |r: &IncidentRecord| {
                let marks =
                    is_open(r).then(|| steering::describe_marks(undelivered, status.as_ref(), r));
                [
                    r.incident.id.to_string(),
                    r.incident.severity.to_string(),
                    format!("{}{}", state_label(r), marks.unwrap_or_default()),
                    r.incident.service.to_string(),
                    IncidentWords::of(r).title,
                    describe_decision(r).unwrap_or_default(),
                ]
            };
            let rows: Vec<_> = records.iter().map(row).collect();
            table::print(
                [
                    "INCIDENT", "SEVERITY", "STATE", "SERVICE", "PROBLEM", "DECISION",
                ],
                &rows,
                if search.is_some() {
                    "no incident mentions these words"
                } else {
                    "no incident so far"
                },
            );
            if has_episodes {
                println!("\n`picket finding ls` lists waste and other findings");
            }
            Ok(())
        }
        IncidentCommand::Show { id, json } => {
            let mut record = find_incident(wiring, id).await?;
            if let Some(run) = super::conclusions::of_incident(wiring, &record.incident.id).await {
                record.investigation = Some(Box::new(run));
            }
            let shown = steering::Responses::read(wiring, record).await;
            if *json {
                return super::print_json(&shown);
            }
            print_incident(&shown, is_verbose);
            Ok(())
        }
        IncidentCommand::Steer(command) => steering::run(wiring, command).await,
        IncidentCommand::Muting(command) => mute::run(wiring, command).await,
        IncidentCommand::Tuning(command) => page_settings::run(wiring, command).await,
        IncidentCommand::Silence { id, json } => super::silence::run(wiring, id, *json).await,
        IncidentCommand::Accept { id, why, json } => {
            let record = accept(wiring, id, why).await?;
            if *json {
                return super::print_json(&record);
            }
            println!(
                "{id} accepted; it opens and pages again if pods still fail or an alert still fires"
            );
            println!("`picket incident mute` holds back the pages of a fault that lasts");
            Ok(())
        }
        IncidentCommand::Judge {
            id,
            correct,
            cause,
            json,
            ..
        } => {
            if let Some(cause) = cause {
                check_cause(wiring, *cause).await?;
            }
            let record = find_incident(wiring, id).await?;
            let answer = adjudicate(wiring, &record, *correct, *cause).await?;
            if *json {
                return super::print_json(&answer);
            }
            println!(
                "{id} recorded as {}",
                if *correct { "correct" } else { "incorrect" }
            );
            Ok(())
        }
    }
}

async fn adjudicate(
    wiring: &Wiring,
    record: &IncidentRecord,
    correct: bool,
    cause: Option<Cause>,
) -> anyhow::Result<Answer> {
    if let Some(login) = Login::active() {
        let request = JudgeRequest {
            request_id: super::new_request_id().0,
            correct,
            cause: cause.map(|cause| cause.to_string()).unwrap_or_default(),
            diagnosed: None,
        };
        let path = routes::JUDGE.of(record.incident.id.as_str());
        login.command(&path, &request).await?;
        return Ok(Answer::Done);
    }
    let bus = wiring.connect_bus().await?;
    let topic = topics::GRADE.at(&record.incident.id);
    let earlier = topic.get_new(&bus, &mut 0).await?;
    if let Some(earlier) = earlier.filter(|one| one.at >= record.incident.opened_at) {
        let adjudication = earlier.repeat(correct, cause).map_err(anyhow::Error::msg)?;
        return super::submit_as_user(wiring, Command::Adjudicate { adjudication }).await;
    }
    let cause = cause.map_or_else(|| cause_key(record), |cause| cause.to_string());
    let adjudication = Adjudication {
        incident: record.incident.id.clone(),
        opened_at: Some(record.incident.opened_at),
        agent: record.incident.agent,
        episode: format!("{}|{cause}", record.owner()),
        correct,
        stated: record
            .diagnosis
            .as_ref()
            .and_then(Diagnosis::uncalibrated_probability),
        diagnosed: record
            .diagnosis
            .as_ref()
            .and_then(Diagnosis::named_cause)
            .is_some(),
        by: String::new(),
        at: Timestamp::default(),
    };
    let grade = adjudication.clone();
    let answer = super::submit_as_user(wiring, Command::Adjudicate { adjudication }).await?;
    if let Err(error) = publish_adjudication(wiring, &bus, grade).await {
        eprintln!("judgement recorded, but not in the shadow report: {error:#}");
    }
    Ok(answer)
}

/// Asks the agent to accept an incident's levels, and returns the incident once it has ended.
async fn accept(wiring: &Wiring, id: &str, why: &str) -> anyhow::Result<IncidentRecord> {
    let record = find_incident(wiring, id).await?;
    let incident = &record.incident;
    anyhow::ensure!(
        incident.status == IncidentStatus::Open,
        "{id} is resolved already"
    );
    anyhow::ensure!(
        !record.is_from_api(),
        "{id} has no level to accept: it ends when the cluster's API no longer shows the problem"
    );
    anyhow::ensure!(
        !id.starts_with(Incident::EPISODE_ID_PREFIX),
        "{id} is the episode of a finding: run `picket finding accept {}`",
        incident.fingerprint
    );
    let source = RecordSource::connect(wiring).await?;
    match &source {
        RecordSource::Bus(bus) => {
            let by = super::current_user().to_string();
            publish_acceptance(
                bus,
                &super::user_client(wiring)?,
                incident,
                by,
                why.to_owned(),
            )
            .await?;
        }
        RecordSource::Dashboard(login) => {
            let path = format!("{}{}", relay::PREFIX, relay::ACCEPT_INCIDENT);
            let request = relay::IncidentAcceptance {
                id: incident.id.clone(),
                why: why.to_owned(),
            };
            login.post::<()>(&path, &request).await?;
        }
    }
    for _ in 0..ACCEPT_CHECKS_MAX {
        tokio::time::sleep(ACCEPT_CHECK_INTERVAL).await;
        let query = RecordQuery::Incidents {
            id: Some(incident.id.clone()),
        };
        let records = source.read(query).await?.incidents;
        let ended = records
            .into_iter()
            .find(|now| now.incident.id == incident.id && now.incident.status != incident.status);
        if let Some(ended) = ended {
            return Ok(ended);
        }
    }
    anyhow::bail!(
        "the acceptance is stored, but {id} is still open; `picket incident show {id}` says whether \
         a fault remains, and `picket doctor` whether the {} agent runs",
        incident.agent
    )
}

/// Publishes the user's verdict on a diagnosis, so that the store records it. The coordinator keeps
/// only the number of correct and incorrect diagnoses.
async fn publish_adjudication(
    wiring: &Wiring,
    bus: &JetStreamBus,
    mut grade: Adjudication,
) -> anyhow::Result<()> {
    grade.by = super::current_user().to_string();
    grade.at = super::user_client(wiring)?.status().await?.now;
    Ok(topics::GRADE.at(&grade.incident).put(bus, &grade).await?)
}

fn print_incident(shown: &steering::Responses, is_verbose: bool) {
    let record = &shown.record;
    let incident = &record.incident;
    println!(
        "{} {} {}: {}",
        incident.id,
        incident.severity,
        incident.service,
        state_label(record)
    );
    print_words(record);
    shown.print();
    let investigation = record.investigation.as_deref().map(describe_conclusion);
    if let Some(investigation) = &investigation {
        print!("\n{}", super::ask::format_investigation(investigation));
    }
    print_evidence(record);
    if is_verbose {
        print_rules(record);
    }
    for suspect in &record.suspects {
        println!(
            "\nsuspect: at {}, {}",
            suspect.change.at.to_rfc3339(),
            suspect.change
        );
        let (way_back, to_apply) = describe_way_back(suspect);
        for line in [suspect.why.as_str(), &way_back]
            .into_iter()
            .chain(to_apply.lines())
        {
            println!("  {}", picket_core::visible::line(line));
        }
    }
    if let Some(investigation) = &investigation {
        print!("{}", super::ask::format_steps(&investigation.steps));
    }
}

fn print_evidence(record: &IncidentRecord) {
    let details = record.details();
    let evidence = record
        .diagnosis
        .iter()
        .flat_map(|diagnosis| &diagnosis.evidence);
    let rows: Vec<_> = evidence
        .filter(|piece| piece.weight >= 0.0 && !picket_store::cites_withdrawn_document(piece))
        .map(|piece| {
            let source = format!("{:?}", piece.source).to_lowercase();
            [piece.id.clone(), source, describe_evidence(piece, details)]
        })
        .collect();
    println!();
    table::print(["ID", "SOURCE", "EVIDENCE"], &rows, "no evidence");
}

fn print_rules(record: &IncidentRecord) {
    let rows: Vec<_> = record
        .decided()
        .map(|decided| {
            [
                decided.question.as_str().to_owned(),
                decided.rule.clone(),
                decided.workload.to_string(),
                decided.step.map_or("-", |step| step.as_str()).to_owned(),
            ]
        })
        .collect();
    println!();
    table::print(
        ["QUESTION", "RULE", "WORKLOAD", "STEP"],
        &rows,
        "this record names no rules",
    );
}

fn print_words(record: &IncidentRecord) {
    let words = IncidentWords::of(record);
    println!("{}\n", words.text());
    let repair = record.diagnosis.as_ref().and_then(|d| d.verdict.remedy());
    let repair = repair.map(|(_, action)| describe_repair(action, Some(record)));
    for (label, value) in &words.impact {
        println!("{}: {value}", label.to_lowercase());
    }
    let lines = (words.pods.iter().map(|pods| ("pods", pods.clone())))
        .chain(words.log_lines.iter().map(|line| ("log", line.clone())))
        .chain(words.facts.iter().map(|fact| ("fact", fact.clone())))
        .chain(repair.map(|repair| ("repair", repair)))
        .chain(describe_decision(record).map(|decision| ("decision", decision)))
        .chain(record.entry.iter().map(|id| ("action", id.to_string())))
        .chain(words.next().map(|next| ("next", next)));
    for (label, text) in lines {
        println!("{label}: {text}");
    }
}
