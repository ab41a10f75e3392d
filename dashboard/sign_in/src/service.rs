//! The state of the sign-in process: it checks passwords, opens sessions and signs Picket tokens.

use crate::account_file::{AccountFile, write_private_file};
use crate::accounts::Rights;
use crate::accounts::{FIRST_ADMIN, Identity, NAME_BYTES_MAX, OpenSession, Source};
use crate::api::{self, NewUser};
use crate::failure::Failure;
use crate::provider::Provider;
use crate::purpose::AttemptKey;
use crate::secret::{self, PasswordHash};
use crate::throttle::Throttle;
use crate::visit::Visit;
use axum::http::StatusCode;
use ed25519_dalek::SigningKey;
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::token::TokenClaims;
use picket_core::access::{AccessChange, RolesView, Subject, User, UserKind};
use picket_core::config::SignInSettings;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{Principal, RequestId};
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::time::{Clock, Timestamp};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

/// The file in the data folder that holds the first admin's link until it is used.
pub const FIRST_ADMIN_LINK_FILE: &str = "first-admin-link";
const ACCOUNTS_FILE: &str = "accounts.json";

/// The lifetime of a Picket token. It covers the slowest request, and clocks that differ.
pub(crate) const TOKEN_LIFETIME_MS: i64 = 2 * 60_000;
/// A token of a user with more groups lists only those that have a role.
const TOKEN_GROUPS_MAX: usize = 16;
const PASSWORD_CHARS_MIN: usize = 12;
/// Hashing takes a core, and sessions must still be answered meanwhile.
const HASHES_AT_ONCE: usize = 1;
const HASH_QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
const ROLES_INTERVAL: Duration = Duration::from_secs(2);
/// Shorter than the dashboard waits for a session.
const ROLES_TIMEOUT: Duration = Duration::from_secs(4);

/// What the sign-in process runs with.
pub struct ServiceSettings {
    pub sign_in: SignInSettings,
    /// The dashboard's address in a browser.
    pub public_url: String,
    /// An existing folder for the accounts.
    pub data_dir: PathBuf,
    pub token_key: SigningKey,
    /// The wall clock, also in a demo.
    pub clock: Clock,
    /// Normally [`secret::PASSWORD_ITERATIONS`].
    pub password_iterations: NonZeroU32,
}

impl ServiceSettings {
    /// Returns the address at which a browser reaches a path of the dashboard.
    pub(crate) fn url_of(&self, path: &str) -> String {
        format!("{}{}{path}", self.public_url, self.sign_in.base_path())
    }
}

pub struct SignInService {
    pub(crate) settings: ServiceSettings,
    /// Has the certificate of [`Principal::SignIn`].
    pub(crate) coordinator: CoordinatorClient,
    pub(crate) accounts: AccountFile,
    pub(crate) provider: Option<Provider>,
    pub(crate) attempt_key: AttemptKey,
    throttle: Mutex<Throttle>,
    hashing: Arc<Semaphore>,
    roles: Mutex<Option<Arc<RolesView>>>,
    /// Keeps answers in order, so that an old one cannot end a new session.
    reading_roles: tokio::sync::Mutex<()>,
}

impl Identity {
    pub(crate) fn principal(&self) -> Principal {
        let kind = match self.source {
            Source::Local | Source::Provider => UserKind::Person,
            Source::Service => UserKind::Service,
        };
        Principal::from(User {
            groups: self.groups.iter().cloned().collect(),
            ..User::new(kind, &self.name)
        })
    }

    /// A role that a restore has suspended counts, so that the restore ends no session or token.
    pub(crate) fn has_role(&self, roles: &RolesView) -> bool {
        roles.bindings.binds(&self.principal())
    }

    /// Returns the reason if the user has no role in force.
    fn refusal(&self, roles: &RolesView) -> Option<String> {
        if roles.bindings.suspended_by.is_some() {
            let why = "Picket was restored from a backup. All roles are suspended until an admin \
                       runs `picket restore confirm` with a certificate.";
            return Some(why.to_owned());
        }
        (!self.has_role(roles)).then(|| self.why_no_access())
    }

    pub(crate) fn describe_roles(&self, roles: &RolesView) -> String {
        let who = self.principal();
        let grants = roles.bindings.access_of(&who).grants.into_iter();
        let all = Vec::from_iter(grants.map(|one| format!("{} for {}", one.role, one.scope)));
        if all.is_empty() {
            format!("{who} has no role yet, and has no access until you give one.")
        } else {
            format!("{who} is {}.", all.join("; "))
        }
    }

