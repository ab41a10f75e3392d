//! The building blocks of every page. Texts are inserted as text, never as markup.

use leptos::prelude::*;
use picket_dashboard_api::wire::Incident;
use picket_dashboard_api::wire::{Change, State, Tone};

pub fn nothing() -> AnyView {
    ().into_any()
}

/// Shows `render`, and updates the elements in place when a signal changes that it has read.
pub fn live(render: impl Fn() -> AnyView + Send + 'static) -> AnyView {
    live_boxed(Box::new(render))
}

fn live_boxed(render: Box<dyn Fn() -> AnyView + Send>) -> AnyView {
    // A pending update can run just after the user has left the page and its signals are disposed.
    let on_page = StoredValue::new(());
    let guarded = move || match on_page.try_get_value() {
        Some(()) => render(),
        None => nothing(),
    };
    guarded.into_any()
}

pub fn block(class: &'static str, children: Vec<AnyView>) -> AnyView {
    view! { <div class=class>{children}</div> }.into_any()
}

/// Shows nothing if the text is empty.
pub fn span(class: &'static str, text: &str) -> AnyView {
    if text.is_empty() {
        return nothing();
    }
    view! { <span class=class>{text.to_owned()}</span> }.into_any()
}

/// Shows nothing if the text is empty.
pub fn paragraph(class: &'static str, text: &str) -> AnyView {
    if text.is_empty() {
        return nothing();
    }
    view! { <p class=class>{text.to_owned()}</p> }.into_any()
}

/// Shows a paragraph in which backticks enclose code.
pub fn prose(class: &'static str, text: &str) -> AnyView {
    let pieces: Vec<&str> = text.split('`').collect();
    if pieces.len() == 1 || pieces.len().is_multiple_of(2) {
        return paragraph(class, text);
    }
    let classes = ["", "code"].into_iter().cycle();
    let parts: Vec<AnyView> = classes
        .zip(pieces)
        .map(|(class, piece)| span(class, piece))
        .collect();
    view! { <p class=class>{parts}</p> }.into_any()
}

/// Shows an error, unless it is empty.
pub fn problem(text: &str) -> AnyView {
    alert("note bad", text)
}

pub fn alert(class: &'static str, text: &str) -> AnyView {
    if text.is_empty() {
        return nothing();
    }
    view! { <div role="alert">{prose(class, text)}</div> }.into_any()
}

/// Shows a term with a tooltip that explains it.
pub fn term(class: &'static str, text: &str, explanation: &str) -> AnyView {
    view! { <abbr class=class title=explanation.to_owned()>{text.to_owned()}</abbr> }.into_any()
}

pub fn link(class: &'static str, href: &str, text: &str) -> AnyView {
    anchor(
        class,
        href.to_owned(),
        false,
        vec![text.to_owned().into_any()],
    )
}

/// A link that follows the selected cluster.
pub fn anchor(
    class: &'static str,
    path: String,
    is_current: bool,
    children: Vec<AnyView>,
) -> AnyView {
    let (href, current) = (
        move || crate::router::href_of(&path),
        is_current.then_some("page"),
    );
    view! { <a class=class href=href aria-current=current>{children}</a> }.into_any()
}

pub fn title(class: &'static str, text: &str) -> AnyView {
    view! { <h1 class=class>{text.to_owned()}</h1> }.into_any()
}

pub fn panel(heading: &str, children: Vec<AnyView>) -> AnyView {
    view! { <section class="panel"><h2>{heading.to_owned()}</h2>{children}</section> }.into_any()
}

/// A panel that the keys `j` and `k` reach, and whose buttons the keys press.
pub fn card(class: &'static str, id: &str, children: Vec<AnyView>) -> AnyView {
    view! { <section class=class tabindex="-1" data-row=id.to_owned()>{children}</section> }
        .into_any()
}

/// Shows `children` when the user opens `summary`.
pub fn details(summary: &str, children: Vec<AnyView>) -> AnyView {
    view! { <details><summary>{summary.to_owned()}</summary>{block("stack", children)}</details> }
        .into_any()
}

/// Shows a list, or `empty`, which says what will appear here.
pub fn list(class: &'static str, items: Vec<AnyView>, empty: &str) -> AnyView {
    if items.is_empty() {
        return crate::remote::absence(empty);
    }
    view! { <ul class=class>{items}</ul> }.into_any()
}

pub fn item(children: Vec<AnyView>) -> AnyView {
    view! { <li>{children}</li> }.into_any()
}

pub fn bullets(texts: &[String]) -> AnyView {
    let items = texts.iter().map(|text| item(vec![prose("", text)]));
    list("bullets", items.collect(), "")
}

/// An item of a list of the class `rows`. The keys `j` and `k` move between such items.
pub fn row(id: &str, children: Vec<AnyView>) -> AnyView {
    view! { <li tabindex="-1" data-row=id.to_owned()>{children}</li> }.into_any()
}

/// Shows names with their values, without the empty ones.
pub fn facts(pairs: Vec<(&str, String)>) -> AnyView {
    let pairs: Vec<AnyView> = pairs
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| view! { <dt>{name.to_owned()}</dt><dd>{value}</dd> }.into_any())
        .collect();
    if pairs.is_empty() {
        return nothing();
    }
    view! { <dl>{pairs}</dl> }.into_any()
}

