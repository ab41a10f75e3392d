//! Uses a kubeconfig as `kubectl` does.

mod files;
mod plugin;
#[cfg(test)]
mod tests;

use super::certificates::ClientIdentity;
use super::connection::{Credentials, connect};
use super::proxy::choose_proxy;
use super::{ClientError, config_for_server, parse_ca};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use files::Entries;
use kube::config::{AuthInfo, ExecAuthCluster};
use picket_files::TokenFile;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The extension of a cluster that its credential plugin gets.
const PLUGIN_EXTENSION: &str = "client.authentication.k8s.io/exec";
/// The fields of a user from which `kube` makes headers.
const HEADER_FIELDS: [&str; 9] = [
    "token",
    "username",
    "password",
    "auth-provider",
    "exec",
    "as",
    "as-uid",
    "as-groups",
    "as-user-extra",
];

/// A kubeconfig, as `kubectl` uses it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kubeconfig {
    /// The file; `None` for `$KUBECONFIG`, else `~/.kube/config`.
    pub file: Option<PathBuf>,
    /// The context; `None` for the current one.
    pub context: Option<String>,
}

/// The selected context.
struct Context {
    name: String,
    /// Null if the context names none that exists, as is `user`.
    cluster: Value,
    user: Value,
}

const fn unusable(why: String) -> ClientError {
    ClientError::Kubeconfig { why }
}

impl Kubeconfig {
    fn read(&self) -> Result<Context, ClientError> {
        let list = std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty());
        let entries = match (&self.file, list) {
            (Some(file), _) => Entries::of_files(std::slice::from_ref(file)),
            (None, Some(list)) => Entries::of_list(&list),
            (None, None) => {
                let home = std::env::home_dir().unwrap_or_default();
                Entries::of_files(&[home.join(".kube/config")])
            }
        };
        entries.and_then(|all| self.select(all)).map_err(unusable)
    }

    fn select(&self, mut all: Entries) -> Result<Context, String> {
        if all.contexts.is_empty() {
            let file = self
                .file
                .as_ref()
                .map(|file| format!("{}: ", file.display()));
            return Err(format!("{}it has no context", file.unwrap_or_default()));
        }
        let names: Vec<_> = all.contexts.keys().map(String::as_str).collect();
        let names = names.join(", ");
        let name = self.context.clone().or(all.current_context);
        let name =
            name.ok_or_else(|| format!("no current context is set; choose one of: {names}"))?;
        let context = all
            .contexts
            .get(&name)
            .ok_or_else(|| format!("there is no context `{name}`; there are: {names}"))?;
        let named = |field: &str| context[field].as_str().unwrap_or_default();
        Ok(Context {
            cluster: all.clusters.remove(named("cluster")).unwrap_or_default(),
            user: all.users.remove(named("user")).unwrap_or_default(),
            name,
        })
    }

    /// Returns the name of the selected context.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or the context does not exist.
    pub fn context_name(&self) -> Result<String, ClientError> {
        self.read().map(|context| context.name)
    }

    /// Returns a kubeconfig for the same server that uses the token in a file. Clients read the
    /// file again when it changes.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or the context has no cluster.
    pub fn with_token_file(&self, token_file: &Path) -> Result<String, ClientError> {
        const USER: &str = "picket-observer";
        let context = self.read()?;
        context.server()?;
        let (name, token_file) = (&context.name, token_file.display().to_string());
        let file = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": name, "cluster": context.cluster}],
            "users": [{"name": USER, "user": {"tokenFile": token_file}}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": USER}}],
            "current-context": name,
        });
        Ok(format!("{file:#}"))
    }

    /// Connects with the credentials of the context, including its credential plugin. Call it
    /// inside a tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the file or its credentials cannot be read.
    pub async fn client(&self) -> Result<kube::Client, ClientError> {
        let mut context = self.read()?;
        let mut url = context.server()?.to_owned();
        // `kubectl` reaches such an address without TLS, and sends it no credentials.
        if !url.contains("://") {
            url.insert_str(0, "http://");
            context.user = Value::Null;
        }
        let cluster = &context.cluster;
        let text = |field: &str| cluster[field].as_str().map(str::to_owned);
        let mut config = config_for_server(&url)?;
        let ca = read_pem(cluster, "certificate-authority")?;
        config.root_cert = ca.as_ref().map(|pem| parse_ca(&url, pem)).transpose()?;
        config.accept_invalid_certs = cluster["insecure-skip-tls-verify"] == true;
        config.tls_server_name = text("tls-server-name");
        let environment = |name: &str| std::env::var(name).ok();
        config.proxy_url = choose_proxy(
            &config.cluster_url,
            cluster["proxy-url"].as_str(),
            environment,
        )
        .map_err(unusable)?;
        let mut credentials = context.credentials()?;
        config.auth_info = context.headers(&credentials)?;
        if let Some(plugin) = &mut config.auth_info.exec {
            let mut extensions = cluster["extensions"].as_array().into_iter().flatten();
            let extension = extensions.find(|named| named["name"] == PLUGIN_EXTENSION);
            plugin.cluster = Some(ExecAuthCluster {
                server: Some(url),
                insecure_skip_tls_verify: config.accept_invalid_certs.then_some(true),
                certificate_authority_data: ca,
                proxy_url: text("proxy-url"),
                tls_server_name: text("tls-server-name"),
                config: extension.map(|named| named["extension"].clone()),
            });
            credentials.identity = plugin::ask_for_identity(plugin).map_err(unusable)?;
        }
        if credentials.identity.is_some() {
            config.auth_info.exec = None;
        }
        connect(&config, credentials)
    }
}

