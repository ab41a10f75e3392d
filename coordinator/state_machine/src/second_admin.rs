//! Holds back a command until a second admin confirms it, and decides who counts as a second
//! person.

use crate::apply::dispatch;
use crate::data::access::PendingRequest;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, permission};
use picket_core::access::{AccessChange, AdminRequest, Permission, UserKind, is_same_person};
use picket_core::action::Digest;
use picket_core::coordination::{AttributedRequest, Command, Request};
use picket_core::ids::Principal;
use picket_core::limits::{LimitRule, Violation};

/// A second admin in another time zone needs up to a day.
const REQUEST_TTL_MS: i64 = 24 * 3_600_000;
/// Maximum number of waiting requests. Each can hold a whole policy.
const REQUESTS_MAX: usize = 32;

/// Returns true if the command, which needs this permission, also needs a second admin.
pub(crate) fn is_required(state: &State, command: &Command, permission: Permission) -> bool {
    let required = state.access.second_admin;
    let is_required = match command {
        Command::SetPolicy { .. }
        | Command::SetPolicyWithSelectors { .. }
        | Command::ControlPlaybook { .. }
        | Command::EndRestriction { .. } => {
            required.loosen_policy && permission == Permission::LoosenPolicy
        }
        Command::SetPhase { .. } | Command::ChangePhase { .. } | Command::ChangeFleet { .. } => {
            required.raise_phase && permission == Permission::Promote
        }
        Command::ChangeAccess { change } => match &**change {
            AccessChange::GrantRole { .. } => required.grant_role,
            AccessChange::GrantAssist { .. } | AccessChange::RestoreAutonomy { .. } => {
                required.raise_phase
            }
            AccessChange::SetSecondAdmin { required: next } => required.is_relaxed_by(*next),
            _ => false,
        },
        _ => false,
    };
    is_required && !is_planted(Fault::SecondAdminSkipped)
}

/// Keeps the command for a second admin, unless it would be refused now. The same command of the
/// same admin waits only once.
pub(crate) fn ask(state: &mut State, attributed: &AttributedRequest) -> Reply {
    if let refused @ Reply::Refused { .. } = dispatch(&mut state.clone(), attributed) {
        return refused;
    }
    let (by, command) = (
        attributed.principal.to_string(),
        &attributed.request.command,
    );
    let mut waiting = state.access.requests.iter().map(|request| &request.view);
    if let Some(same) = waiting.find(|view| view.by == by && view.command == *command) {
        return Reply::AwaitingSecondAdmin {
            request: same.id.clone(),
        };
    }
    let count = state.access.requests.len();
    if count >= REQUESTS_MAX {
        return bounds::capacity_refusal(state.wording().too_many_admin_requests(count));
    }
    state.access.requests_made += 1;
    // With the restore epoch, a confirmation from before a restore fits no later request.
    let (epoch, number) = (state.tokens.restore_epoch(), state.access.requests_made);
    let id = format!("req-{epoch}-{number}");
    let view = AdminRequest {
        id: id.clone(),
        by,
        command: command.clone(),
        digest: Digest::of(&serde_json::to_vec(command).unwrap_or_default()),
        expires_at: state.now().plus_ms(REQUEST_TTL_MS),
    };
    let sender = attributed.principal.clone();
    state.access.requests.push(PendingRequest { view, sender });
    Reply::AwaitingSecondAdmin { request: id }
}

fn position_of(state: &State, id: &str) -> Result<usize, Reply> {
    let mut requests = state.access.requests.iter();
    let found = requests.position(|request| request.view.id == id);
    found.ok_or_else(|| {
        let why = state.wording().unknown_admin_request(id);
        Reply::refused(LimitRule::NotAllowed, why)
    })
}

/// Carries out a waiting command in the name of the admin who sent it. All its checks run again,
/// and the request ends even if one of them fails.
pub(crate) fn confirm(state: &mut State, who: &Principal, id: &str, digest: &Digest) -> Reply {
    let at = match position_of(state, id) {
        Ok(at) => at,
        Err(refused) => return refused,
    };
    let (view, wording) = (&state.access.requests[at].view, state.wording());
    if view.digest != *digest {
        return Reply::refused(LimitRule::NotAllowed, wording.request_digest_mismatch(id));
    }
    if is_same_person(&view.by, &who.to_string()) {
        return Reply::refused(LimitRule::NotAllowed, wording.own_admin_request(who, id));
    }
    if let Err(violation) = check_confirmed(state, who, id, digest) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let PendingRequest { view, sender } = state.access.requests.remove(at);
    if let Some(need) = permission::needed_for(state, &sender, &view.command)
        && let Err(violation) = permission::check(state, &sender, &need)
    {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let request = Request {
        request_id: view.id.into(),
        command: view.command,
    };
    dispatch(state, &AttributedRequest::new(sender, request))
}

pub(crate) fn reject(state: &mut State, id: &str) -> Reply {
    match position_of(state, id) {
        Ok(at) => {
            state.access.requests.remove(at);
            Reply::Done
        }
        Err(refused) => refused,
    }
}

pub(crate) fn expire(state: &mut State) {
    let now = state.now();
    let requests = &mut state.access.requests;
    requests.retain(|request| request.view.expires_at > now);
}

/// Checks that a second person with a token has confirmed exactly this at the sign-in process. The
/// dashboard sees the tokens of both, so a token alone does not show that there are two people.
pub(crate) fn check_confirmed(
    state: &State,
    who: &Principal,
    id: &str,
    digest: &Digest,
) -> Result<(), Violation> {
    let Principal::User(user) = who else {
        return Ok(());
    };
    let confirmed = user.confirmed.as_ref();
    if user.kind == UserKind::Chat
        || confirmed.is_some_and(|what| what.id == id && what.digest == *digest)
        || is_planted(Fault::SecondPersonUnconfirmed)
    {
        return Ok(());
    }
    let why = state.wording().confirmation_needed(who, id);
    Err(Violation::new(LimitRule::Unconfirmed, None, why))
}
