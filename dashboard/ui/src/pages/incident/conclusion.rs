//! What a model has concluded, and the buttons that mark it right or wrong.

use crate::controls::button;
use crate::dialog::{announce, carry_out};
use crate::entry::{advice_lines, warning};
use crate::http::Request;
use crate::pages::ask;
use crate::time::moment;
use crate::widgets::{block, details, nothing, panel, paragraph, span};
use leptos::prelude::AnyView;
use leptos::task::spawn_local;
use picket_dashboard_api::ask::MarkRequest;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::routes;

pub fn conclusion(detail: &IncidentDetail) -> AnyView {
    let Some(run) = &detail.investigation else {
        return nothing();
    };
    let Some(words) = &run.words else {
        return nothing();
    };
    let mut warnings = detail.entries.iter().map(warning);
    let is_on_card = warnings.any(|text| !text.is_empty());
    // The lines have the first quotation.
    let quotations = run.quotations.iter().skip(1);
    let quotations =
        quotations.map(|(step, text)| paragraph("passage", &format!("“{text}” (step {step})")));
    let steps = match run.steps.len() {
        0 => nothing(),
        number => details(
            &format!("What the model read ({number})"),
            vec![paragraph("small quiet", &run.summary()), ask::steps(run)],
        ),
    };
    let parts = vec![
        paragraph("strong", if is_on_card { "" } else { &words.warning }),
        block("tight advice", vec![advice_lines(words)]),
        block("tight", quotations.collect()),
        ask::command(run),
        paragraph("", &run.ending),
        paragraph("small quiet", &words.note),
        steps,
        marks(detail, run.started_at_ms),
    ];
    panel("The model's conclusion", parts)
}

fn marks(detail: &IncidentDetail, started_at_ms: i64) -> AnyView {
    let word = |correct: bool| if correct { "right" } else { "wrong" };
    let mark = detail.conclusion_mark.as_ref();
    let marked = mark.map(|mark| {
        let at = moment(mark.at_ms);
        format!("{} marked it {} at {at}.", mark.by, word(mark.correct))
    });
    let mut parts = vec![span("small", &marked.unwrap_or_default())];
    for correct in [true, false] {
        if detail.can_mark_conclusion && mark.is_none_or(|mark| mark.correct != correct) {
            let url = routes::MARK_CONCLUSION.of(&detail.incident.id);
            let body = MarkRequest {
                started_at_ms,
                correct,
            };
            parts.push(button("", &format!("Mark {}", word(correct)), move || {
                let request = Request::post(&url, &body);
                spawn_local(async { _ = carry_out(request).await.map_err(announce) });
            }));
        }
    }
    block("answers", parts)
}
