//! Resolves host names for all of Picket's clients, and keeps them working while DNS is down.
//!
//! A fresh answer always wins. Without one, a client gets the address of the name's Service from
//! the kubelet, and the last answer. Callers still verify the name with TLS.

mod kubelet;
mod resolver;

pub use kubelet::service_address;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use resolver::{Lookup, Resolver};
use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::net::TcpStream;

/// How long one address may stay silent before the next is tried too, as RFC 8305 recommends. The
/// old address of a pod may never answer.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

static RESOLVER: LazyLock<Resolver> = LazyLock::new(|| Resolver::new(ask_system, service_address));

/// Uses a thread of its own, because a Tokio runtime cannot exit while a blocking task hangs.
fn ask_system(lookup: Lookup) {
    // If no thread can start, the lookup is dropped, and so fails.
    _ = std::thread::Builder::new()
        .name("dns".to_owned())
        .spawn(move || {
            let found = (lookup.host(), 0).to_socket_addrs();
            lookup.finish(found.map(Iterator::collect));
        });
}

/// Returns the addresses of `host`, best first.
///
/// # Errors
/// Returns an error if the lookup fails and no address is known. That can take as long as the
/// system's resolver waits, so the caller needs a deadline.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = RESOLVER.resolve(host).await?;
    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// Like [`resolve`], for `host:port`.
///
/// # Errors
/// Also returns an error if `address` has another form.
pub async fn resolve_address(address: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = split(address)?;
    resolve(host, port).await
}

/// Connects to the first address of `host:port` that accepts. The caller needs a deadline.
///
/// # Errors
/// Returns the error of the lookup, or of the last attempt.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    connect_to_any(resolve_address(address).await?).await
}

async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut untried = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        attempts.extend(untried.next().map(TcpStream::connect));
        match tokio::time::timeout(NEXT_ADDRESS_AFTER, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(failure))) => error = failure,
            Ok(None) => return Err(error),
            Err(_) => {}
        }
    }
}

/// Has [`keep_fresh`] look `host` up before its first use, which may come during an outage.
pub fn remember(host: &str) {
    RESOLVER.remember(host);
}

/// Like [`remember`], for `host:port`. An invalid address is reported when it is used.
pub fn remember_address(address: &str) {
    if let Ok((host, _)) = split(address) {
        remember(host);
    }
}

/// Keeps looking up every name that was used or remembered. A long-running process starts it once.
pub async fn keep_fresh() -> Infallible {
    RESOLVER.keep_fresh().await
}

fn split(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':');
    let parsed = parts.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parsed.ok_or_else(|| {
        let why = format!("`{address}` is not host:port");
        io::Error::new(io::ErrorKind::InvalidInput, why)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test]
    async fn resolves_addresses_with_their_port() {
        for (address, expected) in [
            ("127.0.0.1:7000", "127.0.0.1:7000"),
            ("[::1]:7000", "[::1]:7000"),
            ("localhost:7000", "127.0.0.1:7000"),
        ] {
            let found = resolve_address(address).await.unwrap();
            assert!(found.contains(&expected.parse().unwrap()), "{found:?}");
        }
        let error = resolve_address("localhost").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
    }

    #[tokio::test]
    async fn connects_past_addresses_that_refuse_or_stay_silent() {
        let bound = || {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
            let address = socket.local_addr().unwrap();
            (socket, address)
        };
        let (_not_listening, refusing) = bound();
        // Linux ignores further connections once the backlog is full.
        let (socket, silent) = bound();
        let _full = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();

        let stream = connect_to_any(vec![refusing, silent, open]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), open);
        let error = connect_to_any(vec![refusing]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
