//! The API server of a simulated cluster. It implements Kubernetes' paths, status codes, resource
//! versions, dry runs and watches, so that real clients work unchanged.
//!
//! Authorization and admission use the manifests that Picket ships, in `deploy/kubernetes`. The
//! actuator may impersonate the account for general changes, as in a new installation.
//!
//! Not supported: removal of fields that an apply omits, protobuf and YAML bodies, and subresources
//! other than `eviction` and `scale`.

mod access;
mod admission;
mod deletion;
mod discovery;
mod eviction;
mod faults;
mod ownership;
mod page;
mod patch;
mod resource;
mod scale;
mod selector;
mod server;
mod status;
mod validation;
mod watch;

#[cfg(test)]
#[path = "../../../../shared/core/src/actions/bounds/cases.rs"]
mod bounds_cases;
#[cfg(test)]
mod tests;

pub use access::ApiTokens;
pub use faults::ApiFaults;

use crate::SimCluster;
use access::Credentials;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use std::sync::{Arc, Mutex};

/// Maximum size of a request body, as in a real API server.
const BODY_BYTES_MAX: usize = 3 << 20;

/// Serves one cluster's API to an observer and an actuator.
pub fn router(cluster: Arc<Mutex<SimCluster>>, tokens: ApiTokens) -> Router {
    build_router(
        cluster,
        Credentials {
            tokens,
            admin: None,
        },
        ApiFaults::default(),
    )
}

/// Same as [`router`], with an administrator who has all permissions and needs no fencing token.
pub fn router_with_admin(
    cluster: Arc<Mutex<SimCluster>>,
    tokens: ApiTokens,
    admin_token: String,
) -> Router {
    router_with_faults(cluster, tokens, admin_token, ApiFaults::default())
}

/// Same as [`router_with_admin`], with faults that a test can inject.
pub fn router_with_faults(
    cluster: Arc<Mutex<SimCluster>>,
    tokens: ApiTokens,
    admin_token: String,
    faults: ApiFaults,
) -> Router {
    build_router(
        cluster,
        Credentials {
            tokens,
            admin: Some(admin_token),
        },
        faults,
    )
}

fn build_router(
    cluster: Arc<Mutex<SimCluster>>,
    credentials: Credentials,
    faults: ApiFaults,
) -> Router {
    let state = server::Server {
        cluster,
        credentials: Arc::new(credentials),
        faults,
    };
    Router::new()
        .fallback(server::serve)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(state)
}
