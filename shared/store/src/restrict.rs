//! Removes other teams' workloads from the records that a caller may see. An incident can span
//! namespaces, and its sentences name the services in it.

use crate::withdrawn::{cites_withdrawn_document, is_withdrawn_document};
use picket_core::access::{Access, HIDDEN_NAME, NameMask, Target};
use picket_core::approval::ApprovalReason;
use picket_core::details::{Details, Obstacle};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::ids::ServiceId;
use picket_core::incident_curves::IncidentCurves;
use picket_core::incident_record::IncidentRecord;
use picket_core::revert::BAD_CHANGE;

const HIDDEN_OUTPUT: &str =
    "The failure involves another team's workload. Ask that team for its errors.";
const HIDDEN_CHANGE: &str = "A change of another team's object may be the cause.";

/// Returns every service that an incident's record names.
#[must_use]
pub fn services_named_in(record: &IncidentRecord) -> Vec<&ServiceId> {
    let incident = &record.incident;
    let mut services = vec![&incident.service];
    services.extend(&incident.services);
    services.extend(record.suspects.iter().map(|suspect| &suspect.workload));
    services.extend(incident.decided.iter().map(|one| &one.workload));
    services.extend(incident.subgraph.iter().flat_map(|(a, b)| [a, b]));
    for anomaly in &incident.anomalies {
        services.push(&anomaly.service);
        services.extend(&anomaly.peer);
    }
    if let Some(diagnosis) = &record.diagnosis {
        services.extend(diagnosis.ranking.iter().map(|one| &one.service));
        services.extend(
            diagnosis
                .verdict
                .remedy()
                .map(|(_, action)| &action.service),
        );
        if let Verdict::Cause { service, .. } = &diagnosis.verdict {
            services.push(service);
        }
        services.extend(diagnosis.details.decided.iter().map(|one| &one.workload));
        services.extend(diagnosis.details.new_error.iter().map(|(one, _)| one));
        if let Some(assessment) = &diagnosis.details.assessment {
            services.push(&assessment.place);
            services.extend(&assessment.parties);
            services.extend(assessment.error.iter().map(|(service, _)| service));
            services.extend(assessment.log_patterns.iter().map(|(service, _)| service));
        }
    }
    services
}

/// Returns the incident as the caller may see it, or `None` if it belongs to another team.
#[must_use]
pub fn restrict_incident(record: &IncidentRecord, access: &Access) -> Option<IncidentRecord> {
    let target = Target::service(&record.incident.service).of_agent(record.incident.agent);
    access.sees(&target).then(|| hide_others(record, access))
}

/// Keeps the incident's first workload, even if the caller may not see it.
pub(crate) fn hide_others(record: &IncidentRecord, access: &Access) -> IncidentRecord {
    let mut shown = record.clone();
    if let Some(diagnosis) = &mut shown.diagnosis {
        diagnosis.documents.retain(|id| !is_withdrawn_document(id));
        diagnosis
            .evidence
            .retain(|evidence| !cites_withdrawn_document(evidence));
    }
    if access.sees(&Target::mesh()) {
        return shown;
    }
    let mask = NameMask::new(access, services_named_in(record));
    let incident = &mut shown.incident;
    // The model could read all the incident's namespaces, and may retell them without a name.
    let sees_all = incident.services.iter().all(|service| {
        access.sees(&Target::service(service).of_agent(incident.agent))
            || (service.namespace.is_empty() && mask.shows(service))
    });
    shown.investigation.take_if(|_| !sees_all);
    incident.fingerprint = mask.apply(&incident.fingerprint);
    incident.services.retain(|service| mask.shows(service));
    incident
        .subgraph
        .retain(|(a, b)| mask.shows(a) && mask.shows(b));
    incident.decided.retain(|one| mask.shows(&one.workload));
    incident.anomalies.retain(|one| mask.shows(&one.service));
    for anomaly in &mut incident.anomalies {
        anomaly.peer.take_if(|peer| !mask.shows(peer));
        if let Some(harm) = &mut anomaly.harm {
            harm.route = harm.route.as_deref().map(|text| mask.apply(text));
        }
        anomaly.series = mask.apply(&anomaly.series);
        if let Some(fault) = &mut anomaly.fault {
            for text in [&mut fault.present, &mut fault.past, &mut fault.detail] {
                *text = mask.apply(text);
            }
        }
        anomaly.object = anomaly.object.as_deref().map(|text| mask.apply(text));
    }
    restrict_suspects(&mut shown, &mask);
    shown.decision = shown.decision.map(|text| mask.apply(&text));
    if let Some(diagnosis) = &mut shown.diagnosis {
        restrict_diagnosis(diagnosis, &mask);
        let Diagnosis {
            details, evidence, ..
        } = diagnosis;
        details
            .decision
            .take_if(|one| Some(one.to_string()) != shown.decision);
        details
            .measurements
            .retain(|id, _| evidence.iter().any(|one| one.id == *id));
    }
    shown
}

