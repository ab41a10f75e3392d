//! Connects to NATS with the configured servers, credentials and certificates.

use super::bus::REQUEST_TIMEOUT;
use async_nats::connection::State;
use async_nats::jetstream::{Context, ContextBuilder};
use async_nats::{ClientError, ConnectOptions, Event, ServerAddr};
use picket_core::config::NatsSettings;
use picket_core::ports::{PortError, PortResult};
use picket_core::retry::Backoff;
use rand::seq::SliceRandom as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::watch;

const RECONNECT_BACKOFF: Backoff = Backoff {
    first_ms: 100,
    max_ms: 2_000,
};
/// The client reconnects when two pings in a row have had no answer.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of unacknowledged publishes.
const PUBLISHES_IN_FLIGHT_MAX: usize = 256;

/// What happens if no server accepts the first connection.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum WithoutServer {
    Fail,
    KeepTrying,
}

/// A connection that reconnects by itself.
pub(super) struct Connection {
    pub context: Context,
    /// The servers' URLs without credentials.
    pub servers: String,
    /// Why the last attempt to connect failed.
    trouble: watch::Receiver<String>,
}

impl Connection {
    pub async fn open(
        urls: &str,
        settings: &NatsSettings,
        without_server: WithoutServer,
    ) -> PortResult<Self> {
        if urls.contains('@') {
            tracing::warn!(
                "the credentials in mesh.nats_url are ignored: set mesh.nats.user and \
                 mesh.nats.password_file"
            );
        }
        let urls: Vec<_> = urls.split(',').map(without_credentials).collect();
        let addresses: Vec<ServerAddr> = urls
            .iter()
            .map(|url| url.parse())
            .collect::<std::io::Result<_>>()
            .map_err(|error| PortError::refused("mesh.nats_url", error.to_string()))?;
        let servers = urls.join(", ");
        let services = service_addresses(&addresses, settings, picket_dns::service_address);
        let (report, trouble) = watch::channel(NO_ANSWER.to_owned());
        let mut options = options_with_credentials(settings)?
            .name("picket")
            .connection_timeout(REQUEST_TIMEOUT)
            .request_timeout(Some(REQUEST_TIMEOUT))
            .ping_interval(PING_INTERVAL)
            .client_capacity(PUBLISHES_IN_FLIGHT_MAX)
            .reconnect_delay_callback(reconnect_delay)
            .event_callback(move |event| {
                match event {
                    Event::ClientError(ClientError::Other(why)) => _ = report.send(why),
                    Event::Connected => _ = report.send(NO_ANSWER.to_owned()),
                    _ => {}
                }
                std::future::ready(())
            });
        if without_server == WithoutServer::KeepTrying {
            options = options.retry_on_initial_connect();
        }
        if !services.is_empty() {
            options = options.retain_servers_order();
        }
        let connected = options.connect([services, addresses].concat()).await;
        let client = connected.map_err(|error| PortError::Unavailable {
            what: format!("NATS at {servers}"),
            why: error.to_string(),
        })?;
        let prefix = match settings.domain.as_str() {
            "" => "$JS.API".to_owned(),
            domain => format!("$JS.{domain}.API"),
        };
        let context = ContextBuilder::new()
            .api_prefix(prefix)
            .timeout(REQUEST_TIMEOUT)
            .ack_timeout(REQUEST_TIMEOUT)
            .max_ack_inflight(PUBLISHES_IN_FLIGHT_MAX)
            .backpressure_on_inflight(true)
            .build(client);
        Ok(Self {
            context,
            servers,
            trouble,
        })
    }

    /// Replaces the error of a call with the reason why there is no connection, if there is none.
    pub fn explain(&self, error: PortError) -> PortError {
        let is_connected = self.context.client().connection_state() == State::Connected;
        match error {
            PortError::Timeout { .. } | PortError::Unavailable { .. } if !is_connected => {
                PortError::Unavailable {
                    what: format!("NATS at {}", self.servers),
                    why: format!("not connected ({})", self.trouble.borrow().as_str()),
                }
            }
            other => other,
        }
    }
}

