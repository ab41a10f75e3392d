//! What proves an incident's explanation: the facts, the pods, and on request all the rest.

use crate::table::table;
use crate::time::{moment, timestamp};
use crate::widgets::{
    block, code_lines, details, item, list, nothing, panel, paragraph, prose, span, term,
};
use leptos::prelude::AnyView;
use picket_dashboard_api::incidents::{IncidentDetail, KeptPod, Passage};
use picket_dashboard_api::wire::{Diagnosis, Incident, IncidentWords};
use picket_dashboard_presentation::figures::{number, percent};

pub fn facts(detail: &IncidentDetail) -> AnyView {
    let incident = &detail.incident;
    let diagnosis = incident.diagnosis.as_ref();
    let named = diagnosis.filter(|diagnosis| diagnosis.cause.is_some());
    let heading = match named {
        Some(diagnosis) => format!(
            "Why Picket is {} sure of the cause",
            percent(diagnosis.confidence)
        ),
        None => "What Picket has found".to_owned(),
    };
    let facts = incident
        .words
        .facts
        .iter()
        .map(|fact| item(vec![prose("", fact)]));
    let mut all = symptoms(incident);
    all.extend(diagnosis.into_iter().flat_map(reasoning));
    all.push(paragraph("small quiet", &detail.notice));
    let parts = vec![
        list("rows", facts.collect(), ""),
        paragraph("quiet", &detail.seen_before),
        block(
            "tight",
            vec![
                details("All evidence", all),
                rules(&detail.rules),
                passages(&detail.passages),
            ],
        ),
    ];
    panel(&heading, parts)
}

fn rules(rules: &[[String; 4]]) -> AnyView {
    if rules.is_empty() {
        return nothing();
    }
    let rows = rules
        .iter()
        .map(|cells| cells.iter().map(|text| span("", text)).collect());
    let headers = ["Question", "Rule", "Workload", "Step"];
    details(
        "The rules that decided",
        vec![table(&headers, rows.collect(), "")],
    )
}

pub fn pods(words: &IncidentWords) -> AnyView {
    let heading = match (words.pods.is_empty(), words.log_lines.is_empty()) {
        (true, true) => return nothing(),
        (true, false) => "From the logs",
        (false, true) => "Pods",
        (false, false) => "Pods and logs",
    };
    let lines = words.log_lines.iter().map(|line| ("", line.clone()));
    panel(
        heading,
        vec![paragraph("", &words.pods), code_lines(lines.collect())],
    )
}

fn symptoms(incident: &Incident) -> Vec<AnyView> {
    let anomalies = incident.anomalies.iter().map(|anomaly| {
        vec![
            timestamp(anomaly.onset_ms),
            span("", &anomaly.service),
            term("", &anomaly.symptom, &anomaly.series),
            span("", &anomaly.words),
        ]
    });
    let more = match incident.anomalies_more {
        0 => String::new(),
        more => format!("and {more} more"),
    };
    vec![
        table(
            &["Since", "Service", "Symptom", "Measured"],
            anomalies.collect(),
            "No symptom is stored.",
        ),
        paragraph("small quiet", &more),
    ]
}

fn reasoning(diagnosis: &Diagnosis) -> Vec<AnyView> {
    // What speaks against a cause would read as a sign of it.
    let signs = diagnosis
        .evidence
        .iter()
        .filter(|evidence| evidence.weight >= 0.0);
    let signs = signs.map(|evidence| {
        vec![
            span("verbatim", &evidence.text),
            span("quiet", &evidence.source),
            timestamp(evidence.at_ms),
        ]
    });
    let causes = diagnosis.ranking.iter().map(|candidate| {
        vec![
            span("nowrap", &percent(candidate.probability)),
            span("", &candidate.cause),
            span("quiet", &candidate.service),
        ]
    });
    let mut made = format!(
        "Diagnosed at {} by {} in {} ms.",
        moment(diagnosis.at_ms),
        diagnosis.reasoner,
        number(diagnosis.latency_ms)
    );
    if diagnosis.cost_usd > 0.0 {
        made += &format!(" It cost ${}.", number(diagnosis.cost_usd));
    }
    if !diagnosis.documents.is_empty() {
        made += &format!(" Runbooks: {}.", diagnosis.documents.join(", "));
    }
    vec![
        table(
            &["Evidence", "Source", "Time"],
            signs.collect(),
            "The diagnosis cites no evidence.",
        ),
        table(
            &["Likelihood", "Possible cause", "Service"],
            causes.collect(),
            "",
        ),
        paragraph("small quiet", &made),
    ]
}

pub fn kept_pods(pods: &[KeptPod]) -> AnyView {
    if pods.is_empty() {
        return nothing();
    }
    let part = |summary: &str, text: &str| {
        let text = if text.is_empty() { "None known." } else { text };
        details(summary, vec![paragraph("passage", text)])
    };
    let items = pods.iter().map(|pod| {
        let when = if pod.is_before_quarantine {
            "read before the quarantine"
        } else {
            "read after the quarantine began"
        };
        item(vec![
            block("line", vec![span("strong", &pod.name), span("quiet", when)]),
            paragraph("note", &pod.missing.join("\n")),
            part("Logs", &pod.logs.join("\n")),
            part("Events", &pod.events.join("\n")),
            part("Calls of the workload", &pod.connections.join("\n")),
            part("Spec and status", &pod.manifest),
        ])
    });
    panel("Kept evidence", vec![list("rows", items.collect(), "")])
}

fn passages(passages: &[Passage]) -> AnyView {
    if passages.is_empty() {
        return nothing();
    }
    let items = passages.iter().map(|passage| {
        let source = vec![
            term("strong", &passage.title, &passage.document),
            span("quiet", &passage.heading),
        ];
        item(vec![
            block("line", source),
            paragraph("passage", &passage.text),
        ])
    });
    details("From the runbook", vec![list("rows", items.collect(), "")])
}
