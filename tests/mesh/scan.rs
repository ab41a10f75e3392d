//! Tests `picket scan` as a user types it.

mod gate;
mod owners;

use crate::chart::helm;
use crate::cost::peak_memory;
use crate::json::{item, items, text};
use crate::scripted::serve;
use crate::up_run::{api_server, kubeconfig, simulated_cluster};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use picket_test_kit::{Launcher, Run as _, assert_has, assert_lacks, program_path};
use serde_json::{Value, json};
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::time::Instant;

fn manifests() -> [Value; 2] {
    let metadata = json!({"namespace": "lab", "name": "web"});
    let labels = json!({"app": "web"});
    let container =
        json!({"name": "app", "image": "app:2", "securityContext": {"privileged": true}});
    [
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}}),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": labels}}),
    ]
}

/// Returns a folder with `web app.yaml` and a file that is no manifest.
fn folder() -> Launcher {
    let folder = Launcher::default();
    let [deployment, service] = manifests();
    let text = format!("# The shop\n{deployment}\n---\n{service}\n");
    folder.write("web app.yaml", text);
    folder.write("values.yaml", "replicas: 2");
    folder
}

/// Returns the command. Its standard input is `web app.yaml`.
fn scan(folder: &Launcher, arguments: &str) -> Command {
    let mut command = folder.bare_picket(&format!("scan {arguments}"));
    command.env("KUBECONFIG", "kubeconfig");
    command.stdin(std::fs::File::open(folder.path("web app.yaml")).unwrap());
    command
}

fn checks(list: &Value) -> Vec<&str> {
    items(list).iter().map(|one| text(&one["check"])).collect()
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
    let line = place["region"]["startLine"].as_u64().unwrap();
    (text(&place["artifactLocation"]["uri"]), line)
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
    let report = scan(&folder, ". --json").json();
    assert_eq!(
        checks(&one_of_each_agent(&report).into()),
        ["privileged-container", "single-replica", "missing-requests"]
    );
    let worst = &report["findings"][0];
    assert_eq!(
        ["agent", "subject", "container", "severity"].map(|key| &worst[key]),
        ["secops", "lab/Deployment/web", "app", "high"]
    );
    assert_eq!(worst["file"], "./web app.yaml");
    assert_eq!(report["skipped"], json!([]));
    let of_input = scan(&folder, "- --json").json();
    assert_eq!(records(&of_input), records(&report));
    let first = &scan(&folder, ". --sarif").json()["runs"][0]["results"][0];
    assert_eq!(place_of(first), ("web%20app.yaml", 2));
}

#[test]
fn exit_status_tells_a_pass_from_a_failure() {
    let folder = folder();
    let scan = |arguments| scan(&folder, arguments);
    scan(". --fail-on critical").succeeds();
    scan(". --fail-on high").fails("is met by 1 finding");
    scan(". --fail-on high --agent sre").succeeds();
    scan("values.yaml").exits(0, "nothing was checked");
    scan("values.yaml --fail-on low").fails("has no Kubernetes manifest");
    scan("- --namespace other").exits(0, "nothing was checked");
    scan("missing.yaml").fails("missing.yaml: cannot be read");
    scan("--namespace lab values.yaml").exits(2, "write paths before");
    scan(". --standard baseline@v1.30 --fail-on low").fails("is met by 1 finding");
    scan(". --standard restricted@v1.7 --fail-on low").fails("is met by 2 findings");
    scan(". --standard restricted --fail-on low").fails("is met by 5 findings");
    scan(". --standard baseline@1.30").exits(2, "the form `v1.34`");
    scan(". --standard baseline --agent sre").fails("needs the agent secops");
    scan(". --agent nobody").exits(2, "sre, finops, secops");
}

