//! Tests that the coordinator itself refuses what a role does not allow, whatever the dashboard
//! forwards.

use crate::group::{Commands as _, SRE, TEST_TIMEOUT, TestCluster};
use crate::watch::{post_facts_and_enable_autonomy, propose, set_sre_phase};
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator::{acceptance, pki};
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::access::token::{ConfirmationClaims, TokenClaims};
use picket_core::access::{AccessChange, Binding, Confirmed, SecondAdmin, Target};
use picket_core::coordination::{Answer, Command, Decision, LedgerEntry};
use picket_core::finding_record::FindingAcceptance;
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRule;
use picket_core::manifest::{AgentManifest, PriorityClass};
use picket_core::membership::MemberChange;
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

const NODES: [u64; 3] = [1, 2, 3];

fn in_ms(ms: i64) -> Timestamp {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    Timestamp(now.as_millis() as i64 + ms)
}

fn command(json: Value) -> Command {
    serde_json::from_value(json).unwrap()
}

/// A group with bindings, and an action in the namespace `shop` that waits for approval.
struct Mesh {
    group: TestCluster,
    admin: CoordinatorClient,
    dashboard: CoordinatorClient,
    entry: LedgerEntry,
}

impl Mesh {
    async fn start() -> Self {
        let group = TestCluster::start().await;
        // The nodes already run, so this also shows that they need no restart for the token key.
        let added = [
            Principal::Dashboard,
            Principal::SignIn,
            Principal::Notifier,
            Principal::Human("narrowed".into()),
        ];
        pki::issue_certificates(&group.pki_dir(), &added, &[]).unwrap();
        let admin = group.human_client(&NODES);
        for binding in [
            json!({"subject": "user:viewer", "role": "viewer"}),
            json!({"subject": "group:approver", "role": "approver"}),
            json!({"subject": "user:operator", "role": "operator"}),
            json!({"subject": "user:admin", "role": "admin"}),
            json!({"subject": "user:shop", "role": "operator", "scope": {"namespaces": ["shop"]}}),
            json!({"subject": "user:pay", "role": "admin", "scope": {"namespaces": ["pay"]}}),
            json!({"subject": "user:west", "role": "admin", "scope": {"clusters": ["west"]}}),
            json!({"subject": "user:finops", "role": "operator", "scope": {"agents": ["finops"]}}),
            json!({"subject": "service:service", "role": "admin"}),
            json!({"subject": "human:narrowed", "role": "viewer"}),
        ] {
            let binding: Binding = serde_json::from_value(binding).unwrap();
            let grant = Command::from(AccessChange::GrantRole { binding });
            assert_eq!(admin.submit_once(grant).await.unwrap(), Answer::Done);
        }
        let now = post_facts_and_enable_autonomy(&group).await;
        admin
            .expect_done("assist", set_sre_phase(Phase::Assist))
            .await;
        assert_eq!(propose(&group, now).await, Decision::AwaitingApproval);
        let entry = admin.entries(0).await.unwrap().remove(0);
        let dashboard = group.client(&Principal::Dashboard, &NODES);
        Self {
            group,
            admin,
            dashboard,
            entry,
        }
    }

    /// Returns a token whose only group has the user's own name.
    fn token(&self, name: &str, lasts_ms: i64) -> Secret {
        let claims = TokenClaims {
            name: name.to_owned(),
            person: name != "service",
            groups: [name.to_owned()].into(),
            expires_at: in_ms(lasts_ms),
        };
        let key = pki::read_token_signing_key(&self.group.pki_dir()).unwrap();
        Secret::new(claims.sign(&key).unwrap())
    }

    fn credentials(&self, name: &str) -> OnBehalfOf {
        OnBehalfOf::Token {
            token: self.token(name, 600_000),
            confirmation: None,
        }
    }

    fn caller(&self, name: &str) -> CoordinatorClient {
        match name {
            "narrowed" => self.group.client(&Principal::Human(name.into()), &NODES),
            "chat" => {
                let notifier = self.group.client(&Principal::Notifier, &NODES);
                notifier.on_behalf_of(OnBehalfOf::Chat("admin".into()))
            }
            _ => self.dashboard.on_behalf_of(self.credentials(name)),
        }
    }

