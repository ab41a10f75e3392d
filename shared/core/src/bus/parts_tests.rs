use super::*;
use crate::ids::AgentKind;
use crate::membership::{MemberRole, MemberView};
use PartHealth::{Failing, Silent, Unheard, Unknown, Working};

const START_TIME: Timestamp = Timestamp(1_700_000_000_000);

const AGENT: Part = Part::Agent {
    kind: AgentKind::Sre,
};

fn observer_of(cluster: &str) -> Part {
    let cluster = cluster.into();
    Part::Observer { cluster }
}

fn at_second(s: i64) -> Timestamp {
    START_TIME.plus_ms(s * 1000)
}

fn token_refused_error() -> PortError {
    PortError::Unavailable {
        what: "list of pods".into(),
        why: "the API server refuses the token".into(),
    }
}

/// Returns the report of a component whose last step succeeded at second `s`.
fn success_report(part: Part, s: i64) -> PartReport {
    let mut report = PartReport::new(part, "host:1".into(), at_second(0));
    report.record_step_result(Ok(()), at_second(s));
    report
}

/// Lets the tracker read these reports from the bus at second `s`.
fn poll(tracker: &mut HealthTracker, s: i64, reports: &[(&PartReport, u64)]) {
    let values = reports.iter().map(|(report, revision)| TopicValue {
        topic: report.part.topic(),
        value: serde_json::to_vec(report).unwrap(),
        revision: *revision,
    });
    tracker.record_bus_poll(Some(&values.collect::<Vec<_>>()), at_second(s));
}

/// Returns a tracker that received a report from the agent at the start.
fn tracker_with_agent_report() -> HealthTracker {
    let mut tracker = HealthTracker::new([AGENT].into(), START_TIME);
    poll(&mut tracker, 0, &[]);
    poll(&mut tracker, 0, &[(&success_report(AGENT, 0), 1)]);
    tracker
}

fn state_of(tracker: &HealthTracker, part: &Part, s: i64) -> Option<PartState> {
    let mut states = tracker.states(at_second(s)).into_iter();
    states.find(|state| state.part == *part)
}

fn health_of(tracker: &HealthTracker, part: &Part, s: i64) -> Option<PartHealth> {
    state_of(tracker, part, s).map(|state| state.standing)
}

fn health_of_bus_and_agent(tracker: &HealthTracker, s: i64) -> [PartHealth; 2] {
    [Part::Bus, AGENT].map(|part| health_of(tracker, &part, s).unwrap())
}

#[test]
fn component_without_reports_is_silent_since_last_success() {
    let mut tracker = tracker_with_agent_report();
    poll(&mut tracker, 29, &[]);
    assert_eq!(health_of(&tracker, &AGENT, 29), Some(Working));
    poll(&mut tracker, 120, &[]);
    let silent = state_of(&tracker, &AGENT, 120).unwrap();
    assert_eq!(
        (silent.standing, silent.since()),
        (Silent, Some(START_TIME))
    );
    assert_eq!(silent.describe_health(at_second(120)), "silent for 2 min");
    poll(&mut tracker, 121, &[(&success_report(AGENT, 121), 2)]);
    assert_eq!(health_of(&tracker, &AGENT, 121), Some(Working));
}

#[test]
fn component_with_only_failures_is_failing() {
    let mut tracker = tracker_with_agent_report();
    let mut report = success_report(AGENT, 0);
    for (s, health) in [(3, Working), (20, Working), (40, Failing)] {
        report.record_step_result(Err(&token_refused_error()), at_second(s));
        poll(&mut tracker, s, &[(&report, 2)]);
        assert_eq!(health_of(&tracker, &AGENT, s), Some(health), "second {s}");
    }
    let failing = state_of(&tracker, &AGENT, 40).unwrap();
    let (succeeded_at, failure) = (failing.succeeded_at, failing.failure.unwrap());
    assert_eq!(
        (succeeded_at, failure.since, failure.at),
        (Some(START_TIME), at_second(3), at_second(40))
    );
    assert!(failure.why.contains("refuses the token"));
    report.record_step_result(Ok(()), at_second(41));
    report.record_step_result(Err(&token_refused_error()), at_second(50));
    assert_eq!(
        report.failure.unwrap().since,
        at_second(50),
        "a success ends the series of failures"
    );
}

