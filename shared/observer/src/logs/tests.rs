use super::LogSchedule;
use super::wanted::{Interest, Rank, Sufferer, wanted_workloads};
use crate::samples::{at, id};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::NewLogPatterns;
use picket_core::ports::{ContainerRun, LogRequest, PodLogSource, PortResult, RunningPod, Task};
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use picket_core::wiring::Wiring;
use picket_knowledge::logs::join_messages;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// Only the pod `0`, which is not ready, writes anything.
#[derive(Default)]
struct Kubelet {
    started: i64,
    other_pods: usize,
    is_broken: bool,
    lines: Mutex<Vec<(i64, Vec<u8>)>>,
}

impl Kubelet {
    fn started_at(started: i64) -> Arc<Self> {
        let kubelet = Self {
            started,
            ..Self::default()
        };
        kubelet.write([started], "INFO listening");
        Arc::new(kubelet)
    }

    fn write(&self, seconds: impl IntoIterator<Item = i64>, text: impl AsRef<[u8]>) {
        let line = |s| [at(s).to_rfc3339().as_bytes(), b" ", text.as_ref(), b"\n"].concat();
        let mut lines = self.lines.lock().unwrap();
        lines.extend(seconds.into_iter().map(|s| (s, line(s))));
        lines.sort_by_key(|line| line.0);
    }
}

impl PodLogSource for Kubelet {
    fn running_pods(&self, _: &ServiceId) -> Vec<RunningPod> {
        Vec::from_iter((0..=self.other_pods).rev().map(|n| RunningPod {
            name: n.to_string(),
            is_ready: n > 0,
            containers: vec![("app".to_owned(), at(self.started))],
        }))
    }

    fn runs(&self, _: &ServiceId, _: Timestamp) -> Vec<ContainerRun> {
        Vec::new()
    }

    fn read(&self, request: LogRequest) -> Task<PortResult<Vec<u8>>> {
        let (lines, mut bytes) = (self.lines.lock().unwrap(), Vec::new());
        let first = request
            .tail_lines
            .map_or(0, |n| lines.len().saturating_sub(n));
        for (second, line) in &lines[first..] {
            if request.pod == "0" && Some(at(second + 1)) > request.since {
                bytes.extend_from_slice(line);
            }
        }
        bytes.truncate(request.bytes_max);
        if self.is_broken {
            bytes = b"failed to open log file".to_vec();
        }
        Box::pin(std::future::ready(Ok(bytes)))
    }

    fn spawn(&self, task: Task<()>) {
        futures::executor::block_on(task);
    }
}

/// The harm has begun at second 0.
fn read(schedule: &mut LogSchedule, second: i64) -> Option<NewLogPatterns> {
    let (rank, onset) = (Rank::Sufferer, at(0));
    schedule.start_due(
        &[(id("api"), Interest { rank, onset })],
        |_| Vec::new(),
        at(second),
    );
    schedule.take_results().pop().map(|one| one.logs)
}

/// Returns each error with its first and last second.
fn errors(logs: &NewLogPatterns) -> Vec<(&str, i64, i64)> {
    let second = |time: Timestamp| time.since_ms(at(0)) / 1000;
    let errors = logs.patterns.iter().filter(|one| one.is_error);
    Vec::from_iter(errors.map(|one| (&*one.text, second(one.first_at), second(one.last_at))))
}

/// In each sample, the lines with `=> ` are the patterns of the others.
#[test]
fn joins_and_masks_the_messages_of_many_programs() {
    for sample in include_str!("samples.txt").split("=====\n") {
        let (expected, lines): (Vec<_>, Vec<_>) =
            sample.lines().partition(|l| l.starts_with("=> "));
        let stamped = lines
            .iter()
            .map(|line| at(0).to_rfc3339() + " " + line + "\n");
        let mut messages = join_messages(&String::from_iter(stamped));
        messages.retain(|one| !one.text.is_empty());
        let found = (messages.iter())
            .map(|one| format!("=> {:?} {}", one.level, Redacted::pattern(&one.text)));
        assert_eq!(Vec::from_iter(found), expected);
    }
}

#[test]
fn personal_data_in_errors_is_masked_in_patterns_and_in_the_output_of_a_crash() {
    let case =
        include_str!("../../../../tests/fixtures/cases/64-personal-data-in-errors/logs.json");
    let case: serde_json::Value = serde_json::from_str(case).unwrap();
    let time = at(0).to_rfc3339();
    for workload in case["workloads"].as_object().unwrap().values() {
        let lines = workload["lines"].as_array().unwrap().iter();
        let stamp = |line: &str| format!("{time} {}\n", line.replace("TIME", &time));
        let log: String = lines.map(|line| stamp(line.as_str().unwrap())).collect();
        let messages = join_messages(&log);
        let patterns = messages
            .iter()
            .map(|message| String::from(Redacted::pattern(&message.text)));
        let output = picket_knowledge::logs::last_messages(&log);
        for shown in [patterns.collect(), format!("{output:?}")] {
            assert!(
                shown.contains(workload["keeps"].as_str().unwrap()),
                "{shown}"
            );
            for private in case["private"].as_array().unwrap() {
                assert!(!shown.contains(private.as_str().unwrap()), "{shown}");
            }
        }
    }
}

