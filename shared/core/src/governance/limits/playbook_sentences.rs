//! The sentences about playbooks. Any release may change them.

messages! {
    playbooks_not_in_force() { current: "playbooks work once all coordinator nodes are upgraded" }
    playbooks_of_other_agent() { current: "belongs under `agents.sre`: only that agent runs playbooks" }
    invalid_playbook_name(max) {
        current: "must be a name such as `restart-worker`, of up to {max} letters, digits and `-_.`",
    }
    playbook_name_repeated() { current: "is the name of an earlier playbook: choose another" }
    playbook_needs_place() {
        current: "is missing: for mail/worker, write `namespaces: mail` and `workloads: worker`; \
            for all, write '*'",
    }
    invalid_playbook_alert(max) {
        current: "must be the exact name of one alert, without labels or `*`, in up to {max} bytes",
    }
    invalid_error_pattern(max) {
        current: "must be a part of the error, on one line of up to {max} bytes. It is no regular \
            expression: only `*` is special, and matches any text",
    }
    no_playbook_due(service) { current: "no playbook calls for this action on {service} now" }
    unknown_playbook(name) {
        current: "the policy has no playbook {name}: `picket playbook ls` lists the playbooks",
    }
    playbook_changed(name) { current: "someone has edited the playbook {name} in the meantime" }
    playbook_not_for(name, service) { current: "the playbook {name} does not select {service}" }
    trigger_not_attested(name, service) {
        current: "the observer does not see the trigger of the playbook {name} on {service} now",
    }
    not_the_playbooks_action(name, service) {
        current: "the playbook {name} does not call for this action on {service} now",
    }
    playbook_rate(name, max, per) {
        current: "the playbook {name} has reached its limit of {max} in {per}: find out why its \
            trigger keeps coming back",
    }
    playbook_suspended(name, service) {
        current: "the playbook {name} is suspended on {service}: an operator can end that with \
            `picket playbook resume`",
    }
    playbook_not_suspended(name, service) {
        current: "the playbook {name} is not suspended on {service}",
    }
    too_many_playbook_records(max) {
        current: "playbooks have runs or approvals on {max} workloads, which is the limit: remove a \
            playbook that you no longer need",
    }
    no_standing_approval(name, service) {
        current: "the playbook {name} has no standing approval for {service}",
    }
    standing_approval_ended(name) { current: "the standing approval of the playbook {name} has ended" }
    standing_approval_used_up(name) {
        current: "the playbook {name} has already run unattended as often as its rate allows",
    }
    standing_approval_capped(place) {
        current: "a cap on {place} asks for a person, also with a standing approval",
    }
    unproven_alert() {
        current: "the standing approval does not count, because no signed alert of the last hour \
            names this workload: check the alert's labels, and that the gateway and the observer \
            have the same webhook token, which differs from the ingest token",
    }
    unproven_harm() {
        current: "the standing approval does not count, because only telemetry shows the harm, and \
            an agent could forge that: for unattended runs, use an alert as the trigger",
    }
    unproven_revision() {
        current: "the standing approval covers only a rollback to the revision before the latest \
            release, and this one goes further back",
    }
    pattern_needs_person(name) {
        current: "the playbook {name} has an error pattern, and outsiders can put text into a log, \
            so a person must approve each run: use an alert as its trigger instead",
    }
    invalid_approval_duration(days) {
        current: "a standing approval must last between 1 second and {days} days",
    }
}
