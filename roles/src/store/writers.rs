//! Decides who may write which records to the store. Every client of the bus can send anything, so
//! each writer signs with the key of its certificate, and the store checks the signer.

use picket_coordinator::tls::TlsIdentity;
use picket_core::access::{Access, Bindings, Permission, Role, Target};
use picket_core::ids::Principal;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_nats::WriteSigner;
use picket_store::{QUERY_SUBJECT, StoreRequest};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// `name` is a topic, or the subject of the store's requests.
fn bytes_to_sign(name: &str, value: &[u8]) -> Vec<u8> {
    [format!("picket write 1\n{name}\n").as_bytes(), value].concat()
}

/// Signs the requests to the store, and the topics that it copies.
pub fn signer(identity: TlsIdentity) -> WriteSigner {
    Arc::new(move |name, value| {
        let is_stored = |prefix: &&str| name.starts_with(prefix);
        if name != QUERY_SUBJECT && !super::STORED_TOPICS.iter().any(is_stored) {
            return None;
        }
        let signed = identity.sign(&bytes_to_sign(name, value));
        signed
            .inspect_err(|error| tracing::warn!(%error, name, "cannot sign for the store"))
            .ok()
    })
}

/// Checks signatures against the mesh's CA and the roles in force.
pub struct Writers {
    identity: TlsIdentity,
    bindings: watch::Receiver<Bindings>,
    /// When the store was upgraded to signed writes, if it was. Unset until the database answers.
    pub upgraded_at: OnceLock<Option<Timestamp>>,
}

impl Writers {
    pub fn new(identity: TlsIdentity, bindings: watch::Receiver<Bindings>) -> Self {
        Self {
            identity,
            bindings,
            upgraded_at: OnceLock::new(),
        }
    }

    /// Returns true if the bus stored a value before its writer had to sign.
    pub fn predates_signatures(&self, stored_at: Timestamp) -> bool {
        matches!(self.upgraded_at.get(), Some(Some(upgrade)) if stored_at < *upgrade)
    }

    /// Returns the signer of a statement, and the signer's roles.
    pub fn signer_of(
        &self,
        statement: &[u8],
        signature: &str,
    ) -> Result<(Principal, Access), String> {
        let signer = self.identity.signer_of(statement, signature);
        let signer = signer.map_err(|error| error.to_string())?;
        let access = self.bindings.borrow().access_of(&signer);
        Ok((signer, access))
    }

    /// An admin may write every record, and anybody else what `may_write` allows.
    fn check(
        &self,
        (name, value, signature): (&str, &[u8], &str),
        may_write: impl FnOnce(&Principal, &Access) -> bool,
    ) -> Result<(), String> {
        if signature.is_empty() {
            let why = "the write is not signed: the writer needs its certificate in mesh.pki_dir";
            return Err(why.to_owned());
        }
        let (signer, access) = self.signer_of(&bytes_to_sign(name, value), signature)?;
        if access.may(Permission::Administer, &Target::mesh()) || may_write(&signer, &access) {
            return Ok(());
        }
        Err(format!("{signer} may not write this record to the store"))
    }

    pub fn check_topic(&self, topic: &str, value: &[u8], signature: &str) -> Result<(), String> {
        let is = |prefix: &str| topic.starts_with(prefix);
        self.check((topic, value, signature), |signer, access| match signer {
            Principal::Agent(_) => {
                is(topics::INCIDENT.prefix)
                    || is(topics::FINDING.prefix)
                    || is(topics::INVESTIGATION.prefix)
                    || is(topics::DELIVERY.prefix)
            }
            // The hub writes for the joined clusters, after its own checks.
            Principal::Observer(_) | Principal::Hub => {
                is(topics::INCIDENT.prefix)
                    || is(topics::EVIDENCE.prefix)
                    || is(topics::DELIVERY.prefix)
            }
            Principal::Dashboard => is(topics::GRADE.prefix),
            Principal::Notifier => is(topics::DELIVERY.prefix),
            _ => is(topics::GRADE.prefix) && access.may_somewhere(Permission::Judge),
        })
    }

