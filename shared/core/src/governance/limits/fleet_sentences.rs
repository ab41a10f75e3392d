//! Messages about clusters that join, and about one action in several clusters. Like those of
//! [`super::sentences`], any release may reword them.

messages! {
    fleet_not_in_force() {
        current: "scheduled backups, and adding, capping and removing clusters, work once all \
            coordinator nodes are upgraded",
    }
    invalid_cluster_name(name) {
        current: "`{name}` cannot be the name of a cluster: use up to 63 lower-case letters, digits \
            and `-`, with no `-` at either end",
    }
    not_a_digest(what) { current: "{what} must be a SHA-256 digest in hexadecimal" }
    invalid_token_life() { current: "a join token must last between 1 second and 7 days" }
    invalid_cluster_limit(min, max) {
        current: "the limit on clusters must be between {min} and {max}",
    }
    cluster_limit_reached(max) {
        current: "the limit of {max} clusters is reached, unused tokens included: remove one, or \
            raise the limit with `picket cluster limit`",
    }
    too_many_cluster_names(max) {
        current: "{max} names of clusters have been used: use the name of a removed cluster again",
    }
    cluster_exists(cluster) {
        current: "a cluster named {cluster} exists already: choose another name, or run `picket \
            cluster remove {cluster}` first",
    }
    cluster_still_open(cluster) {
        current: "{cluster} was removed, but one of its actions is still open: end it with `picket \
            resolve`, or choose another name",
    }
    unknown_join_token(cluster) {
        current: "this token does not let a cluster join as {cluster}: get one with `picket cluster \
            add {cluster}`",
    }
    join_token_expired(cluster) {
        current: "the token has expired: get a new one with `picket cluster add {cluster}`",
    }
    join_token_used(cluster) {
        current: "the token was used already. If {cluster} has lost its keys, or you did not use \
            it, run `picket cluster remove {cluster}` and add the cluster again",
    }
    cluster_joined_twice(cluster) {
        current: "this Kubernetes cluster has joined under another name: remove that name before it \
            joins as {cluster}",
    }
    cluster_revoked(cluster) {
        current: "{cluster} was removed or has not joined: an admin can let it join with `picket \
            cluster add {cluster}`",
    }
    beyond_certificate(who) {
        current: "{who} may not send this command, because it could affect other clusters",
    }
    cluster_share_full(cluster, max) {
        current: "{cluster} has {max} open actions, which is the limit for one cluster: approve, \
            deny or resolve some",
    }
    evidence_predates_link(cluster) {
        current: "the evidence was read before {cluster} reported again, so it must be read anew",
    }
    awaits_first_cluster(entry, cluster) {
        current: "the same action runs in {cluster} first ({entry}), and has no grade yet",
    }
    first_cluster_late(entry, cluster) {
        current: "the same action ran in {cluster} first ({entry}) and got no grade in time, so a \
            person decides",
    }
    first_cluster_not_helped(entry, cluster) {
        current: "the same action ran in {cluster} ({entry}) and is not known to have helped, so a \
            person decides",
    }
}
