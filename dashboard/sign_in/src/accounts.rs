//! Local users, tokens and sessions. It holds hashes, and no secret.

mod addresses;
mod read_only;

pub(crate) use read_only::Rights;

use crate::api::{self, NewServiceToken, NewUser, Secret};
use crate::failure::Failure;
use crate::secret::{self, PasswordHash};
use addresses::InheritedProvider;
use picket_core::config::IdentityProvider;
use picket_core::time::{DAY_MS, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(crate) const FIRST_ADMIN: &str = "admin";
pub(crate) const NAME_BYTES_MAX: usize = 63;
/// Lets secret scanners recognise a service token.
const SERVICE_TOKEN_PREFIX: &str = "picket_";
const LINK_LIFETIME_MS: i64 = DAY_MS;
const TOKEN_LIFETIME_MAX_MS: i64 = 366 * DAY_MS;
/// The limit on local users, and on service tokens.
const ACCOUNTS_MAX: usize = 1000;
/// Beyond these limits, a new session replaces the one that would end first.
const SESSIONS_PER_USER_MAX: usize = 16;
const SESSIONS_MAX: usize = 5000;

/// Who vouches for a name.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Source {
    Local,
    Provider,
    Service,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub name: String,
    pub groups: Vec<String>,
    pub source: Source,
}

impl Identity {
    pub(crate) fn local(name: &str, groups: &[String]) -> Self {
        Self {
            name: name.to_owned(),
            groups: groups.to_vec(),
            source: Source::Local,
        }
    }

