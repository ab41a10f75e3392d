//! Without TLS, anyone on the way can read and change the requests to an Ingress.

use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::array_at;
use picket_inventory::{Kind, Object};

pub const CHECK: Check = Check {
    name: "ingress-without-tls",
    controls: &["C-0263"],
    kinds: &[Kind::Ingress],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let describe = |ingress: &Object| {
        let summary = "The Ingress has no spec.tls, so its traffic may be unencrypted".to_owned();
        Found::new(ingress.subject(), FindingSeverity::Low, summary)
            .at_path("spec.tls")
            .with_fix("Add spec.tls with a certificate's Secret, unless the controller or a load balancer has the certificate")
    };
    let all = inputs.objects.of_kind(Kind::Ingress);
    all.filter(|ingress| array_at(&ingress.fields, "/spec/tls").is_empty())
        .map(describe)
        .collect()
}
