//! Objects with random content must not cause a panic.

use super::cluster::{NOW, TestCluster};
use picket_inventory::{Inventory, Kind};
use proptest::prelude::*;
use serde_json::{Value, json};

/// Generates any JSON, using field names of real objects.
fn arbitrary_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        "[a-zA-Z0-9:.%-]{0,12}".prop_map(Value::from),
        Just(json!("2026-01-05T08:00:00Z")),
        Just(json!("False")),
    ];
    let names = proptest::sample::select(vec![
        "metadata",
        "spec",
        "status",
        "conditions",
        "containers",
        "containerStatuses",
        "state",
        "lastState",
        "terminated",
        "waiting",
        "running",
        "ownerReferences",
        "type",
        "reason",
        "phase",
        "replicas",
        "name",
        "endpoints",
        "hard",
        "used",
        "template",
    ]);
    leaf.prop_recursive(5, 48, 6, move |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            proptest::collection::vec((names.clone(), inner), 0..6).prop_map(|fields| {
                Value::Object(
                    fields
                        .into_iter()
                        .map(|(name, value)| (name.to_owned(), value))
                        .collect(),
                )
            })
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn random_objects_do_not_panic(status in arbitrary_json(), spec in arbitrary_json(), kind in 0..Inventory::KINDS.len()) {
        let mut cluster = TestCluster::new();
        cluster.add_deployment("cart", std::slice::from_ref(&status));
        for kind in [Inventory::KINDS[kind], Kind::Pod] {
            cluster.put(kind, &json!({"metadata": {"namespace": "shop", "name": "any"}, "spec": spec, "status": status}));
        }
        for problem in cluster.0.problems(crate::profile().problems, NOW) {
            prop_assert!(!problem.summary.is_empty() && !problem.next_step.is_empty());
        }
    }
}
