//! Chooses the proxy for an API server by the rules of `kubectl`. The `kube` crate's own rules
//! differ: it compares `NO_PROXY` with the proxy's address, and refuses lists that `kubectl` accepts.

use axum::http::Uri;
use std::net::IpAddr;

/// Returns the kubeconfig's `proxy-url`, or else the proxy that the environment names for `server`.
/// An error omits the proxy's address, which may contain a password.
pub(crate) fn choose_proxy(
    server: &Uri,
    proxy_url: Option<&str>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, String> {
    if let Some(url) = proxy_url.filter(|url| !url.is_empty()) {
        return parse_proxy("proxy-url", url).map(Some);
    }
    let variable = |name: &str| {
        let read = |name: &str| environment(name).filter(|value| !value.is_empty());
        read(name).or_else(|| read(&name.to_lowercase()))
    };
    let (name, default_port) = match server.scheme_str() {
        Some("http") => ("HTTP_PROXY", 80),
        _ => ("HTTPS_PROXY", 443),
    };
    let host = server.host().unwrap_or_default().to_lowercase();
    let host = host.trim_matches(['[', ']']);
    let port = server.port_u16().unwrap_or(default_port);
    let exceptions = variable("NO_PROXY").unwrap_or_default().to_lowercase();
    let is_direct = host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
        || exceptions
            .split(',')
            .any(|entry| is_excepted(host, port, entry.trim()));
    let url = variable(name).filter(|_| !is_direct);
    url.map(|url| parse_proxy(name, &url)).transpose()
}

fn parse_proxy(source: &str, url: &str) -> Result<Uri, String> {
    let invalid =
        || format!("{source} is not valid; expected http://, https:// or socks5://HOST:PORT");
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (scheme, default_port) = match scheme.to_lowercase().as_str() {
        "http" => ("http", 80),
        "https" => ("https", 443),
        "socks5" | "socks5h" => ("socks5", 1080),
        _ => return Err(invalid()),
    };
    let uri: Uri = format!("{scheme}://{rest}")
        .parse()
        .map_err(|_| invalid())?;
    match uri.authority() {
        Some(authority) if authority.port().is_none() => {
            format!("{scheme}://{authority}:{default_port}")
                .parse()
                .map_err(|_| invalid())
        }
        _ => Ok(uri),
    }
}

/// Returns true if an entry of `NO_PROXY` covers a server. An entry is `*`, a network, or an
/// address or domain with an optional port. A leading dot limits a domain to its subdomains.
fn is_excepted(host: &str, port: u16, entry: &str) -> bool {
    let address = host.parse::<IpAddr>().ok();
    if let Some((network, bits)) = entry.split_once('/') {
        let (host, network, width) = match (address, network.parse()) {
            (Some(IpAddr::V4(host)), Ok(IpAddr::V4(network))) => {
                (host.to_bits().into(), network.to_bits().into(), 32)
            }
            (Some(IpAddr::V6(host)), Ok(IpAddr::V6(network))) => {
                (host.to_bits(), network.to_bits(), 128)
            }
            _ => return false,
        };
        let shared_bits = u128::leading_zeros(host ^ network) - (128 - width);
        return bits.parse().is_ok_and(|bits: u32| bits <= shared_bits);
    }
    let name = match entry.rsplit_once(':') {
        Some((name, wanted)) if entry.parse::<IpAddr>().is_err() && !entry.ends_with(']') => {
            if wanted.parse() != Ok(port) {
                return false;
            }
            name
        }
        _ => entry,
    };
    let domain = name.strip_prefix('*').unwrap_or(name);
    match address {
        _ if name == "*" => true,
        Some(address) => name.trim_matches(['[', ']']).parse() == Ok(address),
        None if domain.starts_with('.') => host.ends_with(domain),
        None => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
    }
}

#[cfg(test)]
mod tests;
