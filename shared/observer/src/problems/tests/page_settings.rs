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
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let mut noisy = ["cart", "new"].map(|name| ClusterProblem {
        impact: Impact::Degraded,
        ..pull_problem(name, false)
    });
    let paging = |cart: bool| [("cart".to_owned(), cart), ("new".to_owned(), true)];
    update_incidents(&mut incidents, &bus, &noisy, false, 0).await;
    assert_eq!(open_incidents(&bus).await, paging(true));
    tune_cart(&mut incidents, false);
    update_incidents(&mut incidents, &bus, &[], false, 5_000).await;
    update_incidents(&mut incidents, &bus, &noisy, false, 10_000).await;
    assert_eq!(open_incidents(&bus).await, paging(false));
    assert_eq!(
        published_pages(&bus).await[0],
        ("cart".to_owned(), true, false)
    );
    noisy[0].impact = Impact::Down;
    update_incidents(&mut incidents, &bus, &noisy, false, 15_000).await;
    assert_eq!(
        published_pages(&bus).await[0],
        ("cart".to_owned(), false, false)
    );
}

#[tokio::test]
async fn page_for_a_risk_that_a_team_asked_for_lasts_as_long_as_the_risk() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let risk = [ClusterProblem {
        impact: Impact::AtRisk,
        ..pull_problem("cart", false)
    }];
    update_incidents(&mut incidents, &bus, &risk, false, 0).await;
    assert!(published_pages(&bus).await.is_empty());
    tune_cart(&mut incidents, true);
    for (problems, later_ms) in [
        (&risk[..], 5_000),
        (&risk[..], 10_000),
        (&risk[..0], 15_000),
    ] {
        update_incidents(&mut incidents, &bus, problems, false, later_ms).await;
        let expected = ("cart".to_owned(), problems.is_empty(), false);
        assert_eq!(published_pages(&bus).await, [expected]);
    }
}
