//! Lets HTTP clients work while DNS is down.

use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

/// The variables that name a proxy, also in lower case.
const PROXY_VARIABLES: [&str; 3] = ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY"];

/// Resolves names with [`picket_dns`]. [`crate::client`] already uses it.
pub struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            // The client replaces port 0 with that of the URL.
            let found = picket_dns::resolve(name.as_str(), 0).await?;
            let found: Addrs = Box::new(found.into_iter());
            Ok(found)
        })
    }
}

/// Has the host of `url` looked up before its first use, and those of the proxies that may lead
/// to it. An invalid URL is reported when it is used.
pub fn remember_host(url: &str) {
    let variables = PROXY_VARIABLES
        .into_iter()
        .flat_map(|name| [name.to_owned(), name.to_lowercase()]);
    let proxies = variables.filter_map(|name| std::env::var(name).ok());
    for url in proxies.chain([url.to_owned()]) {
        if let Some(host) = host_of(&url) {
            picket_dns::remember(&host);
        }
    }
}

/// The address of a proxy may lack its scheme.
fn host_of(url: &str) -> Option<String> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let url = Url::parse(&format!("http://{rest}")).ok()?;
    url.host_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_host_of_a_server_or_proxy() {
        for (url, expected) in [
            ("https://Chat.example/hook?key=1", Some("chat.example")),
            ("kim:hush@proxy.example:3128", Some("proxy.example")),
            ("", None),
        ] {
            assert_eq!(host_of(url).as_deref(), expected, "{url}");
        }
    }
}