#[test]
fn reports_what_is_new_or_far_more_frequent_and_counts_it_once() {
    let kubelet = Kubelet::started_at(-9000);
    kubelet.write((-3000..10).step_by(2), "ERROR habit");
    kubelet.write((-3000..0).step_by(100).chain(0..10), "ERROR surge");
    kubelet.write([-8000, -70], "WARN alarm");
    let mut schedule = LogSchedule::new(kubelet.clone());
    let first = read(&mut schedule, 10).unwrap();
    assert_eq!(errors(&first), [("surge", 0, 9), ("alarm", -70, -70)]);
    kubelet.write(10..25, "ERROR surge");
    assert_eq!(read(&mut schedule, 24), None);
    let next = read(&mut schedule, 25).unwrap();
    assert_eq!(errors(&next)[0], ("surge", 0, 24));
    assert_eq!((next.patterns[0].count, next.is_partial), (25, false));
}

#[test]
fn habits_of_a_chatty_log_are_not_new_even_after_a_rotation() {
    for kept_from in [-900, -60] {
        let kubelet = Kubelet::started_at(-900);
        for _ in 0..4 {
            kubelet.write(-900..90, format!("INFO {}", "x".repeat(5000)));
        }
        kubelet.write((-900..90).step_by(3), "ERROR habit");
        kubelet.write([-700, -200, 85], "ERROR rare habit");
        kubelet.write(2..90, "ERROR fault");
        kubelet
            .lines
            .lock()
            .unwrap()
            .retain(|line| line.0 >= kept_from);
        let logs = read(&mut LogSchedule::new(kubelet), 90).unwrap();
        assert_eq!(
            (errors(&logs), logs.is_partial),
            (vec![("fault", 2, 89)], true)
        );
    }
}

#[test]
fn warning_of_a_fresh_pod_counts_only_if_it_goes_on() {
    let kubelet = Kubelet::started_at(0);
    kubelet.write([1], "WARN running as root");
    kubelet.write([2, 40], "WARN no free worker");
    let logs = read(&mut LogSchedule::new(kubelet), 45).unwrap();
    assert_eq!(errors(&logs), [("no free worker", 40, 40)]);
}

#[test]
fn reads_past_colours_invalid_bytes_and_a_huge_line() {
    let kubelet = Kubelet::started_at(-900);
    kubelet.write([1], "é".repeat(400_000));
    kubelet.write([3], b"\x1b[31mERROR\x1b[0m bad \xff byte\r");
    let logs = read(&mut LogSchedule::new(kubelet), 5).unwrap();
    assert_eq!(errors(&logs), [("bad \u{fffd} byte", 3, 3)]);
}

#[test]
fn prefers_the_pod_that_does_badly_and_admits_the_rest() {
    let kubelet = Kubelet {
        other_pods: 9,
        started: -900,
        ..Kubelet::default()
    };
    kubelet.write([1], "ERROR fault");
    let logs = read(&mut LogSchedule::new(Arc::new(kubelet)), 5).unwrap();
    assert_eq!(
        (errors(&logs), logs.is_partial),
        (vec![("fault", 1, 1)], true)
    );
}

#[test]
fn unreadable_log_is_a_blind_spot_and_no_result() {
    let mut schedule = LogSchedule::new(Arc::new(Kubelet {
        is_broken: true,
        ..Kubelet::default()
    }));
    assert_eq!(read(&mut schedule, 5), None);
    assert_eq!(schedule.blind_spots()[0].kind, "pod_logs");
}

fn sufferer(service: &ServiceId) -> Sufferer<'_> {
    Sufferer {
        service,
        peer: None,
        onset: at(0),
        leaves_work_undone: false,
    }
}

#[test]
fn storm_is_read_in_turns_and_hides_no_other_namespace() {
    let mut all = Vec::from_iter((0..150).map(|n| id(&n.to_string())));
    all.push(ServiceId::new("east", "zoo", "api"));
    let (sufferers, graph) = (
        Vec::from_iter(all.iter().map(sufferer)),
        ServiceGraph::default(),
    );
    let wanted = wanted_workloads(&sufferers, &graph, all.iter().map(|id| (id, None)), at(0));
    let (mut schedule, mut read) = (LogSchedule::new(Kubelet::started_at(0)), Vec::new());
    for second in 0..60 {
        schedule.start_due(&wanted, |_| Vec::new(), at(second));
        read.extend(schedule.take_results().into_iter().map(|one| one.service));
    }
    assert!(read[..8].contains(&all[150]));
    assert_eq!((read.len(), BTreeSet::from_iter(&read).len()), (128, 100));
    assert_eq!(schedule.blind_spots()[0].kind, "pod_logs_limit");
}

#[test]
fn wants_dependencies_and_the_other_clients_of_a_store() {
    let calls = [
        ("api", "db tax"),
        ("db", ""),
        ("tax", "rates"),
        ("rates", ""),
        ("reports", "db"),
        ("mail", "tax"),
    ];
    let all = calls.map(|(name, callees)| {
        let wiring = Wiring {
            hinted_callees: callees.split_whitespace().map(id).collect(),
            is_stateful: name == "db",
            ..Wiring::default()
        };
        (id(name), wiring)
    });
    let workloads = all.iter().map(|(id, wiring)| (id, Some(wiring)));
    let wanted = wanted_workloads(
        &[sufferer(&id("api"))],
        &ServiceGraph::default(),
        workloads,
        at(0),
    );
    let wanted = Vec::from_iter(wanted.into_iter().map(|(id, _)| id));
    assert_eq!(wanted, ["api", "db", "tax", "reports"].map(id));
}
