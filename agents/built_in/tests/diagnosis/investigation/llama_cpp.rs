//! Tests a real llama.cpp server. Its model is too small to be right, so the test checks the
//! protocol and the budgets.

use super::*;
use picket_core::config::{ModelPrice, Models};
use picket_investigation::{Brief, FindPassages, Reach};
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const DEADLINE_S: u32 = 300;
/// On some processors, the model repeats a sentence or a citation until it is cut off. These options
/// penalise long repeats, frequent tokens, and the full stop that does not end a string (token 30).
const AGAINST_LOOPS: &str =
    "--dry-multiplier 0.8 --dry-allowed-length 8 --frequency-penalty 1 --logit-bias 30-4";

struct LlamaServer {
    process: Child,
    address: String,
}

impl Drop for LlamaServer {
    fn drop(&mut self) {
        drop((self.process.kill(), self.process.wait()));
    }
}

impl LlamaServer {
    fn start() -> Self {
        let folder = PathBuf::from(std::env::var_os("PICKET_LLAMA_CPP").expect("PICKET_LLAMA_CPP"));
        let options =
            "--host 127.0.0.1 --port 0 --offline --threads 1 --parallel 1 --ctx-size 8192 --temp 0";
        let process = Command::new(folder.join("bin/llama-server"))
            .args(options.split(' '))
            .args(AGAINST_LOOPS.split(' '))
            .arg("--model")
            .arg(folder.join("smollm2-135m-instruct.gguf"))
            .args(["--chat-template", include_str!("tools.jinja")])
            .stderr(Stdio::piped())
            .spawn();
        let mut server = Self {
            process: process.unwrap(),
            address: String::new(),
        };
        let log = BufReader::new(server.process.stderr.take().unwrap());
        let (sender, addresses) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for line in log.lines().map_while(Result::ok) {
                eprintln!("{line}");
                if let Some((_, url)) = line.split_once("server is listening on ") {
                    drop(sender.send(format!("{}/v1", url.trim())));
                }
            }
        });
        server.address = addresses
            .recv_timeout(Duration::from_secs(DEADLINE_S.into()))
            .unwrap();
        server
    }

    /// Each token costs one micro-dollar.
    fn investigator(&self, bus: &InMemoryBus, hour_cap_usd: f64) -> Investigator<HttpModel> {
        let deadline = Duration::from_secs(DEADLINE_S.into());
        let caps = Models {
            hour_cap_usd,
            ..Models::default()
        };
        let settings = ModelSettings {
            key: None,
            price: ModelPrice {
                input_usd_per_million: 1.0,
                output_usd_per_million: 1.0,
            },
            budget: Budget::new(bus.clone(), &caps, || 0.0),
            deadline,
            ..scripted::model_settings(&self.address, "smollm2")
        };
        Investigator {
            model: HttpModel::new(settings).unwrap(),
            limits: InvestigationSettings {
                enabled: true,
                max_tool_calls: 2,
                deadline: Span::from_s(900),
                covers_existing: false,
            },
            output_tokens_max: 300,
        }
    }
}

fn assert_billed(record: &Investigation) {
    assert!(record.tokens > 0 && (record.cost_usd * 1e6).round() as u64 == record.tokens);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs --thorough"]
async fn a_question_and_an_investigation_stay_within_their_budgets() {
    picket_tls::install();
    let (server, bus) = (LlamaServer::start(), InMemoryBus::default());
    let investigator = server.investigator(&bus, 1.0);
    let pricing = service_id("pricing");
    let mut sources = MemorySources::new(Timestamp(1_800_000_000_000));
    sources.add_log(&pricing, "the tax table is missing");
    let scope = Scope::of_namespaces(std::iter::once(&pricing), AgentKind::Sre);

    // Picket takes the first step, the model the second, and then it must answer.
    let task = Task::question("question", "Why does pricing fail?");
    let answered = investigate(&investigator, &sources, &scope, &task, |_, _| {}).await;
    assert_eq!(answered.end, InvestigationEnd::Answered, "{answered:#?}");
    assert!(answered.steps.len() == 2 && !answered.steps[1].failed);
    assert_billed(&answered);

    // This model may ramble until the limit of tokens cuts it off, or invent its quotations.
    let record = json!({ "incident": {
        "id": "inc-1", "agent": "sre", "fingerprint": "", "service": pricing, "services": [pricing],
        "severity": Severity::Two, "opened_at": sources.now,
        "onset": sources.now, "updated_at": sources.now, "status": "open", "anomalies": [],
        "subgraph": [],
    }});
    let record = serde_json::from_value(record).unwrap();
    let passages: FindPassages = Arc::new(|_| Vec::new());
    let task = Task::incident(
        Brief::prepare(&sources, &record, None, &passages, Default::default()).await,
    );
    let scope = scope.with_reach(Reach::Options);
    let found = investigate(&investigator, &sources, &scope, &task, |_, _| {}).await;
    let is_own_fault = |why: &UnusableReason| ["truncated", "uncited"].contains(&why.as_str());
    match &found.end {
        InvestigationEnd::Unusable { why } => assert!(is_own_fault(why), "{found:#?}"),
        end => assert_eq!(*end, InvestigationEnd::Answered, "{found:#?}"),
    }
    assert!((2..=5).contains(&found.rounds), "{found:#?}");
    assert_billed(&found);

    // Another process finds what these have cost.
    let late = server.investigator(&bus, answered.cost_usd + found.cost_usd);
    let refused = investigate(&late, &sources, &scope, &task, |_, _| {}).await;
    let why = UnusableReason::HourSpent;
    assert_eq!(
        (refused.end, refused.tokens),
        (InvestigationEnd::Unusable { why }, 0)
    );
}
