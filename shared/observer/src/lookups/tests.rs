use super::*;
use picket_core::ids::ServiceId;
use picket_core::ports::{ContainerRun, LogRequest, RunEnd, RunningPod, Task};
use picket_inventory::Kind;
use serde_json::{Value, json};

const NOW: Timestamp = Timestamp(1_800_000_000_000);
const RUNNING: &str = r#"ERROR GET https://rates.example/v2/eur timed out after 30 s, token=hunter22
10.1.1.1 - - [x] "GET /cart/81723/items?key=hunter22 HTTP/1.1" 503 9 "-" "GreedyBot/2"
10.1.1.1 - - [x] "GET /cart/99120/items HTTP/1.1" 503 9 "-" "GreedyBot/2"
10.1.1.1 - - [x] "GET /login HTTP/1.1" 200 9 "-" "kube-probe/1.34"
{"method":"POST","path":"/orders","status":201,"user":"hunter"}
INFO Started PUT "/profile" for 10.1.1.1 at noon
INFO Completed 422 Unprocessable in 3ms"#;
const CRASHED: &str = r#"WARNING see https://bugs.example/1
-----BEGIN PRIVATE KEY-----
hunter
-----END PRIVATE KEY-----
"GET /private HTTP/1.1" 200
Traceback (most recent call last):
  File "/app/db.py", line 3, in open
    connect("hunter")
ValueError: the schema 15 is too new for version 14, password=hunter22"#;

/// Only the namespace `open` has opted in.
struct Cluster;

impl PodLogSource for Cluster {
    fn running_pods(&self, _: &ServiceId) -> Vec<RunningPod> {
        Vec::new()
    }

    fn runs(&self, _: &ServiceId, _: Timestamp) -> Vec<ContainerRun> {
        let end = RunEnd {
            at: NOW,
            exit_code: 1,
            reason: "Error".into(),
            is_previous: true,
        };
        Vec::from([Some(end), None].map(|end| ContainerRun {
            pod: "cart-0".into(),
            container: "app".into(),
            end,
        }))
    }

    fn read(&self, request: LogRequest) -> Task<PortResult<Vec<u8>>> {
        let log = if request.is_previous {
            CRASHED
        } else {
            RUNNING
        };
        let lines = log
            .lines()
            .map(|line| format!("{} {line}\n", NOW.to_rfc3339()));
        Box::pin(std::future::ready(Ok(String::from_iter(lines).into())))
    }

    fn spawn(&self, _: Task<()>) {}
}

impl LiveSource for Cluster {
    fn list(&self, kind: Kind, _: &str) -> Task<PortResult<Vec<Value>>> {
        let object = |name: &str, spec| json!({ "metadata": { "name": name }, "spec": spec });
        let route = |name, to: &str| {
            object(
                name,
                json!({ "rules": [{ "backendRefs": [{ "name": to }] }] }),
            )
        };
        let container = json!({ "name": "app", "args": ["reindex", "--all"] });
        let template = json!({ "metadata": { "labels": { "app": "cart" } }, "spec": { "containers": [container] } });
        let objects = match kind {
            Kind::Deployment | Kind::Job => vec![object("cart", json!({ "template": template }))],
            Kind::Service => vec![
                object("web", json!({ "selector": { "app": "cart" } })),
                object("unrelated", json!({ "selector": { "app": "mail" } })),
            ],
            Kind::HttpRoute => vec![route("public", "web"), route("inner", "unrelated")],
            Kind::Secret => vec![object("hunter", Value::Null)],
            _ => Vec::new(),
        };
        Box::pin(std::future::ready(Ok(objects)))
    }

    fn has_opted_in(&self, namespace: &str) -> bool {
        namespace == "open"
    }

    fn config_edits(&self, _: &str) -> Vec<(Timestamp, String)> {
        Vec::new()
    }

    fn spawn(&self, task: Task<()>) {
        futures::executor::block_on(task);
    }
}

fn lookups(reads_logs: bool) -> Lookups {
    Lookups::new(Sources {
        live: Arc::new(Cluster),
        logs: reads_logs.then(|| Arc::new(Cluster) as _),
        series: None,
    })
}

fn ask(lookups: &mut Lookups, namespace: &str, subject: &Subject) {
    let lookup = Lookup {
        service: ServiceId::new("east", namespace, "cart"),
        subject: subject.clone(),
        asked_at: NOW,
    };
    lookups.waiting.push_back((NOW, lookup, BTreeSet::new()));
}

/// Returns the answer as it goes on the bus.
fn answer(reads_logs: bool, namespace: &str, subject: &Subject) -> String {
    let mut lookups = lookups(reads_logs);
    ask(&mut lookups, namespace, subject);
    lookups.advance(false, NOW);
    json!(lookups.advance(false, NOW)[0].found).to_string()
}

#[test]
fn no_lookup_shows_a_secret_and_only_the_opt_in_shows_paths_and_commands() {
    let changes = Subject::Changes {
        from: Timestamp(0),
        until: NOW,
    };
    let cases: [(_, &[&str], &[&str]); 4] = [
        (
            Subject::Logs,
            &[
                "ended at",
                "  ValueError: the schema 15 is too new for version 14",
                "timed out",
            ],
            &["/v2/eur timed out after 30 s"],
        ),
        (
            Subject::AccessLogs,
            &[" 503\"", "null,2.0]", "POST", " 201", "PUT", " 422"],
            &[
                "GET /cart/{id}/items 503",
                "/orders",
                "/profile",
                "GreedyBot",
            ],
        ),
        (
            Subject::Objects { kind: None },
            &["HTTPRoute public", "Service web", "Deployment cart"],
            &["reindex --all"],
        ),
        (changes, &["Job cart was created"], &["reindex --all"]),
    ];
    for (subject, always, after_opt_in) in cases {
        for (namespace, has_opted_in) in [("shop", false), ("open", true)] {
            let text = answer(true, namespace, &subject);
            for shown in always {
                assert!(text.contains(shown), "{shown}: {text}");
            }
            for guarded in after_opt_in {
                assert_eq!(text.contains(guarded), has_opted_in, "{guarded}: {text}");
            }
            assert_eq!(text.contains("config_map_namespaces"), !has_opted_in);
            assert!(has_opted_in || !text.contains("/private"), "{text}");
            for hidden in ["hunter", "unrelated", "/login"] {
                assert!(!text.contains(hidden), "{text}");
            }
        }
    }
    let kind = Some("Secret".to_owned());
    assert!(answer(true, "open", &Subject::Objects { kind }).contains("no tool shows it"));
    for subject in [Subject::Logs, Subject::AccessLogs] {
        assert!(answer(false, "open", &subject).contains("`read_logs` is off"));
    }
}

#[test]
fn a_busy_observer_queues_lookups_until_their_deadline() {
    let mut lookups = lookups(true);
    for _ in 0..=LOG_READINGS_PER_MINUTE_MAX {
        ask(&mut lookups, "shop", &Subject::AccessLogs);
    }
    assert!(lookups.advance(true, NOW).is_empty());
    assert_eq!(lookups.running.len(), RUNNING_MAX / 2);
    let answers = (0..LOG_READINGS_PER_MINUTE_MAX).flat_map(|_| lookups.advance(true, NOW));
    let answered = Vec::from_iter(answers.map(|answer| answer.found.is_ok()));
    assert_eq!(answered, [true; LOG_READINGS_PER_MINUTE_MAX]);
    let late = lookups.advance(true, NOW.plus_ms(WAIT_MS_MAX));
    assert_eq!(late[0].found, Err(BUSY.to_owned()));
}
