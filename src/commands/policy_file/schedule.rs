//! Reads the schedule of a freeze, and refuses one that would never be active.

use crate::yaml_file::Mistake;
use picket_core::config::Span;
use picket_core::freeze::{FreezeTime, Weekday};
use picket_core::time::Timestamp;
use serde::Deserialize as _;
use serde_json::Value;
use serde_saphyr::Spanned;
use std::collections::BTreeMap;

pub(super) type WrittenSchedule = BTreeMap<String, Spanned<Value>>;

const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: u16 = 24 * 60;
/// Smaller numbers are before 1974 as milliseconds, so they are meant as seconds.
const MILLISECONDS_MIN: i64 = 100_000_000_000;
/// A later start is after the year 5000, so it is meant as microseconds or nanoseconds.
const START_MS_MAX: i64 = 1000 * MILLISECONDS_MIN;

pub(super) fn parse(when: &Spanned<WrittenSchedule>) -> Result<FreezeTime, Vec<Mistake>> {
    let kind = field(when, "kind", |kind| {
        (["between", "weekly"]
            .into_iter()
            .find(|known| kind == known))
        .ok_or_else(|| "must be `between` or `weekly`".into())
    })?;
    if kind == "weekly" {
        refuse_other_keys(
            when,
            &["days", "from_minute", "minutes"],
            "a weekly freeze takes `days`, `from_minute` and `minutes`, and counts `from_minute` \
             from midnight in UTC: convert hours of another time zone",
        )?;
        return Ok(FreezeTime::Weekly {
            days: field(when, "days", weekdays)?,
            from_minute: field(when, "from_minute", minute_of_day)?,
            minutes: field(when, "minutes", minutes)?,
        });
    }
    refuse_other_keys(
        when,
        &["from", "until"],
        "a freeze between two times takes `from` and `until`",
    )?;
    let from = field(when, "from", |from| time(from, false))?;
    let until = field(when, "until", |until| match time(until, true)? {
        until if until > from => Ok(until),
        _ => Err("must be after `from`, or the freeze would never apply".into()),
    })?;
    Ok(FreezeTime::Between { from, until })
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
    let unknown: Vec<_> = (when.value.iter())
        .filter(|(key, _)| *key != "kind" && !known.contains(&key.as_str()))
        .map(|(key, value)| mistake(value, format!("`{key}` is an unknown key; {advice}")))
        .collect();
    if unknown.is_empty() {
        Ok(())
    } else {
        Err(unknown)
    }
}

/// A date without a time means the whole day in UTC, so a freeze includes its last day.
fn time(written: &Value, is_end: bool) -> Result<Timestamp, String> {
    let time = match (written.as_str(), written.as_i64()) {
        (Some(text), _) => Timestamp::parse(text).or_else(|| {
            let midnight = Timestamp::parse(&format!("{text}T00:00:00Z"))?;
            Some(midnight.plus_ms(i64::from(is_end) * i64::from(DAY_MINUTES) * MINUTE_MS))
        }),
        (_, Some(seconds @ 1_000_000_000..MILLISECONDS_MIN)) => {
            return Err(format!(
                "is in {:.4}, because a number counts milliseconds; write \"{}\" if you mean seconds",
                Timestamp(seconds).to_rfc3339(),
                Timestamp(seconds * 1000).to_rfc3339()
            ));
        }
        // A start of 0 means "from now on".
        (_, ms) => ms
            .filter(|ms| {
                if is_end {
                    *ms >= MILLISECONDS_MIN
                } else {
                    *ms == 0 || (MILLISECONDS_MIN..START_MS_MAX).contains(ms)
                }
            })
            .map(Timestamp),
    };
    time.ok_or_else(|| {
        "must be a date such as 2030-12-20, a time such as \"2030-12-20T17:00:00+01:00\", or \
         milliseconds since 1970"
            .into()
    })
}

fn weekdays(written: &Value) -> Result<Vec<Weekday>, String> {
    match Vec::deserialize(written) {
        Ok(days) if days.is_empty() => Err("names no day, so the freeze would never apply".into()),
        Ok(days) => Ok(days),
        Err(_) => Err("must be a list such as `[friday, saturday]`".into()),
    }
}

fn minute_of_day(written: &Value) -> Result<u16, String> {
    let from_clock = || {
        let (hour, minute) = written.as_str()?.split_once(':')?;
        let (hour, minute) = (hour.parse::<u8>().ok()?, minute.parse::<u16>().ok()?);
        (minute < 60).then(|| u16::from(hour) * 60 + minute)
    };
    (u16::deserialize(written).ok().or_else(from_clock))
        .filter(|minute| *minute < DAY_MINUTES)
        .ok_or_else(|| {
            "must be 0 to 1439, a minute of the day in UTC, or a time such as \"22:00\"".into()
        })
}

fn minutes(written: &Value) -> Result<u16, String> {
    let from_duration = || {
        let ms = written.as_str()?.parse::<Span>().ok()?.ms();
        u16::try_from(ms / MINUTE_MS)
            .ok()
            .filter(|_| ms % MINUTE_MS == 0)
    };
    (u16::deserialize(written).ok().or_else(from_duration))
        .filter(|minutes| *minutes > 0)
        .ok_or_else(|| "must be a number of minutes above 0, or a duration such as `8h`".into())
}
