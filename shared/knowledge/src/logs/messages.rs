//! Joins the lines of a log into messages. Of a stack trace, only the exception and its root cause
//! remain.

use super::line::{Level, head, is_access, is_routine, read_fields, split_line};
use picket_core::redact::strip_colours;
use picket_core::time::Timestamp;

/// A program writes the lines of one message within this time.
const MESSAGE_MS_MAX: i64 = 100;
const LINE_BYTES_MAX: usize = 2_000;
const SENTENCES_MAX: usize = 3;

picket_core::regexes! {
    FRAME = r#"^(?:\s+(?:at |File "|from |\.\.\. )|\s*[\])}]+[,;]?$|#\d+ |goroutine \d+ |note: run with"#
        r"|(?i:stack ?(?:back)?trace:)|\S+:\d+:in [`'][^']*'$)";
    EXCEPTION = r#"^(?:Uncaught |Unhandled exception\. |Exception in thread "[^"]*" )?"#
        r"(?:(?:[\w$]+(?:\.|::|\\))*[\w$]*(?:Error|Exception)(?: ?\[.*\]| \(.*\))?(?::|$)"
        r"|[A-Z]\w*(?:::[A-Z]\w*)+(?: \(|: )|(?:[a-z]\w*\.){2,}[A-Z][\w$]*Exception\$\w+: |panic: )";
    CAUSE = r"^(?:[Cc]aused by:|---> |\[cause\]:|cause:)\s*";
    /// Ruby puts the place before each exception of a chain.
    RAISED_AT = r"^\S+:\d+:in [`'][^']*': ";
    CHAINED = r"^(?:During handling of the above|The above exception was)";
    /// A panic of Rust, or a category of .NET. The message is on the next line.
    OPENING = r"^thread .* panicked at \S+:$|^[\w.]+\[\d+\]$";
    /// It says no more than that an exception follows.
    ANNOUNCEMENT = r"(?i)^(?:\S+ ?: ?)?(?:an )?(?:unhandled |uncaught )?exception (?:on|in|has occurred) ";
    SUPPLEMENT = r"(?:DETAIL|HINT|STATEMENT|CONTEXT|QUERY):$";
    MICROSECONDS = r":\d\d\.\d{6}";
}

#[derive(Debug)]
pub struct Message {
    pub at: Timestamp,
    pub level: Level,
    /// One part in each line, not yet redacted. It is empty for a line of an access log.
    pub text: String,
}

#[derive(Copy, Clone, Default, PartialEq)]
enum Awaited {
    #[default]
    Nothing,
    Sentence,
    /// Python names the exception after the frames, and the root cause first.
    Exception,
    Traceback,
    Causes,
}

#[derive(Default)]
struct Draft {
    at: Timestamp,
    level: Level,
    header: String,
    sentences: Vec<String>,
    exception: Option<String>,
    root_cause: Option<String>,
    awaited: Awaited,
}

pub fn stamped_lines(log: &str) -> impl Iterator<Item = (Timestamp, &str)> {
    log.lines().filter_map(|line| {
        let (time, text) = line.split_once(' ').unwrap_or((line, ""));
        Some((Timestamp::parse(time)?, text))
    })
}

/// Reads a log whose lines begin with the kubelet's time.
#[must_use]
pub fn join_messages(log: &str) -> Vec<Message> {
    join_lines(stamped_lines(log))
}

pub(super) fn join_lines<'a>(
    lines: impl IntoIterator<Item = (Timestamp, &'a str)>,
) -> Vec<Message> {
    let (mut messages, mut open) = (Vec::new(), None::<Draft>);
    for (at, line) in lines {
        let whole = strip_colours(line);
        let line = whole_words(&whole);
        if line.trim().is_empty() || FRAME.is_match(line) {
            continue;
        }
        if let Some((level, texts)) = read_fields(&whole) {
            messages.push(Draft::of_fields(at, level, &texts).finish());
        } else if (is_access(line) || is_routine(line, || split_line(line).level))
            && !EXCEPTION.is_match(line)
        {
            // It may stand amid a trace, which goes to another stream.
            messages.push(Draft::of_fields(at, Level::Info, &[]).finish());
        } else if !open.as_mut().is_some_and(|draft| draft.absorb(at, line)) {
            messages.extend(open.replace(Draft::of_line(at, line)).map(Draft::finish));
        }
    }
    messages.extend(open.map(Draft::finish));
    messages.sort_by_key(|one| one.at);
    messages
}

/// Shortens a long line between two words, because half an address hides no password.
fn whole_words(line: &str) -> &str {
    let start = head(line, LINE_BYTES_MAX);
    if start.len() == line.len() {
        return line;
    }
    start.rsplit_once([' ', '"']).map_or("", |(words, _)| words)
}

fn is_traceback(text: &str) -> bool {
    text.ends_with("Traceback (most recent call last):")
}

