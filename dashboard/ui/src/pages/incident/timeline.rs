//! The changes, symptoms and actions of an incident, and what people did, in their order.

use crate::app::app;
use crate::chart::{is_within, row_id, time_scale};
use crate::time::timestamp;
use crate::widgets::{block, details, diff, item, list, nothing, panel, paragraph, row, span};
use leptos::prelude::AnyView;
use picket_dashboard_api::incidents::{IncidentDetail, Mark, MarkKind};

pub fn timeline(detail: &IncidentDetail) -> AnyView {
    let incident = &detail.incident;
    let event = |at_ms: i64, text: &str| (at_ms, item(vec![timestamp(at_ms), span("", text)]));
    let mut events = vec![
        event(incident.onset_ms, "The first symptom appeared"),
        event(incident.opened_at_ms, "Picket opened this incident"),
    ];
    // The charts number their marks if they show more than one.
    let time = time_scale(&detail.curves, &detail.marks);
    let charted = detail
        .marks
        .iter()
        .filter(|mark| is_within(mark, time))
        .count();
    let mut number = 0;
    for mark in &detail.marks {
        number += u32::from(is_within(mark, time));
        let badge =
            (charted > 1 && is_within(mark, time)).then(|| span("tag quiet", &number.to_string()));
        let content = block("line", vec![describe(mark), badge.unwrap_or_else(nothing)]);
        events.push((
            mark.at_ms,
            row(&row_id(mark), vec![timestamp(mark.at_ms), content]),
        ));
    }
    for entry in detail.entries.iter().filter(|entry| entry.parent.is_none()) {
        if let Some((at_ms, _)) = entry.history.first() {
            let who = match (&entry.requested_by, &entry.playbook) {
                (Some(by), _) if entry.model_reason.is_some() => format!("{by} suggested"),
                (Some(by), _) => format!("{by} requested"),
                (None, Some(name)) => format!("The playbook {name} called for"),
                (None, None) => format!("The {} agent proposed", app().agent_title(&entry.agent)),
            };
            events.push(event(*at_ms, &format!("{who}: {}", entry.title)));
        }
        if let Some((at_ms, state)) = entry.history.last().filter(|(_, state)| state.over) {
            events.push(event(
                *at_ms,
                &format!("The repair's result: {}", state.words),
            ));
        }
    }
    for remark in &detail.steering.remarks {
        let content = block(
            "tight",
            vec![span("", &remark.words), paragraph("passage", &remark.text)],
        );
        events.push((remark.at_ms, item(vec![timestamp(remark.at_ms), content])));
    }
    if !incident.open {
        events.push(event(incident.updated_at_ms, "The incident was over"));
    }
    events.sort_by_key(|(at_ms, _)| *at_ms);
    let rows = events.into_iter().map(|(_, row)| row).collect();
    let notice = paragraph("small quiet", &detail.steering.notice);
    panel("Timeline", vec![list("timeline", rows, ""), notice])
}

fn describe(mark: &Mark) -> AnyView {
    let Some(suspect) = &mark.suspect else {
        let class = if mark.kind == MarkKind::Change {
            ""
        } else {
            "acting"
        };
        return span(class, &mark.words);
    };
    let content = vec![
        diff(&suspect.diff),
        paragraph("quiet", &suspect.why),
        paragraph("", &suspect.way_back),
        paragraph("passage code", &suspect.to_apply),
    ];
    details(&format!("Suspect: {}", mark.words), content)
}
