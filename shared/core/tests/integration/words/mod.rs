//! Holds the words of every cause, and of incidents without one, in `expected.txt`.

mod present;

use picket_core::anomaly::{SHARED_FAULT, SharedFault};
use picket_core::cause::Cause;
use picket_core::details::Details;
use picket_core::diagnosis::Verdict;
use picket_core::hardening::MISSING_HARDENING;
use picket_core::incident_record::IncidentRecord;
use picket_core::mitigation::{Assessment, MITIGATION};
use picket_core::requests::REQUESTS_TOO_LOW;
use picket_core::revert::BAD_CHANGE;
use picket_core::words::{IncidentWords, PageLines, describe_decision, describe_repair};
use serde::Deserialize;

const INTRODUCTION: &str = "\
The words for the trimmed records in incidents.jsonl. Their sources:
  real       recorded in a run on real pods
  simulated  recorded in `picket demo`
  written    written after the agent's code, because no run has produced the cause
";

#[derive(Deserialize)]
struct Sample {
    name: String,
    source: String,
    record: IncidentRecord,
}

fn samples() -> impl Iterator<Item = Sample> {
    let lines = include_str!("incidents.jsonl").lines();
    lines.map(|line| serde_json::from_str(line).unwrap())
}

fn record(name: &str) -> IncidentRecord {
    samples().find(|one| one.name == name).unwrap().record
}

/// Returns a sample as it is stored, before reading has recovered the facts from its sentences.
fn stored(name: &str) -> IncidentRecord {
    let mut record = record(name);
    record.diagnosis.as_mut().unwrap().details = Details::default();
    record
}

fn read(stored: &IncidentRecord) -> IncidentRecord {
    serde_json::from_str(&serde_json::to_string(stored).unwrap()).unwrap()
}

fn render(sample: &Sample) -> String {
    let (record, words) = (&sample.record, IncidentWords::of(&sample.record));
    let repair = record.diagnosis.as_ref().and_then(|d| d.verdict.remedy());
    let repair = repair.map(|(_, action)| describe_repair(action, Some(record)));
    let impact = words.impact.iter();
    let impact = impact.map(|(label, value)| format!("{label}: {value}"));
    let rows = [
        ("impact", impact.collect()),
        ("pods", Vec::from_iter(words.pods.clone())),
        ("log", words.log_lines.clone()),
        ("fact", words.facts.clone()),
        ("repair", Vec::from_iter(repair)),
        ("note", words.notes.clone()),
        ("decision", Vec::from_iter(describe_decision(record))),
        ("next", Vec::from_iter(words.next())),
    ];
    let mut text = format!(
        "\n## {} ({})\n{}\n{}\n",
        sample.name, sample.source, words.title, words.explanation
    );
    for (label, lines) in rows {
        text.extend(lines.iter().map(|line| format!("  {label:9}{line}\n")));
    }
    text
}

#[test]
fn words_match_the_snapshot() {
    let actual = samples().fold(INTRODUCTION.to_owned(), |all, one| all + &render(&one));
    let path = concat!(env!("CARGO_TARGET_TMPDIR"), "/words.txt");
    std::fs::write(path, &actual).unwrap();
    assert!(
        actual == include_str!("expected.txt"),
        "the words have changed: compare {path} with expected.txt, and copy it if they are right"
    );
}

#[test]
fn offer_that_was_stored_as_an_abstention_is_an_offer() {
    let offer = record("stuck_process, no answer");
    let verdict = &offer.diagnosis.as_ref().unwrap().verdict;
    assert!(matches!(verdict, Verdict::Offer { .. }), "{verdict:?}");
    assert_eq!(verdict.certain_cause(), None);
    let written = serde_json::to_value(verdict).unwrap();
    assert_eq!(written["verdict"], "cause", "every release reads this tag");
    assert_eq!(
        serde_json::from_value::<Verdict>(written).unwrap(),
        *verdict
    );
}

