//! `picket login | logout`.

use crate::setup::session::{self, Login, SavedLogin};
use anyhow::Context as _;
use picket_sign_in::api::{self, Session};
use picket_sign_in::secret;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::Duration;

/// How long the user has to sign in with the browser.
const BROWSER_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, clap::Args)]
pub struct LoginOptions {
    /// Address of the dashboard, such as `https://picket.example.com`.
    url: String,
    /// Sign in as this local user without a browser. The password is read from standard input.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// PEM file of the CA that issued the dashboard's certificate.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Opens a session and saves it. The link has only the hash of the session's secret.
///
/// # Errors
/// Returns an error if the dashboard does not answer or refuses the user.
pub async fn login(options: &LoginOptions) -> anyhow::Result<()> {
    let ca_pem = options.ca_file.as_ref().map(|file| {
        picket_files::read_text(file).with_context(|| format!("{}: cannot be read", file.display()))
    });
    let saved = SavedLogin {
        url: options.url.clone(),
        token: secret::generate(),
        ca_pem: ca_pem.transpose()?.unwrap_or_default(),
    };
    let login = Login::new(&saved)?;
    let session = open_session(&login, &secret::hash(&saved.token), options.user.as_deref())
        .await
        .with_context(|| login.url.clone())?;
    saved.write()?;
    let (url, name, until) = (&login.url, &session.name, session.expires_at);
    if options.json {
        let report = serde_json::json!({ "url": url, "name": name, "expires_at": until });
        return super::print_json(&report);
    }
    println!("signed in to {url} as {name} until {}", until.to_rfc3339());
    Ok(())
}

async fn open_session(login: &Login, hash: &str, user: Option<&str>) -> anyhow::Result<Session> {
    // Nobody should type a password for an address that has no sign-in.
    read_session(login).await?;
    let path = format!("{}?terminal={hash}", api::SIGN_IN);
    if let Some(name) = user {
        let (name, password) = (api::encode(name), api::encode(&read_password()?));
        let request = login
            .request(Method::POST, &path)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(format!("name={name}&password={password}"));
        session::send(request).await?;
    } else {
        eprintln!(
            "Open this link, and check that the page shows the code {}:\n\n    {}{path}\n",
            secret::short_code(hash),
            login.url
        );
    }
    let opened = async {
        loop {
            if let Some(session) = read_session(login).await? {
                return anyhow::Ok(session);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(BROWSER_TIMEOUT, opened)
        .await
        .context("nobody signed in within ten minutes; try again")?
}

async fn read_session(login: &Login) -> anyhow::Result<Option<Session>> {
    let answer = session::exchange(login.request(Method::GET, api::SESSION)).await?;
    let no_sign_in = "there is no dashboard with sign-in at this address";
    match answer.status {
        200 => serde_json::from_slice(&answer.body)
            .map(Some)
            .context(no_sign_in),
        401 => Ok(None),
        404 => anyhow::bail!(no_sign_in),
        _ => anyhow::bail!(session::describe_refusal(&answer)),
    }
}

fn read_password() -> anyhow::Result<String> {
    anyhow::ensure!(
        !std::io::stdin().is_terminal(),
        "--user reads the password from a pipe, because a terminal would show it; leave --user \
         out to use the browser"
    );
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Forgets the saved session, and ends it at the dashboard.
///
/// # Errors
/// Returns an error if the file cannot be removed, or the session could not be ended.
pub async fn logout(json: bool) -> anyhow::Result<()> {
    let saved = SavedLogin::read();
    if let Some(file) = session::file().filter(|file| file.exists()) {
        std::fs::remove_file(&file)
            .with_context(|| format!("{}: cannot be removed", file.display()))?;
    }
    let saved = saved.ok().flatten();
    let login = saved.as_ref().map(Login::new).transpose()?;
    if let Some(login) = &login {
        let ended = session::send(login.request(Method::POST, api::SIGN_OUT)).await;
        ended.with_context(|| {
            format!(
                "the session is forgotten here, but stays valid at {} until it expires",
                login.url
            )
        })?;
    }
    let url = login.map(|login| login.url);
    if json {
        return super::print_json(&serde_json::json!({ "url": url }));
    }
    match url {
        Some(url) => println!("signed out of {url}"),
        None => println!("not signed in"),
    }
    Ok(())
}