    /// `text` is the request as it was sent.
    pub fn check_request(
        &self,
        request: &StoreRequest,
        text: &[u8],
        signature: &str,
    ) -> Result<(), String> {
        use StoreRequest as R;
        let sent = (QUERY_SUBJECT, text, signature);
        match request {
            R::PutMeasures { .. }
            | R::PutBaselines { .. }
            | R::PutCurves { .. }
            | R::PutEmbeddings { .. } => {
                self.check(sent, |signer, _| matches!(signer, Principal::Agent(_)))
            }
            R::PutAudit { records } => self.check(sent, |signer, _| match signer {
                Principal::Actuator(own) => records.iter().all(|one| one.cluster == *own),
                other => *other == Principal::Hub,
            }),
            R::PutPostMortem { .. } | R::PutConclusionMark { .. } => {
                self.check(sent, |signer, _| *signer == Principal::Dashboard)
            }
            R::PutDocument { .. } | R::RemoveDocument { .. } => {
                self.check(sent, |_, access| access.role() >= Some(Role::Operator))
            }
            // The first has a signature of its own, and the second removes only what has expired.
            R::ConfirmDocument { .. } | R::Prune => Ok(()),
            // No wildcard, so that a new request needs a decision here.
            R::Status
            | R::ShadowedActs { .. }
            | R::Incidents { .. }
            | R::SeenBefore { .. }
            | R::Series { .. }
            | R::Measures { .. }
            | R::Baselines { .. }
            | R::Audit { .. }
            | R::Documents { .. }
            | R::Passages { .. }
            | R::DocumentTexts { .. }
            | R::Findings { .. }
            | R::IncidentParts { .. }
            | R::PostMortems { .. }
            | R::Conclusions { .. }
            | R::Decision { .. }
            | R::IncidentPage { .. }
            | R::DecisionPage { .. }
            | R::ShadowPage { .. }
            | R::AuditPage { .. }
            | R::Report { .. }
            | R::TrackRecord { .. } => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::audit::AuditRecord;
    use picket_core::ids::AgentKind;
    use picket_store::RedactedAuditRecord;

    #[test]
    fn each_role_writes_only_its_own_records() {
        let stored = include_str!("../../../tests/fixtures/stored/audit.json");
        let record = serde_json::from_str::<Vec<AuditRecord>>(stored)
            .unwrap()
            .remove(0);
        let records = vec![RedactedAuditRecord::from_record("east".into(), record)];
        let requests = [
            ("audit", StoreRequest::PutAudit { records }),
            ("curves", StoreRequest::PutCurves { curves: vec![] }),
            (
                "runbook",
                StoreRequest::RemoveDocument {
                    id: Default::default(),
                },
            ),
        ];
        let all = "incident.grade.evidence.finding.investigation.delivery.audit.curves.runbook.";
        let expected = [
            (
                Principal::Agent(AgentKind::Sre),
                "incident.finding.investigation.delivery.curves.",
            ),
            (
                Principal::Observer("east".into()),
                "incident.evidence.delivery.",
            ),
            (Principal::Actuator("east".into()), "audit."),
            (Principal::Actuator("west".into()), ""),
            (Principal::Hub, "incident.evidence.delivery.audit."),
            (Principal::Dashboard, "grade."),
            (Principal::Gateway, ""),
            (Principal::Notifier, "delivery."),
            (Principal::Human("kim".into()), all),
        ];
        let folder = tempfile::tempdir().unwrap();
        let principals = expected.clone().map(|(who, _)| who);
        picket_coordinator::pki::init(folder.path(), &principals, &[]).unwrap();
        let identity = |who: &Principal| TlsIdentity::read(folder.path(), who).unwrap();
        let bindings = watch::channel(Bindings::default()).1;
        let writers = Writers::new(identity(&Principal::Dashboard), bindings);
        let written = |sign: &dyn Fn(&str) -> String| {
            let mut written = String::new();
            for topic in crate::store::STORED_TOPICS {
                if writers.check_topic(topic, b"1", &sign(topic)).is_ok() {
                    written += topic;
                }
            }
            for (name, request) in &requests {
                if writers
                    .check_request(request, b"1", &sign(QUERY_SUBJECT))
                    .is_ok()
                {
                    written += &format!("{name}.");
                }
            }
            written
        };
        for (who, records) in expected {
            let sign = signer(identity(&who));
            assert_eq!(written(&|name| sign(name, b"1").unwrap()), records, "{who}");
            assert_eq!(written(&|name| sign(name, b"2").unwrap()), "");
            assert_eq!(written(&|_| sign("incident.other", b"1").unwrap()), "");
        }
        assert_eq!(written(&|_| String::new()), "");

        assert!(!writers.predates_signatures(Timestamp(0)));
        writers.upgraded_at.set(Some(Timestamp(10))).unwrap();
        assert_eq!(written(&|_| String::new()), "");
        assert!(writers.predates_signatures(Timestamp(9)));
        assert!(!writers.predates_signatures(Timestamp(10)));
    }
}
