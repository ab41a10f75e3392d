//! Renders the Helm chart, and checks the result against the program.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use picket_test_kit::{Launcher, Run as _, picket};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

const CHART: &str = "deploy/helm/picket";
const IMAGE: &str = "--set=image.repository=registry.example/mesh";
pub const EVERYTHING: &[&str] = &[
    "--values=deploy/helm/picket/values-ha.yaml",
    "--values=tests/mesh/chart.yaml",
];
const JOINED: &[&str] = &[
    "--set=cluster.name=eu-west,join.hub=hub.example:443,join.token=12.ab",
    "--set=writes.enabled=true",
];
const FLOWS: &str = "--set=flows.enabled=true";
const NARROWED: &str = "--set=networkPolicy.from.gateway[0].podSelector.matchLabels.app=collector";
const VARIANTS: [&[&str]; 3] = [&[], EVERYTHING, JOINED];

pub fn helm(arguments: &[&str]) -> Command {
    let mut helm = Command::new(std::env::var_os("PICKET_HELM").unwrap_or_else(|| "helm".into()));
    helm.current_dir(env!("CARGO_MANIFEST_DIR")).args(arguments);
    helm
}

fn template(values: &[&str]) -> Command {
    let mut helm = helm(&["template", "ops", CHART, "--namespace=tools", IMAGE]);
    helm.args(values);
    helm
}