#[test]
fn reports_missing_component_and_drops_unconfigured_one() {
    let (part, stranger) = (observer_of("east"), observer_of("sold"));
    let mut tracker = HealthTracker::new([part.clone()].into(), START_TIME);
    poll(
        &mut tracker,
        0,
        &[(&success_report(stranger.clone(), 0), 1)],
    );
    assert_eq!(
        health_of(&tracker, &part, 29),
        None,
        "a component must not be reported as missing while it may still be starting"
    );
    assert_eq!(health_of(&tracker, &part, 30), Some(Unheard));
    assert_eq!(health_of(&tracker, &stranger, 60), Some(Silent));
    assert_eq!(health_of(&tracker, &stranger, 3600), None);
}

#[test]
fn single_query_uses_report_timestamps() {
    let mut tracker = HealthTracker::new([AGENT, Part::Gateway].into(), Timestamp(0));
    poll(&mut tracker, 90, &[(&success_report(AGENT, 0), 1)]);
    assert_eq!(health_of(&tracker, &AGENT, 90), Some(Silent));
    assert_eq!(health_of(&tracker, &Part::Gateway, 90), Some(Unheard));
    let mut deaf = HealthTracker::new([AGENT].into(), Timestamp(0));
    deaf.record_bus_poll(None, at_second(90));
    assert_eq!(health_of_bus_and_agent(&deaf, 90), [Silent, Unknown]);
}

#[test]
fn bus_outage_does_not_count_as_silence() {
    let mut tracker = tracker_with_agent_report();
    poll(&mut tracker, 5, &[]);
    tracker.record_bus_poll(None, at_second(9));
    assert_eq!(health_of_bus_and_agent(&tracker, 9), [Working; 2]);
    tracker.record_bus_poll(None, at_second(100));
    let bus = state_of(&tracker, &Part::Bus, 100).unwrap();
    assert_eq!((bus.standing, bus.since()), (Silent, Some(at_second(5))));
    assert_eq!(health_of(&tracker, &AGENT, 100), Some(Unknown));
    poll(&mut tracker, 101, &[]);
    assert_eq!(health_of_bus_and_agent(&tracker, 101), [Working; 2]);
    poll(&mut tracker, 130, &[]);
    assert_eq!(
        health_of(&tracker, &AGENT, 130),
        Some(Silent),
        "a component that sends no report after the bus recovers must count as silent"
    );
}

#[test]
fn tolerates_clock_skew() {
    for off_s in [-600, 600] {
        let mut tracker = tracker_with_agent_report();
        let report = success_report(AGENT, 40 + off_s);
        poll(&mut tracker, 40, &[(&report, 2)]);
        let heard = state_of(&tracker, &AGENT, 40).unwrap();
        assert_eq!(
            (heard.standing, heard.since()),
            (Working, Some(at_second(40))),
            "{off_s}"
        );
        assert_eq!(health_of(&tracker, &AGENT, 70), Some(Silent), "{off_s}");
    }
}

#[test]
fn component_is_healthy_if_one_of_its_processes_works() {
    let mut tracker = tracker_with_agent_report();
    let mut other = PartReport::new(AGENT, "other:1".into(), at_second(0));
    other.record_step_result(Err(&token_refused_error()), at_second(35));
    let healthy = success_report(AGENT, 34);
    poll(&mut tracker, 35, &[(&healthy, 2), (&other, 3)]);
    assert_eq!(health_of(&tracker, &AGENT, 35), Some(Working));
    for (s, is_shown) in [(36, true), (65, false)] {
        poll(&mut tracker, s, &[(&success_report(AGENT, s), 4)]);
        let state = state_of(&tracker, &AGENT, s);
        assert_eq!(state.unwrap().failure.is_some(), is_shown, "second {s}");
    }
}

