//! Recovers facts from the sentences of earlier releases. What it does not recognise is left out.
//! It never follows a new wording.

use crate::anomaly::{Anomaly, SharedFault};
use crate::cluster_problem::{Advice, ApiFacts, PodFacts};
use crate::details::{BlamedChange, Details, Hang, Measurement, Obstacle, Release};
use crate::diagnosis::Diagnosis;
use crate::evidence::{Evidence, EvidenceSource};
use crate::ids::ServiceId;
use crate::incident::Incident;
use crate::incident_record::IncidentRecord;
use crate::quantity;
use crate::words::{is_plain, split_at_first};

pub(super) fn details(record: &IncidentRecord, diagnosis: &Diagnosis) -> Details {
    let sentence = diagnosis.sentence.as_str();
    let texts = || diagnosis.evidence.iter().map(|one| one.text.as_str());
    let evidence = |start: &str| texts().find_map(|text| after(text, start));
    let rollout =
        texts().find_map(|text| Some((text, text.split_once(" s before the trouble")?.0)));
    let clause =
        after(sentence, " because ").map(|rest| split_at_first(rest, &[" (", ". ", "; "]).0);
    // A sentence that does not end with a command ends with a full stop, whatever it quotes.
    let (hints, command) = sentence.rsplit_once(". Next: ").unzip();
    let command = command.filter(|text| !text.ends_with('.') && is_plain(text, "-. /,=;"));
    let measured = |one: &Evidence| {
        Some((
            one.id.clone(),
            measurement(&one.text, &record.incident.anomalies)?,
        ))
    };
    let mut details = Details {
        is_filled: true,
        api: api_of_record(record, diagnosis)
            .map(Box::new)
            .or_else(|| diagnosis.details.api.clone()),
        measurements: diagnosis.evidence.iter().filter_map(measured).collect(),
        clause: clause.map(str::to_owned),
        hang: clause.and_then(hang),
        reached_limit_bytes: evidence(" reaches its limit: ")
            .and_then(|rest| Some(number_after(rest, " of ")? as f64 * f64::from(1 << 20))),
        load_factor: evidence(" gets more requests than usual, ")
            .and_then(|rest| rest.strip_suffix(" times the usual")?.parse().ok()),
        release: rollout.map(|(text, _)| release(text)),
        seconds_after_release: rollout
            .and_then(|(_, start)| start.rsplit(' ').next()?.parse().ok()),
        previous_revision: evidence("the previous revision is ").and_then(|rest| rest.parse().ok()),
        blamed_change: blamed_change(record, diagnosis).map(Box::new),
        obstacle: obstacle(sentence),
        first_failure: first_failure(sentence),
        new_error: hints.and_then(|hints| {
            let (name, error) = after(hints, ". New error in ")?.split_once(": ")?;
            Some((workload_named(name, &record.incident), error.into()))
        }),
        next_command: command.map(str::to_owned),
        ..diagnosis.details.clone()
    };
    if let Some((_, action)) = diagnosis.verdict.remedy() {
        if sentence.contains(", only with approval: ") {
            details
                .approval_reasons
                .push("the cause is not certain".to_owned());
        }
        let rest = after(sentence, &format!(": {}", action.sentence()));
        add_warnings(rest.unwrap_or_default(), &mut details);
    }
    details
}

/// The namespace decides which team may read the workload's error.
fn workload_named(name: &str, incident: &Incident) -> ServiceId {
    let anomalies = incident.anomalies.iter();
    let mut known = std::iter::once(&incident.service)
        .chain(&incident.services)
        .chain(incident.subgraph.iter().flat_map(|(from, to)| [from, to]))
        .chain(anomalies.flat_map(|anomaly| anomaly.peer.iter().chain([&anomaly.service])));
    let found = known.find(|service| service.name == name).cloned();
    found.unwrap_or_else(|| ServiceId {
        name: name.to_owned(),
        ..incident.service.clone()
    })
}

pub(super) fn shared_fault(series: &str) -> SharedFault {
    let (what, detail) = split_at_first(series, &[", and ", ", so ", ": ", ". "]);
    SharedFault {
        present: what.to_owned(),
        past: what
            .replace(" is ", " was ")
            .replace(" does ", " did ")
            .replace(" get ", " got ")
            .replace(" degrade ", " degraded "),
        detail: detail.to_owned(),
    }
}