    pub(crate) fn service(name: &str) -> Self {
        Self {
            source: Source::Service,
            ..Self::local(name, &[])
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenSession {
    pub identity: Identity,
    pub expires_at: Timestamp,
}

#[derive(Clone, Serialize, Deserialize)]
struct ExpiringHash {
    hash: String,
    expires_at: Timestamp,
}

impl ExpiringHash {
    fn of(issued: &Secret) -> Self {
        Self {
            hash: secret::hash(&issued.secret),
            expires_at: issued.expires_at,
        }
    }

    fn accepts(&self, hash: &str, now: Timestamp) -> bool {
        self.hash == hash && now < self.expires_at
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct LocalUser {
    groups: Vec<String>,
    password: Option<PasswordHash>,
    link: Option<ExpiringHash>,
    created_by: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredToken {
    token: ExpiringHash,
    created_by: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Accounts {
    users: BTreeMap<String, LocalUser>,
    tokens: BTreeMap<String, StoredToken>,
    /// By `USER/NAME`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    read_only_tokens: BTreeMap<String, read_only::ReadOnlyToken>,
    /// By the hash of the session's secret.
    sessions: BTreeMap<String, OpenSession>,
    /// True once the first admin has a password, or was removed.
    pub is_set_up: bool,
    /// `None` in a file of release 0.1.0.
    inherited: Option<InheritedProvider>,
}

impl Accounts {
    /// Returns the accounts of a new installation.
    pub(crate) fn new() -> Self {
        Self {
            inherited: Some(InheritedProvider::default()),
            ..Self::default()
        }
    }

    /// Adds what a file of release 0.1.0 lacks.
    pub(crate) fn upgrade(&mut self, provider: &IdentityProvider, now: Timestamp) {
        self.inherited
            .get_or_insert_with(|| InheritedProvider::of(provider));
        for token in self.read_only_tokens.values_mut() {
            token.owner_seen_at.get_or_insert(now);
        }
    }

    /// Adds a user without a password, and returns the code of the one-time link.
    pub(crate) fn add_user(
        &mut self,
        new: &NewUser,
        by: &str,
        now: Timestamp,
    ) -> Result<Secret, Failure> {
        let name = &new.name;
        check_name(name)?;
        match (self.users.contains_key(name), new.reset) {
            (true, false) => {
                return Err(Failure::conflict(format!(
                    "The user {name} exists. To replace the password, add --reset."
                )));
            }
            (false, true) => return Err(no_user(name)),
            (false, false) => check_room(self.users.len(), "local users")?,
            (true, true) => {}
        }
        let code = Secret {
            secret: secret::generate(),
            expires_at: now.plus_ms(LINK_LIFETIME_MS),
            ..Secret::default()
        };
        let user = LocalUser {
            groups: self.groups_after(new),
            password: None,
            link: Some(ExpiringHash::of(&code)),
            created_by: by.to_owned(),
        };
        self.users.insert(name.clone(), user);
        self.end_sessions(|identity| identity.name == *name);
        Ok(code)
    }

    /// Returns the groups that the user would have. A reset keeps them unless it names others.
    pub(crate) fn groups_after(&self, new: &NewUser) -> Vec<String> {
        match self.users.get(&new.name) {
            Some(user) if new.groups.is_empty() => user.groups.clone(),
            _ => new.groups.clone(),
        }
    }

    /// Removes a local user, and ends the sessions of a local or provider's user of that name.
    pub(crate) fn remove_user(&mut self, name: &str) -> Result<(), Failure> {
        let had_session = self.end_sessions(|identity| identity.name == name);
        let had_address = self.release_address(name);
        if self.users.remove(name).is_none() && !had_session && !had_address {
            return Err(no_user(name));
        }
        self.is_set_up |= name == FIRST_ADMIN;
        Ok(())
    }

    pub(crate) fn has_user(&self, name: &str) -> bool {
        self.users
            .keys()
            .any(|own| picket_core::access::is_same_user_name(own, name))
    }

    pub(crate) fn users(&self) -> Vec<api::User> {
        let describe = |(name, user): (&String, &LocalUser)| api::User {
            name: name.clone(),
            groups: user.groups.clone(),
            has_password: user.password.is_some(),
            created_by: user.created_by.clone(),
        };
        self.users.iter().map(describe).collect()
    }

    /// Returns the local users who have a password, and whoever has had a session lately.
    pub(crate) fn people(&self) -> Vec<Identity> {
        let local = self.users.keys().filter_map(|name| self.password_of(name));
        let seen = self.sessions.values().map(|open| open.identity.clone());
        local.map(|(user, _)| user).chain(seen).collect()
    }

    pub(crate) fn password_of(&self, name: &str) -> Option<(Identity, PasswordHash)> {
        let user = self.users.get(name)?;
        Some((Identity::local(name, &user.groups), user.password.clone()?))
    }

    /// Returns the user whose one-time link has this code.
    pub(crate) fn owner_of_link(&self, code: &str, now: Timestamp) -> Result<Identity, Failure> {
        let hash = secret::hash(code);
        let mut users = self.users.iter();
        let found = users.find(|(_, user)| {
            let link = user.link.as_ref();
            link.is_some_and(|link| link.accepts(&hash, now))
        });
        let (name, user) = found.ok_or_else(|| {
            Failure::forbidden("This link was used or has expired. Ask an admin for a new one.")
        })?;
        Ok(Identity::local(name, &user.groups))
    }

    /// Uses up a one-time link.
    pub(crate) fn set_password(
        &mut self,
        code: &str,
        password: PasswordHash,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let owner = self.owner_of_link(code, now)?;
        if let Some(user) = self.users.get_mut(&owner.name) {
            (user.password, user.link) = (Some(password), None);
        }
        self.is_set_up |= owner.name == FIRST_ADMIN;
        Ok(())
    }

    /// Ends the user's sessions. It fails if the user was reset or removed meanwhile.
    pub(crate) fn replace_password(
        &mut self,
        name: &str,
        password: PasswordHash,
    ) -> Result<(), Failure> {
        let user = self.users.get_mut(name);
        let old = user.and_then(|user| user.password.as_mut());
        *old.ok_or_else(|| Failure::signed_out("The account has changed. Try again."))? = password;
        self.end_sessions(|identity| identity.name == name);
        Ok(())
    }

    pub(crate) fn create_token(
        &mut self,
        new: &NewServiceToken,
        by: &str,
        now: Timestamp,
    ) -> Result<Secret, Failure> {
        let name = &new.name;
        check_name(name)?;
        if !(1..=TOKEN_LIFETIME_MAX_MS).contains(&new.lifetime_ms) {
            return Err(Failure::invalid("A token must expire within 366 days."));
        }
        match self.tokens.get(name) {
            Some(old) if now < old.token.expires_at => {
                return Err(Failure::conflict(format!(
                    "The token {name} exists. Revoke it first, or choose another name."
                )));
            }
            Some(_) => {}
            None => check_room(self.tokens.len(), "service tokens")?,
        }
        let token = Secret {
            secret: format!("{SERVICE_TOKEN_PREFIX}{}", secret::generate()),
            expires_at: now.plus_ms(new.lifetime_ms),
            ..Secret::default()
        };
        let stored = StoredToken {
            token: ExpiringHash::of(&token),
            created_by: by.to_owned(),
        };
        self.tokens.insert(name.clone(), stored);
        Ok(token)
    }

    pub(crate) fn revoke_token(&mut self, name: &str) -> Result<(), Failure> {
        self.tokens.remove(name).map(drop).ok_or_else(|| {
            Failure::not_found(format!(
                "There is no token {name}. `picket token ls` lists them."
            ))
        })
    }

    pub(crate) fn tokens(&self) -> Vec<api::ServiceToken> {
        let describe = |(name, stored): (&String, &StoredToken)| api::ServiceToken {
            may_suggest: false,
            name: name.clone(),
            expires_at: stored.token.expires_at,
            created_by: stored.created_by.clone(),
        };
        self.tokens.iter().map(describe).collect()
    }

    /// Opens a session for whoever knows the secret with this hash.
    pub(crate) fn open_session(
        &mut self,
        hash: &str,
        session: OpenSession,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let identity = &session.identity;
        // The user may have been removed or reset while the password was checked.
        if identity.source == Source::Local && self.password_of(&identity.name).is_none() {
            return Err(Failure::signed_out("The account has changed. Try again."));
        }
        if self.session(hash, now).is_some() {
            return Err(Failure::conflict("This terminal is signed in already."));
        }
        self.sessions.retain(|_, open| now < open.expires_at);
        self.make_room(SESSIONS_PER_USER_MAX, |other| other.name == identity.name);
        self.make_room(SESSIONS_MAX, |_| true);
        self.sessions.insert(hash.to_owned(), session);
        Ok(())
    }

    fn make_room(&mut self, max: usize, counts: impl Fn(&Identity) -> bool) {
        let counted = self
            .sessions
            .iter()
            .filter(|(_, open)| counts(&open.identity));
        let ends: Vec<_> = counted
            .map(|(hash, open)| (open.expires_at, hash.clone()))
            .collect();
        if let Some((_, first)) = ends.iter().min().filter(|_| ends.len() >= max) {
            self.sessions.remove(first);
        }
    }

    /// Returns the session or service token whose secret has this hash.
    pub(crate) fn session(&self, hash: &str, now: Timestamp) -> Option<OpenSession> {
        if let Some(open) = self.sessions.get(hash) {
            return (now < open.expires_at).then(|| open.clone());
        }
        let mut tokens = self.tokens.iter();
        let (name, stored) = tokens.find(|(_, stored)| stored.token.accepts(hash, now))?;
        Some(OpenSession {
            identity: Identity::service(name),
            expires_at: stored.token.expires_at,
        })
    }

    pub(crate) fn end_session(&mut self, hash: &str) {
        self.sessions.remove(hash);
    }

    /// Also revokes these users' read-only tokens. Returns true if a session or a token ended.
    pub(crate) fn end_sessions(&mut self, must_end: impl Fn(&Identity) -> bool) -> bool {
        let before = self.sessions.len() + self.read_only_tokens.len();
        self.sessions.retain(|_, open| !must_end(&open.identity));
        self.read_only_tokens.retain(|_, one| !must_end(&one.owner));
        self.sessions.len() + self.read_only_tokens.len() < before
    }
}

/// The names have no `@`, so that no local user can have a provider's e-mail address.
fn check_name(name: &str) -> Result<(), Failure> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if name.len() <= NAME_BYTES_MAX
        && name.starts_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "._-".contains(c))
    {
        return Ok(());
    }
    Err(Failure::invalid(format!(
        "A name starts with a lower-case letter or digit, may also have `.`, `_` and `-`, and has \
         at most {NAME_BYTES_MAX} characters."
    )))
}

fn check_room(count: usize, what: &str) -> Result<(), Failure> {
    if count < ACCOUNTS_MAX {
        return Ok(());
    }
    Err(Failure::conflict(format!(
        "There are {ACCOUNTS_MAX} {what}, which is the limit. Remove one first."
    )))
}

fn no_user(name: &str) -> Failure {
    Failure::not_found(format!(
        "There is no local user {name}. `picket user ls` lists them."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_sessions_displace_only_their_own() {
        let (mut accounts, now) = (Accounts::default(), Timestamp(0));
        let mut open = |name: &str, n: usize| {
            let session = OpenSession {
                identity: Identity {
                    source: Source::Provider,
                    ..Identity::local(name, &[])
                },
                expires_at: Timestamp(1000 + n as i64),
            };
            let hash = format!("{name}-{n}");
            accounts.open_session(&hash, session, now).unwrap();
        };
        open("ada", 0);
        (1..=SESSIONS_PER_USER_MAX + 1).for_each(|n| open("kim", n));
        let is_open = |hash: &str| accounts.session(hash, now).is_some();
        assert_eq!(
            ["ada-0", "kim-1", "kim-2"].map(is_open),
            [true, false, true]
        );
    }

    #[test]
    fn refuses_names_that_could_pose_as_others() {
        assert_eq!(check_name("kim.lee-2"), Ok(()));
        let long = "k".repeat(NAME_BYTES_MAX + 1);
        for name in ["", "Kim", "kim@example.com", "human:kim", "-k", "=1", &long] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