    fn why_no_access(&self) -> String {
        let groups = match self.groups.len() {
            0 => "no groups".to_owned(),
            1..=TOKEN_GROUPS_MAX => format!("groups: {}", self.groups.join(", ")),
            count => format!("{count} groups"),
        };
        format!(
            "{} ({groups}) has no role in Picket. An admin can give one with `picket role grant`.",
            self.principal()
        )
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SignInService {
    /// Reads the accounts. Until the first admin has a password, it also writes a new link for them
    /// to [`FIRST_ADMIN_LINK_FILE`].
    ///
    /// # Errors
    /// Returns an error that names the setting or file that cannot be used.
    pub fn open(
        mut settings: ServiceSettings,
        coordinator: CoordinatorClient,
    ) -> Result<Self, Failure> {
        // Browsers send the origin in lower case and without a default port.
        let url = reqwest::Url::parse(&settings.public_url)
            .map_err(|error| Failure::invalid(format!("sign_in.dashboard_url: {error}")))?;
        settings.public_url = url.origin().ascii_serialization();
        let callback = settings.url_of(api::CALLBACK);
        let sign_in = &settings.sign_in;
        let provider = sign_in
            .has_provider()
            .then(|| Provider::new(&sign_in.provider, callback))
            .transpose()
            .map_err(Failure::invalid)?;
        let service = Self {
            accounts: AccountFile::open(settings.data_dir.join(ACCOUNTS_FILE))?,
            settings,
            coordinator,
            provider,
            attempt_key: AttemptKey::generate(),
            throttle: Mutex::default(),
            hashing: Arc::new(Semaphore::new(HASHES_AT_ONCE)),
            roles: Mutex::default(),
            reading_roles: tokio::sync::Mutex::default(),
        };
        let is_switched_off = |identity: &Identity| match identity.source {
            Source::Local => !service.has_local_users(),
            _ => service.provider.is_none(),
        };
        service.accounts.change(|accounts| {
            accounts.upgrade(&service.settings.sign_in.provider, service.now());
            Ok(accounts.end_sessions(is_switched_off))
        })?;
        service.offer_first_admin()?;
        Ok(service)
    }

    fn offer_first_admin(&self) -> Result<(), Failure> {
        if !self.has_local_users() || self.accounts.read(|accounts| accounts.is_set_up) {
            self.remove_first_admin_link();
            return Ok(());
        }
        let code = self.accounts.change(|accounts| {
            let admin = NewUser {
                name: FIRST_ADMIN.to_owned(),
                groups: Vec::new(),
                reset: accounts.has_user(FIRST_ADMIN),
            };
            accounts.add_user(&admin, &Principal::SignIn.to_string(), self.now())
        })?;
        let file = self.settings.data_dir.join(FIRST_ADMIN_LINK_FILE);
        let link = format!("{}\n", self.link(&code.secret));
        write_private_file(&file, link.as_bytes())
            .map_err(|error| Failure::unavailable(format!("{}: {error}", file.display())))?;
        tracing::info!(file = %file.display(), "to become the first admin, open the link in this file");
        Ok(())
    }

    pub(crate) fn remove_first_admin_link(&self) {
        // The link in it no longer works, so a failure does no harm.
        _ = std::fs::remove_file(self.settings.data_dir.join(FIRST_ADMIN_LINK_FILE));
    }

    pub(crate) fn link(&self, code: &str) -> String {
        format!("{}#{code}", self.settings.url_of(api::SET_PASSWORD))
    }

    pub(crate) fn now(&self) -> Timestamp {
        (self.settings.clock)()
    }

    pub(crate) const fn has_local_users(&self) -> bool {
        self.settings.sign_in.local_users
    }

    pub(crate) fn require_local_users(&self) -> Result<(), Failure> {
        if self.has_local_users() {
            return Ok(());
        }
        Err(Failure::forbidden(
            "Local users are switched off (sign_in.local_users). Use the provider.",
        ))
    }

    /// Ends the sessions of users who lose their last role, until the future is dropped.
    pub async fn follow_roles(&self) -> Infallible {
        let mut is_failing = false;
        loop {
            let failure = self.read_roles().await.err();
            if let Some(failure) = failure.as_ref().filter(|_| !is_failing) {
                tracing::warn!(%failure, "cannot read the roles; trying again");
            }
            is_failing = failure.is_some();
            tokio::time::sleep(ROLES_INTERVAL).await;
        }
    }

    /// Reads the roles from the coordinator, and ends the sessions that have none.
    pub(crate) async fn read_roles(&self) -> Result<Arc<RolesView>, Failure> {
        let read = async {
            let _in_order = self.reading_roles.lock().await;
            let roles = Arc::new(self.coordinator.roles().await?);
            let before = lock(&self.roles).replace(roles.clone());
            if before.is_none_or(|before| before.bindings != roles.bindings) {
                let has_none = |identity: &Identity| !identity.has_role(&roles);
                self.accounts
                    .change(|accounts| Ok(accounts.end_sessions(has_none)))?;
            }
            Ok::<_, Failure>(roles)
        };
        let timed_out = |_| PortError::Timeout {
            what: "the coordinator".to_owned(),
        };
        tokio::time::timeout(ROLES_TIMEOUT, read)
            .await
            .map_err(timed_out)?
    }

    fn known_roles(&self) -> Option<Arc<RolesView>> {
        lock(&self.roles).clone()
    }

    /// Returns the session or service token of a request. It refuses a read-only token.
    pub(crate) async fn session_of(&self, visit: &Visit) -> Result<OpenSession, Failure> {
        match self.credential_of(visit).await? {
            (session, Rights::All) => Ok(session),
            _ => Err(Failure::forbidden("This token is read-only.")),
        }
    }

    /// Returns whom the session or token of a request names, and what it may do.
    pub(crate) async fn credential_of(
        &self,
        visit: &Visit,
    ) -> Result<(OpenSession, Rights), Failure> {
        let credential = visit
            .credential()
            .ok_or_else(|| Failure::signed_out("You are not signed in."))?;
        let (hash, now) = (secret::hash(credential), self.now());
        let (session, rights) = self.accounts.read(|all| match all.session(&hash, now) {
            Some(session) => Ok((session, Rights::All)),
            None => all.read_only_session(&hash, now),
        })?;
        let identity = &session.identity;
        // While no roles are known, the coordinator's own check is the only one.
        let seems_allowed = self
            .known_roles()
            .is_none_or(|roles| identity.refusal(&roles).is_none());
        if !seems_allowed {
            // The role may be newer than the last reading.
            let roles = self.read_roles().await?;
            if let Some(why) = identity.refusal(&roles) {
                return Err(Failure::signed_out(why));
            }
        }
        Ok((session, rights))
    }

    /// Opens a session for a user with a role. `hash` is that of the session's secret.
    pub(crate) async fn open_session(&self, identity: Identity, hash: &str) -> Result<(), Failure> {
        // Users must be able to sign in and see that the coordinator is down.
        let roles = self.read_roles().await;
        let roles = roles.or_else(|failure| self.known_roles().ok_or(failure))?;
        if let Some(why) = identity.refusal(&roles) {
            return Err(Failure::forbidden(why));
        }
        self.picket_token(&identity, &Rights::All)?;
        let (now, user) = (self.now(), identity.principal());
        let session = OpenSession {
            identity,
            expires_at: now.plus_ms(self.settings.sign_in.session_lifetime.ms()),
        };
        self.accounts
            .change(|accounts| accounts.open_session(hash, session, now))?;
        count_sign_in("accepted");
        tracing::info!(%user, "signed in");
        Ok(())
    }

    pub(crate) fn picket_token(
        &self,
        identity: &Identity,
        rights: &Rights,
    ) -> Result<String, Failure> {
        let mut groups: BTreeSet<String> = identity.groups.iter().cloned().collect();
        if groups.len() > TOKEN_GROUPS_MAX {
            let roles = self.known_roles().unwrap_or_default();
            let is_bound = |group: &String| {
                let mut bindings = roles.bindings.all.iter();
                bindings.any(|one| matches!(&one.subject, Subject::Group(name) if name == group))
            };
            groups.retain(is_bound);
        }
        let name = match rights {
            Rights::Suggest(token) => format!("{}/{token}", identity.name),
            _ => identity.name.clone(),
        };
        let claims = TokenClaims {
            name,
            person: identity.source != Source::Service,
            groups,
            expires_at: self.now().plus_ms(TOKEN_LIFETIME_MS),
        };
        let sign = match rights {
            Rights::All => TokenClaims::sign,
            Rights::Read => TokenClaims::sign_read_only,
            Rights::Suggest(_) => TokenClaims::sign_suggesting,
        };
        sign(&claims, &self.settings.token_key)
            .map_err(|why| Failure::forbidden(format!("No token can be made: {why}.")))
    }

    /// Returns the local user with this name and password.
    pub(crate) async fn check_password(
        &self,
        name: &str,
        password: &str,
    ) -> Result<Identity, Failure> {
        self.require_local_users()?;
        let name: String = name.trim().chars().take(NAME_BYTES_MAX + 1).collect();
        let user = self.accounts.read(|accounts| accounts.password_of(&name));
        let allowed = lock(&self.throttle).attempt(&name, user.is_some(), self.now());
        if let Err(wait_ms) = allowed {
            count_sign_in("throttled");
            let why = format!(
                "Too many wrong passwords for this name. Try again in {} seconds.",
                wait_ms / 1000 + 1
            );
            return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, why));
        }
        let (identity, hash) = user.unzip();
        let nobody = || PasswordHash::of_nobody(self.settings.password_iterations);
        let (hash, password) = (hash.unwrap_or_else(nobody), password.to_owned());
        let is_right = self.run_hash(move || hash.matches(&password)).await?;
        match identity {
            Some(identity) if is_right => {
                lock(&self.throttle).forget(&name);
                Ok(identity)
            }
            known => {
                count_sign_in("refused");
                // An unknown name may be a password that was typed into the wrong field.
                let user = known.map_or_else(|| "(unknown)".to_owned(), |known| known.name);
                tracing::warn!(user, "wrong password");
                Err(Failure::signed_out("The name or the password is wrong."))
            }
        }
    }

