//! Draws a measurement over time: the value as a line, the baseline as a band, breaches in red, and
//! changes and actions as verticals.

use crate::time::{DAY_MS, day, moment, time_of_day};
use crate::widgets::{block, live, nothing, span, term};
use leptos::prelude::*;
use picket_dashboard_api::incidents::{Curve, Mark, MarkKind, Point, Unit};
use picket_dashboard_presentation::figures::ShownUnit;
use picket_dashboard_presentation::plot::{self, Scale};
use web_sys::MouseEvent;

/// Points that are more than so many steps apart have a gap between them.
const GAP_STEPS: f64 = 3.0;
/// A suspect, or a change that is alone on a chart, is named there with at most so many characters.
const MARK_NAME_MAX: usize = 36;
/// The name needs this percentage of the width free of other labels.
const MARK_NAME_ROOM: f64 = 30.0;

pub fn svg_path(class: &'static str, outline: String) -> AnyView {
    view! { <path class=class d=outline /> }.into_any()
}

pub fn svg_text(class: &'static str, x: String, y: String, content: String) -> AnyView {
    view! { <text class=class x=x y=y>{content}</text> }.into_any()
}

fn svg_circle(class: &'static str, x: String, y: String, radius: f64) -> AnyView {
    let radius = format!("{radius:.1}");
    view! { <circle class=class cx=x cy=y r=radius /> }.into_any()
}

fn percent(position: f64) -> String {
    format!("{position:.2}%")
}

/// Returns the time axis that the curves share, so that they can be compared. It reaches back to the
/// changes that may have caused the harm.
pub fn time_scale(curves: &[Curve], marks: &[Mark]) -> Scale {
    let points = curves
        .iter()
        .flat_map(|curve| &curve.points)
        .map(|point| point.at_ms);
    let suspects = marks
        .iter()
        .filter(|mark| mark.suspect.is_some())
        .map(|mark| mark.at_ms);
    Scale::over(
        &points
            .chain(suspects)
            .map(|at| at as f64)
            .collect::<Vec<f64>>(),
    )
}

pub fn is_within(mark: &Mark, time: Scale) -> bool {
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
    let (scale, mut ticks) = range.with_ticks(unit.one);
    // There is no half of a pod.
    if curve.unit == Unit::Number && range.high >= 1.0 {
        ticks.retain(|tick| tick.fract() == 0.0);
    }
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
    for run in breaches(&curve.points) {
        let line: Vec<_> = run
            .iter()
            .map(|point| (point.at_ms as f64, point.value))
            .collect();
        // What is missing is shaded up to the usual range, and an excess down to zero.
        let shortfall = run
            .last()
            .and_then(|point| point.band.filter(|(low, _)| point.value < *low));
        let edge = shortfall.map_or(0.0, |(low, _)| low);
        for part in line.chunk_by(|a, b| b.0 - a.0 <= gap) {
            let area: Vec<_> = part.iter().map(|&(at, value)| (at, edge, value)).collect();
            shapes.push(svg_path("excess", plot::band(&area, time, scale)));
        }
        shapes.push(svg_path(
            "value breach",
            plot::line(&line, gap, time, scale),
        ));
    }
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
            "above",
            "4".to_owned(),
            percent(scale.y(limit)),
            text,
        ));
    }
    labels.extend(time_labels(time));

    let (points, pointer) = (curve.points.clone(), RwSignal::new(None::<f64>));
    labels.push(live(move || {
        let distance = |point: &&Point| {
            pointer
                .get()
                .map(|x| (time.x(point.at_ms as f64) - x).abs() as u32)
        };
        let nearest = points
            .iter()
            .filter(|point| distance(point).is_some())
            .min_by_key(distance);
        nearest.map_or_else(nothing, |point| reading(point, time, scale, unit))
    }));
    let follow = move |event: &MouseEvent| {
        let plot = event_target::<web_sys::Element>(event)
            .closest(".plot")
            .ok()
            .flatten();
        let area = plot.map(|plot| plot.get_bounding_client_rect());
        _ = pointer.try_set(
            area.map(|area| (f64::from(event.client_x()) - area.left()) / area.width() * 100.0),
        );
    };

    let summary = summary(curve, unit);
    let service = curve.service.rsplit('/').next().unwrap_or_default();
    let caption = vec![
        term("strong", &curve.title, &curve.series),
        span("quiet", service),
        span("end small quiet", &summary),
    ];
    let description = format!("{}: {summary}", curve.title);
    view! {
        <figure class="chart">
            <figcaption>{block("line", caption)}</figcaption>
            <svg class="plot" role="img" aria-label=description
                on:mousemove=move |event| follow(&event) on:mouseleave=move |_| _ = pointer.try_set(None)>
                <svg viewBox="0 0 100 100" preserveAspectRatio="none">{shapes}</svg>
                {labels}
            </svg>
        </figure>
    }
    .into_any()
}