fn add_warnings(text: &str, details: &mut Details) {
    let rest =
        text.strip_prefix(", which stops all its pods at once because of its update strategy");
    details.stops_all_pods = rest.is_some();
    let text = rest.unwrap_or(text).trim_start_matches(['.', ' ']);
    for note in text.split_inclusive(". ").map(str::trim) {
        let starts = ["A person must decide, because ", "This needs approval: "];
        match starts.iter().find_map(|start| note.strip_prefix(start)) {
            Some(why) => details
                .approval_reasons
                .push(why.trim_end_matches('.').to_owned()),
            None => details.warnings.push(note.to_owned()),
        }
    }
}

fn measurement(text: &str, anomalies: &[Anomaly]) -> Option<Measurement> {
    let candidates = anomalies.iter().filter_map(|known| {
        let (claim, rest) = text.strip_suffix(')')?.split_once(" (")?;
        let mut anomaly = known.clone();
        match rest.strip_prefix(known.series.as_str())? {
            "" => {}
            rest => {
                let (value, expected) = after(rest, " is ")?.split_once(", usually ")?;
                (anomaly.value, anomaly.expected) = (value.parse().ok()?, expected.parse().ok()?);
            }
        }
        let mut words = claim.split([' ', ':', ',']);
        let named_at = words.position(|word| word == known.service.name);
        let named_at = named_at.unwrap_or_else(|| {
            if known.peer.is_none() {
                // The record has lost the quoted anomaly, and this one only lends its units.
                anomaly.service.name.clear();
            }
            usize::MAX
        });
        // Workloads of several namespaces can have one name.
        let distance = (anomaly.expected - known.expected).abs().to_bits();
        let claim = claim.to_owned();
        Some(((named_at, distance), Measurement { claim, anomaly }))
    });
    candidates.min_by_key(|(rank, _)| *rank).map(|(_, one)| one)
}

fn release(text: &str) -> Release {
    let revision = number_after(text, "revision ");
    let (old, new) = after(text, ": version ")
        .and_then(|rest| rest.split_once(" became "))
        .unzip();
    let new = new.or_else(|| between(text, &format!("revision {} (", revision?), ")"));
    Release {
        revision,
        version: new.map(str::to_owned),
        previous_version: old.map(str::to_owned),
    }
}

fn blamed_change(record: &IncidentRecord, diagnosis: &Diagnosis) -> Option<BlamedChange> {
    let mut evidence = diagnosis.evidence.iter();
    let found = evidence.find(|one| one.source == EvidenceSource::Change)?;
    record.suspects.iter().find_map(|one| {
        let what = found.text.strip_suffix(&format!(" ({})", one.why))?;
        what.ends_with(&one.change.to_string())
            .then(|| BlamedChange::new(one, what.to_owned()))
    })
}

fn hang(clause: &str) -> Option<Hang> {
    Some(match clause.split_once(' ')?.0 {
        count if clause.contains(" badly ") => Hang::OddPods(count.parse().unwrap_or(1)),
        _ if clause.ends_with("credentials") => Hang::OldCredentials,
        _ if clause.ends_with("answer") => Hang::NoAnswer,
        _ if clause.contains(" probably ") => Hang::Idle,
        _ if clause.ends_with("hang") => Hang::Unready,
        _ => return None,
    })
}

fn obstacle(sentence: &str) -> Option<Obstacle> {
    if sentence.contains(". Picket may not change it") {
        return Some(Obstacle::Protected);
    }
    let (found, _) = sentence.split_once(", so Picket changes nothing.")?;
    Some(match after(found, "); ").or_else(|| after(found, "; "))? {
        "the readings needed to compute a remedy are missing" => Obstacle::MissingReadings,
        why if why.starts_with("a person must ") => Obstacle::NeedsCommand,
        why if why.ends_with("in the catalogue") || why.starts_with("the fault is") => {
            Obstacle::NoRemedy
        }
        why => Obstacle::Other(why.to_owned()),
    })
}

