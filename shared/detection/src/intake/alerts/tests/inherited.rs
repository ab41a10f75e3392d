use super::*;

#[test]
fn alert_that_the_bus_has_lost_fires_until_its_sender_says_more() {
    let alert = Alert::of_deployment("QueueTooLong", "cart", 0);
    let other = Alert::of_deployment("QueueTooLong", "pay", 0);
    let mut before = AlertPipeline::new();
    before.send_firing(std::slice::from_ref(&alert));
    before.run_for_seconds(30);
    let anomalies = before.open_incidents()[0].anomalies.clone();
    for (heard, second, has_ended) in [
        (other.to_signal(100, Some(100)), 3_600, false),
        (other.to_signal(100, None), 27 * 3_600, true),
        (alert.to_signal(100, Some(100)), 200, true),
        // The bus has lost nothing, so the replay shows whether the alert fires.
        (other.to_signal(-60, None), 200, true),
    ] {
        let mut after = AlertPipeline::new().detector;
        after.inherit_anomaly(&anomalies[0]);
        after.observe(&heard);
        let found = after.has_recovered(&anomalies, at_second(second));
        assert_eq!(found, has_ended, "{heard:?}");
    }
}