    /// Uses up a one-time link, and returns its user.
    pub(crate) async fn set_password(
        &self,
        code: &str,
        password: &str,
    ) -> Result<Identity, Failure> {
        self.require_local_users()?;
        let now = self.now();
        let owner = self.accounts.read(|all| all.owner_of_link(code, now))?;
        let hash = self.hash_new_password(password).await?;
        let is_first = owner.name == FIRST_ADMIN && !self.accounts.read(|all| all.is_set_up);
        // The role comes first, so that the link still works if the coordinator is down.
        if is_first && self.read_roles().await?.needs_first_admin {
            let name = owner.name.clone();
            let grant = Command::from(AccessChange::GrantFirstAdmin { name });
            submit(&self.coordinator, grant).await?;
        }
        self.accounts
            .change(|accounts| accounts.set_password(code, hash, now))?;
        if is_first {
            self.remove_first_admin_link();
        }
        lock(&self.throttle).forget(&owner.name);
        tracing::info!(user = owner.name, "password set");
        Ok(owner)
    }

    /// Replaces the password of a local user who knows the present one, and returns the user.
    pub(crate) async fn change_password(
        &self,
        name: &str,
        present: &str,
        new: &str,
    ) -> Result<Identity, Failure> {
        let user = self.check_password(name, present).await?;
        let hash = self.hash_new_password(new).await?;
        self.accounts
            .change(|accounts| accounts.replace_password(&user.name, hash))?;
        tracing::info!(user = user.name, "password changed");
        Ok(user)
    }

