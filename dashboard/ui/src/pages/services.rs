//! The dependency graph of a cluster, with a table of the same services.

use super::{mutes, policy};
use crate::app::app;
use crate::entry::action_card;
use crate::filters::{page_end, search_box};
use crate::graph::{calls, picture, service_href, urgency};
use crate::remote::{Refresh, absence, remote};
use crate::request;
use crate::router::filtered;
use crate::table::{by_number, by_text, number_cell, sortable, table, text_cell};
use crate::widgets::{
    block, facts, link, live, nothing, panel, paragraph, problem, prose, span, tag, tag_link, title,
};
use leptos::prelude::*;
use picket_dashboard_api::list::{ListQuery, Page as ListPage};
use picket_dashboard_api::routes;
use picket_dashboard_api::services::{Edge, Graph, Node};
use picket_dashboard_api::steering::ServiceControls;
use picket_dashboard_presentation::address::Page;
use picket_dashboard_presentation::figures::{count, number};
use picket_dashboard_presentation::grouping::SERVICES_SHOWN_MAX;
use picket_dashboard_presentation::reach::blast_radius;
use std::cmp::Reverse;

pub const CALLS_UNKNOWN: &str = "Nothing shows the calls in this cluster, so the blast radius is unknown. Send traces, or run the probe `picket flows`.";

pub fn page() -> Vec<AnyView> {
    let is_fleet =
        Memo::new(|_| app().cluster.with(String::is_empty) && app().clusters.with(Vec::len) > 1);
    // The cluster whose graph is shown; empty if there is none.
    let cluster = Memo::new(move |_| {
        let (service, selected) = (app().parameter("service"), app().cluster.get());
        match service.split_once('/') {
            Some((cluster, _)) => cluster.to_owned(),
            None if is_fleet.get() || !selected.is_empty() => selected,
            None => app().clusters.get().pop().unwrap_or_default().0,
        }
    });
    let content = live(move || {
        let cluster = cluster.get();
        if cluster.is_empty() {
            let text = if is_fleet.get() {
                "Choose a service, or select a cluster, to see the dependencies."
            } else {
                "No cluster has reported yet. Its services appear here once its observer runs."
            };
            return absence(text);
        }
        // These load by themselves, so they stand between the parts that each answer redraws.
        let current = RwSignal::new(None::<Graph>);
        let render = move |mut graph: Graph| {
            let view = match mark_chosen(&mut graph) {
                Some(index) => service(&graph, index),
                None => match app().parameter("service").as_str() {
                    "" => nothing(),
                    id => problem(&format!(
                        "There is no service {id}, or your role does not cover it."
                    )),
                },
            };
            current.set(Some(graph));
            view
        };
        let parts = vec![
            remote(
                move || routes::SERVICES.of(&cluster),
                Refresh::Periodically,
                render,
            ),
            controls_and_policy(current),
            live(move || {
                current
                    .get()
                    .map_or_else(nothing, |graph| results(graph, is_fleet.get()))
            }),
        ];
        block("stack", parts)
    });
    vec![
        title("", "Services"),
        block("filters", vec![search_box("service, namespace or state")]),
        content,
        live(move || if is_fleet.get() { fleet() } else { nothing() }),
    ]
}

/// Lists the services of all clusters.
fn fleet() -> AnyView {
    let url = || {
        let query = ListQuery {
            q: app().parameter("q"),
            after: app().parameter("after"),
            ..ListQuery::default()
        };
        query.to_url(routes::ALL_SERVICES.path)
    };
    remote(url, Refresh::Periodically, |page: ListPage<Node>| {
        let rows = service_table(page.items.iter().collect(), true);
        panel("All clusters, worst first", vec![rows, page_end(&page)])
    })
}

fn controls_and_policy(graph: RwSignal<Option<Graph>>) -> AnyView {
    let chosen = Memo::new(move |_| {
        let id = app().parameter("service");
        // A host outside the cluster has no namespace, and no policy.
        let is_workload = |node: &Node| node.id == id && !node.namespace.is_empty();
        let is_known = graph.with(|graph| {
            graph
                .as_ref()
                .is_some_and(|graph| graph.nodes.iter().any(is_workload))
        });
        is_known.then_some(id)
    });
    live(move || {
        let Some(id) = chosen.get() else {
            return nothing();
        };
        let url = format!(
            "{}?service={}",
            routes::SERVICE_CONTROLS.path,
            routes::encode(&id)
        );
        let workload = RwSignal::new(id.clone());
        let render = move |found: ServiceControls| controls(&found, workload);
        block(
            "stack",
            vec![
                remote(move || url.clone(), Refresh::Incidents, render),
                policy::service::in_force(&id),
            ],
        )
    })
}