/// Returns each run of breaches with the point before it, from which the line rises.
fn breaches(points: &[Point]) -> impl Iterator<Item = &[Point]> {
    let runs = points.chunk_by(|_, next| next.is_breach);
    runs.filter(|run| run.iter().any(|point| point.is_breach))
}

/// Shows the value under the pointer.
fn reading(point: &Point, time: Scale, scale: Scale, unit: ShownUnit) -> AnyView {
    let x = time.x(point.at_ms as f64);
    let (class, text_x) = if x > 50.0 {
        ("reading last", x - 2.0)
    } else {
        ("reading", x + 2.0)
    };
    let text = format!("{} at {}", unit.write(point.value), moment(point.at_ms));
    let parts = vec![
        view! { <line class="crosshair" x1=percent(x) x2=percent(x) y1="0" y2="100%" /> }
            .into_any(),
        svg_circle("dot", percent(x), percent(scale.y(point.value)), 3.0),
        svg_text(class, percent(text_x), "14".to_owned(), text),
    ];
    parts.into_any()
}

fn summary(curve: &Curve, unit: ShownUnit) -> String {
    let Some(last) = curve.points.last() else {
        return "no measurements".to_owned();
    };
    let highest = curve
        .points
        .iter()
        .map(|point| point.value)
        .fold(last.value, f64::max);
    match (unit.write(last.value), unit.write(highest)) {
        (last, highest) if last == highest => format!("last {last}"),
        (last, highest) => format!("last {last}, highest {highest}"),
    }
}

fn time_labels(time: Scale) -> [AnyView; 4] {
    let length_ms = time.high - time.low;
    let write = |at: i64| match length_ms as i64 {
        ..600_000 => time_of_day(at),
        600_000..DAY_MS => time_of_day(at)[..5].to_owned(),
        _ => day(at)[5..].to_owned(),
    };
    let places = [
        ("below", 0.0),
        ("below middle", 33.3),
        ("below middle", 66.7),
        ("below last", 100.0),
    ];
    places.map(|(class, x)| {
        let at = time.low + length_ms * x / 100.0;
        svg_text(class, percent(x), percent(100.0), write(at as i64))
    })
}

/// Returns the verticals with the shade after the first action, and their labels.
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
    let mut labels = plot::mark_labels(&positions);
    let shown = || marks.iter().filter(|mark| is_within(mark, time));
    let named = shown().find(|mark| mark.suspect.is_some() || positions.len() == 1);
    let mut name = None;
    if let Some(mark) = named
        && let Some(own) = labels
            .iter()
            .rposition(|(x, _)| *x <= time.x(mark.at_ms as f64))
        && labels
            .iter()
            .filter(|(x, _)| (x - labels[own].0).abs() < MARK_NAME_ROOM)
            .count()
            == 1
    {
        let (x, number) = labels.remove(own);
        let words = mark
            .suspect
            .as_ref()
            .map_or(&mark.words, |suspect| &suspect.title);
        let mut text: String = words.chars().take(MARK_NAME_MAX).collect();
        text.extend((text.len() < words.len()).then_some('…'));
        name = Some((
            x,
            if positions.len() == 1 {
                text
            } else {
                format!("{number}: {text}")
            },
        ));
    }
    let label = |class, x: f64, text| svg_text(class, percent(x), "-6".to_owned(), text);
    let name = name.map(|(x, text)| match x {
        ..30.0 => label("", x, text),
        30.0..70.0 => label("middle", x, text),
        _ => label("last", x, text),
    });
    let numbers = labels.into_iter().map(|(x, text)| label("middle", x, text));
    (shapes, numbers.chain(name).collect())
}

pub fn row_id(mark: &Mark) -> String {
    format!("mark-{}", mark.at_ms)
}

/// Opens the differences of the suspects in these rows of the timeline.
fn open_suspects(row: &str) {
    let closed = format!("[data-row='{row}'] details:not([open])");
    while let Ok(Some(details)) = document().query_selector(&closed) {
        if details.set_attribute("open", "").is_err() {
            break;
        }
        details.scroll_into_view_with_bool(false);
    }
}
