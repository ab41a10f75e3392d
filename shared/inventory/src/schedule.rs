//! Reads the schedule of a CronJob, as far as needed to tell that runs were missed.

const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: u32 = 24 * 60;
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// Returns an upper bound of the time between two runs, which holds in every time zone apart from
/// changes of the clock. Returns `None` for a schedule that Picket cannot read.
pub fn longest_pause_ms(schedule: &str) -> Option<i64> {
    let schedule = schedule.to_lowercase();
    let fields: Vec<&str> = schedule
        .split_whitespace()
        .filter(|field| !field.contains("tz="))
        .collect();
    let minutes = match fields[..] {
        ["@hourly"] => 60,
        ["@daily" | "@midnight"] => DAY_MINUTES,
        ["@weekly"] => 7 * DAY_MINUTES,
        ["@monthly"] => 31 * DAY_MINUTES,
        [minute, hour, day, "*" | "?", weekday] => {
            let (minutes, hours) = (values(minute, 59)?, values(hour, 23)?);
            let times = hours
                .iter()
                .flat_map(|hour| minutes.iter().map(move |minute| hour * 60 + minute));
            let days = match day {
                "*" | "?" => longest_gap(&values(weekday, 6)?, 7)?,
                // Not every month has a 31st day.
                _ => 62,
            };
            longest_gap(&times.collect::<Vec<_>>(), DAY_MINUTES)? + (days - 1) * DAY_MINUTES
        }
        _ => return None,
    };
    Some(i64::from(minutes) * MINUTE_MS)
}

/// Returns the values from 0 to `max` that a field selects, in ascending order.
fn values(field: &str, max: u32) -> Option<Vec<u32>> {
    let number = |text: &str| {
        let weekday = WEEKDAYS.iter().position(|name| *name == text);
        let number = weekday.map(|day| day as u32).or_else(|| text.parse().ok());
        number.filter(|number| *number <= max)
    };
    let mut selected = std::collections::BTreeSet::new();
    for part in field.split(',') {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, Some(step.parse().ok().filter(|step| *step > 0)?)),
            None => (part, None),
        };
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (number(first)?, number(last)?),
            None if matches!(range, "*" | "?") => (0, max),
            None => (number(range)?, step.map_or(number(range)?, |_| max)),
        };
        selected.extend((first..=last).step_by(step.unwrap_or(1)));
    }
    Some(selected.into_iter().collect())
}

/// Returns the longest distance between neighbours among ascending values that repeat.
fn longest_gap(values: &[u32], period: u32) -> Option<u32> {
    let around = values.first()? + period - values.last()?;
    let gaps = values.windows(2).map(|pair| pair[1] - pair[0]);
    gaps.chain([around]).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_longest_pause() {
        for (schedule, minutes) in [
            ("* * * * *", Some(1)),
            ("5/20 * * * *", Some(20)),
            ("0,10 * * * *", Some(50)),
            ("CRON_TZ=UTC 0 3 * * *", Some(24 * 60)),
            ("0 9-17 * * MON-FRI", Some((16 + 48) * 60)),
            ("@hourly", Some(60)),
            ("*/0 * * * *", None),
            ("0-4000000000 * * * *", None),
            ("9-1 * * * *", None),
            ("", None),
        ] {
            let expected = minutes.map(|minutes| minutes * MINUTE_MS);
            assert_eq!(longest_pause_ms(schedule), expected, "{schedule}");
        }
    }
}
