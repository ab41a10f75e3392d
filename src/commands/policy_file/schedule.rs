//! Reads the schedule of a freeze, and refuses one that would never be active.

use crate::setup::yaml_file::Mistake;
use picket_core::config::Span;
use picket_core::freeze::{FreezeTime, Weekday};
use picket_core::time::{MINUTE_MS, Timestamp};
use picket_rules::WrittenFreezeTime;
use serde::Deserialize as _;
use serde_json::Value;
use serde_saphyr::Spanned;
use std::collections::BTreeMap;

pub(super) type WrittenSchedule = BTreeMap<String, Spanned<Value>>;

const DAY_MINUTES: u16 = 24 * 60;
/// Smaller numbers are before 1974 as milliseconds, so they are meant as seconds.
const MILLISECONDS_MIN: i64 = 100_000_000_000;
/// A later start is after the year 5000, so it is meant as microseconds or nanoseconds.
const START_MS_MAX: i64 = 1000 * MILLISECONDS_MIN;

pub(super) fn parse(when: &Spanned<WrittenSchedule>) -> Result<FreezeTime, Vec<Mistake>> {
    let has = |key: &str| when.value.contains_key(key);
    let is_weekly = if has("kind") {
        field(when, "kind", |kind| match kind.as_str() {
            Some("between") => Ok(false),
            // `picket policy show` prints the second name.
            Some("weekly" | "weekly_in_zone") => Ok(true),
            _ => Err("must be `between` or `weekly`".into()),
        })?
    } else {
        has("days")
    };
    let mut written = WrittenFreezeTime::default();
    if is_weekly {
        let from = if has("from_minute") {
            "from_minute"
        } else {
            "from"
        };
        let until = if has("minutes") { "minutes" } else { "until" };
        // The intervals in the output of `picket policy show` are computed again.
        refuse_other_keys(
            when,
            &["days", from, until, "intervals"],
            "a weekly freeze takes `days`, `from` or `from_minute`, `until` or `minutes`, and \
             `timezone`",
        )?;
        written.days = field(when, "days", weekdays)?;
        written.from = field(
            when,
            from,
            if has("from_minute") {
                minute_of_day
            } else {
                text
            },
        )?;
        written.until = field(when, until, if has("minutes") { minutes } else { text })?;
    } else {
        refuse_other_keys(
            when,
            &["from", "until"],
            "a freeze between two times takes `from`, `until` and `timezone`",
        )?;
        written.from = field(when, "from", |from| time(from, false))?;
        written.until = field(when, "until", |until| time(until, true))?;
    }
    if has("timezone") {
        written.timezone = field(when, "timezone", |name| match text(name)? {
            name if name.trim().is_empty() => {
                Err("is empty: name one, or leave it out for UTC".into())
            }
            name => Ok(name),
        })?;
    }
    written
        .read()
        .map_err(|problem| match when.value.get(&problem.key) {
            Some(value) => vec![mistake(value, problem.why)],
            None => vec![mistake(when, problem.why)],
        })
}

fn mistake<T>(at: &Spanned<T>, why: String) -> Mistake {
    Mistake {
        line: usize::try_from(at.referenced.line()).ok(),
        key: String::new(),
        why,
    }
}

fn field<T>(
    when: &Spanned<WrittenSchedule>,
    key: &str,
    parse: impl FnOnce(&Value) -> Result<T, String>,
) -> Result<T, Vec<Mistake>> {
    let Some(written) = when.value.get(key) else {
        return Err(vec![mistake(when, format!("`{key}` is missing in `when`"))]);
    };
    parse(&written.value).map_err(|why| vec![mistake(written, format!("`{key}` {why}"))])
}

fn refuse_other_keys(
    when: &Spanned<WrittenSchedule>,
    known: &[&str],
    advice: &str,
) -> Result<(), Vec<Mistake>> {
    let is_known = |key: &str| matches!(key, "kind" | "timezone") || known.contains(&key);
    let unknown: Vec<_> = (when.value.iter())
        .filter(|(key, _)| !is_known(key))
        .map(|(key, value)| mistake(value, format!("`{key}` does not belong here; {advice}")))
        .collect();
    if unknown.is_empty() {
        Ok(())
    } else {
        Err(unknown)
    }
}

fn text(written: &Value) -> Result<String, String> {
    match written {
        Value::String(text) => Ok(text.clone()),
        Value::Number(number) => Ok(number.to_string()),
        Value::Null => Ok(String::new()),
        _ => Err("must be a single value".into()),
    }
}

fn time(written: &Value, is_end: bool) -> Result<String, String> {
    match written.as_i64() {
        Some(seconds @ 1_000_000_000..MILLISECONDS_MIN) => Err(format!(
            "is in {:.4}, because a number counts milliseconds; write \"{}\" if you mean seconds",
            Timestamp(seconds).to_rfc3339(),
            Timestamp(seconds * 1000).to_rfc3339()
        )),
        Some(START_MS_MAX..) if !is_end => {
            Err("must be a date such as 2030-12-20, or milliseconds since 1970".into())
        }
        _ => text(written),
    }
}

fn weekdays(written: &Value) -> Result<Vec<Weekday>, String> {
    let day = |day: &Value| Weekday::named(day.as_str()?);
    let days: Option<Vec<Weekday>> = written
        .as_array()
        .and_then(|all| all.iter().map(day).collect());
    match days {
        Some(days) if days.is_empty() => {
            Err("names no day, so the freeze would never apply".into())
        }
        Some(days) => Ok(days),
        None => Err("must be a list such as `[friday, saturday]`".into()),
    }
}

fn minute_of_day(written: &Value) -> Result<String, String> {
    let from_clock = || {
        let (hour, minute) = written.as_str()?.split_once(':')?;
        let (hour, minute) = (hour.parse::<u8>().ok()?, minute.parse::<u16>().ok()?);
        (minute < 60).then(|| u16::from(hour) * 60 + minute)
    };
    (u16::deserialize(written).ok().or_else(from_clock))
        .filter(|minute| *minute < DAY_MINUTES)
        .map(|minute| format!("{}:{}", minute / 60, minute % 60))
        .ok_or_else(|| "must be 0 to 1439, a minute of the day, or a time such as \"22:00\"".into())
}

fn minutes(written: &Value) -> Result<String, String> {
    let from_duration = || {
        let ms = written.as_str()?.parse::<Span>().ok()?.ms();
        u16::try_from(ms / MINUTE_MS)
            .ok()
            .filter(|_| ms % MINUTE_MS == 0)
    };
    (u16::deserialize(written).ok().or_else(from_duration))
        .filter(|minutes| *minutes > 0)
        .map(|minutes| format!("{minutes}m"))
        .ok_or_else(|| "must be a number of minutes above 0, or a duration such as `8h`".into())
}
