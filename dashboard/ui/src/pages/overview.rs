//! What waits for the user, how far the agents can be trusted, and what is broken, on one screen.

use super::agent::judgement_prompt;
use super::{agents, checklist, clusters, incidents};
use crate::app::{Connection, app};
use crate::entry::{approval_card, waits};
use crate::remote::{Answered, Refresh, remote, shared_rows};
use crate::restriction::hours;
use crate::stop::restoration;
use crate::widgets::{
    block, details, gravity_badge, link, live, mark_class, nothing, panel, place, prose, span,
    title,
};
use leptos::prelude::*;
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::routes::{self, Route};
use picket_dashboard_api::status::{BlindSpot, Overview, Results, Status};
use picket_dashboard_api::wire::Incident;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::{count, duration, money};

/// So many rows of a table fit on one screen beside an approval.
pub const ROWS_MAX: usize = 3;

/// Returns the route's address for the selected cluster.
pub fn in_cluster(route: Route) -> String {
    let query = ListQuery {
        cluster: app().parameter("cluster"),
        ..ListQuery::default()
    };
    query.to_url(route.path)
}

pub fn page() -> Vec<AnyView> {
    let current = RwSignal::new(Overview::default());
    let spots = Memo::new(move |_| current.with(|overview| overview.blind_spots.clone()));
    let answered = Answered::default();
    let top = shared_rows(
        answered,
        || in_cluster(routes::OVERVIEW),
        Refresh::Incidents,
        ids,
        move |overview| {
            let view = waiting(&overview);
            current.set(overview);
            view
        },
    );
    let heading = vec![
        live(move || {
            current.with(|overview| {
                let headline = app()
                    .status
                    .with(|status| headline(status, overview, answered));
                block("line", vec![headline, checklist::reminder(overview)])
            })
        }),
        remote(
            || in_cluster(routes::RESULTS),
            Refresh::Incidents,
            achievements,
        ),
    ];
    let tables = vec![
        live(move || {
            provide_context(answered);
            current.with(open_incidents)
        }),
        clusters::summary(),
    ];
    vec![
        block("tight", heading),
        live(move || spots.with(|spots| blind_spots(spots))),
        live(|| {
            app()
                .status
                .with(|status| restoration(&status.safety.stop, false))
        }),
        live(move || current.with(outages)),
        top,
        live(move || current.with(in_force)),
        live(move || current.with(checklist::steps)),
        block("halves", tables),
        live(|| {
            app()
                .status
                .with(|status| agents::cards(&status.safety.agents, false))
        }),
    ]
}

fn ids(overview: &Overview) -> Vec<String> {
    let entries = overview
        .needs_you
        .iter()
        .take(1)
        .map(|entry| entry.id.clone());
    let incidents = overview.to_judge.iter().chain(&overview.incidents);
    entries
        .chain(incidents.map(|incident| incident.id.clone()))
        .collect()
}

fn headline(status: &Status, overview: &Overview, answered: Answered) -> AnyView {
    if app().connection.get() != Connection::Live || overview.status.clock.now_ms == 0 {
        return title("", "Waiting for the dashboard's server");
    }
    let headline = &status.headline;
    if headline.is_alert {
        let (first, rest) = headline
            .text
            .split_once(". ")
            .unwrap_or((&headline.text, ""));
        return block(
            "tight",
            vec![
                title(mark_class(headline.tone), first),
                prose("optional", rest),
            ],
        );
    }
    let down: Vec<_> = overview
        .incidents
        .iter()
        .filter(|incident| incident.is_down)
        .collect();
    match down[..] {
        [] => {}
        [only] => return title("mark bad", &format!("{} is down", place(&only.service))),
        _ => return title("mark bad", &format!("{} workloads are down", down.len())),
    }
    let approvals = overview
        .needs_you
        .iter()
        .filter(|entry| waits(entry))
        .count();
    let unsolved = overview
        .incidents
        .iter()
        .filter(|one| one.needs_person_since_ms.is_some())
        .count();
    let situations = [
        (approvals, "repair waits for you", "repairs wait for you"),
        (
            overview.needs_you.len(),
            "result needs your review",
            "results need your review",
        ),
        (
            unsolved,
            "incident needs a person",
            "incidents need a person",
        ),
        (
            overview.acting.len(),
            "repair is under way",
            "repairs are under way",
        ),
        (
            overview.incidents.len(),
            "incident is open",
            "incidents are open",
        ),
    ];
    let text = match situations.into_iter().find(|(number, ..)| *number > 0) {
        None if answered.is_current() => "No incident is open".to_owned(),
        None => "Open incidents are unknown".to_owned(),
        Some((1, one, _)) => format!("One {one}"),
        // The server lists no more than these.
        Some((10, _, many)) => format!("At least 10 {many}"),
        Some((number, _, many)) => format!("{number} {many}"),
    };
    title("", &text)
}

