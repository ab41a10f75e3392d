//! The coordinator's sentences about general changes. Any release may change them.

messages! {
    changes_of_objects_not_in_force() {
        current: "Picket can restore objects once all coordinator nodes are upgraded",
    }
    origin_may_not_change() {
        current: "only an agent's rules or a person can ask for a restore",
    }
    change_always_needs_person() { current: "a restore always needs approval" }
    step_not_attested(kind, name) {
        current: "the observer does not confirm the earlier values of {kind} {name}: the object may \
            have changed again, so look at the new difference",
    }
    change_beside_picket(namespace) {
        current: "Picket runs in the namespace {namespace}, and restores nothing there",
    }
    change_without_dry_run() {
        current: "the actuator did not try every step of the restore: `picket doctor` checks it",
    }
}
