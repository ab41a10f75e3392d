//! The findings by agent, worst first.

use crate::app::app;
use crate::controls::{button, options};
use crate::dialog::{Field, Question};
use crate::filters::{
    cluster_filter, empty_text, filter, list_query, namespace_filter, page_end, search_box,
};
use crate::http::Request;
use crate::remote::{Refresh, remote_rows};
use crate::router::filtered;
use crate::time::{DAY_MS, day, end_of_day, moment};
use crate::widgets::{
    block, bullets, details, facts, link, list, nothing, panel, paragraph, row, span, tabs, title,
};
use leptos::prelude::AnyView;
use picket_dashboard_api::findings::{AcceptRequest, Finding, Findings, UnknownCheck};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::{count, monthly};

/// The period of acceptance that the dialog suggests.
const ACCEPTED_FOR_MS: i64 = 30 * DAY_MS;

pub fn page() -> Vec<AnyView> {
    let filters = vec![
        search_box("workload or check"),
        filter("kind", "Kind", || {
            options(&[("", "all"), ("saving", "savings"), ("risk", "risks")])
        }),
        filter("severity", "Severity", || {
            options(&[
                ("", "all"),
                ("critical", "critical"),
                ("high", "high or worse"),
                ("medium", "medium or worse"),
            ])
        }),
        filter("state", "State", || {
            options(&[("", "open"), ("accepted", "accepted"), ("all", "all")])
        }),
        cluster_filter(),
        namespace_filter(),
    ];
    let url = || list_query().to_url(routes::FINDINGS.path);
    vec![
        title("", "Findings"),
        block("filters", filters),
        remote_rows(url, Refresh::Findings, ids, results),
    ]
}

fn ids(findings: &Findings) -> Vec<String> {
    findings
        .page
        .items
        .iter()
        .map(|item| item.id.clone())
        .collect()
}

fn results(findings: Findings) -> AnyView {
    let chosen = app().parameter("agent");
    let tab = |agent: &str, text: String| (filtered("agent", agent).href(), text, agent == chosen);
    let mut links = vec![tab("", "All agents".to_owned())];
    for of in &findings.agents {
        let mut text = format!("{} ({})", of.title, of.count);
        if of.monthly_saving_usd > 0.0 {
            text = format!("{text}, {}", monthly(of.monthly_saving_usd));
        }
        links.push(tab(&of.agent, text));
    }
    let empty = empty_text(
        "No finding is open. A lasting state that deserves a look appears here, such as a \
         wasteful request or a privileged container.",
    );
    let rows = findings.page.items.iter().map(finding_row).collect();
    let heading = format!("{}, worst first", count(findings.total, "finding"));
    let unknown = unknown_checks(&findings.unknown);
    let results = panel(
        &heading,
        vec![list("rows", rows, empty), page_end(&findings.page)],
    );
    block("stack", vec![tabs("Agents", links), unknown, results])
}

pub fn unknown_checks(checks: &[UnknownCheck]) -> AnyView {
    if checks.is_empty() {
        return nothing();
    }
    let reasons: Vec<String> = checks
        .iter()
        .map(|check| format!("{} in {}: {}", check.check, check.cluster, check.why))
        .collect();
    let summary = format!("{} could not run", count(checks.len() as u32, "check"));
    details(&summary, vec![bullets(&reasons)])
}

pub fn finding_row(finding: &Finding) -> AnyView {
    let is_severe = matches!(finding.severity.as_str(), "high" | "critical");
    let heading = vec![
        span(
            if is_severe { "badge strong" } else { "badge" },
            &finding.severity,
        ),
        span("strong", &finding.subject),
        span("small quiet", &finding.cluster),
        span(
            "badge",
            if finding.is_system {
                "system component"
            } else {
                ""
            },
        ),
        span(
            "",
            &finding.monthly_saving_usd.map(monthly).unwrap_or_default(),
        ),
        span(
            "mark good",
            if finding.state == "gone" { "gone" } else { "" },
        ),
    ];
    let accepted = finding.accepted.as_ref().map(|accepted| {
        format!(
            "Accepted by {} until {}: {}",
            accepted.by,
            day(accepted.until_ms),
            accepted.why
        )
    });
    let proposal = finding.episode.clone().map_or_else(nothing, |id| {
        link("", &Page::Incident(id).href(), "The proposal")
    });
    let more = vec![
        bullets(&finding.evidence),
        facts(vec![
            ("Fix", finding.fix.clone().unwrap_or_default()),
            ("Fields", finding.paths.join(", ")),
            ("Patch", finding.patch.clone().unwrap_or_default()),
            ("Container", finding.container.clone().unwrap_or_default()),
            ("Check", finding.check.clone()),
            ("Controls", finding.controls.join(", ")),
            ("First seen", moment(finding.first_seen_ms)),
            ("Id", finding.id.clone()),
        ]),
        block("answers", vec![accept_button(finding), proposal]),
    ];
    let parts = vec![
        block("line", heading),
        paragraph("", &finding.summary),
        paragraph("quiet", &accepted.unwrap_or_default()),
        details(
            if finding.can_accept {
                "Evidence, fix and acceptance"
            } else {
                "Evidence and fix"
            },
            more,
        ),
    ];
    row(&finding.id, parts)
}

fn accept_button(finding: &Finding) -> AnyView {
    if !finding.can_accept {
        return nothing();
    }
    let (url, summary) = (routes::ACCEPT.of(&finding.id), finding.summary.clone());
    button("", "Accept…", move || {
        let url = url.clone();
        let explanation = "The finding leaves the open list until the end of this day, and returns if it still applies.";
        let mut question = Question::new(
            "Accept this finding?",
            "Accept",
            explanation,
            move |answers| {
                let body = AcceptRequest {
                    // The server refuses a time in the past.
                    until_ms: end_of_day(&answers[0]).unwrap_or(0),
                    why: answers[1].clone(),
                };
                Request::post(&url, &body)
            },
        );
        question.facts = vec![("Finding", summary.clone())];
        let until = Field::Day("Until", day(app().now_ms() + ACCEPTED_FOR_MS));
        question
            .field(until)
            .field(Field::RequiredText("Reason"))
            .ask();
    })
}
