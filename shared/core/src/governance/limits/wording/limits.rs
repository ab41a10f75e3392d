//! Messages about limits, protected workloads, the user's rules and waiting.

messages! {
    unknown_service(cluster, service) {
        current: "the observer of {cluster} does not know {service}",
    }
    not_managed(service) { current: "{service} is labelled picket.dev/managed=false" }
    holds_state(service) {
        current: "{service} holds state and is not labelled picket.dev/scale-to-zero",
    }
    blast_radius(service, reached) { current: "a failure of {service} would reach {reached}" }
    invalid_confidence(confidence) {
        current: "confidence {confidence} is not a number between 0 and 1",
    }
    evidence_too_old(age_s, max_s) {
        current: "the evidence is {age_s} s old, {max_s} s are allowed",
    }
    reading_too_old(age_s, max_s) {
        current: "the observer's facts are {age_s:.1} s old, {max_s} s are allowed",
    }
    with_setting(reason, setting) { current: "{reason} (policy: `{setting}`)" }
    followed_by(first, second) { current: "{first}{second}" }
    budget_reserved(allowed, held) {
        current: "the disruption budget lets Picket replace {allowed} pods at once, and other \
            actions have reserved {held}",
    }
    scale_reversed(first, before, from, replicas) {
        current: "it was scaled from {first} to {before}, and would go from {from} to {replicas}",
    }
    memory_raise_reversed(before_mib, next_mib) {
        current: "its memory limit was raised to {before_mib} MiB, and would be {next_mib} MiB",
    }
    memory_cut_reversed(before_mib, next_mib) {
        current: "its memory was cut to {before_mib} MiB, and would be {next_mib} MiB",
    }
    rollback_reversed(before, to_revision) {
        current: "it was rolled back to revision {before}, and would go to {to_revision}",
    }
    frozen(why) { current: "changes are frozen: {why}" }
    guard_unknown() {
        current: "the observer cannot tell whether the cluster depends on it (`picket doctor` \
            names a missing right)",
    }
    guard_system_namespace() { current: "it is in a system namespace" }
    guard_priority_class() { current: "its priority class is critical to the cluster" }
    guard_dns() { current: "it serves the cluster's DNS" }
    guard_webhook() { current: "the API server calls it as an admission webhook" }
    guard_api_service() { current: "it serves a part of the cluster's API" }
    guard_component() { current: "it is an ingress controller, or a storage or network component" }
    guard_picket() { current: "it is a part of Picket" }
    guard_stateful_set() { current: "its pods hold state and may need a quorum" }
    guard_daemon_set() { current: "other pods on each node may depend on it" }
    guard_rollout() { current: "Argo Rollouts controls its pods and their traffic" }
    guarded(service, why) { current: "a person must approve a change of {service}: {why}" }
    last_ready_pod(service) { current: "{service} would be left without a ready pod" }
    ready_pods_unknown(service) {
        current: "whether a rollout leaves {service} a ready pod is not known",
    }
    unsupported_kind() {
        current: "Picket changes only Deployments, StatefulSets, DaemonSets and Argo Rollouts",
    }
    daemon_set_not_scalable() { current: "a DaemonSet runs one pod per node and cannot be scaled" }
    rollout_has_own_steps() {
        current: "a new pod template starts a release with the Rollout's own steps; use `kubectl \
            argo rollouts abort` or `undo`, or change its manifest",
    }
    unsupported(service, why) { current: "{service}: {why}" }
    rule_failed(error) { current: "a rule of the user could not be evaluated: {error}" }
    rules_allow(by) { current: "the user's rules allow it ({by})" }
    no_rule_permits() { current: "none of the user's rules permits it" }
    rules_forbid(by) { current: "the user's rules forbid it ({by})" }
    superseded() {
        current: "STOP, a change of phase or policy, or a more urgent action came first",
    }
    not_answered() { current: "nobody answered in time" }
    not_confirmed() { current: "its agent did not confirm in time that it is still needed" }
    waited_too_long(why) { current: "it waited too long ({why}); make the change manually" }
    namespace_held_too_long() { current: "another action held its namespace for too long" }
    not_claimed() { current: "the cluster's actuator did not begin in time (`picket doctor`)" }
    more_episodes(count) { current: "{count} more adjudicated episodes" }
    more_days(days) { current: "{days:.1} more days" }
    stopped(by) { current: "STOP was pressed by {by}" }
    denied_before(by, kind, service, incident) {
        current: "{by} denied {kind} on {service} for {incident}",
    }
    namespace_busy(service) {
        current: "another action or lock in the namespace of {service} must end first",
    }
    awaits_reading(cluster) {
        current: "the observer has not read {cluster} since the last action ended",
    }
    evidence_needs_refresh(age_s) {
        current: "the evidence is more than {age_s} s old, and its agent must refresh it",
    }
    rules_changed() { current: "the rules changed while this was proposed: propose it again" }
    expired(id) { current: "{id} has expired" }
    cancelled(id) { current: "{id} was cancelled" }
    undo_without_effect(child) { current: "{child} ended without effect" }
    denied_by(who, why) { current: "{who}: {why}" }
}
