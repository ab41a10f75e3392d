//! Tests the conversion of query results to signals.

use super::{into_point, matrix_response, reply};
use crate::answer::series_from_reply;
use crate::intervals::Intervals;
use crate::measures::all_metric_queries;
use crate::reader::MetricReader;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, MetricValue};
use picket_core::time::Timestamp;

/// Converts a response with the last query whose source begins with `source`.
fn convert_response(source: &str, answer: &str) -> Vec<MetricPoint> {
    let measure = all_metric_queries(&[])
        .into_iter()
        .rfind(|measure| measure.source.starts_with(source) && !measure.query.contains("waypoint"))
        .unwrap();
    let (readers, mut intervals) = ([MetricReader::new(measure)], Intervals::default());
    let series = series_from_reply(&reply(200, answer), false).unwrap();
    intervals.add(&"east".into(), &readers, vec![series]);
    let signals = std::iter::from_fn(|| intervals.take_next(&readers)).flat_map(|(_, all)| all);
    signals.map(into_point).collect()
}

#[test]
fn prefers_exported_pod_labels() {
    let labels = r#""container":"main","exported_container":"cart","exported_namespace":"shop","exported_pod":"cart-7d4b9c6f5-x2x9k","last_terminated_reason":"OOMKilled","namespace":"monitoring","pod":"ksm-1""#;
    let got = convert_response(
        "kube_pod_container_status_restarts",
        &matrix_response(labels, r#"[1797988350,"1"]"#),
    );
    let resource = &got[0].resource;
    assert_eq!(resource.service, ServiceId::new("east", "shop", ""));
    assert_eq!(resource.pod.as_deref(), Some("cart-7d4b9c6f5-x2x9k"));
    assert_eq!(
        resource.attributes["k8s.container.status.last_terminated_reason"],
        "OOMKilled"
    );
    assert_eq!(resource.attributes["k8s.container.name"], "cart");
    assert_eq!(got[0].at, Timestamp(1_797_988_350_000));
    assert_eq!(got[0].value, MetricValue::Gauge { value: 1.0 });
}

#[test]
fn deployment_label_names_the_workload() {
    let got = convert_response(
        "kube_deployment_spec",
        &matrix_response(r#""deployment":"cart","namespace":"shop""#, r#"[1,"2"]"#),
    );
    assert_eq!(
        got[0].resource.service,
        ServiceId::new("east", "shop", "cart")
    );
}

#[test]
fn skips_non_finite_values() {
    let answer = matrix_response(
        r#""namespace":"shop","pod":"db-0""#,
        r#"[1,"NaN"],[2,"0.2"],[3,"+Inf"]"#,
    );
    let got = convert_response("container_cpu_usage", &answer);
    assert_eq!(
        got.iter().map(|point| point.at).collect::<Vec<_>>(),
        [Timestamp(2_000)]
    );
}

#[test]
fn series_without_a_pod_or_workload_are_left_out() {
    let answer = matrix_response(r#""namespace":"""#, r#"[1,"5"]"#);
    assert_eq!(convert_response("container_memory", &answer), []);
}

#[test]
fn request_buckets_become_one_histogram() {
    let one = |le: &str, count: u32| {
        format!(
            r#"{{"metric":{{"reporter":"source","response_code":"503","le":"{le}","namespace":"shop","destination_service_name":"pay","destination_service_namespace":"money","pod":"cart-1"}},"values":[[30,"{count}"]]}}"#
        )
    };
    let result = [one("+Inf", 10), one("100", 4), one("25", 1), one("25.0", 1)].join(",");
    let answer =
        format!(r#"{{"status":"success","data":{{"resultType":"matrix","result":[{result}]}}}}"#);
    let got = convert_response("istio", &answer);
    assert_eq!(got.len(), 1);
    assert_eq!(got[0].unit, "ms");
    assert_eq!(got[0].attributes["peer.service"], "money/pay");
    assert_eq!(got[0].attributes["http.response.status_code"], "503");
    let MetricValue::Histogram { bounds, counts, .. } = &got[0].value else {
        panic!("{:?}", got[0].value)
    };
    assert_eq!(*bounds, [25.0, 100.0]);
    assert_eq!(*counts, [1, 3, 6]);
}
