//! `picket pki secrets`: keeps a folder of keys in one Secret, and gives each role a Secret with its
//! own files. The Helm chart runs it at each installation and once a day.

use crate::roles::gateway::WEBHOOK_TOKEN_SUFFIX;
use anyhow::{Context as _, ensure};
use picket_coordinator::pki;
use picket_core::ids::Principal;
use picket_kubernetes::{ApiObjects, Kind, SecretFiles, StoredFiles, VersionedStore as _};
use std::collections::BTreeMap;
use std::path::Path;

/// Letters only, because NATS reads a password that starts with a digit as a number.
const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// The length that the notifier's `button.key` must have.
const RANDOM_FILE_LETTERS: usize = 32;

type Files = BTreeMap<String, String>;

/// Options of `picket pki secrets`.
#[derive(Clone, Debug, clap::Args)]
pub struct SecretsOptions {
    /// The Secret that holds all files, including the CA's key. No pod should mount it.
    secret: String,
    /// Comma-separated identities that need a certificate.
    #[arg(long, value_delimiter = ',')]
    principals: Vec<Principal>,
    /// Comma-separated host names of the coordinator nodes.
    #[arg(long, value_delimiter = ',')]
    hosts: Vec<String>,
    /// Comma-separated names of files that hold a random password.
    #[arg(long, value_delimiter = ',')]
    random: Vec<String>,
    /// Name of the file that holds the ingest token. FILE.webhook gets the webhook token.
    #[arg(long, value_name = "FILE")]
    ingest_token_file: Option<String>,
    /// A further Secret, and the files that it gets. Write NAMESPACE/SECRET for one in another
    /// namespace. Can be repeated.
    #[arg(long, value_name = "SECRET=FILE,FILE", value_parser = parse_copy)]
    copy: Vec<RoleSecret>,
    /// Get the certificates from this hub instead of creating a CA.
    #[arg(long, value_name = "HOST:PORT", requires = "cluster")]
    join: Option<String>,
    /// Name of the cluster that joins.
    #[arg(long, requires = "join")]
    cluster: Option<String>,
    /// The token from `picket cluster add`. Renewals need none.
    #[arg(long, env = "PICKET_JOIN_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug)]
struct RoleSecret {
    name: String,
    files: Vec<String>,
}

fn parse_copy(text: &str) -> Result<RoleSecret, String> {
    let (name, files) = text.split_once('=').ok_or("expected SECRET=FILE,FILE")?;
    Ok(RoleSecret {
        name: name.to_owned(),
        files: files.split(',').map(str::to_owned).collect(),
    })
}

/// Runs the command in the namespace of its pod.
///
/// # Errors
/// Returns an error if the API server or the hub refuses, or if another run writes at the same time.
pub async fn run(options: &SecretsOptions) -> anyhow::Result<()> {
    let (objects, namespace) = crate::setup::in_cluster::connect().await?;
    let written = update_secrets(&objects, &namespace, options).await?;
    if options.json {
        return super::print_json(&serde_json::json!({ "written": written }));
    }
    println!("the keys are current; Secrets written: {}", written.len());
    Ok(())
}

/// Returns the names of the Secrets that changed. All files are stored in one write before any is
/// copied, so the next run completes one that was interrupted.
async fn update_secrets(
    objects: &ApiObjects,
    namespace: &str,
    options: &SecretsOptions,
) -> anyhow::Result<Vec<String>> {
    let secret = |name: &str| {
        let (namespace, name) = name.split_once('/').unwrap_or((namespace, name));
        SecretFiles::new(objects.clone(), namespace, name)
    };
    let mut copies = Vec::new();
    for copy in &options.copy {
        copies.push((copy, secret(&copy.name).read().await?));
    }
    let whole = secret(&options.secret);
    let stored = whole.read().await?;
    let has_copies = copies.iter().any(|(_, stored)| stored.is_some());
    ensure!(
        stored.is_some() || !has_copies || options.join.is_some(),
        "the Secret {} is gone, but pods still have keys of its CA, and a new CA would lock them \
         out. Put the Secret back; or, to start again, delete Picket's other Secrets and its volumes",
        options.secret
    );

    ensure!(
        options.join.is_none()
            || !stored
                .as_ref()
                .is_some_and(|one| one.files.contains_key("ca.key")),
        "this namespace has the keys of a hub. If that hub is gone for good, delete them with `kubectl \
         delete secret {}` and install again; or else join in another namespace",
        options.secret
    );

    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    for (name, text) in stored.iter().flat_map(|stored| &stored.files) {
        std::fs::write(folder.path().join(name), text)?;
    }
    let issued = issue_certificates(objects, folder.path(), options).await;
    // A failed join keeps its keys, because the hub may have spent the token on them.
    if issued.is_err() && options.join.is_none() {
        return issued.map(|()| Vec::new());
    }
    let mut files = read_folder(folder.path())?;
    if let Some(name) = &options.ingest_token_file {
        // Where the ingest token is older, the senders of alerts hold it, and must stay heard.
        let webhook = files.get(name).cloned().unwrap_or_else(random_password);
        files
            .entry(format!("{name}{WEBHOOK_TOKEN_SUFFIX}"))
            .or_insert(webhook);
    }
    for name in options.random.iter().chain(&options.ingest_token_file) {
        files.entry(name.clone()).or_insert_with(random_password);
    }
    let mut written = Vec::new();
    if write_if_changed(&whole, stored.as_ref(), &files).await? {
        written.push(options.secret.clone());
    }
    if !files.contains_key("ca.pem") {
        return issued.map(|()| written);
    }

    // After a wrong token, the roles still get the certificates that were renewed.
    for (copy, stored) in copies {
        let mut own = Files::new();
        for name in &copy.files {
            let missing = || format!("{} needs {name}, which nothing creates", copy.name);
            own.insert(name.clone(), files.get(name).with_context(missing)?.clone());
        }
        if write_if_changed(&secret(&copy.name), stored.as_ref(), &own).await? {
            written.push(copy.name.clone());
        }
    }
    issued.map(|()| written)
}

async fn issue_certificates(
    objects: &ApiObjects,
    folder: &Path,
    options: &SecretsOptions,
) -> anyhow::Result<()> {
    let Some((hub, cluster)) = options.join.as_ref().zip(options.cluster.as_ref()) else {
        return Ok(pki::ensure(folder, &options.principals, &options.hosts)?);
    };
    // This id lasts as long as the cluster, so the hub can tell if it joins under a second name.
    let at = Kind::Namespace.object_ref("", "kube-system");
    let system = objects.get(&at).await?;
    let uid = system["metadata"]["uid"].as_str().unwrap_or_default();
    let token = options.token.as_deref().map(str::trim);
    let token = token.filter(|token| !token.is_empty());
    crate::roles::hub::link::join_or_renew(folder, hub, cluster, token, uid).await
}

fn read_folder(folder: &Path) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.insert(name, std::fs::read_to_string(entry.path())?);
    }
    Ok(files)
}

