//! An intruder in a pod can use its service account's token, also from elsewhere.

use super::in_each_workload;
use crate::edits::Edits;
use crate::originals::{is_named_as_in_chart, is_of_chart};
use crate::rights::{
    BoundAccounts, bindings, is_token_automounted, principal, principal_of, service_account,
};
use crate::system::is_system_namespace;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::Kind;
use std::collections::{BTreeMap, BTreeSet};

pub const CHECK: Check = Check {
    name: "mounted-token",
    controls: &["C-0034", "C-0190"],
    kinds: picket_agent_runtime::workloads_and![Kind::ServiceAccount],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let (objects, bound) = (inputs.objects, BoundAccounts::new(inputs.objects));
    let of_chart = bindings(objects).filter(|binding| is_of_chart(objects, binding));
    let of_chart: BTreeSet<_> = of_chart
        .map(|one| principal(&one.fields["subjects"][0], one))
        .collect();
    let mut found = in_each_workload(inputs, |workload| {
        is_token_automounted(objects, workload).then(|| {
            let account = service_account(workload);
            let mut edits = Edits::of_pod(workload);
            edits.set("/spec/automountServiceAccountToken", false);
            edits.withhold_if(bound.may_include(&workload.namespace, account));
            let summary = format!("Its pods get the token of service account {account}");
            let fix =
                "Set automountServiceAccountToken to false, unless the pods call the API server";
            let mut one =
                Found::new(workload.subject(), FindingSeverity::Low, summary).with_fix(fix);
            one.is_system = of_chart.contains(&principal_of(workload))
                && is_named_as_in_chart(workload, account);
            edits.add_to(one)
        })
    });
    let users = objects
        .workloads()
        .filter(|one| one.pod_spec().is_object() && is_token_automounted(objects, one));
    let users: BTreeMap<_, _> = users
        .map(|one| ((one.namespace.as_str(), service_account(one)), one))
        .collect();
    for account in objects.of_kind(Kind::ServiceAccount) {
        if account.fields["automountServiceAccountToken"] != false {
            let mut edits = Edits::of_object(account);
            edits.set("/automountServiceAccountToken", false);
            edits.withhold_if(bound.may_include(&account.namespace, &account.name));
            let summary = "Every pod of this service account gets its token unasked".to_owned();
            let fix = "Set automountServiceAccountToken to true in the pods that call the API server, then to false here";
            let mut one =
                Found::new(account.subject(), FindingSeverity::Low, summary).with_fix(fix);
            one.is_system = is_system_namespace(objects, &account.namespace);
            let user = users.get(&(account.namespace.as_str(), account.name.as_str()));
            one.part_of = user.map(|user| user.subject().to_string());
            found.push(edits.add_to(one));
        }
    }
    found
}
