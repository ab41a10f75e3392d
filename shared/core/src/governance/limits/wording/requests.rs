//! Messages about requests that are malformed, out of date or from the wrong sender.

use crate::ledger::{EntryState, LedgerEvent};

messages! {
    forbidden_transition(from: EntryState, event: LedgerEvent) {
        current: "no transition from {from:?} on {event:?}",
    }
    unexpected_state(id, state: EntryState, wanted: EntryState) {
        current: "{id} is {state:?}, not {wanted:?}",
    }
    nothing_to_deny(id, other: EntryState) { current: "{id} is {other:?}: nothing to deny" }
    future_evidence(evidence_echo) {
        current: "the evidence is dated {evidence_echo}, which is in the future",
    }
    scope_held(scope, holder) { current: "{scope} is held by {holder}" }
    request_id_granted() { current: "this request was granted other scopes: use another id" }
    not_permitted(id, state: EntryState) {
        current: "{id} is {state:?}: a permit is claimed at most once, and before it expires",
    }
    no_permit(id) { current: "{id} has no permit" }
    permit_expired(at) { current: "the permit expired at {at}" }
    stale_claim(epoch, current) {
        current: "actuator epoch {epoch} is not the current one ({current}): register again",
    }
    scope_lost(id, scope, token) { current: "{id} does not hold {scope} with token {token}" }
    no_epoch(who) { current: "{who} has no epoch" }
    no_fence(who) { current: "{who} raises no fence" }
    changes_not_in_force() {
        current: "a coordinator node does not know this command yet: post all facts",
    }
    no_observer(cluster) { current: "no observer of {cluster} has registered" }
    stale_facts_epoch(epoch, cluster, current) {
        current: "observer epoch {epoch} of {cluster} is not the current one ({current}): register \
            again",
    }
    old_reading(seq, cluster, newest) {
        current: "reading {seq} of {cluster} is not newer than {newest}: dropped",
    }
    no_breaker(who, cluster) {
        current: "{who}: no observer or actuator of {cluster} has registered",
    }
    member_removed(id) { current: "node {id} was removed; ids are never used twice" }
    member_elsewhere(id, known) {
        current: "node {id} is a member at {known}: to move it, change its address in the other \
            nodes' configurations",
    }
    member_id_used(id) {
        current: "node {id} was a member before; ids are never used twice: choose another",
    }
    replaces_itself(old) { current: "node {old} cannot replace itself" }
    no_journal(who) { current: "{who} keeps no journal" }
    stale_journal(actuator_epoch, cluster) {
        current: "actuator epoch {actuator_epoch} of {cluster} is not the current one",
    }
    unknown_cluster(cluster) { current: "cluster {cluster} is not known" }
    cluster_busy(id, cluster, state: EntryState) {
        current: "{id} of {cluster} is {state:?}: it must end first",
    }
    journals_missing(clusters) {
        current: "the journals of {clusters} were neither uploaded nor waived",
    }
    nothing_to_resolve(id, other: EntryState) {
        current: "{id} is {other:?}: there is nothing to resolve",
    }
    and_not_fenced() { current: " and not fenced" }
    withdraw_not_in_force() { current: "not all nodes of the coordinator know this command yet" }
    nothing_to_withdraw(id, at: EntryState) {
        current: "{id} is {at:?}: there is nothing to withdraw",
    }
    stale_withdrawal(actuator_epoch, current) {
        current: "actuator epoch {actuator_epoch} is not the current one ({current})",
    }
    invalid_policy(why) { current: "{why}" }
    unknown_entry(entry) {
        current: "{entry} is not in the ledger: ended entries are kept for a while only, the audit \
            log has them all",
    }
    its_agent() { current: "the agent that proposed it" }
    its_agent_or_actuator() {
        current: "the agent that proposed it, or the actuator of its cluster",
    }
    observer_or_actuator() { current: "an observer or an actuator" }
    its_observer() { current: "the observer of its cluster" }
    its_actuator() { current: "the actuator of its cluster" }
    any_actuator() { current: "an actuator" }
    any_person() { current: "a person" }
    person_or_agent(agent) { current: "a person or agent:{agent}" }
    any_node() { current: "a coordinator node" }
    too_long(what, bytes, max) { current: "{what} has {bytes} bytes, {max} are allowed" }
    empty(what) { current: "{what} is empty" }
    invalid_probability() { current: "the probability that was stated is not between 0 and 1" }
    policy_too_long() { current: "the policy is too long" }
    contains_slash(what, text) { current: "{what} `{text}` contains a slash" }
    too_many_symptoms(count, max) { current: "{count} symptoms, {max} are allowed" }
    action_too_long() { current: "the action's parameters are too long" }
    not_finite() { current: "confidence or saving is not a number" }
    receipt_too_large(max) { current: "the receipt is larger than {max} bytes" }
    too_many_facts(count, max) { current: "{count} services, {max} are allowed" }
    invalid_burn(service) { current: "the error budget burn of {service} is not a number" }
    too_many_pods(service, count, max) { current: "{service} has {count} pods, {max} are allowed" }
    facts_too_large(cluster) { current: "the facts of {cluster} are too large" }
}
