//! A world in which kim's assistant suggests actions.

use super::world::*;
use crate::Reply;
use picket_core::access::{AccessChange, Binding, Role, Subject, User, UserKind};
use picket_core::action::{Action, Remediation};
use picket_core::coordination::Command;
use picket_core::ids::{EntryId, Principal};
use picket_core::preview::{Preview, PreviewUpdate};
use picket_core::requested::ActionRequest;
use picket_core::suggested::SuggestionRequest;
use serde_json::{Value, json};

pub fn assistant() -> Principal {
    User::new(UserKind::Model, "kim/assistant").into()
}

pub fn operator_of_shop(name: &str) -> Binding {
    let mut binding = Binding::everywhere(Subject::User(name.into()), Role::Operator);
    binding.scope.namespaces.insert("shop".into());
    binding
}

/// Returns a suggestion for the n-th workload of `shop`.
pub fn suggestion(n: usize, remediation: Remediation) -> SuggestionRequest {
    let service = service("shop", n);
    SuggestionRequest::unreviewed(ActionRequest {
        action: Action {
            service,
            remediation,
        },
        incident: None,
        why: "it hangs".into(),
    })
}

impl World {
    /// Every workload is harmed, and the policy allows suggestions unless `keys` say otherwise.
    pub fn with_suggestions(keys: &Value) -> Self {
        let mut w = Self::new();
        w.set_policy_keys(&json!({ "allow_suggestions": true }));
        w.set_policy_keys(keys);
        for binding in ["kim", "lee"].map(operator_of_shop) {
            w.send(&human(), AccessChange::GrantRole { binding }.into());
        }
        w.edit_all_facts(|known| {
            known.is_harmed = true;
            known.memory_limits.insert("app".into(), 100 << 20);
        });
        w
    }

    pub fn set_policy_keys(&mut self, keys: &Value) {
        let current = self.state.policy();
        let mut policy = json!(current);
        policy["version"] = json!(current.version + 1);
        for (key, value) in keys.as_object().unwrap() {
            policy[key] = value.clone();
        }
        let policy: picket_core::policy::Policy = serde_json::from_value(policy).unwrap();
        self.expect_done(&human(), policy.into_command(&current));
    }

    pub fn send_preview(&mut self, id: &EntryId, preview: Preview) {
        let update = PreviewUpdate::Ready {
            preview: Box::new(preview),
        };
        let entry = id.clone();
        self.expect_done(&actuator(), Command::Preview { entry, update });
    }

    /// Returns an entry that waits for its preview.
    pub fn suggest(&mut self, n: usize, remediation: Remediation) -> EntryId {
        match self.send(&assistant(), suggestion(n, remediation).into_command()) {
            Reply::Decided { entry, .. } => entry,
            other => panic!("{other:?}"),
        }
    }

    pub fn suggest_and_preview(&mut self, n: usize, remediation: Remediation) -> EntryId {
        let id = self.suggest(n, remediation);
        self.send_preview(&id, Preview::default());
        id
    }
}
