//! Where the anomalies of each service come from in one round, and which rule says so.

use picket_core::ids::ServiceId;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Roots(BTreeMap<ServiceId, (ServiceId, &'static str)>);

impl Roots {
    pub fn get(&self, service: &ServiceId) -> Option<&ServiceId> {
        self.0.get(service).map(|(root, _)| root)
    }

    /// Returns the rule that leads from the service to `root`, or that makes it the root.
    pub fn rule(&self, service: &ServiceId, root: &ServiceId) -> Option<&'static str> {
        let (found, rule) = self.0.get(service)?;
        (found == root).then_some(*rule)
    }

    pub fn is_root(&self, service: &ServiceId) -> bool {
        self.0.values().any(|(root, _)| root == service)
    }

    pub fn set(&mut self, service: &ServiceId, root: &ServiceId, rule: &'static str) {
        self.0.insert(service.clone(), (root.clone(), rule));
    }

    /// Replaces each root for which `deeper` returns another. Its callers keep their rules.
    pub fn deepen<'a>(
        &mut self,
        deeper: impl Fn(&ServiceId) -> Option<(&'a ServiceId, &'static str)>,
    ) {
        for (service, (root, rule)) in &mut self.0 {
            if let Some((new, by)) = deeper(root) {
                if service == root {
                    *rule = by;
                }
                root.clone_from(new);
            }
        }
    }
}
