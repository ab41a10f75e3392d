//! Builds clients of a cluster's API server with deadlines and without automatic retries.

pub(crate) mod account;
pub(crate) mod api;
pub(crate) mod error;
pub(crate) mod founding;
pub(crate) mod in_memory;
pub(crate) mod objects;
pub(crate) mod prober;
pub(crate) mod proxy;
pub(crate) mod secret_files;
pub(crate) mod service_proxy;

use crate::client::proxy::choose_proxy;
use kube::config::{AuthInfo, ExecAuthCluster, KubeconfigError, NamedAuthInfo};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tower::ServiceExt as _;

/// The address of a cluster's API server, and the credentials for it.
#[derive(Clone)]
pub struct ClusterAccess {
    /// `https://HOST:PORT` (or `http://` for a simulated cluster on this machine).
    pub url: String,
    /// Bearer token of a service account; empty if each request has its own token
    /// ([`super::ApiObjects::with_token`]).
    pub token: String,
    /// The cluster's CA in PEM; `None` trusts the system's roots.
    pub ca_pem: Option<String>,
}

impl std::fmt::Debug for ClusterAccess {
    /// Omits the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterAccess")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

/// The reason why a client cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("`{url}` is not a valid API server address ({why}); expected https://HOST:PORT")]
    Url { url: String, why: String },
    #[error("the CA certificate of {url} cannot be read ({why}); expected PEM")]
    Ca { url: String, why: String },
    /// The kubeconfig is unreadable or incomplete.
    #[error("the kubeconfig cannot be used: {why}")]
    Kubeconfig { why: String },
    /// The TLS settings or the headers are invalid.
    #[error("cannot create a client for {url}: {why}")]
    Build { url: String, why: String },
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers the way to the proxy, and from there to the server.
const PROXY_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Closes connections that hang. The timeout exceeds the deadline of any call, and the time for
/// which a watch may be silent.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// Connects to a cluster's API server. Call it inside a tokio runtime.
///
/// # Errors
/// Returns a [`ClientError`] if the address or the CA is invalid.
pub fn build_client(access: &ClusterAccess) -> Result<kube::Client, ClientError> {
    let mut config = config_for_server(&access.url)?;
    config.auth_info.token = (!access.token.is_empty()).then(|| access.token.clone().into());
    if let Some(pem) = &access.ca_pem {
        config.root_cert = Some(parse_ca(&access.url, pem.as_bytes())?);
    }
    build_client_with_timeouts(config)
}

fn parse_ca(url: &str, pem: &[u8]) -> Result<Vec<Vec<u8>>, ClientError> {
    let ca = |why: String| ClientError::Ca {
        url: url.to_owned(),
        why,
    };
    let certificates: Vec<Vec<u8>> = CertificateDer::pem_slice_iter(pem)
        .map(|der| der.map(|der| der.to_vec()))
        .collect::<Result<_, _>>()
        .map_err(|e| ca(e.to_string()))?;
    if certificates.is_empty() {
        return Err(ca("it contains no certificate".to_owned()));
    }
    Ok(certificates)
}

fn config_for_server(url: &str) -> Result<kube::Config, ClientError> {
    let parsed = url
        .parse()
        .map_err(|e: axum::http::uri::InvalidUri| ClientError::Url {
            url: url.to_owned(),
            why: e.to_string(),
        });
    parsed.map(kube::Config::new)
}

fn build_client_with_timeouts(mut config: kube::Config) -> Result<kube::Client, ClientError> {
    // A write must be sent at most once. Its precondition makes a second copy harmless, but the
    // second answer would be misleading [M2].
    config.default_retry = false;
    config.connect_timeout = Some(match config.proxy_url {
        Some(_) => PROXY_CONNECT_TIMEOUT,
        None => CONNECT_TIMEOUT,
    });
    config.read_timeout = Some(READ_TIMEOUT);
    config.write_timeout = Some(READ_TIMEOUT);
    config.reset_reader_on_write = true;
    let url = config.cluster_url.to_string();
    kube::Client::try_from(config).map_err(|e| ClientError::Build {
        url,
        why: e.to_string(),
    })
}

/// Enough for more than a thousand clusters with embedded certificates.
const KUBECONFIG_MIB_MAX: u64 = 16;

/// A kubeconfig, as `kubectl` uses it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kubeconfig {
    /// The file; `None` for `$KUBECONFIG`, else `~/.kube/config`.
    pub file: Option<PathBuf>,
    /// The context; `None` for the current one.
    pub context: Option<String>,
}

