//! The hub's endpoint passes the connections of joined clusters on to a node. It begins each with a
//! stamp that says whose connection it is: a length of one byte, then `PROTOCOL PRINCIPAL`.

use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The name of a stamped connection in the TLS handshake (ALPN).
pub const ALPN: &[u8] = b"picket-stamped/1";

pub struct Stamp {
    /// The ALPN name of the protocol that follows the stamp.
    pub protocol: String,
    pub principal: String,
}

impl Stamp {
    /// Sends the stamp.
    ///
    /// # Errors
    /// Returns an error if the stamp is too long or the connection fails.
    pub async fn write(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let text = format!("{} {}", self.protocol, self.principal);
        let mut bytes = vec![u8::try_from(text.len()).map_err(io::Error::other)?];
        bytes.extend_from_slice(text.as_bytes());
        stream.write_all(&bytes).await?;
        stream.flush().await
    }

    /// Reads a stamp, and nothing after it.
    ///
    /// # Errors
    /// Returns an error if the connection does not begin with one.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut bytes = vec![0; usize::from(stream.read_u8().await?)];
        stream.read_exact(&mut bytes).await?;
        let text = String::from_utf8(bytes).map_err(io::Error::other)?;
        let parts = text.split_once(' ');
        let (protocol, principal) = parts.ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self {
            protocol: protocol.to_owned(),
            principal: principal.to_owned(),
        })
    }
}
