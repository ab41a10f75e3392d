//! Tells which suspects are one change, and unites the records of the workloads that it broke.

use super::{Quiet, Trouble, is_later_fault};
use crate::action::{Action, Digest};
use crate::change::{ChangeType, FieldChange, PathStep, Suspect, WayBack};
use crate::decided::{Decided, Question};
use crate::details::BrokenWorkload;
use crate::ids::{EntryId, ServiceId};
use crate::incident::{Incident, IncidentStatus};
use crate::incident_record::IncidentRecord;
use crate::time::Timestamp;

/// Writes that are this close always share a key, and those that are twice as far apart never do.
pub const ONE_GO_MS: i64 = 30_000;
/// The same for a release, which may wait for a hook or for one workload before it writes the next.
const ONE_RELEASE_MS: i64 = 5 * 60_000;
/// A record lists this many other workloads, each with a suspect of at most this size. That is less
/// than half of a message on the bus.
const PARTS_MAX: usize = 50;
const PART_BYTES_MAX: usize = 8 * 1024;
/// The rule by which a workload belongs to the incident of a change.
const SAME_CHANGE: &str = "same_change_broke_it";

/// Returns keys of which two suspects share one if they are one change:
///
/// - writes to one object in one go;
/// - like writes by one writer to like objects of one namespace in one go;
/// - like edits by one writer anywhere, if the new values are the same too.
///
/// An object that was deleted and applied again counts as edited.
#[must_use]
pub fn keys_of_write(suspect: &Suspect) -> Vec<String> {
    let change = &suspect.change;
    let (kind, namespace) = (&change.object.kind, &change.object.namespace);
    let mut keys = vec![suspect.cause_key()];
    let mut add = |what: String, period_ms| keys.extend(keys_in_period(suspect, &what, period_ms));
    let name = &change.object.name;
    add(format!("object {kind} {namespace} {name}"), ONE_GO_MS);
    match (change.change_type, &change.manager) {
        // The API names no writer of a deletion.
        (ChangeType::Deleted, _) => add(format!("deleted {kind} {namespace}"), ONE_GO_MS),
        (ChangeType::Created, Some(writer)) => {
            add(format!("created {writer} {kind} {namespace}"), ONE_GO_MS);
        }
        (ChangeType::Edited, writer) if !change.fields.is_empty() => {
            let fields: Vec<_> = change.fields.iter().map(without_names).collect();
            let values: Vec<_> = change.fields.iter().map(|field| &field.after).collect();
            if change.fields.iter().any(FieldChange::is_of_pod_template) {
                add(
                    format!("pods {writer:?} {fields:?} {values:?}"),
                    ONE_RELEASE_MS,
                );
            }
            if let Some(writer) = writer {
                let edit = format!("edited {writer} {kind} {fields:?}");
                add(format!("{edit} in {namespace}"), ONE_GO_MS);
                add(format!("{edit} to {values:?}"), ONE_GO_MS);
            }
        }
        (ChangeType::Created | ChangeType::Edited, _) => {}
    }
    keys
}

/// Returns the keys that the writes of one upgrade of this Helm release share.
#[must_use]
pub fn keys_of_helm_upgrade(suspect: &Suspect, namespace: &str, release: &str) -> [String; 2] {
    let what = format!("helm {namespace} {release}");
    keys_in_period(suspect, &what, ONE_RELEASE_MS)
}

fn keys_in_period(suspect: &Suspect, what: &str, period_ms: i64) -> [String; 2] {
    let cluster = &suspect.workload.cluster;
    let first = suspect.change.at.0.div_euclid(period_ms);
    [first, first + 1].map(|period| Digest::of(format!("{cluster} {what} {period}").as_bytes()).0)
}

/// Describes a field without the names of containers and volumes, which differ between workloads.
/// Every release changes an image or a variable, so those count only with their value or name.
fn without_names(field: &FieldChange) -> String {
    let mut text = String::new();
    for step in &field.path.0 {
        match step {
            PathStep::Key(key) => text.extend([".", key]),
            PathStep::Item { value, .. } if text.ends_with(".env") => text.extend([".", value]),
            PathStep::Item { .. } => {}
        }
    }
    if text.ends_with(".image") {
        return format!("{text} {:?}", field.after);
    }
    text
}

