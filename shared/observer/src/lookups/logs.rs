//! Reads the recent logs of any pod, and describes their patterns and how their runs ended.

use super::access::is_request;
use super::{NO_LOGS, withheld};
use crate::logs::outline;
use picket_core::ids::ServiceId;
use picket_core::lookup::Findings;
use picket_core::ports::{ContainerRun, LogRequest, PodLogSource, PortResult, RunEnd};
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use picket_knowledge::logs::{Level, Message, join_messages, last_messages, stamped_lines};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const PODS_MAX: usize = 3;
const RUNS_MAX: usize = 8;
/// Long enough to tell a new message from a habitual one.
const SPAN_MS: i64 = 60 * 60_000;
const RUNNING_LINES_MAX: usize = 5_000;
const ENDED_LINES_MAX: usize = 500;
const BYTES_MAX: usize = 2 << 20;
/// The API may end an answer slightly before its limit.
const SLACK_BYTES: usize = 256;
/// For errors, and again for other messages. Masking takes most of the time.
const MASKED_MAX: usize = 500;
const ENDS_MAX: usize = 3;
const LAST_LINES_MAX: usize = 12;
/// Only the first errors are shown in full, because masking them takes time.
const EXAMPLES_MAX: usize = 20;
const NO_PODS: &str = "no container of a workload, Job or pod with this name has started; the \
    tools `workload` and `events` may say why";

picket_core::regexes! {
    /// The frames of a trace would crowd out its error, and a statement has the users' data.
    LEFT_OUT = r#"^\s+(?:at |from |File "|\.\.\. )|^\t\S+\.(?:go|s):\d+|^#\d+ |\bSTATEMENT:|^[^A-Za-z]*$"#;
}

pub(super) struct Logs {
    /// Each text has lines that begin with the kubelet's time, and is not redacted yet.
    pub runs: Vec<(ContainerRun, String)>,
    pub notes: Vec<String>,
}

pub(super) async fn read(
    source: Option<&dyn PodLogSource>,
    service: &ServiceId,
    now: Timestamp,
) -> Result<Logs, String> {
    let source = source.ok_or(NO_LOGS)?;
    let mut runs = source.runs(service, now.plus_ms(-SPAN_MS));
    let mut pods = Vec::from_iter(runs.iter().map(|run| run.pod.clone()));
    pods.dedup();
    let all = runs.len();
    runs.retain(|run| pods.iter().take(PODS_MAX).any(|pod| *pod == run.pod));
    runs.truncate(RUNS_MAX);
    let mut notes = Vec::new();
    if runs.len() < all {
        let read = runs.len();
        notes.push(format!(
            "Of {all} logs, {read} were read, those of failing pods first."
        ));
    }
    let mut reads = Vec::new();
    for run in &runs {
        reads.push(read_run(source, service, run, now));
    }
    let texts = futures::future::join_all(reads).await;
    let mut found = Vec::new();
    for (run, text) in runs.into_iter().zip(texts) {
        match text {
            Err(error) => notes.push(format!("A log is missing: {error}.")),
            Ok((text, is_whole)) => {
                let first = stamped_lines(&text).next().filter(|_| !is_whole);
                if let Some((at, _)) = first {
                    let (container, at) = (&run.container, at.to_rfc3339());
                    notes.push(format!("The log of {container} was read only from {at}."));
                }
                found.push((run, text));
            }
        }
    }
    if found.is_empty() {
        return Err(notes.pop().unwrap_or_else(|| NO_PODS.to_owned()));
    }
    Ok(Logs { runs: found, notes })
}

/// Returns the end of a log, and whether that is all that was asked for.
async fn read_run(
    source: &dyn PodLogSource,
    service: &ServiceId,
    run: &ContainerRun,
    now: Timestamp,
) -> PortResult<(String, bool)> {
    let mut lines_max = run
        .end
        .as_ref()
        .map_or(RUNNING_LINES_MAX, |_| ENDED_LINES_MAX);
    let mut is_previous = run.end.as_ref().is_some_and(|end| end.is_previous);
    loop {
        let request = LogRequest {
            namespace: service.namespace.clone(),
            pod: run.pod.clone(),
            container: run.container.clone(),
            is_previous,
            since: run.end.is_none().then(|| now.plus_ms(-SPAN_MS)),
            tail_lines: Some(lines_max),
            bytes_max: BYTES_MAX,
        };
        let bytes = source.read(request).await?;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let lines = stamped_lines(&text).count();
        if lines == 0 && is_previous {
            // The kubelet keeps only one ended container, which may be the current one by now.
            is_previous = false;
        } else if bytes.len() + SLACK_BYTES >= BYTES_MAX && (2..=lines_max).contains(&lines) {
            // The limit of bytes has cut off the newest lines.
            lines_max = lines / 2;
        } else {
            return Ok((text, lines < lines_max));
        }
    }
}

