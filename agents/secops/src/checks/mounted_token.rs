//! An intruder in a pod can use its service account's token, also from elsewhere.

use super::in_each_workload;
use crate::edits::Edits;
use crate::rights::{is_token_automounted, service_account};
use crate::system::is_system_namespace;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::Kind;

pub const CHECK: Check = Check {
    name: "mounted-token",
    controls: &["C-0034", "C-0190"],
    kinds: picket_agent_runtime::workloads_and![Kind::ServiceAccount],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let mut found = in_each_workload(inputs, |workload| {
        is_token_automounted(inputs.objects, workload).then(|| {
            let mut edits = Edits::of_pod(workload);
            edits.set("/spec/automountServiceAccountToken", false);
            let summary = format!(
                "Its pods get the token of service account {}",
                service_account(workload)
            );
            let fix =
                "Set automountServiceAccountToken to false, unless the pods call the API server";
            edits
                .add_to(Found::new(workload.subject(), FindingSeverity::Low, summary).with_fix(fix))
        })
    });
    for account in inputs.objects.of_kind(Kind::ServiceAccount) {
        if account.fields["automountServiceAccountToken"] != false {
            let mut edits = Edits::of_object(account);
            edits.set("/automountServiceAccountToken", false);
            let summary = "Every pod of this service account gets its token unasked".to_owned();
            let fix = "Set automountServiceAccountToken to true in the pods that call the API server, then to false here";
            let mut one =
                Found::new(account.subject(), FindingSeverity::Low, summary).with_fix(fix);
            one.is_system = is_system_namespace(&account.namespace);
            found.push(edits.add_to(one));
        }
    }
    found
}
