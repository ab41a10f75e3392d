//! Tests `picket scan` as a user types it.

#[path = "scan/gate.rs"]
mod gate;
#[path = "scan/owners.rs"]
mod owners;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router_with_admin};
use serde_json::{Value, json};
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

fn manifests() -> [Value; 2] {
    let (metadata, labels) = (
        json!({"namespace": "lab", "name": "web"}),
        json!({"app": "web"}),
    );
    let container =
        json!({"name": "app", "image": "app:2", "securityContext": {"privileged": true}});
    [
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}}),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": labels}}),
    ]
}

/// Returns a folder with `web app.yaml` and a file that is no manifest.
fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let [deployment, service] = manifests();
    let text = format!("# The shop\n{deployment}\n---\n{service}\n");
    std::fs::write(folder.path().join("web app.yaml"), text).unwrap();
    std::fs::write(folder.path().join("values.yaml"), "replicas: 2").unwrap();
    folder
}

/// Returns the exit status, the output and the errors. Standard input is `web app.yaml`.
fn scan(folder: &Path, arguments: &str) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_picket"))
        .arg("scan")
        .args(arguments.split(' '))
        .current_dir(folder)
        .env("KUBECONFIG", folder.join("kubeconfig"))
        .stdin(std::fs::File::open(folder.join("web app.yaml")).unwrap())
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let status = output.status.code().unwrap();
    (status, text(output.stdout), text(output.stderr))
}

fn scan_json(folder: &Path, arguments: &str) -> Value {
    let (status, output, errors) = scan(folder, arguments);
    assert_eq!(status, 0, "{errors}");
    serde_json::from_str(&output).unwrap()
}

fn checks(list: &Value) -> Vec<&str> {
    let entries = list.as_array().unwrap().iter();
    entries.map(|one| one["check"].as_str().unwrap()).collect()
}

/// Returns the findings without their places.
fn records(report: &Value) -> Vec<Value> {
    let mut findings = report["findings"].as_array().unwrap().clone();
    for finding in &mut findings {
        (finding.as_object_mut().unwrap())
            .retain(|key, _| !["file", "line", "source"].contains(&key.as_str()));
    }
    findings
}

fn place_of(result: &Value) -> (&str, u64) {
    let place = &result["locations"][0]["physicalLocation"];
    (
        place["artifactLocation"]["uri"].as_str().unwrap(),
        place["region"]["startLine"].as_u64().unwrap(),
    )
}

fn write(folder: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        std::fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        std::fs::write(folder.join(name), text).unwrap();
    }
}

/// Returns the findings of one check of each agent.
fn one_of_each_agent(report: &Value) -> Vec<Value> {
    let names = ["privileged-container", "single-replica", "missing-requests"];
    let mut findings = records(report);
    findings.retain(|one| names.iter().any(|name| one["check"] == *name));
    findings
}

#[test]
fn reports_manifests_worst_first() {
    let folder = folder();
    let report = scan_json(folder.path(), ". --json");
    assert_eq!(
        checks(&one_of_each_agent(&report).into()),
        ["privileged-container", "single-replica", "missing-requests"]
    );
    let worst = &report["findings"][0];
    assert_eq!(
        ["agent", "subject", "container", "severity"].map(|key| &worst[key]),
        ["secops", "lab/Deployment/web", "app", "high"]
    );
    assert_eq!(
        (&report["skipped"], &worst["file"]),
        (&json!([]), &json!("./web app.yaml"))
    );
    assert_eq!(
        records(&scan_json(folder.path(), "- --json")),
        records(&report)
    );
    let sarif = scan_json(folder.path(), ". --sarif");
    assert_eq!(
        place_of(&sarif["runs"][0]["results"][0]),
        ("web%20app.yaml", 2)
    );
}