impl Kubeconfig {
    fn read(&self) -> Result<kube::config::Kubeconfig, ClientError> {
        let list = std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty());
        let file = match (&self.file, list) {
            (Some(file), _) => file.clone(),
            (None, Some(list)) => return Self::merge_listed_files(&list),
            (None, None) => std::env::home_dir()
                .unwrap_or_default()
                .join(".kube/config"),
        };
        if file
            .metadata()
            .is_ok_and(|file| file.len() > KUBECONFIG_MIB_MAX << 20)
        {
            return Err(ClientError::Kubeconfig {
                why: format!("{} is larger than {KUBECONFIG_MIB_MAX} MiB", file.display()),
            });
        }
        kube::config::Kubeconfig::read_from(file).map_err(|error| ClientError::Kubeconfig {
            why: self.describe_error(&error.to_string()),
        })
    }

    /// Merges the files of `$KUBECONFIG` as `kubectl` does: it skips those that do not exist, and
    /// the first value that is not empty wins.
    fn merge_listed_files(list: &std::ffi::OsStr) -> Result<kube::config::Kubeconfig, ClientError> {
        let mut merged: Option<kube::config::Kubeconfig> = None;
        for file in std::env::split_paths(list).filter(|file| file.exists()) {
            let one = Self {
                file: Some(file),
                context: None,
            };
            let mut next = one.read()?;
            next.current_context.take_if(|name| name.is_empty());
            let both = merged.unwrap_or_default().merge(next);
            merged = Some(both.map_err(|error| ClientError::Kubeconfig {
                why: one.describe_error(&error.to_string()),
            })?);
        }
        merged.ok_or_else(|| ClientError::Kubeconfig {
            why: format!("no file of $KUBECONFIG exists ({})", list.display()),
        })
    }

    /// Names the file and the cause. The parser's message also quotes the lines around the error,
    /// which may contain credentials.
    fn describe_error(&self, error: &str) -> String {
        let first = error
            .lines()
            .next()
            .unwrap_or_default()
            .replace("error: ", "");
        let Some(file) = &self.file else { return first };
        let text = picket_files::read_text(file).unwrap_or_default();
        let space = text
            .lines()
            .position(|line| line.contains('\u{a0}'))
            .filter(|_| first.contains("line "));
        let space = space.map(|line| {
            format!(
                "; line {} has a no-break space, which YAML does not treat as whitespace",
                line + 1
            )
        });
        format!("{}: {first}{}", file.display(), space.unwrap_or_default())
    }

    /// Returns the name of the selected context.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or the context does not exist.
    pub fn context_name(&self) -> Result<String, ClientError> {
        let contexts = self.read()?;
        if contexts.contexts.is_empty() {
            return Err(ClientError::Kubeconfig {
                why: self.describe_error("it has no context"),
            });
        }
        let names = || {
            contexts
                .contexts
                .iter()
                .map(|context| context.name.clone())
                .collect::<Vec<_>>()
                .join(", ")
        };
        let wanted = self.context.clone().or_else(|| {
            contexts
                .current_context
                .clone()
                .filter(|name| !name.is_empty())
        });
        let wanted = wanted.ok_or_else(|| ClientError::Kubeconfig {
            why: format!("no current context is set; choose one of: {}", names()),
        })?;
        match contexts
            .contexts
            .iter()
            .any(|context| context.name == wanted)
        {
            true => Ok(wanted),
            false => Err(ClientError::Kubeconfig {
                why: format!("there is no context `{wanted}`; there are: {}", names()),
            }),
        }
    }

    /// Returns a kubeconfig for the same server that uses the token in a file. Clients read the
    /// file again when it changes.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or the context has no cluster.
    ///
    /// # Panics
    /// Never: a kubeconfig can always be serialized.
    pub fn with_token_file(&self, token_file: &Path) -> Result<String, ClientError> {
        const USER: &str = "picket-observer";
        let (name, mut all) = (self.context_name()?, self.read()?);
        all.contexts.retain(|context| context.name == name);
        let context = all
            .contexts
            .first_mut()
            .and_then(|context| context.context.as_mut());
        let context = context.ok_or_else(|| ClientError::Kubeconfig {
            why: format!("the context `{name}` names no cluster"),
        })?;
        context.user = Some(USER.to_owned());
        all.clusters
            .retain(|cluster| cluster.name == context.cluster);
        let auth_info = AuthInfo {
            token_file: Some(token_file.display().to_string()),
            ..AuthInfo::default()
        };
        all.auth_infos = vec![NamedAuthInfo {
            name: USER.to_owned(),
            auth_info: Some(auth_info),
            other: Default::default(),
        }];
        all.current_context = Some(name);
        Ok(serde_json::to_string_pretty(&all).expect("serialization cannot fail"))
    }

    /// Connects with the credentials of the context, including its credential plugin. Call it
    /// inside a tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the file or its credentials cannot be read.
    pub async fn client(&self) -> Result<kube::Client, ClientError> {
        // The loader of `kube` cannot be used, because it applies its own rules for proxies.
        let unusable = |why: String| ClientError::Kubeconfig { why };
        let (name, all) = (self.context_name()?, self.read()?);
        let no_server = || {
            unusable(format!(
                "the context `{name}` names no cluster with a server"
            ))
        };
        let context = all.contexts.iter().find(|context| context.name == name);
        let context = context
            .and_then(|named| named.context.as_ref())
            .ok_or_else(no_server)?;
        let cluster = all
            .clusters
            .iter()
            .find(|named| named.name == context.cluster);
        let cluster = cluster
            .and_then(|named| named.cluster.as_ref())
            .ok_or_else(no_server)?;
        let url = cluster.server.as_deref().ok_or_else(no_server)?;
        // This conversion reads the CA from its file or from the kubeconfig.
        let loaded = ExecAuthCluster::try_from(cluster)
            .map_err(|error: KubeconfigError| unusable(error.to_string()))?;
        let mut config = config_for_server(url)?;
        let ca = loaded.certificate_authority_data.as_deref();
        let ca = ca.filter(|pem| !pem.trim_ascii().is_empty());
        config.root_cert = ca.map(|pem| parse_ca(url, pem)).transpose()?;
        config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
        config.tls_server_name.clone_from(&cluster.tls_server_name);
        let environment = |name: &str| std::env::var(name).ok();
        config.proxy_url = choose_proxy(
            &config.cluster_url,
            cluster.proxy_url.as_deref(),
            environment,
        )
        .map_err(unusable)?;
        let mut users = all.auth_infos.iter();
        let user = users.find(|user| Some(&user.name) == context.user.as_ref());
        config.auth_info = user
            .and_then(|user| user.auth_info.clone())
            .unwrap_or_default();
        if let Some(plugin) = &mut config.auth_info.exec {
            plugin.cluster = plugin.provide_cluster_info.then_some(loaded);
        }
        build_client_with_timeouts(config)
    }
}

