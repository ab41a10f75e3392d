//! Settings of the sign-in process.

use super::{ConfigProblem, Mesh, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How users sign in to the dashboard (docs/guides/sign-in.md).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SignInSettings {
    /// True if users must sign in, which needs a running `picket sign-in`. A provider turns sign-in
    /// on, too.
    pub enabled: bool,
    /// Where the dashboard reaches the sign-in process, `host:port`. Defaults to `127.0.0.1:7010`.
    pub address: String,
    /// Address on which the sign-in process listens; empty for `address`.
    pub listen: String,
    /// The dashboard's address in a browser, such as `https://tools.example.com/picket`; empty for
    /// `http://` and `mesh.dashboard_listen`.
    pub dashboard_url: String,
    /// How long a session lasts after signing in, 1m to 30d. Defaults to `8h`.
    pub session_lifetime: Span,
    /// False to allow only the provider's users. Defaults to `true`.
    pub local_users: bool,
    /// The OpenID Connect provider.
    pub provider: IdentityProvider,
}

impl Default for SignInSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            address: "127.0.0.1:7010".to_owned(),
            listen: String::new(),
            dashboard_url: String::new(),
            session_lifetime: Span::from_s(8 * 3600),
            local_users: true,
            provider: IdentityProvider::default(),
        }
    }
}

/// An OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IdentityProvider {
    /// The provider's issuer URL; empty for no provider.
    pub issuer: String,
    /// Picket's client id at the provider.
    pub client_id: String,
    /// File with the client secret; empty for a public client.
    pub client_secret_file: String,
    /// PEM file of the provider's CA; empty to use the system trust store.
    pub ca_file: String,
    /// Scopes to request in addition to `openid`. Defaults to `email` and `profile`, and `groups`
    /// if the provider offers it.
    pub scopes: Vec<String>,
    /// The claim with the user's name. Defaults to `email`.
    pub name_claim: String,
    /// The claim with the user's groups; dots lead into nested claims. Defaults to `groups`.
    pub groups_claim: String,
    /// True to accept an address that the provider has not verified. Set it only if users cannot
    /// choose their own address there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub trust_unverified_addresses: bool,
    /// False for a provider that cannot ask a user to sign in again. A second approval then relies
    /// on the user's session at the provider. Defaults to `true`.
    pub reauthenticate: bool,
}

impl Default for IdentityProvider {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            client_id: String::new(),
            client_secret_file: String::new(),
            ca_file: String::new(),
            scopes: Vec::new(),
            name_claim: "email".to_owned(),
            groups_claim: "groups".to_owned(),
            trust_unverified_addresses: false,
            reauthenticate: true,
        }
    }
}

