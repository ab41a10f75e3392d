//! Recognises the post-mortems that earlier releases had built in. Their incidents never happened,
//! but stored diagnoses still cite them. The records stay whole, and readers leave the citations out.

use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::DocumentId;

/// The id of each, and its title after `Post-mortem: `.
#[rustfmt::skip]
const WITHDRAWN: [(&str, &str); 10] = [
    ("pm-auth-crashloop", "login did not start because of a missing variable"),
    ("pm-checkout-oom", "checkout killed for memory every four minutes"),
    ("pm-flash-sale", "flash sale overloaded the catalogue service"),
    ("pm-gateway-certificate", "ingress certificate ended on a Sunday"),
    ("pm-inventory-db", "slow inventory database slowed six services"),
    ("pm-ledger-disk", "database volume full after a replica fell behind"),
    ("pm-miner", "crypto miner in an image processing workload"),
    ("pm-orders-deadlock", "orders hung in a deadlock"),
    ("pm-pricing-rollout", "pricing answered with errors after revision 42"),
    ("pm-search-leak", "search leaked memory through an unbounded cache"),
];

pub(crate) fn is_withdrawn_document(document: &DocumentId) -> bool {
    WITHDRAWN.iter().any(|(id, _)| document.as_str() == *id)
}

/// Stored evidence has no document id, only the text `TITLE, HEADING`.
#[must_use]
pub fn cites_withdrawn_document(evidence: &Evidence) -> bool {
    let cited = evidence.text.strip_prefix("Post-mortem: ");
    let cited = cited.and_then(|text| text.rsplit_once(", "));
    evidence.source == EvidenceSource::Knowledge
        && cited.is_some_and(|(cited, _)| WITHDRAWN.iter().any(|(_, title)| cited == *title))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::records::{sample_incident, viewer_of};
    use crate::{restrict_curves, restrict_incident};
    use picket_core::incident_curves::{CitedPassage, IncidentCurves};
    use picket_core::readers::{Reader, Sharing};

    #[test]
    fn a_stored_incident_shows_a_teams_post_mortem_but_no_invented_one() {
        let mut record = sample_incident(1);
        let mut curves = IncidentCurves::default();
        let diagnosis = record.diagnosis.as_mut().unwrap();
        diagnosis.documents.clear();
        diagnosis.evidence.clear();
        for (id, title) in [
            (
                "pm-orders-deadlock",
                "Post-mortem: orders hung in a deadlock",
            ),
            ("shop/pm-cart", "Post-mortem: cart hung in a deadlock"),
        ] {
            diagnosis.documents.push(id.into());
            diagnosis.evidence.push(Evidence {
                id: id.into(),
                source: EvidenceSource::Knowledge,
                text: format!("{title}, Symptoms"),
                weight: 0.0,
                at: diagnosis.at,
                about: None,
            });
            curves.passages.push(CitedPassage {
                document: id.into(),
                title: title.into(),
                heading: "Symptoms".into(),
                text: String::new(),
            });
        }
        let access = viewer_of(&[], &[]);
        let shown = restrict_incident(&record, &access, Sharing::OwnPart).unwrap();
        let shown = shown.diagnosis.unwrap();
        let reader = Reader::of_caller(&access, record.incident.agent, Sharing::OwnPart);
        restrict_curves(&mut curves, &record, &reader);

        assert_eq!(shown.documents, ["shop/pm-cart".into()]);
        let evidence = shown.evidence.iter().map(|cited| cited.id.as_str());
        assert_eq!(Vec::from_iter(evidence), ["shop/pm-cart"]);
        let passages = curves.passages.iter().map(|cited| cited.document.as_str());
        assert_eq!(Vec::from_iter(passages), ["shop/pm-cart"]);
    }
}
