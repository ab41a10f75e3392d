//! Tests a real llama.cpp server. Its model is too small to be right, so the test checks the
//! protocol, the budgets, and that its answers cause no action.

use super::*;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{InvestigationSettings, ModelPrice, Models, ReasonerProvider, Span};
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_diagnosis::investigating::{InvestigatingEngine, StartInvestigation};
use picket_investigation::{Investigator, MemorySources, Reach, Scope, Task, investigate};
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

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
            ..scripted::model_settings(ReasonerProvider::Openai, &self.address, "smollm2", deadline)
        };
        Investigator {
            model: HttpModel::new(settings).unwrap(),
            limits: InvestigationSettings {
                enabled: true,
                max_tool_calls: 2,
                deadline: Span::from_s(900),
            },
            output_tokens_max: 300,
        }
    }
}

/// Picket takes the first step, the model the second, and then it must answer.
fn assert_completed(record: &Investigation) {
    assert_eq!(record.end, InvestigationEnd::Answered, "{record:#?}");
    let [_, called] = &record.steps[..] else {
        panic!("{record:#?}")
    };
    assert!(
        !called.failed && called.excerpt.contains("pricing"),
        "{called:?}"
    );
    assert!(record.tokens > 0 && (record.cost_usd * 1e6).round() as u64 == record.tokens);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs --thorough"]
async fn completes_a_diagnosis_an_investigation_and_a_question() {
    drop(rustls::crypto::ring::default_provider().install_default());
    let (server, bus) = (LlamaServer::start(), InMemoryBus::default());
    let investigator = server.investigator(&bus, 1.0);

    let (mut incident, mut context) = bad_deployment_incident();
    let panel = ModelPanel {
        models: vec![investigator.model.clone()],
        output_tokens_max: investigator.output_tokens_max,
        wait_ms: u64::MAX,
        compressor: None,
    };
    let engine = ModelAssistedEngine::new(evidence_engine(), panel);
    let diagnosis = engine.diagnose(&incident, &context).await.unwrap();
    let (opinion, alone) = (&diagnosis.opinions[0], built_in_diagnosis());
    println!("{opinion:?}");
    if let ModelAgreement::Unusable { why } = &opinion.stance {
        let wrong_answers = ["off_catalogue", "uncited", "contradicted"];
        assert!(wrong_answers.contains(&why.as_str()), "{why}");
    }
    assert!(opinion.tokens > 0 && diagnosis.confidence <= alone.confidence);
    assert!([None, alone.verdict.remedy()].contains(&diagnosis.verdict.remedy()));

    // Without the rollout, the measurements support no cause.
    context.changes.clear();
    incident.id = "inc-2".into();
    let mut sources = MemorySources::new(context.now);
    sources.add_call(&service_id("cart"), &service_id("pricing"));
    sources.add_log(&service_id("pricing"), "the tax table is missing");
    let scope = Scope::of_incident(&incident);
    let catalogue = built_in_catalogue();
    let causes: Vec<_> = catalogue
        .profiles()
        .map(|p| (p.cause, p.description))
        .collect();
    let task = Task::incident(&incident, &causes);
    let found = investigate(&investigator, &sources, &scope, &task, |_| {}).await;
    println!("{:?}", found.conclusion);
    assert_completed(&found);
    // The worst case is a second model that makes the same mistake.
    let reporting = |found: Investigation| -> StartInvestigation {
        Box::new(move |_, _, progress| progress.report(&found))
    };
    let both = vec![reporting(found.clone()), reporting(found.clone())];
    let engine = InvestigatingEngine::new(evidence_engine(), evidence_engine(), both);
    for _ in 0..3 {
        let diagnosis = engine.diagnose(&incident, &context).await.unwrap();
        assert_eq!(diagnosis.verdict.remedy(), None, "{}", diagnosis.sentence);
    }
    let assessment = engine
        .investigation(&incident.id)
        .unwrap()
        .assessment
        .unwrap();
    assert!(assessment.starts_with("No proposal"), "{assessment}");

    let task = Task::question("question", "Why does pricing fail?");
    let answered = investigate(&investigator, &sources, &scope, &task, |_| {}).await;
    println!("{:?}", answered.conclusion);
    assert_completed(&answered);

    // The further tools and the question for an action have the same budgets. This model may ramble
    // until the limit of tokens cuts it off.
    let wider = scope.clone().with_reach(Reach::Options);
    let with_action = Task::incident(&incident, &causes).with_action();
    let named = investigate(&investigator, &sources, &wider, &with_action, |_| {}).await;
    println!("{named:?}");
    let why = UnusableReason::Truncated;
    let ends = [
        InvestigationEnd::Answered,
        InvestigationEnd::Unusable { why },
    ];
    assert!(ends.contains(&named.end) && named.steps.len() == 2);
    assert!(named.tokens > 0 && (named.cost_usd * 1e6).round() as u64 == named.tokens);

    // Another process finds what these have cost.
    let late = server.investigator(
        &bus,
        opinion.cost_usd + found.cost_usd + answered.cost_usd + named.cost_usd,
    );
    let refused = investigate(&late, &sources, &scope, &task, |_| {}).await;
    let why = UnusableReason::HourSpent;
    assert_eq!(
        (refused.end, refused.tokens),
        (InvestigationEnd::Unusable { why }, 0)
    );
}
