//! The `Coordinator` port in one process: the same state machine, without Raft, disk or network.

use crate::apply::apply;
use crate::level::RuleLevel;
use crate::permitted::{build_watch_page, sign_answer};
use crate::settings::Settings;
use crate::state::State;
use ed25519_dalek::{SigningKey, VerifyingKey};
use picket_core::coordination::{
    Answer, AttributedRequest, Command, CoordinatorStatus, LedgerEntry, Request, WatchPage,
};
use picket_core::ids::{Principal, RequestId};
use picket_core::ports::{Coordinator, PortError, PortResult};
use picket_core::time::Clock;
use std::sync::{Arc, Mutex, MutexGuard};

/// Maximum number of changes per watch page.
const CHANGES_PER_PAGE_MAX: usize = 256;

struct SharedCoordinator {
    state: Mutex<State>,
    key: SigningKey,
    clock: Clock,
}

/// A coordinator with a single node that keeps its state only in memory. For tests and `eval
/// scenarios`.
#[derive(Clone)]
pub struct InMemoryCoordinator {
    shared: Arc<SharedCoordinator>,
}

impl InMemoryCoordinator {
    /// Creates a coordinator with an empty ledger. It ticks once, so that its clock is set before
    /// an observer posts cluster facts.
    #[must_use]
    pub fn new(settings: Settings, signing_key: SigningKey, clock: Clock) -> Self {
        let made = Self::at_first_level(settings, signing_key, clock);
        // No older node or log exists, so the newest rule level can apply at once.
        made.raise_rule_level();
        made
    }

    /// Creates a coordinator that decides as one with the oldest data does.
    #[must_use]
    pub fn at_first_level(settings: Settings, signing_key: SigningKey, clock: Clock) -> Self {
        let made = Self {
            shared: Arc::new(SharedCoordinator {
                state: Mutex::new(State::new(settings)),
                key: signing_key,
                clock,
            }),
        };
        made.tick();
        made
    }

    /// Puts the newest rule level in force.
    pub fn raise_rule_level(&self) {
        let raise = Command::RaiseRules {
            level: RuleLevel::NEWEST.0,
        };
        let _ = self
            .shared
            .submit(&Principal::Node(0), RequestId::from("rules"), raise);
    }

    /// Returns a client for one principal.
    #[must_use]
    pub fn handle_for(&self, principal: Principal) -> InMemoryHandle {
        InMemoryHandle {
            shared: Arc::clone(&self.shared),
            principal,
        }
    }

    /// Expires everything whose deadline has passed.
    pub fn tick(&self) {
        let _ = self
            .shared
            .submit(&Principal::Node(0), RequestId::from("tick"), Command::Tick);
    }

    /// Returns a copy of the whole state.
    ///
    /// # Panics
    /// Panics if another thread panicked inside `apply`.
    #[must_use]
    pub fn clone_state(&self) -> State {
        self.shared.lock().expect("apply does not panic").clone()
    }

    /// Returns the key that verifies the signatures of permits and claim confirmations.
    #[must_use]
    pub fn verifying_key(&self) -> VerifyingKey {
        self.shared.key.verifying_key()
    }
}

impl SharedCoordinator {
    fn lock(&self) -> PortResult<MutexGuard<'_, State>> {
        self.state.lock().map_err(|_| PortError::Damaged {
            what: "the in-memory coordinator".to_owned(),
            why: "a command panicked".to_owned(),
        })
    }

    fn submit(
        &self,
        principal: &Principal,
        request_id: RequestId,
        command: Command,
    ) -> PortResult<Answer> {
        let at = (self.clock)();
        let mut state = self.lock()?;
        let attributed = AttributedRequest::new(
            principal.clone(),
            Request {
                request_id,
                command,
            },
        );
        let response = apply(&mut state, &attributed, at);
        Ok(sign_answer(&state, &response.answer, &self.key))
    }
}

/// A client of the in-memory coordinator for one principal.
#[derive(Clone)]
pub struct InMemoryHandle {
    shared: Arc<SharedCoordinator>,
    principal: Principal,
}

impl Coordinator for InMemoryHandle {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        self.shared.submit(&self.principal, request_id, command)
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        let state = self.shared.lock()?;
        let mut status = state.status_for(&state.access_of(&self.principal));
        status.leader = Some(0);
        Ok(status)
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        let state = self.shared.lock()?;
        Ok(state.entries_for(settled_max, &state.access_of(&self.principal)))
    }

    /// Returns at once: with virtual time, no caller may wait for real time to pass.
    async fn watch(&self, revision: u64, _wait_ms: u64) -> PortResult<WatchPage> {
        let state = self.shared.lock()?;
        let mut page = build_watch_page(&state, revision, CHANGES_PER_PAGE_MAX, &self.shared.key);
        state.filter_page(&state.access_of(&self.principal), &mut page);
        Ok(page)
    }
}
