//! What one writer has changed together in an application is one release, and one suspect.

use super::template::is_checksum;
use super::{Candidate, Case, Support, quote_for_shell};
use crate::Kind;
use picket_core::change::{ChangeType, SAME_RELEASE_MS, WayBack};
use serde_json::Value;

const HELM_RELEASE: &str = "meta.helm.sh/release-name";

fn application_of<'a>(case: &Case<'a>) -> Option<&'a str> {
    let metadata = &case.versions().1["metadata"];
    let by_label = || metadata["labels"]["app.kubernetes.io/instance"].as_str();
    metadata["annotations"][HELM_RELEASE]
        .as_str()
        .or_else(by_label)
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
        let application = application_of(&self.case);
        // The history lacks the annotations of a ConfigMap, and with them the name of its release.
        let is_nameless = |part: &Self| {
            part.is_unread() || (part.case.kind == Kind::ConfigMap && own.is_by_helm())
        };
        let is_mounted = (is_nameless(self) || is_nameless(other))
            && self.case.target.id == other.case.target.id;
        own.manager.is_some()
            && own.manager == theirs.manager
            && own.object != theirs.object
            && own.object.namespace == theirs.object.namespace
            && own.at.since_ms(theirs.at).abs() <= SAME_RELEASE_MS
            && (is_mounted || (application.is_some() && application == application_of(&other.case)))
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
pub(super) fn helm_rollback(case: &Case<'_>) -> Option<WayBack> {
    let (target, namespace) = (case.target, &case.target.id.namespace);
    let workload: &Value = case.after.get(target.kind, namespace, target.name());
    let release = workload["metadata"]["annotations"][HELM_RELEASE].as_str()?;
    let (namespace, quoted) = (quote_for_shell(namespace), quote_for_shell(release));
    (case.change.is_by_helm() && case.is_in_namespace() && !release.starts_with('-')).then(|| {
        WayBack::Command(format!(
            "helm -n {namespace} history {quoted} && helm -n {namespace} rollback {quoted}"
        ))
    })
}
