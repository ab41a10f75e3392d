//! Tests the example agent, a program of its own, in a running mesh.

use crate::json::text;
use crate::mesh_run::{MeshRun, demo_like_config};
use picket_core::action::Remediation;
use picket_core::coordination::{Answer, Command as Request, Decision, LedgerEntry};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::ports::Coordinator as _;
use picket_test_kit::{Run as _, assert_has, command, program_path};
use std::path::{Path, PathBuf};

const EXAMPLE: AgentKind = AgentKind::named("example");

/// Builds a copy of the example outside the workspace, which compiles Picket once more.
fn build_outside() -> PathBuf {
    let (root, outside) = (env!("CARGO_MANIFEST_DIR"), tempfile::tempdir().unwrap());
    let copy = outside.path().join("agent");
    let example = format!("{root}/agents/example");
    command("cp", "-r").arg(&example).arg(&copy).succeeds();
    let manifest = std::fs::read_to_string(copy.join("Cargo.toml")).unwrap();
    let manifest = manifest.replace("path = \"..", &format!("path = \"{example}/.."));
    std::fs::write(copy.join("Cargo.toml"), manifest).unwrap();
    std::fs::copy(format!("{root}/Cargo.lock"), copy.join("Cargo.lock")).unwrap();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("outside");
    let options = "build --offline --config=profile.dev.debug=false --target-dir";
    let mut build = command(env!("CARGO"), options);
    build.arg(&target).current_dir(&copy).succeeds();
    target.join("debug/picket-agent-example")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn example_agent_is_governed_like_a_built_in_one() {
    let program = &match std::env::var_os("PICKET_BUILD_EXAMPLE_OUTSIDE") {
        Some(_) => build_outside(),
        None => program_path("picket-agent-example"),
    };
    let run = MeshRun::under_demo_ca(demo_like_config()).await;
    // The test ends before this fault.
    run.start_cluster(800.0).await;
    run.write("agent.json", command(program, "manifest").succeeds());
    run.picket("pki issue pki agent:example").succeeds();
    // A new group reaches the newest rule level a moment after its first election.
    let mut register = run.picket("agent register agent.json");
    register.eventually_succeeds();
    let mut agent = run.command(program, "run --config picket.yaml");
    run.start_on_clock("example", &mut agent);

    let own = async || {
        let mut entries = run.operator.entries(100).await.unwrap_or_default();
        entries.retain(|entry| entry.proposal.agent == EXAMPLE);
        entries
    };
    let two_in = async |state: EntryState| -> Vec<LedgerEntry> {
        let found = async || {
            let mut entries = own().await;
            entries.retain(|entry| entry.state == state);
            (entries.len() >= 2).then_some(entries)
        };
        run.until(&format!("{state:?}"), found).await
    };
    two_in(EntryState::Shadowed).await;
    assert!(own().await.iter().all(|entry| entry.claim.is_none()));
    let mut findings = run.picket("finding ls --agent example");
    findings.eventually_prints("payments/Deployment/checkout");
    let mut misspelt = run.picket("finding ls --agent exampel");
    misspelt.fails("unknown agent `exampel`");
    let top = run.picket("top --json").json();
    assert_has(&top["incidents"].to_string(), &["few_replicas"]);

    run.picket("phase promote example").succeeds();
    let waiting = two_in(EntryState::AwaitingApproval).await;

    let mut foreign = waiting[0].proposal.clone();
    (foreign.id, foreign.action.remediation) = ("other".into(), Remediation::RolloutRestart);
    let as_agent = run.wiring.coordinator_client(&Principal::Agent(EXAMPLE));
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
    run.picket(&format!("approve {}", waiting[0].id)).succeeds();
    let has_permit = async || {
        let mut states = state_of(&waiting[0]).await;
        states.find(|state| *state == EntryState::Permitted)
    };
    run.until("a permit", has_permit).await;
    run.picket("stop").succeeds();
    let last = state_of(&waiting[1]).await.next_back();
    assert_eq!(last, Some(EntryState::Cancelled));

    // The command succeeds once the agent has checked the coordinator's signature.
    let listed = findings.arg("--json").json();
    let mut accept = run.picket("finding accept --until=30d --why=planned");
    accept.arg(text(&listed["findings"][0]["id"])).succeeds();
}