#[test]
fn prints_patches_and_lists_exceptions_and_system_components_apart() {
    let folder = folder();
    let place = "at spec.template.spec.containers[0].securityContext.privileged\n";
    let patch = r#"kubectl patch -n lab Deployment/web --type strategic -p '{"spec":{"template""#;
    assert_has(
        &scan(&folder, "- --standard baseline").prints(place),
        &[patch],
    );
    let original = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "a"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}, "subjects": [{"kind": "Group", "name": "system:masters"}]});
    let objects = json!([gate::excepted_for(30), original]).to_string();
    folder.write("a.json", objects);
    let output = scan(&folder, "a.json --fail-on high --all").prints(", 2 listed apart\n");
    let exception = ["Exceptions:\nHIGH      lab/Deployment/web", "Z: a driver"];
    assert_has(&output, &exception);
    assert_has(&output, &["privileges:\nHIGH      ClusterRoleBinding/a"]);
    let results = &scan(&folder, "a.json --sarif").json()["runs"][0]["results"];
    assert_eq!(
        item(results, "/ruleId", "privileged-container")["suppressions"],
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

/// Returns [`DEPLOYMENT`] below a comment, with this value for `privileged`.
fn deployment_with(privileged: &str) -> String {
    format!("# The web\n{DEPLOYMENT}        securityContext: {{privileged: {privileged}}}\n")
}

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
    folder.write("app/base/kustomization.yaml", "resources: [web.yaml]");
    folder.write("app/base/web.yaml", deployment_with("true"));
    let unprivileged = "containers: [{name: app, securityContext: {privileged: false}}]";
    for (name, line) in [("prod", "hostPID: true"), ("safe", unprivileged)] {
        folder.write(&format!("app/overlays/{name}/kustomization.yaml"), overlay);
        folder.write(&format!("app/overlays/{name}/more.yaml"), patch(line));
    }
    let report = scan(&folder, "app --standard baseline --json").json();
    let column = |key| crate::json::column(&report["findings"], key);
    let files = json!(["app/base/web.yaml", "app/overlays/prod/more.yaml"]);
    assert_eq!(
        checks(&report["findings"]),
        ["privileged-container", "host-pid-ipc"]
    );
    assert_eq!(column("source"), json!(vec!["app/overlays/prod"; 2]));
    assert_eq!((column("file"), column("line")), (files, json!([2, 7])));
    assert_eq!(report["workloads"], 2);
    assert_eq!(report["skipped"], json!([]));
    scan(&folder, "app/overlays/safe --fail-on high").succeeds();
    let mut bare = scan(&folder, "app/overlays/safe --fail-on critical");
    bare.env_clear().fails("`kustomize` is not on the PATH");
}

/// Cases 48 and 49.
#[test]
#[ignore = "needs helm"]
fn sarif_points_to_the_templates_of_a_chart() {
    let folder = folder();
    let chart = "apiVersion: v2\nname: web\nversion: 1.0.0";
    let template = "charts/a/templates/web.yaml";
    folder.write("charts/a/Chart.yaml", chart);
    folder.write("charts/a/values.yaml", "root: false");
    folder.write("charts/a/values-prod.yaml", "root: true");
    folder.write(template, deployment_with("{{ .Values.root }}"));
    let rendered = "---\n# Source: web/templates/web.yaml\n".to_owned() + &deployment_with("true");
    folder.write("web app.yaml", rendered);
    for input in ["charts", "-"] {
        let run = &scan(&folder, input).arg("--sarif").json()["runs"][0];
        assert_eq!(run["results"][0]["ruleId"], "privileged-container");
        for result in items(&run["results"]) {
            assert_eq!(place_of(result), (template, 2), "{input}");
        }
        let rules = &run["tool"]["driver"]["rules"];
        for rule in items(rules) {
            for key in ["shortDescription", "fullDescription", "help"] {
                assert!(rule[key]["text"].is_string(), "{rule}");
            }
        }
        let rule = item(rules, "/id", "privileged-container");
        assert_eq!(rule["properties"]["security-severity"], "8.0");
    }
}

/// Case 42.
#[test]
fn a_gate_does_not_pass_what_it_has_not_read() {
    let folder = folder();
    let release = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {name: a}}";
    folder.write("flux/a.yaml", release);
    folder.write("broken.yaml", "apiVersion: [v1");
    folder.write("envs/a/web.yaml", deployment_with("true"));
    folder.write("envs/b/web.yaml", DEPLOYMENT);
    let scan = |arguments| scan(&folder, arguments);
    scan("flux").exits(0, "skipped flux/a.yaml:1: HelmRelease a");
    scan("flux --fail-on critical").fails("did not check 1 input");
    scan("flux --fail-on critical --allow-unchecked").exits(0, "HelmRelease a");
    scan("broken.yaml").fails("not valid YAML");
    scan("envs --fail-on high").fails("is met by 1 finding");
    scan("envs/b envs/a --fail-on high").fails("is met by 1 finding");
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
        folder.write("all.yaml", String::from_iter(objects));
        // The shell's `times` gives the CPU time, which other tests do not change.
        let mut shell = folder.command("bash", "-c '$0 scan all.yaml; times >&2'");
        let output = shell.arg(program_path("picket")).env("LC_ALL", "C").run();
        let (text, times) = (output.stdout, output.stderr);
        assert!(text.lines().count() < 50 && text.matches("privileged-container").count() == 1, "{text}");
        assert!(text.contains("default/Deployment/a0, default/Deployment/a1"), "{text}");
        let (minutes, rest) = times.lines().last().unwrap().split_once('m').unwrap();
        60.0 * minutes.parse::<f64>().unwrap() + rest.split_once('s').unwrap().0.parse::<f64>().unwrap()
    });
    assert!(seconds[1] < 20.0 * seconds[0], "{seconds:?}");
}

