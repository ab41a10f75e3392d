//! The tokens with which a user lets a program read in their name, and perhaps suggest actions.

use super::{
    Accounts, ExpiringHash, Identity, OpenSession, SERVICE_TOKEN_PREFIX, Source, check_name,
    check_room,
};
use crate::api::{NewServiceToken, Secret, ServiceToken};
use crate::failure::Failure;
use crate::secret;
use picket_core::access::is_same_user_name;
use picket_core::time::{DAY_MS, Timestamp};
use serde::{Deserialize, Serialize};

const LIFETIME_MAX_DAYS: i64 = 90;
/// Only a sign-in shows that the provider still knows a user, and with which groups. Somebody who
/// is at work signs in at least once in this time.
const ABSENCE_MAX_DAYS: i64 = 7;
const PER_USER_MAX: usize = 8;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ReadOnlyToken {
    token: ExpiringHash,
    pub(super) owner: Identity,
    /// The token's creation, or its owner's last sign-in. Release 0.1.0 did not store it.
    #[serde(default)]
    pub(super) owner_seen_at: Option<Timestamp>,
    /// An earlier release ignores this, and lets the token only read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    may_suggest: bool,
}

/// What a credential may do of all that its owner may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rights {
    All,
    Read,
    /// It has the token's name.
    Suggest(String),
}

impl Accounts {
    pub(crate) fn create_read_only_token(
        &mut self,
        new: &NewServiceToken,
        owner: &Identity,
        may_suggest: bool,
        now: Timestamp,
    ) -> Result<Secret, Failure> {
        check_name(&new.name)?;
        if !(1..=LIFETIME_MAX_DAYS * DAY_MS).contains(&new.lifetime_ms) {
            return Err(Failure::invalid(format!(
                "A read-only token must expire within {LIFETIME_MAX_DAYS} days."
            )));
        }
        let all = &mut self.read_only_tokens;
        all.retain(|_, one| now < one.token.expires_at);
        let name = format!("{}/{}", owner.name, new.name);
        let own = all.values().filter(|one| one.owner.name == owner.name);
        if all.contains_key(&name) || own.count() >= PER_USER_MAX {
            return Err(Failure::conflict(format!(
                "You can have {PER_USER_MAX} read-only tokens, with different names. `picket token \
                 ls --read-only` lists them."
            )));
        }
        check_room(all.len(), "read-only tokens")?;
        let secret = Secret {
            secret: format!("{SERVICE_TOKEN_PREFIX}{}", secret::generate()),
            expires_at: now.plus_ms(new.lifetime_ms),
            ..Secret::default()
        };
        let (token, owner) = (ExpiringHash::of(&secret), owner.clone());
        all.insert(
            name,
            ReadOnlyToken {
                token,
                owner,
                owner_seen_at: Some(now),
                may_suggest,
            },
        );
        Ok(secret)
    }

    /// Lists the tokens of one user, or of all.
    pub(crate) fn read_only_tokens(&self, user: Option<&str>) -> Vec<ServiceToken> {
        let all = self.read_only_tokens.iter();
        all.filter(|(_, one)| user.is_none_or(|user| one.owner.name == user))
            .map(|(name, one)| ServiceToken {
                name: name.clone(),
                expires_at: one.token.expires_at,
                created_by: one.owner.principal().to_string(),
                may_suggest: one.may_suggest,
            })
            .collect()
    }

    /// Revokes a token that [`Self::read_only_tokens`] lists for `user`.
    pub(crate) fn revoke_read_only_token(
        &mut self,
        name: &str,
        user: Option<&str>,
    ) -> Result<(), Failure> {
        let found = self.read_only_tokens.get(name);
        if found.is_none_or(|one| user.is_some_and(|user| one.owner.name != user)) {
            return Err(Failure::not_found(format!(
                "There is no token {name}. `picket token ls --read-only` lists them."
            )));
        }
        self.read_only_tokens.remove(name);
        Ok(())
    }

    /// Gives a user's tokens the groups that the provider has just sent, and a new week.
    pub(crate) fn renew_read_only_tokens(&mut self, user: &Identity, now: Timestamp) {
        for token in self.read_only_tokens.values_mut() {
            if token.owner.source == user.source && is_same_user_name(&token.owner.name, &user.name)
            {
                token.owner.groups.clone_from(&user.groups);
                token.owner_seen_at = Some(now);
            }
        }
    }

    /// Returns the owner of the read-only token whose secret has this hash.
    pub(crate) fn read_only_session(
        &self,
        hash: &str,
        now: Timestamp,
    ) -> Result<(OpenSession, Rights), Failure> {
        let mut all = self.read_only_tokens.iter();
        let found = all.find(|(_, known)| known.token.accepts(hash, now));
        let (name, found) = found.ok_or_else(|| {
            Failure::signed_out("The session has ended, or the token is not valid. Sign in again.")
        })?;
        let is_recent = |seen_at| now.since_ms(seen_at) <= ABSENCE_MAX_DAYS * DAY_MS;
        if found.owner.source == Source::Provider && !found.owner_seen_at.is_some_and(is_recent) {
            return Err(Failure::signed_out(format!(
                "{} has not signed in for {ABSENCE_MAX_DAYS} days. The token works again after a \
                 sign-in to the dashboard.",
                found.owner.name
            )));
        }
        let session = OpenSession {
            identity: found.owner.clone(),
            expires_at: found.token.expires_at,
        };
        let name = name.rsplit('/').next().filter(|_| found.may_suggest);
        Ok((
            session,
            name.map_or(Rights::Read, |name| Rights::Suggest(name.to_owned())),
        ))
    }
}
