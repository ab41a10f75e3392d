use super::*;

#[tokio::test]
async fn expired_certificate_is_an_outage_unlike_one_that_was_never_issued() {
    for (has_expired, severity) in [(true, Severity::Two), (false, Severity::Three)] {
        let mut observer = Fixture::default();
        let problems = [ClusterProblem {
            symptom: Some(Symptom::CertificateExpiring),
            facts: Some(Box::new(ApiFacts {
                has_expired,
                ..ApiFacts::default()
            })),
            ..sample_problem("Certificate/web", false)
        }];
        observer.update(&problems, PAGE_GRACE_MS).await;
        assert_eq!(observer.page_records().await[0].severity, severity);
    }
}
