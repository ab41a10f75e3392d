//! The questions about a seat. Each has a connection of its own, and takes the place of the
//! greeting, because the caller may have neither an id nor the group's settings.

use crate::node::{NodeConfig, NodeError};
use crate::raft::addresses::AddressBook;
use crate::raft::link::{Dialer, read_first_frame, write_first_frame};
use crate::raft::wire::{ALPN, answer, call_kind};
use crate::tls::TlsIdentity;
use futures::StreamExt as _;
use picket_coordinator_transport::frame::FrameReader;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Longer than a read without a quorum, so that the caller learns the reason.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Connections that a node without data handles at once.
const CONNECTIONS_MAX: usize = 64;

#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SeatRequest {
    /// A node without data asks for an id, in a group of at least this restore epoch.
    Id {
        ticket: u64,
        restore_epoch: u64,
        is_added_by_hand: bool,
    },
    /// A node asks the leader of its group for the next step towards a vote.
    Vote { id: u64, restore_epoch: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    pub id: u64,
    pub restore_epoch: u64,
    /// The stored settings of the group, as JSON.
    pub settings: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SeatAnswer {
    /// This node has no data either.
    Empty {
        ticket: u64,
        restore_epoch: u64,
    },
    Admitted(Admission),
    /// The caller should ask again, for this reason.
    Wait(String),
}

impl fmt::Display for SeatAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty { restore_epoch, .. } => {
                write!(f, "it has no data (restore epoch {restore_epoch})")
            }
            Self::Admitted(admission) => write!(f, "it offers the id {}", admission.id),
            Self::Wait(why) => f.write_str(why),
        }
    }
}

/// One question to all other seats.
pub(super) struct Enquiry {
    dialer: Dialer,
    others: Vec<u64>,
}

impl Enquiry {
    pub(super) fn new(
        config: &NodeConfig,
        identity: &TlsIdentity,
        request: &SeatRequest,
    ) -> Result<Self, NodeError> {
        let id = config.id;
        let bad = |why: String| NodeError::Config { id, why };
        let body = serde_json::to_vec(request).map_err(|error| bad(error.to_string()))?;
        let addresses = AddressBook::new(&config.peers).map_err(bad)?;
        let first_frame = move |_: u64| (call_kind::SEAT, body.clone());
        let others = config.peers.keys().copied().filter(|seat| *seat != id);
        Ok(Self {
            dialer: Dialer::new(identity, addresses, Arc::new(first_frame))?,
            others: others.collect(),
        })
    }

    pub(super) async fn ask_other_seats(&self) -> BTreeMap<u64, SeatAnswer> {
        let asking = self.others.iter().map(|seat| self.ask(*seat));
        let answers = futures::future::join_all(asking).await;
        self.others.iter().copied().zip(answers).collect()
    }

    async fn ask(&self, seat: u64) -> SeatAnswer {
        match tokio::time::timeout(CALL_TIMEOUT, self.dialer.open(seat)).await {
            Ok(Ok((_, _, frame))) => serde_json::from_slice(&frame.body)
                .unwrap_or_else(|error| SeatAnswer::Wait(format!("unreadable answer: {error}"))),
            Ok(Err(why)) => SeatAnswer::Wait(why),
            Err(_) => SeatAnswer::Wait(format!("no answer within {CALL_TIMEOUT:?}")),
        }
    }
}

/// Gives this answer to every question about a seat, and refuses all other calls.
pub(super) async fn answer_all(
    listener: &TcpListener,
    tls: rustls::ServerConfig,
    reply: &SeatAnswer,
) -> Infallible {
    let acceptor = &TlsAcceptor::from(Arc::new(tls));
    let accepted = futures::stream::poll_fn(|context| listener.poll_accept(context).map(Some));
    let serving = accepted.for_each_concurrent(CONNECTIONS_MAX, |accepted| async move {
        match accepted {
            Ok((stream, _)) => {
                // The caller asks again.
                _ = tokio::time::timeout(CALL_TIMEOUT, answer_one(acceptor, stream, reply)).await;
            }
            Err(_) => tokio::time::sleep(CALL_TIMEOUT).await,
        }
    });
    serving.await;
    std::future::pending().await
}

async fn answer_one(
    acceptor: &TlsAcceptor,
    stream: TcpStream,
    reply: &SeatAnswer,
) -> Result<(), String> {
    let mut stream = acceptor.accept(stream).await.map_err(|e| e.to_string())?;
    if stream.get_ref().1.alpn_protocol() != Some(ALPN) {
        return Ok(());
    }
    let frame = read_first_frame(&mut stream, &mut FrameReader::new()).await?;
    let (kind, body) = if frame.kind == call_kind::SEAT {
        let json = serde_json::to_vec(reply).map_err(|e| e.to_string())?;
        (answer::DONE, json)
    } else {
        (answer::PROBLEM, b"it has no data yet".to_vec())
    };
    write_first_frame(&mut stream, frame.call, kind, &body).await
}