#[test]
fn exit_status_tells_a_pass_from_a_failure() {
    let folder = folder();
    for (arguments, expected, message) in [
        (". --fail-on critical", 0, ""),
        (". --fail-on high", 1, "is met by 1 finding"),
        (". --fail-on high --agent sre", 0, ""),
        ("values.yaml", 0, "nothing was checked"),
        ("values.yaml --fail-on low", 1, "has no Kubernetes manifest"),
        ("- --namespace other", 0, "nothing was checked"),
        ("missing.yaml", 1, "missing.yaml: cannot be read"),
        ("--namespace lab values.yaml", 2, "write paths before"),
        (
            ". --standard baseline@v1.30 --fail-on low",
            1,
            "is met by 1 finding",
        ),
        (
            ". --standard restricted@v1.7 --fail-on low",
            1,
            "is met by 2 findings",
        ),
        (
            ". --standard restricted --fail-on low",
            1,
            "is met by 5 findings",
        ),
        (". --standard baseline@1.30", 2, "the form `v1.34`"),
        (
            ". --standard baseline --agent sre",
            1,
            "needs the agent secops",
        ),
        (". --agent nobody", 2, "sre, finops, secops"),
    ] {
        let (status, _, errors) = scan(folder.path(), arguments);
        assert!(
            status == expected && errors.contains(message),
            "{arguments}: {status} {errors}"
        );
    }
}

#[test]
fn prints_patches_and_lists_exceptions_and_system_components_apart() {
    let folder = folder();
    let (_, output, _) = scan(folder.path(), "- --standard baseline");
    for expected in [
        "at spec.template.spec.containers[0].securityContext.privileged\n",
        r#"kubectl patch -n lab Deployment/web --type strategic -p '{"spec":{"template""#,
    ] {
        assert!(output.contains(expected), "{output}");
    }
    let original = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "a"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}, "subjects": [{"kind": "Group", "name": "system:masters"}]});
    let objects = json!([gate::excepted_for(30), original]).to_string();
    std::fs::write(folder.path().join("a.json"), objects).unwrap();
    let (status, output, _) = scan(folder.path(), "a.json --fail-on high --all");
    for expected in [
        "Exceptions:\nHIGH      lab/Deployment/web",
        "Z: a driver",
        "privileges:\nHIGH      ClusterRoleBinding/a",
        ", 2 listed apart\n",
    ] {
        assert!(status == 0 && output.contains(expected), "{output}");
    }
    let sarif = scan_json(folder.path(), "a.json --sarif");
    let mut results = sarif["runs"][0]["results"].as_array().unwrap().iter();
    let excepted = results.find(|result| result["ruleId"] == "privileged-container");
    assert_eq!(
        excepted.unwrap()["suppressions"],
        json!([{"kind": "inSource", "justification": "a driver"}])
    );
}

const DEPLOYMENT: &str = "apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector: {matchLabels: {app: web}}
  template:
    spec:
      containers:
      - name: app
        image: app:1
";

/// Case 41.
#[test]
#[ignore = "needs kustomize"]
fn scans_each_overlay_as_it_would_be_deployed() {
    let folder = folder();
    let patch = |line: &str| {
        format!(
            "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\nspec:\n  template:\n    spec:\n      {line}\n"
        )
    };
    let overlay = "resources: [../../base]\npatches: [{path: more.yaml}]";
    write(
        folder.path(),
        &[
            ("app/base/kustomization.yaml", "resources: [web.yaml]"),
            (
                "app/base/web.yaml",
                &format!("# The web\n{DEPLOYMENT}        securityContext: {{privileged: true}}\n"),
            ),
            ("app/overlays/prod/kustomization.yaml", overlay),
            ("app/overlays/prod/more.yaml", &patch("hostPID: true")),
            ("app/overlays/safe/kustomization.yaml", overlay),
            (
                "app/overlays/safe/more.yaml",
                &patch("containers: [{name: app, securityContext: {privileged: false}}]"),
            ),
        ],
    );
    let report = scan_json(folder.path(), "app --standard baseline --json");
    let found = report["findings"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(found.map(|one| json!([
            one["check"],
            one["source"],
            one["file"],
            one["line"]
        ]))),
        json!([
            [
                "privileged-container",
                "app/overlays/prod",
                "app/base/web.yaml",
                2
            ],
            [
                "host-pid-ipc",
                "app/overlays/prod",
                "app/overlays/prod/more.yaml",
                7
            ],
        ])
    );
    assert_eq!(
        (&report["workloads"], &report["skipped"]),
        (&json!(2), &json!([]))
    );
    assert_eq!(scan(folder.path(), "app/overlays/safe --fail-on high").0, 0);
    let mut bare = Command::new(env!("CARGO_BIN_EXE_picket"));
    bare.args(["scan", "app/overlays/safe", "--fail-on", "critical"]);
    let output = bare
        .current_dir(folder.path())
        .env_clear()
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains("`kustomize` is not on the PATH"),
        "{errors}"
    );
}

