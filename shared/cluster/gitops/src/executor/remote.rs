//! Reads Applications from an Argo CD in another cluster. Their statuses can take hundreds of
//! megabytes together, so Picket asks only for those of likely owners.

use super::GitOpsExecutor;
use crate::delivery::tracking_label;
use crate::owners;
use crate::render::Key;
use crate::settings::ControllerSettings;
use picket_core::ports::{PortError, PortResult};
use serde_json::Value;

/// Maximum number of Applications that are read in the search for one owner.
const CANDIDATES_MAX: usize = 200;

impl GitOpsExecutor {
    /// Returns the specs of all Applications, because any of them may read an edited file. The owner of
    /// the object and the owner's own are complete.
    pub(super) async fn remote_applications(
        &self,
        controller: &ControllerSettings,
        key: &Key,
        live: Option<&Value>,
    ) -> PortResult<Vec<Value>> {
        let mut settings = ControllerSettings {
            application: String::new(),
            ..controller.clone()
        };
        let mut all = self.applications(&settings).await?;
        if let Some(owner) = self.complete_owner(&mut all, &settings, key, live).await? {
            // An Application is an object in Argo CD's own cluster.
            settings.destination.clear();
            self.complete_owner(&mut all, &settings, &Key::of(&owner, ""), Some(&owner))
                .await?;
        }
        Ok(all)
    }

    async fn complete_owner(
        &self,
        all: &mut [Value],
        settings: &ControllerSettings,
        key: &Key,
        live: Option<&Value>,
    ) -> PortResult<Option<Value>> {
        let likely = candidates(all, settings, key, live);
        for (asked, at) in likely.into_iter().enumerate() {
            if asked == CANDIDATES_MAX {
                let why = format!(
                    "none of the {CANDIDATES_MAX} likeliest Applications lists {key}, and Picket asks for no more"
                );
                return Err(PortError::refused("Argo CD", why));
            }
            let Key {
                namespace, name, ..
            } = Key::of(&all[at], "");
            let named = ControllerSettings {
                application: name,
                namespace,
                ..settings.clone()
            };
            let whole = self.applications(&named).await?.pop().unwrap_or_default();
            if owners::lists(&whole, key, None) {
                all[at].clone_from(&whole);
                return Ok(Some(whole));
            }
        }
        Ok(None)
    }
}

/// Returns the positions of the Applications that the object names, and then of those that deploy to its
/// namespace. The cluster's others follow only if the object was not read.
fn candidates(
    all: &[Value],
    settings: &ControllerSettings,
    key: &Key,
    live: Option<&Value>,
) -> Vec<usize> {
    let claimed = owners::claimed_application(live);
    let mark = claimed
        .as_deref()
        .or_else(|| tracking_label(live?, settings));
    let name = mark.and_then(|one| one.rsplit(['_', '/']).next());
    let mut ranked = Vec::new();
    for (at, one) in all.iter().enumerate() {
        let is_named = name.is_some_and(|name| one["metadata"]["name"] == name);
        let is_near = one["spec"]["destination"]["namespace"] == *key.namespace;
        if owners::targets(one, &settings.destination) && (is_named || is_near || live.is_none()) {
            ranked.push((!is_named, !is_near, at));
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(.., at)| at).collect()
}