/// Returns a client of an API server that runs in this process. Call it inside a tokio runtime.
#[must_use]
pub fn client_from_router(router: axum::Router, token: &str) -> kube::Client {
    let bearer = format!("Bearer {token}");
    let service = router.map_request(move |request: axum::http::Request<kube::client::Body>| {
        let (mut parts, body) = request.into_parts();
        if let Ok(value) = bearer.parse() {
            parts
                .headers
                .insert(axum::http::header::AUTHORIZATION, value);
        }
        axum::http::Request::from_parts(parts, axum::body::Body::new(body))
    });
    kube::Client::new(service, "default")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rejects_invalid_address_and_certificate() {
        let access = ClusterAccess {
            url: "http://127.0.0.1:1".into(),
            token: "t".into(),
            ca_pem: None,
        };
        let bad = |url: &str, ca: Option<&str>| {
            build_client(&ClusterAccess {
                url: url.into(),
                ca_pem: ca.map(Into::into),
                ..access.clone()
            })
            .err()
        };
        assert!(matches!(
            bad("http://[", None),
            Some(ClientError::Url { .. })
        ));
        assert!(matches!(
            bad("https://x", Some("nothing")),
            Some(ClientError::Ca { .. })
        ));
        assert!(bad("http://127.0.0.1:1", None).is_none());
        assert!(
            !format!(
                "{:?}",
                ClusterAccess {
                    token: "hush".into(),
                    ..access
                }
            )
            .contains("hush")
        );
    }

    #[test]
    fn unknown_context_error_lists_available_contexts() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("config");
        let contexts = "apiVersion: v1\nkind: Config\nclusters: []\nusers: []\ncontexts:\n- name: staging\n  context: {cluster: a, user: a}\n";
        std::fs::write(&file, contexts).unwrap();
        let named = |context: Option<&str>| {
            Kubeconfig {
                file: Some(file.clone()),
                context: context.map(Into::into),
            }
            .context_name()
        };
        assert_eq!(named(Some("staging")).unwrap(), "staging");
        for wanted in [None, Some("production")] {
            let error = named(wanted).unwrap_err().to_string();
            assert!(error.contains("staging"), "{error}");
        }
        let contexts = "apiVersion: v1\nkind: Config\nclusters:\n- name: a\n  cluster: {server: 'https://a:6443', certificate-authority: ca.pem}\nusers:\n\
            - name: me\n  user: {token: mine}\ncontexts:\n- name: staging\n  context: {cluster: a, user: me}\ncurrent-context: staging\n";
        std::fs::write(&file, contexts).unwrap();
        let other = Kubeconfig {
            file: Some(file.clone()),
            context: None,
        }
        .with_token_file(Path::new("/t/observer.token"))
        .unwrap();
        assert!(
            other.contains("/t/observer.token") && !other.contains("mine"),
            "{other}"
        );
        std::fs::write(&file, &other).unwrap();
        assert_eq!(named(None).unwrap(), "staging");
        let missing = Kubeconfig {
            file: Some(folder.path().join("none")),
            context: None,
        }
        .context_name();
        assert!(matches!(missing, Err(ClientError::Kubeconfig { .. })));
    }

    #[test]
    fn missing_files_in_the_list_are_skipped() {
        let folder = tempfile::tempdir().unwrap();
        let files = ["none", "first", "second"].map(|name| folder.path().join(name));
        std::fs::write(&files[1], "current-context: ''\n").unwrap();
        std::fs::write(&files[2], "current-context: staging\n").unwrap();
        let merge = |files| Kubeconfig::merge_listed_files(&std::env::join_paths(files).unwrap());
        assert_eq!(
            merge(&files[..]).unwrap().current_context.unwrap(),
            "staging"
        );
        let error = merge(&files[..1]).unwrap_err().to_string();
        assert!(
            error.contains("$KUBECONFIG") && error.contains("none"),
            "{error}"
        );
    }

    #[test]
    fn kubeconfig_error_names_line_and_omits_credentials() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("config");
        for (text, why) in [
            ("users:\n- name: me\n  user:\n\t  token: hush\n", "line 4"),
            (
                "apiVersion:\u{a0}v1\nusers:\n- name: me\n  user: {token: hush}\n",
                "line 1 has a no-break space",
            ),
            ("", "it has no context"),
            (&" ".repeat(17 << 20), "larger than 16 MiB"),
        ] {
            std::fs::write(&file, text).unwrap();
            let error = Kubeconfig {
                file: Some(file.clone()),
                context: None,
            }
            .context_name()
            .unwrap_err()
            .to_string();
            assert!(
                error.contains(why)
                    && error.contains(&*file.display().to_string())
                    && !error.contains("hush"),
                "{error}"
            );
        }
    }
}
