//! A command in the Raft log: its bytes and its parsed form.

use bytes::Bytes;
use picket_core::coordination::{AttributedRequest, Proposer, Request};
use picket_core::ids::Principal;
use picket_core::time::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

/// A request with the bytes it was parsed from. The log stores those bytes unchanged, so that every
/// replica parses the same input. Serialising the request again could change the last bit of a
/// number.
#[derive(Clone, Debug)]
pub struct EncodedRequest {
    request: Request,
    text: Bytes,
}

impl EncodedRequest {
    /// Parses a request from JSON.
    pub fn from_json(text: Bytes) -> Result<Self, serde_json::Error> {
        Ok(Self {
            request: serde_json::from_slice(&text)?,
            text,
        })
    }

    /// Serialises a request created on this node.
    ///
    /// # Errors
    /// Returns an error if the request cannot be serialised or does not parse again.
    pub fn new(request: &Request) -> Result<Self, serde_json::Error> {
        Self::from_json(serde_json::to_vec(request)?.into())
    }

    #[must_use]
    pub const fn request(&self) -> &Request {
        &self.request
    }

    /// Returns the bytes that the request was parsed from.
    #[must_use]
    pub const fn text(&self) -> &Bytes {
        &self.text
    }
}

/// The sender, proposer and time of a command. The log stores them before the request's JSON.
#[derive(Serialize, Deserialize)]
struct CommandHeader {
    principal: Principal,
    proposer: Option<Proposer>,
    at: Timestamp,
}

/// Why a log entry cannot be parsed as a command.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    #[error("the command's header does not parse: {0}")]
    Head(#[from] super::codec::DecodeError),
    #[error("the request does not parse: {0}")]
    Request(#[from] serde_json::Error),
}

struct CommandData {
    /// The encoded command: a postcard header, then the request as JSON.
    bytes: Bytes,
    /// The parsed command, kept until it is applied, so that the node that created or checked it
    /// does not parse it again.
    parsed: Mutex<Option<Box<(AttributedRequest, Timestamp)>>>,
}

/// A command in the log. Clones share it.
#[derive(Clone)]
pub struct LogCommand(Arc<CommandData>);

impl LogCommand {
    /// Combines a request with its principal, the proposing node and that node's time.
    ///
    /// # Errors
    /// Returns an error if the head cannot be serialised.
    pub fn new(
        principal: Principal,
        encoded: EncodedRequest,
        proposer: Option<Proposer>,
        at: Timestamp,
    ) -> Result<Self, super::codec::EncodeError> {
        let EncodedRequest { request, text } = encoded;
        let head = CommandHeader {
            principal,
            proposer,
            at,
        };
        let mut bytes = Vec::with_capacity(64 + text.len());
        postcard::to_extend(&head, &mut bytes)?;
        bytes.extend_from_slice(&text);
        let parsed = (
            AttributedRequest {
                principal: head.principal,
                request,
                proposer,
            },
            at,
        );
        Ok(Self(Arc::new(CommandData {
            bytes: bytes.into(),
            parsed: Mutex::new(Some(Box::new(parsed))),
        })))
    }

    /// Wraps a command read from the log or received from the leader. It is parsed when it is
    /// applied.
    #[must_use]
    pub fn from_bytes(bytes: Bytes) -> Self {
        Self(Arc::new(CommandData {
            bytes,
            parsed: Mutex::new(None),
        }))
    }

    /// Returns the replicated bytes.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.0.bytes
    }

    /// Parses a received command, so that an invalid one never enters the log. Caches the result
    /// for [`Self::take_parsed`].
    pub fn parse_and_cache(&self) -> Result<(), ParseError> {
        let parsed = self.take_parsed()?;
        *self.0.parsed.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(parsed));
        Ok(())
    }

    /// Returns the parsed command: the cached one if there is one, which empties the cache to save
    /// memory, or else a newly parsed one.
    pub fn take_parsed(&self) -> Result<(AttributedRequest, Timestamp), ParseError> {
        if let Some(parsed) = self
            .0
            .parsed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
        {
            return Ok(*parsed);
        }
        let (head, text) = postcard::take_from_bytes::<CommandHeader>(&self.0.bytes)?;
        let CommandHeader {
            principal,
            proposer,
            at,
        } = head;
        Ok((
            AttributedRequest {
                principal,
                request: serde_json::from_slice(text)?,
                proposer,
            },
            at,
        ))
    }
}

impl fmt::Debug for LogCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for LogCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.bytes.len())
    }
}

// openraft requires these traits. On disk and on the network, entries use the encoding in `codec`.
impl Serialize for LogCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0.bytes)
    }
}

impl<'de> Deserialize<'de> for LogCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<u8>::deserialize(deserializer).map(|bytes| Self::from_bytes(bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::coordination::Command;
    use picket_core::scope::Scope;

    #[test]
    fn replica_parses_same_command_as_proposer() {
        let command = Command::AcquireLease {
            scopes: vec![Scope::External("a".into(), "b".into())],
            ttl_ms: 1_000,
        };
        let encoded = EncodedRequest::new(&Request {
            request_id: "r".into(),
            command,
        })
        .unwrap();
        let proposer = Proposer {
            node: 3,
            term: 70_000,
        };
        let proposed = LogCommand::new(
            Principal::Human("kim".into()),
            encoded,
            Some(proposer),
            Timestamp(-5),
        )
        .unwrap();
        let replica = LogCommand::from_bytes(proposed.bytes().clone());
        let applied = proposed.take_parsed().unwrap();
        assert_eq!(applied, replica.take_parsed().unwrap());
        assert_eq!(
            applied,
            proposed.take_parsed().unwrap(),
            "parsing the command a second time should give the same result"
        );
        assert_eq!(applied.0.proposer, Some(proposer));
    }

    #[test]
    fn rejects_invalid_command() {
        assert!(matches!(
            LogCommand::from_bytes(Bytes::new()).take_parsed(),
            Err(ParseError::Head(_))
        ));
        let encoded = EncodedRequest::new(&Request {
            request_id: "r".into(),
            command: Command::Tick,
        })
        .unwrap();
        let proposed = LogCommand::new(Principal::Node(1), encoded, None, Timestamp(1)).unwrap();
        let cut = proposed.bytes().slice(..proposed.bytes().len() - 1);
        assert!(matches!(
            LogCommand::from_bytes(cut).take_parsed(),
            Err(ParseError::Request(_))
        ));
    }
}
