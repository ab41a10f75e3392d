//! Messages about roles, teams, second admins and elections. Like those of [`super::sentences`],
//! any release may reword them.

messages! {
    no_role(who) {
        current: "{who} has no role: an admin can give one with `picket role grant`",
    }
    access_unconfirmed() {
        current: "the backup's roles and joined clusters are suspended until an admin runs `picket \
            restore confirm` with a certificate",
    }
    access_confirmation_not_in_force() {
        current: "a restore can be confirmed once all coordinator nodes are upgraded",
    }
    role_too_low(who, role, target) { current: "{who} needs the role {role} for {target}" }
    outside_role(who) { current: "this concerns a namespace or agent outside the roles of {who}" }
    needs_signed_in_person(who) {
        current: "{who} may not do this in any role: a person must do it in the dashboard or on \
            the command line",
    }
    roles_not_in_force() {
        current: "roles, sign-in, grants of Assist and elections work once all coordinator nodes \
            are upgraded",
    }
    unknown_binding(binding) { current: "there is no binding of {binding}: see `picket role ls`" }
    invalid_scope_name(name) {
        current: "`{name}` is not the name of a cluster or namespace: use exact names, or none \
            for all",
    }
    too_many_bindings(count, max) {
        current: "there are {count} bindings and narrowed certificates; the limit is {max}: bind \
            groups instead of users",
    }
    own_admin_role(who) {
        current: "{who} would no longer be an admin: another admin must make this change",
    }
    first_admin_exists(name) {
        current: "the first admin can no longer be named: an admin must run `picket role grant \
            admin user:{name}`",
    }
    too_many_admin_requests(count) {
        current: "{count} requests wait for a second admin already: confirm or reject some",
    }
    unknown_admin_request(id) {
        current: "no request {id} waits for a second admin: it was answered, or has expired",
    }
    request_digest_mismatch(id) {
        current: "the digest is not that of {id}: read the request again",
    }
    own_admin_request(who, id) { current: "{who} has made {id}: another admin must confirm it" }
    confirmation_needed(who, id) {
        current: "{who} is the second person to agree to {id}, and must confirm it at sign-in: \
            use the dashboard",
    }
    second_approval_in_chat(first, id) {
        current: "{first} has approved {id} in chat, which counts as one approver: give the second \
            approval in the dashboard or with `picket approve`",
    }
    assist_not_granted(cluster) {
        current: "there is no such grant of Assist in {cluster}: see `picket phase show`",
    }
    autonomy_not_in_force() {
        current: "an agent's own requirements for promotion, and restoring what STOP took, work \
            once all coordinator nodes are upgraded",
    }
    sharing_not_in_force() {
        current: "replicas share the clusters once all coordinator nodes are upgraded",
    }
    clusters_are_shared() {
        current: "replicas of a later release share the clusters",
    }
    replica_replaced() {
        current: "another replica of the agent has taken over the cluster",
    }
    nothing_to_restore() {
        current: "there is nothing to restore: the agents lack no phase or grant that the last \
            STOP took",
    }
    not_restorable(why) {
        current: "what STOP took cannot be restored: {why}. Use `picket phase promote` and `picket \
            phase grant`",
    }
    violation_since_stop(invariant) { current: "safety rule {invariant} was violated since STOP" }
    demotion_since_stop(agent) { current: "{agent} was demoted since STOP" }
    wider_manifest_since_stop(agent) { current: "the manifest of {agent} was widened since STOP" }
    grants_ended_since_stop(cluster) { current: "Assist in {cluster} was taken back since STOP" }
    restored_from_backup() { current: "the coordinator was restored from a backup" }
    foreign_election(who) {
        current: "{who} may not take this lease: an agent, the notifier or the recorder can lease \
            its own election, with no other scope",
    }
    selectors_not_in_force() {
        current: "`clusters`, `namespaces`, `workloads`, `places`, and the freezes and caps of \
            teams, work once all coordinator nodes are upgraded",
    }
    save_would_drop_selectors() {
        current: "the policy in force has selectors, which this client may have dropped: upgrade \
            picket, or send `set_policy_with_selectors` from a program of your own",
    }
    value_matches_no_name(value) {
        current: "`{value}` can match no name: write one name for each value, with `*` for any text",
    }
    cap_lowers_nothing() { current: "a cap at autonomous has no effect: use assist or observe" }
    freeze_never_active() { current: "the freeze would never be active: check its start and end" }
    restriction_outside_role(who) {
        current: "the freeze or cap names a cluster, namespace or agent for which {who} is no \
            operator: `picket role whoami` shows the scope",
    }
    too_many_restrictions(max) { current: "your team has {max} freezes and caps: end one first" }
    not_own_restriction(who, id) {
        current: "the team of {who} has no freeze or cap {id}: check the id, or ask an admin to end it",
    }
}