    async fn hash_new_password(&self, password: &str) -> Result<PasswordHash, Failure> {
        if password.chars().count() < PASSWORD_CHARS_MIN {
            return Err(Failure::invalid(format!(
                "The password needs at least {PASSWORD_CHARS_MIN} characters."
            )));
        }
        let (password, iterations) = (password.to_owned(), self.settings.password_iterations);
        self.run_hash(move || PasswordHash::new(&password, iterations))
            .await
    }

    async fn run_hash<T: Send + 'static>(
        &self,
        hash: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let busy = || Failure::unavailable("Too many users are signing in. Try again.");
        let turn = tokio::time::timeout(HASH_QUEUE_TIMEOUT, self.hashing.clone().acquire_owned());
        let Ok(Ok(turn)) = turn.await else {
            return Err(busy());
        };
        let hashed = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            hash()
        });
        hashed.await.map_err(|_| busy())
    }
}

pub(crate) fn count_sign_in(result: &'static str) {
    metrics::counter!("picket_sign_ins_total", "result" => result).increment(1);
}

/// Submits a command, and turns a refusal into its reasons.
pub(crate) async fn submit(client: &CoordinatorClient, command: Command) -> Result<(), Failure> {
    let id = RequestId(format!("sign-in-{:.22}", secret::generate()));
    let Answer::Refused { violations } = client.submit(id, command).await? else {
        return Ok(());
    };
    let reasons: Vec<_> = violations.iter().map(|one| one.reason.as_str()).collect();
    Err(Failure::conflict(format!(
        "Refused: {}",
        reasons.join("; ")
    )))
}
