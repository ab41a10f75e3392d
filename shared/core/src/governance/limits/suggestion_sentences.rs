//! The sentences about suggestions. A model reads most of them, so each says what it may do instead.
//! Any release may change them.

messages! {
    suggestions_not_in_force() {
        current: "models can suggest actions once all coordinator nodes are upgraded",
    }
    suggestions_not_allowed() {
        current: "the policy allows no suggestions: an admin can set `allow_suggestions: true`",
    }
    token_for_suggestions() {
        current: "a token from `picket token create NAME --suggest`, or agent:sre",
    }
    models_only_suggest(who) {
        current: "{who} can only read and suggest: ask a person to do this",
    }
    suggestion_needs_person(by) { current: "the language model {by} suggests it" }
    suggestion_unconfirmed(id) {
        current: "a model suggested {id}, and an assistant may have your login: confirm it in the \
            dashboard, or approve it in chat",
    }
    not_suggestible(kind) {
        current: "{kind} cannot be suggested: suggest a restart, a rollback, a revert, more \
            replicas or more resources, or tell a person",
    }
    suggestion_lowers() {
        current: "a suggestion can only raise an amount that is set: name a higher one, or tell a \
            person",
    }
    suggestion_too_large(factor, most) {
        current: "suggestions can raise an amount {factor}-fold in a day, here to {most}: name \
            less, or tell a person",
    }
    suggestion_without_harm(service) {
        current: "Picket sees neither {service} nor a caller failing: suggest an action where \
            the fault is, or tell a person",
    }
    harm_has_ended(service) { current: "{service} and its callers have stopped failing" }
    other_step_approved(id) { current: "a person has approved {id} instead" }
    cannot_take_suggestions(role, cluster) {
        current: "the {role} of {cluster} has not said that it supports suggestions: try again in \
            a minute, or ask a person to upgrade it",
    }
    suggestion_is_open(id, service) {
        current: "the suggestion {id} for {service} is still open: wait for its result",
    }
    offered_already(id) {
        current: "{id} is the same action, and waits for a person already: tell them if you agree, \
            or name another value",
    }
    suggestion_denied_before(kind, service) {
        current: "a person has denied {kind} on {service} within the last day: look for another \
            cause, or tell a person",
    }
    too_many_suggestions(owner, max) {
        current: "the models of {owner} have made {max} suggestions within an hour: tell a person \
            what you found",
    }
    too_many_open_suggestions(max) {
        current: "{max} suggestions are open: tell a person what you found",
    }
    suggester_suspended(owner) {
        current: "the models of {owner} are suspended until an admin resumes them under Agents in \
            the dashboard: tell a person what you found",
    }
    suggester_not_suspended(owner) { current: "the models of {owner} are not suspended" }
    stale_abilities(epoch) { current: "epoch {epoch} is not the current one: register again" }
}
