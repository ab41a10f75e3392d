//! Reads times such as `2022-08-22 03:51:19.573905004 +0000 UTC m=+0.079858984`. Without a
//! time zone, UTC is assumed.

/// Returns the seconds since the Unix epoch.
pub(super) fn parse_unix_seconds(text: &str) -> Option<f64> {
    let mut words = text.split_whitespace();
    let (date, time) = (words.next()?, words.next()?);
    let offset = words
        .next()
        .filter(|word| word.starts_with(['+', '-']))
        .unwrap_or("+0000");
    let time = jiff::Timestamp::strptime("%F %T%.f %z", format!("{date} {time} {offset}")).ok()?;
    Some(time.as_duration().as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::parse_unix_seconds;

    #[test]
    fn times_are_read_with_and_without_zone() {
        assert_eq!(parse_unix_seconds("1970-01-02 00:00:01"), Some(86_401.0));
        assert_eq!(
            parse_unix_seconds("2022-08-22 03:51:19.5 +0000 UTC m=+0.07"),
            Some(1_661_140_279.5)
        );
        assert_eq!(
            parse_unix_seconds("2023-01-29 16:43:04 +0800 CST"),
            parse_unix_seconds("2023-01-29 08:43:04")
        );
        for wrong in [
            "",
            "yesterday",
            "2023-13-01 00:00:00",
            "2023-01-01 00:00",
            "2023-01-01 00:00:00 +1",
        ] {
            assert_eq!(parse_unix_seconds(wrong), None, "{wrong}");
        }
    }
}
