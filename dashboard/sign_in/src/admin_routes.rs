//! The JSON routes: the caller's session, and the management of local users and tokens.

use crate::accounts::{Accounts, FIRST_ADMIN, Identity, Rights, Source};
use crate::api::{NewServiceToken, NewUser, Secret, ServiceToken, Session, User};
use crate::failure::Failure;
use crate::routes::Shared;
use crate::service::{SignInService, submit};
use crate::visit::Visit;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use picket_core::access::{
    AccessChange, CallerKind, Permission, RolesView, Subject, Target, UserNote, check_name,
    is_same_person,
};
use picket_core::ids::Principal;
use std::sync::Arc;

pub(crate) async fn session(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<Json<Session>, Failure> {
    let (session, rights) = service.credential_of(&visit).await?;
    let identity = session.identity;
    Ok(Json(Session {
        token: service.picket_token(&identity, &rights)?,
        is_read_only: rights != Rights::All,
        may_suggest: matches!(rights, Rights::Suggest(_)),
        is_service: identity.source == Source::Service,
        name: identity.name,
        groups: identity.groups,
        expires_at: session.expires_at,
    }))
}

async fn caller_of(service: &SignInService, visit: &Visit) -> Result<Principal, Failure> {
    match &visit.peer {
        Principal::Human(_) => Ok(visit.peer.clone()),
        _ => Ok(service.session_of(visit).await?.identity.principal()),
    }
}

/// Adds a note to the audit. The change has happened either way, so a failure is only logged.
async fn record(service: &SignInService, note: UserNote) {
    if let Err(error) = note.send(&service.coordinator, service.now()).await {
        tracing::warn!(%error, ?note, "the audit lacks this record");
    }
}

/// Records that a signed-in user was refused a change of users or tokens.
pub(crate) async fn record_refusal(
    service: &SignInService,
    visit: &Visit,
    method: &axum::http::Method,
) {
    let kind = match (
        method.as_str(),
        visit.path_and_query.starts_with(crate::api::USERS),
    ) {
        ("POST", true) => "add_user",
        ("DELETE", true) => "remove_user",
        ("POST", false) => "create_token",
        ("DELETE", false) => "revoke_token",
        _ => return,
    };
    if let Ok(by) = caller_of(service, visit).await {
        let mut note = UserNote::new(
            &by.to_string(),
            kind,
            visit.query.get("name"),
            Target::mesh(),
            "",
        );
        note.is_refused = true;
        record(service, note).await;
    }
}

/// A caller who may manage users and tokens.
struct Admin {
    name: String,
    /// `None` for a certificate.
    user: Option<Identity>,
    roles: Arc<RolesView>,
}

impl Admin {
    /// Refuses service tokens, which could otherwise make themselves a person and approve.
    async fn of(service: &SignInService, visit: &Visit) -> Result<Self, Failure> {
        let user = match visit.peer {
            Principal::Human(_) => None,
            _ => Some(service.session_of(visit).await?.identity),
        };
        let caller = user
            .as_ref()
            .map_or_else(|| visit.peer.clone(), Identity::principal);
        let roles = service.read_roles().await?;
        let access = roles.bindings.access_of(&caller);
        if access.kind == CallerKind::Service
            || !access.may(Permission::Administer, &Target::mesh())
        {
            return Err(Failure::forbidden(format!(
                "{caller} may not manage users and tokens. That needs a person who is an admin \
                 without limits."
            )));
        }
        Ok(Self {
            name: access.who,
            user,
            roles,
        })
    }

    /// The admin who resets or removes a user must remain, so that one can always sign in.
    fn is_local_user(&self, name: &str) -> bool {
        let user = self.user.as_ref();
        user.is_some_and(|user| user.source == Source::Local && user.name == name)
    }

    /// This process cannot speak for a certificate, whose holder therefore revokes the roles itself.
    async fn revoke_roles_of(
        &self,
        service: &SignInService,
        subject: Subject,
    ) -> Result<(), Failure> {
        let Some(admin) = &self.user else {
            return Ok(());
        };
        let client = service.client_of(admin, None)?;
        let all = self.roles.bindings.all.iter();
        let own: Vec<_> = all.filter(|one| one.subject == subject).cloned().collect();
        for binding in own {
            submit(&client, AccessChange::RevokeRole { binding }.into()).await?;
        }
        Ok(())
    }

    /// A new credential for a name that has a role gives that role away, just as a grant does.
    fn check_gives_no_role(&self, identity: &Identity) -> Result<(), Failure> {
        if !self.roles.second_admin.grant_role || !identity.has_role(&self.roles) {
            return Ok(());
        }
        Err(Failure::forbidden(format!(
            "{} would have a role at once, and granting a role needs a second admin. Revoke the \
             role or leave out the group, try again, and then grant the role.",
            identity.principal()
        )))
    }
}

/// Without another admin, only a certificate could confirm a change that needs two.
pub(crate) async fn check_other_admin(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<StatusCode, Failure> {
    let user = service.session_of(&visit).await?.identity;
    let (caller, roles) = (user.principal(), service.read_roles().await?);
    let is_admin = |who: &Principal| {
        let access = roles.bindings.access_of(who);
        access.may(Permission::Administer, &Target::mesh())
    };
    if !is_admin(&caller) {
        return Err(Failure::forbidden("This needs an admin without limits."));
    }
    let people = service.accounts.read(Accounts::people);
    let has_other = people.iter().any(|person| {
        let other = person.principal();
        let can_sign_in = person.source != Source::Local || service.has_local_users();
        can_sign_in && is_admin(&other) && !is_same_person(&other.to_string(), &caller.to_string())
    });
    // A script may set up a mesh before anyone has signed in.
    if has_other || user.source == Source::Service {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(Failure::conflict(
        "No other admin could confirm your changes, or switch this off again. First make another \
         person an admin without limits, and let them sign in.",
    ))
}

pub(crate) async fn list_users(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<Json<Vec<User>>, Failure> {
    Admin::of(&service, &visit).await?;
    Ok(Json(service.accounts.read(Accounts::users)))
}

pub(crate) async fn add_user(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    Json(new): Json<NewUser>,
) -> Result<Json<Secret>, Failure> {
    let admin = Admin::of(&service, &visit).await?;
    service.require_local_users()?;
    for group in &new.groups {
        check_name(group).map_err(|why| Failure::invalid(format!("A group is invalid: {why}.")))?;
    }
    if new.reset && admin.is_local_user(&new.name) {
        return Err(Failure::conflict(format!(
            "A reset of your own password would sign you out. Change it at {}.",
            service.settings.url_of(crate::api::CHANGE_PASSWORD)
        )));
    }
    let (user, code) = service.accounts.change(|accounts| {
        let user = Identity::local(&new.name, &accounts.groups_after(&new));
        admin.check_gives_no_role(&user)?;
        Ok((user, accounts.add_user(&new, &admin.name, service.now())?))
    })?;
    let comment = format!("a one-time link; groups: [{}]", new.groups.join(", "));
    record(
        &service,
        UserNote::new(&admin.name, "add_user", &new.name, Target::mesh(), &comment),
    )
    .await;
    Ok(Json(Secret {
        secret: service.link(&code.secret),
        expires_at: code.expires_at,
        roles: user.describe_roles(&admin.roles),
    }))
}

pub(crate) async fn remove_user(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<StatusCode, Failure> {
    let admin = Admin::of(&service, &visit).await?;
    let user = visit.query.get("name");
    if admin.is_local_user(user) {
        return Err(Failure::conflict(
            "You cannot remove yourself. Ask another admin.",
        ));
    }
    // A later user of this name is another person. The provider's user remains the same one.
    if service.accounts.read(|all| all.has_user(user)) {
        admin
            .revoke_roles_of(&service, Subject::User(user.into()))
            .await?;
    }
    service.accounts.change(|all| all.remove_user(user))?;
    if user == FIRST_ADMIN {
        service.remove_first_admin_link();
    }
    record(
        &service,
        UserNote::new(&admin.name, "remove_user", user, Target::mesh(), ""),
    )
    .await;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn list_tokens(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<Json<Vec<ServiceToken>>, Failure> {
    Admin::of(&service, &visit).await?;
    Ok(Json(service.accounts.read(Accounts::tokens)))
}

pub(crate) async fn create_token(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    Json(new): Json<NewServiceToken>,
) -> Result<Json<Secret>, Failure> {
    let admin = Admin::of(&service, &visit).await?;
    admin.check_gives_no_role(&Identity::service(&new.name))?;
    let token = service
        .accounts
        .change(|accounts| accounts.create_token(&new, &admin.name, service.now()))?;
    record(
        &service,
        UserNote::new(&admin.name, "create_token", &new.name, Target::mesh(), ""),
    )
    .await;
    let roles = Identity::service(&new.name).describe_roles(&admin.roles);
    Ok(Json(Secret { roles, ..token }))
}

pub(crate) async fn revoke_token(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<StatusCode, Failure> {
    let admin = Admin::of(&service, &visit).await?;
    let name = visit.query.get("name");
    service.accounts.change(|all| all.revoke_token(name))?;
    // A later token of this name may be for another script. The token ends first, as it may have leaked.
    let subject = Subject::Service(name.into());
    let revoked = admin.revoke_roles_of(&service, subject).await;
    record(
        &service,
        UserNote::new(&admin.name, "revoke_token", name, Target::mesh(), ""),
    )
    .await;
    revoked.map_err(|mut failure| {
        failure.why += " The token is revoked, but its roles are not: run `picket role revoke`.";
        failure
    })?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the person who has signed in. A service's token could outlive the service's own.
async fn person_of(service: &SignInService, visit: &Visit) -> Result<Identity, Failure> {
    let identity = service.session_of(visit).await?.identity;
    if identity.source == Source::Service {
        return Err(Failure::forbidden(
            "Only a person has read-only tokens: run `picket login`.",
        ));
    }
    Ok(identity)
}

/// Returns the user whose read-only tokens the caller manages; `None` for those of all users.
async fn managed_user(service: &SignInService, visit: &Visit) -> Result<Option<String>, Failure> {
    match Admin::of(service, visit).await {
        Ok(_) => Ok(None),
        Err(failure) if matches!(visit.peer, Principal::Human(_)) => Err(failure),
        Err(_) => Ok(Some(person_of(service, visit).await?.name)),
    }
}

pub(crate) async fn list_read_only_tokens(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<Json<Vec<ServiceToken>>, Failure> {
    let user = managed_user(&service, &visit).await?;
    let list = |all: &Accounts| all.read_only_tokens(user.as_deref());
    Ok(Json(service.accounts.read(list)))
}

pub(crate) async fn create_read_only_token(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    Json(new): Json<NewServiceToken>,
) -> Result<Json<Secret>, Failure> {
    let owner = person_of(&service, &visit).await?;
    create_own_token(&service, &owner, &new, false).await
}

pub(crate) async fn create_suggesting_token(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
    Json(new): Json<NewServiceToken>,
) -> Result<Json<Secret>, Failure> {
    let owner = person_of(&service, &visit).await?;
    let access = service
        .read_roles()
        .await?
        .bindings
        .access_of(&owner.principal());
    if !access.may_somewhere(Permission::Suggest) {
        return Err(Failure::forbidden(
            "A token that can suggest needs the role operator. Ask an admin for it.",
        ));
    }
    create_own_token(&service, &owner, &new, true).await
}

async fn create_own_token(
    service: &SignInService,
    owner: &Identity,
    new: &NewServiceToken,
    may_suggest: bool,
) -> Result<Json<Secret>, Failure> {
    let token = service
        .accounts
        .change(|all| all.create_read_only_token(new, owner, may_suggest, service.now()))?;
    let by = owner.principal().to_string();
    let rights = if may_suggest { "suggests" } else { "read-only" };
    record(
        service,
        UserNote::new(&by, "create_token", &new.name, Target::mesh(), rights),
    )
    .await;
    Ok(Json(token))
}

pub(crate) async fn revoke_read_only_token(
    State(service): Shared,
    Extension(visit): Extension<Visit>,
) -> Result<StatusCode, Failure> {
    let user = managed_user(&service, &visit).await?;
    let name = match visit.query.get("name") {
        full if full.contains('/') => full.to_owned(),
        own => format!("{}/{own}", person_of(&service, &visit).await?.name),
    };
    service
        .accounts
        .change(|all| all.revoke_read_only_token(&name, user.as_deref()))?;
    let by = caller_of(&service, &visit).await?.to_string();
    record(
        &service,
        UserNote::new(&by, "revoke_token", &name, Target::mesh(), "read-only"),
    )
    .await;
    Ok(StatusCode::NO_CONTENT)
}
