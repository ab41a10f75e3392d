//! Scenarios that end in a failed check if a rule of general changes is missing.

use super::*;
use crate::plan_samples::*;
use picket_core::limits::LimitRule;

/// Returns true if the scenario for this fault fails.
pub(super) fn is_found(fault: Fault) -> bool {
    catch_unwind(|| play(fault)).is_err()
}

fn play(fault: Fault) {
    let (mut w, steps) = (World::new(), three_steps());
    if fault == Fault::StepUnattested {
        w.attest_steps(&steps[..1]);
        let denied = w.expect_denied(change_proposal(steps));
        return assert_eq!(denied, [LimitRule::NotPossible]);
    }
    w.break_pods_elsewhere(15);
    let plan = w.start_plan(&steps);
    w.take_step(&plan, applied_report());
    match fault {
        Fault::StepRepeated => drop(w.take_step(&plan, cannot_tell_report(true))),
        Fault::PlanOutlastsStop | Fault::HalfPlanSilent => w.stop(false),
        Fault::UnwrittenStepUndone => {
            w.take_step(&plan, no_effect_report("a conflict"));
            w.apply_steps(&w.entry(&plan).child.unwrap());
        }
        _ => drop(w.apply_steps(&plan)),
    }
}
