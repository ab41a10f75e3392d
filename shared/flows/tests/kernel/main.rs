//! Tests the probe on the running kernel, in network namespaces of its own. Needs root.

#![cfg(target_os = "linux")]

mod cost;
mod counting;
mod filter;
mod network;
mod sending;

/// Returns a line for each flow of the interval, with the totals that are not zero.
fn collect(probe: &mut picket_flows::Probe) -> Vec<String> {
    let report = probe.collect().unwrap();
    assert_eq!(report.dropped, 0);
    let describe = |(flow, totals): (picket_flows::Flow, picket_flows::Totals)| {
        let server = std::net::SocketAddr::new(flow.server, flow.port);
        let mut line = format!("{} > {server} {:?}", flow.client, flow.side);
        for (name, count) in [
            ("opened", totals.opened),
            ("failed", totals.failed),
            ("open", totals.open),
            ("request", totals.request_bytes),
            ("response", totals.response_bytes),
        ] {
            if count > 0 {
                line += &format!(" {name}={count}");
            }
        }
        line
    };
    report.flows.into_iter().map(describe).collect()
}