/// Cases 48 and 49.
#[test]
#[ignore = "needs helm"]
fn sarif_points_to_the_templates_of_a_chart() {
    let folder = folder();
    let template = format!(
        "# The web\n{DEPLOYMENT}        securityContext: {{privileged: {{{{ .Values.root }}}}}}\n"
    );
    write(
        folder.path(),
        &[
            (
                "charts/a/Chart.yaml",
                "apiVersion: v2\nname: web\nversion: 1.0.0",
            ),
            ("charts/a/values.yaml", "root: false"),
            ("charts/a/values-prod.yaml", "root: true"),
            ("charts/a/templates/web.yaml", &template),
            (
                "web app.yaml",
                &format!(
                    "---\n# Source: web/templates/web.yaml\n{}",
                    template.replace("{{ .Values.root }}", "true")
                ),
            ),
        ],
    );
    for input in ["charts", "-"] {
        let run = scan_json(folder.path(), &format!("{input} --sarif"))["runs"][0].take();
        assert_eq!(run["results"][0]["ruleId"], "privileged-container");
        assert!(
            run["results"]
                .as_array()
                .unwrap()
                .iter()
                .all(|one| place_of(one) == ("charts/a/templates/web.yaml", 2)),
            "{run}"
        );
        for rule in run["tool"]["driver"]["rules"].as_array().unwrap() {
            assert!(
                ["shortDescription", "fullDescription", "help"]
                    .iter()
                    .all(|key| rule[key]["text"].is_string())
            );
            assert!(
                rule["id"] != "privileged-container"
                    || rule["properties"]["security-severity"] == "8.0"
            );
        }
    }
}

/// Case 42.
#[test]
fn a_gate_does_not_pass_what_it_has_not_read() {
    let folder = folder();
    let release = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {name: a}}";
    let privileged = format!("{DEPLOYMENT}        securityContext: {{privileged: true}}\n");
    write(
        folder.path(),
        &[
            ("flux/a.yaml", release),
            ("broken.yaml", "apiVersion: [v1"),
            ("envs/a/web.yaml", &privileged),
            ("envs/b/web.yaml", DEPLOYMENT),
        ],
    );
    for (arguments, expected, message) in [
        ("flux", 0, "skipped flux/a.yaml:1: HelmRelease a"),
        ("flux --fail-on critical", 1, "did not check 1 input"),
        (
            "flux --fail-on critical --allow-unchecked",
            0,
            "HelmRelease a",
        ),
        ("broken.yaml", 1, "not valid YAML"),
        ("envs --fail-on high", 1, "is met by 1 finding"),
        ("envs/b envs/a --fail-on high", 1, "is met by 1 finding"),
    ] {
        let (status, _, errors) = scan(folder.path(), arguments);
        assert!(
            status == expected && errors.contains(message),
            "{arguments}: {status} {errors}"
        );
    }
}

/// Cases 44 and 45.
#[test]
fn many_workloads_give_one_entry_for_each_check_in_linear_time() {
    let folder = folder();
    let seconds = [150, 1500].map(|count| {
        let objects = (0..count).flat_map(|number| {
            let (metadata, labels) = (json!({"name": format!("a{number}")}), json!({"all": "a", "app": format!("a{number}")}));
            let [mut workload, mut service] = manifests();
            workload["spec"]["template"]["metadata"]["labels"] = labels.clone();
            service["spec"] = json!({"selector": labels, "type": "NodePort"});
            let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": {"podSelector": {"matchLabels": labels}}});
            [workload, service, policy].map(|mut object| {
                object["metadata"] = metadata.clone();
                format!("{object}\n---\n")
            })
        });
        write(folder.path(), &[("all.yaml", &String::from_iter(objects))]);
        // The shell's `times` gives the CPU time, which other tests do not change.
        let mut shell = Command::new("bash");
        shell.args(["-c", "$0 scan all.yaml; times >&2", env!("CARGO_BIN_EXE_picket")]);
        let output = shell.current_dir(folder.path()).env("LC_ALL", "C").output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.lines().count() < 50 && text.matches("privileged-container").count() == 1, "{text}");
        assert!(text.contains("default/Deployment/a0, default/Deployment/a1"), "{text}");
        let times = String::from_utf8(output.stderr).unwrap();
        let (minutes, rest) = times.lines().last().unwrap().split_once('m').unwrap();
        60.0 * minutes.parse::<f64>().unwrap() + rest.split_once('s').unwrap().0.parse::<f64>().unwrap()
    });
    assert!(seconds[1] < 20.0 * seconds[0], "{seconds:?}");
}

