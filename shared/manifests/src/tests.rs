use super::*;
use serde_json::json;
use std::io::Read as _;

const PLAIN: &str = "apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  containers:
  - name: app
    securityContext: {privileged: true, runAsUser: 0}
---
apiVersion: v1
kind: Pod
metadata: {name: b}
spec:
  containers:
  - name: app
    securityContext: {privileged: true, runAsUser: 0}
";

fn read(bytes: impl AsRef<[u8]>) -> Result<Manifests, ReadError> {
    let mut manifests = Manifests::in_namespaces(&[]);
    manifests.read_stream("in", &mut bytes.as_ref(), None)?;
    Ok(manifests)
}

fn pod(name: &str) -> Value {
    let context = json!({"privileged": true, "runAsUser": 0});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "annotations": {"a": "é"}},
        "spec": {"containers": [{"name": "app", "securityContext": context}]}})
}

#[test]
fn every_spelling_gives_the_same_objects() {
    let expected = read(PLAIN).unwrap();
    assert_eq!(expected.objects.workloads().count(), 2);
    assert_eq!(expected.places["default/Pod/b"].line, Some(9));
    let (a, b) = (pod("a"), pod("b"));
    let bare = |pod: &Value| json!({"metadata": pod["metadata"], "spec": pod["spec"]});
    let list = json!({"apiVersion": "v1", "items": [a, b], "kind": "List"});
    let merged = "kind: List
items:
- &pod
  apiVersion: v1
  kind: Pod
  metadata: {name: a}
  spec:
    containers:
    - name: app
      securityContext: {runAsUser: 0, <<: [{privileged: yes}, {privileged: no, runAsUser: 7}]}
- <<: *pod
  metadata: {name: x, name: b}
";
    let texts = [
        format!("# Source: a\n---\n---\n# empty\n---\n{PLAIN}...\n---\n"),
        format!("\u{feff}{}", PLAIN.replace('\n', " # note\r\n")),
        PLAIN.replace("---\n", "\u{feff}---\n"),
        PLAIN.replace("true", "'true'").replace('0', "'0'"),
        PLAIN.replace("true", "!!bool 'On'").replace('0', "0.0"),
        format!("{list:#}").replace("  ", "\t"),
        list.to_string().replace('é', "\\ud83d\\ude00\\/"),
        json!({"apiVersion": "v1", "kind": "List", "items": [list]}).to_string(),
        json!({"apiVersion": "v1", "kind": "PodList", "items": [bare(&a), bare(&b)]}).to_string(),
        json!({"items": [bare(&a), bare(&b)], "apiVersion": "v1", "kind": "PodList"}).to_string(),
        json!([a, b]).to_string(),
        format!("{a:#}\n{b}"),
        format!("{a}\n---\n{b}"),
        merged.to_owned(),
    ];
    let wide = format!("\u{feff}{PLAIN}");
    let wide = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in texts.map(String::into_bytes).into_iter().chain([wide]) {
        let (found, text) = (read(&bytes).unwrap(), String::from_utf8_lossy(&bytes));
        assert_eq!(found.skipped, [], "{text}");
        assert_eq!(found.objects, expected.objects, "{text}");
    }
}

#[test]
fn a_pod_without_its_owner_keeps_its_specification() {
    let mut owned = pod("a");
    owned["metadata"]["ownerReferences"] =
        json!([{"kind": "Job", "name": "j", "controller": true}]);
    let found = read(owned.to_string()).unwrap();
    let specs: Vec<_> = found.objects.workloads().map(|w| w.pod_spec()).collect();
    assert_eq!(specs, [&owned["spec"]]);
}

#[test]
fn names_what_it_skips_and_reads_the_rest() {
    let head = "apiVersion: apps/v1\nkind: Deployment\nmetadata";
    let foreign = "{apiVersion: serving.knative.dev/v1, kind: Service, metadata: {name: s}, \
                   spec: {template: {spec: {containers: [{name: app}]}}}}";
    let custom =
        |group, kind| format!("{{apiVersion: {group}/v1, kind: {kind}, metadata: {{name: a}}}}");
    for (document, why) in [
        (
            "spec: {containers: [{name: a}]}".to_owned(),
            "lacks `apiVersion`",
        ),
        ("releases: [{chart: a}]".to_owned(), "Helmfile"),
        (
            custom("helm.toolkit.fluxcd.io", "HelmRelease"),
            "installs a chart",
        ),
        (
            custom("monitoring.coreos.com", "Prometheus"),
            "may start pods",
        ),
        (
            format!(
                "{head}: {{name: a}}\nspec: {{template: {{spec: {{containers: [{{name: a}}]}}}}}}"
            ),
            "a patch",
        ),
        ("a: b: c".to_owned(), "not valid YAML"),
        ("a: [1".to_owned(), "not valid YAML"),
        (format!("{head}:\n  name: {{{{ .Name }}}}"), "a template"),
        (format!("{head}: {{name: patch}}"), "has no containers"),
        (foreign.to_owned(), "may start pods"),
    ] {
        let found = read(format!("{document}\n---\n{PLAIN}")).unwrap();
        assert!(
            matches!(&found.skipped[..], [one] if one.why.contains(why)),
            "{document}: {:?}",
            found.skipped
        );
        assert_eq!(found.objects, read(PLAIN).unwrap().objects, "{document}");
    }
    let monitor = custom("monitoring.coreos.com", "ServiceMonitor");
    for text in [
        "",
        "# nothing\n---\n",
        "replicaCount: 2",
        "[1, 2]",
        "a: b: c",
        &monitor,
    ] {
        assert_eq!(read(text).unwrap().skipped, [], "{text}");
    }
}