    fn approval(&self, stop_epoch: u64) -> Command {
        Command::Approve {
            entry: self.entry.id.clone(),
            digest: self.entry.digest.clone(),
            stop_epoch,
        }
    }
}

const CALLERS: [&str; 12] = [
    "stranger", "viewer", "approver", "operator", "admin", "shop", "pay", "west", "finops",
    "service", "chat", "narrowed",
];

/// Returns each command of users, with the callers whose role allows it. Many carry an outdated
/// epoch or version, so that they change nothing even then.
fn commands_and_who_may(mesh: &Mesh, in_force: &Policy) -> Vec<(Command, &'static str)> {
    let entry = &mesh.entry.id;
    let policy = |change: fn(&mut Policy)| {
        let mut policy = Box::new(in_force.clone());
        policy.version += 9;
        change(&mut policy);
        Command::SetPolicy { policy }
    };
    let cap_finops = policy(|policy| {
        policy.caps.push(PhaseCap {
            agent: Some(AgentKind::FinOps),
            kind: None,
            cluster: None,
            namespace: None,
            selector: Default::default(),
            at_most: Phase::Assist,
        });
    });
    let fewer_actions = policy(|policy| policy.limits.max_actions_per_hour -= 1);
    let more_actions = policy(|policy| policy.limits.max_actions_per_hour += 1);
    let access = |change: Value| json!({"command": "change_access", "change": change});
    let binding = json!({"subject": "user:new", "role": "viewer"});
    let others = [
        (
            json!({"command": "deny", "entry": entry, "why": ""}),
            "approver operator admin shop chat",
        ),
        (
            json!({"command": "adjudicate", "adjudication": {
                "incident": "inc-1", "agent": "sre", "episode": "east/shop/s1|crash_loop",
                "correct": true, "diagnosed": true, "by": "", "at": 0}}),
            "approver operator admin shop",
        ),
        // The episode names a service of `pay`, but the incident's action is in `shop`.
        (
            json!({"command": "adjudicate", "adjudication": {
                "incident": "inc-1", "agent": "sre", "episode": "east/pay/s1|crash_loop",
                "correct": true, "diagnosed": true, "by": "", "at": 0}}),
            "approver operator admin",
        ),
        (
            json!({"command": "undo", "entry": entry, "stop_epoch": 9}),
            "operator admin shop service",
        ),
        (
            json!({"command": "resolve", "entry": entry, "resolution": "failed"}),
            "operator admin shop service",
        ),
        (
            json!({"command": "hold", "service": "east/shop/none", "duration_ms": 1000, "why": "x"}),
            "operator admin shop service",
        ),
        (
            json!({"command": "lift_hold", "service": "east/shop/none"}),
            "operator admin shop service",
        ),
        (
            json!({"command": "restrict", "rule": {"cap": {"clusters": "east", "namespaces": "sh*", "at_most": "assist"}}}),
            "operator admin shop finops service",
        ),
        (
            json!({"command": "resume", "stop_epoch": 99}),
            "operator admin",
        ),
        (
            json!({"command": "reset_breaker", "cluster": "west", "why": ""}),
            "operator admin west",
        ),
        (
            json!({"command": "set_phase", "agent": "finops", "phase": "observe", "stop_epoch": 9, "why": ""}),
            "operator admin finops service",
        ),
        (
            json!({"command": "set_phase", "agent": "finops", "phase": "assist", "stop_epoch": 9, "why": ""}),
            "admin",
        ),
        (
            json!({"command": "restart_evidence", "agent": "finops", "why": ""}),
            "operator admin finops service",
        ),
        (
            json!({"command": "report_violation", "invariant": "I8", "agent": null, "detail": ""}),
            "operator admin service",
        ),
        (
            json!({"command": "acquire_lease", "scopes": ["ns:east/shop"], "ttl_ms": 1000}),
            "operator admin shop service",
        ),
        (
            json!({"command": "release_lease", "scope": "ext:git/repo", "token": 1}),
            "operator admin service",
        ),
        (
            json!({"command": "backup_taken", "revision": 0}),
            "admin service",
        ),
        (
            json!({"command": "waive_journal", "cluster": "west", "why": ""}),
            "admin service",
        ),
        (
            json!({"command": "retire_cluster", "cluster": "west", "why": ""}),
            "admin service",
        ),
        (
            json!({"command": "change_fleet", "change": {"change": "remove_cluster", "cluster": "west", "why": ""}}),
            "admin service",
        ),
        (
            json!({"command": "change_fleet", "change": {"change": "cap_cluster", "cluster": "west", "at_most": "assist", "stop_epoch": 9, "why": ""}}),
            "operator admin west service",
        ),
        (
            access(json!({"change": "grant_role", "binding": binding})),
            "admin service",
        ),
        (
            access(json!({"change": "revoke_role", "binding": binding})),
            "admin service",
        ),
        (
            access(json!({"change": "set_second_admin", "required": SecondAdmin::default()})),
            "admin service",
        ),
        (
            access(json!({"change": "confirm_request", "request": "req-0-9", "digest": ""})),
            "admin",
        ),
        (
            access(json!({"change": "reject_request", "request": "req-0-9"})),
            "admin service",
        ),
        (
            access(
                json!({"change": "grant_assist", "cluster": "west", "agent": null, "stop_epoch": 9, "why": ""}),
            ),
            "admin west",
        ),
        (
            access(json!({"change": "restore_autonomy", "stop_epoch": 9, "why": ""})),
            "admin",
        ),
        (
            access(json!({"change": "confirm_restored_access"})),
            "admin service",
        ),
        (
            access(json!({"change": "revoke_assist", "cluster": "east", "agent": "finops"})),
            "operator admin finops service",
        ),
    ];
    let manifest = AgentManifest::new(AgentKind::named("cache"), PriorityClass::Savings);
    let manifest = Box::new(manifest);
    let change = MemberChange::Promote { id: 9 };
    let mut all = vec![
        (mesh.approval(9), "approver operator admin shop chat"),
        (cap_finops, "operator admin finops service"),
        (fewer_actions, "operator admin service"),
        (more_actions, "admin service"),
        (Command::RegisterAgent { manifest }, "admin service"),
        (Command::ChangeMembers { change }, "admin service"),
    ];
    all.extend(others.map(|(json, who)| (command(json), who)));
    all.push((
        Command::Stop { keep_undos: false },
        "viewer approver operator admin shop pay west finops service chat narrowed",
    ));
    all
}

