//! What one writer has changed together in an application is one release, and one suspect.

use super::template::is_checksum;
use super::{Candidate, Case, Support, quote_for_shell};
use crate::Kind;
use crate::fields::timestamp_at;
use picket_core::change::{ChangeType, SAME_RELEASE_MS, WayBack};
use picket_core::owner::ManagingTool;
use picket_core::time::Timestamp;

fn instance_of<'a>(case: &Case<'a>) -> Option<&'a str> {
    case.versions().1["metadata"]["labels"]["app.kubernetes.io/instance"].as_str()
}

impl Candidate<'_> {
    /// Most charts rewrite a label of each object, and metadata does not tell that from a real edit.
    fn is_unread(&self) -> bool {
        let change = self.case.change;
        self.case.kind == Kind::ConfigMap
            && change.change_type == ChangeType::Edited
            && change.fields.is_empty()
    }

    fn is_released_with(&self, other: &Self) -> bool {
        let (own, theirs) = (self.case.change, other.case.change);
        // Without a name of the release, a ConfigMap belongs to the workload that reads it.
        let is_nameless = |part: &Self| {
            part.is_unread() || (part.case.kind == Kind::ConfigMap && own.is_by_helm())
        };
        let is_mounted = (is_nameless(self) || is_nameless(other))
            && self.case.target.id == other.case.target.id;
        let is_in_namespace = own.object.namespace == theirs.object.namespace;
        let is_same_release = match &own.tool {
            None | Some(ManagingTool::Kubectl) => {
                let instance = instance_of(&self.case);
                is_in_namespace && instance.is_some() && instance == instance_of(&other.case)
            }
            Some(ManagingTool::Helm {
                namespace: Some(_), ..
            }) => own.tool == theirs.tool,
            Some(_) => is_in_namespace && own.tool == theirs.tool,
        };
        own.manager.is_some()
            && own.manager == theirs.manager
            && own.object != theirs.object
            && own.at.since_ms(theirs.at).abs() <= SAME_RELEASE_MS
            && (is_same_release || (is_mounted && is_in_namespace))
    }

    /// The part with the greatest result stands for its release.
    fn weight(&self) -> impl Ord + use<> {
        let fields = &self.fit.fields;
        let is_checksum = !fields.is_empty() && fields.iter().all(is_checksum);
        (
            self.fit.support.max(Support::Opaque),
            !self.is_unread(),
            !is_checksum,
            self.fit.support,
            Kind::WORKLOADS.contains(&self.case.kind),
            self.step,
        )
    }
}

/// Keeps the most telling part of each release.
pub(super) fn one_for_each(found: &mut Vec<Candidate<'_>>) {
    let stands_back = |part: &Candidate<'_>| {
        let mut others = found.iter();
        others.any(|other| part.is_released_with(other) && other.weight() > part.weight())
    };
    let lesser: Vec<_> = found
        .iter()
        .filter(|part| stands_back(part))
        .map(|part| part.step)
        .collect();
    found.retain(|part| !lesser.contains(&part.step));
}

/// Helm keeps the objects of earlier releases, also those that Picket cannot read.
///
/// The command always has a revision. Without one, Helm takes the last but one, which is the broken
/// one after a second attempt or after Helm's own rollback.
pub(super) fn helm_rollback(case: &Case<'_>) -> Option<WayBack> {
    let (change, target) = (case.change, case.target);
    let of_workload = || {
        let workload = case
            .after
            .get(target.kind, &target.id.namespace, target.name());
        ManagingTool::detect(workload).filter(|_| change.is_by_helm() && case.is_in_namespace())
    };
    let ManagingTool::Helm { release, namespace } = change.tool.clone().or_else(of_workload)?
    else {
        return None;
    };
    let namespace = namespace.unwrap_or_else(|| target.id.namespace.clone());
    let helm = format!("helm -n {}", quote_for_shell(&namespace));
    let mut step = "Roll the whole release back, with its Secrets".to_owned();
    let revision = match revision_before(case, &namespace, &release, change.at) {
        Some(revision) => revision.to_string(),
        None => {
            step = format!(
                "{step}. In `{helm} history {release}`, REVISION is the last good one before the \
                 upgrade at about {}",
                change.at.time_of_day()
            );
            "REVISION".to_owned()
        }
    };
    let command = format!("{helm} rollback {release} {revision}");
    Some(WayBack::ThroughOwner { step, command })
}

/// Returns the last revision that was deployed before the upgrade which wrote at `at`. Helm usually
/// records revisions in Secrets, so Picket knows them only with the storage driver `configmap`.
fn revision_before(case: &Case<'_>, namespace: &str, release: &str, at: Timestamp) -> Option<u32> {
    let objects = case.scene.inventory.history.objects();
    let records = objects.in_namespace(Kind::ConfigMap, namespace);
    let revisions = records.filter_map(|record| {
        let labels = &record.fields["metadata"]["labels"];
        let created = timestamp_at(&record.fields, "/metadata/creationTimestamp")?;
        let number: u32 = labels["version"].as_str()?.parse().ok()?;
        let was_deployed = labels["status"] == "superseded" || labels["status"] == "deployed";
        (labels["owner"] == "helm" && labels["name"] == release && created <= at)
            .then_some((number, was_deployed))
    });
    let mut revisions: Vec<_> = revisions.collect();
    revisions.sort_unstable();
    // Helm records an upgrade before it writes any object, so the newest is the suspect.
    let mut earlier = revisions.into_iter().rev().skip(1);
    earlier.find_map(|(number, was_deployed)| was_deployed.then_some(number))
}
