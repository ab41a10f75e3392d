use super::*;

#[tokio::test]
async fn expired_certificate_is_an_outage_unlike_one_that_was_never_issued() {
    for (has_expired, severity) in [(true, Severity::Two), (false, Severity::Three)] {
        let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
        let problems = [ClusterProblem {
            symptom: Some(Symptom::CertificateExpiring),
            facts: Some(Box::new(ApiFacts {
                has_expired,
                ..ApiFacts::default()
            })),
            ..sample_problem("Certificate/web", false)
        }];
        update_incidents(&mut incidents, &bus, &problems, false, PAGE_GRACE_MS).await;
        let pages = ProblemPage::list_for_cluster(&bus, &"east".into()).await;
        assert_eq!(pages.unwrap()[0].severity, severity);
    }
}
