//! Lowered requests count in the agent's track record after a week.

use super::*;
use picket_core::requests::REQUESTS_TOO_LOW;

const DAY_MS: i64 = 86_400_000;

fn cpu_proposal(from: u64, to: u64) -> Proposal {
    requests_proposal(service("shop", 1), &[(from, to)])
}

/// Lowers a request, lets `meanwhile` happen, and returns the judged and the correct episodes.
fn record_after_a_week(meanwhile: fn(&mut World, &EntryId)) -> (u32, u32) {
    let record = |w: &World| {
        let known = w.state.phases.state_of(AgentKind::FinOps);
        (known.episodes, known.correct)
    };
    // Sampled diagnoses that nobody judges would count too.
    let mut w = World::with(|settings| settings.judge_one_in = u32::MAX);
    let id = w.propose_and_apply(cpu_proposal(800, 400));
    assert_eq!(w.grade(&id, recovered_outcome()), Reply::Done);
    meanwhile(&mut w, &id);
    w.reload_second_replica_from_snapshot();
    w.advance_ms(6 * DAY_MS);
    assert_eq!(record(&w), (0, 0));
    w.advance_ms(2 * DAY_MS);
    record(&w)
}

#[test]
fn a_saving_that_held_is_right_and_one_that_was_raised_again_is_wrong() {
    assert_eq!(record_after_a_week(|_, _| {}), (1, 1));
    let by_agent = record_after_a_week(|w, _| {
        w.propose(Proposal {
            cause: REQUESTS_TOO_LOW,
            ..cpu_proposal(400, 800)
        });
    });
    let by_user = record_after_a_week(|w, id| {
        w.expect_done(&observer(), manual_change_command(id, w.observer, false));
    });
    assert_eq!([by_agent, by_user], [(1, 0); 2]);
}

#[test]
fn a_workload_without_ready_pods_proves_nothing() {
    let stopped = record_after_a_week(|w, _| {
        w.edit_facts(&service("shop", 1), |known| known.ready = 0);
    });
    assert_eq!(stopped, (0, 0));
}
