//! Follows the samples of queues to their anomalies.

use super::PrometheusSampleConverter;
use super::tests::sample;
use crate::{CorrelationSettings, Correlator, DetectionSettings, Detector, IncidentEvent};
use picket_core::config::OwnQueueMetric;
use picket_core::graph::ServiceGraph;
use picket_core::harm::{BACKLOG_GROWING, Urgency};
use picket_core::time::Timestamp;

#[test]
fn a_stalled_consumer_pages_with_the_name_of_its_queue() {
    let own = [OwnQueueMetric {
        length: "jobs_waiting".into(),
        consumed: "jobs_done_total".into(),
        queue_label: "tube".into(),
    }];
    for (length, other, labels, service, queue) in [
        (
            "redis_key_size",
            "redis_connected_clients",
            "key=mail",
            "broker",
            Some("mail"),
        ),
        (
            "rabbitmq_queue_messages_ready",
            "rabbitmq_global_messages_acknowledged_total",
            "",
            "broker",
            None,
        ),
        (
            "celery_queue_length",
            "celery_task_started_total",
            "queue_name=mail",
            "broker",
            Some("mail"),
        ),
        (
            "kafka_consumergroup_lag_sum",
            "kafka_consumergroup_current_offset_sum",
            "consumergroup=invoice topic=orders",
            "invoice",
            Some("invoice/orders"),
        ),
        (
            "kafka_consumergroup_lag_sum",
            "up",
            "consumergroup=other topic=orders",
            "broker",
            Some("other/orders"),
        ),
        (
            "jobs_waiting",
            "jobs_done_total",
            "tube=mail",
            "broker",
            Some("mail"),
        ),
    ] {
        let mut converter = PrometheusSampleConverter::default().with_queue_metrics(&own);
        let mut detector = Detector::new(DetectionSettings {
            queue_metrics: own.to_vec(),
            ..DetectionSettings::default()
        });
        for scrape in 0..50 {
            let at_s = 1_700_000_000 + 30 * scrape;
            let waiting = if scrape < 45 { (scrape - 30).max(0) } else { 0 };
            for (name, value) in [
                ("kube_deployment_spec_replicas deployment=invoice", 1),
                (other, 15 * (scrape - waiting)),
                (length, 15 * waiting),
            ] {
                let series = format!("{name} namespace=shop pod=broker-0 {labels}");
                if (name, value) != ("redis_key_size", 0) {
                    let signal = sample(&series, at_s, value as f64);
                    converter.convert(&signal, &mut |signal| detector.observe(signal));
                }
            }
            let found = detector.tick(Timestamp(at_s * 1_000));
            let backlog = found.iter().find(|one| one.symptom == BACKLOG_GROWING);
            if (35..45).contains(&scrape) {
                let one = backlog.expect(length);
                assert_eq!(
                    (one.service.workload_name(), one.object.as_deref()),
                    (service, queue)
                );
                assert_eq!(one.harm.as_ref().unwrap().urgency, Urgency::Page);
                assert!(!detector.has_recovered([one], one.last_seen));
            } else if !(31..47).contains(&scrape) {
                assert_eq!(backlog, None, "{length}");
            }
        }
    }
}

#[test]
fn a_consumer_that_stops_an_hour_after_another_gets_its_own_incident() {
    let case =
        include_str!("../../../../../tests/fixtures/cases/76-second-consumer-stops/groups.json");
    let case: serde_json::Value = serde_json::from_str(case).unwrap();
    let mut converter = PrometheusSampleConverter::default();
    let mut detector = Detector::new(DetectionSettings::default());
    let mut correlator = Correlator::new(CorrelationSettings::default(), "east".into());
    correlator.set_reporting_interval(60_000);
    let mut opened = Vec::new();
    for minute in 0..60 * case["hours"].as_i64().unwrap() {
        let at_s = 1_700_000_000 + 60 * minute;
        for (name, group) in case["groups"].as_object().unwrap() {
            let number = |key: &str| group[key].as_i64().unwrap_or(0);
            let stalled_min = (minute - number("from_minute")).max(0);
            let lag = stalled_min * number("a_minute") * number("stalled") / number("partitions");
            let topic = group["topic"].as_str().unwrap();
            let labels = format!("pod=exporter-1 consumergroup={name} topic={topic}");
            let mut samples = vec![
                (format!("kafka_consumergroup_lag_sum {labels}"), lag),
                (
                    format!("kafka_consumergroup_current_offset_sum {labels}"),
                    minute * number("a_minute") - lag,
                ),
            ];
            if group["has_deployment"] != false {
                samples.push((
                    format!("kube_deployment_spec_replicas deployment={name}"),
                    1,
                ));
            }
            for (series, value) in samples {
                let signal = sample(&format!("{series} namespace=shop"), at_s, value as f64);
                converter.convert(&signal, &mut |signal| detector.observe(signal));
            }
        }
        let now = Timestamp(at_s * 1_000);
        let anomalies = detector.tick(now);
        for event in correlator.ingest(&anomalies, &ServiceGraph::default(), None, now, now) {
            if let IncidentEvent::Opened(incident) = event {
                opened.push((incident.service.name, minute));
            }
        }
    }
    opened.sort();
    let names: Vec<_> = opened.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["indexer", "sender"]);
    assert!((300..=303).contains(&opened[1].1), "{opened:?}");
    let mut open = correlator.open_incidents();
    assert!(open.all(|incident| incident.services.len() == 1));
}
