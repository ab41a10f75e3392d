//! `picket incident ack | note | ask-again`, and what people have done about an incident.

use super::doctor::with_timeout;
use super::incident::find_incident;
use super::role::on_one_line;
use super::{print_json, submit_with_client, user_client};
use crate::roles::dashboard::receivers;
use crate::setup::session::Login;
use crate::setup::wiring::Wiring;
use anyhow::{bail, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::Permission;
use picket_core::coordination::{Answer, CoordinatorStatus, LedgerEntry};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::Coordinator as _;
use picket_core::steering::{Mute, Notes, Remark, SteeringStep};
use picket_core::words::describe_state;
use picket_core::words::{ObjectDiff, PagingWords, Undelivered};
use serde::Serialize;

/// More than the ledger keeps.
const ALL_ENTRIES: usize = 10_000;

#[derive(Clone, Debug, clap::Args)]
pub struct IncidentOptions {
    /// Id of the incident.
    id: String,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
pub enum SteeringCommand {
    /// Tell the others that you take care of an incident. This holds back no page and no repair.
    Ack(IncidentOptions),
    /// Add a note to an incident, also after it has ended.
    Note {
        #[command(flatten)]
        options: IncidentOptions,
        /// The note, or `-` to read it from standard input.
        #[arg(required = true)]
        text: Vec<String>,
    },
    /// Lift an incident's denials, and ask its agent for a new proposal.
    AskAgain(IncidentOptions),
}

pub(super) async fn run(wiring: &Wiring, command: &SteeringCommand) -> anyhow::Result<()> {
    use SteeringCommand::{Ack, AskAgain, Note};
    let (Ack(options) | Note { options, .. } | AskAgain(options)) = command;
    let id = options.id.as_str();
    let record = match command {
        Note { .. } => find_incident(wiring, id).await?,
        _ => find_open_incident(wiring, id).await?,
    };
    let client = user_client(wiring)?;
    let incident = match command {
        AskAgain(_) => record.reference_of_owner(),
        _ => record.reference_for(&client.access().await?, Permission::Respond),
    };
    let (step, done) = match command {
        Ack(_) => (
            SteeringStep::Acknowledge { incident },
            format!("{id} is acknowledged"),
        ),
        Note { text, .. } => {
            let text = match text.join(" ").as_str() {
                "-" => std::io::read_to_string(std::io::stdin())?
                    .trim_end()
                    .to_owned(),
                words => words.to_owned(),
            };
            (
                SteeringStep::Note { incident, text },
                format!("the note is added to {id}"),
            )
        }
        AskAgain(_) => (
            SteeringStep::AskAgain { incident },
            describe_asking(&record)?,
        ),
    };
    let answer = submit(&client, step).await?;
    if options.json {
        return print_json(&answer);
    }
    println!("{done}");
    Ok(())
}

fn describe_asking(record: &IncidentRecord) -> anyhow::Result<String> {
    let id = &record.incident.id;
    ensure!(
        !record.is_from_api(),
        "no agent has a repair for {id}; you can ask for `picket restart`, `rollback` or `scale`"
    );
    let details = record.details();
    Ok(match &details.blocker {
        Some(blocker) => format!(
            "asked, but {blocker}: Picket tries again when {}",
            blocker.way_out()
        ),
        None => format!("asked; `picket incident show {id}` shows what the agent decides"),
    })
}

pub(super) async fn find_open_incident(
    wiring: &Wiring,
    id: &str,
) -> anyhow::Result<IncidentRecord> {
    let record = find_incident(wiring, id).await?;
    match (record.incident.status, &record.incident.merged_into) {
        (IncidentStatus::Open, _) => Ok(record),
        (_, Some(other)) => bail!("{id} goes on as {other}; name that incident"),
        (_, None) => bail!("{id} is resolved already"),
    }
}

pub(super) async fn submit(
    client: &CoordinatorClient,
    step: SteeringStep,
) -> anyhow::Result<Answer> {
    submit_with_client(client, step.into()).await
}

/// Incidents must stay readable while the coordinator is down.
async fn read_or_note<T>(read: impl Future<Output = anyhow::Result<T>>) -> Option<T> {
    let answer = with_timeout(read).await;
    answer
        .inspect_err(|why| eprintln!("note: cannot tell what people have done: {why}"))
        .ok()
}

pub(super) async fn read_status(wiring: &Wiring) -> Option<CoordinatorStatus> {
    read_or_note(async { Ok(user_client(wiring)?.status().await?) }).await
}

/// Returns what follows an incident's state in a list.
pub(super) fn describe_marks(
    undelivered: Option<Undelivered>,
    status: Option<&CoordinatorStatus>,
    record: &IncidentRecord,
) -> String {
    let mut marks = String::new();
    if let Some(one) = status.and_then(|status| record.acknowledgement(&status.steering)) {
        marks = format!(", acknowledged by {}", on_one_line(&one.by));
    }
    let mute = status.and_then(|status| record.mute(&status.steering, status.now));
    let words = PagingWords::of(record, mute, undelivered);
    marks.extend(words.and_then(|words| Some(format!(", {}", words.label?))));
    marks
}

/// Only the mesh's own configuration shows that it has no receiver.
pub(super) fn undelivered(wiring: &Wiring) -> Option<Undelivered> {
    let is_own = Login::active().is_none() && !wiring.config.mesh.clusters.is_empty();
    is_own.then(|| receivers(wiring).obstacle(&[])).flatten()
}

/// An incident with what people have done about it.
#[derive(Serialize)]
pub(super) struct Responses {
    #[serde(flatten)]
    pub record: IncidentRecord,
    /// `None` if the coordinator does not answer.
    steering: Option<Steps>,
    #[serde(skip)]
    paging: Option<PagingWords>,
}

#[derive(Serialize)]
struct Steps {
    acknowledgement: Option<Remark>,
    mute: Option<Mute>,
    notes: Vec<Remark>,
    may_lack_notes: bool,
    requests: Vec<LedgerEntry>,
    /// What the agent's own repair changes.
    #[serde(skip)]
    diff: Vec<ObjectDiff>,
}

impl Steps {
    async fn read(wiring: &Wiring, record: &IncidentRecord) -> anyhow::Result<Self> {
        let incident = &record.incident;
        let (client, references, onset) =
            (user_client(wiring)?, record.references(), incident.onset);
        let status = client.status().await?;
        let mut notes = match status.steering.notes_version {
            0 => Notes::default(),
            _ => client.notes().await?,
        };
        let is_open = incident.status == IncidentStatus::Open;
        // What people wrote after its end may be about the workload's next incident.
        let is_own = |one: &Remark| {
            references.iter().any(|named| one.is_about(named, onset))
                && (is_open || one.incident.id == incident.id || one.at <= incident.updated_at)
        };
        notes.kept.retain(is_own);
        let mut acknowledgements = status.steering.acknowledgements.iter().cloned();
        let mut requests = client.entries(ALL_ENTRIES).await?;
        let repair = requests.iter().find(|entry| {
            Some(&entry.id) == record.entry.as_ref() && !entry.proposal.is_requested()
        });
        let diff = repair.map(ObjectDiff::of_entry).unwrap_or_default();
        requests.retain(|one| {
            one.proposal.is_requested()
                && one.parent.is_none()
                && one.proposal.incident == incident.id
        });
        Ok(Self {
            acknowledgement: acknowledgements.rfind(is_own),
            mute: record.mute(&status.steering, status.now).cloned(),
            may_lack_notes: notes.dropped_until >= Some(onset),
            notes: notes.kept,
            requests,
            diff,
        })
    }
}

impl Responses {
    pub async fn read(wiring: &Wiring, mut record: IncidentRecord) -> Self {
        let steering = read_or_note(Steps::read(wiring, &record)).await;
        let mute = steering.as_ref().and_then(|steps| steps.mute.as_ref());
        let paging = PagingWords::of(&record, mute, undelivered(wiring));
        record.quiet = record.quiet_with(mute);
        Self {
            record,
            steering,
            paging,
        }
    }

    pub fn print(&self) {
        if let Some(words) = &self.paging {
            println!("page: {}", words.text);
        }
        let Some(steps) = &self.steering else {
            return;
        };
        let signed = |one: &Remark| format!("by {} at {}", one.by, one.at.to_rfc3339());
        let mut lines = Vec::new();
        let indented = |diff: &[ObjectDiff]| {
            ObjectDiff::lines(diff)
                .into_iter()
                .map(|line| format!("  {line}"))
        };
        if !steps.diff.is_empty() {
            lines.push("change:".to_owned());
            lines.extend(indented(&steps.diff));
        }
        if let Some(one) = &steps.acknowledgement {
            lines.push(format!("acknowledged: {}", signed(one)));
        }
        if let Some(one) = &steps.mute {
            lines.push(format!(
                "muted: by {} until {}: {}",
                one.by,
                one.until.to_rfc3339(),
                one.why
            ));
        }
        for one in &steps.requests {
            let by = one.requested_by.as_ref().or(one.proposal.model.as_ref());
            let by = by.map_or("", String::as_str);
            let (action, state) = (one.work.action().sentence(), describe_state(one.state));
            lines.push(format!("request: {} by {by}, {action}: {state}", one.id));
            lines.extend(indented(&ObjectDiff::of_entry(one)));
            if let Some(grade) = &one.outcome {
                lines.push(format!(
                    "  {}: {}",
                    grade.as_str().replace('_', " "),
                    grade.why()
                ));
            }
            let why = one.why_not_done().or_else(|| one.why_waiting());
            lines.extend(why.map(|why| format!("  {why}")));
        }
        if steps.may_lack_notes {
            lines.push("older notes may be only in the dashboard's audit".to_owned());
        }
        for one in &steps.notes {
            lines.push(format!("note: {}", signed(one)));
            lines.extend(one.text.lines().map(|line| format!("  {line}")));
        }
        for line in lines {
            println!("{}", on_one_line(&line));
        }
    }
}