impl Context {
    fn server(&self) -> Result<&str, ClientError> {
        let name = &self.name;
        self.cluster["server"].as_str().ok_or_else(|| {
            unusable(format!(
                "the context `{name}` names no cluster with a server"
            ))
        })
    }

    fn credentials(&self) -> Result<Credentials, ClientError> {
        let identity = match read_pem(&self.user, "client-certificate")? {
            Some(certificate) => Some(ClientIdentity {
                certificate,
                key: read_pem(&self.user, "client-key")?
                    .ok_or_else(|| unusable("the client certificate has no key".to_owned()))?,
            }),
            None => None,
        };
        let token_file = match self.user["tokenFile"].as_str().map(TokenFile::open) {
            // The file goes before the token, which stands in if the file is missing.
            Some(Err(_)) if self.user["token"].is_string() => None,
            opened => opened
                .transpose()
                .map_err(|error| unusable(error.to_string()))?,
        };
        Ok(Credentials {
            identity,
            token_file,
        })
    }

    fn headers(&self, credentials: &Credentials) -> Result<AuthInfo, ClientError> {
        let mut fields = self.user.as_object().cloned().unwrap_or_default();
        fields.retain(|name, _| HEADER_FIELDS.contains(&name.as_str()));
        if let Some(Value::String(token)) = fields.get_mut("token") {
            *token = token.trim().to_owned();
        }
        // A plugin runs only if there are no other credentials.
        let has_header = ["token", "password", "auth-provider"]
            .iter()
            .any(|name| fields.contains_key(*name));
        if has_header || credentials.token_file.is_some() || credentials.identity.is_some() {
            fields.remove("exec");
        }
        // The parser's message would quote the value.
        serde_json::from_value(fields.into()).map_err(|_| {
            unusable(format!(
                "a field of the user of the context `{}` has the wrong type; `kubectl config view` names it",
                self.name
            ))
        })
    }
}

/// Reads `FIELD-data`, or else the file that `FIELD` names. An empty file counts as none.
fn read_pem(entry: &Value, field: &str) -> Result<Option<Vec<u8>>, ClientError> {
    let pem = match (
        entry[format!("{field}-data")].as_str(),
        entry[field].as_str(),
    ) {
        (Some(data), _) => {
            // The decoder's message would quote a part of a key.
            let bytes = BASE64_STANDARD
                .decode(data.replace(char::is_whitespace, ""))
                .map_err(|_| unusable(format!("{field}-data is not base64")))?;
            let text = picket_files::text::decode(&bytes).map(|text| text.as_bytes().to_vec());
            text.unwrap_or(bytes)
        }
        (None, Some(file)) => picket_files::read_pem(file)
            .map_err(|error| unusable(format!("{field} {file}: {error}")))?,
        (None, None) => return Ok(None),
    };
    Ok((!pem.trim_ascii().is_empty()).then_some(pem))
}
