//! The risks by check, and lists of risks or savings with their fixes.

use crate::app::app;
use crate::controls::{button, checkbox, copy_button, options};
use crate::dialog::{Field, Question};
use crate::filters::{
    empty_text, filter, if_complete, list_query, namespace_filter, page_end, search_box,
};
use crate::http::Request;
use crate::remote::{Refresh, remote_rows};
use crate::router::filtered;
use crate::table::{Cell, Row, by_number, by_text, shows_all, sortable, text_cell};
use crate::time::{DAY_MS, day, end_of_day, moment};
use crate::widgets::{
    block, bullets, capitalized, captioned, code_lines, details, facts, link, live, nothing,
    paragraph, patch, prose, span, tabs, title,
};
use leptos::prelude::*;
use picket_dashboard_api::findings::{
    AcceptManyRequest, CheckFindings, Finding, Findings, UnknownCheck,
};
use picket_dashboard_api::list::ITEMS_PER_PAGE_MAX;
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::{AgentTab, Page};
use picket_dashboard_presentation::figures::{count, monthly};

/// The period of acceptance that the dialog suggests.
const ACCEPTED_FOR_MS: i64 = 30 * DAY_MS;

/// The ids of the findings that the user has ticked.
type Selection = RwSignal<Vec<String>>;

/// Returns true unless the address asks for single findings.
fn is_grouped() -> bool {
    ["q", "check", "kind"]
        .iter()
        .all(|key| app().parameter(key).is_empty())
}

pub fn page() -> Vec<AnyView> {
    vec![title("", "Risks"), live(views), list()]
}

/// Lists the findings that the address selects: risks, unless it names a kind or an id.
pub fn list() -> AnyView {
    let filters = vec![
        search_box("workload or check"),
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
        namespace_filter(),
    ];
    let url = || {
        let mut query = list_query();
        query.limit = Some(ITEMS_PER_PAGE_MAX);
        if query.kind.is_empty() && !query.q.starts_with("f-") {
            query.kind = "risk".to_owned();
        }
        if is_grouped() {
            query.limit = Some(1);
        }
        query.to_url(routes::FINDINGS.path)
    };
    let selection: Selection = RwSignal::new(Vec::new());
    let content = remote_rows(url, Refresh::Findings, ids, move |findings| {
        results(&findings, selection)
    });
    block("stack", vec![block("filters", filters), content])
}

fn views() -> AnyView {
    let by_check = filtered("check", "").with("q", "").with("kind", "");
    let mut links = vec![
        (by_check.href(), "By check".to_owned(), is_grouped()),
        (
            by_check.with("kind", "risk").href(),
            "Findings".to_owned(),
            !is_grouped(),
        ),
    ];
    if app()
        .agents
        .with(|agents| agents.iter().any(|(id, _)| id == "secops"))
    {
        let paths = app().within(Page::Agent("secops".to_owned(), AgentTab::Security));
        links.push((paths.href(), "Attack paths and trend".to_owned(), false));
    }
    tabs("Views", links)
}

fn ids(findings: &Findings) -> Vec<String> {
    let items = findings.page.items.iter().map(|item| item.id.clone());
    items
        .chain(findings.checks.iter().map(|group| group.title.clone()))
        .collect()
}

fn results(findings: &Findings, selection: Selection) -> AnyView {
    let empty = empty_text(
        "No risk is open. A lasting state that deserves a look appears here, such as a privileged container.",
    );
    let empty = if_complete(
        if_measured(empty, &findings.not_measured),
        &findings.page.notice,
    );
    let mut parts = if is_grouped() {
        let headers = ["Severity", "Check", "Findings", "Where"];
        let apart = format!(
            "Set apart: {} about Picket itself and system components",
            count(findings.set_apart, "finding")
        );
        vec![
            sortable(
                &headers,
                findings.checks.iter().map(check_row).collect(),
                empty,
            ),
            match findings.set_apart {
                0 => nothing(),
                _ => link("small quiet", &filtered("kind", "risk").href(), &apart),
            },
        ]
    } else {
        let items = &findings.page.items;
        let check = findings
            .checks
            .first()
            .filter(|_| !app().parameter("check").is_empty());
        let heading = vec![
            span(
                "lead",
                &check
                    .map(|check| capitalized(&check.title))
                    .unwrap_or_default(),
            ),
            span("quiet", &count(findings.total, "finding")),
            block("end", vec![accept_button(items, selection)]),
        ];
        // A single finding shows its fix at once, and a check that of its worst finding.
        let example = check
            .map(|check| &check.worst)
            .or(items.first().filter(|_| items.len() == 1));
        vec![
            block("line", heading),
            example.map_or_else(nothing, |finding| {
                fix(finding, &format!("The change for {}", finding.subject))
            }),
            finding_table(items, Some(selection), empty),
            page_end(&findings.page),
        ]
    };
    parts.push(unknown_checks(&findings.unknown));
    block("panel", parts)
}

