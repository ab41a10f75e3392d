//! Draws a measurement over time: the value as a line, the baseline as a band, breaches as dots,
//! and changes and actions as numbered verticals.

use crate::time::{DAY_MS, day, time_of_day, timestamp};
use crate::widgets::{block, details, diff, item, list, paragraph, row, span, term};
use leptos::prelude::*;
use picket_dashboard_api::incidents::{Curve, Mark, MarkKind};
use picket_dashboard_presentation::figures::ShownUnit;
use picket_dashboard_presentation::plot::{self, Scale};

/// Points that are more than so many steps apart have a gap between them.
const GAP_STEPS: f64 = 3.0;

pub fn svg_path(class: &'static str, outline: String) -> AnyView {
    view! { <path class=class d=outline /> }.into_any()
}

pub fn svg_text(class: &'static str, x: String, y: String, content: String) -> AnyView {
    view! { <text class=class x=x y=y>{content}</text> }.into_any()
}

pub fn svg_circle(class: &'static str, x: String, y: String, radius: f64) -> AnyView {
    let radius = format!("{radius:.1}");
    view! { <circle class=class cx=x cy=y r=radius /> }.into_any()
}

fn percent(position: f64) -> String {
    format!("{position:.2}%")
}

/// Returns the time axis that the curves share, so that they can be compared.
pub fn time_scale(curves: &[Curve]) -> Scale {
    let points = curves.iter().flat_map(|curve| &curve.points);
    Scale::over(&points.map(|point| point.at_ms as f64).collect::<Vec<f64>>())
}

fn is_within(mark: &Mark, time: Scale) -> bool {
    (time.low..=time.high).contains(&(mark.at_ms as f64))
}

/// Draws a curve. `limit_name` labels its limit.
pub fn chart(curve: &Curve, time: Scale, marks: &[Mark], limit_name: &str) -> AnyView {
    let (mut line, mut band) = (Vec::new(), Vec::new());
    let mut values = vec![0.0, curve.limit.unwrap_or(0.0)];
    for point in &curve.points {
        let (low, high) = point.band.unwrap_or((f64::NAN, f64::NAN));
        line.push((point.at_ms as f64, point.value));
        band.push((point.at_ms as f64, low, high));
        values.extend([point.value, high]);
    }
    let range = Scale::over(&values);
    let unit = ShownUnit::fitting(curve.unit, range.high);
    let (scale, ticks) = range.with_ticks(unit.one);
    let gap = match curve.step_ms {
        0 => f64::INFINITY,
        step_ms => step_ms as f64 * GAP_STEPS,
    };
    let across = |value: f64| format!("M0 {:.2}H100", scale.y(value));

    // Shapes stretch with the chart. Labels and dots keep their size.
    let (mut shapes, mut labels) = mark_layers(marks, time);
    shapes.push(svg_path(
        "grid",
        ticks.iter().copied().map(across).collect(),
    ));
    shapes.push(svg_path("band", plot::band(&band, time, scale)));
    shapes.push(svg_path("value", plot::line(&line, gap, time, scale)));
    for &tick in &ticks {
        labels.push(svg_text(
            "tick",
            "-6".to_owned(),
            percent(scale.y(tick)),
            unit.write(tick),
        ));
    }
    if let Some(limit) = curve.limit {
        shapes.push(svg_path("limit", across(limit)));
        let text = format!("{limit_name} {}", unit.write(limit));
        labels.push(svg_text(
            "limit-name",
            "4".to_owned(),
            percent(scale.y(limit)),
            text,
        ));
    }
    let is_single = curve.points.len() == 1;
    for point in curve
        .points
        .iter()
        .filter(|point| point.is_breach || is_single)
    {
        let (x, y) = (time.x(point.at_ms as f64), scale.y(point.value));
        let class = if point.is_breach { "breach" } else { "dot" };
        labels.push(svg_circle(class, percent(x), percent(y), 2.5));
    }
    labels.extend(time_labels(time));

    let summary = summary(curve, unit);
    let service = curve.service.rsplit('/').next().unwrap_or_default();
    let heading = vec![
        term("strong", &curve.title, &curve.series),
        span("quiet", service),
    ];
    let caption = vec![block("line", heading), span("small quiet", &summary)];
    let description = format!("{}: {summary}", curve.title);
    view! {
        <figure class="chart">
            <figcaption>{caption}</figcaption>
            <svg class="plot" role="img" aria-label=description>
                <svg viewBox="0 0 100 100" preserveAspectRatio="none">{shapes}</svg>
                {labels}
            </svg>
        </figure>
    }
    .into_any()
}

