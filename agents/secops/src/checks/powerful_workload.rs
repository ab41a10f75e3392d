//! An intruder in a pod with a token has the rights of its service account.

use super::dangerous_binding::severity_of;
use super::in_each_workload;
use crate::edits::Edits;
use crate::rights::{Right, Rights, has_token, is_token_automounted, service_account};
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

/// The number of rights that a finding lists.
const LISTED_MAX: usize = 10;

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
        if is_token_automounted(inputs.objects, workload) {
            edits.also_set("/spec/automountServiceAccountToken", false);
        }
        let summary = format!(
            "As service account {}, its pods may {worst}",
            service_account(workload)
        );
        let mut found = Found::new(
            workload.subject(),
            severity_of(grants.iter().copied()),
            summary,
        )
        .with_fix("Narrow the roles, or take the token away if the pods do not call the API server")
        .with_controls(controls.into_iter().flatten());
        found
            .evidence
            .extend(grants.iter().take(LISTED_MAX).map(|grant| {
                format!(
                    "They may {grant}, through {} and role {}",
                    grant.binding.subject(),
                    grant.role
                )
            }));
        Some(edits.add_to(found))
    })
}
