//! Actions on workloads other than Deployments.

use super::guards::scale_to_zero_proposal;
use super::*;

fn add_workload(w: &mut World, kind: &str, pods: u32) -> ServiceId {
    let id = ServiceId::of_workload(CLUSTER, "shop", kind, "s1");
    let mut facts = w.facts.services[&service("shop", 1)].clone();
    (facts.ready, facts.total, facts.desired) = (pods, pods, pods);
    facts.kept_ready = Some(pods - 1);
    w.facts.services.insert(id.clone(), facts);
    w.advance_and_post_facts();
    id
}

#[test]
fn replacing_pods_needs_approval() {
    for kind in ["StatefulSet", "DaemonSet", "Rollout"] {
        let mut w = World::new();
        let workload = add_workload(&mut w, kind, 4);
        let (id, _) = w.propose(restart_proposal(workload));
        assert_eq!(w.entry_state(&id), S::AwaitingApproval, "{kind}");
        w.approve_and_refresh(&id);
        w.claim(&id);
        w.assert_state(&id, S::Claimed);
        assert_eq!(w.entry(&id).cost_pods, 1);
    }
}

#[test]
fn facts_of_deployment_do_not_cover_stateful_set_of_same_name() {
    let set = ServiceId::of_workload(CLUSTER, "shop", "StatefulSet", "s1");
    assert_eq!(
        World::new().expect_denied(memory_limit_proposal(set)),
        [L::UnknownService]
    );
}

#[test]
fn denies_actions_that_do_not_fit_the_kind() {
    let mut w = World::new();
    let [job, daemons, rollout, set] =
        ["Job", "DaemonSet", "Rollout", "StatefulSet"].map(|kind| add_workload(&mut w, kind, 4));
    for proposal in [
        restart_proposal(job),
        scale_to_zero_proposal(daemons),
        memory_limit_proposal(rollout),
    ] {
        assert_eq!(w.expect_denied(proposal), [L::NotAllowed]);
    }
    assert_eq!(
        w.expect_denied(scale_to_zero_proposal(set)),
        [L::ReplicaFloor]
    );
}

#[test]
fn daemon_sets_do_not_enlarge_the_budget_from_the_fifth_level() {
    for (level, state) in [(RuleLevel(4), S::Permitted), (RuleLevel(5), S::Denied)] {
        let mut w = World::at_level(level);
        let other = w.facts_of(&service("pay", 0));
        other.disrupted_by_others = 16;
        add_workload(&mut w, "DaemonSet", 500);
        let (id, _) = w.propose(more_memory(2));
        w.assert_state(&id, state);
    }
}

#[test]
fn fourth_level_accepts_only_deployments() {
    let mut w = World::at_level(RuleLevel(4));
    let proposal = memory_limit_proposal(add_workload(&mut w, "StatefulSet", 4));
    w.expect_refused(&SRE, propose_command(proposal), L::Malformed);
}
