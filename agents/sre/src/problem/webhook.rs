//! Admission webhooks that reject every matching request, because nothing answers them.

use super::ProblemReason;
use super::relations::{Fault, Relations};
use super::service::IndirectSymptom;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;

pub fn find_unanswered_webhooks(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let kinds = [
        Kind::ValidatingWebhookConfiguration,
        Kind::MutatingWebhookConfiguration,
    ];
    let all = kinds
        .into_iter()
        .flat_map(|kind| relations.objects.of_kind(kind));
    all.filter_map(|configuration| {
        let mut webhooks = array_at(&configuration.fields, "/webhooks").iter();
        webhooks.find_map(|webhook| symptom(relations, configuration, webhook))
    })
    .collect()
}

fn symptom(
    relations: &Relations<'_>,
    configuration: &Object,
    webhook: &Value,
) -> Option<IndirectSymptom> {
    let inventory = relations.inventory;
    let name = str_at(webhook, "/name")?;
    let namespace = str_at(webhook, "/clientConfig/service/namespace")?;
    let service_name = str_at(webhook, "/clientConfig/service/name")?;
    let key = (namespace.to_owned(), service_name.to_owned());
    let is_known = inventory.history.covers(Kind::Service, namespace)
        && inventory.has_read(Kind::EndpointSlice);
    let slices = inventory.slices.range((key.0.clone(), String::new())..);
    let mut slices = slices.take_while(|(at, _)| at.0 == namespace);
    if webhook["failurePolicy"] == "Ignore"
        || array_at(webhook, "/rules").is_empty()
        || !is_known
        || slices.any(|(_, slice)| slice.service == service_name && slice.ready > 0)
    {
        return None;
    }
    let service = ProblemSubject::new(Kind::Service.as_str(), &key);
    let (state, behind): (_, Vec<_>) = match relations.object(&service) {
        None => ("does not exist", Vec::new()),
        Some(one) if one.fields["spec"]["type"] == "ExternalName" => return None,
        Some(one) => (
            "has no ready pod",
            relations
                .selected_by(namespace, &one.fields)
                .cloned()
                .collect(),
        ),
    };
    let what = format!(
        "{} {} rejects requests: webhook {name} has failurePolicy Fail, and its \
         clientConfig.service {namespace}/{service_name} {state}",
        configuration.kind.as_str(),
        configuration.name
    );
    let advice = "Restore the webhook's Service and pods, or remove the webhook";
    let fault = Fault::new(
        configuration.subject(),
        ProblemReason::WebhookUnavailable,
        what,
        advice,
    );
    let evidence = fault.summary.clone();
    let rejected = relations.workloads.iter().filter(|(_, group)| {
        let failure = group
            .controller
            .map(|controller| &controller.replica_failure);
        failure.is_some_and(|failure| failure.message.contains(&format!("webhook \"{name}\"")))
    });
    // Pods that start are no problem yet. If they fail, their workload has one.
    let is_abandoned = behind.is_empty() && relations.settled_at(&service).is_some();
    let alone = relations.risk(fault).filter(|_| is_abandoned);
    Some(IndirectSymptom {
        of: rejected
            .map(|(workload, _)| workload.clone())
            .chain(behind)
            .collect(),
        evidence,
        alone: alone.and_then(|symptom| symptom.alone),
    })
}