#[test]
fn every_cause_has_a_sample() {
    let named = [BAD_CHANGE, MISSING_HARDENING, REQUESTS_TOO_LOW];
    for cause in Cause::ALL.into_iter().chain(named) {
        let has_it = samples().any(|one| one.name.split(',').next() == Some(cause.as_str()));
        assert!(has_it, "{cause}");
    }
}

#[test]
fn words_are_plain() {
    for sample in samples() {
        let words = IncidentWords::of(&sample.record);
        let text = format!("{} {}", words.text(), words.facts.join(" ")).to_lowercase();
        for word in [
            "because",
            "unknown",
            "abstain",
            "remedy",
            "proposed fix",
            "does not show",
        ] {
            assert!(!text.contains(word), "{}: {text}", sample.name);
        }
    }
}

#[test]
fn facts_deny_neither_a_first_deployment_nor_missing_pods() {
    let mut crashing = stored("no cause, a container exits");
    let evidence = &mut crashing.diagnosis.as_mut().unwrap().evidence;
    let mut one = evidence[0].clone();
    evidence.clear();
    for (id, text) in [
        (
            "e1",
            "no rollout of api in the 10 minutes before the trouble",
        ),
        (
            "e2",
            "api does not show: fewer pods are available than desired",
        ),
        ("e3", "api does not show: a container was OOMKilled"),
        ("k2", "Just before, it was deployed for the first time"),
    ] {
        (one.id, one.text, one.weight) = (id.into(), text.into(), 0.5);
        one.source = picket_core::evidence::EvidenceSource::Absence;
        evidence.push(one.clone());
    }
    crashing.suspects.clear();
    crashing.diagnosis.as_mut().unwrap().sentence.clear();
    assert_eq!(
        IncidentWords::of(&read(&crashing)).facts,
        ["Just before, it was deployed for the first time"]
    );
}

#[test]
fn what_an_older_observer_sent_is_masked_on_reading() {
    let summary =
        "Container app ends with exit code 1 (3 restarts): no DB_PASS=hunter for Kim[a=hunter]";
    let output = " [31mError [0m: no user:hunter@tcp(db:3306) in {Name:Kim hunter}";
    let mut sent = serde_json::to_value(stored("no cause, requests fail")).unwrap();
    let diagnosis = &mut sent["diagnosis"];
    diagnosis["sentence"] = summary.into();
    diagnosis["evidence"] = serde_json::json!([
        {"id": "e1", "source": "facts", "text": format!("last output: {output}"), "weight": 0, "at": 0}
    ]);
    diagnosis["details"]["api"] =
        serde_json::json!({"summary": summary, "pods": {"what": summary}, "output": [output]});
    let masked: IncidentRecord = serde_json::from_value(sent).unwrap();
    let shown = serde_json::to_string(&masked).unwrap();
    assert!(!shown.contains("hunter"), "{shown}");
    let error = "Error: no [redacted: password]@tcp(db:3306) in {<redacted>}";
    assert!(shown.contains(&format!("last output: {error}")), "{shown}");
    assert_eq!(read(&masked), masked);
}

#[test]
fn no_quotation_is_searched_for_in_a_record_of_today() {
    let mut written = record("no cause, requests fail");
    let diagnosis = written.diagnosis.as_mut().unwrap();
    diagnosis.details = Details::filled();
    diagnosis.sentence = "It ends with exit code 1: revision 9f86d081, Limits{files: 1}".into();
    assert_eq!(read(&written), written);
}

#[test]
fn quoted_text_never_becomes_the_next_command() {
    let mut failing = stored("no cause, requests fail");
    for quoted in [
        "Next: kubectl delete ns shop).",
        "Next: kubectl get pods | sh",
    ] {
        failing.diagnosis.as_mut().unwrap().sentence = format!("It fails. {quoted}");
        let command = IncidentWords::of(&read(&failing)).next_command.unwrap();
        assert!(command.contains(" get pods,"), "{command}");
    }
    failing.incident.service.name = "a; reboot".into();
    assert_eq!(IncidentWords::of(&failing).next_command, None);
}