fn controls(found: &ServiceControls, workload: RwSignal<String>) -> AnyView {
    let mut pages = vec![mutes::rows(&found.mutes, "No mute covers this service.")];
    if found.can_mute {
        pages.push(block(
            "answers",
            vec![mutes::add_button(&found.service, "")],
        ));
    }
    let parts = vec![
        request::buttons(&found.requests, "", workload),
        found
            .requested
            .as_ref()
            .map_or_else(nothing, |entry| action_card(entry, None)),
        panel("Mutes", pages),
    ];
    block("columns", parts)
}

/// Marks the blast radius of the service that the address names, and returns its index.
fn mark_chosen(graph: &mut Graph) -> Option<usize> {
    let chosen = app().parameter("service");
    let chosen = graph.nodes.iter().position(|node| node.id == chosen)?;
    let reached = blast_radius(graph.nodes.len(), &calls(graph), chosen);
    for (index, node) in graph.nodes.iter_mut().enumerate() {
        node.hops = reached[index].then_some(u32::from(index != chosen));
    }
    Some(chosen)
}

/// `is_fleet` leaves the table to [`fleet`].
fn results(graph: Graph, is_fleet: bool) -> AnyView {
    if graph.nodes.is_empty() {
        return absence(
            "No service is known in this cluster. Services appear once the observer has listed the workloads, and calls once traces or flows arrive.",
        );
    }
    let (search, open) = (app().parameter("q"), app().parameter("namespace"));
    let is_match = |node: &Node| node.matches(&search);
    let matches: Vec<bool> = graph.nodes.iter().map(is_match).collect();
    let shown = with_neighbours(&graph, &matches);
    let is_grouped = shown.nodes.len() > SERVICES_SHOWN_MAX;
    let listed: Vec<&Node> = graph
        .nodes
        .iter()
        .filter(|node| is_match(node) && (!is_grouped || open.is_empty() || node.namespace == open))
        .collect();

    let hint = match (is_grouped, open.is_empty()) {
        (true, true) => paragraph(
            "quiet",
            "Services are grouped by namespace. Choose one to open it.",
        ),
        (true, false) => {
            let all = filtered("namespace", "").with("service", "").href();
            link("", &all, &format!("Close the namespace {open}"))
        }
        (false, _) => nothing(),
    };
    let legend = "Calls run from left to right; a dashed one closes a cycle. A halo shows the blast radius of the chosen service.";
    let unknown = if graph.calls_unknown {
        CALLS_UNKNOWN
    } else {
        ""
    };
    let drawing = vec![
        prose("note", unknown),
        hint,
        picture(&shown, &open),
        paragraph("small quiet", legend),
    ];
    let table = if is_fleet {
        nothing()
    } else {
        panel(
            &count(listed.len() as u32, "service"),
            vec![service_table(listed, false)],
        )
    };
    block("stack", vec![table, panel("Dependencies", drawing)])
}

/// Returns the part of the graph with the matching services and those next to them.
fn with_neighbours(graph: &Graph, matches: &[bool]) -> Graph {
    let calls = calls(graph);
    let mut is_kept = matches.to_vec();
    for &(from, to) in &calls {
        if let (Some(&a), Some(&b)) = (matches.get(from), matches.get(to)) {
            is_kept[from] |= b;
            is_kept[to] |= a;
        }
    }
    let (mut part, mut new_index) = (Graph::default(), Vec::new());
    for (node, is_kept) in graph.nodes.iter().zip(is_kept) {
        new_index.push(is_kept.then_some(part.nodes.len() as u32));
        if is_kept {
            part.nodes.push(node.clone());
        }
    }
    for (edge, (from, to)) in graph.edges.iter().zip(calls) {
        if let (Some(&Some(caller)), Some(&Some(callee))) = (new_index.get(from), new_index.get(to))
        {
            part.edges.push(Edge {
                caller,
                callee,
                ..edge.clone()
            });
        }
    }
    part
}

