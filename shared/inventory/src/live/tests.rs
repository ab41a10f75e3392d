use super::*;
use serde_json::json;

fn template(mode: &str, password: &str) -> Value {
    let env = [
        ("MODE", mode.to_owned()),
        ("DB_PASSWORD", password.to_owned()),
        ("DB_URL", format!("postgres://app:{password}@db/shop")),
        ("STRIPE_KEY", password.to_owned()),
    ];
    let env = env.map(|(name, value)| json!({ "name": name, "value": value }));
    let header = json!({ "name": "X-Probe", "value": password });
    json!({ "spec": { "containers": [
        { "name": "app", "command": ["serve"], "args": ["--mode", mode], "env": env,
          "readinessProbe": { "httpGet": { "httpHeaders": [header] } } },
        { "name": "flag", "args": ["--password", password] },
        { "name": "shell", "command": ["sh", "-c", format!("mysql -u app -p{password} shop")] },
    ] } })
}

#[test]
fn only_the_opt_in_shows_settings_and_nothing_shows_a_secret() {
    let (old, mut pod) = (
        template("careful", "hunter21"),
        template("hasty", "hunter22"),
    );
    pod["metadata"] = json!({ "name": "cart", "namespace": "shop", "annotations": {
        "kubectl.kubernetes.io/last-applied-configuration": pod.to_string(),
    } });
    let ended = json!({ "terminated": { "exitCode": 3, "message": "hunter22" } });
    pod["status"] = json!({
        "message": "no pull with password=hunter22", "containerStatuses": [{ "state": ended }],
    });
    for has_opted_in in [false, true] {
        let described = describe(Kind::Pod, &pod, has_opted_in).join("\n");
        let changed = changed_settings(&old, &pod, has_opted_in).join("\n");
        assert!(described.contains("no pull") && changed.contains("MODE in app: added"));
        for text in [described, changed] {
            assert_eq!(text.contains("--mode hasty"), has_opted_in, "{text}");
            assert_eq!(text.matches("hasty").count(), 2 * usize::from(has_opted_in));
            assert!(
                !text.contains("hunter") && !text.contains("[hash"),
                "{text}"
            );
        }
    }
    assert!(!is_described(Kind::Secret));
}

#[test]
fn a_file_with_secrets_shows_its_other_changed_lines() {
    let map = |size: &str, secret: &str| {
        let file = format!(
            "db: {{ user: app }} # PGPASSWORD is set\nmax_upload: {size}\npassword: {secret}\ntoken: |\n  a={secret}\n\n  b={secret}\n\
             env:\n- name: DB_PASSWORD\n  value: {secret}\n{secret}\ndb:5432:app:{secret}\n"
        );
        json!({
            "metadata": { "name": "app", "namespace": "shop", "uid": "1" },
            "data": { "app.yaml": file, "api_token": format!("a={secret}\n"), "queue": size },
        })
    };
    let (old, new) = (map("small", "hunter21"), map("large", "hunter22"));
    for has_opted_in in [false, true] {
        let namespaces = has_opted_in.then(|| "shop".to_owned());
        let mut history = History::new([7; 32], namespaces.into_iter().collect());
        history.put(Kind::ConfigMap, &old);
        history.put(Kind::ConfigMap, &new);
        let edits = history.config_edits("shop").into_iter();
        let edits = Vec::from_iter(edits.map(|(_, line)| line)).join("\n");
        for line in ["removed max_upload: small", "queue: added large"] {
            assert_eq!(edits.contains(line), has_opted_in, "{edits}");
        }
        let now = describe(Kind::ConfigMap, &new, has_opted_in).join("\n");
        assert_eq!(now.contains("max_upload: large"), has_opted_in, "{now}");
        assert!(!format!("{edits}{now}").contains("hunter"), "{edits}{now}");
    }
}
