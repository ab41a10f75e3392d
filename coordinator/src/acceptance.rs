//! Acceptances of findings, which travel to the agents over the bus. Agents may not read the roles,
//! so a node checks the user's role and signs the acceptance, and the agents check that signature.

use crate::tls::{TlsError, TlsIdentity};
use picket_core::access::Target;
use picket_core::finding_record::FindingAcceptance;
use picket_core::ids::Principal;
use picket_core::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Has the keys of a [`FindingAcceptance`], so that agents of earlier releases can read it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct SignedAcceptance {
    until: Timestamp,
    by: String,
    why: String,
    at: Timestamp,
    signature: String,
}

/// The coordinator knows no findings and believes the user about the target. The signature covers
/// it, so it fails for a finding that belongs elsewhere.
fn bytes_to_sign(finding: &str, target: &Target, acceptance: &FindingAcceptance) -> Vec<u8> {
    let json = serde_json::to_vec(&(finding, target, acceptance));
    let mut statement = b"picket acceptance 1\n".to_vec();
    statement.extend(json.expect("serialization cannot fail"));
    statement
}

pub(crate) fn sign(
    node: &TlsIdentity,
    finding: &str,
    target: &Target,
    acceptance: FindingAcceptance,
) -> Result<SignedAcceptance, TlsError> {
    let signature = node.sign(&bytes_to_sign(finding, target, &acceptance))?;
    let FindingAcceptance { until, by, why, at } = acceptance;
    Ok(SignedAcceptance {
        until,
        by,
        why,
        at,
        signature,
    })
}

/// Returns the acceptance in a value from the bus, if a node has signed it for this finding.
#[must_use]
pub fn verify(
    reader: &TlsIdentity,
    finding: &str,
    target: &Target,
    value: &[u8],
) -> Option<FindingAcceptance> {
    let SignedAcceptance {
        until,
        by,
        why,
        at,
        signature,
    } = serde_json::from_slice(value).ok()?;
    let acceptance = FindingAcceptance { until, by, why, at };
    let signer = reader.signer_of(&bytes_to_sign(finding, target, &acceptance), &signature);
    matches!(signer, Ok(Principal::Node(_))).then_some(acceptance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_signature_of_a_node_counts() {
        let (folder, target) = (tempfile::tempdir().unwrap(), Target::mesh());
        let signers = [
            Principal::Node(1),
            Principal::Dashboard,
            Principal::Human("kim".into()),
        ];
        crate::pki::init(folder.path(), &signers, &[]).unwrap();
        let identities = signers.map(|who| TlsIdentity::read(folder.path(), &who).unwrap());
        let acceptance = FindingAcceptance {
            until: Timestamp(9),
            by: "human:kim".into(),
            why: "planned".into(),
            at: Timestamp(1),
        };
        let counts = |value: Vec<u8>| verify(&identities[1], "f-1", &target, &value).is_some();
        let counted = identities.each_ref().map(|signer| {
            let signed = sign(signer, "f-1", &target, acceptance.clone()).unwrap();
            counts(serde_json::to_vec(&signed).unwrap())
        });
        assert_eq!(counted, [true, false, false]);
        assert!(!counts(serde_json::to_vec(&acceptance).unwrap()));
    }
}