impl FieldChange {
    #[must_use]
    pub fn is_of_pod_template(&self) -> bool {
        matches!(self.path.0.get(1), Some(PathStep::Key(key)) if key == "template")
    }
}

impl Suspect {
    /// Returns true if the incident was under way before this change. The change may have made it
    /// worse, but the incident cannot stand for what else the change broke.
    #[must_use]
    pub fn is_later_than(&self, incident: &Incident, trouble: Option<&Trouble>) -> bool {
        let opened_at = trouble.map_or(incident.opened_at, |trouble| trouble.since);
        is_later_fault(self.change.at, opened_at.max(incident.onset))
    }

    fn shortened(&self) -> Self {
        let mut short = self.clone();
        short.same_as_restore.clear();
        if serde_json::to_vec(&short).is_ok_and(|bytes| bytes.len() > PART_BYTES_MAX) {
            short.change.fields.clear();
            short.also_changes.clear();
            short.way_back = WayBack::Unknown("the change is too large to show here".to_owned());
        }
        short
    }
}

impl IncidentRecord {
    /// Adds the record of another workload that the same change has broken. `offer` is its repair,
    /// while that waits for approval. The diagnosis stays that of `incident.service`.
    pub fn add_part(&mut self, part: &Self, offer: Option<EntryId>) {
        let is_over = part.incident.status != IncidentStatus::Open;
        let blamed = part.suspects.first();
        let workload = blamed.map_or(&part.incident.service, |suspect| &suspect.workload);
        let broken = BrokenWorkload {
            workload: workload.clone(),
            offer,
            is_over,
        };
        self.list_broken(broken, blamed);
        if let Some(diagnosis) = &mut self.diagnosis {
            diagnosis.details.add_teams_of(part.details(), workload);
        }
        let (own, other) = (&mut self.incident, &part.incident);
        own.severity = own.severity.max(other.severity);
        own.onset = own.onset.min(other.onset);
        add_missing(&mut own.services, &other.services);
        add_missing(&mut own.subgraph, &other.subgraph);
        let belongs = Decided::new(Question::Belongs, SAME_CHANGE, &other.service);
        own.decided.push(belongs);
        // An open incident tells what is broken now, and one that has ended all that was.
        if !is_over || own.status != IncidentStatus::Open {
            let room = Incident::ANOMALIES_MAX.saturating_sub(own.anomalies.len());
            let added = &other.anomalies[..room.min(other.anomalies.len())];
            add_missing(&mut own.anomalies, added);
            own.anomalies.sort_by_key(|anomaly| anomaly.onset);
        }
        if let (Some(trouble), Some(theirs)) = (&mut self.trouble, &part.trouble) {
            trouble.is_shared |=
                theirs.is_shared || other.service.namespace != own.service.namespace;
            for team in &theirs.teams {
                if trouble
                    .teams
                    .iter()
                    .all(|known| known.namespace != team.namespace)
                {
                    trouble.teams.push(team.clone());
                }
            }
            trouble.has_asked |= theirs.has_asked;
            trouble.is_due |= theirs.is_due;
            trouble.has_paged |= theirs.has_paged;
        }
        if !is_over {
            add_missing(&mut self.pods_now, &part.pods_now);
            let needs = [self.needs_person_since, part.needs_person_since];
            self.needs_person_since = needs.into_iter().flatten().min();
            if pages_by(part.quiet.as_ref()) < pages_by(self.quiet.as_ref()) {
                self.quiet.clone_from(&part.quiet);
            }
        }
    }

    /// Lists a workload that the change has broken, with the suspect that is blamed for it.
    pub fn list_broken(&mut self, broken: BrokenWorkload, blamed: Option<&Suspect>) {
        if self.details().same_change.len() >= PARTS_MAX {
            return;
        }
        if let Some(blamed) = blamed
            && !self.suspects.iter().any(|known| {
                known.workload == blamed.workload && known.change.object == blamed.change.object
            })
        {
            self.suspects.push(blamed.shortened());
        }
        if let Some(diagnosis) = &mut self.diagnosis
            && broken.workload != self.incident.service
        {
            let listed = &mut diagnosis.details.same_change;
            // A caller's incident blames the same workload as that workload's own.
            match listed
                .iter_mut()
                .find(|known| known.workload == broken.workload)
            {
                Some(known) => {
                    known.is_over &= broken.is_over;
                    known.offer = known.offer.take().or(broken.offer);
                }
                None => listed.push(broken),
            }
        }
    }

