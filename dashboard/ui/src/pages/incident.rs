//! One incident: a sentence, and then everything that proves it.

use super::{ask, post_mortem};
use crate::app::app;
use crate::chart::{chart, mark_legend, time_scale};
use crate::controls::{button, options_of, or_none};
use crate::dialog::{Field, Question};
use crate::entry::{decision_row, rules_in_brief};
use crate::graph::picture;
use crate::http::{Request, request_id};
use crate::remote::{Refresh, remote};
use crate::time::{moment, timestamp};
use crate::widgets::{
    block, bullets, details, item, link, list, nothing, panel, paragraph, severity_badge, span,
    state_badge, table, term, title,
};
use leptos::prelude::{AnyView, RwSignal};
use picket_dashboard_api::incidents::{IncidentDetail, JudgeRequest, KeptPod, Passage};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::{Diagnosis, Incident};
use picket_dashboard_presentation::address::{AgentTab, Page};
use picket_dashboard_presentation::figures::{duration, number, percent};

/// Evidence of less weight changes no diagnosis. It is listed only in the details.
const WEIGHT_MIN: f64 = 0.05;
/// Further curves are shown on request.
const CURVES_SHOWN_MAX: usize = 6;

pub fn page(id: String) -> Vec<AnyView> {
    let (url, opened) = (routes::INCIDENT.of(&id), RwSignal::new(String::new()));
    let render = move |detail: IncidentDetail| story(detail, opened);
    vec![
        remote(move || url.clone(), Refresh::Incidents, render),
        post_mortem::form(id, opened),
    ]
}

fn story(detail: IncidentDetail, opened: post_mortem::Opened) -> AnyView {
    let incident = &detail.incident;
    let decision = vec![state_badge(&incident.state), span("", &incident.decision)];
    let proof = vec![
        surroundings(&detail),
        evidence(incident),
        ask::investigation("Investigation", detail.investigation.as_ref()),
        kept_pods(&detail.pods),
        passages(&detail.passages),
    ];
    let acts = vec![
        actions(&detail),
        judgement(&detail),
        post_mortem::summary(&detail, opened),
    ];
    let parts = vec![
        origin(incident),
        title("sentence", &incident.sentence),
        block("line", decision),
        paragraph("quiet", &detail.seen_before),
        curves(&detail),
        block("halves", vec![block("stack", proof), block("stack", acts)]),
    ];
    block("stack", parts)
}

fn origin(incident: &Incident) -> AnyView {
    let agent = Page::Agent(incident.agent.clone(), AgentTab::Record).href();
    let times = format!(
        "began {}, detected {} later",
        moment(incident.onset_ms),
        duration(incident.opened_at_ms - incident.onset_ms)
    );
    let parts = vec![
        severity_badge(incident.severity),
        span("strong", &incident.service),
        span("quiet", &times),
        link("quiet", &agent, &app().agent_title(&incident.agent)),
        span("quiet", &incident.id),
    ];
    block("line", parts)
}

fn curves(detail: &IncidentDetail) -> AnyView {
    let time = time_scale(&detail.curves);
    let mut charts: Vec<AnyView> = detail
        .curves
        .iter()
        .map(|curve| chart(curve, time, &detail.marks, "limit"))
        .collect();
    let legend = if charts.is_empty() {
        nothing()
    } else {
        let baseline = term(
            "",
            "baseline",
            "The range of values that Picket has learned to expect.",
        );
        let parts = vec![
            span("", "The band is the "),
            baseline,
            span(
                "",
                ", and dots are breaches. The time after Picket acted is shaded.",
            ),
        ];
        block("small quiet", parts)
    };
    let more = charts.split_off(charts.len().min(CURVES_SHOWN_MAX));
    let more = if more.is_empty() {
        nothing()
    } else {
        details("More curves", vec![block("charts", more)])
    };
    let marks = mark_legend(&detail.marks, time);
    let notice = paragraph("quiet", &detail.notice);
    panel(
        "What happened",
        vec![notice, block("charts", charts), legend, marks, more],
    )
}

fn surroundings(detail: &IncidentDetail) -> AnyView {
    let nodes = &detail.graph.nodes;
    if nodes.is_empty() {
        return nothing();
    }
    let reached = nodes
        .iter()
        .filter(|node| node.hops.is_some_and(|hops| hops > 0));
    let reached: Vec<&str> = reached.map(|node| node.name.as_str()).collect();
    let names = if reached.is_empty() && detail.graph.calls_unknown {
        super::services::CALLS_UNKNOWN.to_owned()
    } else if reached.is_empty() {
        "no known service depends on this one".to_owned()
    } else {
        reached.join(", ")
    };
    let explanation = "The services that depend on the one at fault. They have a halo.";
    let radius = vec![
        term("strong", "Blast radius", explanation),
        span("", &names),
    ];
    let namespace = detail
        .incident
        .service
        .split('/')
        .nth(1)
        .unwrap_or_default();
    panel(
        "Services around it",
        vec![block("line", radius), picture(&detail.graph, namespace)],
    )
}