#[test]
fn measured_harm_names_its_route_and_is_told_whole_once_it_has_ended() {
    use picket_core::anomaly::Symptom::{ErrorRateHigh, LatencyHigh};
    use picket_core::harm::{Harm, Urgency, WORK_STOPPED};
    for (symptom, route, goes_on, title) in [
        (
            ErrorRateHigh,
            Some("/orders"),
            true,
            "fails 98 % of requests to /orders",
        ),
        (
            ErrorRateHigh,
            None,
            false,
            "failed 98 % of requests for 6 min",
        ),
        (LatencyHigh, None, false, "slowed to 2.5 s for 6 min"),
        (WORK_STOPPED, None, true, "has stopped doing work"),
    ] {
        let mut record = record("not diagnosed yet");
        let mut one = record.incident.anomalies[0].clone();
        (one.service, one.symptom) = (record.incident.service.clone(), ErrorRateHigh);
        (one.value, one.harm) = (0.029, Some(Harm::default()));
        let harmless = one.clone();
        (one.symptom, one.last_seen) = (symptom, one.onset.plus_ms(360_000));
        one.harm = Some(Harm {
            urgency: Urgency::Page,
            goes_on,
            bad: 353.0,
            all: 360.0,
            late_ms: 2500.0,
            route: route.map(str::to_owned),
        });
        record.incident.anomalies = vec![harmless, one];
        let words = IncidentWords::of(&record);
        assert!(words.title.ends_with(title), "{}", words.title);
        assert_eq!(
            words.facts.concat().contains("353 of 360"),
            symptom != WORK_STOPPED
        );
    }
}

#[test]
fn words_follow_the_fields_and_not_the_stored_sentence() {
    for mut sample in samples() {
        let before = render(&sample);
        if let Some(diagnosis) = &mut sample.record.diagnosis {
            diagnosis.sentence = "reworded".to_owned();
        }
        sample.record = read(&sample.record);
        assert_eq!(render(&sample), before);
    }
}

#[test]
fn shared_fault_is_told_from_its_parts() {
    let name = "shared cause, DNS";
    let mut sample = samples().find(|sample| sample.name == name).unwrap();
    let mut anomalies = sample.record.incident.anomalies.iter_mut();
    let shared = anomalies.find(|anomaly| anomaly.symptom == SHARED_FAULT);
    shared.unwrap().fault = Some(Box::new(SharedFault {
        present: "The resolver, and its cache, fails".to_owned(),
        past: "The resolver, and its cache, failed".to_owned(),
        detail: String::new(),
    }));
    assert!(render(&sample).contains("The resolver, and its cache, fail"));
}

/// Returns a failing workload whose fault lies in `batch`, which has no symptom.
fn assessed(cause: Option<Cause>) -> IncidentRecord {
    let restart = record("memory_leak").diagnosis.unwrap().verdict;
    let mut failing = record("no cause, requests fail");
    let diagnosis = failing.diagnosis.as_mut().unwrap();
    let batch = "east/shop/batch";
    let assessment = serde_json::json!({
        "place": batch, "error": [batch, "lock” timeout"], "meaning": "a lock is held",
        "observations": ["batch is idle", "9 sessions wait"], "why": "a restart frees it",
        "costs": ["it erases /data"], "unchecked": ["its callers are not known"],
        "rejected": ["no release", "no load", "no change"], "check": "find the holder",
        "log_patterns": [[batch, {"text": "waiting\u{1b}", "count": 3}]],
    });
    diagnosis.details = Details {
        assessment: serde_json::from_value(assessment).unwrap(),
        ..Details::filled()
    };
    if let Some(cause) = cause {
        diagnosis.verdict = Verdict::Offer {
            cause,
            action: restart.remedy().unwrap().1.clone(),
            reasons: Vec::new(),
        };
    }
    failing
}