#[test]
fn keeps_each_different_definition_of_an_object() {
    let other = pod("a").to_string().replace("true", "false");
    let found = read(format!("{PLAIN}---\n{other}\n---\n{other}\n---\n{PLAIN}")).unwrap();
    assert_eq!(found.objects, read(PLAIN).unwrap().objects);
    assert_eq!(
        Vec::from_iter(found.redefined.iter().map(BTreeMap::len)),
        [1]
    );
}

#[test]
fn refuses_input_past_the_limits() {
    let indented: String = (0..500).map(|n| format!("{}a:\n", " ".repeat(n))).collect();
    let aliases = |first: &str, levels: usize, each: usize| {
        let level = |n: usize| format!("a{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(each));
        let levels: String = (1..=levels).map(level).collect();
        format!("a0: &a0 {first}\n{levels}")
    };
    for (text, expected) in [
        ("[".repeat(100_000), Limit::Depth),
        ("{\"a\":".repeat(100_000), Limit::Depth),
        (indented, Limit::Depth),
        (aliases("1", 200, 1), Limit::Depth),
        (aliases("1", 9, 9), Limit::Aliases),
        (aliases(&"x".repeat(100_000), 1, 1000), Limit::Aliases),
        ("a: &a [*a]".to_owned(), Limit::Aliases),
        ("- 1\n".repeat(NODES_MAX), Limit::Nodes),
        (
            PLAIN.replace("  - name: app\n", &"  - name: app\n".repeat(CONTAINERS_MAX)),
            Limit::Containers,
        ),
    ] {
        let found = read(&text).map(drop);
        assert!(
            matches!(found, Err(ReadError::Refused(_, limit)) if limit == expected),
            "{found:?} instead of {expected:?}"
        );
    }
    let mut endless = PLAIN.as_bytes().chain(std::io::repeat(b' '));
    let error = Manifests::default().read_stream("in", &mut endless, None);
    assert!(matches!(error, Err(ReadError::Refused(_, Limit::Size))));
}

#[test]
fn reads_a_folder_once_and_only_the_wanted_namespaces() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let mut other = pod("c");
    other["metadata"]["namespace"] = json!("other");
    for name in ["sub", ".git"] {
        std::fs::create_dir(path(name)).unwrap();
    }
    std::os::unix::fs::symlink(folder.path(), path("sub/loop")).unwrap();
    std::fs::write(path("sub/pods.YML"), PLAIN).unwrap();
    std::fs::write(path("other.json"), other.to_string()).unwrap();
    std::fs::write(path("README.md"), "# Shop").unwrap();
    std::fs::write(path("pods.yaml.j2"), PLAIN).unwrap();
    let mut found = Manifests::in_namespaces(&["shop".to_owned()]);
    found.read_path(folder.path()).unwrap();
    assert_eq!(
        found.places.keys().collect::<Vec<_>>(),
        ["shop/Pod/a", "shop/Pod/b"]
    );
    assert!(matches!(&found.skipped[..], [one] if one.place.file.ends_with(".j2")));
    let missing = found.read_path(&path("missing.yaml")).unwrap_err();
    assert!(missing.to_string().contains("missing.yaml: cannot be read"));
}

#[test]
fn variable_counts_by_its_default_and_is_named() {
    let with = |fields: &str| {
        read(PLAIN.replace(
            "{privileged: true, runAsUser: 0}",
            &format!("\n      {fields}"),
        ))
        .unwrap()
    };
    let fields = |read: &Manifests| read.objects.workloads().next().unwrap().fields.clone();
    for (written, meant) in [
        ("privileged: ${PRIVILEGED:=true}", "privileged: true"),
        ("runAsUser: '${UID:-0}'", "runAsUser: 0"),
        (
            "\n    resources: {limits: {memory: '${MB=64}Mi'}}",
            "\n    resources: {limits: {memory: 64Mi}}",
        ),
    ] {
        assert_eq!(fields(&with(written)), fields(&with(meant)));
        assert!(with(written).skipped[0].why.contains("${"));
    }
    for variable in ["${P}", "${P:=}", "$P", "$(P)", "'{{ p }}'", "{{ p }}"] {
        let read = with(&format!("privileged: {variable}"));
        assert_eq!(read.objects.workloads().count(), 2);
        let why = &read.skipped[0].why;
        assert!(
            why.contains("`spec.containers[0].securityContext.privileged: "),
            "{why}"
        );
    }
}

#[test]
fn names_a_non_breaking_space_with_its_line() {
    for (plain, pasted, line) in [
        ("    securityContext", "~~~~securityContext", 7),
        ("kind: Pod", "kind:~Pod", 2),
        ("kind: Pod", "kind: Pod~", 2),
        ("privileged: true", "privileged:~true", 7),
    ] {
        let text = PLAIN.replacen(plain, &pasted.replace('~', "\u{a0}"), 1);
        let why = read(text).unwrap().skipped.remove(0).why;
        assert!(
            why.contains(&format!("line {line} has a non-breaking space")),
            "{why}"
        );
    }
    let error = values::parse("a: 1\nb:\u{a0}2\nc: 3").unwrap_err();
    assert!(error.contains("line 2 has a non-breaking space"), "{error}");
}
