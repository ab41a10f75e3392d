//! Messages about promotions and demotions. Unmet requirements are worded as items of a list.

messages! {
    accuracy_unproven(low, required) {
        current: "accuracy above {required:.2} (`accuracy_threshold`; its lower bound is now \
            {low:.3})",
        legacy: "accuracy is only sure to be above {low:.3}, {required:.2} is asked for",
    }
    low_coverage(percent, required) {
        current: "a diagnosis for {required:.0} % of incidents (now {percent:.0} %)",
        legacy: "a diagnosis in {percent:.0} % of incidents, {required:.0} % is asked for",
    }
    too_many_violations(count, max) {
        current: "at most {max} invariant violations (`violation_limit`; now {count})",
        legacy: "{count} violations, {max} are allowed",
    }
    assist_first() {
        current: "promotion to Assist first",
        legacy: "one step at a time: Assist first",
    }
    promotion_not_earned(agent, to, missing) {
        current: "{agent} has not earned {to}; it still needs: {missing}",
        legacy: "{agent} has not earned {to}: {missing}",
    }
    agent_in_observe(agent) {
        current: "the {agent} agent is limited to Observe for this action, by its phase or by \
            `caps` in the policy",
        legacy: "{agent} only observes here",
    }
    evidence_reset(who, why) {
        current: "{who} reset the evidence for promotion: {why}",
        legacy: "{who}: evidence restarts: {why}",
    }
    accuracy_too_low(high) {
        current: "accuracy is at most {high:.3}, which is below `accuracy_threshold`",
        legacy: "accuracy is at most {high:.3}",
    }
    violation_reported(invariant, who, detail) {
        current: "{who} reported a violation of invariant {invariant}: {detail}",
        legacy: "{invariant} broken, says {who}: {detail}",
    }
    not_evidence(id) {
        current: "manual changes are not evidence for {id}, because it was claimed, is an undo, or \
            comes from a replay",
        legacy: "{id} was claimed, takes another act back, or is of a replay: it proves nothing",
    }
}
