//! Renders the shadow report as a self-contained HTML page.

use super::summary::EntryContribution;
use super::{ShadowedAction, format_duration, format_utc, or_not_known, summarize_by_agent};
use picket_core::ids::EntryId;
use picket_core::time::Timestamp;
use picket_core::visible;

const PAGE_HEAD_HTML: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Picket shadow report</title>
<style>
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif; margin: 1rem; }
table { border-collapse: collapse; }
th, td { border-top: 1px solid #8886; padding: .4rem; text-align: left; vertical-align: top; }
tr:target { background: #fc04; }
</style>
<h1>What agents in Observe would have done</h1>
"#;
const TABLE_HEADER_HTML: &str = "<th>Entry<th>Time<th>Agent<th>Would have done<th>What happened instead\
                       <th>Right<th>Time saved<th>USD a month<th>Why";

/// Returns the page. `period` describes the time range that the report covers.
#[must_use]
pub fn render_shadow_html(acts: &[ShadowedAction], period: &str) -> String {
    let mut page = format!("{PAGE_HEAD_HTML}<p>{}</p>\n", escaped(period));
    if acts.is_empty() {
        return page + "<p>No agent would have acted in this period.</p>\n";
    }
    for (agent, summary) in summarize_by_agent(acts) {
        let figures = summary.describe_statistics().map(render_statistic).concat();
        page += &format!("<h2>{agent}</h2>\n<ul>\n{figures}</ul>\n");
    }
    let rows: String = acts.iter().map(render_row).collect();
    format!("{page}<h2>Entries</h2>\n<table>\n<tr>{TABLE_HEADER_HTML}\n{rows}</table>\n")
}

/// The anchor includes the time, because a recreated coordinator cluster reuses entry ids.
fn row_anchor(id: &EntryId, at: Timestamp) -> String {
    format!("{}-{}", escaped(id.as_str()), at.0)
}

fn render_statistic((text, entries): (String, &[EntryContribution])) -> String {
    let links = entries.iter().map(|EntryContribution { id, at, .. }| {
        let name = escaped(id.as_str());
        format!("<a href=\"#{}\">{name}</a>", row_anchor(id, *at))
    });
    format!("<li>{}\n", render_details(&text, links))
}

/// Returns a `<details>` element with the summary `text`. The `items` must already be HTML.
fn render_details(text: &str, items: impl Iterator<Item = String>) -> String {
    let (text, items) = (escaped(text), items.collect::<Vec<_>>().join("<li>"));
    if items.is_empty() {
        return text;
    }
    format!("<details><summary>{text}</summary><ul><li>{items}</ul></details>")
}

fn render_row(act: &ShadowedAction) -> String {
    let cells = [
        act.id.to_string(),
        format_utc(act.at),
        act.agent.to_string(),
        act.action.clone(),
        act.instead.to_string(),
        or_not_known(act.was_right.map(|right| if right { "yes" } else { "no" })),
        or_not_known(act.sooner_ms.map(|ms| format_duration(ms / 1_000))),
        or_not_known(act.monthly_saving_usd.map(|usd| format!("{usd:.2}"))),
    ];
    let cells = cells.map(|cell| format!("<td>{}", escaped(&cell))).concat();
    let evidence = act.evidence.iter().flatten();
    let evidence = evidence.map(|one| format!("{} ({:+.2})", escaped(&one.text), one.weight));
    let why = render_details(&act.why, evidence);
    format!(
        "<tr id=\"{}\">{cells}<td>{why}\n",
        row_anchor(&act.id, act.at)
    )
}

fn escaped(text: &str) -> String {
    html_escape::encode_quoted_attribute(&visible::lines(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WeightedEvidence;
    use crate::tests::records::sample_stored_decision;

    #[test]
    fn links_statistics_to_rows_and_escapes_text() {
        let text = "\"><script>";
        let act = ShadowedAction {
            id: text.into(),
            why: text.into(),
            action: text.into(),
            evidence: Some(vec![WeightedEvidence {
                text: text.into(),
                weight: 1.0,
            }]),
            was_right: Some(true),
            ..ShadowedAction::from_decision(sample_stored_decision(1))
        };
        let page = render_shadow_html(&[act], text);
        assert!(!page.contains("<script"), "{page}");
        let (_, link) = page.split_once("href=\"#").unwrap();
        let (target, _) = link.split_once('"').unwrap();
        assert!(page.contains(&format!("<tr id=\"{target}\">")), "{page}");
        assert!(page.contains("money saved: not known"), "{page}");
    }
}
