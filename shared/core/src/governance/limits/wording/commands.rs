//! Messages about authorization, leases, outdated senders, Raft membership and restores from
//! backup.

messages! {
    leader_changed() {
        current: "the leader changed before the request was applied: send it again",
        legacy: "another node has led since this was put into the log: send it again",
    }
    not_authorized(who, needed) {
        current: "{who} may not send this command: it must come from {needed}",
        legacy: "{who} may not say this: it takes {needed}",
    }
    violation_reporters() {
        current: "the agent concerned or a client that is not an agent",
        legacy: "somebody who is not an agent, or the agent itself",
    }
    lease_clients() {
        current: "a client that is not an agent; the coordinator acquires the leases for agents",
        legacy: "somebody who is not an agent: the ledger takes its leases by itself",
    }
    entry_of_other_cluster(entry, actual, cluster) {
        current: "{entry} belongs to cluster {actual}, not {cluster}",
        legacy: "{entry} is of cluster {actual}, not {cluster}",
    }
    stale_stop_epoch(shown, current) {
        current: "STOP was set after this request was prepared (stop epoch {shown}, now \
            {current}): check the current state and try again",
        legacy: "it was shown under stop epoch {shown}, now it is {current}: look again",
    }
    invalid_lease_ttl(ttl_ms, min, max) {
        current: "the TTL of a lease must be between {min} and {max} ms, not {ttl_ms} ms",
        legacy: "a lease of {ttl_ms} ms: {min} to {max} are allowed",
    }
    invalid_scopes(max) {
        current: "a lease must have 1 to {max} scopes, sorted and without duplicates",
        legacy: "1 to {max} scopes, sorted, each once",
    }
    scope_has_waiter(first, scope) {
        current: "{first} is already waiting for {scope}",
        legacy: "{first} waits for {scope}",
    }
    request_id_queued(request) {
        current: "request {request} is already queued for different scopes: use a new request id",
        legacy: "request {request} waits for other scopes: use another id",
    }
    lease_not_held(who, scope, token) {
        current: "{who} does not hold {scope} with token {token}: the lease has ended, was \
            preempted, or belongs to another client",
        legacy: "{who} does not hold {scope} with token {token}: it has ended, was preempted, or \
            is another's",
    }
    stale_fence_report(actuator_epoch, cluster) {
        current: "actuator epoch {actuator_epoch} of {cluster} is not the current one, so its \
            fence does not count",
        legacy: "actuator epoch {actuator_epoch} of {cluster} is not the current one: only audited",
    }
    stale_report(actuator_epoch, current) {
        current: "actuator epoch {actuator_epoch} is not the current one ({current}), so its \
            report does not count",
        legacy: "actuator epoch {actuator_epoch} is not the current one ({current}): only audited",
    }
    stale_observation(observer_epoch, current) {
        current: "observer epoch {observer_epoch} is not the current one ({current}), so its \
            report does not count",
        legacy: "observer epoch {observer_epoch} is not the current one ({current}): only audited",
    }
    future_stop_epoch(stop_epoch, current_stop) {
        current: "stop epoch {stop_epoch} is higher than the current one ({current_stop})",
        legacy: "stop epoch {stop_epoch} has not been: now it is {current_stop}",
    }
    unknown_base_reading(since, cluster) {
        current: "the changes are based on reading {since} of {cluster}, which is not the stored \
            one: post all facts",
        legacy: "reading {since} of {cluster} is not the last one that was taken: post all facts",
    }
    future_facts(read_at, now) {
        current: "the timestamp of the facts ({read_at}) is ahead of the coordinator's clock \
            ({now})",
        legacy: "the facts echo {read_at}, the coordinator's clock is at {now}",
    }
    not_a_member(id) {
        current: "node {id} is not a member",
        legacy: "node {id} is no member",
    }
    last_member(id) {
        current: "node {id} is the only member and cannot be removed",
        legacy: "node {id} is the only one",
    }
    policy_version_conflict(version, current) {
        current: "policy version {version} does not follow the current version {current}: start \
            again from `picket policy show`",
        legacy: "version {version} does not follow the present one ({current}): look again",
    }
    invalid_journal_record(id) {
        current: "the journal record of {id} does not match the digest of its claim, or has too \
            many pods",
        legacy: "{id} is not the act that its claim names, or costs too much",
    }
    service_of_other_cluster(service, cluster) {
        current: "{service} does not belong to cluster {cluster}",
        legacy: "{service} is not of cluster {cluster}",
    }
    restore_blocks_leases(by) {
        current: "the coordinator was restored from a backup by {by}: an operator must run `picket \
            resume` first",
        legacy: "restored from a backup by {by}: a person must release it first",
    }
    restore_blocks_actions(by, missing) {
        current: "the coordinator was restored from a backup by {by}: {missing}",
        legacy: "restored from a backup by {by}: {missing}",
    }
    resume_required() {
        current: "an operator must run `picket resume`",
        legacy: "a person must release it",
    }
    fences_missing(clusters) {
        current: "the actuators of {clusters} have not yet fenced off writes from before the \
            restore",
        legacy: "the sinks of {clusters} are not fenced at this epoch",
    }
    cluster_not_fenced(cluster, epoch) {
        current: "the actuator of {cluster} has not yet fenced off writes from before restore \
            epoch {epoch}",
        legacy: "the sinks of {cluster} are not fenced at restore epoch {epoch}",
    }
    restore_waiting_period(until) {
        current: "cooldowns and actions from before the restore may last until {until}",
        legacy: "cooldowns and acts of the lost life may last until {until}",
    }
    no_restore_in_progress() {
        current: "journals are accepted only during a restore: report the claim instead",
        legacy: "no restore waits for journals: report the claim instead",
    }
    action_of_other_cluster(id, cluster) {
        current: "{id} is not an action in cluster {cluster}",
        legacy: "{id} is not an act on {cluster}",
    }
    claim_not_in_journal() {
        current: "the action was claimed before the restore, and no uploaded journal contains its \
            result",
        legacy: "no journal of the lost life names this claim",
    }
    journal_not_needed(cluster) {
        current: "no restore is waiting for the journal of {cluster}",
        legacy: "nobody waits for the journal of {cluster}",
    }
    future_revision(revision, current) {
        current: "revision {revision} is higher than the ledger's current revision ({current})",
        legacy: "revision {revision} has not been: now it is {current}",
    }
}