    /// Returns the suspect that is blamed for one of the workloads which the change has broken.
    #[must_use]
    pub fn suspect_of(&self, workload: &ServiceId) -> Option<&Suspect> {
        let mut suspects = self.suspects.iter();
        suspects.find(|suspect| suspect.workload == *workload)
    }

    /// Returns its first suspect, and that of each other workload which the same change has broken.
    pub fn blamed_suspects(&self) -> impl Iterator<Item = &Suspect> {
        let others = self.details().same_change.iter();
        let others = others.filter_map(|broken| self.suspect_of(&broken.workload));
        self.suspects.first().into_iter().chain(others)
    }

    /// Returns true if the actions are the same repair for two workloads that its change has broken.
    #[must_use]
    pub fn is_same_repair(&self, one: &Action, other: &Action) -> bool {
        let mut listed = self.details().same_change.iter();
        one.kind() == other.kind()
            && one.service != other.service
            && listed.any(|broken| broken.workload == one.service)
    }
}

fn add_missing<T: Clone + PartialEq>(known: &mut Vec<T>, more: &[T]) {
    for item in more {
        if !known.contains(item) {
            known.push(item.clone());
        }
    }
}

/// Orders the reasons for silence by how soon they let an incident page.
const fn pages_by(quiet: Option<&Quiet>) -> Timestamp {
    match quiet {
        None | Some(Quiet::SharesPage { .. }) => Timestamp(i64::MIN),
        Some(
            Quiet::TooEarly { until }
            | Quiet::AwaitingApproval { until }
            | Quiet::Repairing { until },
        ) => *until,
        Some(_) => Timestamp(i64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A write to the Deployment of a workload. `field` is one of the container with its name.
    fn keys(workload: &str, writer: &str, field: &str, value: &str, at_s: i64) -> Vec<String> {
        let (namespace, name) = workload.split_once('/').unwrap();
        let (change_type, path) = match field {
            "created" | "deleted" => (field, json!([{"key": "spec"}])),
            "replicas" => ("edited", json!([{"key": "spec"}, {"key": field}])),
            _ => (
                "edited",
                json!([{"key": "spec"}, {"key": "template"}, {"item": {"key": "name", "value": name}}, {"key": field}]),
            ),
        };
        let suspect = json!({
            "change": {
                "object": {"kind": "Deployment", "namespace": namespace, "name": name, "uid": name},
                "change_type": change_type, "at": at_s * 1000, "manager": writer,
                "fields": [{"path": path, "before": "absent", "after": {"json": value}}],
            },
            "workload": format!("east/{workload}"), "why": "", "way_back": "own_remedy",
        });
        keys_of_write(&serde_json::from_value(suspect).unwrap())
    }

    #[test]
    fn like_writes_in_one_go_are_one_change() {
        let first = ["args", "image", "replicas", "created", "deleted"]
            .map(|field| keys("shop/users", "script", field, "a", 29));
        for (workload, writer, field, value, at_s, is_same) in [
            ("shop/orders", "script", "args", "b", 58, true),
            ("shop/orders", "script", "args", "b", 90, false),
            ("shop/orders", "script", "image", "a", 31, true),
            ("shop/orders", "script", "image", "b", 31, false),
            ("shop/orders", "script", "command", "a", 31, false),
            ("shop/orders", "person", "args", "a", 31, false),
            ("shop/users", "person", "command", "b", 31, true),
            ("shop/users", "person", "command", "b", 90, false),
            ("shop/orders", "script", "created", "b", 31, true),
            ("shop/orders", "script", "deleted", "b", 31, true),
            ("shop/orders", "script", "deleted", "b", 90, false),
            ("pay/orders", "script", "deleted", "a", 31, false),
            ("pay/orders", "script", "replicas", "a", 31, true),
            ("pay/orders", "script", "replicas", "b", 31, false),
            ("pay/orders", "script", "replicas", "a", 90, false),
            ("pay/orders", "script", "args", "b", 31, false),
            ("pay/orders", "script", "image", "a", 320, true),
            ("pay/orders", "script", "image", "a", 630, false),
        ] {
            let other = keys(workload, writer, field, value, at_s);
            let shares = first.iter().flatten().any(|key| other.contains(key));
            assert_eq!(shares, is_same, "{workload} {writer} {field} {at_s}");
        }
    }
}
