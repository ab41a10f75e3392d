use super::records::{decision_batch, sample_entry, sample_incident};
use crate::{RecordBatch, RedactedAuditRecord};
use picket_core::audit::{AuditEntry, AuditRecord, genesis_hash};
use picket_core::limits::{LimitRule, Violation};
use picket_core::time::Timestamp;
use picket_test_kit::{RESTORE_NOISE, assert_lacks, sample_restore};

#[test]
fn records_without_secrets_stay_as_they_are() {
    let record = sample_incident(3);
    assert_eq!(
        RecordBatch::from_incidents(std::slice::from_ref(&record)).incidents,
        [record]
    );
    let decision = decision_batch(3..4).decisions.remove(0);
    // The number in this id looks like a telephone number.
    assert_eq!(
        (decision.id.as_str(), &decision.proposal),
        ("act-0001-00000003", &sample_entry(3).proposal)
    );
}

#[test]
fn secrets_are_removed_from_every_text() {
    let secret = "password=hunter2-and-more";
    let mut record = sample_incident(1);
    let diagnosis = record.diagnosis.as_mut().unwrap();
    diagnosis.sentence = format!("the log says {secret}");
    diagnosis.evidence[0].text = format!("connected with {secret}");
    record.decision = Some(format!("denied: {secret}"));
    record.incident.anomalies[0].series = format!("log line {secret}");
    record.incident.anomalies[0].object = Some(secret.into());
    let mut entry = sample_entry(1);
    entry.proposal.sentence = format!("because of {secret}");
    entry.violations = vec![Violation::new(LimitRule::Cooldown, None, secret)];
    let mut batch = RecordBatch::from_entries(&[entry]);
    batch.incidents = RecordBatch::from_incidents(&[record]).incidents;
    let text = serde_json::to_string(&batch).unwrap();
    assert_eq!(text.matches("[redacted: secret]").count(), 7, "{text}");
    assert!(!text.contains("hunter2"));
}

#[test]
fn audit_copy_of_a_restore_has_no_hash_and_no_ciphertext() {
    let entry = AuditEntry {
        at: Timestamp(0),
        actor: "actuator:east".to_owned(),
        kind: "claim_intent".to_owned(),
        subject: "act-1".to_owned(),
        detail: serde_json::json!({"remediation": sample_restore()}),
    };
    let record = AuditRecord::link(1, genesis_hash(), entry);
    let copy = RedactedAuditRecord::from_record("east".into(), record);
    assert_lacks(&copy.record.entry.detail.to_string(), &RESTORE_NOISE);
}