struct Tally<'a> {
    count: usize,
    first_at: Timestamp,
    newest: &'a Message,
}

pub(super) fn describe(Logs { runs, mut notes }: Logs, has_opted_in: bool) -> Findings {
    let mut lines = describe_ends(&runs);
    let messages = runs.iter().map(|(run, log)| (run, join_messages(log)));
    let messages = Vec::from_iter(messages);
    let mut all = Vec::new();
    for (run, messages) in &messages {
        let said = messages.iter().filter(|message| !message.text.is_empty());
        all.extend(said.map(|message| (&run.container, message)));
    }
    // The newest come first, so that the limit drops old patterns.
    all.sort_by_key(|(_, message)| Reverse(message.at));
    let (mut masked, mut dropped) = ([BTreeMap::new(), BTreeMap::new()], 0);
    let mut tallies = BTreeMap::new();
    for (container, newest) in all {
        let masked = &mut masked[usize::from(newest.level == Level::Info)];
        let outline = outline(&newest.text);
        if masked.len() >= MASKED_MAX && !masked.contains_key(&outline) {
            dropped += 1;
            continue;
        }
        let pattern = masked.entry(outline);
        let pattern = pattern.or_insert_with(|| Redacted::pattern(&newest.text));
        let tally = tallies
            .entry((container, pattern.clone()))
            .or_insert(Tally {
                count: 0,
                first_at: newest.at,
                newest,
            });
        tally.count += 1;
        tally.first_at = newest.at;
    }
    let mut tallies = Vec::from_iter(tallies);
    // What still occurs, repeats and began last is most likely to be about the present fault.
    tallies.sort_by_key(|(_, tally)| {
        let level = tally.newest.level;
        let minute = tally.newest.at.0 / 60_000;
        let rank = (level != Level::Info, minute, level == Level::Error);
        Reverse((rank, tally.count > 1, tally.first_at))
    });
    for (place, ((container, pattern), tally)) in tallies.iter().enumerate() {
        let (newest, count, first) = (tally.newest, tally.count, tally.first_at.to_rfc3339());
        let level = match newest.level {
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Info => "other",
        };
        let last = newest.at.to_rfc3339();
        let when = match count {
            1 => format!("once at {last}"),
            _ => format!("{count} times from {first} to {last}"),
        };
        let is_whole = has_opted_in && newest.level != Level::Info && place < EXAMPLES_MAX;
        let whole = is_whole.then(|| Redacted::new(&newest.text.replace('\n', "; ")));
        let text = whole.as_ref().unwrap_or(pattern);
        lines.push(format!("{level} in {container}, {when}: {text}"));
    }
    notes.extend((dropped > 0).then(|| format!("{dropped} older messages were not grouped.")));
    notes.extend((!has_opted_in).then(|| withheld("the paths, addresses and numbers in errors")));
    Findings {
        notes,
        lines,
        ..Findings::default()
    }
}

/// Describes the newest end of each container, failures first.
fn describe_ends(runs: &[(ContainerRun, String)]) -> Vec<String> {
    let ended = runs
        .iter()
        .filter_map(|(run, log)| Some((run, run.end.as_ref()?, log)));
    let mut ended = Vec::from_iter(ended);
    ended.sort_by_key(|(_, end, _)| (end.exit_code == 0, Reverse(end.at)));
    let mut containers = BTreeSet::new();
    ended.retain(|(run, ..)| containers.insert(&run.container));
    let mut lines = Vec::new();
    for (ContainerRun { pod, container, .. }, end, log) in ended.into_iter().take(ENDS_MAX) {
        let RunEnd {
            exit_code, reason, ..
        } = end;
        let at = end.at.to_rfc3339();
        lines.push(format!(
            "Container {container} of the pod {pod} ended at {at} with code {exit_code} \
             ({reason}). Its last output:"
        ));
        let last = last_lines(log);
        // A long trace or shutdown can follow the error.
        let error = last_messages(log).pop().filter(|_| *exit_code != 0);
        let is_shown = |part: &str| last.iter().any(|line| line.contains(part));
        let error = error.filter(|error| !error.split("; ").all(is_shown));
        lines.extend(error.map(|error| format!("  (summed up) {error}")));
        lines.extend(last.iter().map(|line| format!("  {}", line.trim())));
    }
    lines
}

fn last_lines(log: &str) -> Vec<Redacted> {
    let text = Vec::from_iter(stamped_lines(log).map(|(_, line)| line)).join("\n");
    let (mut lines, mut is_source) = (Redacted::each_line(&text), false);
    lines.retain(|line| {
        // Python quotes its source below each frame.
        let is_quoted = std::mem::replace(&mut is_source, line.trim().starts_with("File \""));
        let is_frame = is_quoted && line.starts_with("    ");
        !is_frame && !LEFT_OUT.is_match(line) && !is_request(line)
    });
    lines.split_off(lines.len().saturating_sub(LAST_LINES_MAX))
}
