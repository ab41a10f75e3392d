//! Investigations and the marks of their conclusions, on each database.

use super::records::{sample_incident, viewer_of};
use super::{DAY_MS, uniform_retention};
use crate::incident_parts::read_parts;
use crate::{
    ConclusionMark, RecordBatch, Store, StoreRequest, StoreResponse, StoreService,
    investigation_of, investigations, shown_investigation,
};
use picket_core::ids::ServiceId;
use picket_core::investigation::{Conclusion, Investigation, PublishedInvestigation};
use picket_core::readers::{Reader, Sharing};
use picket_core::time::Timestamp;

fn run(after_ms: i64, text: Option<&str>) -> Investigation {
    Investigation {
        model: "scripted".to_owned(),
        started_at: sample_incident(1).incident.opened_at.plus_ms(after_ms),
        conclusion: text.map(|text| Conclusion {
            text: text.to_owned(),
            ..Conclusion::default()
        }),
        suggestion: Some("act-0001-00000003".into()),
        ..Investigation::default()
    }
}

/// The model has read `shop` and `bank`.
fn published(newest: Option<&str>) -> PublishedInvestigation {
    let incident = sample_incident(1).incident;
    PublishedInvestigation {
        incident: incident.id,
        services: vec![incident.service, ServiceId::new("east", "bank", "vault")],
        investigation: run(2, newest),
        earlier: vec![run(1, Some("first"))],
        of_owner: None,
    }
}

pub async fn write_marked_investigation<S: Store>(owner: &StoreService<S>) {
    for newest in [None, Some("token=hunter2"), None] {
        let batch = RecordBatch::from_investigations(&[published(newest)]);
        owner.write(batch).await.unwrap();
    }
    for correct in [true, false] {
        let mark = ConclusionMark {
            incident: sample_incident(1).incident.id,
            started_at: run(1, None).started_at,
            correct,
            by: "user:kim".to_owned(),
            at: Timestamp(0),
        };
        let request = StoreRequest::PutConclusionMark { mark };
        assert_eq!(owner.answer(&request).await, StoreResponse::Accepted);
    }
}

pub async fn runs_are_counted_and_go_with_their_incident<S: Store>(
    owner: &StoreService<S>,
    store: &impl Store,
) {
    let counted = async |namespaces: &[&str]| {
        let models = investigations::count(store, &viewer_of(&[], namespaces)).await;
        let counts = models.unwrap().into_values();
        Vec::from_iter(counts.map(|counts| (counts.all, counts.right, counts.wrong)))
    };
    assert_eq!(counted(&["shop", "bank"]).await, [(2, 0, 1)]);
    assert_eq!(counted(&["shop"]).await, []);

    // The incident lasts for longer than records are kept.
    let mut record = sample_incident(1);
    let opened_at = record.incident.opened_at;
    record.incident.updated_at = opened_at.plus_ms(3 * DAY_MS);
    let batch = RecordBatch::from_incidents(std::slice::from_ref(&record));
    owner.write(batch).await.unwrap();
    let kept = published(Some("token=[redacted: secret]"));
    for (days, expected, marks) in [(3, Some(kept), 1), (5, None, 0)] {
        let now = opened_at.plus_ms(days * DAY_MS);
        store.prune(&uniform_retention(DAY_MS), now).await.unwrap();
        let parts = read_parts(store, &record.incident.id, opened_at)
            .await
            .unwrap();
        assert_eq!(parts.investigation, expected);
        assert_eq!(parts.conclusion_marks.len(), marks);
    }
}

#[test]
fn an_investigation_needs_its_own_incident_and_a_reader_of_all_its_services() {
    let (mut record, mut found) = (sample_incident(1), published(None));
    let (both, shop) = (viewer_of(&[], &["shop", "bank"]), viewer_of(&[], &["shop"]));
    assert!(shown_investigation(&both, Sharing::OwnPart, &record, &found).is_some());
    assert!(shown_investigation(&shop, Sharing::OwnPart, &record, &found).is_none());
    found.services[1] = ServiceId::new("east", "", "Node/worker-3");
    found.services.reverse();
    assert!(shown_investigation(&shop, Sharing::OwnPart, &record, &found).is_none());
    found.services.clear();
    assert!(shown_investigation(&both, Sharing::OwnPart, &record, &found).is_none());

    record.incident.opened_at = record.incident.opened_at.plus_ms(DAY_MS);
    let of_earlier = published(None);
    assert!(shown_investigation(&both, Sharing::OwnPart, &record, &of_earlier).is_none());
    assert_eq!(investigation_of(&record, Some(published(None))), None);
}

#[test]
fn a_model_that_looks_into_a_host_reads_only_its_part_of_incidents() {
    let (incident, model) = (sample_incident(1).incident, viewer_of(&[], &["", "shop"]));
    let reader = Reader::of_caller(&model, incident.agent, Sharing::OwnPart);
    assert!(!reader.reads_whole_incidents(&incident.service.cluster));
}