fn first_failure(sentence: &str) -> Option<String> {
    let (name, rest) = after(sentence, " begins at ")?.split_once(' ')?;
    let (counts, _) = rest.strip_prefix('(')?.split_once("). ")?;
    Some(match counts.split_once(": ")? {
        ("its requests", figures) => format!("requests to {name} at the diagnosis: {figures}"),
        _ if let Some(rest) = counts.strip_prefix("its calls ") => {
            format!("calls from {name} {rest}")
        }
        (calls, figures) if calls.starts_with("calls") => format!("{calls} to {name}: {figures}"),
        _ => counts.to_owned(),
    })
}

fn api_of_record(record: &IncidentRecord, diagnosis: &Diagnosis) -> Option<ApiFacts> {
    let (evidence, text) = (diagnosis.evidence.iter(), |one: &Evidence| one.text.clone());
    if record.is_from_api() {
        // The first piece of evidence is the reason that `kubectl` shows.
        let lines = std::iter::once(diagnosis.sentence.clone()).chain(evidence.skip(1).map(text));
        let next = record.decision.as_deref().and_then(advice);
        return Some(ApiFacts {
            next,
            ..api_facts(&Vec::from_iter(lines))?
        });
    }
    let mut own = evidence.filter(|one| one.id.starts_with('k')).peekable();
    // A reader may not be allowed to see the summary.
    let missing = (own.peek()?.id != "k1").then(String::new);
    api_facts(&Vec::from_iter(missing.into_iter().chain(own.map(text))))
}

/// Parses `Readings::api_evidence`.
pub(super) fn api_facts(lines: &[String]) -> Option<ApiFacts> {
    let (summary, rest) = lines.split_first()?;
    let mut facts = ApiFacts {
        summary: summary.clone(),
        pods: pods(summary),
        // The lines were masked before.
        is_masked: true,
        ..ApiFacts::default()
    };
    for line in rest {
        match line.strip_prefix("last output: ") {
            Some(output) => facts.output.push(output.into()),
            None => facts.remarks.push(line.clone()),
        }
    }
    facts.change = facts
        .remarks
        .iter()
        .find(|line| line.contains(" before, "))
        .cloned();
    Some(facts)
}

fn pods(summary: &str) -> Option<PodFacts> {
    let counted = summary.split_once(" pods: ").and_then(|(counts, what)| {
        let (failing, all) = counts.split_once(" of ")?;
        Some(((failing.parse().ok()?, all.parse().ok()?), what))
    });
    let starts = ["Container ", "Init container ", "Image ", "No node "];
    let what = match counted {
        Some((_, what)) => what.to_owned(),
        None if starts.iter().any(|start| summary.starts_with(start)) => {
            summary[..1].to_lowercase() + &summary[1..]
        }
        None => return None,
    };
    let (state, _) = split_at_first(&what, &[": "]);
    Some(PodFacts {
        failing: counted.map(|(counts, _)| counts),
        exit_code: number_after(state, " ends with exit code ")
            .or(number_after(state, " exits with code ")),
        restarts: between(state, " (", " restart").and_then(|number| number.parse().ok()),
        reached_limit_bytes: between(state, "its memory limit of ", " ").and_then(quantity::parse),
        killed_by: between(state, " is killed because its ", " fails").map(str::to_owned),
        probe_status: None,
        what,
    })
}

fn advice(decision: &str) -> Option<Advice> {
    let text = after(decision, "Next: ")?;
    let Some(at) = text.find(": kubectl ") else {
        return Some(text.to_owned().into());
    };
    let (command, more) = split_at_first(&text[at + 2..], &[". "]);
    let mut advice = Advice::new(&text[..at], command.to_owned());
    advice
        .more
        .extend((!more.is_empty()).then(|| more.to_owned()));
    Some(advice)
}

fn after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1)
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(after(text, start)?.split_once(end)?.0)
}

/// Returns the whole number that follows the first `start`.
fn number_after(text: &str, start: &str) -> Option<i64> {
    let mut numbers = after(text, start)?.split(|c: char| !c.is_ascii_digit());
    numbers.next()?.parse().ok()
}