#[test]
#[ignore = "needs helm"]
fn picket_s_own_chart_has_no_high_finding() {
    let folder = folder();
    let helm = std::env::var("PICKET_HELM").unwrap_or("helm".to_owned());
    let values = "--set=image.repository=picket,writes.enabled=true,quarantine.enabled=true";
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/helm/picket");
    let output = Command::new(helm)
        .args(["template", "ops", chart, "--namespace=tools", values])
        .output()
        .unwrap();
    std::fs::write(folder.path().join("web app.yaml"), output.stdout).unwrap();
    let (status, output, errors) = scan(folder.path(), "- --fail-on high");
    assert!(
        status == 0
            && !output.contains("powerful-workload")
            && !output.contains("dangerous-binding"),
        "{output}{errors}"
    );
}

#[test]
fn an_exploited_vulnerability_leads_the_findings() {
    let folder = folder();
    let metadata = json!({"namespace": "lab", "name": "web"});
    let more = json!([
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata,
            "spec": {"defaultBackend": {"service": {"name": "web"}}}},
        {"apiVersion": "aquasecurity.github.io/v1alpha1", "kind": "VulnerabilityReport", "metadata": metadata,
            "report": {"artifact": {"repository": "app", "tag": "2"}, "vulnerabilities": [{"vulnerabilityID": "CVE-1"}]}},
    ]);
    let write = |name: &str, text: &[u8]| std::fs::write(folder.path().join(name), text).unwrap();
    write("more.json", more.to_string().as_bytes());
    write("kev", br#"{"vulnerabilities": [{"cveID": "CVE-1"}]}"#);
    let mut epss = Vec::new();
    let scores = "cve,epss,percentile\nCVE-1,0.5,0.9\n".as_bytes();
    let mut gzip = flate2::read::GzEncoder::new(scores, flate2::Compression::fast());
    gzip.read_to_end(&mut epss).unwrap();
    write("epss", &epss);
    for (flag, known) in [("--kev kev", "in KEV"), ("--epss epss", "EPSS 50%")] {
        let report = scan_json(folder.path(), &format!(". --json {flag}"));
        assert_eq!(
            report["findings"][0]["summary"],
            format!("internet → Ingress web → web (CVE-1, {known}) → controls its node")
        );
    }
    let (status, _, errors) = scan(folder.path(), ". --kev epss");
    assert!(
        status == 1 && errors.contains("epss: is not the KEV list"),
        "{errors}"
    );
}

#[test]
fn manifests_cannot_control_the_terminal() {
    let folder = folder();
    let [mut deployment, _] = manifests();
    deployment["metadata"]["name"] = json!("a\u{1b}[2J\nb\u{202e}");
    std::fs::write(folder.path().join("a.json"), deployment.to_string()).unwrap();
    std::fs::write(folder.path().join("\u{1b}[2J.json"), "apiVersion: [").unwrap();
    let (_, output, errors) = scan(folder.path(), ".");
    assert!(
        output.contains(r"lab/Deployment/a\u{1b}[2J\nb\u{202e}"),
        "{output}"
    );
    assert!(errors.contains(r"skipped ./\u{1b}[2J.json"), "{errors}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_permission_makes_a_check_unknown() {
    let mut cluster = SimCluster::new("east", 1, Timestamp(0), Default::default());
    for object in manifests() {
        cluster.store.create(object).unwrap();
    }
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    // Argo Rollouts is not installed, so the refusal of its kind does not matter.
    let restrict = from_fn(async |request: Request, next: Next| {
        let is_known = request.headers()["authorization"] == "Bearer admin";
        match request.uri().path().rsplit('/').next().filter(|_| is_known) {
            Some("limitranges" | "rollouts") => StatusCode::FORBIDDEN.into_response(),
            Some("v1alpha1") => StatusCode::NOT_FOUND.into_response(),
            _ => next.run(request).await,
        }
    });
    let router = router_with_admin(Arc::new(Mutex::new(cluster)), tokens, "admin".into());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router.layer(restrict)).await });
    let context = |user: &str| json!({"name": user, "context": {"cluster": "lab", "user": user}});
    let user = |token: &str| json!({"name": token, "user": {"token": token}});
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "admin",
        "clusters": [{"name": "lab", "cluster": {"server": server}}],
        "users": [user("admin"), user("expired")], "contexts": [context("admin"), context("expired")],
    });
    let folder = folder();
    std::fs::write(folder.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
    let report = scan_json(folder.path(), "--json --namespace lab");
    let unknown = checks(&report["unknown"]);
    assert!(unknown.contains(&"missing-requests"), "{report}");
    let of_manifests = scan_json(folder.path(), "- --json");
    assert_eq!(
        one_of_each_agent(&report),
        one_of_each_agent(&of_manifests)[..2]
    );
    let (status, output, _) = scan(folder.path(), "--agent finops --fail-on high");
    assert!(
        status == 1 && output.contains("may not list limitranges"),
        "{output}"
    );
    let (status, _, errors) = scan(folder.path(), "--context expired");
    assert!(
        status == 1 && errors.contains("refuses the token"),
        "{errors}"
    );
}

