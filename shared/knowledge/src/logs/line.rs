//! Splits one line of a log into its header, its level and its text.

use picket_core::redact::tells_of_failure;
use serde_json::{Map, Value};

/// A time and a level stand within this many bytes.
const HEADER_BYTES_MAX: usize = 160;
const LEVEL_KEYS: &str = "level severity levelname level_name lvl loglevel log.level @l s";
const MESSAGE_KEYS: &str = "msg message @m @mt event log body";
const ERROR_KEYS: &str = "err error error.message errmsg exception exception.message exc_info @x \
                          cause reason stack stack_trace stacktrace error.stack_trace traceback";
const PLACE_KEYS: &str =
    "addr address upstream peer target endpoint url code errno status status_code";
/// Some libraries put the fields of a message into an object.
const NESTING_KEYS: &str = "fields attr attributes context req res request";

picket_core::regexes! {
    LEVEL = r"\b(?:TRACE|DEBUG|DBG|INFO?|NOTICE|LOG|WARN(?:ING)?|WRN|ERR(?:OR)?|FATAL|FTL|SEVERE"
        r"|CRIT(?:ICAL)?|PANIC|ALERT|EMERG)\b|\b(?:DETAIL|HINT|STATEMENT|CONTEXT|QUERY):"
        r"|(?i:[\[:](?:debug|info|note|notice|system|warn(?:ing)?|error|crit(?:ical)?|alert|emerg|fatal) *\])"
        r"|(?:^|\s)(?:trce|dbug|debug|info|warn|[wW]arning|error|fail|crit|fatal)[:\t]"
        r"|^[IWEF]\d{4} [^\]]*\]";
    TIME = r"^(?:(?:\S*\d\S*|\[?[A-Z][a-z]{2},?) +){0,4}?\S*\d\d:\d\d:\d\d\S*(?: (?:UTC|GMT|[+-]\d{4})\]?)?";
    /// Separators, and the names of processes and threads.
    DECORATION = r"^(?:/[\w-]+\]|\])?(?:[\s:|*#-]+|<[\d.]+>|\d+#\d+: (?:\*\d+)?|\d+ ---|\[ *[^\]\s]*\])*";
    ACCESS = r#""[A-Z]{3,7} \S+(?: HTTP/[\d.]+)?" \d{1,3}\b|(?:-?\d+/){4}\+?\d+ -?\d+ |\| \d{3} \|"#
        r"|\b(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) /\S* (?:HTTP/\S+ |- |-> |responded )?\d{3}(?: |$)"
        r"|\b\d{3} (?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) /|\bCompleted \d{3} .* in \d+ms"
        r"|\b(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) /.* \d{3} [A-Z][A-Za-z ]+ in [\d.]+ ?[mµ]?s\b";
    /// A line that names a request, or a step of Rails in serving one.
    REQUEST = r#"\b(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) "?/"#
        r"|\bProcessing by \S+#\w+ as |\bRendered .* \(Duration: |\bParameters: \{";
    DELAY = r"(?i)\b(?:slow|timeout|retry\w*)\b[ :]";
    WARNING = r"(?i)warning\b|\bdeprecated\b";
    HOST = r"^(?:[\w+]+://\S+|(?:[\w.-]+|\[[\da-fA-F:]+\]):\d{2,5}|[a-z\d-]+(?:\.[a-z\d-]+)+)$";
    LOGFMT = r"^[\w.@]+=(?:.* )?(?:level|lvl|msg|method)=|^(?:level|lvl|msg|method)=";
    PAIR = r#"[\w.@]+=(?:"(?:[^"\\]|\\.)*"|\S*)"#;
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Level {
    #[default]
    Info,
    Warning,
    Error,
}

pub struct Line<'a> {
    /// The time, the level and the like; empty if the line has neither.
    pub header: &'a str,
    pub level: Level,
    pub text: &'a str,
}

