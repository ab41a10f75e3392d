//! Tries whether a pod accepts a connection. A probe sends no data.

use super::error::CallKind;
use crate::ApiObjects;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use picket_core::pod_inspection::Probe;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// Long enough for TCP to repeat a lost first packet, and short enough to keep the facts fresh.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// A way to reach the pods of a cluster.
#[derive(Clone)]
pub struct Prober(Arc<dyn Fn(SocketAddr) -> BoxFuture<'static, Probe> + Send + Sync>);

impl Prober {
    pub fn new<F: Future<Output = Probe> + Send + 'static>(
        connect: impl Fn(SocketAddr) -> F + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move |address| connect(address).boxed()))
    }

    /// Connects from this process.
    #[must_use]
    pub fn tcp() -> Self {
        Self::new(|address| async move {
            match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                Ok(Ok(_)) => Probe::Connected,
                Ok(Err(_)) => Probe::Failed,
                Err(_) => Probe::Silent,
            }
        })
    }

    /// Asks a simulated cluster, whose made-up addresses may belong to real hosts.
    #[must_use]
    pub fn simulated(server: ApiObjects) -> Self {
        Self::new(move |address| {
            let server = server.clone();
            async move {
                let (what, json) = ("probe".to_owned(), "application/json");
                let path = format!("/simulated/connect/{}", address.ip());
                let call = server.call(what, CallKind::Read, "GET", path, json, Vec::new());
                match call.await.ok().and_then(|one| one["connected"].as_bool()) {
                    Some(true) => Probe::Connected,
                    Some(false) => Probe::Silent,
                    None => Probe::Unknown,
                }
            }
        })
    }

    pub(crate) async fn connect(&self, address: SocketAddr) -> Probe {
        (self.0)(address).await
    }
}

impl fmt::Debug for Prober {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Prober")
    }
}
