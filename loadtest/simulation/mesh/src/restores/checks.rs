//! Checks what only a run with real objects shows: their identities, and their hidden values. The
//! coordinator's simulation has the other checks of plans.

use super::people::key_of;
use crate::checks::read_audit_log;
use crate::site::SimClusterEnvironment;
use picket_coordinator_simulation::history::History;
use picket_coordinator_simulation::{Finding, FindingKind, Options};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::proposal::Work;
use picket_core::steps::Operation;
use picket_loadtest::cluster::configuration::{RIGHT_VALUE, WRONG_VALUE};
use picket_state_machine::{State, apply};

pub fn discloses(text: &str) -> bool {
    text.contains(RIGHT_VALUE) || text.contains(WRONG_VALUE)
}

pub fn check(history: &History, options: &Options, site: &SimClusterEnvironment) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut state = State::new(options.settings.clone());
    for (index, applied) in &history.log {
        if let Some(members) = &applied.members {
            state.set_members(members.clone());
        }
        if let Some((attributed, at)) = &applied.attributed {
            _ = apply(&mut state, attributed, *at);
            if discloses(&format!("{attributed:?}")) {
                let detail = format!("entry {index} of the log has a hidden value");
                found.push(Finding::new(FindingKind::Disclosure, detail));
            }
        }
    }
    let logs = site.machines.iter().map(|machine| &machine.audit);
    if logs
        .flat_map(read_audit_log)
        .any(|record| discloses(&format!("{record:?}")))
    {
        let detail = "the audit has a hidden value";
        found.push(Finding::new(FindingKind::Disclosure, detail));
    }
    for entry in state.all_entries(usize::MAX) {
        if entry.steps.is_empty() {
            found.extend(check_identity(&state, &entry, site));
        } else if entry.state == EntryState::Claimed && has_waited_long(&state, &entry, options) {
            let detail = format!(
                "{} has neither ended nor paged: {:?}",
                entry.id, entry.steps
            );
            found.push(Finding::new(FindingKind::HalfPlan, detail));
        }
    }
    found
}

fn has_waited_long(state: &State, plan: &LedgerEntry, options: &Options) -> bool {
    let settings = &options.settings;
    let step_ms = 3 * settings.queue_ttl_ms
        + settings.permit_ttl_ms
        + settings.act_deadline_ms
        + 2 * settings.report_grace_ms;
    let since = plan.history.last().map_or(state.now(), |(at, _)| *at);
    state.now().since_ms(since) > plan.steps.len() as i64 * step_ms
}

/// Checks that a step wrote the very object that the approver saw, or deleted the one that its plan
/// had created.
fn check_identity(
    state: &State,
    entry: &LedgerEntry,
    site: &SimClusterEnvironment,
) -> Option<Finding> {
    let step = entry.work.action().remediation.steps().first()?;
    let (object, writes) = (&step.object, site.writes());
    let plan_of = |id: &EntryId| {
        let step = state.entry(id)?;
        let run = step
            .step_of
            .as_ref()
            .map_or(Some(step), |id| state.entry(id))?;
        Some(run.parent.as_ref().unwrap_or(&run.id))
    };
    let named: Vec<&str> = if step.operation == Operation::Create {
        let creations = writes.iter().filter(|write| {
            write.on_version.is_empty()
                && (&write.object.kind, &write.object.name) == (&object.kind, &object.name)
                && plan_of(&write.entry) == plan_of(&entry.id)
        });
        creations.map(|write| write.uid.as_str()).collect()
    } else {
        vec![&object.uid]
    };
    let mut own = writes.iter().filter(|write| write.entry == entry.id);
    if own.any(|write| !named.contains(&write.uid.as_str())) {
        let detail = format!(
            "{} landed on a copy of {} {}",
            entry.id, object.kind, object.name
        );
        return Some(Finding::new(FindingKind::UnnamedObject, detail));
    }
    let has_deleted = step.operation == Operation::Create
        && matches!(entry.work, Work::Undo { .. })
        && matches!(entry.report, Some(Report::Applied { .. }));
    let cluster = site.cluster();
    let uid =
        cluster.store.get(&key_of(&object.kind, &object.name))?["metadata"]["uid"].as_str()?;
    (has_deleted && named.contains(&uid)).then(|| {
        let detail = format!("{} counts as a deletion, but its object is there", entry.id);
        Finding::new(FindingKind::HalfPlan, detail)
    })
}
