//! An intruder in a pod with a token has the rights of its service account.

use super::in_each_workload;
use crate::edits::Edits;
use crate::originals::{is_named_as_in_chart, is_of_chart};
use crate::rights::{Right, Rights, has_token, service_account};
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_inventory::Kind;

pub const CHECK: Check = Check {
    name: "powerful-workload",
    controls: &["C-0267", "C-0272"],
    kinds: picket_agent_runtime::workloads_and![
        Kind::ServiceAccount,
        Kind::Role,
        Kind::RoleBinding,
        Kind::ClusterRole,
        Kind::ClusterRoleBinding
    ],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let rights = Rights::new(inputs.objects);
    in_each_workload(inputs, |workload| {
        let grants = rights.of_workload(workload);
        let worst = grants
            .first()
            .filter(|_| has_token(inputs.objects, workload))?;
        let holds_everywhere = |wanted: &[Right]| {
            grants
                .iter()
                .any(|grant| grant.namespace.is_none() && wanted.contains(&grant.right))
        };
        let takes_over = holds_everywhere(&[
            Right::Administer,
            Right::ReadSecrets,
            Right::CreatePods,
            Right::ChangeWorkloads,
        ]);
        let controls = [
            takes_over.then_some("C-0267"),
            holds_everywhere(&[Right::Administer]).then_some("C-0272"),
        ];
        let mut edits = Edits::of_pod(workload);
        edits.blame("/spec/serviceAccountName");
        let summary = format!(
            "As service account {}, its pods may {worst}",
            service_account(workload)
        );
        let mut found = Found::new(workload.subject(), worst.severity(), summary)
            .with_fix("Take the rights that the pods do not use out of their roles")
            .with_controls(controls.into_iter().flatten());
        found.evidence.extend(grants.iter().map(|grant| {
            format!(
                "They may {grant}, through {} and role {}",
                grant.binding.subject(),
                grant.role
            )
        }));
        found.is_system = is_named_as_in_chart(workload, service_account(workload))
            && grants
                .iter()
                .all(|grant| is_of_chart(inputs.objects, grant.binding));
        Some(edits.add_to(found))
    })
}
