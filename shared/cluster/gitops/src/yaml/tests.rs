//! Tests that an edit changes one field and no other byte.

use super::*;
use crate::pointer;
use proptest::prelude::*;
use serde_json::{Value, json};

const MANIFEST: &str = "\
# The shop's cart.
apiVersion: v1
kind: Service
metadata: {name: cart}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cart   # as everywhere
  labels: {app: cart, tier: \"1\"}
spec:
  replicas: 3  # see the capacity plan

  # one at a time
  strategy:
    rollingUpdate: {}
  template:
    spec:
      containers:
      - name: proxy
        image: proxy:1
        args: [\"--listen\", '0.0.0.0:80']
      - image: 'cart:2'
        name: cart
        command:
        - sh
        - -c
        - |
          echo one
            two

        # what it may use
        resources:
          limits:
            memory: \"512Mi\" # measured
          requests:
            cpu: 250m
        env: []
  # the end
---
kind: ConfigMap
data:
  text: |
    replicas: 3
";

fn parse_document(text: &str, index: usize) -> Value {
    documents(text).unwrap().remove(index)
}

/// Sets a field, checks that nothing else changed, and returns the new text.
fn set_field_and_verify(text: &str, index: usize, pointer: &str, to: &Value) -> String {
    let made = set_field(text, index, pointer, to).unwrap();
    let mut expected = parse_document(text, index);
    pointer::set_at_pointer(&mut expected, pointer, to).unwrap();
    assert_eq!(parse_document(&made, index), expected, "{made}");
    made
}

/// Returns the lines that went, and those that came.
fn lines_between(from: &str, to: &str) -> (Vec<String>, Vec<String>) {
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    let (mut old, mut new) = (lines(from), lines(to));
    let same_before = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    old.drain(..same_before);
    new.drain(..same_before);
    while !old.is_empty() && old.last() == new.last() {
        old.pop();
        new.pop();
    }
    (old, new)
}

/// Sets a field of the Deployment.
fn changed_lines(pointer: &str, to: Value) -> (Vec<String>, Vec<String>) {
    lines_between(MANIFEST, &set_field_and_verify(MANIFEST, 1, pointer, &to))
}

fn in_container(index: usize, path: &str) -> String {
    format!("/spec/template/spec/containers/{index}/{path}")
}

#[test]
fn keeps_scalar_style_and_comment() {
    let (old, new) = changed_lines("/spec/replicas", json!(5));
    assert_eq!(old, ["  replicas: 3  # see the capacity plan"]);
    assert_eq!(new, ["  replicas: 5  # see the capacity plan"]);
    let (_, new) = changed_lines(&in_container(1, "resources/limits/memory"), json!("1Gi"));
    assert_eq!(new, ["            memory: \"1Gi\" # measured"]);
    // Text that looks like a number is quoted.
    let (_, new) = changed_lines(&in_container(1, "resources/requests/cpu"), json!("2"));
    assert_eq!(new, ["            cpu: \"2\""]);
    let (_, new) = changed_lines(&in_container(1, "image"), json!("cart:3"));
    assert_eq!(new, ["      - image: 'cart:3'"]);
}

#[test]
fn inserts_missing_fields() {
    let lines = [
        "        resources:",
        "          limits:",
        "            memory: 1Gi",
    ];
    for (pointer, expected) in [
        (in_container(1, "resources/requests/memory"), &lines[2..]),
        (in_container(0, "resources/limits/memory"), &lines[..]),
    ] {
        let (old, new) = changed_lines(&pointer, json!("1Gi"));
        assert!(old.is_empty() && new == expected, "{old:?} to {new:?}");
    }
    let at = "/spec/template/metadata/annotations/kubectl.kubernetes.io~1restartedAt";
    let lines = [
        "    metadata:",
        "      annotations:",
        "        kubectl.kubernetes.io/restartedAt: \"2023-11-14T22:13:20Z\"",
    ];
    assert_eq!(changed_lines(at, json!("2023-11-14T22:13:20Z")).1, lines);
    let (_, new) = changed_lines("/metadata/labels/new", json!("yes"));
    assert_eq!(new, ["  labels: {app: cart, tier: \"1\", new: \"yes\"}"]);
    let (_, new) = changed_lines("/spec/strategy/rollingUpdate/maxSurge", json!(1));
    assert_eq!(new, ["    rollingUpdate: {maxSurge: 1}"]);
    for (text, pointer, expected) in [
        ("spec:\n  a: 1", "/spec/b", "spec:\n  a: 1\n  b: 2\n"),
        ("a: |\n  text\n\n", "/b", "a: |\n  text\nb: 2\n\n"),
        ("a: 1\r\nb: 2\r\n", "/c", "a: 1\r\nb: 2\r\nc: 2\r\n"),
    ] {
        assert_eq!(set_field_and_verify(text, 0, pointer, &json!(2)), expected);
    }
}

#[test]
fn removes_inserted_fields() {
    for pointer in [
        "/spec/template/spec/containers/1/resources/requests/memory",
        "/spec/template/spec/containers/0/resources/limits/memory",
        "/spec/paused",
    ] {
        let made = set_field_and_verify(MANIFEST, 1, pointer, &json!("x"));
        assert_eq!(
            set_field_and_verify(&made, 1, pointer, &Value::Null),
            MANIFEST
        );
    }
}

#[test]
fn edits_beside_anchors_and_in_blocks() {
    let anchored = "a: &b {x: 1, z: 2}\n";
    for (text, pointer, expected) in [
        ("a: &x 1\nb: *x\n", "/b", "a: &x 1\nb: 5\n"),
        ("a: &x 1 # one\n", "/a", "a: &x 5 # one\n"),
        (
            &format!("{anchored}c: *b\n"),
            "/c/x",
            &format!("{anchored}c:\n  x: 5\n  z: 2\n"),
        ),
        (
            &format!("{anchored}c:\n  <<: *b\n"),
            "/c/x",
            &format!("{anchored}c:\n  <<: *b\n  x: 5\n"),
        ),
        ("a: # none\nb: 1\n", "/a/c", "a: # none\n  c: 5\nb: 1\n"),
        (
            "a: |\n  b:\n    c: 1\nd: 1\n",
            "/a/b/e",
            "a: |\n  b:\n    c: 1\n    e: 5\nd: 1\n",
        ),
        ("# no values yet", "/a/b", "# no values yet\na:\n  b: 5\n"),
    ] as [(&str, &str, &str); _]
    {
        assert_eq!(set_field(text, 0, pointer, &json!(5)).unwrap(), expected);
    }
}

#[test]
fn refuses_what_it_cannot_reach() {
    for (text, pointer, word) in [
        ("a: [1]\n", "/a/7", "no such item"),
        ("a: 1\n", "/a/b", "scalar"),
    ] {
        let why = set_field(text, 0, pointer, &json!("x")).unwrap_err();
        assert!(why.contains(word), "{text:?} {pointer}: {why}");
    }
    assert!(documents("a: {{ .Values.x }}\n").is_err());
    assert!(documents(&"[".repeat(10_000)).is_err());
    assert!(documents(&"- ".repeat(10_000)).is_err());
}

#[test]
fn appends_list_item() {
    for (text, expected) in [
        ("r:\n- a # x\n\nn: s\n", "r:\n- a # x\n- b\n\nn: s\n"),
        ("r:\n  - a", "r:\n  - a\n  - b\n"),
        ("r: [a]\n", "r: [a, b]\n"),
        ("r: []\n", "r: [b]\n"),
        ("n: s\n", "n: s\nr: [b]\n"),
    ] {
        assert_eq!(append_list_item(text, "r", &json!("b")).unwrap(), expected);
    }
}

#[test]
fn emitted_yaml_round_trips() {
    let object = json!({"a": {"b": [{"c": 1, "d": [{"e": "x"}, {"e": "no"}]}, {}], "f": {}}, "g": "1e3", "h": "a: b", "i": null, "j": "2020-01-01"});
    assert_eq!(parse_document(&to_block_yaml(&object), 0), object);
}

/// Generates manifests in many different styles.
fn arbitrary_manifest() -> impl Strategy<Value = String> {
    let note = prop_oneof![Just(""), Just("  # why"), Just(" # a: b")];
    let quote = prop_oneof![Just(""), Just("'"), Just("\"")];
    let gap = prop_oneof![
        Just(""),
        Just("\n"),
        Just("  # replicas: 7\n"),
        Just("\n# left: here\n\n")
    ];
    let end = prop_oneof![Just("\n"), Just("\r\n")];
    (
        0..40u32,
        note,
        quote,
        gap,
        1..5usize,
        any::<bool>(),
        any::<bool>(),
        end,
    )
        .prop_map(|(replicas, note, quote, gap, indent, dashed, flow, end)| {
            let (i, dash) = (
                " ".repeat(indent),
                if dashed {
                    " ".repeat(indent)
                } else {
                    String::new()
                },
            );
            let limits = if flow {
                format!(
                    "resources: {{limits: {{memory: {quote}{replicas}Mi{quote}}}, requests: \
                     {{cpu: 250m}}}}{note}\n"
                )
            } else {
                format!(
                    "resources:\n{i}{i}{dash}  {i}limits:{note}\n{i}{i}{dash}  {i}{i}memory: {quote}{replicas}Mi{quote}{note}\n"
                )
            };
            format!(
                "kind: Deployment{note}\nspec:\n{i}replicas: {replicas}{note}\n{gap}{i}template:\n{i}{i}text: |\n{i}{i}{i}replicas: 9\n\n{i}{i}{i}  x\n{gap}{i}{i}containers:\n\
                 {i}{i}{dash}- name: proxy\n{gap}{i}{i}{dash}- name: cart{note}\n{i}{i}{dash}  {limits}{gap}---\nkind: Other\nspec: {{replicas: {replicas}}}\n"
            )
            .replace('\n', end)
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn exactly_the_field_changes_and_other_lines_stay(text in arbitrary_manifest(), to in 0..100u32, which in 0..4usize) {
        let (pointer, new) = [
            ("/spec/replicas", json!(to)),
            ("/spec/template/containers/1/resources/limits/memory", json!(format!("{to}Gi"))),
            ("/spec/template/containers/0/resources/limits/memory", json!(format!("{to}Gi"))),
            ("/spec/template/metadata/annotations/a.b~1c", json!("2023-11-14T22:13:20Z")),
        ][which].clone();
        let made = set_field_and_verify(&text, 0, pointer, &new);
        prop_assert_eq!(parse_document(&made, 1), parse_document(&text, 1));
        let (old, new) = lines_between(&text, &made);
        // An edit replaces one line or adds up to three.
        prop_assert!(old.len() <= 1 && new.len() <= 3 && (old.is_empty() || new.len() == 1), "{old:?} {new:?}");
        prop_assert_eq!(made.contains("\r\n"), text.contains("\r\n"));
        if text.contains("\r\n") {
            prop_assert_eq!(made.matches('\n').count(), made.matches("\r\n").count());
        }
    }

    #[test]
    fn arbitrary_text_never_panics(text in "[a-c:{}&*!|>\\[\\]\"'#\n \\-~,<]{0,60}", pointer in "(/[a-c0-1]){1,3}") {
        if let Ok(made) = set_field(&text, 0, &pointer, &json!("x")) {
            prop_assert!(made.len() + 1 >= text.len().saturating_sub(60));
        }
        drop(set_field(&text, 0, &pointer, &Value::Null));
        drop(append_list_item(&text, "a", &json!("b")));
    }
}
