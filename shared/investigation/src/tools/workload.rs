//! Shows what the observer reports about a workload now: its pods, and its releases.

use super::Call;
use super::lookup::with_notes;
use super::services::Services;
use crate::{ToolError, ToolOutput};
use picket_core::access::Target;
use picket_core::change::{FieldChange, Suspect, WayBack};
use picket_core::ids::ServiceId;
use picket_core::lookup::Subject;
use picket_core::pods::PodGroup;
use picket_core::ports::Readings;
use picket_core::quantity::{format_bytes, format_millicores};
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedFacts, PublishedService};
use picket_store::HIDDEN_NAME;

/// The observer reports every few seconds.
const REPORT_AGE_MS_MAX: i64 = 120_000;
const REVISIONS_SHOWN_MAX: usize = 6;

/// A workload's topic changes only with the workload, so the cluster's tells whether it is current.
pub(super) async fn read(call: &Call<'_>, service: &ServiceId) -> Result<Readings, ToolError> {
    let report: Option<PublishedFacts> = call.get(&topics::facts_topic(&service.cluster)).await?;
    let is_current = report.is_some_and(|report| {
        report.facts.cluster == service.cluster
            && call.sources.now().since_ms(report.facts.echo) <= REPORT_AGE_MS_MAX
    });
    if !is_current {
        let why = "the observer of this cluster has sent no recent report";
        return Err(ToolError::Unavailable(why.to_owned()));
    }
    let published: Option<PublishedService> = call.get(&topics::service_topic(service)).await?;
    let published = published.filter(|known| known.facts.is_some());
    Ok(published.ok_or(ToolError::NotFound("workload"))?.readings)
}

pub(super) async fn show(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (services, service) = Services::with_named(call).await?;
    let known = read(call, &service).await?;
    let mut lines = Vec::new();
    if let Some(pods) = known.pods {
        let rollout = if pods.is_rolling_out {
            "; a rollout is under way"
        } else {
            ""
        };
        lines.push(format!("{} replicas are wanted{rollout}", pods.desired));
        lines.push(describe_pods("Pods of the current template", pods.current));
        lines.extend((pods.old.total > 0).then(|| describe_pods("Older pods", pods.old)));
    }
    if let Some(api) = &known.api {
        let (problem, output) = if api.has_ended {
            (
                "Earlier problem, which the last scan did not find",
                "Output then",
            )
        } else {
            ("Problem", "Last output")
        };
        lines.push(format!("{problem}: {}", api.summary));
        lines.extend(api.output.iter().map(|line| format!("{output}: {line}")));
    }
    lines.extend(describe_settings(&known));
    if let Some(wiring) = &known.wiring {
        lines.extend(wiring.hinted_callees.iter().map(|callee| {
            let name = Some(callee).filter(|callee| call.scope.sees(callee));
            format!(
                "Its settings name {}",
                name.map_or(HIDDEN_NAME.to_owned(), ToString::to_string)
            )
        }));
        lines.extend(wiring.jobs.iter().map(|job| {
            let end = job.ended_at.map_or("still runs".to_owned(), |at| {
                format!("ended at {}", at.to_rfc3339())
            });
            format!(
                "Job {} uses it, started at {} and {end}",
                job.name,
                job.started_at.to_rfc3339()
            )
        }));
        lines.extend(time_line(
            "Its oldest container has run since",
            wiring.running_since,
        ));
        lines.extend(
            wiring
                .is_stateful
                .then(|| "It seems to keep data for others".to_owned()),
        );
    }
    let mask = services.mask_around(&service);
    let heading = format!(
        "{service} now. `objects` has single pods and all Jobs, and `measures` the load over time."
    );
    let lines = lines.iter().map(|line| mask.apply(line));
    Ok(ToolOutput::new(&heading, lines, super::NOTHING_RECORDED))
}

fn time_line(what: &str, at: Option<Timestamp>) -> Option<String> {
    Some(format!("{what} {}", at?.to_rfc3339()))
}

