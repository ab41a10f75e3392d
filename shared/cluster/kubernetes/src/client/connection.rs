//! Builds the connection to an API server. The `kube` crate's own refuses certificates and token
//! files that `kubectl` accepts.

use super::ClientError;
use super::certificates::{ClientIdentity, PinnedOrIssued};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Request, Uri};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper_rustls::{
    FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream,
};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use kube::client::{Body, ConfigExt as _};
use percent_encoding::percent_decode_str;
use picket_files::TokenFile;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers the way to the proxy, and from there to the server.
const PROXY_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Closes connections that hang. The timeout exceeds the deadline of any call, and the time for
/// which a watch may be silent.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// Opens a stream to the server, directly or through a proxy. With one type for all of these, the
/// HTTP client is compiled once.
type Dialer = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;

/// The credentials that `kube` does not get to see.
#[derive(Default)]
pub(super) struct Credentials {
    pub identity: Option<ClientIdentity>,
    pub token_file: Option<TokenFile>,
}

/// The client never repeats a request. A write must be sent at most once: its precondition makes a
/// second copy harmless, but the second answer would be misleading [M2].
pub(super) fn connect(
    config: &kube::Config,
    credentials: Credentials,
) -> Result<kube::Client, ClientError> {
    build(config, credentials).map_err(|error| ClientError::Build {
        url: config.cluster_url.to_string(),
        why: error.to_string(),
    })
}

fn build(config: &kube::Config, credentials: Credentials) -> Result<kube::Client, BoxError> {
    // With the user's settings, this call would run the credential plugin once more.
    let mut anonymous = config.clone();
    anonymous.auth_info = kube::config::AuthInfo::default();
    let mut tls = anonymous.rustls_client_config()?;
    let provider = tls.crypto_provider().clone();
    if let Some(identity) = credentials.identity {
        tls.client_auth_cert_resolver = Arc::new(identity.into_resolver(&provider)?);
    }
    if let Some(roots) = &config.root_cert
        && !config.accept_invalid_certs
    {
        let verifier = Arc::new(PinnedOrIssued::new(roots, provider)?);
        tls.dangerous().set_certificate_verifier(verifier);
    }
    let dialer = dialer(config.proxy_url.as_ref(), &tls)?;
    client_over(dialer, config, tls, credentials.token_file)
}

fn dialer(proxy: Option<&Uri>, tls: &ClientConfig) -> Result<Dialer, BoxError> {
    // The connector replaces port 0 with that of the URL.
    let resolver = tower::service_fn(|name: Name| async move {
        let found = picket_dns::resolve(name.as_str(), 0).await;
        found.map(Vec::into_iter)
    });
    let mut tcp = HttpConnector::new_with_resolver(resolver);
    tcp.enforce_http(false);
    let Some(proxy) = proxy else {
        let direct = tcp.map_response(MaybeHttpsStream::Http);
        return Ok(Dialer::new(direct.map_err(BoxError::from)));
    };
    let login = login_in(proxy);
    if proxy.scheme_str() == Some("socks5") {
        let mut socks = SocksV5::new(proxy.clone(), tcp);
        if let Some((user, password)) = login {
            socks = socks.with_auth(user, password);
        }
        let socks = socks.map_response(MaybeHttpsStream::Http);
        return Ok(Dialer::new(socks.map_err(BoxError::from)));
    }
    let mut tunnel = Tunnel::new(proxy.clone(), with_tls(tcp, tls.clone(), None)?);
    if let Some((user, password)) = login {
        let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
        tunnel = tunnel.with_auth(format!("Basic {encoded}").parse()?);
    }
    Ok(Dialer::new(tunnel.map_err(BoxError::from)))
}

fn login_in(proxy: &Uri) -> Option<(String, String)> {
    let (login, _) = proxy.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Some((decode(user), decode(password)))
}

fn with_tls<C>(
    connector: C,
    tls: ClientConfig,
    server_name: Option<&str>,
) -> Result<HttpsConnector<C>, BoxError> {
    let mut builder = HttpsConnectorBuilder::new()
        .with_tls_config(tls)
        .https_or_http();
    if let Some(name) = server_name {
        let name = ServerName::try_from(name.to_owned())
            .map_err(|_| format!("tls-server-name `{name}` is no host name or address"))?;
        builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    Ok(builder.enable_http1().wrap_connector(connector))
}

fn client_over(
    dialer: Dialer,
    config: &kube::Config,
    tls: ClientConfig,
    token_file: Option<TokenFile>,
) -> Result<kube::Client, BoxError> {
    let connector = with_tls(dialer, tls, config.tls_server_name.as_deref())?;
    let mut connector = TimeoutConnector::new(connector);
    connector.set_connect_timeout(Some(match config.proxy_url {
        Some(_) => PROXY_CONNECT_TIMEOUT,
        None => CONNECT_TIMEOUT,
    }));
    connector.set_read_timeout(Some(READ_TIMEOUT));
    connector.set_write_timeout(Some(READ_TIMEOUT));
    connector.set_reset_reader_on_write(true);
    let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .build::<_, Body>(connector);
    let token_file = token_file.map(Arc::new);
    let add_token = move |mut request: Request<Body>| {
        if let Some(file) = &token_file
            && let Ok(mut bearer) = HeaderValue::try_from(format!("Bearer {}", file.current()))
        {
            bearer.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, bearer);
        }
        request
    };
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_request(add_token)
        .map_err(BoxError::from)
        .service(http);
    Ok(kube::Client::new(service, &config.default_namespace))
}
