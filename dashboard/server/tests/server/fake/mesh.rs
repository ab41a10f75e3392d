//! The dashboard's surroundings. The real state machine keeps roles and the policy, and the store is
//! real. The ledger is a fake, so that a test can put entries into any state, unless a test brings
//! a whole state of the coordinator.

use super::{now, samples, scripted_coordinator};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::access::{RolesView, User, UserKind};
use picket_core::action_query::{ActionAnswer, ActionQuery};
use picket_core::config::StoreSettings;
use picket_core::coordination::{
    Answer, AttributedRequest, Choice, Choices, Command, CoordinatorStatus, LedgerEntry,
    Request as CommandWithId,
};
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ids::{Principal, RequestId};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::manifest::AgentManifest;
use picket_core::parts::PartState;
use picket_core::policy::{PolicyVersion, PolicyView};
use picket_core::ports::{Bus as _, Coordinator as _, PortError, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::secret::Secret;
use picket_core::steering::Notes;
use picket_core::topics;
use picket_dashboard_server::{Call, Mesh};
use picket_sign_in::api::Session;
use picket_sign_in::client::{SessionError, SignIn};
use picket_state_machine::{InMemoryCoordinator, Settings, State, apply, sign_answer};
use picket_store::{
    BatchJournal, LedgerAndBusReader, Retention, SqliteStore, StoreRequest, StoreResponse,
    StoreService,
};
use picket_test_kit::ScriptedCoordinator;
use std::future::ready;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

pub struct FakeMesh {
    pub ledger: ScriptedCoordinator,
    pub bus: InMemoryBus,
    pub rules: InMemoryCoordinator,
    pub store: Arc<StoreService<SqliteStore>>,
    pub parts: Mutex<Vec<PartState>>,
    pub is_bus_down: AtomicBool,
    pub is_store_down: AtomicBool,
    pub refuses_roles: AtomicBool,
    /// Every command that the dashboard has sent, with its sender.
    pub sent: Mutex<Vec<(Principal, Command)>>,
    /// How often the dashboard has read the status.
    pub polls: AtomicU32,
    /// If set, it replaces `ledger` and `rules`. Its clock stands still.
    real: Mutex<Option<State>>,
    follower: tokio::sync::Mutex<LedgerAndBusReader>,
    _folder: tempfile::TempDir,
}

/// Returns the user of a test. The one called `bot` has a service token.
pub fn user(name: &str) -> Principal {
    let kind = if name == "bot" {
        UserKind::Service
    } else {
        UserKind::Person
    };
    User::new(kind, name).into()
}

fn sender(token: Option<Secret>) -> Principal {
    token.map_or_else(
        || Principal::Human("kim".to_owned()),
        |token| user(token.expose()),
    )
}

impl FakeMesh {
    pub fn new() -> Arc<Self> {
        let folder = tempfile::tempdir().unwrap();
        let store = StoreService::new(
            SqliteStore::new(folder.path().join("store.db"), Arc::new(now)),
            "here".to_owned(),
            Retention::from(&StoreSettings::default()),
            BatchJournal::new(folder.path().join("journal"), 1 << 20),
            Arc::new(now),
            Arc::new(|_, _| Err("confirmations are disabled".to_owned())),
        );
        let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
        Arc::new(Self {
            ledger: scripted_coordinator(),
            bus: InMemoryBus::default(),
            rules: InMemoryCoordinator::new(Settings::default(), key, Arc::new(now)),
            store: Arc::new(store),
            is_bus_down: AtomicBool::new(false),
            is_store_down: AtomicBool::new(false),
            refuses_roles: AtomicBool::new(false),
            sent: Mutex::default(),
            parts: Mutex::default(),
            polls: AtomicU32::new(0),
            real: Mutex::default(),
            follower: tokio::sync::Mutex::default(),
            _folder: folder,
        })
    }

    /// Does one step of the recorder. It fails while a test has taken the coordinator down.
    pub async fn record(&self) {
        let mut follower = self.follower.lock().await;
        _ = follower.step(&self.ledger, &self.bus, &*self.store).await;
    }

    /// Sends a command to the state machine directly.
    pub async fn submit_as(&self, who: Principal, id: &str, command: Command) -> Answer {
        let handle = self.rules.handle_for(who);
        handle.submit(id.into(), command).await.unwrap()
    }

    /// The state machine knows no workloads here, so it gets only the requests that must be refused.
    fn allows_requests(&self) -> bool {
        self.rules.clone_state().policy().allow_requests
    }

    pub fn use_state(&self, state: State) {
        *self.real.lock().unwrap() = Some(state);
    }

    pub fn real_state(&self) -> Option<State> {
        self.real.lock().unwrap().clone()
    }

    fn state(&self) -> State {
        self.real_state()
            .unwrap_or_else(|| self.rules.clone_state())
    }

    /// The scripted ledger takes only approvals and denials.
    fn script_choices(&self, entry: &mut LedgerEntry) {
        if entry.state != EntryState::AwaitingApproval || entry.merged_request().is_some() {
            return;
        }
        let state = self.state();
        let policy = state.policy_view(&state.access_of(&Principal::Dashboard));
        let freeze = policy.obstacle_to_approval(entry.proposal.agent, entry.work.action(), now());
        let is_approvable = freeze.is_none() && entry.pull_request().is_none();
        let approve = is_approvable.then_some(Choice::Approve);
        entry.choices = Some(Box::new(Choices {
            accepted: approve.into_iter().chain([Choice::Deny]).collect(),
            obstacle: freeze.map(|_| Violation::new(LimitRule::ChangeFreeze, None, "frozen")),
            first_approver: entry.first_approved_by.clone(),
        }));
    }

    pub fn take_sent(&self) -> Vec<(Principal, Command)> {
        std::mem::take(&mut *self.sent.lock().unwrap())
    }
}

impl Mesh for FakeMesh {
    fn status(&self) -> Call<'_, CoordinatorStatus> {
        self.polls.fetch_add(1, Ordering::SeqCst);
        if let Some(state) = self.real_state() {
            return Box::pin(ready(Ok(state.status())));
        }
        let rules = self.rules.clone_state().status();
        Box::pin(async move {
            let mut status = self.ledger.status().await?;
            status.policy_version = rules.policy_version;
            status.restrictions_version = rules.restrictions_version;
            status.steering = rules.steering;
            Ok(status)
        })
    }

    fn entries(&self, ended_max: usize) -> Call<'_, Vec<LedgerEntry>> {
        Box::pin(async move {
            if let Some(state) = self.real_state() {
                let mut entries = state.entries(ended_max);
                state.add_choices(&mut entries);
                return Ok(entries);
            }
            let mut entries = self.ledger.entries(ended_max).await?;
            for entry in &mut entries {
                self.script_choices(entry);
            }
            Ok(entries)
        })
    }

    fn roles(&self) -> Call<'_, RolesView> {
        if self.refuses_roles.load(Ordering::SeqCst) {
            return Box::pin(ready(Err(PortError::refused("roles", "not allowed"))));
        }
        Box::pin(ready(Ok(self.state().roles())))
    }

    fn policy_view(&self) -> Call<'_, PolicyView> {
        let state = self.state();
        let view = state.policy_view(&state.access_of(&Principal::Dashboard));
        Box::pin(ready(Ok(view)))
    }

    fn policy_versions(&self) -> Call<'_, Vec<PolicyVersion>> {
        Box::pin(ready(Ok(self.rules.clone_state().policy_versions())))
    }

    fn agents(&self) -> Call<'_, Vec<AgentManifest>> {
        Box::pin(ready(Ok(self.rules.clone_state().manifests())))
    }

    fn submit(&self, token: Option<Secret>, id: RequestId, command: Command) -> Call<'_, Answer> {
        let who = sender(token);
        self.sent
            .lock()
            .unwrap()
            .push((who.clone(), command.clone()));
        if let Some(state) = &mut *self.real.lock().unwrap() {
            let request = CommandWithId {
                request_id: id,
                command,
            };
            let at = state.now();
            let reply = apply(state, &AttributedRequest::new(who, request), at).answer;
            let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
            return Box::pin(ready(Ok(sign_answer(state, &reply, &key))));
        }
        Box::pin(async move {
            match command {
                Command::Stop { .. }
                | Command::Resume { .. }
                | Command::Approve { .. }
                | Command::Deny { .. } => self.ledger.submit(id, command).await,
                Command::RequestAction { request, .. } if self.allows_requests() => {
                    self.ledger
                        .put(samples::requested_entry(&request, who.to_string()));
                    Ok(Answer::Done)
                }
                _ => Ok(self.submit_as(who, id.as_str(), command).await),
            }
        })
    }

    fn incident_notes(&self) -> Call<'_, Notes> {
        let state = self.rules.clone_state();
        let notes = state.notes_for(&state.access_of(&Principal::Dashboard));
        Box::pin(ready(Ok(notes)))
    }

    fn check_request(
        &self,
        token: Option<Secret>,
        request: ActionRequest,
        _: bool,
    ) -> Call<'_, RequestCheck> {
        let check = match self.allows_requests() {
            true => RequestCheck::default(),
            false => self
                .rules
                .clone_state()
                .check_request(&sender(token), &request, None),
        };
        Box::pin(ready(Ok(check)))
    }

    fn sign_acceptance<'a>(
        &'a self,
        _: Option<Secret>,
        _: &'a FindingRecord,
        acceptance: &'a FindingAcceptance,
    ) -> Call<'a, Vec<u8>> {
        Box::pin(ready(Ok(serde_json::to_vec(acceptance).unwrap())))
    }

    fn note(&self, note: picket_core::access::UserNote) -> Call<'_, ()> {
        let (id, note) = (
            format!(
                "{:.16}",
                picket_core::action::Digest::of(format!("{note:?}").as_bytes()).0
            ),
            Box::new(note),
        );
        Box::pin(async move {
            self.submit_as(Principal::Dashboard, &id, Command::Note { note })
                .await;
            Ok(())
        })
    }

    fn latest<'a>(&'a self, prefix: &'a str, since: u64) -> Call<'a, Vec<TopicValue>> {
        if self.is_bus_down.load(Ordering::SeqCst) {
            let (what, why) = ("the bus".to_owned(), "no server answers".to_owned());
            return Box::pin(ready(Err(PortError::Unavailable { what, why })));
        }
        Box::pin(self.bus.latest(prefix, since))
    }

    fn put<'a>(&'a self, topic: &'a str, value: Vec<u8>) -> Call<'a, ()> {
        if topic.starts_with(topics::ACTION_QUERY.prefix) {
            let query: ActionQuery = serde_json::from_slice(&value).unwrap();
            let answer: ActionAnswer = Ok(samples::review(&query));
            let (topic, value) = (
                topics::ACTION_ANSWER.at(query.key()).name,
                serde_json::to_vec(&answer).unwrap(),
            );
            return Box::pin(async move { self.bus.put(&topic, value).await });
        }
        Box::pin(self.bus.put(topic, value))
    }

    fn ask_store(&self, request: StoreRequest) -> Call<'_, StoreResponse> {
        Box::pin(async move {
            if self.is_store_down.load(Ordering::SeqCst) {
                let (what, why) = ("the store".to_owned(), "it is not running".to_owned());
                return Err(PortError::Unavailable { what, why });
            }
            // The bus carries both as JSON.
            let request: StoreRequest =
                serde_json::from_slice(&serde_json::to_vec(&request).unwrap()).unwrap();
            let answer = serde_json::to_vec(&self.store.answer(&request).await).unwrap();
            Ok(serde_json::from_slice(&answer).unwrap())
        })
    }
}

/// Takes the cookie `session=NAME` for a session of that user, whose token is the name.
pub struct FakeSignIn;

impl SignIn for FakeSignIn {
    fn session<'a>(
        &'a self,
        headers: &'a HeaderMap,
    ) -> BoxFuture<'a, Result<Session, SessionError>> {
        let cookie = headers.get("cookie").and_then(|value| value.to_str().ok());
        let session = cookie
            .and_then(|text| text.strip_prefix("session="))
            .map(|name| Session {
                name: name.to_owned(),
                is_service: name == "bot",
                may_suggest: false,
                is_read_only: name == "reader",
                groups: Vec::new(),
                expires_at: now().plus_ms(60_000),
                token: name.to_owned(),
            });
        let signed_out = || SessionError::SignedOut("Sign in.".to_owned());
        Box::pin(ready(session.ok_or_else(signed_out)))
    }

    fn forward(&self, request: Request) -> BoxFuture<'_, Response> {
        let policy = [("content-security-policy", "form-action 'self'")];
        let page = (policy, format!("sign-in got {}", request.method()));
        Box::pin(ready(page.into_response()))
    }
}
