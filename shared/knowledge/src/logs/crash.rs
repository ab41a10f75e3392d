//! Finds the error in what a container wrote before it ended.

use super::line::Level;
use super::messages::{Message, join_lines};
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;

const MESSAGES_MAX: usize = 5;
/// A program may take this long to shut down. An earlier error is not why it ended.
const SHUTDOWN_MS_MAX: i64 = 10_000;

picket_core::regexes! {
    /// What runtimes and launchers add after the program's own error.
    EPILOGUE = r"^(?:Node\.js v\d|exit status \d|npm (?:ERR!|error|notice)|error Command failed|info Visit https|\s*ELIFECYCLE"
        r"|\(Background on this error|note: Some details are omitted|\[signal SIG|Aborted \(core dumped\))"
        r"|Worker failed to boot|Worker \(pid:\d+\) exited|Shutting down: Master|Application startup failed\. Exiting";
    /// In a trace of Go, the function stands on the line before.
    GO_PLACE = r"^\t\S+\.(?:go|s):\d+";
    /// Without a word of failure, these end a program just as well.
    COMPLAINT = r"(?i)\b(?:not (?:set|found|defined)|must|missing|required|invalid|unknown|unbound"
        r"|bad|wrong|corrupt(?:ed)?|illegal|unsupported|incompatible|unrecogni[sz]ed|aborting)\b";
    /// A program that goes on with its start has survived the errors before.
    PROGRESS = r"(?i)\b(?:starting|started|loading|loaded|initiali[sz](?:ed|ing)|listening|ready)\b";
    FAREWELL = r"(?i)shut ?(?:ting )?down|stop|clos(?:e|ing)|exit|terminat|clean|destroy|not ready";
    KEY_BOUNDARY = r"-----(BEGIN|END) [A-Z\d ]*PRIVATE KEY";
}

/// Returns the last messages of a log, oldest first. They end with the error, if the log has one
/// near its end. A stack trace is one message, without its frames.
#[must_use]
pub fn last_messages(log: &str) -> Vec<Redacted> {
    let mut messages = messages_of(log);
    if let Some(error) = last_error(&messages) {
        messages.truncate(error + 1);
    }
    let first = messages.len().saturating_sub(MESSAGES_MAX);
    messages[first..].iter().map(one_line).collect()
}

/// A termination message may be a whole trace, or the end of the log. Its error comes first.
#[must_use]
pub fn termination_message(text: &str) -> Redacted {
    if !text.trim().contains('\n') {
        return Redacted::new(text);
    }
    let messages = messages_of(text);
    let chosen = match (last_error(&messages), messages.first()) {
        (Some(error), _) => messages.get(error),
        // The program has survived what it began with.
        (None, Some(first)) if first.level != Level::Info => messages.last(),
        (None, first) => first,
    };
    chosen.map_or_else(|| Redacted::new(text), one_line)
}

fn messages_of(log: &str) -> Vec<Message> {
    let (mut lines, mut at, mut is_in_key) = (Vec::new(), Timestamp::default(), false);
    for line in log.lines() {
        let (time, rest) = line.split_once(' ').unwrap_or((line, ""));
        let stamp = Timestamp::parse(time);
        at = stamp.unwrap_or(at);
        let text = if stamp.is_some() { rest } else { line };
        if GO_PLACE.is_match(text) {
            lines.pop();
        } else if !is_in_key && !EPILOGUE.is_match(text) {
            lines.push((at, text));
        }
        // Each line of a key would be a message, and look harmless on its own.
        if let Some(boundary) = KEY_BOUNDARY.captures_iter(text).last() {
            is_in_key = &boundary[1] == "BEGIN" && text.trim_end().ends_with("-----");
        }
    }
    let last_line = lines
        .iter()
        .copied()
        .rfind(|(_, text)| !text.trim().is_empty());
    let mut messages = join_lines(lines);
    messages.retain(|message| !message.text.is_empty());
    // A warning takes the lines after it for its rest, but no program ends because of a warning.
    if let Some(warning) = messages.last().filter(|last| last.level == Level::Warning) {
        let mut own = join_lines(last_line.filter(|(_, text)| !text.starts_with([' ', '\t'])));
        own.retain(|line| !line.text.is_empty() && !warning.text.contains(&line.text));
        messages.extend(own);
    }
    messages
}

fn last_error(messages: &[Message]) -> Option<usize> {
    let end = messages.last()?.at;
    let error = messages.iter().rposition(|message| {
        let is_complaint = message.level == Level::Info && COMPLAINT.is_match(&message.text);
        end.since_ms(message.at) <= SHUTDOWN_MS_MAX
            && (message.level == Level::Error || is_complaint)
    })?;
    // The last message may be a fatal one that has none of the known words.
    let between = messages
        .get(error + 1..messages.len() - 1)
        .unwrap_or_default();
    let goes_on =
        |later: &Message| PROGRESS.is_match(&later.text) && !FAREWELL.is_match(&later.text);
    (!between.iter().any(goes_on)).then_some(error)
}

fn one_line(message: &Message) -> Redacted {
    Redacted::new(&message.text.replace('\n', "; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In each sample, the line with `=> ` is the error.
    #[test]
    fn finds_the_error_of_each_runtime() {
        for sample in include_str!("crashes.txt").split("=====\n") {
            let (log, error) = sample.trim_end().rsplit_once("=> ").unwrap();
            let log = log.replace("ESC", "\x1b");
            assert_eq!(*last_messages(&log).last().unwrap(), error);
            assert_eq!(termination_message(&log), error);
        }
    }

    #[test]
    fn an_old_error_does_not_hide_the_end() {
        let log = "2027-01-04T03:00:00Z ERROR no stock\n2027-01-04T03:00:11Z INFO loading\n";
        assert_eq!(last_messages(log), ["no stock", "loading"]);
        assert_eq!(last_messages(&log.replace(":11Z", ":09Z")), ["no stock"]);
    }

    #[test]
    fn a_harmless_message_does_not_hide_the_fatal_one() {
        let fatal = "The journal is from a newer server";
        for before in [
            "1:C 04 Jan 2027 09:41:00.123 # WARNING Memory overcommit must be enabled!\n\
             1:M 04 Jan 2027 09:41:00.130 # ",
            "Warning: the option legacy is invalid and ignored\n",
            "ERROR cannot read the optional file\nINFO server initialized\n",
        ] {
            let log = format!("{before}{fatal}\n");
            assert_eq!(*last_messages(&log).last().unwrap(), fatal);
        }
    }

    #[test]
    fn no_part_of_a_long_or_wrapped_secret_remains() {
        let key = "-----BEGIN PRIVATE KEY-----\nhunter\n-----END PRIVATE KEY-----\nbye";
        assert_eq!(last_messages(key), ["[redacted: private key]", "bye"]);
        let long = format!("{}app:hunter{}@tcp(db)", "a ".repeat(990), "2".repeat(50));
        assert!(!last_messages(&long)[0].contains("hunter"));
    }
}
