use super::*;
use crate::wire::State;
use picket_core::invariants::Invariant;
use picket_test_kit::assert_has;

fn sample_safety_view(violated: u64, stop: bool) -> Safety {
    Safety {
        violations: vec![InvariantCount {
            id: "I4".into(),
            says: String::new(),
            count: violated,
        }],
        stop: Stop {
            set: stop,
            stopping: stop,
            open_claims: 1,
            ..Stop::default()
        },
        ..Safety::default()
    }
}

fn entry_in_progress(action: &str) -> Entry {
    Entry {
        action: action.into(),
        state: State {
            words: "acting".into(),
            tone: Tone::Acting,
            ..State::default()
        },
        ..Entry::default()
    }
}

/// Returns the headline while nothing is violated or stopped.
fn headline_of(incidents: &[Incident], entries: &[Entry]) -> Headline {
    build_headline(&sample_safety_view(0, false), incidents, entries, None)
}

#[track_caller]
fn assert_starts(line: &Headline, start: &str) {
    assert!(line.text.starts_with(start), "{}", line.text);
}

#[test]
fn headline_without_incidents() {
    let line = headline_of(&[], &[]);
    assert_eq!(line.text, "No open incidents. Nothing needs your approval.");
    assert_eq!(line.tone, Tone::Quiet);
}

#[test]
fn pending_approval_highlights_headline() {
    let waits = Entry {
        state: words::entry_state_view(picket_core::ledger::EntryState::AwaitingApproval, None),
        paging: true,
        ..Entry::default()
    };
    let line = headline_of(&[], &[entry_in_progress("restart east/shop/cart"), waits]);
    assert_eq!(
        line.text,
        "No open incidents, 1 repair in progress: restart east/shop/cart (acting). 1 repair needs your \
         approval."
    );
    assert_eq!(line.tone, Tone::Asks);
}

#[test]
fn lists_unsolved_incidents_by_severity() {
    let calm = Incident {
        open: true,
        ..Incident::default()
    };
    let needing = |(name, severity): (&str, u8)| Incident {
        service: format!("east/pay/{name}"),
        severity,
        needs_person_since_ms: Some(1),
        ..calm.clone()
    };
    for (unsolved, expected) in [
        (
            vec![("payment-api", 1)],
            "2 open incidents. 1 incident needs a person: payment-api.",
        ),
        (
            vec![("d", 4), ("c", 3), ("b", 2), ("a", 1)],
            "5 open incidents. 4 incidents need a person: a, b, c, 1 more.",
        ),
    ] {
        let mut incidents = vec![calm.clone()];
        incidents.extend(unsolved.into_iter().map(needing));
        let line = headline_of(&incidents, &[]);
        assert_eq!((line.text.as_str(), line.tone), (expected, Tone::Asks));
    }
}

#[test]
fn headline_starts_with_emergency_stop_or_violation() {
    let line = build_headline(&sample_safety_view(2, true), &[], &[], None);
    assert_starts(&line, "I4 was violated");
    let stopping = "STOP is set: waiting for 1 action still running.";
    assert_has(&line.text, &[stopping]);
    assert_eq!(line.tone, Tone::Bad);
}

#[test]
fn headline_reports_tripped_circuit_breaker() {
    let breaker = BreakerView {
        since: Timestamp(0),
        why: "5 acts within the hour ended badly".into(),
    };
    let safety = sample_safety_view(0, false);
    let line = build_headline(&safety, &[], &[], Some((&"east".into(), &breaker)));
    assert_starts(&line, "Picket has paused all actions in east: 5 acts");
    assert_eq!(line.tone, Tone::Asks);
}

#[test]
fn harmful_finished_action_needs_review() {
    let mut harmful = entry_in_progress("restart cart");
    (harmful.paging, harmful.state.over) = (true, true);
    let line = headline_of(&[], &[harmful]);
    assert_has(&line.text, &["1 result needs manual review."]);
}

#[test]
fn headline_reports_stopped_once_all_clusters_block_writes() {
    let waiting = "STOP is set: waiting for east, west to confirm that writes are blocked.";
    let stopped = "STOP is set: Picket changes nothing until an operator releases it.";
    let both = vec!["east".into(), "west".into()];
    for (fences_missing, start) in [(both, waiting), (Vec::new(), stopped)] {
        let mut safety = sample_safety_view(0, true);
        safety.stop.open_claims = 0;
        safety.stop.stopping = !fences_missing.is_empty();
        safety.stop.fences_missing = fences_missing;
        assert_starts(&build_headline(&safety, &[], &[], None), start);
    }
}

#[test]
fn snapshot_before_first_response() {
    let settings = ViewSettings {
        gate: GateRule::default(),
        fresh_within_ms: 1,
    };
    let kim = picket_core::ids::Principal::Human("kim".into());
    let access = picket_core::access::Bindings::default().access_of(&kim);
    let view = View::new(
        access,
        picket_core::readers::Sharing::OwnPart,
        Arc::default(),
        Arc::default(),
        Timestamp(5),
    );
    let snapshot = build_snapshot(&view, &settings);
    assert!(snapshot.clock.fault.contains("has not responded"));
    assert!(snapshot.safety.agents.is_empty());
    assert_eq!(
        (snapshot.clock.now_ms, snapshot.safety.violations.len()),
        (5, Invariant::ALL.len())
    );
}

#[test]
fn blind_spot_leads_the_headline_unless_stop_is_set() {
    for (stop, start) in [(false, "Picket has 2 blind spots"), (true, "STOP is set")] {
        let line = build_headline(&sample_safety_view(0, stop), &[], &[], None);
        let line = with_blind_spots(line, 2);
        assert!(line.is_alert && line.text.starts_with(start));
        assert!(line.text.contains("blind spots"));
    }
}
