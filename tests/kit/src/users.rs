//! The default script, which answers the commands of users as the coordinator would.

use crate::{Ledger, Submission, refusal};
use picket_core::coordination::{Answer, Command, Decision, StopView};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState::{
    Approved, AwaitingApproval, Cancelled, Denied, Permitted, Queued,
};
use picket_core::limits::{LimitRule, Violation};
use picket_core::phase::Phase;

pub(crate) fn answer(ledger: &mut Ledger, (who, request_id, command): Submission) -> Answer {
    if let Some((.., first)) = ledger.answered.iter().find(|(id, ..)| *id == request_id) {
        return first.clone();
    }
    let by = format!("human:{who}");
    let answer = match &command {
        Command::Approve { entry, .. } | Command::Deny { entry, .. } => {
            decide(ledger, entry, by, &command)
        }
        Command::Steer { .. } => Answer::Done,
        Command::Stop { .. } => stop(ledger, by),
        Command::Resume { stop_epoch } if *stop_epoch == ledger.status.stop.epoch => {
            ledger.status.stop.set = false;
            Answer::Done
        }
        Command::Resume { .. } => refusal(LimitRule::Stopped, "the release names another STOP"),
        other => refusal(
            LimitRule::NotAllowed,
            format!("not in this script: {other:?}"),
        ),
    };
    ledger.answered.push((request_id, command, answer.clone()));
    answer
}

fn decide(ledger: &mut Ledger, id: &EntryId, by: String, command: &Command) -> Answer {
    let refused = |why: &str| refusal(LimitRule::NotAllowed, why);
    let Some(mut entry) = ledger.entries.get(id).cloned() else {
        return refused(&format!("{id} is not in the ledger"));
    };
    if entry.state != AwaitingApproval {
        return refused(&format!("{id} is {:?}, not AwaitingApproval", entry.state));
    }
    match command {
        Command::Deny { why, .. } => {
            let said = Violation::new(LimitRule::DeniedByHuman, None, format!("{by}: {why}"));
            entry.violations = vec![said];
            ledger.put_moved(entry, Denied);
        }
        Command::Approve { stop_epoch, .. } if *stop_epoch != ledger.status.stop.epoch => {
            return refused("the consent is void");
        }
        Command::Approve { digest, .. } if *digest != entry.digest => {
            return refused("another act than the one that was shown");
        }
        _ if ledger.needs_two_approvers && entry.first_approved_by.is_none() => {
            entry.first_approved_by = Some(by);
            ledger.put(entry, None);
            return Answer::Decided {
                entry: id.clone(),
                decision: Decision::AwaitingApproval,
            };
        }
        _ => {
            entry.approved_by = Some(by);
            ledger.put_moved(entry, Approved);
        }
    }
    Answer::Done
}

fn stop(ledger: &mut Ledger, by: String) -> Answer {
    ledger.status.stop = StopView {
        set: true,
        epoch: ledger.status.stop.epoch + 1,
        by,
        ..StopView::default()
    };
    for view in ledger.status.phases.values_mut() {
        view.state.phase = Phase::Observe;
    }
    for entry in ledger.entries.clone().into_values() {
        if matches!(
            entry.state,
            AwaitingApproval | Queued | Permitted | Approved
        ) {
            ledger.put_moved(entry, Cancelled);
        }
    }
    Answer::Done
}
