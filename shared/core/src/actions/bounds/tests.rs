use super::cases::cases;
use super::*;
use crate::change::FieldPath;
use crate::kinds::change::tests::{APP, edit, step, web};
use crate::steps::SealedValue;
use serde_json::json;

#[track_caller]
fn assert_answer(answer: Result<(), Message>, refusal: Option<&str>, name: &str) {
    match (answer.map_err(String::from), refusal) {
        (Ok(()), None) => {}
        (Err(why), Some(part)) if why.contains(part) => {}
        (answer, _) => panic!("{name}: expected {refusal:?}, got {answer:?}"),
    }
}

#[test]
fn whole_objects_pass_the_shared_table() {
    for case in cases() {
        let answer = check_difference(&case.kind, &case.before, &case.after);
        assert_answer(answer, case.refusal.as_deref(), &case.name);
    }
}

#[test]
fn coarse_edits_get_the_answers_of_whole_objects() {
    for case in cases() {
        let is_in_spec = case.before["metadata"] == case.after["metadata"];
        if is_in_spec && case.before["spec"] != case.after["spec"] {
            let whole = edit(
                "spec",
                case.before["spec"].clone(),
                case.after["spec"].clone(),
            );
            let answer = check_steps(&web(), &[step(&case.kind, "web", vec![whole])]);
            assert_answer(answer, case.refusal.as_deref(), &case.name);
        }
    }
}

#[test]
fn single_edits_are_judged_without_the_rest_of_the_object() {
    let (none, pod) = (Value::Null, "spec.template.spec");
    let extra = json!({"name": "extra", "image": "x"});
    let variable = json!({"name": "A", "value": "[hash:0123456789ab]"});
    for (start, path, from, to, refusal) in [
        (APP, "env.name=A", &none, &variable, None),
        (
            APP,
            "readinessProbe",
            &none,
            &json!({"tcpSocket": {"port": 80}}),
            None,
        ),
        (APP, "ports.name=http.hostPort", &json!(80), &none, None),
        (
            APP,
            "ports.name=http.hostPort",
            &none,
            &json!(80),
            Some("hostPort"),
        ),
        (
            APP,
            "securityContext.runAsUser",
            &json!(1),
            &none,
            Some("securityContext"),
        ),
        (
            APP,
            "env.name=A.valueFrom.secretKeyRef.key",
            &json!("a"),
            &json!("b"),
            Some("Secret"),
        ),
        (
            APP,
            "name",
            &json!("app"),
            &json!("other"),
            Some("containers"),
        ),
        (pod, "containers.name=extra", &extra, &none, None),
        (
            pod,
            "containers.name=extra",
            &none,
            &extra,
            Some("containers"),
        ),
        (
            pod,
            "volumes.name=v.configMap.name",
            &json!("a"),
            &json!("b"),
            None,
        ),
        (
            pod,
            "volumes.name=v.hostPath.type",
            &json!("File"),
            &none,
            Some("volumes"),
        ),
        (
            "spec",
            "template",
            &json!({}),
            &json!("[hash:0123456789ab]"),
            Some("template"),
        ),
        (
            "metadata",
            "generation",
            &json!(1),
            &json!(2),
            Some("metadata"),
        ),
        ("status", "replicas", &json!(1), &json!(2), Some("status")),
    ] {
        let edits = vec![edit(&format!("{start}.{path}"), from.clone(), to.clone())];
        let answer = check_steps(&web(), &[step("Deployment", "web", edits)]);
        assert_answer(answer, refusal, path);
    }
}

#[test]
fn malformed_changes_are_refused() {
    let valid = || {
        let mut created = step(
            "ConfigMap",
            "web",
            vec![edit("data.url", Value::Null, json!("a"))],
        );
        created.operation = Operation::Create;
        created.object.uid.clear();
        let scaled = step(
            "Deployment",
            "web",
            vec![edit("spec.replicas", json!(0), json!(2))],
        );
        let mut restarted = step("Deployment", "worker", Vec::new());
        restarted.operation = Operation::PatchAndRestart;
        vec![created, scaled, restarted]
    };
    assert_eq!(check_steps(&web(), &valid()), Ok(()));
    assert_eq!(check_steps(&web(), &valid()[2..]), Ok(()));
    let spoilers: [fn(&mut Vec<ObjectStep>); 14] = [
        Vec::clear,
        |steps| steps.reverse(),
        |steps| steps.insert(1, steps[1].clone()),
        |steps| {
            let copy = |number| {
                step(
                    "StatefulSet",
                    &format!("s{number:02}"),
                    steps[1].edits.clone(),
                )
            };
            let more: Vec<_> = (0..STEPS_MAX).map(copy).collect();
            steps.extend(more);
        },
        |steps| {
            steps[0].edits = vec![edit(
                "data.a",
                Value::Null,
                json!("a".repeat(CHANGE_BYTES_MAX)),
            )]
        },
        |steps| steps[0].object.namespace = "other".into(),
        |steps| steps[0].object.name = "../secrets".into(),
        |steps| steps[0].object.uid = "1".into(),
        |steps| {
            steps[0]
                .edits
                .push(edit("metadata.name", Value::Null, json!("other")))
        },
        |steps| steps[2].operation = Operation::Patch,
        |steps| steps[1].edits.push(edit("spec", json!({}), json!({}))),
        |steps| steps[1].edits[0].from = FieldValue::Json("{".into()),
        |steps| steps[1].edits[0].path = FieldPath::of_keys(&["spec"; 2_000]),
        |steps| {
            let sealed = vec![SealedValue {
                path: FieldPath::of_keys(&["spec", "template"]),
                ciphertext: String::new(),
            }];
            let value = FieldValue::Json("2".into());
            steps[1].edits[0].to = Source::Earlier { value, sealed };
        },
    ];
    for (index, spoil) in spoilers.into_iter().enumerate() {
        let mut steps = valid();
        spoil(&mut steps);
        assert!(check_steps(&web(), &steps).is_err(), "{index}");
    }
}