/// Each workload is privileged and has a Service, an account with a role, and no hardening. Every
/// tenth has an Ingress.
#[test]
#[ignore = "measures time and memory, so it needs an optimised build"]
fn five_thousand() {
    let mut all = Vec::new();
    for number in 0..5_000 {
        let (name, namespace) = (format!("web-{number}"), format!("team-{}", number / 50));
        let metadata = json!({"namespace": namespace, "name": name});
        let labels = json!({"app": name});
        let [mut workload, mut service] = manifests();
        workload["spec"]["selector"]["matchLabels"] = labels.clone();
        workload["spec"]["template"]["metadata"]["labels"] = labels.clone();
        workload["spec"]["template"]["spec"]["serviceAccountName"] = json!(name);
        service["spec"] = json!({"selector": labels, "ports": [{"port": 80}]});
        let rbac = "rbac.authorization.k8s.io/v1";
        let objects = [
            workload,
            service,
            json!({"apiVersion": "v1", "kind": "ServiceAccount"}),
            json!({"apiVersion": rbac, "kind": "Role", "rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]}),
            json!({"apiVersion": rbac, "kind": "RoleBinding", "roleRef": {"kind": "Role", "name": name},
                "subjects": [{"kind": "ServiceAccount", "namespace": namespace, "name": name}]}),
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"defaultBackend": {"service": {"name": name}}}}),
        ];
        for mut object in objects.into_iter().take(5 + usize::from(number % 10 == 0)) {
            object["metadata"] = metadata.clone();
            all.push(object.to_string());
        }
    }
    let folder = folder();
    std::fs::write(folder.path().join("all.yaml"), all.join("\n---\n")).unwrap();
    let began = Instant::now();
    // This parses every manifest and keeps none.
    assert_eq!(scan(folder.path(), "all.yaml --namespace other").0, 0);
    let reading = began.elapsed();
    for format in ["--all", "--json", "--sarif"] {
        let began = Instant::now();
        let mut command = Command::new(env!("CARGO_BIN_EXE_picket"));
        command
            .args(["scan", "all.yaml", format])
            .current_dir(folder.path());
        let mut picket = command.stdout(Stdio::piped()).spawn().unwrap();
        let (mut output, mut peak_kib) = (picket.stdout.take().unwrap(), 0_u64);
        let mut written = 0;
        // Picket cannot end before its output is read.
        while let bytes @ 1.. =
            std::io::copy(&mut output.by_ref().take(1 << 20), &mut std::io::sink()).unwrap()
        {
            written += bytes;
            let status = std::fs::read_to_string(format!("/proc/{}/status", picket.id())).unwrap();
            if let Some(peak) = status.lines().find_map(|line| line.strip_prefix("VmHWM:")) {
                peak_kib = peak.trim_end_matches("kB").trim().parse().unwrap();
            }
        }
        assert!(picket.wait().unwrap().success() && written > 5_000_000);
        let (time, megabytes) = (
            began.elapsed().saturating_sub(reading),
            peak_kib * 1024 / 1_000_000,
        );
        println!("{format}: {time:.1?} after {reading:.1?} of reading, {megabytes} MB");
        assert!(time.as_secs() < 5 && (1..400).contains(&megabytes));
    }
}
