//! The link that opens a dashboard without sign-in. It and its token are files in `mesh.data_dir`
//! that only the dashboard's user can read.

use crate::process::local_mesh::generate_token;
use crate::setup::wiring::{Wiring, read_secret};
use anyhow::Context as _;
use picket_core::config::{Config, LOCAL_DASHBOARD_HOST};
use picket_core::secret::Secret;
use picket_dashboard_server::LinkToken;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

const FOLDER: &str = "dashboard";
const TOKEN_FILE: &str = "token";

/// How a browser opens the dashboard.
pub struct Link {
    pub url: String,
    /// `None` if the sign-in process or a proxy checks the users.
    pub token: Option<LinkToken>,
}

fn needs_token(config: &Config) -> bool {
    !config.sign_in.is_on() && !config.mesh.dashboard_proxy_authenticates
}

/// Returns the address at which a program on this machine reaches the dashboard.
///
/// # Errors
/// Returns an error if `mesh.dashboard_listen` is invalid.
pub fn local_address(config: &Config) -> anyhow::Result<SocketAddr> {
    let listen = &config.mesh.dashboard_listen;
    let mut address: SocketAddr = listen
        .parse()
        .with_context(|| format!("mesh.dashboard_listen: `{listen}` is not host:port"))?;
    if address.ip().is_unspecified() {
        address.set_ip([127, 0, 0, 1].into());
    }
    Ok(address)
}

/// Returns the token of the link; empty if the dashboard needs none.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn read_token(config: &Config) -> anyhow::Result<String> {
    if !needs_token(config) {
        return Ok(String::new());
    }
    let file = Path::new(&config.mesh.data_dir)
        .join(FOLDER)
        .join(TOKEN_FILE);
    read_secret(&file.to_string_lossy())
        .context("start `picket dashboard`, and run this command as its user, on its machine")
}

/// Returns the host and port of the link. A dashboard on loopback gets a name of its own, so that
/// its cookie goes to no other port. An `earlier` link without that name keeps its address.
fn link_host(address: SocketAddr, earlier: Option<&str>) -> String {
    let is_local = address.ip() == Ipv4Addr::LOCALHOST || address.ip() == Ipv6Addr::LOCALHOST;
    if is_local && earlier.is_none_or(|link| link.contains(LOCAL_DASHBOARD_HOST)) {
        format!("{LOCAL_DASHBOARD_HOST}:{}", address.port())
    } else {
        address.to_string()
    }
}

/// Returns the link, and writes it to its file. The token is made once, so old links keep working.
///
/// # Errors
/// Returns an error if a file cannot be read or written.
pub fn ensure(wiring: &Wiring) -> anyhow::Result<Link> {
    let config = &wiring.config;
    let address = local_address(config)?;
    let mut url = match config.sign_in.dashboard_url.trim_end_matches('/') {
        "" => format!("http://{address}"),
        url => url.to_owned(),
    };
    if !needs_token(config) {
        return Ok(Link { url, token: None });
    }
    let folder = wiring.ensure_data_dir(FOLDER)?;
    let write = |file: &Path, text: &str| {
        picket_sign_in::write_private_file(file, format!("{text}\n").as_bytes())
            .with_context(|| format!("{}: cannot be written", file.display()))
    };
    let (token_file, link_file) = (folder.join(TOKEN_FILE), folder.join("link"));
    if !token_file.exists() || read_token(config)?.is_empty() {
        write(&token_file, &generate_token())?;
    }
    let token = read_token(config)?;
    // The demo's cookie opens no real cluster, and its address is documented.
    let clusters = &config.mesh.clusters;
    let is_demo = !clusters.is_empty() && clusters.iter().all(|cluster| cluster.simulated);
    if config.sign_in.dashboard_url.is_empty() && !is_demo {
        let earlier = picket_files::read_text(&link_file).ok();
        url = format!("http://{}", link_host(address, earlier.as_deref()));
    }
    let url = format!("{url}{}?token={token}", picket_sign_in::api::SIGN_IN);
    write(&link_file, &url)?;
    let token = Some(LinkToken {
        token: Secret::new(token),
        link_file,
        cookie_name: format!("picket_link_{}", address.port()),
        is_secure: url.starts_with("https://"),
    });
    Ok(Link { url, token })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_link_on_loopback_gets_the_name() {
        let (named, old) = ("http://picket.localhost:80/", "http://127.0.0.1:80/");
        for (address, earlier, host) in [
            ("127.0.0.1:8080", None, "picket.localhost:8080"),
            ("[::1]:8080", Some(named), "picket.localhost:8080"),
            ("127.0.0.1:8080", Some(old), "127.0.0.1:8080"),
            ("10.0.0.7:8080", None, "10.0.0.7:8080"),
        ] {
            assert_eq!(link_host(address.parse().unwrap(), earlier), host);
        }
    }
}
