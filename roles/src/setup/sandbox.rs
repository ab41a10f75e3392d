//! A [sandbox](docs/guides/sandbox.md) is a mesh with the demonstration CA that acts on staging clusters.

use crate::setup::wiring::Wiring;
use anyhow::bail;
use picket_coordinator::pki;
use picket_core::config::Cluster;

/// Returns true if the mesh has the demonstration CA and is not a demo. The CA decides, because
/// only the files of actuators and observers must contain `sandbox: true`.
///
/// # Errors
/// Returns an error if the CA cannot be read.
pub fn is_sandbox(wiring: &Wiring) -> anyhow::Result<bool> {
    let clusters = &wiring.config.mesh.clusters;
    let is_demo = clusters.iter().any(|cluster| cluster.simulated);
    Ok(pki::is_demonstration_ca(&wiring.read_ca_pem()?)? && !is_demo)
}

/// Checks that the cluster may belong to this mesh. Actuators and observers call it before they
/// use any credentials.
///
/// # Errors
/// Returns an error if only one of the cluster and the CA is meant for a sandbox.
pub fn check_cluster_matches_ca(wiring: &Wiring, cluster: &Cluster) -> anyhow::Result<()> {
    let (name, folder) = (&cluster.name, wiring.pki_dir().display());
    match (
        cluster.sandbox,
        pki::is_demonstration_ca(&wiring.read_ca_pem()?)?,
    ) {
        (true, false) => bail!(
            "`{name}` has `sandbox: true`, but {folder} has a production CA; a sandbox needs a \
             mesh of its own (`picket pki init --sandbox`)"
        ),
        (false, true) if !cluster.simulated => bail!(
            "{folder} has the demonstration CA, but `{name}` lacks `sandbox: true`; a production \
             cluster needs certificates from `picket pki init` without --sandbox"
        ),
        (true, true) => {
            tracing::warn!("{name} is a sandbox: agents may act without a track record");
        }
        (false, _) => {}
    }
    Ok(())
}
