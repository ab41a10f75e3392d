//! Checks that this version makes the same decisions as the release that introduced each rule
//! level, and reads and writes the same bytes.
//!
//! A recording is a log of commands with digests of the answers and states, as compressed lines of
//! JSON. The release of each level made its own recording. Before a release with a new level,
//! create it with `cargo test --test random -- --ignored recorded::record`.

mod scripted;

use crate::acts::CheckedWorld;
use crate::autonomy_samples::*;
use crate::moves::{
    Move, arbitrary_move_with_roles, insert_pauses_before_posting_facts, seeded_moves,
};
use crate::world::*;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use picket_core::action::Digest;
use picket_core::coordination::{AttributedRequest, Command, Request};
use picket_core::fleet::FleetChange;
use picket_core::foreign::ForeignEvidence;
use picket_core::ids::{AgentKind, ClusterName, Principal, ServiceId};
use picket_core::membership::MemberChange;
use picket_core::mitigation::MITIGATION;
use picket_core::outcome::Adjudication;
use picket_core::phase::Phase;
use picket_core::preview::{Preview, PreviewUpdate};
use picket_core::proposal::Proposal;
use picket_core::rules::{RuleAnswer, Ruled};
use picket_core::time::Timestamp;
use picket_state_machine::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

/// Number of random runs in a recording, and of steps in each run.
const RUNS_PER_RECORDING: u8 = 6;
const MOVES_PER_RUN: usize = 150;

/// A line of a recording.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RecordingLine {
    /// A new group with these settings.
    Founded(Box<Settings>),
    /// A command and the time at which it is applied.
    Said(Box<AttributedRequest>, Timestamp),
    /// Digests of all answers and of the state so far.
    Digests { answers: Digest, state: Digest },
    /// The complete state.
    Snapshot(Box<State>),
}

/// A state machine that replays the commands of a recording.
struct ReplayedGroup {
    state: State,
    answers: Vec<u8>,
}

impl ReplayedGroup {
    fn new(settings: Settings) -> Self {
        Self {
            state: State::new(settings),
            answers: Vec::new(),
        }
    }

    fn apply(&mut self, said: &AttributedRequest, at: Timestamp) {
        let response = apply(&mut self.state, said, at);
        self.answers.extend(serde_json::to_vec(&response).unwrap());
    }

    fn digests(&self) -> RecordingLine {
        RecordingLine::Digests {
            answers: Digest::of(&self.answers),
            state: Digest::of(&serde_json::to_vec(&self.state).unwrap()),
        }
    }
}

