//! Savings: found, applied and realised, with usage against request.

use super::findings::{self, if_measured, unknown_checks};
use crate::app::app;
use crate::chart::{chart, time_scale};
use crate::filters::{if_complete, list_query, namespace_filter, page_end};
use crate::remote::{Refresh, absence, remote_rows};
use crate::table::{Row, by_text, number_cell, sortable, table, text_cell};
use crate::time::day;
use crate::widgets::{
    block, bullets, captioned, details, link, live, panel, paragraph, span, tabs, title,
};
use leptos::prelude::*;
use picket_dashboard_api::agents::{Amounts, NodeSaving, Saving, Savings};
use picket_dashboard_api::list::{ITEMS_PER_PAGE_MAX, ListQuery};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::money;

/// A longer list of names is folded.
const LINE_BYTES_MAX: usize = 400;

pub fn page() -> Vec<AnyView> {
    let is_list = Memo::new(|_| app().parameter("kind") == "saving");
    let content = live(move || {
        match app()
            .agents
            .with(|agents| agents.iter().any(|(id, _)| id == "finops"))
        {
            true if is_list.get() => untrack(findings::list),
            true => untrack(|| tab("finops")),
            false => absence("The FinOps agent is not registered, or your role does not cover it."),
        }
    });
    let views = live(move || {
        let list = Page::Savings.with("kind", "saving");
        let is_dismissed = is_list.get() && app().parameter("state") == "accepted";
        let links = vec![
            (Page::Savings.href(), "Amounts".to_owned(), !is_list.get()),
            (
                list.href(),
                "Changes".to_owned(),
                is_list.get() && !is_dismissed,
            ),
            (
                list.with("state", "accepted").href(),
                "Dismissed".to_owned(),
                is_dismissed,
            ),
        ];
        tabs("Views", links)
    });
    vec![title("", "Savings"), views, content]
}

pub fn tab(name: &str) -> AnyView {
    let path = routes::SAVINGS.of(name);
    let url = move || {
        ListQuery {
            limit: Some(ITEMS_PER_PAGE_MAX),
            ..list_query()
        }
        .to_url(&path)
    };
    let content = remote_rows(url, Refresh::Findings, ids, results);
    block(
        "stack",
        vec![block("filters", vec![namespace_filter()]), content],
    )
}

fn ids(savings: &Savings) -> Vec<String> {
    let items = savings.page.items.iter();
    items.map(|saving| saving.finding.clone()).collect()
}

fn tiles(total: &Amounts) -> AnyView {
    let tile = |name: &str, amount: f64, meaning: &str| {
        let figure = vec![
            span("number", &money(amount, &total.currency)),
            span("quiet", "a month"),
        ];
        panel(
            name,
            vec![block("line", figure), paragraph("small quiet", meaning)],
        )
    };
    let applied = "Picket or your team has freed this. It may still be paid for.";
    let realised = "The part of what was applied for which capacity went away or the bill fell.";
    let tiles = vec![
        tile(
            "Found",
            total.found,
            &format!("The open advice would free this {}", total.prices),
        ),
        tile("Applied", total.applied, applied),
        tile("Realised", total.realised, realised),
    ];
    block("columns", tiles)
}

/// Takes the entry of a cluster, and then those of its nodes.
fn nodes_panel(entries: &[NodeSaving]) -> AnyView {
    let (cluster, kept) = (&entries[0], &entries[1..]);
    let line = |text: &String| match text.split_once(':') {
        Some((label, names)) if text.len() > LINE_BYTES_MAX => {
            details(label, vec![paragraph("", names)])
        }
        _ => paragraph("", text),
    };
    let mut parts = vec![
        paragraph("strong", &cluster.summary),
        block("tight", cluster.evidence.iter().map(line).collect()),
        paragraph("small quiet", &cluster.fix),
    ];
    if !kept.is_empty() {
        let row = |node: &NodeSaving| {
            vec![
                span("strong nowrap", &node.node),
                block(
                    "tight",
                    vec![span("", &node.summary), bullets(&node.evidence)],
                ),
                span("", &node.fix),
            ]
        };
        let rows = table(
            &["Node", "Cost and blockers", "Fix"],
            kept.iter().map(row).collect(),
            "",
        );
        parts.push(details("What keeps further nodes", vec![rows]));
    }
    panel(&format!("Nodes of {}", cluster.cluster), parts)
}

fn results(savings: Savings) -> AnyView {
    let empty =
        "The agent has found no saving. Oversized requests and unused resources appear here.";
    let empty = if_complete(
        if_measured(empty, &savings.not_measured),
        &savings.page.notice,
    );
    let headers = [
        "Object", "Cluster", "Advice", "Found", "Applied", "Realised", "Change",
    ];
    let rows = savings.page.items.iter().map(saving_row).collect();
    let clusters = savings.nodes.chunk_by(|a, b| a.cluster == b.cluster);
    let mut parts: Vec<AnyView> = clusters.map(nodes_panel).collect();
    if parts.is_empty() {
        let why = "Picket names no node that could go. It looks only in clusters where it and you see all namespaces.";
        parts.push(paragraph("quiet", why));
    }
    parts.extend(savings.totals.iter().map(tiles));
    if !savings.page.items.is_empty() {
        parts.push(paragraph("note asks", &savings.not_measured));
    }
    parts.push(block(
        "panel",
        vec![
            sortable(&headers, rows, empty),
            page_end(&savings.page),
            unknown_checks(&savings.unknown),
        ],
    ));
    block("stack", parts)
}

fn saving_row(saving: &Saving) -> Row {
    let amounts = &saving.amounts;
    let amount = |amount: f64| {
        number_cell((amount > 0.0).then_some(amount), &|amount| {
            money(amount, &amounts.currency)
        })
    };
    let finding = Page::Savings
        .with("kind", "saving")
        .with("q", &saving.finding)
        .with("state", "all");
    let since = saving
        .applied_ms
        .map(|at| format!("Applied on {}.", day(at)));
    let time = time_scale(&saving.curves, &[]);
    let charts = saving
        .curves
        .iter()
        .map(|curve| chart(curve, time, &[], "request"));
    let proof = vec![
        block("charts", charts.collect()),
        bullets(&saving.evidence),
        paragraph("small quiet", &since.unwrap_or_default()),
    ];
    let (place, name) = saving
        .subject
        .rsplit_once('/')
        .unwrap_or(("", &saving.subject));
    let cells = vec![
        by_text(name, captioned(span("strong nowrap", name), place)),
        text_cell("nowrap", &saving.cluster),
        by_text(&saving.summary, details(&saving.summary, proof)),
        amount(amounts.found),
        amount(amounts.applied),
        amount(amounts.realised),
        by_text("", link("button", &finding.href(), "Review")),
    ];
    (saving.finding.clone(), cells)
}
