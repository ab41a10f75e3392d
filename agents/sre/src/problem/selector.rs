//! Workloads that have lost their Service, and Services that select another application too.

use super::relations::{Backends, Break, Fault, RISK_GRACE_MS, Relations, service_selects};
use super::service::IndirectSymptom;
use super::{Impact, ProblemReason};
use picket_core::change::ChangeType;
use picket_inventory::fields::{array_at, timestamp_at};
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeSet;

/// The labels whose value is the same for all versions of an application.
const APPLICATION_LABELS: [&str; 2] = ["app", "app.kubernetes.io/name"];

fn selects_template(service: &Value, workload: &Value) -> bool {
    let labels = &workload["spec"]["template"]["metadata"]["labels"];
    service_selects(service, |name| labels[name].as_str())
}

/// Returns the workload that a Service without pods selected before a change of either of them.
pub fn find_lost_workload(relations: &Relations<'_>, service: &ProblemSubject) -> Option<Break> {
    let (namespace, now) = (&service.namespace, &relations.object(service)?.fields);
    let has_pods = relations
        .backends
        .contains_key(&(namespace.as_str(), service.name.as_str()));
    if has_pods || relations.selected_by(namespace, now).next().is_some() {
        return None;
    }
    let selected = |earlier: &Value| relations.selected_by(namespace, earlier).next().cloned();
    relations.find_break(service, selected).or_else(|| {
        let changes = relations.inventory.history.changes_in(namespace).iter();
        let changed: BTreeSet<_> = changes.map(|change| &change.object.name).collect();
        let running = relations.running_in(namespace);
        let mut candidates = running.filter(|(workload, _)| changed.contains(&workload.name));
        candidates.find_map(|(workload, _)| {
            relations.find_break(workload, |earlier| {
                selects_template(now, earlier).then(|| workload.clone())
            })
        })
    })
}

/// Returns the running workloads whose last Service was deleted.
pub fn find_deleted_services(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let namespaces: BTreeSet<_> = relations
        .workloads
        .keys()
        .map(|one| &one.namespace)
        .collect();
    let deleted: BTreeSet<_> = (namespaces.into_iter())
        .flat_map(|namespace| relations.inventory.history.changes_in(namespace))
        .filter(|change| {
            change.change_type == ChangeType::Deleted && relations.is_recent(change.at)
        })
        .map(|change| &change.object)
        .filter(|object| object.kind == Kind::Service.as_str())
        .map(|object| (object.namespace.clone(), object.name.clone()))
        .filter(|key| !relations.inventory.services.contains_key(key))
        .collect();
    let symptom = |key: (String, String)| {
        let service = ProblemSubject::new(Kind::Service.as_str(), &key);
        let (namespace, name) = (&key.0, &key.1);
        if relations.deleted_namespaces.contains(namespace) {
            return None;
        }
        // If the workload ran without the Service a short time ago, the deletion only takes the
        // creation back. Should callers have come meanwhile, their telemetry shows it.
        let mut changes = relations.changes_of(&service).into_iter();
        let added_at = (changes.rfind(|change| relations.is_recent(change.at)))
            .filter(|change| change.change_type == ChangeType::Created)
            .map(|change| change.at);
        let ran_without = |own: &Object| {
            let created = timestamp_at(&own.fields, "/metadata/creationTimestamp");
            (added_at.zip(created)).is_some_and(|(at, since)| at.since_ms(since) > RISK_GRACE_MS)
        };
        let is_stranded = |workload: &&ProblemSubject| {
            let mut others = relations.objects.in_namespace(Kind::Service, namespace);
            relations.object(workload).is_some_and(|own| {
                !own.has_ended()
                    && !ran_without(own)
                    && !is_retired(relations, workload, name)
                    && !others.any(|other| selects_template(&other.fields, &own.fields))
            })
        };
        let lost = relations.find_break(&service, |earlier| {
            relations
                .selected_by(namespace, earlier)
                .find(is_stranded)
                .cloned()
        })?;
        let what = format!("Service {name} was deleted, and no other Service selects these pods");
        let mut fault = Fault::new(service, ProblemReason::ServiceDeleted, what, "");
        fault.next_step = format!("Create Service {name} again, or remove the workload too").into();
        relations.outage(fault, lost, Impact::Down)
    };
    deleted.into_iter().filter_map(symptom).collect()
}