/// Removes the changes of other teams. A text that quotes one has its values, so it goes as a whole.
fn restrict_suspects(record: &mut IncidentRecord, mask: &NameMask<'_>) {
    let mut hidden = Vec::new();
    record.suspects.retain_mut(|suspect| {
        let object = &suspect.change.object;
        let namespace = match object.kind.as_str() {
            "Namespace" => object.name.as_str(),
            _ => object.namespace.as_str(),
        };
        let place = ServiceId::new(suspect.workload.cluster.clone(), namespace, "");
        let is_shown =
            mask.shows(&suspect.workload) && (namespace.is_empty() || mask.shows(&place));
        hidden.extend((!is_shown).then(|| format!("{} {}", object.kind, object.name)));
        suspect.why = mask.apply(&suspect.why);
        is_shown
    });
    let quotes = |text: &str| hidden.iter().any(|object| text.contains(object));
    record.decision.take_if(|text| quotes(text));
    let Some(diagnosis) = &mut record.diagnosis else {
        return;
    };
    diagnosis.evidence.retain(|one| !quotes(&one.text));
    let target = diagnosis
        .verdict
        .remedy()
        .map(|(_, action)| &action.service);
    let is_own = diagnosis
        .place()
        .into_iter()
        .chain(target)
        .all(|one| mask.shows(one));
    // A sentence that ends with a command also describes the place's pods. Stored ones quote its errors.
    let details = &diagnosis.details;
    if (!is_own && details.next_command.is_some())
        || details.new_error.iter().any(|(one, _)| !mask.shows(one))
    {
        HIDDEN_OUTPUT.clone_into(&mut diagnosis.sentence);
    }
    restrict_details(&mut diagnosis.details, is_own, mask, &quotes);
    // The diagnosis can be older than the suspects.
    let suspects = &record.suspects;
    let blamed = &mut diagnosis.details.blamed_change;
    blamed.take_if(|change| !suspects.iter().any(|one| change.is_of(one)));
    let blames_other_team = diagnosis
        .verdict
        .cause()
        .is_some_and(|(cause, service)| cause == BAD_CHANGE && !mask.shows(service));
    if blames_other_team || quotes(&diagnosis.sentence) {
        HIDDEN_CHANGE.clone_into(&mut diagnosis.sentence);
    }
    if let Verdict::Abstained {
        why: Abstention::Contradicted { why },
    } = &mut diagnosis.verdict
        && quotes(why)
    {
        HIDDEN_CHANGE.clone_into(why);
    }
    if let Verdict::Offer { reasons, .. } = &mut diagnosis.verdict {
        for text in reasons.iter_mut().filter_map(ApprovalReason::text_mut) {
            if quotes(text) {
                HIDDEN_CHANGE.clone_into(text);
            }
        }
    }
}