fn severity_cell(finding: &Finding) -> Cell {
    let (rank, class) = match finding.severity.as_str() {
        "critical" => (4.0, "tag mark bad"),
        "high" => (3.0, "tag bad"),
        "medium" => (2.0, "tag asks"),
        _ => (1.0, "tag quiet"),
    };
    by_number(Some(rank), span(class, &capitalized(&finding.severity)))
}

fn check_row(group: &CheckFindings) -> Row {
    let href = filtered("check", &group.worst.check)
        .with("sort", "")
        .href();
    let name = link("strong", &href, &capitalized(&group.title));
    let more = if group.count as usize > group.names.len() {
        ", …"
    } else {
        ""
    };
    let cells = vec![
        severity_cell(&group.worst),
        by_text(&group.title, captioned(name, &group.worst.check)),
        by_number(Some(group.count.into()), span("", &group.count.to_string())),
        text_cell("quiet", &(group.names.join(", ") + more)),
    ];
    (group.worst.check.clone(), cells)
}

/// Returns the text for an empty list, which is good news only if everything was checked.
pub fn if_measured<'a>(good_news: &'a str, not_measured: &'a str) -> &'a str {
    if not_measured.is_empty() {
        good_news
    } else {
        not_measured
    }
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

pub fn finding_table(findings: &[Finding], selection: Option<Selection>, empty: &str) -> AnyView {
    let rows = findings
        .iter()
        .map(|finding| finding_row(finding, selection))
        .collect();
    sortable(&["Object", "Cluster", "Severity", "Finding"], rows, empty)
}

fn fix(finding: &Finding, caption: &str) -> AnyView {
    let copy = finding
        .patch
        .as_ref()
        .map(|patch| copy_button("Copy the patch", patch));
    let command = finding.command.as_ref();
    let copy = copy
        .into_iter()
        .chain(command.map(|command| copy_button("Copy the command", command)));
    let proposal = finding
        .episode
        .clone()
        .map(|id| link("button", &Page::Incident(id).href(), "Open the proposal"));
    let parts = vec![
        prose("", &capitalized(finding.fix.as_deref().unwrap_or_default())),
        paragraph(
            "small quiet",
            if finding.diff.is_empty() { "" } else { caption },
        ),
        patch(&finding.diff),
        code_lines(
            command
                .map(|command| ("", command.clone()))
                .into_iter()
                .collect(),
        ),
        block("answers", copy.chain(proposal).collect()),
    ];
    block("stack", parts)
}

fn finding_row(finding: &Finding, selection: Option<Selection>) -> Row {
    let accepted = finding.accepted.as_ref().map(|accepted| {
        format!(
            "{} by {} until {}: {}",
            if finding.is_saving {
                "Dismissed"
            } else {
                "Accepted"
            },
            accepted.by,
            day(accepted.until_ms),
            accepted.why
        )
    });
    let more = vec![
        bullets(&finding.evidence),
        fix(finding, ""),
        facts(vec![
            ("Fields", finding.paths.join(", ")),
            ("Container", finding.container.clone().unwrap_or_default()),
            ("Check", finding.check.clone()),
            ("Controls", finding.controls.join(", ")),
            ("First seen", moment(finding.first_seen_ms)),
            ("Id", finding.id.clone()),
        ]),
    ];
    let tags = vec![
        span(
            "tag quiet",
            if finding.is_system {
                "System component"
            } else {
                ""
            },
        ),
        span(
            "tag good",
            &finding.monthly_saving_usd.map(monthly).unwrap_or_default(),
        ),
        span(
            "tag mark good",
            if finding.state == "gone" { "Gone" } else { "" },
        ),
        span("small quiet", &accepted.unwrap_or_default()),
        take_back_button(finding),
    ];
    let (place, name) = finding
        .subject
        .rsplit_once('/')
        .unwrap_or(("", &finding.subject));
    let tick = selection
        .filter(|_| finding.can_accept)
        .map_or_else(nothing, |selection| {
            let id = finding.id.clone();
            checkbox(
                &format!("Select {name}"),
                selection.with(|ids| ids.contains(&id)),
                move |is_checked| {
                    selection.update(|ids| {
                        ids.retain(|other| *other != id);
                        ids.extend(is_checked.then(|| id.clone()));
                    });
                },
            )
        });
    let cells = vec![
        by_text(
            name,
            block(
                "line object",
                vec![tick, captioned(span("strong", name), place)],
            ),
        ),
        text_cell("nowrap", &finding.cluster),
        severity_cell(finding),
        by_text(
            &finding.summary,
            block(
                "tight",
                vec![details(&finding.summary, more), block("line", tags)],
            ),
        ),
    ];
    (finding.id.clone(), cells)
}

fn take_back_button(finding: &Finding) -> AnyView {
    let Some(accepted) = finding.accepted.as_ref().filter(|_| finding.can_take_back) else {
        return nothing();
    };
    let body = AcceptManyRequest {
        ids: vec![finding.id.clone()],
        until_ms: accepted.until_ms,
        why: String::new(),
        take_back: true,
    };
    let facts = vec![
        ("Object", finding.subject.clone()),
        ("Reason", accepted.why.clone()),
    ];
    button("plain", "Take back…", move || {
        let body = body.clone();
        let explanation = "The finding returns to the open list, and Picket may propose its fix.";
        let mut question = Question::new("Open it again?", "Take back", explanation, move |_| {
            Request::post(routes::ACCEPT_MANY.path, &body)
        });
        question.facts = facts.clone();
        question.ask();
    })
}

/// Accepts the ticked findings. If none is ticked, it takes the open ones, but only while all are shown.
fn accept_button(findings: &[Finding], selection: Selection) -> AnyView {
    let mut chosen: Vec<&Finding> = findings
        .iter()
        .filter(|finding| finding.can_accept)
        .collect();
    let is_ticked = |finding: &&Finding| selection.with(|ids| ids.contains(&finding.id));
    let scope = if chosen.iter().any(is_ticked) {
        chosen.retain(is_ticked);
        "the ticked"
    } else if shows_all(findings.len()) || chosen.is_empty() {
        chosen.retain(|finding| finding.accepted.is_none());
        "these"
    } else {
        return span("small quiet", "Tick rows to set them aside, or show all.");
    };
    // To accept a saving would sound like taking it.
    let (class, verb, explanation) = if chosen.iter().all(|finding| finding.is_saving) {
        (
            "plain",
            "Dismiss",
            "A dismissed saving is not taken. Picket neither counts nor proposes it until the end of this day.",
        )
    } else {
        (
            "",
            "Accept",
            "An accepted finding leaves the open list until the end of this day, and returns if it still applies.",
        )
    };
    let label = match chosen[..] {
        [] => return nothing(),
        [one] => format!(
            "{verb} {}…",
            one.subject.rsplit('/').next().unwrap_or_default()
        ),
        _ => format!("{verb} {scope} {}…", chosen.len()),
    };
    let ids: Vec<String> = chosen.iter().map(|finding| finding.id.clone()).collect();
    let describe = |finding: &&Finding| {
        format!(
            "{}/{}: {}",
            finding.cluster, finding.subject, finding.summary
        )
    };
    let names: Vec<String> = chosen.iter().map(describe).collect();
    button(class, &label, move || {
        let (ids, title) = (ids.clone(), format!("{verb} for a while?"));
        let mut question = Question::new(&title, verb, explanation, move |answers| {
            let body = AcceptManyRequest {
                ids: ids.clone(),
                // The server refuses a time in the past.
                until_ms: end_of_day(&answers[0]).unwrap_or(0),
                why: answers[1].clone(),
                take_back: false,
            };
            Request::post(routes::ACCEPT_MANY.path, &body)
        });
        question.lists = vec![("tight", "Findings", names.clone())];
        let until = Field::Day("Until", day(app().now_ms() + ACCEPTED_FOR_MS));
        question
            .field(until)
            .field(Field::RequiredText("Reason"))
            .ask();
    })
}