fn traffic(node: &Node) -> String {
    match node.requests_per_s {
        Some(rate) => format!("{}/s", number(rate)),
        None => "not measured".to_owned(),
    }
}

fn pods(node: &Node) -> String {
    node.pods
        .map(|(ready, desired)| format!("{ready} of {desired}"))
        .unwrap_or_default()
}

fn state(node: &Node) -> AnyView {
    match &node.incident {
        Some(id) => {
            let text = if node.state.is_empty() {
                "incident"
            } else {
                &node.state
            };
            tag_link(node.tone, &Page::Incident(id.clone()).href(), text)
        }
        None => tag(node.tone, &node.state),
    }
}

fn connections(edge: &Edge) -> String {
    let Some(figures) = &edge.connections else {
        return String::new();
    };
    let mut parts = Vec::from_iter(figures.database.clone());
    parts.push(format!("{} opened", figures.opened));
    parts.extend((figures.failed > 0).then(|| format!("{} failed", figures.failed)));
    parts.extend(
        figures
            .rtt_ms
            .map(|ms| format!("round trip {} ms", number(ms))),
    );
    parts.join(", ")
}

/// Lists edges by the service at their other end, which is the first of a pair.
fn edge_table(title: &'static str, edges: Vec<(&Node, &Edge)>) -> AnyView {
    let rows = edges.into_iter().map(|(other, edge)| {
        vec![
            link("", &service_href(other), &other.name),
            span("", &edge.sources.join(", ")),
            span("", &connections(edge)),
        ]
    });
    table(&[title, "Sources", "Connections"], rows.collect(), "")
}

fn service(graph: &Graph, index: usize) -> AnyView {
    let (mut callers, mut callees) = (Vec::new(), Vec::new());
    for (edge, (from, to)) in graph.edges.iter().zip(calls(graph)) {
        if let (Some(caller), Some(callee)) = (graph.nodes.get(from), graph.nodes.get(to)) {
            callers.extend((to == index).then_some((caller, edge)));
            callees.extend((from == index).then_some((callee, edge)));
        }
    }
    let node = &graph.nodes[index];
    let dependents = graph
        .nodes
        .iter()
        .filter(|node| node.hops == Some(1))
        .count();
    let radius = if graph.calls_unknown {
        "unknown".to_owned()
    } else {
        count(dependents as u32, "other service")
    };
    let history = Page::Incidents
        .with("q", &node.id)
        .with("namespace", &node.namespace);
    let parts = vec![
        block("line", vec![state(node)]),
        facts(vec![
            ("Pods ready", pods(node)),
            ("Requests", traffic(node)),
            ("Blast radius", radius),
        ]),
        edge_table("Called by", callers),
        edge_table("Calls", callees),
        link("", &history.href(), "Its incidents"),
    ];
    panel(&node.id, parts)
}

fn service_table(mut nodes: Vec<&Node>, is_fleet: bool) -> AnyView {
    nodes.sort_by_key(|node| Reverse(urgency(node.tone)));
    let rows = nodes.iter().map(|node| {
        let mut cells = vec![
            by_text(&node.name, link("strong", &service_href(node), &node.name)),
            text_cell("quiet", &node.namespace),
            by_number(Some(urgency(node.tone).into()), state(node)),
            by_number(
                node.pods.map(|(_, desired)| desired.into()),
                span("nowrap", &pods(node)),
            ),
            by_number(node.requests_per_s, span("nowrap", &traffic(node))),
            number_cell(node.failed, &|share| {
                format!("{} %", number((share * 1e4).round() / 100.0))
            }),
            number_cell(node.p95_ms, &|ms| format!("{} ms", number(ms))),
        ];
        if is_fleet {
            cells.insert(1, text_cell("quiet", node.cluster()));
        }
        (node.id.clone(), cells)
    });
    let mut headers = vec![
        "Service",
        "Namespace",
        "State",
        "Pods ready",
        "Requests",
        "Errors",
        "Latency (p95)",
    ];
    if is_fleet {
        headers.insert(1, "Cluster");
    }
    sortable(&headers, rows.collect(), "No service matches the search.")
}
