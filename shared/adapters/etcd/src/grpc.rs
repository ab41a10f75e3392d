//! Calls etcd with the `etcd-client` crate, for servers whose JSON gateway is off.

use super::request::{CallError, LockHolderKey, LockOwner, Request, Response};
use etcd_client::{
    Certificate, Client, Compare, CompareOp, ConnectOptions, Error, GetOptions, Identity,
    LeaseGrantOptions, PutOptions, SortOrder, SortTarget, TlsOptions, Txn, TxnOp,
};
use picket_adapters::outer_lock::LockServerAccess;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(super) struct GrpcClient {
    options: ConnectOptions,
    tls: TlsOptions,
    /// One connection per endpoint. The crate's own balancer would keep choosing members that hang.
    connections: Mutex<BTreeMap<String, Client>>,
}

impl GrpcClient {
    pub fn new(access: &LockServerAccess) -> Result<Self, String> {
        let mut tls = match &access.ca_pem {
            Some(pem) => {
                // tonic would report a file without certificates only as a failed handshake.
                picket_http::ca_certificates(pem)?;
                TlsOptions::new().ca_certificate(Certificate::from_pem(pem))
            }
            None => TlsOptions::new().with_native_roots(),
        };
        if let Some((certificate, key)) = &access.identity_pem {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        let mut options = ConnectOptions::new();
        if let Some((name, password)) = &access.account {
            options = options.with_user(name, password);
        }
        Ok(Self {
            options,
            tls,
            connections: Mutex::default(),
        })
    }

    pub async fn call(
        &self,
        endpoint: &str,
        key: &LockHolderKey<'_>,
        request: Request,
    ) -> Result<Response, CallError> {
        match self.call_once(endpoint, key, request).await {
            Err(error) if error.is_expired_token() => self.call_once(endpoint, key, request).await,
            result => result,
        }
    }

    /// Keeps a connection only after a successful call. After an error or a timeout, the next call
    /// connects and authenticates again.
    async fn call_once(
        &self,
        endpoint: &str,
        key: &LockHolderKey<'_>,
        request: Request,
    ) -> Result<Response, CallError> {
        let failed = |error| to_call_error(endpoint, error);
        let open = self.connections().remove(endpoint);
        let mut client = match open {
            Some(client) => client,
            None => self.connect(endpoint).await.map_err(failed)?,
        };
        let response = send(&mut client, key, request).await.map_err(failed)?;
        self.connections().insert(endpoint.to_owned(), client);
        Ok(response)
    }

    async fn connect(&self, endpoint: &str) -> Result<Client, Error> {
        let mut options = self.options.clone();
        if endpoint.starts_with("https:") {
            options = options.with_tls(self.tls.clone());
        }
        Client::connect([endpoint], Some(options)).await
    }

    fn connections(&self) -> MutexGuard<'_, BTreeMap<String, Client>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn to_call_error(endpoint: &str, error: Error) -> CallError {
    match error {
        // tonic also reports transport errors as a status, but only those have a source.
        Error::GRpcStatus(status) if status.source().is_none() => CallError::Status {
            code: status.code() as i64,
            message: status.message().to_owned(),
        },
        other => CallError::NoResponse(format!("{endpoint}: {other}")),
    }
}

async fn send(
    client: &mut Client,
    key: &LockHolderKey<'_>,
    request: Request,
) -> Result<Response, Error> {
    let mut response = Response::default();
    match request {
        Request::ReadOwner => {
            let oldest = GetOptions::new()
                .with_range(key.range_end())
                .with_sort(SortTarget::Create, SortOrder::Ascend)
                .with_limit(1);
            let found = client.get(key.prefix.clone(), Some(oldest)).await?;
            response.owner = found.kvs().first().map(|pair| LockOwner {
                key: pair.key().to_vec(),
                holder: pair.value().to_vec(),
                create_revision: pair.create_revision(),
            });
        }
        Request::GrantLease { ttl_s } => {
            let options = LeaseGrantOptions::new().with_id(key.lease);
            response.ttl_s = client.lease_grant(ttl_s, Some(options)).await?.ttl();
        }
        Request::RenewLease => response.ttl_s = renew_lease(client, key.lease).await?,
        Request::RevokeLease => _ = client.lease_revoke(key.lease).await?,
        Request::CreateKey => {
            let is_free = Compare::create_revision(key.prefix.clone(), CompareOp::Equal, 0)
                .with_range(key.range_end());
            let put = TxnOp::put(
                key.key.clone(),
                key.holder,
                Some(PutOptions::new().with_lease(key.lease)),
            );
            response.revision = run_transaction(client, is_free, put).await?;
        }
        Request::DeleteKey => {
            let is_own = Compare::value(key.key.clone(), CompareOp::Equal, key.holder);
            response.revision =
                run_transaction(client, is_own, TxnOp::delete(key.key.clone(), None)).await?;
        }
    }
    Ok(response)
}

/// Returns the lease's time to live in seconds, or 0 if it has expired.
async fn renew_lease(client: &mut Client, lease: i64) -> Result<i64, Error> {
    let (mut keeper, mut responses) = match client.lease_keep_alive(lease).await {
        Err(Error::LeaseKeepAliveError(_)) => return Ok(0),
        opened => opened?,
    };
    // `etcd-client` discards the response to the renewal that opens the stream, so a second renewal
    // is needed to learn the TTL.
    keeper.keep_alive().await?;
    let response = responses.message().await?;
    Ok(response
        .ok_or_else(|| Error::Internal("etcd closed the stream".to_owned()))?
        .ttl())
}

async fn run_transaction(
    client: &mut Client,
    condition: Compare,
    operation: TxnOp,
) -> Result<Option<i64>, Error> {
    let response = client
        .txn(Txn::new().when([condition]).and_then([operation]))
        .await?;
    Ok(response
        .header()
        .filter(|_| response.succeeded())
        .map(etcd_client::ResponseHeader::revision))
}