/// Lets a long name or image break only between its parts.
fn breakable(class: &'static str, text: &str) -> AnyView {
    let parts = text.split_inclusive(['/', '_', ':', '@', ',']);
    let parts: Vec<AnyView> = parts
        .map(|part| view! { {part.to_owned()}<wbr /> }.into_any())
        .collect();
    view! { <span class=class>{parts}</span> }.into_any()
}

/// Shows each change as a row of field, old and new value.
pub fn diff(changes: &[Change]) -> AnyView {
    if changes.is_empty() {
        return nothing();
    }
    let value = |class, text: &str| match text {
        "" => span("quiet", "not set"),
        text => breakable(class, text),
    };
    let row = |change: &Change| {
        vec![
            breakable("", &change.field),
            value("before", &change.before),
            value("after", &change.after),
        ]
    };
    let rows = crate::table::table(
        &["Field", "Old", "New"],
        changes.iter().map(row).collect(),
        "",
    );
    view! { <div class="diff changes" tabindex="0">{rows}</div> }.into_any()
}

/// Shows a patch in which a line begins with `-` if it is removed, and with `+` if it is added.
pub fn patch(text: &str) -> AnyView {
    let class = |line: &str| match line.as_bytes() {
        [b'-', b'-', b'-', ..] | [b'+', b'+', b'+', ..] => "quiet",
        [b'-', ..] => "before",
        [b'+', ..] => "after",
        _ => "quiet",
    };
    code_lines(
        text.lines()
            .map(|line| (class(line), line.to_owned()))
            .collect(),
    )
}

/// Shows lines of code or of a log, each with its class.
pub fn code_lines(lines: Vec<(&'static str, String)>) -> AnyView {
    if lines.is_empty() {
        return nothing();
    }
    let lines: Vec<AnyView> = lines
        .iter()
        .map(|(class, line)| paragraph(class, line))
        .collect();
    view! { <div class="diff" tabindex="0">{lines}</div> }.into_any()
}

const fn tag_class(tone: Tone) -> &'static str {
    match tone {
        Tone::Quiet => "tag quiet",
        Tone::Acting => "tag mark acting",
        Tone::Asks => "tag mark asks",
        Tone::Bad => "tag mark bad",
        Tone::Good => "tag mark good",
    }
}

pub fn tag(tone: Tone, text: &str) -> AnyView {
    span(tag_class(tone), &capitalized(text))
}

pub fn tag_link(tone: Tone, href: &str, text: &str) -> AnyView {
    link(tag_class(tone), href, &capitalized(text))
}

/// Shows a name above a quiet line that places it.
pub fn captioned(name: AnyView, caption: &str) -> AnyView {
    block(
        "tight",
        vec![name, paragraph("small quiet clipped", caption)],
    )
}

/// Returns `east / shop / api` for `east/shop/api`.
pub fn place(service: &str) -> String {
    service.replace('/', " / ")
}

/// Returns the classes of a text with a tone's colour and symbol, so it is readable without colour.
pub const fn mark_class(tone: Tone) -> &'static str {
    match tone {
        Tone::Quiet => "mark quiet",
        Tone::Acting => "mark acting",
        Tone::Asks => "mark asks",
        Tone::Bad => "mark bad",
        Tone::Good => "mark good",
    }
}

pub fn state_badge(state: &State) -> AnyView {
    view! {
        <span class=tag_class(state.tone) data-state=state.id.clone() data-over=state.over.to_string()>
            {capitalized(&state.words)}
        </span>
    }
    .into_any()
}

pub fn severity_badge(grade: u8) -> AnyView {
    let explanation = match grade {
        1 => "Severity 1: a tier-1 service is down or burns its error budget",
        2 => "Severity 2: tier 1 degraded, or three services or more",
        3 => "Severity 3: one other service degraded",
        _ => "Severity 4: risk or waste without impact yet",
    };
    let class = if grade <= 2 { "tag bad" } else { "tag quiet" };
    term(class, &format!("Sev {grade}"), explanation)
}

/// An outage is red whatever its severity.
pub fn gravity_badge(incident: &Incident) -> AnyView {
    if incident.is_down {
        let explanation = format!(
            "It serves next to nothing. Severity {}, and pages as at least 2",
            incident.severity
        );
        return term("tag mark bad", "Down", &explanation);
    }
    severity_badge(incident.severity)
}

/// Shows links of which one is the current one.
pub fn tabs(label: &'static str, links: Vec<(String, String, bool)>) -> AnyView {
    let links: Vec<AnyView> = links
        .into_iter()
        .map(|(href, text, is_current)| anchor("", href, is_current, vec![text.into_any()]))
        .collect();
    view! { <nav class="tabs" aria-label=label>{links}</nav> }.into_any()
}

/// Returns `Observe` for `observe`.
pub fn capitalized(word: &str) -> String {
    let mut word = word.to_owned();
    if let Some(first) = word.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    word
}
