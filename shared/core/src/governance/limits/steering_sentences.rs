//! The sentences about mutes, requests and second offers. Any release may change them.

messages! {
    steering_not_in_force() {
        current: "people can acknowledge, note, mute and request once all coordinator nodes are \
            upgraded",
    }
    too_many_characters(what, count, max) {
        current: "{what} has {count} characters; the limit is {max}",
    }
    invalid_mute_duration(days) { current: "a mute must last between 1 second and {days} days" }
    mute_outside_role(who) {
        current: "the mute names a cluster, namespace or agent for which {who} is no operator: \
            `picket role whoami` shows the scope",
    }
    not_own_mute(who, id) {
        current: "there is no mute {id} that {who} may end: it has expired, or someone with a wider \
            role set it",
    }
    too_many_mutes(each, all) {
        current: "one user can have {each} mutes, and all users {all}: end one, or mute several \
            workloads with a pattern",
    }
    page_settings_not_in_force() {
        current: "teams can tune their pages once all coordinator nodes are upgraded",
    }
    invalid_page_rule() {
        current: "a page setting must name a symptom, wait 1 second to 1 day, and hold back no outage",
    }
    not_own_page_setting(who, id) {
        current: "there is no page setting {id} that {who} may take back: \
            `picket incident page-settings` lists them",
    }
    too_many_page_settings(each, all) {
        current: "one namespace can have {each} page settings, and all namespaces {all}: take one back",
    }
    requests_not_allowed() {
        current: "the policy allows no actions on request: an admin can set `allow_requests: true`",
    }
    only_people_request() { current: "an agent cannot propose in a person's name" }
    not_the_agents_entry(id) { current: "{id} is no proposal of the agent, so it may not change it" }
    not_on_request(kind) {
        current: "{kind} cannot be requested: ask for a restart, a rollback, a number of replicas \
            or a restore",
    }
    not_a_revision(number) {
        current: "{number} is no revision: `kubectl rollout history` lists the revisions",
    }
    request_to_zero() { current: "a request never scales to zero: ask for at least 1 replica" }
    replicas_as_requested(service, count) { current: "{service} is already scaled to {count}" }
    replicas_changed(service, now, from) {
        current: "{service} is now scaled to {now}, not {from}: check it, and ask again",
    }
    request_meets_open_action(id, service) {
        current: "the action {id} on {service} is still open: wait for its result, or deny it",
    }
    request_in_read_only_cluster(cluster) {
        current: "Picket may not write to {cluster}: set the Helm value `writes.enabled=true` there",
    }
    request_in_capped_cluster(cluster) {
        current: "the cluster {cluster} is capped at Observe: an admin can raise its cap",
    }
    request_in_observe(cluster) {
        current: "the SRE agent is in Observe in {cluster}, and requests follow its phase: an admin \
            can run `picket phase grant`",
    }
    request_capped(service) {
        current: "a cap keeps this action on {service} in Observe: `picket policy show` lists the caps",
    }
    cancelled_by_stop_before() { current: "STOP has cancelled this action before" }
    denial_lifted() { current: "a person has denied this action before" }
    was_stopped() { current: "STOP was set" }
    was_read_only() { current: "Picket had no permission to write to the cluster" }
    cluster_was_capped() { current: "the cluster was capped at Observe" }
    was_in_observe() { current: "the agent was in Observe" }
    was_capped() { current: "a cap kept the action in Observe" }
}
