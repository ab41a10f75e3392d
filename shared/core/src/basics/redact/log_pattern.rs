//! Turns a message into the pattern that may leave the cluster. Words, classes, hosts and codes
//! stay, because runbooks are searched with them. Values go.

use super::patterns::follows_version_label;
use super::{mask_objects, mask_random_words, redact, tells_of_failure};
use crate::shorten::shorten_middle;
use regex::Captures;

const PART_BYTES_MAX: usize = 600;

crate::regexes! {
    URL = r#"([A-Za-z][\w+.-]*://)(?:[^\s"]*@)?([\w.-]*(?::\d+)?)(?:[^\s"]*[^\s"'),:.\\])?"#;
    /// Credentials in an address without a scheme.
    CREDENTIALS = r#"[\w.-]+[:/][^\s"']+@"#;
    /// The redaction would take the last word for the secret.
    VERDICT = r"(?i)(token|password|secret|credentials?|api key|authorization)(?: is| was|:) "
        r"((?:expired|invalid|incorrect|missing|required|revoked|not|connection|dial|context|token)(?:$|[\s,;]))";
    SECRET_FLAG = r"(?i)(--[\w-]*(?:pass|password|token|secret|key) )\S+";
    ROW = r"(?i)(\bvalues ?|\)=|row contains |\bin )(\(.*)";
    PARAMETERS = r"(?i)(\b(?:parameters|params|args|bindings): ).*|\$\w*\$ ?\w.*\$\w*\$";
    STATEMENT = r"(?i)\b(?:select .* from|insert into|update \S+ set|delete from|(?:alter|create) (?:user|role))\b";
    QUOTED = r#"(^|[^\w]|\b[bENux])('(?:[^'\\]|\\.|''|'\b)*(?:'|$)|"(?:[^"\\]|\\.)*(?:"|$))"#;
    /// What follows in quotes is a name from the program or its setup.
    NAMING = r"(?i)(?:\b(?:column|table|relation|constraint|index|schema|database|function|attribute|type|class"
        r"|module|named|method|property|reading|field|queue|topic|exchange|vhost|server|service|upstream|resolve"
        r"|lookup|variable|resource|the|(?:server|connect\w*) (?:at|on|to))|>) $"
        r#"|\b(?:host(?: ?name)?|addr|code)"?[=: ]+$"#;
    NAME = r"^[\w.:$-]{1,80}$";
    ADDRESS = r"^(?:[\w+]+://[\w.:<>-]*|[a-z<][\w.>-]*:\d{2,5})$";
    /// What follows in quotes is a message.
    TELLING = r#"(?:^|\(-?\d+, |(?:Error|Exception)\(|\b(?:err|error|msg|message|desc|details|reason)"? ?[=:] ?)$"#;
    PAIR = r#"\b([A-Za-z_][\w.-]*)=([^\s,;)"'<\[]+|\[(?:[^\[\]]|\[[^\]]*\]?)*\]?)"#;
    TELLING_KEY = r"(?i)^(?:host|hostname|port|addr|address|upstream|peer|target|endpoint|url|server|service"
        r"|(?:status|error)?_?code|status|errno|sqlstate|err|error|reason)$";
    PATH = r#"(^|[\s(\[=])\.{0,2}/[^\s"')\]]*[^\s"')\]:,.]"#;
    QUERY = r"\?[\w.%-]+=\S*";
    TIME = r"(?:\d{4}[-/]\d\d[-/]\d\d[T ])?\b\d\d:\d\d:\d\d(?:[.,]\d+)?Z?|\d{4}-\d\d-\d\d(?:T[\d:.]+Z?)?";
    IP = r"(?:\b\d{1,3}(?:\.\d{1,3}){3}|\b\d{1,3}(?:-\d{1,3}){3}\b|\[[\da-fA-F]*:[\da-fA-F]*:[\da-fA-F:.]*\]"
        r"|\b(?:[\da-fA-F]{1,4}:){5,7}[\da-fA-F]{1,4}\b|\b(?:[\da-fA-F]{1,4}:)+(?::[\da-fA-F]{1,4})+\b)(?::\d{5}\b)?";
    /// A UUID, or the end of a pod's name.
    ID = r"(?i:\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b)|\b[b-df-hj-np-tv-z\d]{8,10}-[b-df-hj-np-tv-z\d]{5}\b";
    WITH_DIGIT = r"\d+(?:\.\d+)+[A-Za-z]*|[A-Za-z]*\d[A-Za-z\d]*";
    BEFORE_CODE = r#"(?i:errno|error|exception|\b(?:status_?|error_?|exit |response )code|\bwith code|status|state|\bhttp(?:/\S+)?"#
        r#"|\bport|signal|returned|responded(?: with)?|failed)[\s:=(\["'-]{1,4}$|\bcode[=: ]+$|\b(?:ORA|MY)-$|\] \[$"#;
    /// A port, or the number in a name such as `redis-0`.
    BEFORE_PORT = r"(?:[a-z]|[a-z]-?\d{1,2}|<ip>):$";
    BEFORE_ORDINAL = r"[a-z]-$";
    COUNTED = r"(?i)(?:thread|pool|worker|exec|id|user|order|\.(?:go|rs|py|js|rb|php|java))[-:]$";
    STATUS = r"^[45]\d\d:? \(?[A-Z]";
    /// Such as `psycopg2`, `x509`, `E11000` and `Http2Exception`.
    TERM = r"^(?:[A-Za-z][a-z]*\d{1,2}[a-z]?|[A-Z]{1,5}\d|[xX]509|sha\d{3}|E\d{4,5}|\w+(?:Error|Exception))$";
    HEX = r"^[\da-f]{4,}$";
}