/// `is_own` is false if the fault or its repair is in another team's workload. `quotes` recognises a
/// text about another team's change.
fn restrict_details(
    details: &mut Details,
    is_own: bool,
    mask: &NameMask<'_>,
    quotes: &dyn Fn(&str) -> bool,
) {
    let hides = |text: &str| quotes(text) || !mask.shows_text(text);
    let restricted = |text: &str| {
        if quotes(text) {
            HIDDEN_CHANGE.to_owned()
        } else {
            mask.apply(text)
        }
    };
    if !is_own {
        details.playbook = None;
        (
            details.release,
            details.reached_limit_bytes,
            details.load_factor,
        ) = (None, None, None);
        (
            details.obstacle,
            details.next_command,
            details.first_failure,
        ) = (None, None, None);
    }
    details.decided.retain(|one| mask.shows(&one.workload));
    details.measurements.retain(|_, one| {
        mask.shows(&one.anomaly.service)
            && one.anomaly.peer.iter().all(|peer| mask.shows(peer))
            && !hides(&one.anomaly.series)
            && !one.anomaly.object.as_deref().is_some_and(hides)
    });
    details
        .new_error
        .take_if(|(service, _)| !mask.shows(service));
    details
        .blamed_change
        .take_if(|one| hides(&one.what) || hides(&one.why));
    let mut texts = Vec::from_iter(&mut details.warnings);
    texts.extend(&mut details.approval_reasons);
    texts.extend(
        [
            &mut details.clause,
            &mut details.first_failure,
            &mut details.next_command,
        ]
        .into_iter()
        .flatten(),
    );
    let mut quotations = Vec::from_iter(details.new_error.iter_mut().map(|(_, text)| text));
    if let Some(Obstacle::Other(why)) = &mut details.obstacle {
        texts.push(why);
    }
    if let Some(api) = details.api.as_deref_mut() {
        api.remarks.retain(|text| !hides(text));
        api.change.take_if(|text| hides(text));
        api.next.take_if(|advice| hides(&advice.to_string()));
        texts.push(&mut api.summary);
        quotations.extend(&mut api.output);
        texts.extend(api.pods.iter_mut().map(|pods| &mut pods.what));
    }
    if let Some(found) = details.assessment.as_deref_mut() {
        if !is_own {
            // They may retell that team's state and changes without a name.
            (found.observations, found.rejected, found.why) = Default::default();
        }
        if !mask.shows(&found.place) {
            found.place = ServiceId::new(found.place.cluster.clone(), "", HIDDEN_NAME);
        }
        found.parties.retain(|service| mask.shows(service));
        found.error.take_if(|(service, _)| !mask.shows(service));
        found
            .log_patterns
            .retain(|(service, _)| mask.shows(service));
        found.observations.retain(|text| !hides(text));
        texts.extend(
            [&mut found.meaning, &mut found.why, &mut found.check]
                .into_iter()
                .flatten(),
        );
        texts.extend(
            [&mut found.costs, &mut found.unchecked, &mut found.rejected]
                .into_iter()
                .flatten(),
        );
        quotations.extend(found.error.iter_mut().map(|(_, text)| text));
        quotations.extend(found.log_patterns.iter_mut().map(|(_, one)| &mut one.text));
    }
    for text in texts {
        *text = restricted(text);
    }
    for text in quotations.into_iter().filter(|text| hides(text)) {
        *text = restricted(text).as_str().into();
    }
}

fn restrict_diagnosis(diagnosis: &mut Diagnosis, mask: &NameMask<'_>) {
    diagnosis.sentence = mask.apply(&diagnosis.sentence);
    diagnosis.evidence.retain(|one| mask.shows_text(&one.text));
    diagnosis.ranking.retain(|one| mask.shows(&one.service));
    diagnosis.opinions.clear();
    let named = diagnosis.named_cause().map(|(cause, _)| cause);
    match &mut diagnosis.verdict {
        Verdict::Offer { action, .. } if !mask.shows(&action.service) => {
            diagnosis.verdict = match named {
                Some(cause) => Verdict::Cause {
                    cause,
                    service: ServiceId::new(action.service.cluster.clone(), "", HIDDEN_NAME),
                    action: None,
                },
                None => Verdict::Abstained {
                    why: Abstention::LeftToPerson,
                },
            };
        }
        Verdict::Offer { reasons, .. } => {
            for text in reasons.iter_mut().filter_map(ApprovalReason::text_mut) {
                *text = mask.apply(text);
            }
        }
        Verdict::Cause {
            service, action, ..
        } => {
            action.take_if(|action| !mask.shows(&action.service));
            if !mask.shows(service) {
                *service = ServiceId::new(service.cluster.clone(), "", HIDDEN_NAME);
            }
        }
        Verdict::Abstained { why } => match why {
            Abstention::Contradicted { why }
            | Abstention::SelfHealing { why }
            | Abstention::TooEarly { why } => *why = mask.apply(why),
            _ => {}
        },
    }
}

