//! The sentences that any release may change: new messages, and new words for the frozen ones of
//! [`super::wording`]. A code and the order of its arguments are stored, so they stay.

use super::Wording;
use super::message::Argument;

messages! {
    unknown_agent(agent, known) {
        current: "no agent `{agent}` is registered, only {known}: correct the name, or run `picket \
            agent register`",
    }
    too_many_agents(count, max) {
        current: "{count} agents are registered; the limit is {max}",
    }
    invalid_manifest(agent, why) {
        current: "{agent} cannot be registered: {why}",
    }
    manifest_too_large(count, what, max) {
        current: "the manifest has {count} {what}; the limit is {max}",
    }
    invalid_item(key, max) {
        current: "each name in `{key}` must have 1 to {max} ASCII characters and no space",
    }
    foreign_cause(cause, agent) {
        current: "the cause {cause} belongs to the {agent} agent: choose another name",
    }
    repeated_remedy(cause) { current: "the cause {cause} lists a remedy twice" }
    registry_not_in_force() {
        current: "agents can be registered once all coordinator nodes are upgraded",
    }
}

pub(super) fn reworded(wording: Wording, code: &str, args: &[Argument<'_>]) -> Option<String> {
    Some(match (code, args) {
        _ if wording != Wording::Current => return None,
        ("not_in_catalogue", [kind, cause, agent]) => {
            format!("the manifest of the {agent} agent does not allow {kind} for {cause}")
        }
        _ => return None,
    })
}
