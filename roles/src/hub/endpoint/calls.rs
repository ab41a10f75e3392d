//! Answers the calls on one connection: requests for certificates, and those for the bus.

use super::{Hub, Member, count_refusal};
use crate::hub::link::wire::{self, CALL_BYTES_MAX, Call, CertificateRequest, Certificates, Reply};
use axum::body::{Body, Bytes};
use picket_adapters::clock::system_time;
use picket_coordinator::pki::{self, ClusterIdentity, ClusterIssuer};
use picket_core::action::Digest;
use picket_core::coordination::Answer;
use picket_core::fleet::{FleetChange, JoinStage};
use picket_core::ports::{Coordinator as _, PortError, PortResult};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// Enough for a request to join.
const STRANGER_BYTES_MAX: usize = 8 << 10;
/// Deadline for a turn and the call's body.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// A role of a joined cluster.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) identity: Arc<ClusterIdentity>,
    pub(super) member: Arc<Member>,
}

/// A reply that keeps its turn until it is sent, so that a slow reader cannot pile up replies.
struct HeldReply {
    bytes: Vec<u8>,
    _turn: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for HeldReply {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn refused(why: impl Into<String>) -> PortError {
    PortError::refused("the hub", why)
}

async fn read_call(body: Body, bytes_max: usize) -> PortResult<Call> {
    let body = axum::body::to_bytes(body, bytes_max).await;
    let body = body.map_err(|error| refused(format!("the call cannot be read: {error}")))?;
    wire::decode(&body, bytes_max).map_err(refused)
}

/// Returns the body of the reply. Without a `caller`, only joining works.
pub(super) async fn answer(hub: Arc<Hub>, caller: Option<Caller>, body: Body) -> Bytes {
    let mut turn = None;
    let reply = match &caller {
        Some(caller) => answer_member(&hub, caller, body, &mut turn).await,
        None => match read_call(body, STRANGER_BYTES_MAX).await {
            Ok(Call::Certify(request)) if request.token.is_some() => join(&hub, request).await,
            _ => Ok(Reply::NotJoined),
        },
    };
    let reply = reply.unwrap_or_else(|error| match error {
        PortError::Refused { why, .. } => {
            let cluster = caller.as_ref().map(|one| one.identity.cluster.as_str());
            tracing::warn!(?cluster, ?why, "refused a call");
            count_refusal("forbidden");
            Reply::Refused(why)
        }
        PortError::Full {
            what,
            retry_after_ms,
        } => {
            count_refusal("full");
            Reply::Full {
                what,
                retry_after_ms,
            }
        }
        error => Reply::Unavailable(error.to_string()),
    });
    Bytes::from_owner(HeldReply {
        bytes: reply.encode(),
        _turn: turn,
    })
}

async fn answer_member(
    hub: &Hub,
    caller: &Caller,
    body: Body,
    read_turn: &mut Option<OwnedSemaphorePermit>,
) -> PortResult<Reply> {
    let (who, member) = (&*caller.identity, &*caller.member);
    let what = "the hub's queue for this cluster".to_owned();
    let Ok(_place) = member.queue.try_acquire() else {
        member.relay.note_busy_link();
        return Err(PortError::Full {
            what,
            retry_after_ms: 1_000,
        });
    };
    let receiving = async {
        let turn = member.calls.acquire().await;
        let call = read_call(body, CALL_BYTES_MAX).await;
        if matches!(call, Ok(Call::PullBinary(..) | Call::Latest { .. })) {
            *read_turn = member.reads.clone().acquire_owned().await.ok();
        }
        (turn, call)
    };
    let Ok((_turn, call)) = tokio::time::timeout(RECEIVE_TIMEOUT, receiving).await else {
        return Err(PortError::Timeout { what });
    };
    match call? {
        Call::Certify(request) => {
            if request.cluster != who.cluster || request.keys.digest() != who.keys {
                return Err(refused(
                    "a cluster renews only the keys with which it joined",
                ));
            }
            certify(hub, &request).map(Reply::Certified)
        }
        call => member.relay.answer(who, call).await,
    }
}

async fn join(hub: &Hub, request: CertificateRequest) -> PortResult<Reply> {
    let spent = hub.joins.lock().await.spend(1, Instant::now());
    spent.map_err(|retry_after_ms| PortError::Full {
        what: "the hub's queue of joining clusters".to_owned(),
        retry_after_ms,
    })?;
    let (cluster, keys) = (request.cluster.clone(), request.keys.digest());
    let fleet = hub.coordinator.status().await?.fleet;
    // The same keys may ask again, because the first reply can be lost.
    let is_expected = fleet.members.get(&cluster).is_some_and(|member| {
        member.stage == JoinStage::Invited || member.keys.as_ref() == Some(&keys)
    });
    if !is_expected {
        return Err(refused(
            "the token was used, or is not for this cluster; `picket cluster add` gives a new one",
        ));
    }
    // Sign first, so that invalid keys do not spend the token.
    let certificates = certify(hub, &request)?;
    let change = FleetChange::JoinCluster {
        cluster: cluster.clone(),
        token: Digest::of(request.token.unwrap_or_default().as_bytes()),
        keys,
        uid: request.uid,
    };
    match hub.coordinator.submit_once(change.into()).await? {
        Answer::Done => {
            tracing::info!(%cluster, "a cluster has joined");
            Ok(Reply::Certified(certificates))
        }
        Answer::Refused { violations } => {
            let reasons: Vec<_> = violations.into_iter().map(|one| one.reason).collect();
            Err(refused(reasons.join("; ")))
        }
        _ => Err(refused("the coordinator did not accept the token")),
    }
}

fn certify(hub: &Hub, request: &CertificateRequest) -> PortResult<Certificates> {
    let dir = hub.wiring.pki_dir();
    let sign = || -> anyhow::Result<Certificates> {
        let issuer = ClusterIssuer::read(dir)?;
        Ok(Certificates {
            ca_pem: hub.wiring.read_ca_pem()?,
            permit_verifying_key: hex::encode(pki::read_verifying_key(dir)?.to_bytes()),
            of_roles: issuer.certify(&request.cluster, &request.keys, system_time())?,
        })
    };
    sign().map_err(|error| refused(format!("{error:#}")))
}
