//! Masks the objects, rows and rejected values that a program prints. Their values are seldom
//! quoted and may contain anything, so only the closing bracket shows where they end.

use super::tells_of_failure;

const MASK: &str = "<redacted>";
/// Errors wrap their causes. The limit bounds the recursion.
const DEPTH_MAX: usize = 4;

crate::regexes! {
    /// Values that a database or Kubernetes quotes in a refusal.
    ECHOED = r#"(?s)(?P<label>Duplicate entry )'.*?'(?P<end> for key)"#
        r#"|(?P<field>\b(?:env|args|command|data|httpHeaders|annotations)\b\S*: (?:Invalid|Unsupported) value: )"(?:[^"\\]|\\.)*"?"#
        r#"|(?P<variable>\b[nN]ame: \S+\s+[vV]alue: )(?:"(?:[^"\\]|\\.)*"?|'[^']*'?|\[[^\]]*\]|\S+)"#
        r"|(?P<diff>@@ -\d+,\d+ \+\d+,\d+ @@).+";
    BEFORE_VALUES = r"(?:(?i:row contains |rejected value |\b(?:parameters|params|bindings): )|\)=|\bVALUES ?)$";
    BEFORE_OBJECT = r"(?:\b[A-Z][\w$]*|\bmap)$";
    BEFORE_SPACED_OBJECT = r"\b[A-Z][\w$]* $";
    BEFORE_ERROR = r"(?:Error|Exception) ?$";
    /// Unlike `VARCHAR(255)` and `load(Cart.java:12)`, a class has both cases and begins with a capital.
    BEFORE_INSTANCE = r"\b[A-Z][\w$]*[a-z][\w$]*$";
    BEFORE_FAILURE = r"(?:Err|Error|Exception|Warning)$";
    WRAPPED_OBJECT = r"(?s)^[A-Z][\w:.]* ?[({].*[)}]$";
    PLACEHOLDER_OR_PLURAL = r"^(?:<[a-z]+>|s)$";
    FIRST_KEY = r#"^\s*(?:\\*["'][^"'\\]+\\*["']|[:@]?[A-Za-z_][\w.-]*|\[\w+\])\s?(=>|=|:)"#;
    KEY = r#"^(?:\\*["']([^"'\\]+)\\*["']|[:@]?([A-Za-z_][\w.-]*))\s?(=>|=|:)\s*"#;
    /// Go prints a struct without its keys.
    VALUES_ALONE = r#"^(?:\{|[^\s{}"]+ [^}])"#;
    /// Ruby's `#<Member id: 1>`, and Python's `<Member id=1>` and `<Member: Kim>`.
    CLASS = r"^[A-Z](?:[\w.]|::)*(?::0x[\da-f]+| at 0x[\da-f]+)?(?P<colon>:)? ";

    CODE_KEY = r"(?i)^(?:port|(?:status|error|exit)?_?code|status|errno|sqlstate|syscall|timeout|cpu|memory"
        r"|host|hostname|server|service|topic|queue|table|column|constraint)$";
    LEVEL_KEY = r"(?i)^(?:level|severity|severity_?text|level_?name|lvl|log\.?level|@l)$";
    /// In a log line, these hold the message too.
    LINE_KEY = r"(?i)^(?:event|log|@mt?|(?:error|exception)\.(?:message|type))$";
    ADDRESS_KEY = r"(?i)^(?:addr|address|upstream|peer|target|endpoint|url)$";
    CAUSE_KEY = r"(?i)^(?:err|errors?|exception|cause|source|inner)$";
    MESSAGE_KEY = r"(?i)^(?:message|msg|errmsg|str|desc|description|details?|reason|kind|type)$";
    WORD = r"^[\w.:/-]{1,253}$";
    HOST = r"^(?:[\w+]+://[\w.:<>-]+/?|(?:[\w.-]+|\[[\da-fA-F:]+\]|<ip>):\d{2,5}|[a-z\d-]+(?:\.[a-z\d-]+)+|<ip>|::1)$";
    PROBLEM = r"(?i)not ?found|invalid|missing|required|forbidden|unauthorized|not allowed|timeout|refused";
    FIGURE = r"^\d{1,5}(?:\.\d+)?[a-z]{0,2}$";
}

