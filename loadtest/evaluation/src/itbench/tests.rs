//! Tests with a small handwritten data set in the benchmark's format.

use super::read::read_scenarios;
use super::{ItBenchError, ItBenchReport, ScenarioOutcome, ScenarioResult, evaluate};
use crate::DatasetError;
use crate::sample_set::SampleSet;

/// Ground truth nested under `spec`. The root cause is a pod that is not ready and has an alias.
/// Other services show symptoms too.
const UNREADY_POD_GROUND_TRUTH: &str = r"
kind: GroundTruth
spec:
  alerts:
    - {id: KubePodNotReady, group_id: ad-pod-1}
    - {id: KubeContainerWaiting, group_id: ad-pod-1}
    - {id: HighRequestErrorRate, group_id: frontend-service-1, metadata: {description: it suffers}}
    - {id: HighRequestErrorRate, group_id: frontend-proxy-service}
    - {id: NoDatabaseOperations, group_id: frontend-service-1}
    - {id: KubePodCrashLooping}
  aliases:
    - [ad-service-1, ad-pod-1]
  groups:
    - {id: ad-deployment, kind: Deployment, namespace: otel-demo, filter: ['adservice-.*'], root_cause: true}
    - {id: ad-pod-1, kind: Pod, namespace: otel-demo, filter: ['ad-.*']}
    - {id: ad-service-1, kind: Service, namespace: otel-demo, filter: ['ad\b']}
    - {id: frontend-service-1, kind: Service, namespace: otel-demo, filter: ['frontend\b']}
";

/// Ground truth at the top level of the file. The root cause is a feature flag, and one alert is
/// about the object that injects the fault.
const FEATURE_FLAG_GROUND_TRUTH: &str = r"
alerts:
  - {id: HighRequestErrorRate, group_id: payment-service-1}
  - {id: HighRequestErrorRate, group_id: chaos}
  - {id: SomethingNew, group_id: payment-service-1}
aliases:
  - [flags, flagged]
  - [flagged, payment-service-1]
groups:
  - {id: flags, kind: ConfigMap, namespace: otel-demo, name: flagd-config, root_cause: true}
  - {id: payment-service-1, kind: Service, namespace: otel-demo, filter: payment\b}
  - {id: chaos, kind: NetworkChaos, namespace: chaos-mesh, filter: ['.*checkout.*']}
";

/// Another application, with only an alert that Picket does not know.
const OTHER_APPLICATION_GROUND_TRUTH: &str = r"
alerts:
  - {id: HighKafkaConsumerLag, group_id: cart}
groups:
  - {id: cart, kind: Service, namespace: other-shop, filter: ['cart\b'], root_cause: true}
";

const FIRST_TRUTH: &str = "groundtruth/a.yaml";