/// Removes from an incident's curves what the caller may not see.
pub fn restrict_curves(curves: &mut IncidentCurves, record: &IncidentRecord, access: &Access) {
    let mask = NameMask::new(access, services_named_in(record));
    curves.curves.retain(|curve| mask.shows(&curve.service));
    for curve in &mut curves.curves {
        curve.series = mask.apply(&curve.series);
    }
    curves
        .passages
        .retain(|passage| !is_withdrawn_document(&passage.document));
    curves.changes.retain(|change| mask.shows(&change.service));
    curves
        .blast_radius
        .retain(|(service, _)| mask.shows(service));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::records::viewer_of;

    #[test]
    fn hides_names_pods_and_hosts_of_other_teams_only() {
        let related = [
            ServiceId::new("east", "shop", "cart"),
            ServiceId::new("east", "shop", "db-proxy"),
            ServiceId::new("east", "bank", "StatefulSet/db"),
            ServiceId::new("east", "bank", "cart"),
        ];
        let access = viewer_of(&[], &["shop"]);
        let mask = NameMask::new(&access, &related);
        let text = "cart-7f calls db-proxy, db (db-0 at db.bank.svc), east/hr/payroll, east/shop/cart \
                    and bank/cart.";
        assert_eq!(
            mask.apply(text).replace(HIDDEN_NAME, "X"),
            "cart-7f calls db-proxy, X (X at X), X, east/shop/cart and X."
        );
        let everything = viewer_of(&[], &[]);
        assert_eq!(NameMask::new(&everything, &related).apply(text), text);
    }

    #[test]
    fn hides_a_sentence_that_quotes_another_teams_error() {
        let mut record = crate::tests::records::sample_incident(1);
        let diagnosis = record.diagnosis.as_mut().unwrap();
        diagnosis.sentence = "New error in db: private".into();
        diagnosis.details.new_error =
            Some((ServiceId::new("east", "bank", "db"), "private".into()));
        let shown = restrict_incident(&record, &viewer_of(&[], &["shop"])).unwrap();
        assert!(!serde_json::to_string(&shown).unwrap().contains("private"));
    }

    #[test]
    fn hides_another_teams_error_that_was_stored_only_in_the_sentence() {
        let mut record = crate::tests::records::sample_incident(1);
        let other = ServiceId::new("east", "bank", "vault");
        record.incident.services.push(other);
        let diagnosis = record.diagnosis.as_mut().unwrap();
        diagnosis.sentence = "It fails. New error in vault: private. Next: kubectl get pods".into();
        diagnosis.details = Details::default();
        let stored = serde_json::to_string(&record).unwrap();
        let read: IncidentRecord = serde_json::from_str(&stored).unwrap();
        assert!(read.details().new_error.is_some());
        let shown = restrict_incident(&read, &viewer_of(&[], &["shop"])).unwrap();
        let text = serde_json::to_string(&shown).unwrap();
        assert!(
            !text.contains("private") && !text.contains("vault"),
            "{text}"
        );
    }

    #[test]
    fn hides_every_quote_of_another_teams_change() {
        for (kind, namespace, name) in [("ConfigMap", "bank", "rates"), ("Namespace", "", "bank")] {
            let mut record = crate::tests::records::sample_incident(1);
            let field = serde_json::json!({
                "path": [{"key": "margin"}], "before": "absent", "after": {"json": "\"private\""},
            });
            let suspect = serde_json::json!({
                "change": {
                    "object": {"kind": kind, "namespace": namespace, "name": name, "uid": "1"},
                    "change_type": "edited", "at": 0, "fields": [field],
                },
                "workload": "east/shop/cart", "why": "", "way_back": "own_remedy",
            });
            record.suspects = vec![serde_json::from_value(suspect).unwrap()];
            let object = record.suspects[0].change.object.clone();
            let quote = record.suspects[0].sentence(record.incident.onset);
            let diagnosis = record.diagnosis.as_mut().unwrap();
            diagnosis.sentence.clone_from(&quote);
            diagnosis.evidence[0].text.clone_from(&quote);
            let details = serde_json::json!({
                "api": {"remarks": [quote], "change": quote}, "obstacle": {"other": quote},
                "blamed_change": {"object": object, "at": 0, "what": quote, "why": ""},
                "assessment": {
                    "place": "east/shop/cart", "why": quote, "error": ["east/bank/db", "private"],
                    "log_patterns": [["east/bank/db", {"text": "private"}]],
                },
            });
            diagnosis.details = serde_json::from_value(details).unwrap();
            let record = record.with_decision(Some(quote.into()));
            for (namespaces, is_shown) in [(&["shop"][..], false), (&["shop", "bank"][..], true)] {
                let shown = restrict_incident(&record, &viewer_of(&[], namespaces));
                let text = serde_json::to_string(&shown.unwrap()).unwrap();
                assert_eq!(text.contains("private"), is_shown, "{text}");
            }
        }
    }
}