/// Returns true if the routes to a workload's Service have moved to one that serves, and no other
/// workload's settings name it.
fn is_retired(relations: &Relations<'_>, workload: &ProblemSubject, service: &str) -> bool {
    let inventory = relations.inventory;
    let has_moved = relations.route_moves.iter().any(|moved| {
        moved.from == service && moved.left.contains(workload) && inventory.is_served_after(moved)
    });
    has_moved && !inventory.is_named_in_settings(&workload.namespace, service)
}

/// Returns the Services that select the pods of two workloads which are not versions of one
/// application, as a canary and its stable release are.
pub fn find_foreign_pods(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    // A headless Service often lets the different parts of a system find each other.
    let shared = relations.services().filter(|(service, behind)| {
        behind.len() > 1 && service.fields["spec"]["clusterIP"] != "None"
    });
    shared
        .filter_map(|(service, behind)| foreign_pods_symptom(relations, service, behind))
        .collect()
}

fn foreign_pods_symptom(
    relations: &Relations<'_>,
    service: &Object,
    behind: &Backends<'_>,
) -> Option<IndirectSymptom> {
    let ports = array_at(&service.fields, "/spec/ports");
    let members: Vec<_> = (behind.iter())
        .filter_map(|(workload, pods)| {
            let template = relations.workloads.get(workload)?.controller?;
            let ready = pods.iter().find(|pod| pod.is_ready())?;
            let has_port = ports.iter().any(|port| ready.ports.serve(port));
            // A named port leads only to the pods that have it.
            let gets_requests =
                has_port || ports.iter().any(|port| !port["targetPort"].is_string());
            gets_requests.then_some((workload, template, has_port, ready.ports.are_declared))
        })
        .collect();
    let (owner, own, owner_has_port, _) =
        *members
            .iter()
            .max_by_key(|(workload, template, has_port, _)| {
                (workload.name == service.name, *has_port, template.desired)
            })?;
    members.iter().find_map(|&(other, template, has_port, declares_ports)| {
        let lacks_port = owner_has_port && !has_port;
        let shares_image = (template.images.iter())
            .any(|image| own.images.iter().any(|own| image_name(own) == image_name(image)));
        let is_other_application = APPLICATION_LABELS.iter().any(|label| {
            let values = own.template_labels.get(*label).zip(template.template_labels.get(*label));
            values.is_some_and(|(own, other)| !other.starts_with(own.as_str()))
        });
        let cannot_answer = lacks_port && (declares_ports || !shares_image);
        if other == owner || (shares_image && !cannot_answer && !is_other_application) {
            return None;
        }
        let what = format!(
            "Suspected: spec.selector of Service {} takes in the pods of {} {} beside those of {}",
            service.name, other.kind, other.name, owner.name
        );
        let advice = "Narrow the selector, or change the labels of those pods";
        let fault = Fault::new(service.subject(), ProblemReason::ForeignEndpoints, what, advice);
        let (now, theirs) = (&service.fields, &relations.object(other)?.fields);
        let widened = relations.find_break(&service.subject(), |earlier| {
            let selects_owner = relations.selected_by(&service.namespace, earlier).any(|one| one == owner);
            (selects_owner && !selects_template(earlier, theirs)).then(|| owner.clone())
        });
        // A workload that came with its Service has broken nothing that worked.
        let joined = relations.find_break(other, |earlier| {
            (!selects_template(now, earlier)).then(|| owner.clone())
        });
        let joined = joined.filter(|(at, _)| {
            let key = service.subject().key();
            let created = relations.inventory.services.get(&key).map(|one| one.created);
            created.is_some_and(|created| at.since_ms(created) > RISK_GRACE_MS)
        });
        match widened.or(joined) {
            Some(change) if cannot_answer || is_other_application => {
                relations.outage(fault, change, Impact::Degraded)
            }
            _ if cannot_answer || !shares_image => relations.risk(fault),
            _ => None,
        }
    })
}

/// Returns an image's name without its registry, tag and digest.
fn image_name(image: &str) -> &str {
    let name = image.rsplit('/').next().unwrap_or(image);
    name.split([':', '@']).next().unwrap_or(name)
}
