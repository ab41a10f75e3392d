//! Strips HTML tags and static site generator directives from Markdown.

use crate::fence::Fences;
use regex::Regex;
use std::sync::LazyLock;

/// HTML elements that occur in Markdown. Other words in angle brackets are placeholders, such as
/// `<pod>`.
static HTML_TAG_REGEX: LazyLock<Regex> = LazyLock::new(|| {
    let names = "a|b|i|u|s|p|br|hr|em|strong|code|pre|kbd|sub|sup|span|div|center|section|details|summary|img|h[1-6]|ul|ol|li|dl|dt|dd\
                 |table|thead|tbody|tr|th|td|font|small|blockquote|script|style|iframe|video|figure|figcaption";
    Regex::new(&format!(
        r#"(?i)</?(?:{names})(?:\s+[a-z-]+(?:\s*=\s*(?:"[^"]*"|'[^']*'|[^\s>]*))?)*\s*/?>"#
    ))
    .expect("the expression is valid")
});
/// Matches Hugo shortcodes and Jekyll tags.
static SITE_GENERATOR_SHORTCODE_REGEX: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\{\{[<%].*?[%>]\}\}|\{%.*?%\}|\{:[^}]*\}").expect("the expression is valid")
});
static HTML_HEADING: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?i)<h([1-6])[^>]*>").expect("the expression is valid"));

const HTML_ENTITIES: [(&str, &str); 7] = [
    ("&nbsp;", " "),
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&quot;", "\""),
    ("&#39;", "'"),
    ("&apos;", "'"),
    ("&amp;", "&"),
];

/// Returns the text without tags, comments and instructions for site generators. Blocks of code
/// stay as they are. Underlined headings become headings with `#`.
pub fn to_plain_markdown(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    let mut fences = Fences::default();
    let mut rest = text;
    let tail_len = text.rsplit("-->").next().map_or(0, str::len);
    while !rest.is_empty() {
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        if fences.is_code(line) {
            lines.push(line.trim_end_matches('\r').to_owned());
            rest = after;
            continue;
        }
        let line = &take_line_without_comments(&mut rest, tail_len);
        if let Some(level) = underline_level(line)
            && let Some(above) = lines
                .last_mut()
                .filter(|above| above.starts_with(char::is_alphanumeric))
        {
            *above = format!("{} {above}", "#".repeat(level));
            continue;
        }
        lines.push(without_tags(line));
    }
    lines.join("\n").trim().to_owned()
}

/// Removes the first line from `rest`, with every HTML comment that begins in it. A comment without
/// an end is text. None ends in the last `tail_len` bytes, which saves a search for each line.
fn take_line_without_comments(rest: &mut &str, tail_len: usize) -> String {
    let mut kept = String::new();
    loop {
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        let comment = line
            .find("<!--")
            .filter(|start| rest.len() - start > tail_len)
            .and_then(|start| Some((start, rest[start..].split_once("-->")?.1)));
        let Some((start, after_comment)) = comment else {
            *rest = after;
            return kept + line;
        };
        kept.push_str(&line[..start]);
        *rest = after_comment;
    }
}

/// Returns the level of the heading that this line underlines.
fn underline_level(line: &str) -> Option<usize> {
    let line = line.trim_end();
    let is_all = |c: char| line.len() >= 3 && line.chars().all(|other| other == c);
    if is_all('=') {
        Some(1)
    } else {
        is_all('-').then_some(2)
    }
}

fn without_tags(line: &str) -> String {
    let is_tagged = line.contains(['<', '{']);
    let mut clean = line.to_owned();
    if is_tagged {
        let level = HTML_HEADING
            .captures(line)
            .and_then(|found| found[1].parse::<usize>().ok());
        clean = HTML_TAG_REGEX
            .replace_all(&SITE_GENERATOR_SHORTCODE_REGEX.replace_all(line, ""), "")
            .into_owned();
        if let Some(level) = level {
            clean = format!("{} {}", "#".repeat(level), clean.trim());
        }
    }
    if clean.contains('&') {
        for (entity, character) in HTML_ENTITIES {
            clean = clean.replace(entity, character);
        }
    }
    clean.trim_end().to_owned()
}
