//! Checks that a sandbox configuration contains only sandbox clusters.

use super::{Cluster, ConfigProblem, Mesh};

/// Required name prefix of every sandbox cluster. Incidents, pages and approval requests include
/// the cluster name, so readers can see that they come from a sandbox.
pub const SANDBOX_PREFIX: &str = "sandbox";

impl Mesh {
    pub(super) fn sandbox_problem(&self) -> Option<ConfigProblem> {
        if !self.clusters.iter().any(|cluster| cluster.sandbox) {
            return None;
        }
        let why = self.clusters.iter().find_map(why_not_allowed_in_sandbox)?;
        Some(ConfigProblem::new("mesh.clusters", why))
    }
}

fn why_not_allowed_in_sandbox(cluster: &Cluster) -> Option<String> {
    let why = if !cluster.sandbox {
        "it lacks `sandbox: true`, and a sandbox needs a mesh of its own".to_owned()
    } else if cluster.simulated {
        "it is simulated".to_owned()
    } else if !cluster.name.starts_with(SANDBOX_PREFIX) {
        format!("its name must begin with `{SANDBOX_PREFIX}`")
    } else {
        return None;
    };
    Some(format!("`{}` cannot be in a sandbox: {why}", cluster.name))
}