impl Draft {
    fn of_line(at: Timestamp, line: &str) -> Self {
        let mut draft = Self {
            at,
            level: Level::Error,
            ..Self::default()
        };
        if is_traceback(line.trim_end()) {
            draft.awaited = Awaited::Exception;
        } else if EXCEPTION.is_match(line) || RAISED_AT.is_match(line) {
            draft.exception = Some(RAISED_AT.replace(line, "").into_owned());
        } else {
            let line = split_line(line);
            (draft.level, draft.header) = (line.level, line.header.to_owned());
            if OPENING.is_match(line.text) {
                draft.awaited = Awaited::Sentence;
                draft.say(if line.header.is_empty() {
                    "panicked"
                } else {
                    ""
                });
            } else if !SUPPLEMENT.is_match(line.header) {
                draft.say(line.text);
            }
        }
        draft
    }

    fn of_fields(at: Timestamp, level: Level, texts: &[String]) -> Self {
        let mut draft = Self {
            at,
            level,
            ..Self::default()
        };
        for (number, line) in texts.iter().flat_map(|text| text.lines().enumerate()) {
            let line = strip_colours(whole_words(line));
            if !FRAME.is_match(&line) && !draft.absorb_trace(&line) && number == 0 {
                draft.say(&line);
            }
        }
        draft
    }

    fn say(&mut self, text: &str) {
        let is_new = text.contains(char::is_alphabetic) && self.sentences.iter().all(|s| s != text);
        if is_new && self.sentences.len() < SENTENCES_MAX {
            self.sentences.push(text.to_owned());
        }
    }

    /// Returns false if the line begins another message.
    fn absorb(&mut self, at: Timestamp, whole: &str) -> bool {
        let (text, is_near) = (whole.trim(), at.since_ms(self.at) <= MESSAGE_MS_MAX);
        let is_indented = whole.starts_with([' ', '\t']);
        let is_exception = EXCEPTION.is_match(text) || RAISED_AT.is_match(text);
        let is_cause = CAUSE.is_match(text) || CHAINED.is_match(text) || text.starts_with("Next ");
        let is_inner = is_exception || is_cause || whole.starts_with("    ");
        let line = split_line(if is_inner { "" } else { whole });
        // Erlang repeats the header in each line of a message.
        let is_repeated = line.header == self.header && MICROSECONDS.is_match(line.header);
        if is_repeated || line.header.ends_with("DETAIL:") {
            self.say(line.text);
            return true;
        }
        if !line.header.is_empty() {
            return SUPPLEMENT.is_match(line.header);
        }
        if self.awaited == Awaited::Sentence {
            self.awaited = Awaited::Nothing;
            self.say(text);
            return true;
        }
        let is_open = is_near || is_indented || is_cause || self.awaited != Awaited::Nothing;
        if self.level == Level::Info || !is_open {
            return is_indented;
        }
        if self.absorb_trace(whole) || is_indented {
            return true;
        }
        // The rest of a long message often is a payload.
        let has_body = !self.header.is_empty() || self.exception.is_some();
        let is_rest = line.level == Level::Info && (has_body || self.level == Level::Warning);
        is_near && is_rest && !is_exception && !is_traceback(text)
    }

    /// Returns true if the line belongs to this message's stack trace.
    fn absorb_trace(&mut self, line: &str) -> bool {
        let (text, is_indented) = (line.trim(), line.starts_with([' ', '\t']));
        let wrapper = text
            .strip_prefix("Next ")
            .filter(|rest| EXCEPTION.is_match(rest));
        if is_traceback(text) && (self.exception.is_none() || self.awaited == Awaited::Traceback) {
            self.awaited = Awaited::Exception;
        } else if CHAINED.is_match(text) {
            self.awaited = Awaited::Traceback;
        } else if self.awaited == Awaited::Exception || wrapper.is_some() {
            if !is_indented && !text.is_empty() {
                let inner = self.exception.replace(wrapper.unwrap_or(text).to_owned());
                self.root_cause = self.root_cause.take().or(inner);
                self.awaited = Awaited::Nothing;
            }
        } else if let Some(mark) = CAUSE.find(text).or_else(|| RAISED_AT.find(text)) {
            match &text[mark.end()..] {
                "" => self.awaited = Awaited::Causes,
                cause if self.exception.as_deref() == Some(cause) => {}
                cause => self.root_cause = Some(cause.to_owned()),
            }
        } else if self.awaited == Awaited::Causes && line.starts_with("    ") {
            let numbered = text
                .split_once(": ")
                .filter(|(n, _)| n.parse::<u8>().is_ok());
            self.root_cause = Some(numbered.map_or(text, |(_, cause)| cause).to_owned());
        } else if self.exception.is_none() && EXCEPTION.is_match(text) {
            self.exception = Some(text.to_owned());
        } else {
            return false;
        }
        true
    }

    fn finish(self) -> Message {
        let mut parts = self.sentences;
        if let Some(exception) = self.exception {
            parts.retain(|one| !ANNOUNCEMENT.is_match(one) && !exception.contains(one.as_str()));
            parts.push(exception);
        }
        parts.extend(self.root_cause.map(|cause| format!("caused by {cause}")));
        Message {
            at: self.at,
            level: self.level,
            text: parts.join("\n"),
        }
    }
}