/// Replaces the content of each printed object by `<redacted>`. Only the fields that say where a
/// call went and how it failed remain.
pub(super) fn mask_objects(text: &str) -> String {
    if !ECHOED.is_match(text) {
        return mask_nested(text, 0);
    }
    let masked = format!("${{label}}${{field}}${{variable}}${{diff}}{MASK}${{end}}");
    mask_nested(&ECHOED.replace_all(text, masked), 0)
}

fn mask_nested(text: &str, depth: usize) -> String {
    let (mut masked, mut copied) = (String::new(), 0);
    for (at, bracket) in text.match_indices(['(', '[', '{', '<']) {
        let rest = &text[at + 1..];
        if at >= copied
            && let Some((length, content)) = mask_content(&text[..at], bracket, rest, depth)
        {
            masked.extend([&text[copied..=at], &content]);
            copied = at + 1 + length;
        }
    }
    masked + &text[copied..]
}

/// Returns the length of what a bracket encloses and its replacement, if it is data.
fn mask_content(before: &str, bracket: &str, rest: &str, depth: usize) -> Option<(usize, String)> {
    let length = || content_length(rest, bracket);
    if bracket != "<" && BEFORE_VALUES.is_match(before) {
        // Spring does not escape a bracket in the value.
        let spring = rest.find("]; codes [").filter(|_| bracket == "[");
        return Some((spring.unwrap_or_else(length), MASK.to_owned()));
    }
    let class = if bracket == "<" {
        let class = CLASS.captures(rest)?;
        if class.name("colon").is_some() {
            let length = length();
            let is_data = !tells_of_failure(&rest[..length]) && length >= class[0].len();
            return is_data.then(|| (length, format!("{}{MASK}", &class[0])));
        }
        class.get_match().as_str()
    } else if before.ends_with("taint ") || before.ends_with('$') {
        return None;
    } else {
        ""
    };
    let Some(first) = FIRST_KEY.captures(&rest[class.len()..]) else {
        let is_data = match bracket {
            "{" => VALUES_ALONE.is_match(rest),
            "<" => false,
            _ => {
                BEFORE_INSTANCE.is_match(before)
                    && !BEFORE_FAILURE.is_match(before)
                    && are_values(&rest[..length()], bracket)
            }
        };
        return is_data.then(|| (length(), MASK.to_owned()));
    };
    let assigns = first[1].starts_with('=');
    let is_object = matches!(bracket, "{" | "<")
        || BEFORE_OBJECT.is_match(before)
        || (assigns && BEFORE_SPACED_OBJECT.is_match(before));
    if !is_object && !assigns {
        return None;
    }
    let length = length();
    let content = rest.get(class.len()..length)?;
    let kind = Kind {
        assigns,
        is_aside: !is_object,
        is_error: BEFORE_ERROR.is_match(before),
    };
    Some((
        length,
        class.to_owned() + &mask_fields(content, kind, depth)?,
    ))
}

/// Returns true unless an object without keys holds only a figure, a host, an error or another
/// object. Square brackets around a single word hold a type or an index.
fn are_values(content: &str, bracket: &str) -> bool {
    if outermost(content, false).any(|at| content.as_bytes()[at] == b',') {
        return true;
    }
    let harmless = [
        &FIGURE,
        &HOST,
        &PROBLEM,
        &PLACEHOLDER_OR_PLURAL,
        &WRAPPED_OBJECT,
    ];
    bracket == "("
        && !content.is_empty()
        && !tells_of_failure(content)
        && !harmless.iter().any(|form| form.is_match(content))
}

#[derive(Clone, Copy)]
struct Kind {
    /// Whether `=` follows the keys, and not `:`.
    assigns: bool,
    /// A remark in a sentence, such as `(active=10, idle=0)`.
    is_aside: bool,
    is_error: bool,
}

struct Field<'a> {
    key: &'a str,
    /// The key with its quotes and its sign.
    label: &'a str,
    value: &'a str,
}

