//! The sentences that any release may change: new messages, and new words for the frozen ones of
//! [`super::wording`]. A code and the order of its arguments are stored, so they stay.

use super::Wording;
use super::message::Argument;

messages! {
    looser_than_mesh(value, bound) {
        current: "is {value}, which is looser than the mesh's {bound}. An agent's limits can only \
            be stricter: tighten it, or leave it out",
    }
    policy_value_not_within(min, max) { current: "must be between {min} and {max}" }
    policy_list_too_long(count, max) { current: "has {count} entries; the limit is {max}" }
    policy_setting_repeated() { current: "sets a value that an earlier entry sets already" }
    freeze_lacks_intervals() {
        current: "needs its intervals in UTC, which `picket policy set` and the dashboard compute",
    }
    at_policy_key(key, why) { current: "`{key}` {why}" }
    invalid_setting_spec(number) {
        current: "setting number {number} needs a name of its own (up to 64 lower-case letters, \
            digits and `_`), a description of up to 512 bytes, and a default between `min` and `max`",
    }
    remedy_not_in_policy(agent, kind) { current: "the {agent} agent may not use {kind}" }
    agent_rate_limit(agent, count, cluster, max) {
        current: "the {agent} agent has started {count} actions in {cluster} within an hour; its \
            limit is {max}",
    }
    agent_policy_not_in_force() {
        current: "limits, freezes and settings of single agents, and freezes in a time zone, can be \
            set once all coordinator nodes are upgraded",
    }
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
    set_requests_not_in_force() {
        current: "set_requests can be used once all coordinator nodes are upgraded",
    }
    invalid_request_changes(max) {
        current: "set_requests needs 1 to {max} changes, each of another request and to a new value",
    }
    request_raise_reversed(resource, container) {
        current: "it lowers the {resource} request of container {container}, which was just raised",
    }
    containment_not_in_force() {
        current: "holds, deny_traffic, quarantine_pod and harden can be used once all coordinator \
            nodes are upgraded",
    }
    invalid_hardening(max) { current: "harden needs 1 to {max} different changes" }
    invalid_pod_name() { current: "the pod's name is not a valid name in Kubernetes" }
    only_deployments_replace_pods() {
        current: "only a Deployment replaces a pod that is taken out of it",
    }
    hardening_needs_person() { current: "a hardening can stop a program from working" }
    too_few_security_rules(service) {
        current: "fewer than two different security rules have fired for {service}",
    }
    no_webhook_token(cluster) {
        current: "any application in {cluster} could have sent the alert or security event, because \
            the observer finds no webhook token that differs from the ingest token: create one, \
            and give it to Alertmanager, Grafana and Falco",
    }
    on_hold(service, by, why) { current: "{by} has put {service} on hold ({why})" }
    no_hold(service) { current: "{service} is not on hold: `picket hold ls` lists the holds" }
    invalid_hold_duration(days) { current: "a hold must last between 1 second and {days} days" }
    too_many_holds(max) {
        current: "{max} workloads are on hold, which is the limit: end one with `picket hold lift`",
    }
    revert_not_in_force() {
        current: "revert_change can be used once all coordinator nodes are upgraded",
    }
    kind_not_revertible() {
        current: "Picket reverts only Services, Ingresses, autoscalers and ConfigMaps, and restarts \
            pods only for a ConfigMap",
    }
    invalid_object_name() { current: "the object's name is not a valid name in Kubernetes" }
    invalid_revert_size(max) { current: "a revert needs at least one field, and at most {max} bytes" }
    field_not_revertible(root) {
        current: "Picket reverts only fields under `{root}`, and no address of a Service",
    }
    value_not_revertible() { current: "a value is redacted or is not JSON, so it cannot be written" }
    revert_in_other_namespace(service) { current: "the object is not in the namespace of {service}" }
    revert_not_offered(service) {
        current: "the observer does not offer this revert for {service}: the object has changed \
            again, the failure has ended, or the values are not those that it recorded",
    }
    revert_needs_person() {
        current: "it takes back someone else's change (policy key `revert_without_approval`)",
    }
    revert_widens_exposure(kind, name) { current: "{kind} {name} may expose more afterwards" }
    reverted_before(kind, name) { current: "Picket has just reverted a change of {kind} {name}" }
    invalid_change_size(steps, bytes) {
        current: "a restore writes 1 to {steps} objects, and has at most {bytes} bytes",
    }
    steps_out_of_order() {
        current: "a restore has one step for each object: ConfigMaps, Services and then workloads, \
            each sorted by kind and name",
    }
    malformed_step(name) { current: "the step for {name} is malformed, or its edits overlap" }
    kind_out_of_bounds() {
        current: "Picket restores only Deployments, StatefulSets, DaemonSets, Services and \
            ConfigMaps, and creates only the last two",
    }
    never_changes(field) { current: "a restore never sets `{field}` like this, so only a person can" }
    never_adds(list) { current: "a restore never adds to `{list}`, so only a person can" }
    never_adds_secret(field) {
        current: "a restore never adds a reference to a Secret (`{field}`), so only a person can",
    }
    never_opens_volume(field) {
        current: "a restore gives new access only to a ConfigMap, a claim or a pod's own files \
            (`{field}`), so only a person can do this",
    }
    never_reaches_host(field) {
        current: "a restore never opens a node's port or sends requests to another host \
            (`{field}`), so only a person can",
    }
    never_expands(field) {
        current: "a restore never writes a value with `$(`, which can reveal a Secret (`{field}`), \
            so only a person can",
    }
    unknown_blast_radius(service) {
        current: "the blast radius is unknown: callers of {service} would notice this action, and \
            the cluster has no traces or `picket flows` to show them",
    }
    model_needs_person(model) { current: "a language model ({model}) named the cause" }
    model_proposal_not_in_force() {
        current: "a model's proposal is accepted once all coordinator nodes are upgraded",
    }
    agent_needs_person() {
        current: "the agent leaves this decision to a person",
    }
    approval_reasons_not_in_force() {
        current: "an agent can ask for approval once all coordinator nodes are upgraded",
    }
    mitigation_needs_person() {
        current: "it is a mitigation: Picket does not know the cause, so this may not help",
    }
    mitigations_not_in_force() {
        current: "mitigations are accepted once all coordinator nodes are upgraded",
    }
    not_a_mitigation(kind) {
        current: "{kind} is no mitigation here: one can only restart, roll back, revert a change, \
            or allow more replicas than the workload has now",
    }
    cause_named_mitigation() {
        current: "a manifest with `mitigations` cannot have a cause named `mitigation`: rename the cause",
    }
    mitigation_with_cause(cause) {
        current: "a mitigation cannot have the cause {cause}: send `propose` instead",
    }
    preview_not_in_force() {
        current: "a preview is accepted once all coordinator nodes are upgraded",
    }
    quarantine_hits_replicas(service) {
        current: "Amazon's VPC CNI has one set of rules for all pods of {service} on a node. This may cut off the healthy replicas on the pod's node, and a rule that admits them may leave the pod open. `kubectl get pods -o wide` shows them",
    }
    note_not_accepted() {
        current: "a note must be about a known change or a refusal, and needs all coordinator nodes upgraded",
    }
    awaits_preview() { current: "the actuator has not worked out the change yet" }
    awaits_model() { current: "a model judges the repair first" }
    already_judged(by, verdict) {
        current: "{by} has judged this diagnosis {verdict} already, and that judgement counts. If \
            you disagree, add a note to the incident",
    }
    no_preview_expected(entry) { current: "{entry} does not wait for this news from the actuator" }
    merge_instead(url) { current: "this change needs no approval here: merge {url}" }
    merge_not_delivered() {
        current: "its pull request was merged, but the change has not reached the cluster: check Argo CD or Flux",
    }
    awaits_agent() { current: "its agent has not yet confirmed that the change is still needed" }
    awaits_telemetry(age_s) {
        current: "Picket needs current telemetry to confirm that the change is still needed; what \
            it last checked is over {age_s} s old",
    }
    awaits_observer(cluster) {
        current: "Picket needs a current view of {cluster}, but the observer's reports are late",
    }
    changed_while_waiting(service) { current: "{service} was changed while the action waited" }
    keep_or_undo(id) { current: "{id} was applied: resolve it as settled, or run `picket undo`" }
    already_merged(id) { current: "the pull request of {id} is merged: revert it in git instead" }
    phase_has_changed(agent, shown, phase) {
        current: "the phase of {agent} has changed from {shown} to {phase} since you saw it",
    }
    phase_change_not_in_force() {
        current: "this works once all coordinator nodes are upgraded; until then, use `picket phase`",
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
        ("more_episodes", [count]) => format!("{count} more judged diagnoses"),
        ("reading_too_old", [age_s, max_s]) => format!(
            "Picket last read the cluster {age_s:.0} s ago, and acts only on what it has read in the last {max_s} s"
        ),
        ("evidence_too_old", [age_s, max_s]) => format!(
            "the newest telemetry is {age_s} s old, and Picket acts only on that of the last {max_s} s"
        ),
        ("facts_too_old", [cluster]) => {
            format!("Picket has not read {cluster} recently enough (policy: `limits.facts_ttl_ms`)")
        }
        ("write_in_flight", [id]) => format!(
            "the change of {id} may still reach the cluster: wait until Picket has made sure that it cannot"
        ),
        ("wrong_state_for_undo", [id, state]) => {
            format!("{id} is {state}: only an action that has been applied can be undone")
        }
        _ => return None,
    })
}
