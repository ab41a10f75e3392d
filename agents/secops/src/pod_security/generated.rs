//! Compares the checks with what a real API server has answered about generated pods.

use super::tests::findings;
use picket_core::action::Digest;
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::{Command, Stdio};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pod_security");
/// The API server refuses some as invalid, before it applies a standard.
const POD_COUNT: u32 = 2_400;
/// Every pod is judged by these versions, and by one more that depends on its number.
const MINORS: [u32; 3] = [24, 29, 34];

/// The server's reasons, as parts of its messages, with the checks that stand for each. An answer
/// has one bit for each reason.
const REASONS: [(&str, &[&str]); 15] = [
    ("privileged", &["privileged-container"]),
    ("hostProcess", &["host-process"]),
    ("host namespaces", &["host-network", "host-pid-ipc"]),
    ("hostPort", &["host-port"]),
    ("probe or lifecycle host", &["probe-host"]),
    ("AppArmor", &["unconfined-apparmor"]),
    ("seLinuxOptions", &["custom-selinux"]),
    ("procMount", &["unmasked-proc"]),
    ("sysctls", &["unsafe-sysctls"]),
    ("seccompProfile", &["unconfined-seccomp", "missing-seccomp"]),
    ("capabilities", &["added-capabilities", "kept-capabilities"]),
    ("volume", &["host-path-volume", "volume-type"]),
    ("runAsUser=0", &["root-user"]),
    ("runAsNonRoot", &["root-allowed"]),
    ("allowPrivilegeEscalation", &["privilege-escalation"]),
];

fn read(name: &str) -> String {
    std::fs::read_to_string(format!("{FOLDER}/{name}")).unwrap()
}

/// Returns the pods. Each starts from one of the bases in `parts.json` and gets a few of its changes.
fn generate() -> Vec<Value> {
    let parts: Value = serde_json::from_str(&read("parts.json")).unwrap();
    let pod = |number: u32| {
        // Unlike a library's generator, a hash gives the same numbers in every release.
        let mut draws = 0;
        let mut pick = |list: &Value| {
            draws += 1;
            let hash = Digest::of(format!("{number} {draws}").as_bytes());
            let index = usize::from_str_radix(&hash.0[..7], 16).unwrap();
            list[index % list.as_array().unwrap().len()].clone()
        };
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": pick(&parts["bases"])});
        for _ in 0..number % 3 {
            let group = pick(&parts["pod"]);
            merge(&mut pod, &pick(&group));
        }
        for _ in 0..number / 3 % 3 {
            let list = pick(&json!(["containers", "initContainers"]));
            let group = pick(&parts["container"]);
            let change = pick(&group);
            if let Some(list) = pod["spec"].get_mut(list.as_str().unwrap()) {
                merge(&mut list[0], &change);
            }
        }
        pod
    };
    (0..POD_COUNT).map(pod).collect()
}

fn merge(into: &mut Value, change: &Value) {
    match change.as_object().filter(|_| into.is_object()) {
        Some(fields) => fields
            .iter()
            .for_each(|(name, value)| merge(&mut into[name], value)),
        None => *into = change.clone(),
    }
}

fn standards_for(number: usize) -> Vec<String> {
    let minors = MINORS.into_iter().chain([number as u32 % 37 % 35]);
    minors
        .flat_map(|minor| ["baseline", "restricted"].map(|level| format!("{level}@v1.{minor}")))
        .collect()
}

fn heading(pods: &[Value]) -> String {
    format!("pods {}", Digest::of(json!(pods).to_string().as_bytes()).0)
}

#[test]
fn verdicts_and_reasons_equal_those_of_an_api_server() {
    let (pods, recording) = (generate(), read("answers.txt"));
    let mut lines = recording.lines().skip(1);
    assert_eq!(
        lines.next(),
        Some(&*heading(&pods)),
        "the pods have changed; run `record_answers`"
    );
    let (mut valid, mut admitted, mut seen) = (0, 0, 0);
    for ((number, pod), line) in pods.iter().enumerate().zip(lines) {
        if line == "invalid" {
            continue;
        }
        valid += 1;
        let mut answers = line.split(' ');
        for standard in standards_for(number) {
            let answer = u32::from_str_radix(answers.next().unwrap(), 16).unwrap();
            let found = findings(std::slice::from_ref(pod), &standard);
            assert_eq!(found.is_empty(), answer == 0, "{standard} {answer:x} {pod}");
            for (bit, (reason, checks)) in REASONS.iter().enumerate() {
                let is_found = found.iter().any(|one| checks.contains(&one.check.as_str()));
                // On the node's network, the server makes every port a host port. That is no
                // second problem.
                let is_implied = *reason == "hostPort" && pod["spec"]["hostNetwork"] == true;
                assert!(
                    is_implied || is_found == (answer >> bit & 1 == 1),
                    "{standard} {reason} {answer:x} {pod}"
                );
            }
            admitted += usize::from(answer == 0);
            seen |= answer;
        }
    }
    assert!(valid >= 2_000 && admitted >= 4_000, "{valid} {admitted}");
    assert_eq!(seen.count_ones() as usize, REASONS.len());
}

/// Also has the server apply the patches of the findings, after which it must admit the pods.
#[test]
#[ignore = "runs on request, with kube-apiserver and etcd"]
fn record_answers() {
    let pods = generate();
    let cases = pods.iter().enumerate().map(|(number, pod)| {
        let template = json!({"metadata": pod["metadata"], "spec": pod["spec"]});
        let workload = json!({"kind": "Deployment", "metadata": {"name": "a"}, "spec": {"template": template}});
        let found = findings(&[workload], "restricted@v1.34").into_iter();
        let patches: Vec<_> = found.map(|one| one.patch).collect();
        json!({"pod": pod, "standards": standards_for(number), "patches": patches})
    });
    let input = json!({"heading": heading(&pods), "reasons": REASONS.map(|(text, _)| text), "cases": Value::from_iter(cases)});
    let mut command = Command::new("python3");
    let mut recorder = command
        .arg(format!("{FOLDER}/record.py"))
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let written = recorder
        .stdin
        .take()
        .unwrap()
        .write_all(input.to_string().as_bytes());
    assert!(recorder.wait().unwrap().success() && written.is_ok());
}
