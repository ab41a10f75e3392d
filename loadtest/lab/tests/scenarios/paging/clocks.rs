//! Nights in which the clocks of the agents', the observer's and the notifier's machines jump.

use super::cluster::at;
use super::night::{CLUSTER, END_AT, Night, Storm};
use super::{mesh, violations};
use picket::roles::agent::heartbeat::obstacle;
use picket_adapters::clock::SteadyClock;
use picket_core::ids::AgentKind;
use picket_core::parts::{HealthTracker, Part, PartReport};
use picket_core::ports::TopicValue;
use picket_core::time::{Clock, Timestamp};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 8_760 * HOUR_MS;
/// After a correction, the roles have followed it and the last reports of the skew have expired.
const RECOVERY_S: i64 = 50;

#[derive(Clone, Debug, Default)]
pub struct WrongClocks {
    during: Range<i64>,
    /// For the agents, the observer and the notifier.
    offsets_ms: [i64; 3],
}

impl WrongClocks {
    fn machine_time(&self, machine: usize, second: i64) -> Timestamp {
        let offset_ms = self.offsets_ms.get(machine);
        let offset_ms = offset_ms.filter(|_| self.during.contains(&second));
        at(second).plus_ms(offset_ms.copied().unwrap_or(0))
    }

    /// Returns `None` while either is right. Only roles that start with a wrong time cannot work.
    fn must_beat(&self, second: i64) -> Option<bool> {
        if !self.during.contains(&0) || second >= self.during.end + RECOVERY_S {
            return Some(true);
        }
        (1..self.during.end).contains(&second).then_some(false)
    }
}

/// What a role reads from its clock.
pub struct Reading {
    pub now: Timestamp,
    pub has_jumped: bool,
}

/// The clock of each role, and the heartbeat that rests on the roles' reports.
pub struct Clocks {
    wrong: WrongClocks,
    roles: [(SteadyClock, PartReport); 5],
    notifier_ms: Arc<AtomicI64>,
    tracker: HealthTracker,
    pub violations: Vec<String>,
}

impl Clocks {
    pub fn new(wrong: &WrongClocks) -> Self {
        let cluster = || CLUSTER.into();
        let parts = [
            Part::Agent {
                kind: AgentKind::Sre,
            },
            Part::Observer { cluster: cluster() },
            Part::Chat,
            Part::Gateway,
            Part::Actuator { cluster: cluster() },
        ];
        let role = |machine: usize| {
            let now = wrong.machine_time(machine, 0);
            let report = PartReport::new(parts[machine].clone(), machine.to_string(), now);
            (SteadyClock::new(now, 0), report)
        };
        Self {
            wrong: wrong.clone(),
            roles: std::array::from_fn(role),
            notifier_ms: Arc::default(),
            tracker: HealthTracker::new(parts.into(), Timestamp(0)),
            violations: Vec::new(),
        }
    }

    pub fn of_notifier(&self) -> Clock {
        let shown = self.notifier_ms.clone();
        Arc::new(move || Timestamp(shown.load(Relaxed)))
    }

    /// Returns the readings of the agents and of the observer.
    pub fn advance(&mut self, second: i64) -> [Reading; 2] {
        let (mut jumps_ms, mut reports) = (Vec::new(), Vec::new());
        for (machine, (clock, report)) in self.roles.iter_mut().enumerate() {
            let before_ms = clock.jumped_ms();
            clock.advance(self.wrong.machine_time(machine, second), second * 1000);
            jumps_ms.push(clock.jumped_ms() - before_ms);
            report.record_step_result(Ok(()), clock.now());
            report.is_clock_in_doubt = clock.doubted_ms().is_some();
            report.set_blind_spots(clock.blind_spot("a machine").into_iter().collect());
            reports.push(report.clone());
        }
        for (clock, _) in &mut self.roles {
            for report in &reports {
                clock.hear(report);
            }
        }
        self.notifier_ms.store(reports[2].at.0, Relaxed);
        self.tracker.follow_clock_jump(jumps_ms[0]);
        self.check_heartbeat(&reports, second);
        [0, 1].map(|machine| Reading {
            now: reports[machine].at,
            has_jumped: jumps_ms[machine] != 0,
        })
    }

    fn check_heartbeat(&mut self, reports: &[PartReport], second: i64) {
        let value = |report: &PartReport| TopicValue {
            topic: report.part.topic(),
            value: serde_json::to_vec(report).unwrap(),
            revision: second.unsigned_abs(),
        };
        let values: Vec<_> = reports.iter().map(value).collect();
        let now = reports[0].at;
        self.tracker.record_bus_poll(Some(&values), now);
        let found = obstacle(&self.tracker.states(now), true);
        if self.wrong.must_beat(second) == Some(found.is_some()) {
            let text = format!("the heartbeat's obstacle at {second} s is {found:?}");
            self.violations.push(text);
        }
    }
}

async fn check(during: Range<i64>, offsets_ms: [i64; 3]) {
    let night = Night {
        clocks: WrongClocks { during, offsets_ms },
        ..Night::of(4)
    };
    assert_eq!(night.storm, Storm::None);
    let found = violations(&night, &mesh::play(&night, None).await);
    assert!(found.is_empty(), "{:?}: {found:#?}", night.clocks);
}

#[tokio::test]
async fn pages_and_heartbeat_outlast_a_brief_jump() {
    check(190..200, [HOUR_MS; 3]).await;
}

#[tokio::test]
#[ignore = "needs --thorough"]
async fn pages_and_heartbeat_outlast_a_jump_for_good() {
    check(190..END_AT, [-HOUR_MS, YEAR_MS, -YEAR_MS]).await;
    check(190..END_AT, [YEAR_MS, -HOUR_MS, HOUR_MS]).await;
}

#[tokio::test]
#[ignore = "needs --thorough"]
async fn roles_that_start_with_a_wrong_time_stop_the_heartbeat_until_it_is_corrected() {
    check(0..60, [HOUR_MS, YEAR_MS, -HOUR_MS]).await;
    check(0..60, [-YEAR_MS, -HOUR_MS, YEAR_MS]).await;
}