fn blind_spots(spots: &[BlindSpot]) -> AnyView {
    if spots.is_empty() {
        return nothing();
    }
    let note = |spot: &BlindSpot| {
        let place = spot.cluster.as_deref().unwrap_or("All clusters");
        prose("note asks", &format!("{place}: {} {}", spot.what, spot.fix))
    };
    let mut notes: Vec<AnyView> = spots.iter().map(note).collect();
    if notes.len() > ROWS_MAX {
        let rest = notes.split_off(ROWS_MAX);
        notes.push(details("More blind spots", rest));
    }
    block("tight", notes)
}

/// Names the first freeze or cap in force. A waiting repair needs the room, and says itself if one
/// of them blocks it.
fn in_force(overview: &Overview) -> AnyView {
    let all = &overview.restrictions;
    let Some(first) = all.first().filter(|_| overview.needs_you.is_empty()) else {
        return nothing();
    };
    let (class, text) = match first.is_freeze {
        true => (
            "line note asks",
            format!("{} {}: {}", first.title, hours(first), first.why),
        ),
        false => ("line note", first.title.clone()),
    };
    let more = match all.len() {
        1 => "Freezes and caps".to_owned(),
        number => format!("All {number} freezes and caps"),
    };
    let more = link("end small", &app().within(Page::Freezes).href(), &more);
    block(class, vec![span("", &text), more])
}

/// Each figure leads to the records that it was counted from.
fn achievements(results: Results) -> AnyView {
    let mut repairs = match results.incidents {
        None => "The store has not answered, so this week's repairs are unknown".to_owned(),
        Some(0) => "No incident in the last 7 days".to_owned(),
        Some(all) if results.is_partial => format!(
            "Picket repaired {} of the last {all} incidents",
            results.repaired
        ),
        Some(all) => format!(
            "Picket repaired {} of {} in the last 7 days",
            results.repaired,
            count(all, "incident")
        ),
    };
    if let Some(ms) = results.median_recovery_ms {
        repairs += &format!(", in a median of {}", duration(ms));
    }
    let week = app().within(Page::Incidents).with("days", "7").href();
    let mut parts = vec![link("quiet", &week, &(repairs + "."))];
    for total in &results.savings {
        let amounts = [
            ("Saved", total.realised),
            ("Freed", total.applied - total.realised),
            ("Found", total.found),
        ];
        let amounts = amounts.into_iter().filter(|(_, amount)| *amount >= 0.01);
        let href = app().within(Page::Savings).href();
        parts.extend(amounts.map(|(verb, amount)| {
            let purpose = if verb == "Found" { " to save" } else { "" };
            link(
                "quiet",
                &href,
                &format!(
                    "{verb} {} a month{purpose}.",
                    money(amount, &total.currency)
                ),
            )
        }));
    }
    block("line results", parts)
}

fn waiting(overview: &Overview) -> AnyView {
    let card = overview
        .needs_you
        .first()
        .map(|entry| approval_card(entry, &overview.stories));
    let shown = usize::from(overview.needs_you.first().is_some_and(waits));
    let counts = overview.status.counts.of(&app().cluster.get());
    let has_more = overview.needs_you.len() > 1
        || counts.is_some_and(|counts| counts.approvals as usize > shown);
    let more = has_more.then(|| {
        link(
            "small",
            &app().within(Page::Approvals).href(),
            "See all that waits for you",
        )
    });
    // An approval is more urgent than a judgement, and both do not fit on the screen.
    let prompt = || {
        overview
            .to_judge
            .as_ref()
            .map_or_else(nothing, judgement_prompt)
    };
    block(
        "tight",
        vec![card.unwrap_or_else(prompt), more.unwrap_or_else(nothing)],
    )
}

/// Returns the outages and grave incidents that are worse than the one whose approval is shown.
fn worse_than_approval(overview: &Overview) -> &[Incident] {
    let Some(entry) = overview.needs_you.first() else {
        return &[];
    };
    let is_worse = |incident: &&Incident| {
        (incident.is_down || incident.severity <= 2) && incident.id != entry.incident
    };
    let count = overview
        .incidents
        .iter()
        .take(ROWS_MAX - 1)
        .take_while(is_worse)
        .count();
    &overview.incidents[..count]
}

fn outages(overview: &Overview) -> AnyView {
    let line = |incident: &Incident| {
        let text = format!("{}: {}", place(&incident.service), incident.words.title);
        let href = Page::Incident(incident.id.clone()).href();
        block(
            "line object note bad",
            vec![
                gravity_badge(incident),
                link("strong clipped", &href, &text),
            ],
        )
    };
    block(
        "tight",
        worse_than_approval(overview).iter().map(line).collect(),
    )
}

fn open_incidents(overview: &Overview) -> AnyView {
    let shown = ROWS_MAX + if overview.needs_you.is_empty() { 2 } else { 0 };
    let above = worse_than_approval(overview).len();
    let rows = &overview.incidents[above..shown.min(overview.incidents.len())];
    if above > 0 && rows.is_empty() {
        return nothing();
    }
    let all = app().within(Page::Incidents).with("state", "open").href();
    let all = (overview.incidents.len() > shown).then(|| link("small", &all, "All open incidents"));
    let heading = if above > 0 {
        "Other open incidents"
    } else {
        "Open incidents"
    };
    panel(
        heading,
        vec![incidents::brief_table(rows), all.unwrap_or_else(nothing)],
    )
}
