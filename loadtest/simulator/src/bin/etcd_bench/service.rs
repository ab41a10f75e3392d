//! Takes a lock as etcd's own clients do: creates a key with a lease if the key does not exist.

use crate::messages::{
    Compare, CompareWith, DeleteRangeRequest, DeleteRangeResponse, IgnoredResponse,
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, Operation, PutRequest, RequestOp,
    StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};
use picket_loadtest::bench::LeaseService;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};

/// Equals the TTL in the coordinator's benchmark.
const LEASE_TTL_S: i64 = 60;
/// The `Compare.target` that selects the key's create revision.
const COMPARE_CREATE_REVISION: i32 = 1;

/// The etcd lease that a lock is attached to.
#[derive(Copy, Clone, Debug)]
pub enum LeaseMode {
    /// All locks share a lease that was granted in advance.
    Shared(i64),
    /// Each acquire grants a new lease, and the release revokes it.
    Fresh,
}

/// One connection to each etcd member. Several clients can share them.
#[derive(Clone)]
pub struct EtcdMembers {
    channels: Arc<[Channel]>,
    /// Index of the member that receives requests. It is the leader until a call fails.
    preferred: Arc<AtomicUsize>,
    call_timeout: Duration,
}

impl EtcdMembers {
    /// Creates the channels, which connect on first use.
    ///
    /// # Errors
    /// Returns an error if an endpoint is not a valid `host:port`.
    pub fn new(endpoints: &[String], call_timeout: Duration) -> Result<Self, String> {
        let channel = |at: &String| {
            let endpoint =
                Endpoint::from_shared(format!("http://{at}")).map_err(|e| format!("{at}: {e}"))?;
            Ok::<_, String>(
                endpoint
                    .tcp_nodelay(true)
                    .connect_timeout(Duration::from_secs(1))
                    .connect_lazy(),
            )
        };
        let channels = endpoints
            .iter()
            .map(channel)
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            channels: channels.into(),
            preferred: Arc::default(),
            call_timeout,
        })
    }

    async fn call<Q, A>(&self, member: usize, path: &'static str, body: Q) -> Result<A, String>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        let mut client = Grpc::new(self.channels[member].clone());
        let call = async {
            client.ready().await.map_err(|e| format!("{path}: {e}"))?;
            let codec = tonic_prost::ProstCodec::<Q, A>::default();
            client
                .unary(Request::new(body), PathAndQuery::from_static(path), codec)
                .await
                .map_err(|e| format!("{path}: {e}"))
        };
        match tokio::time::timeout(self.call_timeout, call).await {
            Ok(answer) => answer.map(tonic::Response::into_inner),
            Err(_) => Err(format!("{path}: no answer within {:?}", self.call_timeout)),
        }
    }

    /// Calls the preferred member, and switches to the next one if the call fails.
    async fn call_preferred<Q, A>(&self, path: &'static str, body: Q) -> Result<A, String>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        let member = self.preferred.load(Ordering::Relaxed);
        let answer = self.call(member, path, body).await;
        if answer.is_err() {
            let next = (member + 1) % self.channels.len();
            // Clients that fail at the same time advance the index only once.
            _ = self
                .preferred
                .compare_exchange(member, next, Ordering::Relaxed, Ordering::Relaxed);
        }
        answer
    }

    /// Finds the leader and makes it the preferred member.
    ///
    /// # Errors
    /// Returns an error if there is no leader.
    pub async fn find_leader(&self) -> Result<usize, String> {
        let mut last = String::new();
        for member in 0..self.channels.len() {
            match self
                .call::<_, StatusResponse>(
                    member,
                    "/etcdserverpb.Maintenance/Status",
                    StatusRequest {},
                )
                .await
            {
                Ok(status)
                    if status.leader != 0
                        && status
                            .header
                            .as_ref()
                            .is_some_and(|h| h.member_id == status.leader) =>
                {
                    self.preferred.store(member, Ordering::Relaxed);
                    return Ok(member);
                }
                Ok(_) => {}
                Err(error) => last = error,
            }
        }
        Err(format!("no etcd leader found. {last}"))
    }

    /// Grants a lease that outlasts the benchmark.
    ///
    /// # Errors
    /// Returns an error if the call to etcd fails.
    pub async fn grant_shared_lease(&self) -> Result<i64, String> {
        self.grant_lease(3600).await
    }

    async fn grant_lease(&self, ttl_s: i64) -> Result<i64, String> {
        let granted: LeaseGrantResponse = self
            .call_preferred(
                "/etcdserverpb.Lease/LeaseGrant",
                LeaseGrantRequest { ttl: ttl_s, id: 0 },
            )
            .await?;
        Ok(granted.id)
    }
}

/// One client's lock.
pub struct EtcdLock {
    pub members: EtcdMembers,
    pub lease: LeaseMode,
}

impl LeaseService for EtcdLock {
    /// The lease to revoke, or `None` if the lease is shared.
    type Handle = Option<i64>;

    async fn acquire(&self, name: &str) -> Result<Option<i64>, String> {
        let (lease, own) = match self.lease {
            LeaseMode::Shared(id) => (id, None),
            LeaseMode::Fresh => {
                let id = self.members.grant_lease(LEASE_TTL_S).await?;
                (id, Some(id))
            }
        };
        let key = name.as_bytes().to_vec();
        let is_new = Compare {
            result: 0,
            target: COMPARE_CREATE_REVISION,
            key: key.clone(),
            with: Some(CompareWith::CreateRevision(0)),
        };
        let put = PutRequest {
            key,
            value: b"bench".to_vec(),
            lease,
        };
        let txn = TxnRequest {
            compare: vec![is_new],
            success: vec![RequestOp {
                operation: Some(Operation::Put(put)),
            }],
        };
        let done: TxnResponse = self
            .members
            .call_preferred("/etcdserverpb.KV/Txn", txn)
            .await?;
        if done.succeeded {
            Ok(own)
        } else {
            Err(format!("{name} is already held"))
        }
    }

    async fn release(&self, name: &str, own: Option<i64>) -> Result<(), String> {
        if let Some(id) = own {
            return self
                .members
                .call_preferred("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest { id })
                .await
                .map(|_: IgnoredResponse| ());
        }
        let gone: DeleteRangeResponse = self
            .members
            .call_preferred(
                "/etcdserverpb.KV/DeleteRange",
                DeleteRangeRequest {
                    key: name.as_bytes().to_vec(),
                },
            )
            .await?;
        if gone.deleted == 1 {
            Ok(())
        } else {
            Err(format!("{name} was not held any more"))
        }
    }
}
