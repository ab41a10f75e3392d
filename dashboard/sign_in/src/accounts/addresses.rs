//! Decides about an address of which the provider does not say whether it is verified.
//!
//! A new installation refuses it. Release 0.1.0 accepted it, and an upgrade must lock nobody out. So
//! the provider of that time may go on, but each address belongs to the first account that uses it.

use super::Accounts;
use crate::failure::Failure;
use crate::provider::ProviderUser;
use picket_core::config::IdentityProvider;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Twice the limit on sessions. Only users with a role count.
const OWNERS_MAX: usize = 10_000;

/// The provider that was in use at the upgrade.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct InheritedProvider {
    /// Empty if there was none.
    issuer: String,
    /// Some providers give each client other subjects.
    client_id: String,
    /// The subject of each address, which is in lower case.
    owners: BTreeMap<String, String>,
}

impl InheritedProvider {
    pub(super) fn of(settings: &IdentityProvider) -> Self {
        Self {
            issuer: settings.issuer.clone(),
            client_id: settings.client_id.clone(),
            owners: BTreeMap::new(),
        }
    }

    fn is(&self, settings: &IdentityProvider) -> bool {
        self.issuer == settings.issuer && self.client_id == settings.client_id
    }
}

impl Accounts {
    /// Refuses a user who may have chosen another person's address.
    pub(crate) fn check_address(
        &self,
        user: &ProviderUser,
        settings: &IdentityProvider,
    ) -> Result<(), Failure> {
        if !user.lacks_verification {
            return Ok(());
        }
        let name = &user.identity.name;
        let inherited = self.inherited.as_ref().filter(|known| known.is(settings));
        match inherited.map(|known| (known.owners.get(&name.to_lowercase()), known.owners.len())) {
            Some((Some(owner), _)) if *owner != user.subject => Err(Failure::forbidden(format!(
                "Another account of the provider has signed in as {name}. If the address is yours, \
                 ask an admin to run `picket user rm {name}`."
            ))),
            Some((owner, count)) if owner.is_some() || count < OWNERS_MAX => Ok(()),
            _ => Err(Failure::forbidden(format!(
                "The provider does not say that it has verified {name}. If users cannot choose \
                 their own address there, set sign_in.provider.trust_unverified_addresses, or else \
                 another name_claim."
            ))),
        }
    }

    /// Keeps the address of a user who has signed in for that account.
    pub(crate) fn reserve_address(&mut self, user: &ProviderUser, settings: &IdentityProvider) {
        let address = user.identity.name.to_lowercase();
        if let Some(known) = self.inherited.as_mut().filter(|known| known.is(settings))
            && (known.owners.len() < OWNERS_MAX || known.owners.contains_key(&address))
        {
            known.owners.insert(address, user.subject.clone());
        }
    }

    /// Returns true if the address was reserved.
    pub(super) fn release_address(&mut self, name: &str) -> bool {
        let inherited = self.inherited.as_mut();
        inherited.is_some_and(|known| known.owners.remove(&name.to_lowercase()).is_some())
    }
}
