//! Messages about proposals, approvals, claims, grades and undos.

use crate::ledger::EntryState;

messages! {
    budget_exceeded(reserved, others, cost, sum, budget, ready) {
        current: "the disruption budget allows {budget} of {ready} ready pods, but this action \
            needs {cost}, with {reserved} reserved and {others} unavailable for other reasons \
            ({sum} in total)",
        legacy: "{reserved} reserved + {others} disrupted by others + {cost} for this act = {sum} \
            pods, the budget is {budget} of {ready} ready pods",
    }
    fleet_too_small() {
        current: "; the cluster is too small for this action, so make the change manually",
        legacy: "; the fleet is too small for this act: a person must do it",
    }
    too_many_services(already, allowed, services) {
        current: "at most {allowed} of {services} services may be disrupted at once, and other \
            actions already disrupt {already}",
        legacy: "{already} services are being disrupted already, {allowed} of {services} may be",
    }
    previous_action_unresolved(kind, service) {
        current: "the previous {kind} on {service} is not resolved yet",
        legacy: "an act of kind {kind} on {service} is not resolved yet",
    }
    in_cooldown(kind, service, left_s) {
        current: "the cooldown for {kind} on {service} ends in {left_s} s",
        legacy: "{kind} on {service} is in its cooldown for {left_s} s more",
    }
    foreign_rollout(service) {
        current: "a rollout of {service} that Picket did not start is in progress",
        legacy: "somebody else's rollout of {service} is in progress",
    }
    pod_disruption_budget(allowed, service, cost) {
        current: "a PodDisruptionBudget allows {allowed} pods of {service} to be disrupted, but \
            the action disrupts {cost}",
        legacy: "a PodDisruptionBudget lets {allowed} pods of {service} go, the act takes {cost}",
    }
    too_many_replicas(service, desired, most, replicas) {
        current: "one action can scale {service} from {desired} to at most {most} replicas, not to \
            {replicas}",
        legacy: "{service} has {desired} replicas; one act leads to {most} at the most, not to \
            {replicas}",
    }
    invalid_replica_bounds(service, min, max) {
        current: "the autoscaler of {service} cannot have minReplicas {min} and maxReplicas {max}: \
            minReplicas must be between 1 and maxReplicas",
        legacy: "an autoscaler of {service} cannot choose between {min} and {max} replicas: 1 is \
            the fewest, and the most is no less",
    }
    has_dependants(service, count) {
        current: "{service} cannot be scaled to zero because {count} services depend on it",
        legacy: "{service} has {count} dependants and may not go to zero",
    }
    low_confidence(confidence, needed, kind) {
        current: "confidence {confidence:.2} is below {needed:.2}, the minimum for {kind}",
        legacy: "confidence {confidence:.2} is below {needed:.2}, asked for {kind}",
    }
    autoscaler_reversed(before, first, max, from_max) {
        current: "maxReplicas of its autoscaler was changed from {first} to {before}, and would go \
            from {from_max} to {max}",
        legacy: "its autoscaler was let up to {before} instead of {first}, and would be up to \
            {max} instead of {from_max}",
    }
    not_in_catalogue(kind, cause, agent) {
        current: "the catalogue does not allow the {agent} agent to propose {kind} for {cause}",
        legacy: "{kind} for {cause} is not in the catalogue of {agent}",
    }
    no_facts(cluster) {
        current: "no observer has reported the state of {cluster} yet",
        legacy: "no observer has said anything of {cluster} yet",
    }
    too_many_open_actions(open, cluster, max) {
        current: "{open} actions are in progress in {cluster}; the limit is {max}",
        legacy: "{open} acts are open in {cluster}, {max} may be",
    }
    breaker_open(cluster, why) {
        current: "the circuit breaker of {cluster} is open: {why} (policy: \
            `limits.breaker_failures`); `picket cluster reset {cluster}` closes it",
        legacy: "the breaker of {cluster} is open: {why}; `picket cluster reset {cluster}` closes \
            it",
    }
    breaker_cause(failures) {
        current: "{failures} actions in one hour had a bad or unknown outcome",
        legacy: "{failures} acts within the hour ended badly",
    }
    rate_limit(count, cluster, max) {
        current: "{count} actions ran in {cluster} in the last hour; the limit is {max}",
        legacy: "{count} acts within the hour in {cluster}, {max} are allowed",
    }
    warming_up(cluster, observed_s, required_s) {
        current: "{cluster} has been observed without interruption for {observed_s} s; actions \
            require {required_s} s",
        legacy: "{cluster} has been watched for {observed_s} s without a gap, {required_s} are \
            asked for",
    }
    oscillation(service, why) {
        current: "{service} was changed in the last hour: {why}",
        legacy: "{service} within the hour: {why}",
    }
    rules_not_evaluated() {
        current: "the proposal was not evaluated against the user's rules (policy: `rules`)",
        legacy: "nobody has held this against the user's rules",
    }
    duplicate_proposal(id, service, state: EntryState) {
        current: "this agent already has an open action on {service}: {id} is {state:?}",
        legacy: "{id} of the same agent on {service} is still open ({state:?})",
    }
    stop_is_set(by) {
        current: "STOP was set by {by}: release it first with `picket resume`",
        legacy: "STOP is set by {by}: release it first",
    }
    approval_digest_mismatch(id) {
        current: "{id} differs from the action that was shown: review it again",
        legacy: "{id} is another act than the one that was shown",
    }
    second_approver_required(by, id) {
        current: "{by} has already approved {id}; a second person must approve it (policy: \
            `two_person_severities`)",
        legacy: "{by} has said yes to {id} already: a second person must",
    }
    refresh_digest_mismatch(id) {
        current: "the action differs from the one approved as {id}: propose it again",
        legacy: "{id} is another act: propose that one anew",
    }
    evidence_predates_proposal(read_at, proposed) {
        current: "the evidence ({read_at}) is older than that of the proposal ({proposed}): read \
            it again",
        legacy: "evidence of {read_at} is older than what was proposed on ({proposed}): read it \
            again",
    }
    approval_invalid() {
        current: "the approval is no longer valid: the phase, the severity, the policy or STOP has \
            changed",
        legacy: "the approval is void",
    }
    permit_predates_stop(issued, current) {
        current: "STOP was set after the permit was issued (stop epoch {issued}, now {current})",
        legacy: "STOP was pressed since: permit of stop epoch {issued}, now {current}",
    }
    permit_predates_restore() {
        current: "the coordinator was restored from a backup after the permit was issued",
        legacy: "the coordinator was restored from a backup since",
    }
    claim_digest_mismatch(digest) {
        current: "the digest of the claim ({digest}) does not match the permitted action",
        legacy: "the claim is of another act: {digest}",
    }
    no_audit_record() {
        current: "the claim has no valid audit hash: write the audit record before the claim",
        legacy: "the claim names no audit record: that must be durable before",
    }
    approval_required(severity, phase) {
        current: "this action requires approval ({severity}, phase {phase})",
        legacy: "{severity} in {phase} needs a person's approval of this digest",
    }
    facts_too_old(cluster) {
        current: "the observer's facts about {cluster} are too old (policy: `limits.facts_ttl_ms`)",
        legacy: "the facts of {cluster} are too old",
    }
    facts_predate_last_action(cluster) {
        current: "the observer has not read {cluster} since the last action ended: retry in a few \
            seconds",
        legacy: "the facts of {cluster} were read before the last act ended: the next reading will \
            do",
    }
    late_report(id, state: EntryState) {
        current: "{id} is {state:?}, so the report is too late to change it",
        legacy: "{id} is {state:?}: a late report is only audited",
    }
    cannot_be_graded(id, state: EntryState) {
        current: "{id} is {state:?} and does not accept this grade",
        legacy: "{id} is {state:?}: the grade is only audited",
    }
    cannot_be_graded_again(id) {
        current: "{id} cannot be graded again: its grade is neither recovered nor no effect",
        legacy: "{id} was not settled by a grade: this one is only audited",
    }
    cannot_be_undone(id, kind) {
        current: "Picket cannot undo {id} ({kind}): check the workload and correct it manually",
        legacy: "{id} ({kind}) cannot be taken back by picket: a person must see to it",
    }
    write_in_flight(id) {
        current: "a write of {id} may still reach the cluster: wait until the actuator confirms \
            its fence",
        legacy: "a write of {id} may still be on its way: its fence is not confirmed yet",
    }
    stop_blocks_undo() {
        current: "STOP is set and blocks undos: release it first with `picket resume`",
        legacy: "STOP is set: undos wait for its release",
    }
    undo_in_progress(child, state: EntryState, fenced) {
        current: "the previous undo {child} is {state:?}{fenced}: it must end first",
        legacy: "{child} is {state:?}{fenced}: it must end first",
    }
    already_undone(undo, id) {
        current: "{id} was already undone by {undo}",
        legacy: "{undo} has taken {id} back already",
    }
    wrong_state_for_undo(id, state: EntryState) {
        current: "{id} is {state:?}: only an action that is Observing, Inconclusive or Settled can \
            be undone",
        legacy: "{id} is {state:?}: only what is observed or could not be graded is undone",
    }
}