const NO_ANSWER: &str = "no server answers";

/// Returns the servers' Services in random order. The client resolves names itself and waits for
/// DNS without a deadline, so it must try these first. TLS needs the names.
fn service_addresses(
    servers: &[ServerAddr],
    settings: &NatsSettings,
    service_address: impl Fn(&str) -> Option<IpAddr>,
) -> Vec<ServerAddr> {
    let has_certificates = !settings.ca_file.is_empty() || !settings.cert_file.is_empty();
    if has_certificates || servers.iter().any(ServerAddr::tls_required) {
        return Vec::new();
    }
    let service = |server: &ServerAddr| {
        let address = SocketAddr::new(service_address(server.host())?, server.port());
        address.to_string().parse().ok()
    };
    let mut services: Vec<ServerAddr> = servers.iter().filter_map(service).collect();
    services.shuffle(&mut rand::rng());
    services
}

fn without_credentials(url: &str) -> String {
    let url = url.trim();
    let (scheme, rest) = url.split_once("://").unwrap_or(("nats", url));
    let address = rest.rsplit_once('@').map_or(rest, |(_, address)| address);
    format!("{scheme}://{address}")
}

fn options_with_credentials(settings: &NatsSettings) -> PortResult<ConnectOptions> {
    let mut options = ConnectOptions::new();
    if let Some(password) = read_file("password_file", &settings.password_file)? {
        options = options.user_and_password(settings.user.clone(), password.trim().to_owned());
    }
    if let Some(token) = read_file("token_file", &settings.token_file)? {
        options = options.token(token.trim().to_owned());
    }
    if let Some(seed) = read_file("nkey_file", &settings.nkey_file)? {
        options = options.nkey(seed.trim().to_owned());
    }
    if let Some(text) = read_file("credentials_file", &settings.credentials_file)? {
        options = options
            .credentials(&text)
            .map_err(|error| PortError::refused("mesh.nats.credentials_file", error.to_string()))?;
    }
    // The client reads these files again at each connection, and so takes up renewed certificates.
    if read_file("ca_file", &settings.ca_file)?.is_some() {
        options = options
            .add_root_certificates(settings.ca_file.as_str().into())
            .require_tls(true);
    }
    if read_file("cert_file", &settings.cert_file)?.is_some() {
        read_file("key_file", &settings.key_file)?;
        let (cert, key) = (settings.cert_file.as_str(), settings.key_file.as_str());
        options = options
            .add_client_certificate(cert.into(), key.into())
            .require_tls(true);
    }
    Ok(options)
}

/// Returns `None` if the key names no file.
fn read_file(key: &str, file: &str) -> PortResult<Option<String>> {
    if file.is_empty() {
        return Ok(None);
    }
    picket_files::read_text(file).map(Some).map_err(|error| {
        let why = format!("{file} cannot be read: {error}");
        PortError::refused(format!("mesh.nats.{key}"), why)
    })
}

fn reconnect_delay(attempts: usize) -> Duration {
    RECONNECT_BACKOFF.delay(u32::try_from(attempts).unwrap_or(u32::MAX), rand::random())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_a_service_only_without_tls() {
        for (url, ca_file, expected) in [
            ("nats://own:4223", "", &["nats://[fd00::1]:4223"][..]),
            ("nats://other:4223", "", &[]),
            ("tls://own:4223", "", &[]),
            ("nats://own:4223", "ca.pem", &[]),
        ] {
            let settings = NatsSettings {
                ca_file: ca_file.to_owned(),
                ..NatsSettings::default()
            };
            let kubelet = |host: &str| (host == "own").then(|| "fd00::1".parse().unwrap());
            let services = service_addresses(&[url.parse().unwrap()], &settings, kubelet);
            let urls: Vec<_> = services.iter().map(ServerAddr::as_url_str).collect();
            assert_eq!(urls, expected, "{url} {ca_file}");
        }
    }
}