fn random_password() -> String {
    let letter = |_| char::from(LETTERS[rand::random_range(0..LETTERS.len())]);
    (0..RANDOM_FILE_LETTERS).map(letter).collect()
}

async fn write_if_changed(
    secret: &SecretFiles,
    stored: Option<&StoredFiles>,
    files: &Files,
) -> anyhow::Result<bool> {
    if stored.is_some_and(|stored| stored.files == *files) {
        return Ok(false);
    }
    let version = stored.map(|stored| stored.version.as_str());
    secret.write(files, version).await?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::extract::{Path as UrlPath, State};
    use axum::http::StatusCode;
    use axum::routing::{get, post};
    use axum::{Json, Router};
    use serde_json::{Value, json};
    use std::sync::{Arc, Mutex};

    type Secrets = Arc<Mutex<BTreeMap<String, Value>>>;

    fn stored_name(namespace: &str, name: &str) -> String {
        format!("{namespace}/{name}").replace("ops/", "")
    }

    async fn read(
        State(secrets): State<Secrets>,
        UrlPath((namespace, name)): UrlPath<(String, String)>,
    ) -> (StatusCode, Json<Value>) {
        let name = stored_name(&namespace, &name);
        let found = secrets.lock().unwrap().get(&name).cloned();
        let missing = json!({"kind": "Status", "status": "Failure", "code": 404});
        found.map_or((StatusCode::NOT_FOUND, Json(missing)), |secret| {
            (StatusCode::OK, Json(secret))
        })
    }

    async fn write(
        State(secrets): State<Secrets>,
        UrlPath(path): UrlPath<Vec<String>>,
        Json(mut secret): Json<Value>,
    ) -> Json<Value> {
        let name = stored_name(&path[0], secret["metadata"]["name"].as_str().unwrap());
        let mut secrets = secrets.lock().unwrap();
        let is_update = secret["metadata"]["resourceVersion"] == "1";
        assert_eq!(is_update, secrets.contains_key(&name));
        secret["metadata"]["resourceVersion"] = "1".into();
        secrets.insert(name, secret.clone());
        Json(secret)
    }

    async fn update(secrets: &Secrets, more: &[&str]) -> anyhow::Result<Vec<String>> {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            options: SecretsOptions,
        }
        let usual = [
            "secrets",
            "all",
            "--principals=gateway",
            "--random=ingest.token",
            "--copy=gateway=ca.pem,gateway.key,ingest.token",
        ];
        let line = <Line as clap::Parser>::parse_from(usual.iter().chain(more));
        let path = "/api/v1/namespaces/{namespace}/secrets";
        let router = Router::new()
            .route(path, post(write))
            .route(&format!("{path}/{{name}}"), get(read).put(write))
            .with_state(secrets.clone());
        let objects = ApiObjects::new(picket_kubernetes::client_from_router(router, "t"), 30_000);
        update_secrets(&objects, "ops", &line.options).await
    }

    #[tokio::test]
    async fn webhook_token_is_new_unless_senders_already_hold_the_ingest_token() {
        for is_upgrade in [false, true] {
            let secrets = Secrets::default();
            if is_upgrade {
                update(&secrets, &[]).await.unwrap();
            }
            let option = ["--ingest-token-file=ingest.token"];
            update(&secrets, &option).await.unwrap();
            assert!(update(&secrets, &option).await.unwrap().is_empty());
            let data = secrets.lock().unwrap()["all"]["data"].clone();
            let webhook = data["ingest.token.webhook"].as_str().unwrap();
            assert_eq!(data["ingest.token"] == webhook, is_upgrade);
        }
    }

    #[tokio::test]
    async fn makes_keys_once_and_gives_each_role_only_its_own() {
        let secrets = Secrets::default();
        let data = |name: &str| secrets.lock().unwrap()[name]["data"].clone();
        assert_eq!(update(&secrets, &[]).await.unwrap(), ["all", "gateway"]);
        let first = data("gateway");
        let names: Vec<_> = first.as_object().unwrap().keys().collect();
        assert_eq!(names, ["ca.pem", "gateway.key", "ingest.token"]);
        assert!(update(&secrets, &[]).await.unwrap().is_empty());

        let more = ["--principals=recorder", "--copy=recorder=ca.pem"];
        assert_eq!(update(&secrets, &more).await.unwrap(), ["all", "recorder"]);
        assert_eq!(data("recorder")["ca.pem"], first["ca.pem"]);

        let elsewhere = ["--copy=probes/flows=ingest.token"];
        assert_eq!(
            update(&secrets, &elsewhere).await.unwrap(),
            ["probes/flows"]
        );
        assert_eq!(
            data("probes/flows"),
            json!({"ingest.token": first["ingest.token"]})
        );

        secrets.lock().unwrap().remove("gateway");
        assert_eq!(update(&secrets, &[]).await.unwrap(), ["gateway"]);
        assert_eq!(data("gateway"), first);

        secrets.lock().unwrap().remove("all");
        let error = update(&secrets, &[]).await.unwrap_err().to_string();
        assert!(error.contains("the Secret all is gone"), "{error}");
        assert_eq!(data("gateway"), first);
    }
}