#[test]
fn reports_unresponsive_node_and_drops_removed_one() {
    let node = |id| Part::Coordinator { id };
    let member = |id, answered_ms_ago| MemberView {
        id,
        address: format!("c{id}:7000"),
        role: MemberRole::Voter,
        behind: None,
        answered_ms_ago,
    };
    let mut tracker = HealthTracker::new([node(1), node(2), node(3)].into(), START_TIME);
    let view = |two| MembersView {
        leader: Some(1),
        members: vec![member(1, Some(0)), member(2, two)],
        ..MembersView::default()
    };
    tracker.record_members(&view(Some(20)), at_second(1));
    tracker.record_members(&view(Some(39_020)), at_second(40));
    let two = state_of(&tracker, &node(2), 40).unwrap();
    assert_eq!(
        (two.standing, two.since()),
        (Silent, Some(at_second(1).plus_ms(-20)))
    );
    assert_eq!(health_of(&tracker, &node(1), 40), Some(Working));
    assert_eq!(health_of(&tracker, &node(3), 40), None);
    // A new leader has not heard from the node yet, so the earlier information stays valid.
    tracker.record_members(&view(None), at_second(41));
    assert_eq!(health_of(&tracker, &node(2), 41), Some(Silent));
}

#[test]
fn report_is_small_and_round_trips() {
    let cluster = "east.example".into();
    let mut report = success_report(Part::Actuator { cluster }, 3);
    let what = "x".repeat(5000);
    report.record_step_result(Err(&PortError::Timeout { what }), at_second(4));
    let json = serde_json::to_value(&report).unwrap();
    assert_eq!(
        (&json["role"], &json["cluster"], &json["instance"]),
        (&"actuator".into(), &"east.example".into(), &"host:1".into())
    );
    assert!(json.to_string().len() < 1000);
    assert_eq!(serde_json::from_value::<PartReport>(json).unwrap(), report);
    assert_eq!(report.part.topic(), "part.actuator-east_example");
}

#[test]
fn blind_spots_are_merged_kept_to_their_cluster_and_end_with_their_process() {
    let spot =
        |cluster: &str, what: &str| BlindSpot::new("limit", what, "").in_cluster(&cluster.into());
    let mut observer = success_report(observer_of("east"), 0);
    observer.blind_spots = vec![spot("north", "7 dropped")];
    let mut agent = success_report(AGENT, 0);
    agent.blind_spots = vec![spot("east", "8 dropped"), spot("west", "9 dropped")];
    let mut tracker = tracker_with_agent_report();
    poll(&mut tracker, 0, &[(&observer, 2), (&agent, 3)]);
    assert_eq!(
        merged_blind_spots(&tracker.states(at_second(29))),
        [spot("east", "7 dropped"), spot("west", "9 dropped")]
    );
    assert!(merged_blind_spots(&tracker.states(at_second(30))).is_empty());
}

#[test]
fn silence_is_measured_across_a_jump_of_the_listeners_clock() {
    for jump_s in [-3_600, 3_600] {
        let mut tracker = tracker_with_agent_report();
        tracker.follow_clock_jump(jump_s * 1000);
        for (later_s, expected) in [(5, Working), (35, Silent)] {
            let health = health_of(&tracker, &AGENT, jump_s + later_s);
            assert_eq!(health, Some(expected), "{jump_s} {later_s}");
        }
    }
}

#[test]
fn success_before_the_clock_went_back_hides_no_failure() {
    let mut report = success_report(AGENT, 3_600);
    for second in [0, 40] {
        report.record_step_result(Err(&token_refused_error()), at_second(second));
    }
    let mut tracker = tracker_with_agent_report();
    poll(&mut tracker, 40, &[(&report, 2)]);
    let state = state_of(&tracker, &AGENT, 40);
    assert_eq!(state.unwrap().standing, Failing);
}

#[test]
fn part_with_another_time_is_a_blind_spot() {
    for (sent_s, is_reported) in [(-3_600, true), (-30, false), (30, false), (3_600, true)] {
        let mut tracker = tracker_with_agent_report();
        let report = success_report(AGENT, sent_s);
        poll(&mut tracker, 2, &[(&report, 2)]);
        let spots = merged_blind_spots(&tracker.states(at_second(2)));
        let has_spot = spots.iter().any(|spot| spot.kind == CLOCKS_DIFFER);
        assert_eq!(has_spot, is_reported, "{sent_s}");
    }
}

#[test]
fn single_check_finds_a_part_whose_clock_is_ahead() {
    let mut tracker = HealthTracker::new([AGENT].into(), START_TIME);
    let report = success_report(AGENT, 3_600);
    poll(&mut tracker, 0, &[(&report, 1)]);
    let spots = merged_blind_spots(&tracker.states(START_TIME));
    assert_eq!(spots[0].kind, CLOCKS_DIFFER);
}
