//! The sentences about a workload's data, and about objects that workloads share. Any release may
//! change them.

messages! {
    erases_store(service) {
        current: "it erases the data of {service}, a store without a persistent volume",
    }
    erases_volumes(service, paths) {
        current: "it erases the files of {service} in {paths}, which are deleted with its pods",
    }
    undoes_no_migration(service) {
        current: "the newer image of {service} may have migrated stored data, and a rollback undoes \
            no migration: check that the earlier image can use that data",
    }
    claim_of_chart(claim) {
        current: "a Helm chart declares the claim {claim}, which cannot shrink again: upgrades and \
            rollbacks of the release will fail until its values have the new size",
    }
    also_changes(others) { current: "the same object is used by {others}" }
    also_changes_guarded(other, why) { current: "it also changes {other}: {why}" }
    capped_for_other(phase) { current: "a cap keeps the agent in {phase} there" }
    rules_not_asked_for_other() { current: "your Cedar rules were evaluated only for the target" }
}