impl SignInSettings {
    /// Returns true if users must sign in.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.enabled || self.has_provider()
    }

    #[must_use]
    pub fn has_provider(&self) -> bool {
        !self.provider.issuer.is_empty()
    }

    /// Returns the dashboard's address in a browser, without a final slash.
    #[must_use]
    pub fn public_url(&self, mesh: &Mesh) -> String {
        match self.dashboard_url.trim_end_matches('/') {
            "" => format!("http://{}", mesh.dashboard_listen),
            url => url.to_owned(),
        }
    }

    /// Returns the path of the dashboard's address, such as `/picket`; empty for the root.
    #[must_use]
    pub fn base_path(&self) -> &str {
        let url = self.dashboard_url.trim_end_matches('/');
        let rest = url.split_once("://").map_or("", |(_, rest)| rest);
        rest.find('/').map_or("", |at| &rest[at..])
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn problems(&self, mesh: &Mesh) -> Vec<ConfigProblem> {
        let has_port = |address: &str| {
            let parts = address.rsplit_once(':');
            parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        let (provider, url) = (&self.provider, self.public_url(mesh));
        let is_plain = |part: &str| {
            part.starts_with(|c: char| c.is_ascii_alphanumeric())
                && part
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_.~".contains(c))
        };
        let origin = url.strip_suffix(self.base_path()).unwrap_or_default();
        let is_origin = origin.split_once("://").is_some_and(|(scheme, host)| {
            matches!(scheme, "http" | "https")
                && !host.is_empty()
                && !host.contains(['/', '?', '#', '@', ' '])
        });
        let checks = [
            (has_port(&self.address), "address", "must be host:port"),
            (
                self.listen.is_empty() || has_port(&self.listen),
                "listen",
                "must be host:port",
            ),
            (
                !self.is_on() || (is_origin && is_private(&url)),
                "dashboard_url",
                "must be the https:// address at which users open the dashboard; \
                 http:// is allowed only for localhost",
            ),
            (
                self.base_path().split('/').skip(1).all(is_plain),
                "dashboard_url",
                "may have only letters, digits and - _ . ~ in its path",
            ),
            (
                (60_000..=30 * 86_400_000).contains(&self.session_lifetime.ms()),
                "session_lifetime",
                "must be between 1m and 30d",
            ),
            (
                self.local_users || self.has_provider(),
                "local_users",
                "is false, but there is no provider, so nobody could sign in",
            ),
            (
                if self.has_provider() {
                    is_private(&provider.issuer)
                } else {
                    provider.client_id.is_empty()
                },
                "provider.issuer",
                "must be the provider's https:// URL; http:// is allowed only for localhost",
            ),
            (
                !self.has_provider() || !provider.client_id.is_empty(),
                "provider.client_id",
                "must be Picket's client id at the provider",
            ),
            (
                !provider.name_claim.is_empty(),
                "provider.name_claim",
                "must name a claim, such as email",
            ),
        ];
        let failed = checks.into_iter().filter(|(holds, ..)| !holds);
        failed
            .map(|(_, key, why)| ConfigProblem::new(&format!("sign_in.{key}"), why))
            .collect()
    }
}

/// A name for loopback (RFC 6761) that only the dashboard uses. Browsers send a cookie to every port
/// of its host, so on `localhost` each application behind `kubectl port-forward` would get it.
pub const LOCAL_DASHBOARD_HOST: &str = "picket.localhost";

/// Returns true if traffic to `url` is encrypted or stays on this machine.
#[must_use]
pub fn is_private(url: &str) -> bool {
    let Some(rest) = url.strip_prefix("http://") else {
        return url.starts_with("https://");
    };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    let ip = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    ["localhost", LOCAL_DASHBOARD_HOST].contains(&host) || ip.is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_and_loopback_are_private() {
        for url in [
            "https://picket.example",
            "http://localhost",
            "http://picket.localhost:8080",
            "http://127.0.0.1:8080/x",
            "http://[::1]:8080",
            "http://[::1]",
        ] {
            assert!(is_private(url), "{url}");
        }
        for url in [
            "http://picket.example",
            "http://0.0.0.0:8080",
            "http://localhost.example:80",
            "http://picket.localhost.example",
            "http://localhost:80@picket.example",
            "localhost",
        ] {
            assert!(!is_private(url), "{url}");
        }
    }

    #[test]
    fn sign_in_off_loopback_needs_https() {
        let mesh = Mesh {
            dashboard_listen: "0.0.0.0:8080".to_owned(),
            ..Mesh::default()
        };
        let keys = |enabled, url: &str| -> Vec<String> {
            let settings = SignInSettings {
                enabled,
                dashboard_url: url.to_owned(),
                ..SignInSettings::default()
            };
            let problems = settings.problems(&mesh);
            problems.into_iter().map(|problem| problem.key).collect()
        };
        assert!(keys(false, "").is_empty());
        assert!(keys(true, "https://picket.example/").is_empty());
        assert!(keys(true, "https://example.com/tools/picket/").is_empty());
        for url in ["", "http://picket.example", "https://example.com/a/../\"b"] {
            assert_eq!(keys(true, url), ["sign_in.dashboard_url"], "{url}");
        }
    }
}
