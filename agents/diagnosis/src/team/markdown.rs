//! Strips HTML tags and static site generator directives from Markdown.

use pulldown_cmark::{Event, Parser, Tag};
use regex::{Captures, Regex};
use std::sync::LazyLock;

/// HTML elements that occur in Markdown. Other words in angle brackets are placeholders, such as
/// `<pod>`.
const ELEMENTS: &str = "a|b|i|u|s|p|br|hr|em|strong|code|pre|kbd|sub|sup|span|div|center|section\
    |details|summary|img|h[1-6]|ul|ol|li|dl|dt|dd|table|thead|tbody|tr|th|td|font|small|blockquote\
    |script|style|iframe|video|figure|figcaption";

/// HTML comments, Hugo shortcodes, Jekyll tags and HTML tags. The group is the level of a heading.
static MARKUP: LazyLock<[Regex; 3]> = LazyLock::new(|| {
    let attributes = r#"(?:\s+[a-z-]+(?:\s*=\s*(?:"[^"]*"|'[^']*'|[^\s>]*))?)*"#;
    let tag = format!(r"(?i)<h([1-6])[^>]*>\s*|</?(?:{ELEMENTS}){attributes}\s*/?>");
    let directive = r"\{\{[<%].*?[%>]\}\}|\{%.*?%\}|\{:.*?\}";
    ["(?s)<!--.*?-->", directive, tag.as_str()]
        .map(|pattern| Regex::new(pattern).expect("the expression is valid"))
});

/// Returns the text without tags, comments and instructions for site generators. Blocks of code
/// stay as they are. All headings become headings with `#`.
pub fn to_plain_markdown(text: &str) -> String {
    let (mut plain, mut done) = (String::new(), 0);
    for (event, range) in Parser::new(text).into_offset_iter() {
        let source = &text[range.clone()];
        let replacement = match event {
            Event::Start(Tag::CodeBlock(_)) => source.to_owned(),
            Event::Start(Tag::Heading { level, .. }) => {
                let Some((lines, _underline)) = source.trim_end().rsplit_once('\n') else {
                    continue;
                };
                // A paragraph above a rule is a heading too, but its text should stay searchable.
                let (above, title) = lines.rsplit_once('\n').unwrap_or(("", lines));
                let marks = "#".repeat(level as usize);
                without_markup(&format!("{above}\n{marks} {title}\n"))
            }
            _ => continue,
        };
        plain.extend([without_markup(&text[done..range.start]), replacement]);
        done = range.end;
    }
    plain.push_str(&without_markup(&text[done..]));
    plain.trim().to_owned()
}

fn without_markup(text: &str) -> String {
    let heading_marks = |found: &Captures<'_>| {
        let level = found.get(1).and_then(|level| level.as_str().parse().ok());
        level.map_or_else(String::new, |level| format!("\n{} ", "#".repeat(level)))
    };
    let text = MARKUP.iter().fold(text.to_owned(), |text, markup| {
        markup.replace_all(&text, heading_marks).into_owned()
    });
    let text = html_escape::decode_html_entities(&text).replace('\u{a0}', " ");
    // The last piece may be the indentation of a block of code.
    let (lines, last) = text.split_at(text.rfind('\n').map_or(0, |end| end + 1));
    let lines = lines.lines().flat_map(|line| [line.trim_end(), "\n"]);
    lines.chain([last]).collect()
}