fn mask_fields(content: &str, kind: Kind, depth: usize) -> Option<String> {
    let unmasked = content.strip_suffix(MASK).unwrap_or(content);
    let fields = split_fields(unmasked, kind.assigns);
    if kind.is_aside && fields.len() < 2 {
        return None;
    }
    let is_log_line = fields.iter().any(|field| LEVEL_KEY.is_match(field.key));
    let shown = |field: &Field<'_>| {
        let plain = field.value.trim_matches(['"', '\'', '\\']);
        let is_told = kind.is_error || is_log_line;
        let is_kept = ((CODE_KEY.is_match(field.key) || LEVEL_KEY.is_match(field.key))
            && (WORD.is_match(plain) || HOST.is_match(plain)))
            || (ADDRESS_KEY.is_match(field.key) && HOST.is_match(plain))
            || (is_log_line && LINE_KEY.is_match(field.key))
            || (kind.is_aside && FIGURE.is_match(plain))
            || (CAUSE_KEY.is_match(field.key) && (field.key != "source" || plain.contains('{')))
            || (MESSAGE_KEY.is_match(field.key)
                && (is_told || tells_of_failure(plain) || PROBLEM.is_match(plain)));
        (is_kept && depth < DEPTH_MAX).then(|| mask_nested(field.value, depth + 1))
    };
    let (mut kept, mut is_whole) = (Vec::new(), !fields.is_empty());
    let mut is_unchanged = true;
    for field in &fields {
        let value = shown(field);
        is_whole &= value.is_some();
        is_unchanged &= value.as_deref() == Some(field.value);
        kept.extend(value.map(|value| format!("{}{value}", field.label)));
    }
    if is_whole && is_unchanged {
        return Some(content.to_owned());
    }
    if !is_whole || unmasked != content {
        kept.push(MASK.to_owned());
    }
    Some(kept.join(", "))
}

fn split_fields(content: &str, assigns: bool) -> Vec<Field<'_>> {
    let mut labels: Vec<(usize, &str, &str)> = Vec::new();
    for at in outermost(content, false) {
        let is_free = labels.last().is_none_or(|last| at > last.0 + last.2.len());
        let is_start = at == 0 || b" ,;\n\t".contains(&content.as_bytes()[at - 1]);
        if is_free
            && is_start
            && let Some(found) = KEY.captures(&content[at..])
            && found[3].starts_with('=') == assigns
            && let Some(key) = found.get(1).or(found.get(2))
        {
            labels.push((at, key.as_str(), found.get_match().as_str()));
        }
    }
    // What precedes the first key is no field, and must not pass as one.
    if labels
        .first()
        .is_some_and(|first| !content[..first.0].trim().is_empty())
    {
        return Vec::new();
    }
    let ends = labels
        .iter()
        .skip(1)
        .map(|next| next.0)
        .chain([content.len()]);
    let field = |(&(at, key, label), end): (&(usize, _, _), usize)| Field {
        key,
        label,
        value: content[at + str::len(label)..end].trim_end_matches([' ', ',', ';', '\n', '\t']),
    };
    labels.iter().zip(ends).map(field).collect()
}

/// An object that was cut off takes the rest of the text.
fn content_length(rest: &str, bracket: &str) -> usize {
    let closer = match bracket {
        "(" => b')',
        "[" => b']',
        "{" => b'}',
        _ => b'>',
    };
    let closes = |at: &usize| rest.as_bytes()[*at] == closer && !is_arrow(rest, *at);
    outermost(rest, bracket == "<")
        .find(closes)
        .unwrap_or(rest.len())
}

fn is_arrow(text: &str, at: usize) -> bool {
    text[..=at].ends_with("=>") || text[..=at].ends_with("->")
}

/// Returns the positions of the ASCII characters that are not within quotes or brackets.
fn outermost(text: &str, counts_angles: bool) -> impl Iterator<Item = usize> {
    let bytes = text.as_bytes();
    let (mut depth, mut quote, mut is_escaped) = (0_usize, None, false);
    (0..bytes.len()).filter(move |&at| {
        let (byte, is_outermost) = (bytes[at], depth == 0 && quote.is_none());
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            _ if quote.is_some() => quote = quote.filter(|quote| *quote != byte),
            // The apostrophe in O'Brien opens nothing.
            b'"' | b'\'' if at == 0 || !bytes[at - 1].is_ascii_alphanumeric() => quote = Some(byte),
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            b'<' if counts_angles => depth += 1,
            b'>' if counts_angles && !is_arrow(text, at) => depth = depth.saturating_sub(1),
            _ => {}
        }
        is_outermost && byte.is_ascii()
    })
}