pub fn render(values: &[&str]) -> Vec<Value> {
    serde_saphyr::from_multiple(&template(values).succeeds()).unwrap()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn texts(list: &Value) -> Vec<&str> {
    items(list).map(|text| text.as_str().unwrap()).collect()
}

/// Returns a file of the ConfigMaps or the Secrets.
pub fn config_file(objects: &[Value], name: &str) -> String {
    let holder = objects
        .iter()
        .find(|object| object["data"][name].is_string());
    let holder = holder.unwrap_or_else(|| panic!("no object has {name}"));
    let text = holder["data"][name].as_str().unwrap();
    if holder["kind"] == "Secret" {
        String::from_utf8(STANDARD.decode(text).unwrap()).unwrap()
    } else {
        text.to_owned()
    }
}

/// Returns the spec of each component's pods.
fn pods(objects: &[Value]) -> BTreeMap<&str, &Value> {
    let paths = [
        "/spec/template/spec",
        "/spec/jobTemplate/spec/template/spec",
    ];
    let specs = objects
        .iter()
        .flat_map(|one| paths.map(|path| one.pointer(path)));
    specs
        .flatten()
        .map(|pod| (pod["containers"][0]["name"].as_str().unwrap(), pod))
        .collect()
}

/// Returns what each service account may do, as `ACCOUNT VERB RESOURCE.GROUP`.
fn permissions(objects: &[Value]) -> BTreeSet<String> {
    let mut granted = BTreeSet::new();
    for binding in objects.iter().filter(|one| one["roleRef"].is_object()) {
        let wanted = &binding["roleRef"];
        let role = objects
            .iter()
            .find(|one| one["kind"] == wanted["kind"] && one["metadata"]["name"] == wanted["name"]);
        let account = binding["subjects"][0]["name"].as_str().unwrap();
        let account = account.trim_start_matches("ops-picket-");
        for rule in items(&role.unwrap()["rules"]) {
            let group = texts(&rule["apiGroups"]).join(",");
            for resource in texts(&rule["resources"]) {
                let line = |verb: &str| format!("{account} {verb} {resource}.{group}");
                granted.extend(texts(&rule["verbs"]).into_iter().map(line));
            }
        }
    }
    granted
}

#[test]
#[ignore = "needs helm"]
fn chart_passes_lint_and_renders_the_same_twice() {
    for values in VARIANTS.into_iter().chain([&[FLOWS][..]]) {
        helm(&["lint", "--strict", CHART, IMAGE])
            .args(values)
            .succeeds();
        assert_eq!(render(values), render(values));
    }
}

#[test]
#[ignore = "needs helm"]
fn chart_that_cannot_see_the_cluster_reads_logs_only_on_request() {
    let on = "--set=cluster.config.read_logs=true";
    for values in [&[][..], &["--is-upgrade"], &["--is-upgrade", on]] {
        let is_on = config_file(&render(values), "picket.yaml").contains("read_logs: true");
        assert_eq!(is_on, values.contains(&on), "{values:?}");
    }
}

#[test]
#[ignore = "needs helm"]
fn name_of_a_model_turns_it_on_and_only_its_callers_get_the_key() {
    for (name, provider, callers) in [
        ("", None, &[][..]),
        ("claude-x", Some("anthropic"), &["agent", "dashboard"][..]),
        ("gpt-x", Some("openai"), &["agent", "dashboard"][..]),
    ] {
        let objects = render(&[&format!("--set=model.name={name}")]);
        let config: Value = serde_saphyr::from_str(&config_file(&objects, "picket.yaml")).unwrap();
        assert_eq!(config["diagnostics"]["llm_provider"].as_str(), provider);
        let mut pods = pods(&objects);
        pods.retain(|_, pod| pod.to_string().contains("picket-models"));
        assert_eq!(Vec::from_iter(pods.into_keys()), callers);
        let limits_egress = |one: &Value| texts(&one["spec"]["policyTypes"]).contains(&"Egress");
        assert!(!objects.iter().any(limits_egress));
    }
}

#[test]
#[ignore = "needs helm"]
fn wrong_values_are_refused_with_advice() {
    helm(&["template", CHART]).fails("cargo xtask image");
    for (value, reason) in [
        (EVERYTHING[0], "set store.url"),
        ("--set=write.enabled=true", "write"),
        ("--set=coordinator.replicas=2", "replicas"),
        ("--set=actuator.replicas=2", "replicas"),
        ("--set=cluster.name=eu.prod", "pattern"),
        ("--set=ingress.enabled=true", "set dashboard.url"),
    ] {
        template(&[value]).fails(reason);
    }
    for (value, reason) in [
        ("--set=flows.namespace=tools", "another namespace"),
        ("--set-json=flows.networkNamespaces=[]", "or flows.cgroups"),
        (NARROWED, "set flows.nodeCidrs"),
    ] {
        template(&[FLOWS, value]).fails(reason);
    }
}

#[test]
#[ignore = "needs helm"]
fn probe_has_its_own_namespace_one_capability_and_no_key() {
    assert!(!pods(&render(&[])).contains_key("flows"));
    let options = "--set=flows.nodeCidrs={10.0.0.0/16},\
                   flows.gatewayUrl=https://gateway.example:4318";
    for role in [&[][..], JOINED] {
        let objects = render(&[role, &[FLOWS, NARROWED, options]].concat());
        let of_kind = |kind: &'static str| objects.iter().filter(move |one| one["kind"] == kind);
        let namespaces = of_kind("Namespace").map(|one| &one["metadata"]["name"]);
        assert_eq!(Vec::from_iter(namespaces), ["tools-flows"]);
        let probes = of_kind("DaemonSet").map(|one| &one["metadata"]["namespace"]);
        assert_eq!(Vec::from_iter(probes), ["tools-flows"]);
        let nodes =
            json!({"ports": [{"port": 4318}], "from": [{"ipBlock": {"cidr": "10.0.0.0/16"}}]});
        let mut rules = of_kind("NetworkPolicy").flat_map(|one| items(&one["spec"]["ingress"]));
        assert!(rules.any(|rule| *rule == nodes));

        let pods = pods(&objects);
        let (pod, container) = (pods["flows"], &pods["flows"]["containers"][0]);
        assert_eq!(pod["automountServiceAccountToken"], false);
        assert!(pod["hostPID"].is_null());
        assert_eq!(
            container["securityContext"]["capabilities"],
            json!({"drop": ["ALL"], "add": ["SYS_ADMIN"]})
        );
        let secrets = items(&pod["volumes"]).filter_map(|one| one["secret"]["secretName"].as_str());
        assert_eq!(Vec::from_iter(secrets), ["ops-picket-flows-keys"]);
        let copy = "--copy=tools-flows/ops-picket-flows-keys=ca.pem,ingest.token";
        assert!(texts(&pods["keys"]["containers"][0]["args"]).contains(&copy));
        // Without `--help`, it would load the probe into this machine's kernel.
        picket("")
            .args(texts(&container["args"]))
            .arg("--help")
            .succeeds();
    }
    let objects = render(&[FLOWS, "--set=flows.cgroups={/sys/fs/cgroup/kubepods}"]);
    let pod = pods(&objects)["flows"];
    let added = &pod["containers"][0]["securityContext"]["capabilities"]["add"];
    assert_eq!(texts(added), ["SYS_ADMIN", "SYS_PTRACE"]);
    assert_eq!(pod["hostPID"], true);
}

/// A test of `picket-kubernetes` compares `rbac.yaml` with the requests that Picket sends.
#[test]
#[ignore = "needs helm"]
fn roles_grant_the_requests_of_picket_and_writing_is_explicit() {
    let shipped = include_str!("../../deploy/helm/picket/manifests/rbac.yaml");
    let shipped: Vec<Value> = serde_saphyr::from_multiple(shipped).unwrap();
    let mut expected = permissions(&shipped);
    expected.extend(["get", "create", "update"].map(|verb| format!("keys {verb} secrets.")));
    let mut joined = expected.clone();
    joined.insert("keys get namespaces.".to_owned());
    assert_eq!(permissions(&render(JOINED)), joined);

    let leases = |verb: &str| format!("coordinator {verb} leases.coordination.k8s.io");
    expected.extend(["get", "create"].map(leases));
    let writing = render(EVERYTHING);
    assert_eq!(permissions(&writing), expected);
    expected.retain(|line| !line.starts_with("actuator"));
    let reading = render(&[]);
    assert_eq!(permissions(&reading), expected);

    let conditions = |objects: &[Value]| -> Vec<String> {
        let all = objects.iter().map(|one| &one["spec"]["matchConditions"][0]);
        let all = all.filter_map(|condition| condition["expression"].as_str());
        all.map(str::to_owned).collect()
    };
    let account = &pods(&writing)["actuator"]["serviceAccountName"];
    let user = format!("system:serviceaccount:tools:{}", account.as_str().unwrap());
    assert_eq!(
        conditions(&writing),
        vec![format!("request.userInfo.username == '{user}'"); 3]
    );
    assert!(conditions(&reading).is_empty() && !pods(&reading).contains_key("actuator"));

    let optional = include_str!("../../deploy/helm/picket/manifests/quarantine.yaml");
    let optional: Vec<Value> = serde_saphyr::from_multiple(optional).unwrap();
    joined.extend(permissions(&optional));
    let containing = render(&[JOINED[0], JOINED[1], "--set=quarantine.enabled=true"]);
    assert_eq!(permissions(&containing), joined);
    let own = format!("request.userInfo.username == '{user}'");
    assert_eq!(conditions(&containing)[3..], [own.as_str(); 2]);

    let opt_in = "--set=config.history.config_map_namespaces={shop}";
    let reverting = render(&["--set=writes.enabled=true", opt_in]);
    let role = |one: &&Value| one["roleRef"]["name"].to_string().contains("config-maps");
    let bindings = reverting.iter().filter(role);
    let bound: Vec<_> = bindings.map(|one| &one["metadata"]["namespace"]).collect();
    assert_eq!(bound, ["shop"]);
    assert!(permissions(&reverting).contains("actuator patch configmaps."));
}

#[test]
#[ignore = "needs helm"]
fn account_for_restores_comes_only_with_its_policies() {
    let (writes, on) = ("--set=writes.enabled=true", "--set=changer.enabled=true");
    let has_trace = |objects: &[Value]| {
        let mut names = objects
            .iter()
            .map(|one| one["metadata"]["name"].to_string());
        names.any(|name| name.contains("changer") || name.contains("observer-fence"))
    };
    // Without the cluster, the chart cannot tell an installation from an upgrade.
    for values in [&[on][..], &[writes], &[writes, "--is-upgrade"]] {
        assert!(!has_trace(&render(values)), "{values:?}");
    }
    assert!(has_trace(&render(&[writes, on, "--is-upgrade"])));
    let shipped = include_str!("../../deploy/helm/picket/manifests/changer.yaml");
    let mut expected = permissions(&serde_saphyr::from_multiple::<Value>(shipped).unwrap());
    expected.extend(permissions(&render(JOINED)));
    assert_eq!(permissions(&render(&[JOINED, &[on]].concat())), expected);

    let places = "--set=cluster.namespaces={shop,lab},config.history.config_map_namespaces={shop}";
    let objects = render(&[writes, on, places, FLOWS]);
    for (role, namespaces) in [
        ("changer", &["lab", "shop"][..]),
        ("changer-config-maps", &["shop"][..]),
        ("changer-trial", &["tools"][..]),
        ("actuator-changer", &["tools"][..]),
        ("observer-fence", &["tools"][..]),
    ] {
        let name = format!("ops-picket-tools-{role}");
        let bindings = objects.iter().filter(|one| one["roleRef"]["name"] == name);
        let bound = bindings.map(|one| one["metadata"]["namespace"].as_str().unwrap());
        let bound: BTreeSet<_> = bound.collect();
        assert_eq!(Vec::from_iter(bound), namespaces, "{role}");
    }
    let text = json!(objects).to_string();
    let user = "username == 'system:serviceaccount:tools:ops-picket-changer'";
    assert_eq!(text.matches(user).count(), 2);
    assert_eq!(
        text.matches(r#""resourceNames":["ops-picket-changer"]"#)
            .count(),
        2
    );
    assert!(text.contains("request.namespace in ['tools', 'tools-flows']"));
    let fences = objects
        .iter()
        .filter_map(|one| one["spec"]["paramRef"]["name"].as_str());
    assert_eq!(fences.collect::<Vec<_>>(), ["ops-picket-actuator-fence"; 2]);
}

#[test]
#[ignore = "needs helm"]
fn pods_are_restricted_and_picket_accepts_their_arguments_and_configuration() {
    let folder = Launcher::default();
    for objects in VARIANTS.map(render) {
        folder.write("picket.yaml", config_file(&objects, "picket.yaml"));
        let mut validate = folder.bare_picket("config validate picket.yaml");
        validate.env("PICKET_NATS_USER", "agent").succeeds();
        for (name, pod) in pods(&objects) {
            let (context, container) = (&pod["securityContext"], &pod["containers"][0]);
            assert_eq!(context["runAsNonRoot"], true, "{name}");
            assert_eq!(context["seccompProfile"]["type"], "RuntimeDefault");
            assert_eq!(
                container["securityContext"],
                json!({"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
                    "capabilities": {"drop": ["ALL"]}})
            );
            let mut command = picket("");
            command.env("PICKET_CONFIG", "/nonexistent.yaml");
            command.args(texts(&container["args"]));
            match name {
                "nats" | "admin" | "settings" => {}
                // Without `--help`, it would write Secrets if the test runs in a pod.
                "keys" => _ = command.arg("--help").succeeds(),
                _ => _ = command.fails("/nonexistent.yaml"),
            }
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn each_pod_mounts_only_its_own_keys_and_all_of_them_are_made() {
    let objects = render(EVERYTHING);
    let pods = pods(&objects);
    let arguments = texts(&pods["keys"]["containers"][0]["args"]);
    let option = |name: &'static str| {
        arguments
            .iter()
            .filter_map(move |one| one.strip_prefix(name))
    };
    let list = |name: &'static str| option(name).flat_map(|value| value.split(','));
    let principals: Vec<_> = list("--principals=")
        .map(|one| one.parse().unwrap())
        .collect();
    let folder = tempfile::tempdir().unwrap();
    picket_coordinator::pki::ensure(folder.path(), &principals, &[]).unwrap();

    let copies: BTreeMap<_, _> = option("--copy=")
        .filter_map(|one| one.split_once('='))
        .collect();
    // This token signs the alerts that start unattended runs.
    assert!(copies["ops-picket-observer-keys"].contains("ingest.token.webhook"));
    assert!(!copies["ops-picket-agent-keys"].contains("ingest.token"));
    let mut private_keys = BTreeSet::from(["ca.key"]);
    for file in copies.values().flat_map(|files| files.split(',')) {
        let is_made = folder.path().join(file).exists()
            || list("--random=").any(|one| one == file)
            || list("--ingest-token-file=").any(|name| name == file.trim_end_matches(".webhook"));
        assert!(is_made, "nothing makes {file}");
        assert!(
            !file.ends_with(".key") || private_keys.insert(file),
            "{file} is shared"
        );
    }
    for (name, pod) in &pods {
        let secrets = items(&pod["volumes"]).filter_map(|one| one["secret"]["secretName"].as_str());
        let keys: Vec<_> = secrets.filter(|secret| secret.ends_with("-keys")).collect();
        let own = format!("ops-picket-{name}-keys");
        if ["keys", "nats"].contains(name) {
            assert!(keys.is_empty(), "{name}");
        } else {
            assert_eq!(keys, [own.as_str()]);
            assert!(copies.contains_key(own.as_str()), "{name}");
        }
    }
}

#[test]
#[ignore = "needs nats-server, prometheus, helm"]
fn nats_and_prometheus_accept_their_files() {
    let (objects, folder) = (render(EVERYTHING), Launcher::default());
    folder.write("nats.conf", config_file(&objects, "nats.conf"));
    let mut nats = folder.command("nats-server", "-t --config nats.conf");
    nats.env("PATH", std::env::var("PATH").unwrap() + ":/usr/sbin");
    for variable in items(&pods(&objects)["nats"]["containers"][0]["env"]) {
        let value = variable["value"].as_str().unwrap_or("word");
        let value = value.replace("$(ROUTE_PASSWORD)", "word");
        nats.env(variable["name"].as_str().unwrap(), value);
    }
    nats.succeeds();

    let rules = objects.iter().find(|one| one["kind"] == "PrometheusRule");
    folder.write("rules.json", rules.unwrap()["spec"].to_string());
    folder
        .command("promtool", "check rules rules.json")
        .succeeds();
}

#[test]
#[ignore = "needs helm"]
fn fits_openshift_mixed_nodes_and_a_path() {
    let objects = render(&[
        FLOWS,
        "--api-versions=security.openshift.io/v1",
        "--set=image.architecture=arm64,ingress.enabled=true,dashboard.url=https://tools.example.com/picket",
    ]);
    for (name, pod) in pods(&objects) {
        assert!(pod["securityContext"]["runAsUser"].is_null(), "{name}");
        assert_eq!(
            pod["nodeSelector"]["kubernetes.io/arch"] == "arm64",
            name != "nats",
            "{name}"
        );
    }
    let has = |pointer, value: &str| {
        objects
            .iter()
            .any(|one| one.pointer(pointer) == Some(&json!(value)))
    };
    assert!(has("/spec/rules/0/http/paths/0/path", "/picket"));
    assert!(
        has("/roleRef/name", "cluster-monitoring-view")
            && has("/roleRef/name", "system:openshift:scc:privileged")
    );
    let config = config_file(&objects, "picket.yaml");
    assert!(
        config.contains("thanos-querier") && !config.contains("0.0.0.0"),
        "{config}"
    );
}

#[test]
#[ignore = "needs helm"]
fn only_a_new_installation_gets_a_host_of_its_own() {
    let cases: [(&[&str], &str); 2] = [
        (&[], "http://picket.localhost:8080"),
        (&["--is-upgrade"], "http://localhost:8080"),
    ];
    for (values, url) in cases {
        let file = config_file(&render(values), "picket.yaml");
        let config: Value = serde_saphyr::from_str(&file).unwrap();
        assert_eq!(config["sign_in"]["dashboard_url"], url);
    }
}

#[test]
#[ignore = "needs helm"]
fn a_joined_cluster_links_to_the_hubs_dashboard() {
    let objects = render(&[JOINED[0], "--set-string=dashboard.url=https://hub.example"]);
    let config: Value = serde_saphyr::from_str(&config_file(&objects, "picket.yaml")).unwrap();
    assert_eq!(config["sign_in"]["dashboard_url"], "https://hub.example");
}

#[test]
#[ignore = "needs helm"]
fn kubelet_gives_each_pod_an_address_for_every_host_of_the_release() {
    let objects = render(EVERYTHING);
    let config = config_file(&objects, "picket.yaml");
    let hosts = regex::Regex::new(r"([\w-]+)[\w.-]*\.tools\.svc:(\d+)").unwrap();
    // Three coordinator nodes, three servers of NATS, and the sign-in process.
    assert_eq!(hosts.find_iter(&config).count(), 7, "{config}");
    for (host, [name, port]) in hosts.captures_iter(&config).map(|found| found.extract()) {
        let mut services = objects.iter().filter(|object| object["kind"] == "Service");
        let service = services.find(|service| service["metadata"]["name"] == name);
        let spec = &service.expect(host)["spec"];
        assert!(spec["clusterIP"].is_null(), "{host}");
        assert_eq!(spec["ports"][0]["port"], port.parse::<u16>().unwrap());
    }
    let mut pods = pods(&objects);
    pods.remove("nats");
    for (name, pod) in pods {
        assert_eq!(pod["enableServiceLinks"], true, "{name}");
        let mut variables = items(&pod["containers"][0]["env"]);
        let has_namespace = variables.any(|variable| variable["name"] == "PICKET_POD_NAMESPACE");
        assert!(has_namespace, "{name}");
    }
}

#[test]
#[ignore = "needs helm"]
fn no_empty_dir_keeps_a_node() {
    let mut kept = Vec::new();
    for object in render(&[EVERYTHING, &["--set=observer.storage="]].concat()) {
        let pod = &object["spec"]["template"];
        let annotations = &pod["metadata"]["annotations"];
        let marked = &annotations["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"];
        for volume in items(&pod["spec"]["volumes"]).filter(|volume| volume["emptyDir"].is_object())
        {
            let mut marked = marked.as_str().unwrap_or_default().split(',');
            if !marked.any(|name| volume["name"] == name) {
                kept.push(json!([
                    pod["spec"]["containers"][0]["name"],
                    volume["name"]
                ]));
            }
        }
    }
    assert!(kept.is_empty(), "{kept:?}");
}

#[test]
#[ignore = "needs helm"]
fn only_secrets_hold_the_urls_of_receivers() {
    let urls = "--set=pageUrl=https://a.example/hush,heartbeatUrl=https://b.example/hush,\
                notifier.channels.webhook.url=https://c.example/hush";
    let objects = render(&[urls]);
    for object in objects.iter().filter(|object| object["kind"] != "Secret") {
        assert!(!object.to_string().contains("hush"), "{object}");
    }
    for name in ["picket.yaml", "channels.yaml"] {
        assert!(config_file(&objects, name).contains("hush"), "{name}");
    }
}

#[test]
#[ignore = "needs helm"]
fn observer_has_a_volume_wherever_one_is_sure_to_come() {
    let (reading, class) = (JOINED[0], "--set=persistence.storageClass=fast");
    for (values, has_volume) in [
        (&[][..], true),
        (EVERYTHING, true),
        (JOINED, true),
        (&[reading, class], true),
        (&["--set=observer.existingClaim=mine"], true),
        // `--reuse-values` gives the values of the installed release, which lack this key.
        (&["--set=observer.storage=null"], true),
        (&[reading], false),
        (&["--set=persistence.storageClass=-"], false),
        (&["--set=observer.storage="], false),
    ] {
        let objects = render(values);
        let mut volumes = items(&pods(&objects)["observer"]["volumes"]);
        let is_lost =
            volumes.any(|volume| volume["name"] == "data" && volume["emptyDir"].is_object());
        assert_eq!(!is_lost, has_volume, "{values:?}");
    }
}
