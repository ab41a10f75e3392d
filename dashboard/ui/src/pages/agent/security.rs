//! An agent's attack paths, its findings by namespace, and their number over time.

use crate::chart::{chart, time_scale};
use crate::filters::{list_query, namespace_filter};
use crate::pages::findings::{finding_table, if_measured, unknown_checks};
use crate::remote::{Refresh, remote};
use crate::table::table;
use crate::widgets::{block, link, nothing, panel, problem, span};
use leptos::prelude::AnyView;
use picket_dashboard_api::findings::{NamespaceFindings, Security};
use picket_dashboard_api::routes;
use picket_dashboard_presentation::address::Page;

pub fn tab(name: String) -> AnyView {
    let path = routes::SECURITY.of(&name);
    let url = move || list_query().to_url(&path);
    let filters = block("filters", vec![namespace_filter()]);
    let content = remote(url, Refresh::Findings, move |found| results(&name, &found));
    block("stack", vec![filters, content])
}

fn results(agent: &str, found: &Security) -> AnyView {
    let heading = if found.path_count as usize > found.paths.len() {
        format!(
            "The worst {} of {} attack paths",
            found.paths.len(),
            found.path_count
        )
    } else {
        "Attack paths, worst first".to_owned()
    };
    let no_path = "No path is known from outside the cluster to something that an intruder wants.";
    let paths = finding_table(
        &found.paths,
        None,
        if_measured(no_path, &found.not_measured),
    );
    let worst = found
        .paths
        .first()
        .filter(|_| found.path_count as usize > found.paths.len());
    let rest = worst.map_or_else(nothing, |path| {
        let all = Page::Findings
            .with("check", &path.check)
            .with("namespace", &list_query().namespace);
        link("", &all.href(), "All attack paths")
    });
    let time = time_scale(&found.curves, &[]);
    let counted = found
        .curves
        .iter()
        .filter(|curve| curve.points.iter().any(|point| point.value > 0.0));
    let charts: Vec<AnyView> = counted.map(|curve| chart(curve, time, &[], "")).collect();
    let over_time = if charts.is_empty() {
        nothing()
    } else {
        panel("Over time", vec![block("charts", charts)])
    };
    let headers = [
        "Namespace",
        "Cluster",
        "Critical",
        "High",
        "Medium",
        "Low",
        "System",
    ];
    let rows = found.namespaces.iter().map(|row| namespace_row(agent, row));
    let empty = if_measured("No finding is open.", &found.not_measured);
    let namespaces = table(&headers, rows.collect(), empty);
    let parts = vec![
        problem(&found.notice),
        panel(&heading, vec![paths, rest, unknown_checks(&found.unknown)]),
        over_time,
        panel("Open findings by namespace", vec![namespaces]),
    ];
    block("stack", parts)
}

fn namespace_row(agent: &str, row: &NamespaceFindings) -> Vec<AnyView> {
    let findings = Page::Findings
        .with("agent", agent)
        .with("cluster", &row.cluster)
        .with("namespace", &row.namespace);
    let name = match row.namespace.as_str() {
        "" => "(cluster-wide)",
        name => name,
    };
    let mut cells = vec![link("", &findings.href(), name), span("", &row.cluster)];
    let counts = [row.critical, row.high, row.medium, row.low, row.system];
    cells.extend(counts.map(|n| span(if n == 0 { "quiet" } else { "" }, &n.to_string())));
    cells
}
