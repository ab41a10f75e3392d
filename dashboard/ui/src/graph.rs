//! Draws services and their calls from left to right. The colour of a node is its state, and a halo
//! marks the blast radius.

use crate::app::app;
use crate::chart::{svg_path, svg_text};
use leptos::prelude::*;
use picket_dashboard_api::services::{Graph, Node};
use picket_dashboard_api::wire::Tone;
use picket_dashboard_presentation::address::{Address, Page};
use picket_dashboard_presentation::grouping::{self, Service};
use picket_dashboard_presentation::layout::{self, CELL_HEIGHT, CELL_WIDTH, Cell};

/// The size of a node, in pixels.
const NODE_WIDTH: u32 = 136;
const NODE_HEIGHT: u32 = 30;

/// Returns the calls as pairs of indices: caller and callee.
pub fn calls(graph: &Graph) -> Vec<(usize, usize)> {
    let edges = graph.edges.iter();
    edges
        .map(|edge| (edge.caller as usize, edge.callee as usize))
        .collect()
}

/// Ranks the states, the worst highest.
pub const fn urgency(tone: Tone) -> u8 {
    match tone {
        Tone::Quiet => 0,
        Tone::Good => 1,
        Tone::Acting => 2,
        Tone::Asks => 3,
        Tone::Bad => 4,
    }
}

/// Returns the address of the graph in which the node's namespace is open.
fn namespace_address(node: &Node) -> Address {
    Page::Services
        .with("cluster", node.cluster())
        .with("namespace", &node.namespace)
}

/// The id names the cluster, so a selection of all clusters can stay.
pub fn service_href(node: &Node) -> String {
    let mut address = namespace_address(node).with("service", &node.id);
    if app().cluster.get().is_empty() {
        address = address.with("cluster", "");
    }
    address.href()
}

/// Draws a graph. A large one shows only the services of the namespace `open`, and one node for each
/// other namespace.
pub fn picture(graph: &Graph, open: &str) -> AnyView {
    let traffic = |node: &Node| node.requests_per_s.unwrap_or(0.0);
    let services: Vec<Service<'_>> = graph
        .nodes
        .iter()
        .map(|node| {
            let rank = u64::from(urgency(node.tone)) + if node.hops == Some(0) { 8 } else { 0 };
            Service {
                namespace: &node.namespace,
                priority: (rank << 32) | u64::from(traffic(node) as u32),
            }
        })
        .collect();
    let grouped = grouping::group(&services, &calls(graph), open);
    let cells = layout::place(grouped.nodes.len(), &grouped.calls);
    let members: Vec<Vec<&Node>> = grouped
        .nodes
        .iter()
        .map(|node| {
            node.services
                .iter()
                .map(|&index| &graph.nodes[index])
                .collect()
        })
        .collect();
    let mut shapes = edges(&grouped.calls, &cells);
    for (index, node) in grouped.nodes.iter().enumerate() {
        shapes.extend(node_link(&members[index], node.is_group, cells[index]));
    }
    let columns = cells.iter().map(|cell| cell.column + 1).max().unwrap_or(1);
    let rows = cells.iter().map(|cell| cell.row + 1).max().unwrap_or(1);
    let (width, height) = (
        (columns * CELL_WIDTH).to_string(),
        (rows * CELL_HEIGHT).to_string(),
    );
    view! {
        <div class="graph">
            <svg width=width height=height role="group" aria-label="Services and their calls">{shapes}</svg>
        </div>
    }
    .into_any()
}

fn centre(cell: Cell) -> (u32, u32) {
    (
        cell.column * CELL_WIDTH + CELL_WIDTH / 2,
        cell.row * CELL_HEIGHT + CELL_HEIGHT / 2,
    )
}

/// Draws all calls as two paths. A call that closes a cycle runs from right to left, and is dashed.
fn edges(calls: &[(usize, usize)], cells: &[Cell]) -> Vec<AnyView> {
    let (mut forward, mut backward) = (String::new(), String::new());
    for &(from, to) in calls {
        let ((x1, y1), (x2, y2)) = (centre(cells[from]), centre(cells[to]));
        let middle = x1.midpoint(x2);
        if x1 < x2 {
            let (x1, x2) = (x1 + NODE_WIDTH / 2, x2 - NODE_WIDTH / 2);
            forward += &format!("M{x1} {y1}C{middle} {y1} {middle} {y2} {x2} {y2}");
        } else {
            let above = i64::from(y1.min(y2)) - i64::from(CELL_HEIGHT);
            backward += &format!("M{x1} {y1}Q{middle} {above} {x2} {y2}");
        }
    }
    vec![svg_path("call", forward), svg_path("call back", backward)]
}

fn node_link(members: &[&Node], is_group: bool, cell: Cell) -> Option<AnyView> {
    let worst = *members.iter().max_by_key(|node| urgency(node.tone))?;
    let (name, href) = if is_group {
        let name = format!("{} ({})", worst.namespace, members.len());
        (name, namespace_address(worst).href())
    } else {
        (worst.name.clone(), service_href(worst))
    };
    let mut description = if is_group {
        format!("Namespace {name}")
    } else {
        worst.id.clone()
    };
    if !worst.state.is_empty() {
        description = format!("{description}: {} {}", worst.name, worst.state);
    }
    let (class, symbol) = match worst.tone {
        Tone::Quiet => ("node", ""),
        Tone::Acting => ("node acting", "▸"),
        Tone::Asks => ("node asks", "◆"),
        Tone::Bad => ("node bad", "▲"),
        Tone::Good => ("node good", "✓"),
    };
    let (x, y) = centre(cell);
    let rectangle = |class: &'static str, margin: u32| {
        let (width, height) = (NODE_WIDTH + 2 * margin, NODE_HEIGHT + 2 * margin);
        let [x, y, width, height, radius] =
            [x - width / 2, y - height / 2, width, height, 6 + margin].map(|n| n.to_string());
        view! { <rect class=class x=x y=y width=width height=height rx=radius /> }.into_any()
    };
    let mut parts = Vec::new();
    if members.iter().any(|node| node.hops.is_some()) {
        description.push_str(", in the blast radius");
        parts.push(rectangle("halo", 5));
    }
    let label = format!("{symbol} {}", layout::label(&name));
    parts.push(rectangle(if is_group { "group" } else { "" }, 0));
    parts.push(svg_text("", x.to_string(), (y + 4).to_string(), label));
    // In `view!`, the tags `a` and `title` would be taken for those of HTML.
    parts.push(leptos::svg::title().child(description).into_any());
    let anchor = leptos::svg::a().child(parts).class(class);
    Some(anchor.attr("href", crate::router::url_of(&href)).into_any())
}