fn summary(curve: &Curve, unit: ShownUnit) -> String {
    let Some(last) = curve.points.last() else {
        return "no measurements".to_owned();
    };
    let values = || curve.points.iter().map(|point| point.value);
    format!(
        "between {} and {}, last {}",
        unit.write(values().fold(last.value, f64::min)),
        unit.write(values().fold(last.value, f64::max)),
        unit.write(last.value)
    )
}

fn time_labels(time: Scale) -> [AnyView; 2] {
    let write: fn(i64) -> String = if time.high - time.low >= DAY_MS as f64 {
        day
    } else {
        time_of_day
    };
    [("start", 0.0, time.low), ("end", 100.0, time.high)]
        .map(|(class, x, at)| svg_text(class, percent(x), percent(100.0), write(at as i64)))
}

/// Returns the verticals with the shade after the first action, and their numbers.
fn mark_layers(marks: &[Mark], time: Scale) -> (Vec<AnyView>, Vec<AnyView>) {
    let (mut shapes, mut positions) = (Vec::new(), Vec::new());
    let mut has_acted = false;
    for mark in marks.iter().filter(|mark| is_within(mark, time)) {
        let x = time.x(mark.at_ms as f64);
        let is_own = mark.kind != MarkKind::Change;
        if is_own && !std::mem::replace(&mut has_acted, true) {
            shapes.insert(
                0,
                svg_path("afterwards", format!("M{x:.2} 0H100V100H{x:.2}")),
            );
        }
        let class = match (is_own, &mark.suspect) {
            (true, _) => "vertical own",
            (false, Some(_)) => "vertical suspect",
            (false, None) => "vertical",
        };
        shapes.push(svg_path(class, format!("M{x:.2} 0V100")));
        if mark.suspect.is_some() {
            let (outline, id) = (format!("M{x:.2} 0V100"), row_id(mark));
            shapes.push(
                view! { <path class="handle" d=outline on:click=move |_| open_suspects(&id) /> }
                    .into_any(),
            );
        }
        positions.push(x);
    }
    let labels = plot::mark_labels(&positions)
        .into_iter()
        .map(|(x, text)| svg_text("number", percent(x), "-5".to_owned(), text));
    (shapes, labels.collect())
}

fn row_id(mark: &Mark) -> String {
    format!("mark-{}", mark.at_ms)
}

/// Opens the differences of the suspects in these rows of the legend.
fn open_suspects(row: &str) {
    let closed = format!("[data-row='{row}'] details:not([open])");
    while let Ok(Some(details)) = document().query_selector(&closed) {
        if details.set_attribute("open", "").is_err() {
            break;
        }
        details.scroll_into_view_with_bool(false);
    }
}

/// Lists the changes and actions. Those that the charts show have their number.
pub fn mark_legend(marks: &[Mark], time: Scale) -> AnyView {
    let (mut items, mut number) = (Vec::new(), 0_u32);
    for mark in marks {
        let badge = if is_within(mark, time) {
            number += 1;
            number.to_string()
        } else {
            String::new()
        };
        let class = if mark.kind == MarkKind::Change {
            ""
        } else {
            "acting"
        };
        let mut parts = vec![span("badge", &badge), timestamp(mark.at_ms)];
        let Some(suspect) = &mark.suspect else {
            parts.push(span(class, &mark.words));
            items.push(item(parts));
            continue;
        };
        let content = vec![
            diff(&suspect.diff),
            paragraph("quiet", &suspect.why),
            paragraph("", &suspect.way_back),
            paragraph("passage", &suspect.to_apply),
        ];
        parts.push(details(&format!("Suspect: {}", mark.words), content));
        items.push(row(&row_id(mark), parts));
    }
    list("lines", items, "")
}
