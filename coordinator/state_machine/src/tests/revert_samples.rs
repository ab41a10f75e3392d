//! Reverts for the test world, and the observer's offers of them.

use super::world::*;
use picket_core::action::Remediation;
use picket_core::change::{ChangedObject, FieldChange, FieldPath, FieldValue, PathStep};
use picket_core::ids::ServiceId;
use picket_core::proposal::Proposal;
use picket_core::revert::{BAD_CHANGE, Revert};

/// The kind of object, the path of a field, and its earlier value.
pub type Sample = (&'static str, &'static str, &'static str);

pub const SELECTOR: Sample = ("Service", "spec.selector.app", r#""cart""#);
pub const NODE_PORT: Sample = ("Service", "spec.type", r#""NodePort""#);
pub const CONFIG: Sample = ("ConfigMap", "data.url", r#""db""#);
pub const FEWER_REPLICAS: Sample = ("HorizontalPodAutoscaler", "spec.maxReplicas", "2");

pub fn revert_proposal(service: ServiceId, (kind, path, before): Sample) -> Proposal {
    let steps = path.split('.').map(|key| PathStep::Key(key.into()));
    let revert = Revert {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: "shared".into(),
            uid: "1".into(),
        },
        state: "changed".into(),
        fields: vec![FieldChange {
            path: FieldPath(steps.collect()),
            before: FieldValue::Json(before.into()),
            after: FieldValue::Absent,
        }],
        needs_restart: kind == "ConfigMap",
    };
    let mut proposal = memory_limit_proposal(service);
    proposal.action.remediation = Remediation::RevertChange { revert };
    proposal.cause = BAD_CHANGE;
    proposal
}

impl World {
    /// Posts facts in which this is the service's only revert, and returns its proposal.
    pub fn offer(&mut self, service: ServiceId, sample: Sample) -> Proposal {
        let proposal = revert_proposal(service.clone(), sample);
        let digest = proposal.action.remediation.revert().unwrap().digest();
        self.facts.services.get_mut(&service).unwrap().reverts = [digest].into();
        self.advance_and_post_facts();
        proposal
    }

    pub fn end_offer(&mut self, service: &ServiceId) {
        self.edit_facts(service, |known| known.reverts.clear());
    }

    pub fn trust_reverts(&mut self, is_trusted: bool) -> crate::Reply {
        let change = self.policy_change(|policy| policy.revert_without_approval = is_trusted);
        self.send(&human(), change)
    }
}
