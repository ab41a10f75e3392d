//! The protocol between clients and nodes. It carries only commands, of which there can be
//! thousands per second; all other calls use HTTP.
//!
//! There is no greeting, because the certificate already identifies the caller.

use bytes::{Buf as _, Bytes};

/// The protocol's name in the TLS handshake (ALPN). An incompatible version needs a new name.
pub const ALPN: &[u8] = b"picket-client/1";
/// Maximum size of a command.
pub const COMMAND_MAX_BYTES: usize = 1 << 20;

/// Kinds of requests.
pub mod call_kind {
    /// A command: the request as JSON.
    pub const SUBMIT: u8 = 0;
    /// Checks that the node responds.
    pub const PING: u8 = 1;
}

/// Kinds of answers. Each body starts with the address to send further commands to;
/// see [`super::encode_answer`].
pub mod answer {
    /// Success, with the answer as JSON.
    pub const DONE: u8 = 0;
    /// An error: HTTP status (2 bytes, little-endian), then the error body as JSON.
    pub const PROBLEM: u8 = 1;
}

/// Builds the body of an answer. It starts with the leader's `host:port` if that is another node:
/// its length in 1 byte (0 for none), then the text. `payload` follows.
#[must_use]
pub fn encode_answer(leader: Option<&str>, payload: &[u8]) -> Vec<u8> {
    // A name that is too long for DNS is invalid, so leave it out.
    let leader = leader
        .filter(|address| address.len() <= usize::from(u8::MAX))
        .unwrap_or_default();
    let mut body = Vec::with_capacity(1 + leader.len() + payload.len());
    body.push(leader.len() as u8);
    body.extend_from_slice(leader.as_bytes());
    body.extend_from_slice(payload);
    body
}

/// Decodes what [`encode_answer`] wrote: the leader's address and the content. Returns
/// `None` if the body is invalid.
#[must_use]
pub fn decode_answer(mut body: Bytes) -> Option<(Option<String>, Bytes)> {
    let len = usize::from(body.try_get_u8().ok()?);
    if body.len() < len {
        return None;
    }
    let leader = body.split_to(len);
    let leader = std::str::from_utf8(&leader).ok()?;
    Some(((len > 0).then(|| leader.to_owned()), body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_round_trips_and_truncated_answer_is_rejected() {
        for leader in [None, Some("node-2.example:7443")] {
            let body = Bytes::from(encode_answer(leader, b"{}"));
            assert_eq!(
                decode_answer(body.clone()),
                Some((leader.map(str::to_owned), Bytes::from_static(b"{}")))
            );
            for cut in 0..body.len() - 2 {
                assert_eq!(
                    decode_answer(body.slice(..cut)),
                    None,
                    "an answer truncated at byte {cut} should be rejected"
                );
            }
        }
        assert_eq!(
            decode_answer(Bytes::from_static(&[1, 0xff])),
            None,
            "the address must be UTF-8"
        );
        let long = "a".repeat(300);
        assert_eq!(
            decode_answer(encode_answer(Some(&long), b"x").into()),
            Some((None, Bytes::from_static(b"x")))
        );
    }
}