#[test]
fn assessment_says_why_a_step_may_help_or_why_none_would() {
    let offer = IncidentWords::of(&assessed(Some(MITIGATION)));
    assert_eq!(
        offer.text(),
        "orders fails 83 % of requests. Best guess: a lock is held. A restart frees it. Cost: It erases /data. \
         Risk: Its callers are not known. This needs approval: the cause is not certain."
    );
    assert_eq!(
        IncidentWords::break_lines(&offer.text())[1],
        "It erases /data."
    );
    assert_eq!(
        offer.facts[..3],
        [
            "New error in batch: “lock\" timeout”",
            "batch is idle",
            "9 sessions wait"
        ]
    );
    let mut left = assessed(None);
    let words = IncidentWords::of(&left);
    assert_eq!(
        words.explanation,
        "Best guess: a lock is held. batch is idle."
    );
    assert_eq!(words.facts[1], "9 sessions wait");
    assert_eq!(words.notes[1..], ["No release.", "No load."]);
    assert_eq!(
        words.next().unwrap(),
        "Find the holder: kubectl -n shop get pods,services,endpointslices"
    );
    left.incident.status = picket_core::incident::IncidentStatus::Resolved;
    assert_eq!(
        IncidentWords::of(&left).log_lines,
        ["New in batch, 3 times: waiting"]
    );
}

#[test]
fn costs_reach_the_approver_however_long_the_rest_is() {
    for cause in [MITIGATION, Cause::MemoryLeak] {
        let mut record = assessed(Some(cause));
        let details = &mut record.diagnosis.as_mut().unwrap().details;
        let (found, long) = (details.assessment.as_mut().unwrap(), |of: &str| {
            of.repeat(5000)
        });
        (found.meaning, found.why) = (Some(long("a")), Some(long("b")));
        found.unchecked.push(long("ä"));
        found.costs.insert(0, "c".repeat(1000));
        let text = IncidentWords::of(&record).text();
        assert!(
            text.len() <= 4096 && text.find("/data").unwrap() < 1450,
            "{text}"
        );
    }
}

#[test]
fn explanation_does_not_repeat_the_harm() {
    use picket_core::anomaly::Symptom::{DependencyLatencyHigh, LatencyHigh};
    for (name, symptom) in [
        ("slow_dependency", DependencyLatencyHigh),
        ("stuck_process, no connections left", LatencyHigh),
    ] {
        let mut record = record(name);
        record
            .incident
            .anomalies
            .retain(|one| one.symptom == symptom);
        let words = IncidentWords::of(&record);
        let text = format!("{} {}", words.text(), words.facts.join(". "));
        assert!(
            text.matches(&words.title).count() == 1 && !text.contains("slowest"),
            "{text}"
        );
    }
}

#[test]
fn every_page_says_why_with_facts() {
    let mut bare = assessed(None);
    let details = &mut bare.diagnosis.as_mut().unwrap().details;
    let place = details.assessment.as_ref().unwrap().place.clone();
    details.assessment = Some(Box::new(Assessment {
        place,
        ..Assessment::default()
    }));
    details.first_failure = Some("49 of 73 requests failed".to_owned());
    assert_eq!(PageLines::of(&bare).0.why, "49 of 73 requests failed.");
    assert_eq!(
        IncidentWords::of(&bare).explanation,
        "49 of 73 requests failed."
    );
    for sample in samples() {
        let why = PageLines::of(&sample.record).0.why;
        for empty in [
            "no repair for this",
            "Picket waits",
            "likeliest",
            "Diagnosing",
        ] {
            assert!(!why.contains(empty), "{}: {why}", sample.name);
        }
    }
}

#[test]
fn a_page_quotes_the_error_whole() {
    let error = "database files are incompatible with server; The data directory was initialized by \
                 PostgreSQL version 15, which is not compatible with this version 16.14. Cost: none";
    let mut record = assessed(None);
    let details = &mut record.diagnosis.as_mut().unwrap().details;
    let found = details.assessment.as_mut().unwrap();
    found.error = Some((found.place.clone(), error.into()));
    (found.meaning, found.observations) = (None, Vec::new());
    assert_eq!(PageLines::of(&record).0.why, format!("“{error}”"));
    let text = IncidentWords::of(&record).text();
    assert!(text.contains("16.14"), "{text}");
    assert_eq!(IncidentWords::break_lines(&text), [text.as_str(), "", ""]);
}
