//! Tests the example agent, a program of its own, in a running mesh.

use crate::run::{DemoRun, program_path, run_successfully};
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_core::action::Remediation;
use picket_core::coordination::{Answer, Command as Request, Decision, LedgerEntry};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::ports::Coordinator as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

const EXAMPLE: AgentKind = AgentKind::named("example");
const WITHIN: Duration = Duration::from_secs(90);

struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Builds a copy of the example outside the workspace, which compiles Picket once more.
fn build_outside() -> PathBuf {
    let (root, outside) = (env!("CARGO_MANIFEST_DIR"), tempfile::tempdir().unwrap());
    let copy = outside.path().join("agent");
    let example = format!("{root}/agents/example");
    run_successfully(Command::new("cp").args(["-r", &example]).arg(&copy));
    let manifest = std::fs::read_to_string(copy.join("Cargo.toml")).unwrap();
    let manifest = manifest.replace("path = \"..", &format!("path = \"{example}/.."));
    std::fs::write(copy.join("Cargo.toml"), manifest).unwrap();
    std::fs::copy(format!("{root}/Cargo.lock"), copy.join("Cargo.lock")).unwrap();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("outside");
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "--offline", "--config=profile.dev.debug=false"]);
    build.arg("--target-dir").arg(&target).current_dir(&copy);
    run_successfully(&mut build);
    target.join("debug/picket-agent-example")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn example_agent_is_governed_like_a_built_in_one() {
    let program = &match std::env::var_os("PICKET_BUILD_EXAMPLE_OUTSIDE") {
        Some(_) => build_outside(),
        None => program_path("picket-agent-example"),
    };
    let run = DemoRun::start("quiet", 5);
    let operator = run.operator_client().await;
    let picket = |arguments: &[&str]| {
        let output = run.command(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {error}");
        String::from_utf8(output.stdout).unwrap()
    };
    let (config, manifest) = (run.dir().join("picket.yaml"), run.dir().join("agent.json"));
    let printed = run_successfully(Command::new(program).arg("manifest"));
    std::fs::write(&manifest, printed).unwrap();
    let pki = run.dir().join("pki");
    picket(&["pki", "issue", pki.to_str().unwrap(), "agent:example"]);
    let register = ["agent", "register", manifest.to_str().unwrap()];
    // A new group reaches the newest rule level a moment after its first election.
    let is_registered = async || run.command(&register).status.success().then_some(());
    run.wait_until("the registration", WITHIN, is_registered)
        .await;
    let log = std::fs::File::create(run.dir().join("logs/example.log")).unwrap();
    let mut agent = Command::new(program);
    agent.arg("run").arg("--config").arg(&config).stderr(log);
    let clock = std::fs::read_to_string(run.dir().join("clock")).unwrap();
    agent.env(CLOCK_VARIABLE, clock);
    let _agent = Killed(agent.spawn().unwrap());

    let own = async || {
        let mut entries = operator.entries(100).await.unwrap_or_default();
        entries.retain(|entry| entry.proposal.agent == EXAMPLE);
        entries
    };
    let two_in = async |state: EntryState| -> Vec<LedgerEntry> {
        let found = async || {
            let mut entries = own().await;
            entries.retain(|entry| entry.state == state);
            (entries.len() >= 2).then_some(entries)
        };
        run.wait_until(&format!("{state:?}"), WITHIN, found).await
    };
    two_in(EntryState::Shadowed).await;
    assert!(own().await.iter().all(|entry| entry.claim.is_none()));
    let is_listed = async || {
        let findings = picket(&["finding", "ls", "--agent", "example"]);
        (findings.contains("payments/Deployment/checkout")).then_some(())
    };
    run.wait_until("the finding", WITHIN, is_listed).await;
    let misspelt = run.command(&["finding", "ls", "--agent", "exampel"]);
    assert!(String::from_utf8_lossy(&misspelt.stderr).contains("unknown agent `exampel`"));
    let top: serde_json::Value = serde_json::from_str(&picket(&["top", "--json"])).unwrap();
    assert!(top["incidents"].to_string().contains("few_replicas"));

    picket(&["phase", "promote", "example"]);
    let waiting = two_in(EntryState::AwaitingApproval).await;

    let mut foreign = waiting[0].proposal.clone();
    (foreign.id, foreign.action.remediation) = ("other".into(), Remediation::RolloutRestart);
    let wiring = Wiring::load(&config).unwrap();
    let as_agent = wiring.coordinator_client(&Principal::Agent(EXAMPLE));
    let proposal = Box::new(foreign);
    let request = Request::Propose { proposal };
    let answer = as_agent.unwrap().submit("other".into(), request).await;
    let Ok(
        Answer::Refused { violations }
        | Answer::Decided {
            decision: Decision::Denied { violations },
            ..
        },
    ) = answer
    else {
        panic!("a remedy outside the manifest must be refused: {answer:?}");
    };
    let rules: Vec<_> = violations.iter().map(|violation| violation.rule).collect();
    assert!(rules.contains(&LimitRule::NotAllowed), "{violations:?}");

    let state_of = async |entry: &LedgerEntry| {
        let now = own().await.into_iter().find(|now| now.id == entry.id);
        now.unwrap().history.into_iter().map(|(_, state)| state)
    };
    picket(&["approve", waiting[0].id.as_str()]);
    let has_permit = async || {
        let mut states = state_of(&waiting[0]).await;
        states.find(|state| *state == EntryState::Permitted)
    };
    run.wait_until("a permit", WITHIN, has_permit).await;
    picket(&["stop"]);
    let last = state_of(&waiting[1]).await.next_back();
    assert_eq!(last, Some(EntryState::Cancelled));

    // The command succeeds once the agent has checked the coordinator's signature.
    let listed = picket(&["finding", "ls", "--agent", "example", "--json"]);
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let id = listed["findings"][0]["id"].as_str().unwrap();
    picket(&["finding", "accept", id, "--until=30d", "--why=planned"]);
}