pub(super) fn pattern_of(message: &str) -> String {
    Vec::from_iter(message.lines().map(mask_part)).join("; ")
}

fn mask_part(text: &str) -> String {
    let text = URL.replace_all(text, "$1$2");
    let text = CREDENTIALS.replace_all(&text, |found: &Captures<'_>| {
        // In `Password:P@ss`, the secret goes on after the `@`. The redaction needs a key to find it.
        if redact(&found[0]) == found[0] {
            ""
        } else {
            "secret=x"
        }
    });
    let text = SECRET_FLAG.replace_all(&text, "$1<value>");
    let text = ID.replace_all(&text, "<id>");
    let text = IP.replace_all(&text, |found: &Captures<'_>| {
        let before = &text[..found.get(0).map_or(0, |address| address.start())];
        if follows_version_label(before) {
            "<n>"
        } else {
            "<ip>"
        }
    });
    let text = TIME.replace_all(&text, "<time>");
    let text = redact(&VERDICT.replace_all(&text, "$1 $2"));
    let text = PARAMETERS.replace_all(&text, "$1<value>");
    let text = mask_objects(&text);
    let text = mask_quoted(&ROW.replace_all(&text, |row: &Captures<'_>| {
        let is_whole = row[2].matches('(').count() <= row[2].matches(')').count();
        let end = row[2].rsplit_once(')').filter(|_| is_whole);
        format!("{}<value>{}", &row[1], end.map_or("", |(_, rest)| rest))
    }));
    let text = PATH.replace_all(&text, "$1<path>");
    let text = QUERY.replace_all(&text, "");
    let text = PAIR.replace_all(&text, |pair: &Captures<'_>| match &pair[1] {
        key if TELLING_KEY.is_match(key) || pair[2].starts_with("[redacted: ") => {
            pair[0].to_owned()
        }
        key => format!("{key}=<value>"),
    });
    let text = mask_numbers(&text);
    let text = Vec::from_iter(mask_random_words(&text).split_whitespace()).join(" ");
    let text = text.trim_end_matches([' ', '.', ':', '{']);
    shorten_middle(text, PART_BYTES_MAX)
}

fn mask_quoted(text: &str) -> String {
    let statement = STATEMENT
        .find(text)
        .map_or(text.len(), |found| found.start());
    let masked = QUOTED.replace_all(text, |found: &Captures<'_>| {
        let span = found.get(2).map_or(0..0, |quoted| quoted.range());
        let (before, after) = (&text[..span.start], &text[span.end..]);
        let (quote, rest) = found[2].split_at(1);
        let inner = rest.strip_suffix(quote).unwrap_or(rest);
        let is_name =
            NAME.is_match(inner) && (NAMING.is_match(before) || after.starts_with(" object"));
        let is_message =
            inner.contains(' ') && (TELLING.is_match(before) || tells_of_failure(inner));
        let is_literal = span.start > statement && (quote == "'" || !is_name);
        let inner = match !is_literal && (is_name || is_message || ADDRESS.is_match(inner)) {
            true => mask_quoted(&inner.replace('\\', "")),
            false => "<value>".to_owned(),
        };
        format!("{}{quote}{inner}{quote}", &found[1])
    });
    masked.into_owned()
}

fn mask_numbers(text: &str) -> String {
    let masked = WITH_DIGIT.replace_all(text, |found: &Captures<'_>| {
        let (before, rest) = text.split_at(found.get(0).map_or(0, |word| word.start()));
        let word = &found[0];
        let is_of_host = (word.parse::<u16>().is_ok() && BEFORE_PORT.is_match(before))
            || (word.len() <= 2 && BEFORE_ORDINAL.is_match(before));
        let is_kept = (word.len() <= 5 && BEFORE_CODE.is_match(before))
            || (is_of_host && !COUNTED.is_match(before))
            || STATUS.is_match(rest)
            || (TERM.is_match(word) && !HEX.is_match(word));
        match is_kept {
            true => word.to_owned(),
            // An id may consist of digits by chance, and must still give the same pattern.
            false => "<n>".to_owned(),
        }
    });
    masked.into_owned()
}
