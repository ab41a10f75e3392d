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