/// Lists each fact once, strongest first, and what speaks against the cause last.
pub fn main_evidence(diagnosis: &Diagnosis) -> AnyView {
    let mut lines: Vec<String> = Vec::new();
    // If nothing has any weight, all the facts are listed.
    let is_weighed = diagnosis
        .evidence
        .iter()
        .any(|e| e.weight.abs() >= WEIGHT_MIN);
    for evidence in diagnosis
        .evidence
        .iter()
        .filter(|e| !is_weighed || e.weight.abs() >= WEIGHT_MIN)
    {
        let prefix = if evidence.weight < 0.0 {
            "Against: "
        } else {
            ""
        };
        let line = format!("{prefix}{}", evidence.text);
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines.sort_by_key(|line| line.starts_with("Against: "));
    bullets(&lines)
}

fn evidence(incident: &Incident) -> AnyView {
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
    let symptoms = vec![
        table(
            &["Since", "Service", "Symptom", "Measured"],
            anomalies.collect(),
            "No symptom is stored.",
        ),
        paragraph("small quiet", &more),
    ];
    let Some(diagnosis) = &incident.diagnosis else {
        return panel("Symptoms", symptoms);
    };
    let verdict = match (&diagnosis.cause, &diagnosis.abstained) {
        (Some(cause), _) => format!(
            "Cause: {cause} in {}, with {} confidence.",
            diagnosis.service,
            percent(diagnosis.confidence)
        ),
        (None, Some(why)) => format!("Cause unknown: {why}."),
        (None, None) => "Cause unknown.".to_owned(),
    };
    let parts = vec![
        paragraph("", &verdict),
        main_evidence(diagnosis),
        details("Symptoms", symptoms),
        details(
            "Details: weights and other possible causes",
            reasoning(diagnosis),
        ),
    ];
    panel("Evidence", parts)
}

fn reasoning(diagnosis: &Diagnosis) -> Vec<AnyView> {
    let weights = diagnosis.evidence.iter().map(|evidence| {
        vec![
            span("nowrap", &format!("{:+.1}", evidence.weight)),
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
            &["Weight", "Evidence", "Source", "Time"],
            weights.collect(),
            "The diagnosis cites no evidence.",
        ),
        table(
            &["Likelihood", "Possible cause", "Service"],
            causes.collect(),
            "No possible cause was found.",
        ),
        paragraph("small quiet", &made),
    ]
}

fn kept_pods(pods: &[KeptPod]) -> AnyView {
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
    panel("From the runbook", vec![list("rows", items.collect(), "")])
}

fn actions(detail: &IncidentDetail) -> AnyView {
    let rows = detail
        .entries
        .iter()
        .map(|entry| decision_row(entry, rules_in_brief(&entry.rules)));
    let empty = "Picket has proposed no action. A proposal appears here with each rule that it passed or failed.";
    panel("Decision", vec![list("rows", rows.collect(), empty)])
}

fn judgement(detail: &IncidentDetail) -> AnyView {
    let content = match &detail.judgement {
        Some(judgement) => {
            let verdict = if judgement.correct { "right" } else { "wrong" };
            let at = moment(judgement.at_ms);
            paragraph(
                "judged",
                &format!("{} judged the diagnosis {verdict} at {at}.", judgement.by),
            )
        }
        None if detail.can_judge => block(
            "answers",
            vec![judge_button(detail, true), judge_button(detail, false)],
        ),
        None => return nothing(),
    };
    let effect = "A judgement counts towards the agent's accuracy, and so towards its phase.";
    panel("Right or wrong?", vec![paragraph("quiet", effect), content])
}

pub fn judge_request(incident: &str, request_id: &str, correct: bool, cause: &str) -> Request {
    let body = JudgeRequest {
        request_id: request_id.to_owned(),
        correct,
        cause: cause.to_owned(),
    };
    Request::post(&routes::JUDGE.of(incident), &body)
}

fn judge_button(detail: &IncidentDetail, correct: bool) -> AnyView {
    let (id, sentence) = (detail.incident.id.clone(), detail.incident.sentence.clone());
    let causes = or_none("another or unknown", options_of(&detail.causes));
    let (label, heading) = if correct {
        ("Right…", "Is this diagnosis right?")
    } else {
        ("Wrong…", "Is this diagnosis wrong?")
    };
    button("", label, move || {
        let (id, request_id) = (id.clone(), request_id());
        let mut question = Question::new(heading, "Record judgement", "", move |answers| {
            let cause = answers.first().map_or("", String::as_str);
            judge_request(&id, &request_id, correct, cause)
        });
        question.facts = vec![("Diagnosis", sentence.clone())];
        if !correct {
            question.fields = vec![Field::Selection("The real cause", causes.clone())];
        }
        question.ask();
    })
}