/// Sends the commands that the random test steps never or seldom generate.
fn send_commands_missing_from_random_steps(world: &mut World) {
    let proposal = memory_limit_proposal(service("shop", 7));
    let question = build_rule_question(&world.state, &proposal);
    let answer = RuleAnswer {
        policy_version: 0,
        allowed: true,
        by: vec!["repairs".into()],
        errors: vec![],
    };
    let ruled = Ruled {
        question,
        policy_version: 0,
        answer: Some(answer),
    };
    let evidence = ForeignEvidence {
        agrees: true,
        what: "rolled it back".into(),
        by: "kubectl-rollout".into(),
        at: Timestamp(0),
    };
    let adjudication = Adjudication {
        incident: "inc-s7".into(),
        opened_at: None,
        agent: AgentKind::Sre,
        episode: "s7|memory_limit_too_low".into(),
        correct: true,
        diagnosed: true,
        stated: Some(0.9),
        by: String::new(),
        at: Timestamp(0),
    };
    let entry = world
        .state
        .entries(0)
        .first()
        .map_or_else(|| "act-1".into(), |entry| entry.id.clone());
    let claimed = world
        .state
        .entries(0)
        .into_iter()
        .find(|entry| entry.claim.is_some())
        .map(|entry| entry.id.clone());
    let acts = claimed
        .iter()
        .map(|entry| world.journal_record(entry, Some(applied_report())))
        .collect();
    let (observer_epoch, actuator_epoch) = (world.observer, world.actuator);
    let agent = Principal::Agent(AgentKind::Sre);
    for (who, command) in [
        (
            &agent,
            Command::ProposeRuled {
                proposal: Box::new(proposal),
                ruled: Box::new(ruled),
            },
        ),
        (
            &agent,
            Command::Withdraw {
                entry: entry.clone(),
                actuator_epoch: 0,
                why: "its incident is over".into(),
            },
        ),
        (
            &observer(),
            Command::ForeignEvidence {
                entry,
                observer_epoch,
                evidence: Box::new(evidence),
            },
        ),
        (
            &agent,
            Command::ProposeForModel {
                proposal: Box::new(by_model(Proposal {
                    id: "by-model".into(),
                    ..memory_limit_proposal(service("shop", 7))
                })),
            },
        ),
        (
            &agent,
            Command::ProposeMitigation {
                proposal: Box::new(Proposal {
                    id: "mitigation".into(),
                    cause: MITIGATION,
                    ..restart_proposal(service("shop", 8))
                }),
            },
        ),
        (
            &agent,
            Command::ProposeWithReasons {
                proposal: Box::new(Proposal {
                    id: "offer".into(),
                    approval_reasons: vec![picket_core::approval::ApprovalReason::StoppedByOthers],
                    ..restart_proposal(service("shop", 9))
                }),
            },
        ),
        (
            &agent,
            Command::Propose {
                proposal: Box::new(Proposal {
                    id: "unreviewed".into(),
                    awaits_model: true,
                    ..restart_proposal(service("shop", 7))
                }),
            },
        ),
        (&human(), Command::Adjudicate { adjudication }),
        (
            &human(),
            Command::RestartEvidence {
                agent: AgentKind::Sre,
                why: "another model".into(),
            },
        ),
        (&human(), Command::BackupTaken { revision: 3 }),
        (
            &actuator(),
            Command::UploadJournal {
                actuator_epoch,
                acts,
                last: true,
            },
        ),
        (
            &human(),
            Command::WaiveJournal {
                cluster: CLUSTER.into(),
                why: "lost".into(),
            },
        ),
        (
            &human(),
            Command::ChangeMembers {
                change: MemberChange::Add {
                    id: 9,
                    address: "n9:7000".into(),
                },
            },
        ),
        (
            &human(),
            Command::RetireCluster {
                cluster: "west".into(),
                why: "gone".into(),
            },
        ),
    ] {
        world.send(who, command);
    }
    let (answered, _) = world.log.last().unwrap();
    let requests = vec![answered.request.request_id.clone()];
    world.send(&human(), Command::ForgetAnswers { requests });
}

/// Lets a second cluster join, act beside the first, and be removed.
fn send_commands_of_a_joined_cluster(world: &mut World) {
    let (cluster, token) = (ClusterName::from("north"), Digest::of(b"token"));
    let add = FleetChange::AddCluster {
        cluster: cluster.clone(),
        token: token.clone(),
        expires_in_ms: 60_000,
    };
    world.send(&human(), add.into());
    let join = FleetChange::JoinCluster {
        cluster: cluster.clone(),
        token,
        keys: Digest::of(b"keys"),
        uid: "uid".into(),
    };
    world.send(&Principal::Hub, join.into());
    let north = Principal::Observer(cluster.clone());
    let moved = |id: ServiceId| ServiceId {
        cluster: cluster.clone(),
        ..id
    };
    let mut facts = sample_facts();
    let services = facts.services.into_iter();
    facts.services = services.map(|(id, known)| (moved(id), known)).collect();
    facts.cluster = cluster.clone();
    facts.observer_epoch = world.register(&north);
    facts.echo = world.state.now();
    let facts = Box::new(facts);
    world.send(&north, Command::PostFacts { facts });
    let lift = FleetChange::CapCluster {
        cluster: cluster.clone(),
        at_most: Phase::Autonomous,
        stop_epoch: world.stop_epoch(),
        why: "it has run for a week".into(),
    };
    world.send(&human(), lift.into());
    world.advance_and_post_facts();
    for n in 0..4 {
        world.propose(memory_limit_proposal(service("shop", n)));
        world.propose(memory_limit_proposal(moved(service("shop", n))));
    }
    let why = "sold".to_owned();
    world.send(&human(), FleetChange::RemoveCluster { cluster, why }.into());
    world.send(&north, Command::Register);
}

