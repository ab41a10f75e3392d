//! The messages between a joined cluster and its hub. Each is the body of one HTTP/2 request or
//! response: postcard, compressed. The position of a variant counts, so new ones go last.

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use picket_coordinator::pki::PublicKeys;
use picket_core::action::Digest;
use picket_core::ids::ClusterName;
use picket_core::ports::TopicValue;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{Read as _, Write as _};

/// The protocol's name in the TLS handshake (ALPN). An incompatible version needs a new name.
pub const ALPN: &[u8] = b"picket-link/1";
/// Maximum size of a call, with or without compression. The bus decodes no larger batch.
pub const CALL_BYTES_MAX: usize = 4 << 20;

#[derive(Serialize, Deserialize)]
pub struct CertificateRequest {
    pub cluster: ClusterName,
    pub keys: PublicKeys,
    /// The secret of a join token; `None` for a renewal, which shows a certificate instead.
    pub token: Option<String>,
    pub uid: String,
}

#[derive(Serialize, Deserialize)]
pub struct Certificates {
    pub ca_pem: String,
    pub permit_verifying_key: String,
    /// In the order of the request's keys.
    pub of_roles: Vec<String>,
}

/// Names a batch by the content of its binary form.
pub type BatchKey = u128;

pub fn batch_key(binary: &[u8]) -> BatchKey {
    BatchKey::from_str_radix(&Digest::of(binary).0[..32], 16).expect("a digest is hexadecimal")
}

#[derive(Serialize, Deserialize)]
pub struct Pull {
    pub durable: String,
    pub filter: String,
    /// The sequence number to acknowledge first.
    pub done: Option<u64>,
    pub max: usize,
    pub wait_ms: u64,
}

/// The batches for which a reply has only the key, because the cluster has a copy.
#[derive(Serialize, Deserialize)]
pub enum Omit {
    All,
    Only(Vec<BatchKey>),
}

#[derive(Serialize, Deserialize)]
pub enum PulledBatch {
    Key(BatchKey),
    Binary(Vec<u8>),
    Unreadable(String),
}

/// Records travel as JSON, because postcard cannot leave out fields. It numbers the variants, so they
/// keep their places.
#[derive(Serialize, Deserialize)]
pub enum Call {
    Certify(CertificateRequest),
    Unused1,
    Unused2,
    Put { topic: String, value: Vec<u8> },
    Latest { prefix: String, since: u64 },
    StoreAudit { records: Vec<u8> },
    PublishBinary { batch: Vec<u8>, dedupe: Digest },
    PullBinary(Pull, Omit),
}

#[derive(Serialize, Deserialize)]
pub enum Reply {
    Done,
    Certified(Certificates),
    Unused,
    Values(Vec<TopicValue>),
    Refused(String),
    Full {
        what: String,
        retry_after_ms: u64,
    },
    Unavailable(String),
    /// The connection has no valid certificate of a joined cluster.
    NotJoined,
    /// Each batch with its sequence number.
    BinaryDeliveries(Vec<(u64, PulledBatch)>),
}

pub fn to_json(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("serialization cannot fail")
}

fn encode(message: &impl Serialize, level: Compression) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), level);
    gzip.write_all(&postcard::to_vec(message).expect("serialization cannot fail"))
        .and_then(|()| gzip.finish())
        .expect("writing to memory cannot fail")
}

impl Call {
    /// Calls are most of a link's bytes, and each cluster compresses only its own.
    pub fn encode(&self) -> Vec<u8> {
        encode(self, Compression::default())
    }
}

impl Reply {
    pub fn encode(&self) -> Vec<u8> {
        encode(self, Compression::fast())
    }
}

pub fn decode<T: DeserializeOwned>(body: &[u8], bytes_max: usize) -> Result<T, String> {
    let mut plain = Vec::new();
    let mut gzip = GzDecoder::new(body).take(bytes_max as u64 + 1);
    gzip.read_to_end(&mut plain).map_err(|e| e.to_string())?;
    if plain.len() > bytes_max {
        return Err(format!("the message has more than {bytes_max} bytes"));
    }
    postcard::from_bytes(&plain)
        .map_err(|error| format!("the message is unknown ({error}); upgrade the hub first"))
}
