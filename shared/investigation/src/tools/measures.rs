//! Summarises the stored series of a service, and those that the observer reads from Prometheus.

use super::lookup::{describe_steps, steps_of, with_notes};
use super::services::Services;
use super::{Call, NOTHING_RECORDED, short_number};
use crate::period::Period;
use crate::{ToolError, ToolOutput};
use picket_core::ids::ServiceId;
use picket_core::lookup::Subject;
use picket_core::time::{DAY_MS, HOUR_MS};
use picket_store::{
    INTERVALS_PER_QUERY_MAX, MetricSummary, MetricSummaryQuery, NameMask, StoreClient as _,
    SummaryInterval,
};

const SERIES_MAX: usize = 24;
/// The period is divided into this many parts.
const PARTS: usize = 12;
/// It counts only logs that are sent as telemetry, so a zero says nothing.
const ERROR_LOGS: &str = "error log records";

pub(super) async fn show(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let period = call.period(HOUR_MS)?;
    let (services, service) = Services::with_named(call).await?;
    let (mask, steps) = (services.mask_around(&service), steps_of(call, period));
    let name = call.text("series").unwrap_or_default().to_owned();
    let (stored, mut live) = futures::join!(
        read_stored(call, &service, &mask, period),
        call.look_up_too(&service, Subject::Series { name, steps })
    );
    let has_live = !live.courses.is_empty() || !live.lines.is_empty();
    let (mut heading, stored) = match stored {
        Err(error) if has_live => (
            format!("Measures of {service}. A part is missing: {error}."),
            Vec::new(),
        ),
        stored => stored?,
    };
    if !live.courses.is_empty() {
        heading = format!(
            "{heading} Lines without a min are from Prometheus, in {}.",
            describe_steps(steps)
        );
    }
    let names = std::mem::take(&mut live.lines);
    let (heading, courses) = with_notes(&heading, live);
    let lines = [courses, stored, names].concat();
    let lines = lines.iter().map(|line| mask.apply(line));
    Ok(ToolOutput::new(
        &mask.apply(&heading),
        lines,
        NOTHING_RECORDED,
    ))
}

/// Returns a heading and the lines.
async fn read_stored(
    call: &Call<'_>,
    service: &ServiceId,
    mask: &NameMask<'_>,
    mut period: Period,
) -> Result<(String, Vec<String>), ToolError> {
    // By default, the store keeps minutes for a day and ten minutes for a week.
    let age_ms = call.sources.now().since_ms(period.from);
    let step = match period.until.since_ms(period.from) / HOUR_MS {
        ..=3 if age_ms < DAY_MS => SummaryInterval::Minute,
        ..=30 if age_ms < 7 * DAY_MS => SummaryInterval::TenMinutes,
        _ => SummaryInterval::Hour,
    };
    let longest_ms = (INTERVALS_PER_QUERY_MAX - 1) * step.ms();
    period.from = period.from.max(period.until.plus_ms(-longest_ms));
    let names = call.series(service.clone());
    // The filter sees only the masked name, so that it cannot confirm a hidden one.
    let wanted = call.text("series").unwrap_or_default();
    let mut names = Vec::from_iter(
        names
            .await?
            .into_iter()
            .map(|name| (mask.apply(&name), name)),
    );
    names.retain(|(shown, _)| shown.to_lowercase().contains(&wanted.to_lowercase()));
    // The series of calls to other services have longer names than the service's own.
    names.sort_by_key(|(shown, _)| shown.len());
    let unread = names.len().saturating_sub(SERIES_MAX);
    let mut lines = Vec::new();
    for (shown, series) in names.into_iter().take(SERIES_MAX) {
        let (service, Period { from, until }) = (service.clone(), period);
        let query = MetricSummaryQuery {
            service,
            series,
            step,
            from,
            until,
        };
        let measures = call.measures(query);
        lines.extend(describe(&shown, &measures.await?, period));
    }
    lines.sort_by(|a, b| b.0.total_cmp(&a.0));
    let more = (unread > 0).then(|| format!("{unread} more series were not read. Use `series`."));
    let heading = format!(
        "Measures of {service} {period}, the most variable first. A course has the means of \
         {PARTS} equal parts; - is a gap. Latency is in ms, and errors are shares."
    );
    let lines = lines.into_iter().map(|(_, line)| line).chain(more);
    Ok((heading, lines.collect()))
}

/// Returns how much the series varies, and its line.
fn describe(name: &str, measures: &[MetricSummary], period: Period) -> Option<(f64, String)> {
    let peak = measures
        .iter()
        .max_by(|a, b| a.summary.max.total_cmp(&b.summary.max))?;
    if name == ERROR_LOGS && peak.summary.max == 0.0 {
        return None;
    }
    let min = measures
        .iter()
        .map(|one| one.summary.min)
        .fold(f64::MAX, f64::min);
    let length_ms = period.until.since_ms(period.from) + 1;
    let mut parts = [(0.0, 0.0); PARTS];
    for MetricSummary { at, summary, .. } in measures {
        let index = at.since_ms(period.from).clamp(0, length_ms - 1) * PARTS as i64 / length_ms;
        let (sum, count) = &mut parts[index as usize];
        (*sum, *count) = (*sum + summary.sum, *count + f64::from(summary.count));
    }
    let course = parts.map(|(sum, count)| match count {
        0.0 => "-".to_owned(),
        _ => short_number(sum / count),
    });
    let (max, course) = (peak.summary.max, course.join(" "));
    let line = format!(
        "{name}: min {}, max {} near {}; course {course}",
        short_number(min),
        short_number(max),
        peak.at.to_rfc3339()
    );
    Some(((max - min) / max.max(f64::MIN_POSITIVE), line))
}
