use super::*;
use crate::ids::AgentKind;
use crate::membership::{MemberRole, MemberView};

const START_TIME: Timestamp = Timestamp(1_700_000_000_000);

fn sre_agent_component() -> Part {
    Part::Agent {
        kind: AgentKind::Sre,
    }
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

fn topic_value(report: &PartReport, revision: u64) -> TopicValue {
    TopicValue {
        topic: report.part.topic(),
        value: serde_json::to_vec(report).unwrap(),
        revision,
    }
}

/// Returns a tracker that received a report from the agent at the start.
fn tracker_with_agent_report() -> HealthTracker {
    let mut tracker = HealthTracker::new([sre_agent_component()].into(), START_TIME);
    tracker.record_bus_poll(Some(&[]), START_TIME);
    tracker.record_bus_poll(
        Some(&[topic_value(&success_report(sre_agent_component(), 0), 1)]),
        START_TIME,
    );
    tracker
}

fn state_of_component(tracker: &HealthTracker, part: &Part, now: Timestamp) -> Option<PartState> {
    tracker
        .states(now)
        .into_iter()
        .find(|state| state.part == *part)
}

fn health_of(tracker: &HealthTracker, part: &Part, now: Timestamp) -> Option<PartHealth> {
    state_of_component(tracker, part, now).map(|state| state.standing)
}

#[test]
fn component_without_reports_is_silent_since_last_success() {
    let mut tracker = tracker_with_agent_report();
    tracker.record_bus_poll(Some(&[]), at_second(29));
    assert_eq!(
        health_of(&tracker, &sre_agent_component(), at_second(29)),
        Some(PartHealth::Working)
    );
    tracker.record_bus_poll(Some(&[]), at_second(120));
    let silent = state_of_component(&tracker, &sre_agent_component(), at_second(120)).unwrap();
    assert_eq!(
        (silent.standing, silent.since()),
        (PartHealth::Silent, Some(START_TIME))
    );
    assert_eq!(silent.describe_health(at_second(120)), "silent for 2 min");
    tracker.record_bus_poll(
        Some(&[topic_value(&success_report(sre_agent_component(), 121), 2)]),
        at_second(121),
    );
    assert_eq!(
        health_of(&tracker, &sre_agent_component(), at_second(121)),
        Some(PartHealth::Working)
    );
}

#[test]
fn component_with_only_failures_is_failing() {
    let mut tracker = tracker_with_agent_report();
    let mut report = success_report(sre_agent_component(), 0);
    for s in [3, 20, 40] {
        report.record_step_result(Err(&token_refused_error()), at_second(s));
        tracker.record_bus_poll(Some(&[topic_value(&report, 2)]), at_second(s));
        assert_eq!(
            health_of(&tracker, &sre_agent_component(), at_second(s)),
            Some(if s < 30 {
                PartHealth::Working
            } else {
                PartHealth::Failing
            })
        );
    }
    let failing = state_of_component(&tracker, &sre_agent_component(), at_second(40)).unwrap();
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
    let part = Part::Observer {
        cluster: "east".into(),
    };
    let mut tracker = HealthTracker::new([part.clone()].into(), START_TIME);
    let stranger = Part::Observer {
        cluster: "sold".into(),
    };
    tracker.record_bus_poll(
        Some(&[topic_value(&success_report(stranger.clone(), 0), 1)]),
        START_TIME,
    );
    assert_eq!(
        health_of(&tracker, &part, at_second(29)),
        None,
        "a component must not be reported as missing while it may still be starting"
    );
    assert_eq!(
        health_of(&tracker, &part, at_second(30)),
        Some(PartHealth::Unheard)
    );
    assert_eq!(
        health_of(&tracker, &stranger, at_second(60)),
        Some(PartHealth::Silent)
    );
    assert_eq!(health_of(&tracker, &stranger, at_second(3600)), None);
}

#[test]
fn single_query_uses_report_timestamps() {
    let mut tracker =
        HealthTracker::new([sre_agent_component(), Part::Gateway].into(), Timestamp(0));
    tracker.record_bus_poll(
        Some(&[topic_value(&success_report(sre_agent_component(), 0), 1)]),
        at_second(90),
    );
    assert_eq!(
        health_of(&tracker, &sre_agent_component(), at_second(90)),
        Some(PartHealth::Silent)
    );
    assert_eq!(
        health_of(&tracker, &Part::Gateway, at_second(90)),
        Some(PartHealth::Unheard)
    );
    let mut deaf = HealthTracker::new([sre_agent_component()].into(), Timestamp(0));
    deaf.record_bus_poll(None, at_second(90));
    assert_eq!(
        (
            health_of(&deaf, &Part::Bus, at_second(90)),
            health_of(&deaf, &sre_agent_component(), at_second(90))
        ),
        (Some(PartHealth::Silent), Some(PartHealth::Unknown))
    );
}

#[test]
fn bus_outage_does_not_count_as_silence() {
    let mut tracker = tracker_with_agent_report();
    tracker.record_bus_poll(Some(&[]), at_second(5));
    tracker.record_bus_poll(None, at_second(9));
    assert_eq!(
        (
            health_of(&tracker, &Part::Bus, at_second(9)),
            health_of(&tracker, &sre_agent_component(), at_second(9))
        ),
        (Some(PartHealth::Working), Some(PartHealth::Working))
    );
    tracker.record_bus_poll(None, at_second(100));
    let bus = state_of_component(&tracker, &Part::Bus, at_second(100)).unwrap();
    assert_eq!(
        (bus.standing, bus.since()),
        (PartHealth::Silent, Some(at_second(5)))
    );
    assert_eq!(
        health_of(&tracker, &sre_agent_component(), at_second(100)),
        Some(PartHealth::Unknown)
    );
    tracker.record_bus_poll(Some(&[]), at_second(101));
    assert_eq!(
        (
            health_of(&tracker, &Part::Bus, at_second(101)),
            health_of(&tracker, &sre_agent_component(), at_second(101))
        ),
        (Some(PartHealth::Working), Some(PartHealth::Working))
    );
    tracker.record_bus_poll(Some(&[]), at_second(130));
    assert_eq!(
        health_of(&tracker, &sre_agent_component(), at_second(130)),
        Some(PartHealth::Silent),
        "a component that sends no report after the bus recovers must count as silent"
    );
}

#[test]
fn tolerates_clock_skew() {
    for off_s in [-600, 600] {
        let mut tracker = tracker_with_agent_report();
        tracker.record_bus_poll(
            Some(&[topic_value(
                &success_report(sre_agent_component(), 40 + off_s),
                2,
            )]),
            at_second(40),
        );
        let heard = state_of_component(&tracker, &sre_agent_component(), at_second(40)).unwrap();
        assert_eq!(
            (heard.standing, heard.since()),
            (PartHealth::Working, Some(at_second(40))),
            "{off_s}"
        );
        assert_eq!(
            health_of(&tracker, &sre_agent_component(), at_second(70)),
            Some(PartHealth::Silent),
            "{off_s}"
        );
    }
}

#[test]
fn component_is_healthy_if_one_of_its_processes_works() {
    let mut tracker = tracker_with_agent_report();
    let mut other = PartReport::new(sre_agent_component(), "other:1".into(), at_second(0));
    other.record_step_result(Err(&token_refused_error()), at_second(35));
    tracker.record_bus_poll(
        Some(&[
            topic_value(&success_report(sre_agent_component(), 34), 2),
            topic_value(&other, 3),
        ]),
        at_second(35),
    );
    assert_eq!(
        health_of(&tracker, &sre_agent_component(), at_second(35)),
        Some(PartHealth::Working)
    );
    for (s, is_shown) in [(36, true), (65, false)] {
        let healthy = topic_value(&success_report(sre_agent_component(), s), 4);
        tracker.record_bus_poll(Some(&[healthy]), at_second(s));
        let state = state_of_component(&tracker, &sre_agent_component(), at_second(s));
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
    let two = state_of_component(&tracker, &node(2), at_second(40)).unwrap();
    assert_eq!(
        (two.standing, two.since()),
        (PartHealth::Silent, Some(at_second(1).plus_ms(-20)))
    );
    assert_eq!(
        (
            health_of(&tracker, &node(1), at_second(40)),
            health_of(&tracker, &node(3), at_second(40))
        ),
        (Some(PartHealth::Working), None)
    );
    // A new leader has not heard from the node yet, so the earlier information stays valid.
    tracker.record_members(&view(None), at_second(41));
    assert_eq!(
        health_of(&tracker, &node(2), at_second(41)),
        Some(PartHealth::Silent)
    );
}

#[test]
fn report_is_small_and_round_trips() {
    let mut report = success_report(
        Part::Actuator {
            cluster: "east.example".into(),
        },
        3,
    );
    report.record_step_result(
        Err(&PortError::Timeout {
            what: "x".repeat(5000),
        }),
        at_second(4),
    );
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
    let mut observer = success_report(
        Part::Observer {
            cluster: "east".into(),
        },
        0,
    );
    observer.blind_spots = vec![spot("north", "7 dropped")];
    let mut agent = success_report(sre_agent_component(), 0);
    agent.blind_spots = vec![spot("east", "8 dropped"), spot("west", "9 dropped")];
    let mut tracker = tracker_with_agent_report();
    let values = [topic_value(&observer, 2), topic_value(&agent, 3)];
    tracker.record_bus_poll(Some(&values), START_TIME);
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
        for (later_s, expected) in [(5, PartHealth::Working), (35, PartHealth::Silent)] {
            let now = at_second(jump_s + later_s);
            let state = state_of_component(&tracker, &sre_agent_component(), now);
            assert_eq!(state.unwrap().standing, expected, "{jump_s} {later_s}");
        }
    }
}

#[test]
fn success_before_the_clock_went_back_hides_no_failure() {
    let mut report = success_report(sre_agent_component(), 3_600);
    for second in [0, 40] {
        report.record_step_result(Err(&token_refused_error()), at_second(second));
    }
    let mut tracker = tracker_with_agent_report();
    tracker.record_bus_poll(Some(&[topic_value(&report, 2)]), at_second(40));
    let state = state_of_component(&tracker, &sre_agent_component(), at_second(40));
    assert_eq!(state.unwrap().standing, PartHealth::Failing);
}

#[test]
fn part_with_another_time_is_a_blind_spot() {
    for (sent_s, is_reported) in [(-3_600, true), (-30, false), (30, false), (3_600, true)] {
        let mut tracker = tracker_with_agent_report();
        let report = success_report(sre_agent_component(), sent_s);
        tracker.record_bus_poll(Some(&[topic_value(&report, 2)]), at_second(2));
        let spots = merged_blind_spots(&tracker.states(at_second(2)));
        let has_spot = spots.iter().any(|spot| spot.kind == CLOCKS_DIFFER);
        assert_eq!(has_spot, is_reported, "{sent_s}");
    }
}

#[test]
fn single_check_finds_a_part_whose_clock_is_ahead() {
    let mut tracker = HealthTracker::new([sre_agent_component()].into(), START_TIME);
    let report = success_report(sre_agent_component(), 3_600);
    tracker.record_bus_poll(Some(&[topic_value(&report, 1)]), START_TIME);
    let spots = merged_blind_spots(&tracker.states(START_TIME));
    assert_eq!(spots[0].kind, CLOCKS_DIFFER);
}