fn sample() -> SampleSet {
    SampleSet::of([
        (FIRST_TRUTH, UNREADY_POD_GROUND_TRUTH),
        ("groundtruth/b.yaml", FEATURE_FLAG_GROUND_TRUTH),
        ("groundtruth/c.yaml", OTHER_APPLICATION_GROUND_TRUTH),
        ("scenarios/a.json", r#"{"category": "sre", "alerts": []}"#),
        ("scenarios/d.json", r#"{"category": "finops"}"#),
        ("faults/1.json", "read by nobody"),
    ])
}

fn error_of(set: &SampleSet) -> ItBenchError {
    evaluate(&set.open(), |_, _| ()).unwrap_err()
}

#[test]
fn scores_rankable_scenarios_and_counts_the_rest() {
    let mut progress = Vec::new();
    let report = evaluate(&sample().open(), |done, total| progress.push((done, total))).unwrap();
    assert_eq!(progress, [(1, 4), (2, 4), (3, 4), (4, 4)]);
    let json = serde_json::to_value(&report).unwrap();
    let expected = serde_json::json!({
        "scenarios": 4, "cases": 1, "not_rankable": 1, "no_alerts": 1, "no_truth": 1,
        "alerts": 10, "alerts_unknown": 3, "alerts_unplaced": 2,
        "top1": 1.0, "top3": 1.0, "named": 0, "abstained": 2, "acts_proposed": 0, "acts_wrong": 0,
    });
    for (key, expected) in expected.as_object().unwrap() {
        assert_eq!(json[key], *expected, "{key}: {report:?}");
    }
    assert!(
        (report.top1_by_chance - 1.0 / 3.0).abs() < 1e-9,
        "{report:?}"
    );
    let [ad, flag, elsewhere, untold] = report.judged.as_slice() else {
        panic!("{report:?}")
    };
    assert_eq!(ad.first.as_deref(), Some("ad"));
    assert_eq!((ad.position, ad.ranked), (Some(1), 3));
    assert_eq!(ad.category.as_deref(), Some("sre"));
    assert_eq!(
        (flag.outcome, &flag.right),
        (ScenarioOutcome::NotRankable, &vec!["payment".to_owned()])
    );
    assert_eq!(
        (elsewhere.outcome, untold.outcome),
        (ScenarioOutcome::NoAlerts, ScenarioOutcome::NoTruth)
    );
    assert_eq!(untold.category.as_deref(), Some("finops"));
}

#[test]
fn counts_wrong_causes_and_actions() {
    use ScenarioOutcome::{Case, NoAlerts, NotRankable};
    let one = |outcome, position, named: Option<bool>, act: Option<bool>| ScenarioResult {
        outcome,
        position,
        named: named.map(|_| "cart".to_owned()),
        named_wrong: named == Some(false),
        act: act.map(|_| "rollout_restart cart".to_owned()),
        act_wrong: act == Some(false),
        ..ScenarioResult::default()
    };
    let judged = vec![
        one(Case, Some(1), Some(true), Some(true)),
        one(Case, Some(3), Some(false), None),
        one(Case, None, None, None),
        one(NotRankable, Some(1), Some(false), Some(false)),
        one(NoAlerts, None, None, None),
    ];
    let mut report = ItBenchReport {
        judged,
        ..ItBenchReport::default()
    };
    report.compute_totals();
    assert_eq!((report.top1, report.top3), (1.0 / 3.0, 2.0 / 3.0));
    assert_eq!(
        (report.named, report.named_wrong, report.abstained),
        (3, 2, 1)
    );
    assert_eq!((report.acts_proposed, report.acts_wrong), (2, 1));
}

#[test]
fn errors_include_file_and_key() {
    let corrupt = |file, from, to| error_of(&sample().replacing(file, from, to)).to_string();
    let filter = "['adservice-.*']";
    let alert = "{id: KubePodNotReady, group_id: ad-pod-1}";
    for (from, to, key) in [
        ("id: ad-deployment, ", "", "spec.groups[0].id"),
        ("otel-demo", "[1]", "spec.groups[0].namespace"),
        (filter, "{}", "spec.groups[0].filter"),
        (filter, "[ok, 7]", "spec.groups[0].filter[1]"),
        ("true", "often", "spec.groups[0].root_cause"),
        (alert, "KubePodNotReady", "spec.alerts[0].id"),
        ("ad-pod-1}", "{}}", "spec.alerts[0].group_id"),
        ("ad-pod-1]", "[ad-pod-1]]", "spec.aliases[0][1]"),
        ("  groups:", "  members:", "spec.groups"),
        ("  groups:", "  groups: {", "line"),
    ] {
        let message = corrupt(FIRST_TRUTH, from, to);
        let is_precise = message.contains(FIRST_TRUTH) && message.contains(key);
        assert!(is_precise && !message.contains('\n'), "{key}: {message}");
    }
    assert!(corrupt("scenarios/a.json", "\"sre\"", "5").contains("scenarios/a.json: category"));
    assert!(corrupt("scenarios/a.json", "}", "").contains("scenarios/a.json, line 1"));
}

#[test]
fn rejects_malformed_and_oversized_input() {
    let set = sample();
    let refused = |bytes: &[u8]| {
        set.write(FIRST_TRUTH, bytes);
        error_of(&set).to_string()
    };
    assert!(refused(b"a\xff").contains("UTF-8"));
    assert!(refused(&vec![b' '; (1 << 20) + 1]).contains("longer than"));
    assert!(
        refused(format!("groups: [{}]", "1,".repeat(501)).as_bytes()).contains("more than 500")
    );
    refused("[".repeat(100_000).as_bytes());
    refused("a: ".repeat(100_000).as_bytes());
    let doubled: String = (1..40)
        .map(|n| format!("a{n}: &a{n} [*a{}, *a{}]\n", n - 1, n - 1))
        .collect();
    refused(format!("a0: &a0 [x]\n{doubled}").as_bytes());
    for end in (0..UNREADY_POD_GROUND_TRUTH.len()).step_by(7) {
        set.write(FIRST_TRUTH, &UNREADY_POD_GROUND_TRUTH[..end]);
        drop(read_scenarios(&set.open()));
    }
}

#[test]
fn rejects_missing_or_duplicate_ground_truth() {
    let set = sample();
    set.write("groundtruth/a.yml", UNREADY_POD_GROUND_TRUTH);
    let message = error_of(&set).to_string();
    assert!(message.contains("duplicate ground truth"), "{message}");
    std::fs::remove_dir_all(set.path("groundtruth")).unwrap();
    let error = error_of(&set);
    assert!(
        matches!(error, ItBenchError::Dataset(DatasetError::Missing { .. })),
        "{error}"
    );
}