fn send_previews(world: &mut World) {
    let all = world.facts.services.values_mut();
    all.for_each(|known| known.needs_preview = true);
    world.advance_and_post_facts();
    for n in 0..4 {
        let (entry, _) = world.propose(memory_limit_proposal(service("shop", n)));
        let preview = Box::new(Preview {
            needs_approval: n % 2 == 0,
            ..Preview::default()
        });
        world.send(
            &actuator(),
            Command::Preview {
                entry,
                update: PreviewUpdate::Ready { preview },
            },
        );
    }
}

/// Lets the SRE agent earn autonomy under a lowered gate, lose it to STOP, and get it back.
fn send_commands_of_a_small_team(world: &mut World) {
    let (agent, why) = (AgentKind::Sre, "a fresh start".to_owned());
    world.resume();
    world.send(&human(), Command::RestartEvidence { agent, why });
    world.send(&human(), set_gate_command(world, Some(0.85), Some(20)));
    judge_one_a_day(world, 28, true);
    for phase in [Phase::Assist, Phase::Autonomous] {
        world.set_phase(agent, phase);
    }
    world.stop(false);
    world.resume();
    world.send(&human(), restore_autonomy_command(world.stop_epoch()));
    world.advance_and_post_facts();
    world.propose(restart_proposal(service("shop", 6)));
}

/// Runs one random sequence of commands, and returns the world with its command log.
fn play_random_run(seed: u8) -> World {
    let acts = seeded_moves(seed, arbitrary_move_with_roles(), MOVES_PER_RUN);
    let mut watched = CheckedWorld::new(World::with_settings_and_phase(
        demo_settings(),
        Phase::Autonomous,
    ));
    for act in insert_pauses_before_posting_facts(acts) {
        // Skip restores: they replace the state, so replaying the log could not reproduce them.
        if !matches!(act, Move::Restore | Move::RestoreAfterLostClaims) {
            watched.step(&act);
        }
    }
    send_commands_missing_from_random_steps(&mut watched.w);
    send_previews(&mut watched.w);
    for _ in 0..22 {
        let note = Box::new(picket_core::access::UserNote {
            is_refused: true,
            ..Default::default()
        });
        watched
            .w
            .send(&Principal::Dashboard, Command::Note { note });
    }
    for (replica, released) in [
        ("one", None),
        ("two", None),
        ("one", Some("east")),
        ("two", None),
    ] {
        let request = Box::new(picket_core::coordination::ShareRequest {
            replica: replica.to_owned(),
            round: 0,
            clusters: ["east".into(), "west".into()].into(),
            released: released.into_iter().map(Into::into).collect(),
            ttl_ms: 15_000,
        });
        let sre = Principal::Agent(picket_core::ids::AgentKind::Sre);
        watched.w.send(&sre, Command::ShareClusters { request });
    }
    send_commands_of_a_joined_cluster(&mut watched.w);
    send_commands_of_a_small_team(&mut watched.w);
    watched.w
}

fn recordings_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/random/recordings")
}

