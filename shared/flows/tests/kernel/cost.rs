//! Measures the probe's CPU time. docs/internals/benchmarks.md has the command.

use crate::network::{Connection, Host, Node};
use nix::time::{ClockId, clock_gettime};
use picket_flows::{REPORT_INTERVAL, WATCH_INTERVAL};
use std::time::{Duration, Instant};

const CONNECTIONS_PER_S: u32 = 1_000;
const REPORTS: u32 = 4;
/// Kubernetes allows a node 110 pods by default. Each costs a sweep in these reports.
const PODS: usize = 110;

fn cpu_time(clock: ClockId) -> Duration {
    clock_gettime(clock).unwrap().into()
}

#[test]
#[ignore = "a measurement of 40 seconds, which needs a process of its own"]
fn takes_under_three_percent_of_a_core() {
    let node = Node::new();
    let mut pods = vec![node.pod(1), node.pod(2)];
    pods.resize_with(PODS, Host::new);
    let folder = tempfile::tempdir().unwrap();
    for (number, pod) in pods.iter().enumerate() {
        std::os::unix::fs::symlink(pod.path(), folder.path().join(number.to_string())).unwrap();
    }
    // Unlike the sysctl, this ends when the file is closed.
    let _statistics = aya::sys::enable_stats(aya::sys::Stats::RunTime).unwrap();
    let mut probe = node.probe(&[folder.path().to_owned()]);
    // One port would leave the client without free ports of its own.
    let listeners = Vec::from_iter((80..90).map(|port| {
        let listener = pods[1].listen(&format!("0.0.0.0:{port}"));
        (format!("10.0.0.2:{port}"), listener)
    }));
    let lasting = pods[1].listen("0.0.0.0:5432");
    let _lasting = pods[0].run(|| Connection::open("10.0.0.2:5432", &lasting));
    let connections = CONNECTIONS_PER_S * REPORTS * REPORT_INTERVAL.as_secs() as u32;
    let (start, cpu_before) = (Instant::now(), cpu_time(ClockId::CLOCK_PROCESS_CPUTIME_ID));
    let pace = |due| std::thread::sleep((start + due).saturating_duration_since(Instant::now()));
    let load = || {
        for number in 0..connections {
            pace(Duration::from_secs(1) * number / CONNECTIONS_PER_S);
            let (address, listener) = &listeners[number as usize % listeners.len()];
            let mut connection = Connection::open(address, listener);
            connection.exchange(100, 1000).close();
        }
        cpu_time(ClockId::CLOCK_THREAD_CPUTIME_ID)
    };
    let mut opened = 0;
    let mut collect = |probe: &mut picket_flows::Probe| {
        let flows = probe.collect().unwrap().flows;
        let (lasting, short): (Vec<_>, Vec<_>) =
            flows.iter().partition(|(flow, _)| flow.port == 5432);
        let open = Vec::from_iter(lasting.iter().map(|(_, totals)| totals.open));
        assert_eq!(open, [1, 1], "each report has it, whoever's turn it is");
        opened += short.iter().map(|(_, totals)| totals.opened).sum::<u64>();
    };
    let cpu_of_load = std::thread::scope(|scope| {
        let load = scope.spawn(|| pods[0].run(load));
        let (mut due, mut next_report) = (Duration::ZERO, REPORT_INTERVAL);
        while !load.is_finished() {
            due += WATCH_INTERVAL;
            pace(due);
            probe.watch().unwrap();
            if due == next_report && due < REPORT_INTERVAL * REPORTS {
                collect(&mut probe);
                next_report += REPORT_INTERVAL;
            }
        }
        load.join().unwrap()
    });
    collect(&mut probe);
    let process = cpu_time(ClockId::CLOCK_PROCESS_CPUTIME_ID) - cpu_before - cpu_of_load;
    let events = probe.program().event_time().unwrap();
    let elapsed = start.elapsed();
    let percent = |time: Duration| 100.0 * time.div_duration_f64(elapsed);
    println!(
        "{connections} connections in {elapsed:.1?}, {PODS} namespaces: events {:.2} %, process \
         {:.2} % of a core",
        percent(events),
        percent(process),
    );
    assert_eq!(opened, 2 * u64::from(connections), "both sides are seen");
    assert!(!events.is_zero() && percent(events + process) < 3.0);
}