#[must_use]
pub fn head(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

pub fn is_access(text: &str) -> bool {
    ACCESS.is_match(text)
}

/// Returns true for a line that only notes a request, in whatever format. Paths and clients vary,
/// so such lines would always look new.
pub fn is_routine(text: &str, level: impl FnOnce() -> Level) -> bool {
    REQUEST.is_match(text)
        && level() == Level::Info
        && !tells_of_failure(text)
        && !DELAY.is_match(text)
}

fn level_named(name: &str) -> Level {
    let name = name
        .trim_start_matches(['[', ':', ' ', '\t'])
        .to_ascii_lowercase();
    // The numbers are those of syslog, Pino and Monolog.
    match (name.parse::<u32>(), head(&name, 3)) {
        (Ok(4 | 40 | 300), _) => Level::Warning,
        (Ok(1..=3 | 50..=60 | 400..), _) | (_, "cri" | "sev" | "pan" | "ale") => Level::Error,
        _ if name.starts_with('w') => Level::Warning,
        (_, start) if start.starts_with(['e', 'f']) && start != "fin" => Level::Error,
        _ => Level::Info,
    }
}

fn level_of_words(text: &str) -> Level {
    match (WARNING.is_match(text), tells_of_failure(text)) {
        (true, _) => Level::Warning,
        (_, true) => Level::Error,
        _ => Level::Info,
    }
}

pub fn split_line(line: &str) -> Line<'_> {
    let start = head(line, HEADER_BYTES_MAX);
    // After more than a logger's name, a level is a word of the message.
    let level = LEVEL.find(start).filter(|found| {
        let is_mark = |c: char| c.is_ascii_digit() || "[]=".contains(c);
        let words = line[..found.start()].split_whitespace();
        let words = words.filter(|word| word.len() > 3 && !word.contains(is_mark));
        words.count() <= 1 && found.end() < line.len()
    });
    let end = level.or_else(|| TIME.find(start)).map(|found| found.end());
    let (header, mut text) = line.split_at(end.unwrap_or(0));
    if end.is_some() {
        text = &text[DECORATION.find(text).map_or(0, |found| found.end())..];
    }
    Line {
        header,
        // php-fpm passes on all that a program logs, also its errors, as a notice.
        level: level
            .filter(|_| !text.starts_with("PHP message:"))
            .map_or_else(|| level_of_words(text), |name| level_named(name.as_str())),
        text: text.trim_matches([' ', '\t', '*']),
    }
}

/// Reads a line of JSON or logfmt. Returns its level, and its message and errors, which may have
/// several lines. Other fields are left out, because they hold the users' data.
pub fn read_fields(line: &str) -> Option<(Level, Vec<String>)> {
    let mut fields: Map<String, Value> = if line.starts_with('{') {
        serde_json::from_str(line).ok()?
    } else if LOGFMT.is_match(line) {
        let pairs = PAIR
            .find_iter(line)
            .filter_map(|pair| pair.as_str().split_once('='));
        let value = |text: &str| {
            serde_json::from_str(text).unwrap_or_else(|_| text.trim_matches('"').into())
        };
        pairs
            .map(|(key, text)| (key.to_owned(), value(text)))
            .collect()
    } else {
        return None;
    };
    for key in NESTING_KEYS.split(' ') {
        if let Some(Value::Object(mut inner)) = fields.remove(key) {
            // What a request or a response carries is the users' data.
            let content = if matches!(key, "req" | "res" | "request") {
                MESSAGE_KEYS
            } else {
                "body"
            };
            inner.retain(|name, _| !content.split(' ').any(|one| name.eq_ignore_ascii_case(one)));
            fields = inner.into_iter().chain(fields).collect();
        }
    }
    let first = |keys| values(&fields, keys).find_map(|(_, value)| text_of(value));
    let mut message = first(MESSAGE_KEYS).unwrap_or_default();
    let errors = Vec::from_iter(values(&fields, ERROR_KEYS).filter_map(|(_, one)| text_of(one)));
    let is_request = first("method request_method http.method").is_some()
        && first("status status_code statuscode response_code http.status_code").is_some()
        && !tells_of_failure(&message);
    if errors.is_empty() && (is_request || is_access(&message)) {
        return Some((Level::Info, Vec::new()));
    }
    let level = match first(LEVEL_KEYS) {
        Some(name) => level_named(&name),
        None if first("err error exception").is_some() => Level::Error,
        None => level_of_words(&message),
    };
    if errors.is_empty() && is_routine(&message, || level) {
        return Some((Level::Info, Vec::new()));
    }
    for (key, value) in values(&fields, PLACE_KEYS).chain(values(&fields, "host")) {
        // These may also be a street or a person.
        let is_vague = matches!(
            key.to_ascii_lowercase().as_str(),
            "addr" | "address" | "target"
        );
        let text = text_of(value).filter(|text| !is_vague || HOST.is_match(text));
        message.extend(text.map(|text| format!(" {key}={text}")));
    }
    Some((level, [message].into_iter().chain(errors).collect()))
}

fn values<'a>(
    fields: &'a Map<String, Value>,
    keys: &'a str,
) -> impl Iterator<Item = (&'a String, &'a Value)> {
    (keys.split(' ')).filter_map(|key| fields.iter().find(|one| one.0.eq_ignore_ascii_case(key)))
}

fn text_of(value: &Value) -> Option<String> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Object(error) => {
            let parts = values(error, "type name class kind code message msg errmsg cause");
            Vec::from_iter(parts.filter_map(|(_, part)| text_of(part))).join(": ")
        }
        _ => return None,
    };
    (!matches!(text.as_str(), "" | "<nil>")).then_some(text)
}