#[test]
#[ignore = "needs helm"]
fn picket_s_own_chart_has_no_high_finding() {
    let folder = folder();
    let values = "--set=image.repository=picket,writes.enabled=true,quarantine.enabled=true,\
                  changer.enabled=true,config.history.config_map_namespaces={shop}";
    let mut template = helm(&["template", "ops", "deploy/helm/picket", "--namespace=tools"]);
    folder.write("web app.yaml", template.arg(values).succeeds());
    let output = scan(&folder, "- --fail-on high").succeeds();
    assert_lacks(&output, &["powerful-workload", "dangerous-binding"]);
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
    folder.write("more.json", more.to_string());
    folder.write("kev", r#"{"vulnerabilities": [{"cveID": "CVE-1"}]}"#);
    let mut epss = Vec::new();
    let scores = "cve,epss,percentile\nCVE-1,0.5,0.9\n".as_bytes();
    let mut gzip = flate2::read::GzEncoder::new(scores, flate2::Compression::fast());
    gzip.read_to_end(&mut epss).unwrap();
    folder.write("epss", epss);
    for (flag, known) in [("--kev kev", "in KEV"), ("--epss epss", "EPSS 50%")] {
        let report = scan(&folder, &format!(". --json {flag}")).json();
        assert_eq!(
            report["findings"][0]["summary"],
            format!("internet → Ingress web → web (CVE-1, {known}) → controls its node")
        );
    }
    scan(&folder, ". --kev epss").fails("epss: is not the KEV list");
}

#[test]
fn manifests_cannot_control_the_terminal() {
    let folder = folder();
    let [mut deployment, _] = manifests();
    deployment["metadata"]["name"] = json!("a\u{1b}[2J\nb\u{202e}");
    folder.write("a.json", deployment.to_string());
    folder.write("\u{1b}[2J.json", "apiVersion: [");
    let printed = scan(&folder, ".").run();
    assert_has(&printed.stdout, &[r"lab/Deployment/a\u{1b}[2J\nb\u{202e}"]);
    assert_has(&printed.stderr, &[r"skipped ./\u{1b}[2J.json"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_permission_makes_a_check_unknown() {
    // Argo Rollouts is not installed, so the refusal of its kind does not matter.
    let restrict = from_fn(async |request: Request, next: Next| {
        let is_known = request.headers()["authorization"] == "Bearer admin";
        match request.uri().path().rsplit('/').next().filter(|_| is_known) {
            Some("limitranges" | "rollouts") => StatusCode::FORBIDDEN.into_response(),
            Some("v1alpha1") => StatusCode::NOT_FOUND.into_response(),
            _ => next.run(request).await,
        }
    });
    let routes = api_server(&simulated_cluster(manifests().into())).layer(restrict);
    let folder = folder();
    folder.write("kubeconfig", kubeconfig(&serve(routes).await));
    let report = scan(&folder, "--json --namespace lab").json();
    let unknown = checks(&report["unknown"]);
    assert!(unknown.contains(&"missing-requests"), "{report}");
    let of_manifests = scan(&folder, "- --json").json();
    assert_eq!(
        one_of_each_agent(&report),
        one_of_each_agent(&of_manifests)[..2]
    );
    let gate = scan(&folder, "--agent finops --fail-on high").fails("");
    assert_has(&gate.stdout, &["may not list limitranges"]);
    scan(&folder, "--context expired").fails("refuses the token");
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
    folder.write("all.yaml", all.join("\n---\n"));
    let began = Instant::now();
    // This parses every manifest and keeps none.
    scan(&folder, "all.yaml --namespace other").succeeds();
    let reading = began.elapsed();
    for format in ["--all", "--json", "--sarif"] {
        let began = Instant::now();
        let mut command = scan(&folder, &format!("all.yaml {format}"));
        let mut picket = command.stdout(Stdio::piped()).spawn().unwrap();
        let (mut output, mut peak) = (picket.stdout.take().unwrap(), 0);
        let mut written = 0;
        // Picket cannot end before its output is read.
        while let bytes @ 1.. =
            std::io::copy(&mut output.by_ref().take(1 << 20), &mut std::io::sink()).unwrap()
        {
            written += bytes;
            peak = peak_memory(picket.id()).unwrap_or(peak);
        }
        assert!(picket.wait().unwrap().success() && written > 5_000_000);
        let time = began.elapsed().saturating_sub(reading);
        let megabytes = peak / 1_000_000;
        println!("{format}: {time:.1?} after {reading:.1?} of reading, {megabytes} MB");
        assert!(time.as_secs() < 5 && (1..400).contains(&megabytes));
    }
}
