//! Sends each request to the etcd members in turn until one responds.

use super::json::JsonClient;
use super::request::{CallError, LockHolderKey, Request, Response};
use picket_adapters::outer_lock::LockServerAccess;
use picket_core::config::EtcdClient;
use picket_core::ports::PortError;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The etcd connection settings are invalid.
#[derive(Debug, thiserror::Error)]
#[error("orchestration.distributed_locks.etcd: {0}")]
pub struct EtcdError(String);

enum Client {
    Json(JsonClient),
    #[cfg(feature = "etcd-client")]
    Grpc(Box<super::grpc::GrpcClient>),
}

pub(super) struct EtcdMembers {
    client: Client,
    endpoints: Vec<String>,
    /// The index of the etcd member that responded last. The next request goes to it first.
    preferred: AtomicUsize,
    attempt_timeout: Duration,
}

impl EtcdMembers {
    pub fn new(
        client: EtcdClient,
        endpoints: &[String],
        access: &LockServerAccess,
        timeout: Duration,
    ) -> Result<Self, EtcdError> {
        if endpoints.is_empty() {
            return Err(EtcdError(
                "no etcd endpoint is configured; set at least one".to_owned(),
            ));
        }
        let client = match client {
            EtcdClient::Json => JsonClient::new(access).map(Client::Json),
            #[cfg(feature = "etcd-client")]
            EtcdClient::Grpc => super::grpc::GrpcClient::new(access)
                .map(Box::new)
                .map(Client::Grpc),
            #[cfg(not(feature = "etcd-client"))]
            EtcdClient::Grpc => Err("`client: grpc` needs a build with the feature \
                                     `etcd-client`; use `client: json`"
                .to_owned()),
        };
        Ok(Self {
            client: client.map_err(EtcdError)?,
            endpoints: endpoints
                .iter()
                .map(|url| url.trim_end_matches('/').to_owned())
                .collect(),
            preferred: AtomicUsize::new(0),
            // Splits the timeout among the members, so that a hung member cannot use all of it.
            attempt_timeout: timeout / u32::try_from(endpoints.len()).unwrap_or(u32::MAX),
        })
    }

    pub fn name(&self) -> String {
        format!("etcd at {}", self.endpoints.join(", "))
    }

    pub fn to_port_error(&self, error: CallError) -> PortError {
        let is_temporary = error.is_temporary();
        match error {
            CallError::Status { code, message } if !is_temporary => {
                PortError::refused(self.name(), format!("{message} (code {code})"))
            }
            CallError::Status { message: why, .. } | CallError::NoResponse(why) => {
                PortError::Unavailable {
                    what: self.name(),
                    why,
                }
            }
        }
    }

    pub async fn call(
        &self,
        key: &LockHolderKey<'_>,
        request: Request,
    ) -> Result<Response, CallError> {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut last = CallError::NoResponse("no endpoint".to_owned());
        for index in (0..self.endpoints.len()).map(|offset| (first + offset) % self.endpoints.len())
        {
            let endpoint = &self.endpoints[index];
            match tokio::time::timeout(
                self.attempt_timeout,
                self.call_member(endpoint, key, request),
            )
            .await
            {
                Err(_) => last = CallError::timeout(endpoint, self.attempt_timeout),
                Ok(Err(error)) if error.is_temporary() => last = error,
                Ok(result) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return result;
                }
            }
        }
        Err(last)
    }

    async fn call_member(
        &self,
        endpoint: &str,
        key: &LockHolderKey<'_>,
        request: Request,
    ) -> Result<Response, CallError> {
        match &self.client {
            Client::Json(client) => client.call(endpoint, key, request).await,
            #[cfg(feature = "etcd-client")]
            Client::Grpc(client) => Box::pin(client.call(endpoint, key, request)).await,
        }
    }
}