fn is_refused_for(answer: &Answer, rule: LimitRule) -> bool {
    matches!(answer, Answer::Refused { violations } if violations[0].rule == rule)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_is_refused_unless_a_role_allows_it() {
    let mesh = Mesh::start().await;
    let callers = CALLERS.map(|name| (name, mesh.caller(name)));
    let processes = [Principal::Dashboard, Principal::SignIn, Principal::Notifier];
    let processes = processes.map(|who| mesh.group.client(&who, &NODES));
    let in_force = mesh.admin.policy().await.unwrap();
    for (command, who_may) in commands_and_who_may(&mesh, &in_force) {
        let mut allowed = Vec::new();
        for (name, client) in &callers {
            let answer = client.submit_once(command.clone()).await.unwrap();
            if !is_refused_for(&answer, LimitRule::Role) {
                allowed.push(*name);
            }
        }
        assert_eq!(allowed.join(" "), who_may, "{command:?}");
        // These three are not commands of people alone.
        if let Command::ReportViolation { .. }
        | Command::AcquireLease { .. }
        | Command::ReleaseLease { .. } = command
        {
            continue;
        }
        for process in &processes {
            let answer = process.submit_once(command.clone()).await.unwrap();
            let text = format!("{answer:?}");
            assert!(
                text.contains("must come from a person"),
                "{command:?}: {text}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_show_only_the_scope_of_a_role() {
    let mesh = Mesh::start().await;
    let lease = json!({"command": "acquire_lease", "scopes": ["ns:east/shop"], "ttl_ms": 60_000});
    mesh.admin.submit_once(command(lease)).await.unwrap();
    let deny = json!({"command": "deny", "entry": mesh.entry.id, "why": "not now"});
    let denied = mesh.caller("shop").submit_once(command(deny)).await;
    assert_eq!(denied.unwrap(), Answer::Done);
    for (name, expected) in [
        ("stranger", ""),
        (
            "viewer",
            "entry change activity lease cluster sre policy members",
        ),
        (
            "narrowed",
            "entry change activity lease cluster sre policy members",
        ),
        (
            "admin",
            "entry change activity lease cluster sre policy members roles backup",
        ),
        ("shop", "entry change activity lease cluster sre members"),
        ("pay", "cluster sre members"),
        ("west", "sre members"),
        ("finops", "lease cluster policy members"),
    ] {
        let client = mesh.caller(name);
        let (status, entries) = (client.status().await, client.entries(9).await);
        let (page, activity) = (client.watch(0, 0).await, client.activity(0).await);
        let agents = client.agents().await.unwrap_or_default();
        let status = status.as_ref();
        let seen = [
            ("entry", entries.is_ok_and(|all| !all.is_empty())),
            ("change", page.is_ok_and(|page| !page.changes.is_empty())),
            (
                "activity",
                activity.is_ok_and(|all| all.iter().any(|one| one.by == "user:shop")),
            ),
            (
                "lease",
                status.is_ok_and(|status| !status.leases.is_empty()),
            ),
            (
                "cluster",
                status.is_ok_and(|status| !status.facts_age_ms.is_empty()),
            ),
            (
                "sre",
                status.is_ok_and(|status| status.phases.contains_key(&AgentKind::Sre))
                    || agents.iter().any(|agent| agent.name == AgentKind::Sre),
            ),
            ("policy", client.policy().await.is_ok()),
            ("members", client.members().await.is_ok()),
            ("roles", client.roles().await.is_ok()),
            ("backup", client.backup().await.is_ok()),
        ];
        let seen = seen.into_iter().filter(|(_, is_seen)| *is_seen);
        let seen: Vec<_> = seen.map(|(what, _)| what).collect();
        assert_eq!(seen.join(" "), expected, "{name}");
    }
    assert!(mesh.dashboard.backup().await.is_err());
    let agent = mesh.group.client(&SRE, &NODES);
    assert!(agent.roles().await.is_err() && agent.activity(0).await.is_err());

    // A watch passes over the hidden changes, and goes on with the next visible one.
    let mut proposal = Box::new(mesh.entry.proposal.clone());
    proposal.id = "in-pay".into();
    proposal.action.service.namespace = "pay".into();
    agent
        .submit_once(Command::Propose { proposal })
        .await
        .unwrap();
    let (caller, mut revision) = (mesh.caller("pay"), 0);
    let first_visible = async {
        loop {
            let page = caller.watch(revision, 1_000).await.unwrap();
            revision = page.revision;
            if let Some(change) = page.changes.into_iter().next() {
                break change;
            }
        }
    };
    let change = tokio::time::timeout(TEST_TIMEOUT, first_visible)
        .await
        .unwrap();
    assert_eq!(change.entry.proposal.id.as_str(), "in-pay");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_token_of_an_admin_reads_and_changes_nothing() {
    let mesh = Mesh::start().await;
    let key = pki::read_token_signing_key(&mesh.group.pki_dir()).unwrap();
    let token = mesh.token("admin", 60_000);
    let claims = TokenClaims::verify(token.expose(), &key.verifying_key(), in_ms(0)).unwrap();
    let reader = mesh.dashboard.on_behalf_of(OnBehalfOf::Token {
        token: Secret::new(claims.sign_read_only(&key).unwrap()),
        confirmation: None,
    });
    assert_eq!(reader.entries(0).await.unwrap()[0].id, mesh.entry.id);
    for command in [mesh.approval(0), Command::Stop { keep_undos: false }] {
        let error = reader.submit_once(command).await.unwrap_err();
        assert!(error.to_string().contains("read-only"), "{error}");
    }
    let error = reader.read_json("backup", &[]).await.unwrap_err();
    assert!(error.to_string().contains("read-only"), "{error}");
    assert!(!mesh.admin.status().await.unwrap().stop.set);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_valid_credentials_from_the_right_process_name_a_user() {
    let mesh = Mesh::start().await;
    let foreign = TokenClaims {
        name: "admin".into(),
        person: true,
        groups: Default::default(),
        expires_at: in_ms(60_000),
    };
    let permit_key = pki::read_signing_key(&mesh.group.pki_dir()).unwrap();
    for token in [
        mesh.token("admin", -1),
        Secret::new(foreign.sign(&permit_key).unwrap()),
        Secret::new("no.token"),
    ] {
        let confirmation = None;
        let client = mesh.dashboard.on_behalf_of(OnBehalfOf::Token {
            token,
            confirmation,
        });
        let error = client.submit_once(mesh.approval(0)).await.unwrap_err();
        assert!(error.is_missing_permission(), "{error}");
    }
    for (process, user) in [
        (Principal::Dashboard, OnBehalfOf::Chat("admin".into())),
        (Principal::Notifier, mesh.credentials("admin")),
        (SRE, mesh.credentials("admin")),
    ] {
        let client = mesh.group.client(&process, &NODES).on_behalf_of(user);
        let answer = client.submit_once(mesh.approval(0)).await;
        assert!(
            matches!(answer, Err(PortError::Refused { .. })),
            "{process}: {answer:?}"
        );
    }
    assert_eq!(mesh.admin.entries(0).await.unwrap()[0].approved_by, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_tokens_make_no_second_approval_without_a_confirmation() {
    let mesh = Mesh::start().await;
    let mut policy = Box::new(mesh.admin.policy().await.unwrap());
    policy.version += 1;
    policy.two_person_severities = vec![1, 2, 3];
    policy.approval_severities = vec![1, 2, 3];
    let saved = mesh.admin.submit_once(Command::SetPolicy { policy }).await;
    assert_eq!(saved.unwrap(), Answer::Done);
    let first = mesh.caller("approver").submit_once(mesh.approval(0)).await;
    assert!(matches!(first, Ok(Answer::Decided { .. })), "{first:?}");
    let replayed = mesh.caller("operator").submit_once(mesh.approval(0)).await;
    assert!(is_refused_for(&replayed.unwrap(), LimitRule::Unconfirmed));

    let claims = ConfirmationClaims {
        name: "operator".into(),
        confirmed: Confirmed {
            id: mesh.entry.id.to_string(),
            digest: mesh.entry.digest.clone(),
        },
        expires_at: in_ms(60_000),
    };
    let key = pki::read_token_signing_key(&mesh.group.pki_dir()).unwrap();
    let sign_in = mesh.group.client(&Principal::SignIn, &NODES);
    let confirmed = sign_in.on_behalf_of(OnBehalfOf::Token {
        token: mesh.token("operator", 60_000),
        confirmation: Some(Secret::new(claims.sign(&key).unwrap())),
    });
    let second = confirmed.submit_once(mesh.approval(0)).await;
    assert_eq!(second.unwrap(), Answer::Done);
    let entry = mesh.admin.entries(0).await.unwrap().remove(0);
    assert_eq!(
        [entry.first_approved_by.unwrap(), entry.approved_by.unwrap()],
        ["user:approver", "user:operator"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_operator_of_its_target_accepts_a_finding() {
    let mesh = Mesh::start().await;
    let reader = TlsIdentity::read(&mesh.group.pki_dir(), &Principal::Dashboard).unwrap();
    let [shop, pay] = ["shop", "pay"]
        .map(|name| Target::namespace(&"east".into(), name).of_agent(AgentKind::Sre));
    let wanted = FindingAcceptance {
        until: in_ms(60_000),
        by: "user:somebody-else".into(),
        why: "planned".into(),
        at: in_ms(0),
    };
    let mut accepted_by = Vec::new();
    let callers = CALLERS.map(|name| mesh.caller(name));
    for caller in callers.iter().chain([&mesh.dashboard, &mesh.admin]) {
        match caller.sign_acceptance("f-1", &shop, &wanted).await {
            Ok(value) => {
                let verify =
                    |id: &str, target: &Target| acceptance::verify(&reader, id, target, &value);
                assert_eq!((verify("f-2", &shop), verify("f-1", &pay)), (None, None));
                accepted_by.push(verify("f-1", &shop).unwrap().by);
            }
            Err(error) => assert!(matches!(error, PortError::Refused { .. }), "{error}"),
        }
    }
    assert_eq!(
        accepted_by.join(" "),
        "user:operator user:admin user:shop service:service human:test"
    );
}