fn describe_pods(label: &str, pods: PodGroup) -> String {
    let counts = format!(
        "{label}: {} of {} ready, up to {} restarts",
        pods.ready, pods.total, pods.restarts
    );
    let parts = [
        Some(counts),
        time_line("last crash at", pods.crashed_at),
        time_line("killed for memory at", pods.oom_killed_at),
        time_line("running but not ready since", pods.hangs_since),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    parts.join("; ")
}

fn describe_settings(known: &Readings) -> Vec<String> {
    let bytes =
        |amount: Option<f64>| amount.map_or("none".to_owned(), |bytes| format_bytes(bytes as u64));
    let cores = |amount: Option<f64>| {
        amount.map_or("none".to_owned(), |cores| {
            format_millicores((cores * 1000.0).round() as u64)
        })
    };
    let mut lines = vec![match &known.container {
        Some(name) => format!(
            "Container {name}: CPU request {} and limit {}; memory request {} and limit {}",
            cores(known.cpu_request_cores),
            cores(known.cpu_limit_cores),
            bytes(known.memory_request_bytes),
            bytes(known.memory_limit_bytes)
        ),
        None => "No container is clearly the main one; `objects` has their resources".to_owned(),
    }];
    lines.extend(known.autoscaler.iter().map(|scaler| {
        format!(
            "Autoscaler {} keeps {} to {} replicas",
            scaler.name, scaler.min, scaler.max
        )
    }));
    lines.extend(
        known
            .circumstances
            .owner
            .iter()
            .map(|tool| format!("Deployed by {tool}")),
    );
    lines.extend(
        known
            .circumstances
            .update_hold
            .iter()
            .map(|hold| format!("Updates are held: {hold}")),
    );
    lines.extend(time_line(
        "A node last evicted one of its pods at",
        known.evicted_at,
    ));
    lines
}

/// Returns the suspects whose object and workload the asker may see.
pub(super) fn visible_suspects<'a>(call: &Call<'_>, known: &'a Readings) -> Vec<&'a Suspect> {
    let all = known.failure.iter().flat_map(|failure| &failure.suspects);
    let visible = all.filter(|suspect| {
        let place = Target::namespace(&suspect.workload.cluster, &suspect.change.object.namespace);
        call.scope.sees(&suspect.workload) && call.scope.access().sees(&place)
    });
    visible.collect()
}

pub(super) async fn show_release(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (services, service) = Services::with_named(call).await?;
    let known = read(call, &service).await?;
    let (history, suspects) = (&known.circumstances.history, visible_suspects(call, &known));
    let mut lines = Vec::new();
    for suspect in &suspects {
        let (change, at) = (&suspect.change, suspect.change.at.to_rfc3339());
        let certainty = if suspect.is_certain {
            "Broke it"
        } else {
            "Suspect"
        };
        let way_back = match &suspect.way_back {
            WayBack::Revert(revert) => format!(
                "`revert` on {} with the value {} takes it back",
                suspect.workload,
                revert.number()
            ),
            WayBack::Restore(_) => format!("Picket's rules offer to {}", suspect.restore_clause()),
            WayBack::OwnRemedy => format!(
                "a rollback or scaling of {} takes it back",
                suspect.workload
            ),
            _ => "only a person can take it back".to_owned(),
        };
        lines.push(format!("{certainty}: at {at}, {change}; {way_back}"));
    }
    let hidden = known
        .failure
        .as_ref()
        .map_or(0, |failure| failure.suspects.len())
        - suspects.len();
    lines.extend((hidden > 0).then(|| format!("{hidden} suspects are outside your role")));
    for (place, revision) in history
        .revisions
        .iter()
        .enumerate()
        .take(REVISIONS_SHOWN_MAX)
    {
        let marks = [
            (place == 0, ", current"),
            (place == 0 && history.was_never_ready, ", never ready"),
            (
                place > 0 && revision.template == history.revisions[0].template,
                ", same template as the current one",
            ),
            (
                history.healthy.contains(&revision.template),
                ", seen healthy",
            ),
            (revision.ready_since.is_some(), ", its pods are ready now"),
            (
                history.taken_out.contains(&revision.template),
                ", rolled back by Picket",
            ),
        ];
        let marks: String = marks
            .into_iter()
            .filter_map(|(holds, mark)| holds.then_some(mark))
            .collect();
        let created = time_line(", created at", revision.created).unwrap_or_default();
        lines.push(format!("Revision {}{created}{marks}", revision.number));
        let changes = history
            .rollback_changes(revision.number)
            .unwrap_or_default();
        lines.extend(
            changes
                .chunks(1)
                .map(|field| format!("  a rollback to it changes {}", FieldChange::summary(field))),
        );
    }
    let older = history.revisions.len().saturating_sub(REVISIONS_SHOWN_MAX);
    lines.extend((older > 0).then(|| format!("{older} older revisions are left out")));
    lines.extend(history.release_job.iter().map(|job| {
        format!(
            "The release Job {} was created at {}",
            job.name,
            job.created.to_rfc3339()
        )
    }));
    let mask = services.mask_around(&service);
    let heading = format!("Releases of {service}, newest first. `changes` has other writes.");
    let (heading, settings) = with_notes(
        &heading,
        call.look_up_too(&service, Subject::Revisions).await,
    );
    let lines = lines.iter().chain(&settings).map(|line| mask.apply(line));
    Ok(ToolOutput::new(
        &mask.apply(&heading),
        lines,
        super::NOTHING_RECORDED,
    ))
}
