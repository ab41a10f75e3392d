//! Recognises error logs. Collectors that read log files send no severity, so the level is parsed
//! from the line.

use picket_core::signal::LogRecord;

/// OpenTelemetry severity number from which a record is an error.
const SEVERITY_ERROR: u8 = 17;
/// Number of leading words searched for a level, which may follow the time, process and thread.
const LEADING_WORDS_MAX: usize = 7;

const ERROR_LEVELS: [&str; 13] = [
    "error",
    "err",
    "eror",
    "fatal",
    "critical",
    "crit",
    "severe",
    "panic",
    "emerg",
    "emergency",
    "alert",
    "fail",
    "dpanic",
];
const NON_ERROR_LEVELS: [&str; 16] = [
    "info",
    "information",
    "warn",
    "warning",
    "debug",
    "dbug",
    "trace",
    "notice",
    "log",
    "hint",
    "detail",
    "statement",
    "context",
    "verbose",
    "fine",
    "inf",
];
/// Names of the field that holds the level.
const LEVEL_FIELDS: [&str; 5] = ["level", "severity", "lvl", "levelname", "loglevel"];
/// Prefixes of the first line of an uncaught exception. The following lines have no level, so a
/// stack trace counts as one error.
const UNCAUGHT_PREFIXES: [&str; 5] = [
    "Traceback (most recent call last)",
    "panic:",
    "Exception in thread",
    "Unhandled exception",
    "Uncaught ",
];

#[must_use]
pub fn is_error_log(log: &LogRecord) -> bool {
    if log.severity > 0 {
        return log.severity >= SEVERITY_ERROR;
    }
    let line = log.body.trim_start();
    if UNCAUGHT_PREFIXES
        .iter()
        .any(|beginning| line.starts_with(beginning))
    {
        return true;
    }
    if let Some(level) = LEVEL_FIELDS
        .iter()
        .find_map(|field| log_field_value(line, field))
    {
        return is_error_level(level).unwrap_or(false);
    }
    if line.starts_with('{') {
        return false;
    }
    let words = line
        .split([' ', '\t', '|'])
        .filter(|word| !word.is_empty())
        .take(LEADING_WORDS_MAX);
    words
        .filter_map(is_error_level_word)
        .next()
        .unwrap_or(false)
}

/// The value of a field in JSON (`"level":"error"`) or logfmt (`level=error`).
fn log_field_value<'a>(line: &'a str, field: &str) -> Option<&'a str> {
    let at = line.match_indices(field).map(|(at, _)| at).find(|at| {
        let before = line[..*at].chars().next_back();
        before.is_none_or(|c| matches!(c, '"' | ' ' | ',' | '\t'))
    })?;
    let rest = &line[at + field.len()..];
    let value = match rest.strip_prefix('"') {
        Some(json) => json.trim_start().strip_prefix(':')?,
        None => rest.strip_prefix('=')?,
    };
    let value = value.trim_start().trim_start_matches('"');
    Some(value.split(['"', ' ', ',', '}']).next().unwrap_or(value))
}

/// Returns whether a level is an error, or `None` if it is not a level. Bunyan and Pino use
/// numbers, where 50 is an error.
fn is_error_level(level: &str) -> Option<bool> {
    if let Ok(number) = level.parse::<u32>() {
        return Some((50..=60).contains(&number));
    }
    let is_one_of = |levels: &[&str]| levels.iter().any(|known| level.eq_ignore_ascii_case(known));
    if is_one_of(&ERROR_LEVELS) {
        Some(true)
    } else {
        is_one_of(&NON_ERROR_LEVELS).then_some(false)
    }
}

fn is_error_level_word(word: &str) -> Option<bool> {
    // The gateway removes the escape character from colour codes, leaving `[31mERROR`.
    let word = word
        .strip_prefix('[')
        .and_then(|rest| rest.split_once('m'))
        .filter(|(n, _)| is_colour_code(n))
        .map_or(word, |(_, rest)| rest);
    let is_klog = word.len() == 5 && word.as_bytes()[1..].iter().all(u8::is_ascii_digit);
    if is_klog && matches!(word.as_bytes()[0], b'I' | b'W' | b'E' | b'F') {
        return Some(matches!(word.as_bytes()[0], b'E' | b'F'));
    }
    let level = word.trim_matches(|c: char| !c.is_ascii_alphabetic());
    // The word "error" within a sentence is not a level.
    let stands_out = level.len() > 2
        && (level.bytes().all(|b| b.is_ascii_uppercase())
            || (level.len() < word.len() && !word.ends_with(['.', ','])));
    if stands_out {
        is_error_level(level)
    } else {
        None
    }
}

fn is_colour_code(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit() || b == b';')
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::signal::Resource;
    use picket_core::time::Timestamp;

    fn is_error_line(body: &str, severity: u8) -> bool {
        is_error_log(&LogRecord {
            resource: Resource::default(),
            at: Timestamp(0),
            severity,
            body: body.to_owned(),
            attributes: Default::default(),
        })
    }

    #[test]
    fn parses_level_from_line() {
        for (body, expected) in [
            (r#"{"level":"error","msg":"payment failed"}"#, true),
            (r#"{"msg":"no error","level": "info"}"#, false),
            (r#"{"level":50,"msg":"x"}"#, true),
            ("ts=1 level=error msg=x", true),
            ("ts=1 level=info msg=\"an error: none\"", false),
            (
                "2026-12-18 00:58:02.311 UTC [71] ERROR:  could not extend file",
                true,
            ),
            (
                "2026-12-18 00:58:02.311 UTC [71] HINT:  Check free disk space.",
                false,
            ),
            (
                "2026-12-18 10:00:00,123 [main] ERROR com.shop.Pay - refused",
                true,
            ),
            ("E1218 10:00:00.000000       1 main.go:10] it broke", true),
            ("I1218 10:00:00.000000       1 main.go:10] it works", false),
            (" [31mERROR [0m  cache is cold", true),
            ("fail: Microsoft.Hosting.Lifetime[0]", true),
            ("Traceback (most recent call last):", true),
            ("  File \"/app/checkout.py\", line 88, in pay", false),
            (
                "ConnectionRefusedError: [Errno 111] Connection refused",
                false,
            ),
            ("there was no error today", false),
            ("INFO  an ERROR page was served", false),
            ("", false),
            ("é", false),
        ] {
            assert_eq!(is_error_line(body, 0), expected, "{body}");
        }
        assert!(
            is_error_line("INFO so it says", 17) && !is_error_line("ERROR so it says", 9),
            "the record's severity must take precedence over the level in its text"
        );
    }
}
