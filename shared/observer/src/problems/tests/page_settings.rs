use super::*;
use picket_core::pages::Tuning;
use picket_core::steering::SettingChange;

/// Saves what Picket proposes for the open incident of `cart`.
fn tune_cart(incidents: &mut ProblemIncidents, is_needed: bool) {
    let record = &incidents.open[&ServiceId::new("east", "shop", "cart")];
    let change = Tuning::propose(record, is_needed, &[], &[]).unwrap().change;
    let Some(SettingChange::Save(rule)) = change else {
        panic!("{change:?}");
    };
    let named = IncidentRef::from(&record.incident);
    incidents.page_settings = vec![PageSetting::new(&named, &rule, "", "", NOW)];
}

#[tokio::test]
async fn page_setting_quiets_one_workload_until_it_is_down() {
    let mut observer = Fixture::default();
    let mut noisy = ["cart", "new"].map(|name| ClusterProblem {
        impact: Impact::Degraded,
        ..pull_problem(name, false)
    });
    let paging = ["cart needs a person", "new needs a person"];
    observer.update(&noisy, 0).await;
    assert_eq!(observer.open_incidents().await, paging);
    tune_cart(&mut observer.incidents, false);
    observer.update(&[], 5_000).await;
    observer.update(&noisy, 10_000).await;
    assert_eq!(observer.open_incidents().await, ["cart", paging[1]]);
    assert_eq!(observer.pages().await[0], "cart ended");
    noisy[0].impact = Impact::Down;
    observer.update(&noisy, 15_000).await;
    assert_eq!(observer.pages().await[0], "cart");
}

#[tokio::test]
async fn page_for_a_risk_that_a_team_asked_for_lasts_as_long_as_the_risk() {
    let mut observer = Fixture::default();
    let risk = [ClusterProblem {
        impact: Impact::AtRisk,
        ..pull_problem("cart", false)
    }];
    observer.update(&risk, 0).await;
    assert!(observer.pages().await.is_empty());
    tune_cart(&mut observer.incidents, true);
    for (problems, later_ms, page) in [
        (&risk[..], 5_000, "cart"),
        (&risk[..], 10_000, "cart"),
        (&risk[..0], 15_000, "cart ended"),
    ] {
        observer.update(problems, later_ms).await;
        assert_eq!(observer.pages().await, [page]);
    }
}