#[test]
#[ignore = "records the rules that are in force, before their release"]
fn record() {
    let mut text = String::new();
    let mut put = |line: &RecordingLine| text += &(serde_json::to_string(line).unwrap() + "\n");
    let mut level = RuleLevel::FIRST;
    let random = (0..RUNS_PER_RECORDING).map(play_random_run);
    for (run, world) in (1_u8..).zip(random.chain(scripted::play_all())) {
        let mut group = ReplayedGroup::new(demo_settings());
        put(&RecordingLine::Founded(Box::new(demo_settings())));
        for (said, at) in &world.log {
            group.apply(said, *at);
            put(&RecordingLine::Said(Box::new(said.clone()), *at));
        }
        assert_eq!(
            group.state, world.state,
            "run {run}: replaying the log does not reproduce the state"
        );
        put(&group.digests());
        level = group.state.rule_level();
        if run >= RUNS_PER_RECORDING {
            put(&RecordingLine::Snapshot(Box::new(group.state)));
        }
    }
    let path = recordings_dir().join(format!("level-{}.jsonl.gz", level.0));
    let mut file = GzEncoder::new(std::fs::File::create(path).unwrap(), Compression::best());
    file.write_all(text.as_bytes()).unwrap();
    file.finish().unwrap();
}

/// Returns the name of a command as the log contains it.
fn command_name(request: &Request) -> String {
    serde_json::to_value(request).unwrap()["command"]["command"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn replay_recording(path: &Path) -> (RuleLevel, BTreeSet<String>) {
    let mut text = String::new();
    GzDecoder::new(std::fs::File::open(path).unwrap())
        .read_to_string(&mut text)
        .unwrap();
    let mut commands = BTreeSet::new();
    let mut group = ReplayedGroup::new(demo_settings());
    for (number, written) in (1..).zip(text.lines()) {
        let line: RecordingLine = serde_json::from_slice(written.as_bytes()).unwrap();
        let place = format!("{}:{number}", path.display());
        assert!(
            serde_json::to_string(&line).unwrap() == written,
            "{place} is now serialised differently: {}",
            written.split_at(written.len().min(300)).0
        );
        match line {
            RecordingLine::Founded(settings) => group = ReplayedGroup::new(*settings),
            RecordingLine::Said(said, at) => {
                group.apply(&said, at);
                commands.insert(command_name(&said.request));
            }
            is @ RecordingLine::Digests { .. } => {
                assert_eq!(
                    serde_json::to_string(&group.digests()).unwrap(),
                    serde_json::to_string(&is).unwrap(),
                    "{place}"
                )
            }
            RecordingLine::Snapshot(state) => assert_eq!(*state, group.state, "{place}"),
        }
    }
    (group.state.rule_level(), commands)
}

#[test]
fn recorded_logs_replay_identically_at_every_released_level() {
    // The number of different commands that existed at each level.
    for (level, commands) in [
        (RuleLevel(1), 33),
        (RuleLevel(2), 34),
        (RuleLevel(3), 35),
        (RuleLevel(4), 35),
        (RuleLevel(5), 35),
        (RuleLevel(6), 35),
        (RuleLevel(7), 36),
        (RuleLevel(8), 37),
        (RuleLevel(9), 38),
        (RuleLevel(10), 38),
        (RuleLevel(11), 40),
        (RuleLevel(12), 40),
        (RuleLevel(13), 41),
        (RuleLevel(14), 41),
        (RuleLevel(15), 42),
        (RuleLevel(16), 43),
        (RuleLevel(17), 43),
        (RuleLevel(18), 44),
        (RuleLevel(19), 45),
        // No release has level 20 or 21 as its newest.
        (RuleLevel(22), 52),
        (RuleLevel(23), 52),
        (RuleLevel(24), 55),
        (RuleLevel(25), 57),
        (RuleLevel(26), 57),
        (RuleLevel(27), 57),
        (RuleLevel(28), 58),
        (RuleLevel(29), 57),
        (RuleLevel(30), 57),
    ] {
        let path = recordings_dir().join(format!("level-{}.jsonl.gz", level.0));
        let (reached, said) = replay_recording(&path);
        assert_eq!((reached, said.len()), (level, commands), "{said:?}");
    }
}
