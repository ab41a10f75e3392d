//! `picket user add | ls | rm` and `picket token create | ls | revoke`.

use super::{current_user, print_json, table};
use crate::setup::session::{Login, read_json, send};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator::tls::TlsIdentity;
use picket_core::access::{AccessChange, Subject};
use picket_core::config::Span;
use picket_sign_in::api::{self, NewServiceToken, NewUser, Secret, ServiceToken, User};
use picket_sign_in::client::SignInClient;
use reqwest::{Method, RequestBuilder};
use serde_json::json;

/// Manage the users who sign in with a password.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum UserCommand {
    /// Add a user, and print the one-time link with which they choose a password.
    Add {
        /// Name of the user.
        name: String,
        /// Group of the user. Repeat it for several.
        #[arg(long, value_name = "NAME")]
        group: Vec<String>,
        /// Replace the password of an existing user, and end their sessions.
        #[arg(long)]
        reset: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the local users.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove a local user and their roles. For a user of the provider, end all sessions.
    Rm {
        /// Name of the user.
        name: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Manage the tokens with which scripts sign in.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it once. It acts as `service:NAME`.
    Create {
        /// Name of the token.
        name: String,
        /// How long the token is valid, at most `366d`.
        #[arg(long, default_value = "90d", value_name = "TIME")]
        expires: Span,
        /// Create a token that reads with your own roles and can change nothing, for at most `90d`.
        #[arg(long)]
        read_only: bool,
        /// Create a read-only token with which an assistant can also suggest actions. People approve them.
        #[arg(long, conflicts_with = "read_only")]
        suggest: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the tokens, without their secrets.
    Ls {
        /// List your tokens that read or suggest; for an admin, those of all users.
        #[arg(long, visible_alias = "suggest")]
        read_only: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Revoke a token at once. A service token loses its roles.
    Revoke {
        /// Name of the token.
        name: String,
        /// Revoke a token that reads or suggests. An admin names another user's as `USER/NAME`.
        #[arg(long, visible_alias = "suggest")]
        read_only: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Starts a request to the sign-in process: through the dashboard, or with the user's certificate.
fn request(wiring: &Wiring, method: Method, path: &str) -> anyhow::Result<RequestBuilder> {
    if let Some(login) = Login::active() {
        return Ok(login.request(method, path));
    }
    let sign_in = &wiring.config.sign_in;
    anyhow::ensure!(
        sign_in.is_on(),
        "sign-in is off: set sign_in.enabled and start `picket sign-in` (docs/guides/sign-in.md)"
    );
    let tls = TlsIdentity::read(wiring.pki_dir(), &current_user())?.client_config()?;
    let request = SignInClient::new(&sign_in.address, tls)?.request(method, path);
    Ok(request.header("x-picket", "1"))
}

async fn remove(wiring: &Wiring, path: &str, name: &str, json: bool) -> anyhow::Result<()> {
    send(request(wiring, Method::DELETE, path)?.query(&[("name", name)])).await?;
    if json {
        return print_json(&json!({ "removed": name }));
    }
    println!("{name} is signed out and removed; `picket role ls` shows any roles that remain");
    Ok(())
}

/// Runs `picket user`.
///
/// # Errors
/// Returns an error if the sign-in process does not answer or refuses.
pub async fn run_user(wiring: &Wiring, command: &UserCommand) -> anyhow::Result<()> {
    manage_users(wiring, command).await.context("sign-in")
}

async fn manage_users(wiring: &Wiring, command: &UserCommand) -> anyhow::Result<()> {
    match command {
        UserCommand::Add {
            name,
            group,
            reset,
            json,
        } => {
            let new = NewUser {
                name: name.clone(),
                groups: group.clone(),
                reset: *reset,
            };
            let request = request(wiring, Method::POST, api::USERS)?.json(&new);
            let Secret {
                secret,
                expires_at,
                roles,
            } = read_json::<Secret>(request).await?;
            if *json {
                let report = json!({ "name": name, "link": secret, "expires_at": expires_at });
                return print_json(&report);
            }
            let until = expires_at.to_rfc3339();
            eprintln!("Send this link to {name}. It works once, until {until}. {roles}");
            println!("{secret}");
        }
        UserCommand::Ls { json } => {
            let users: Vec<User> = read_json(request(wiring, Method::GET, api::USERS)?).await?;
            if *json {
                return print_json(&users);
            }
            let row = |user: User| {
                let password = if user.has_password { "set" } else { "not set" };
                let groups = user.groups.join(",");
                [user.name, groups, password.to_owned(), user.created_by]
            };
            let rows: Vec<_> = users.into_iter().map(row).collect();
            let header = ["USER", "GROUPS", "PASSWORD", "CREATED BY"];
            table::print(header, &rows, "no local users");
        }
        UserCommand::Rm { name, json } => {
            // For a user who has signed in, the sign-in process does this.
            if Login::active().is_none() {
                revoke_roles_of_local_user(wiring, name).await?;
            }
            remove(wiring, api::USERS, name, *json).await?;
        }
    }
    Ok(())
}

async fn revoke_roles_of_local_user(wiring: &Wiring, name: &str) -> anyhow::Result<()> {
    let users: Vec<User> = read_json(request(wiring, Method::GET, api::USERS)?).await?;
    if users.iter().all(|user| user.name != name) {
        return Ok(());
    }
    revoke_roles(wiring, Subject::User(name.to_owned())).await
}

async fn revoke_roles(wiring: &Wiring, subject: Subject) -> anyhow::Result<()> {
    let client = super::user_client(wiring)?;
    for binding in client.roles().await?.bindings.all {
        if binding.subject == subject {
            let change = AccessChange::RevokeRole { binding };
            super::submit_with_client(&client, change.into()).await?;
        }
    }
    Ok(())
}

/// Runs `picket token`.
///
/// # Errors
/// Returns an error if the sign-in process does not answer or refuses.
pub async fn run_token(wiring: &Wiring, command: &TokenCommand) -> anyhow::Result<()> {
    manage_tokens(wiring, command).await.context("sign-in")
}

async fn manage_tokens(wiring: &Wiring, command: &TokenCommand) -> anyhow::Result<()> {
    let path = |read_only| {
        if read_only {
            api::READ_ONLY_TOKENS
        } else {
            api::TOKENS
        }
    };
    match command {
        TokenCommand::Create {
            name,
            expires,
            read_only,
            suggest,
            json,
        } => {
            anyhow::ensure!(
                !(*read_only || *suggest) || Login::active().is_some(),
                "a read-only token belongs to a user: run `picket login URL`, and leave out --config"
            );
            let new = NewServiceToken {
                name: name.clone(),
                lifetime_ms: expires.ms(),
            };
            let path = if *suggest {
                api::SUGGESTING_TOKENS
            } else {
                path(*read_only)
            };
            let request = request(wiring, Method::POST, path)?.json(&new);
            let Secret {
                secret, expires_at, ..
            } = read_json::<Secret>(request).await?;
            if *json {
                let report = json!({ "name": name, "token": secret, "expires_at": expires_at });
                return print_json(&report);
            }
            let rights = if *suggest {
                "can read what you can, and suggest actions where you are an operator".to_owned()
            } else if *read_only {
                "can read what you can".to_owned()
            } else {
                format!("has the roles of service:{name}")
            };
            eprintln!(
                "The token is shown only now, and expires at {}. It {rights}.",
                expires_at.to_rfc3339()
            );
            println!("{secret}");
        }
        TokenCommand::Ls { read_only, json } => {
            let request = request(wiring, Method::GET, path(*read_only))?;
            let tokens: Vec<ServiceToken> = read_json(request).await?;
            if *json {
                return print_json(&tokens);
            }
            let row = |token: ServiceToken| {
                let mark = if token.may_suggest { " (suggests)" } else { "" };
                [
                    token.name + mark,
                    token.expires_at.to_rfc3339(),
                    token.created_by,
                ]
            };
            let rows: Vec<_> = tokens.into_iter().map(row).collect();
            let header = ["TOKEN", "EXPIRES", "CREATED BY"];
            let kind = if *read_only { "read-only" } else { "service" };
            table::print(header, &rows, &format!("no {kind} tokens"));
        }
        TokenCommand::Revoke {
            name,
            read_only,
            json,
        } => {
            remove(wiring, path(*read_only), name, *json).await?;
            // The sign-in process revokes the roles only for a user who has signed in.
            if !read_only && Login::active().is_none() {
                let revoked = revoke_roles(wiring, Subject::Service(name.clone())).await;
                revoked
                    .context("the token is revoked, but not its roles: run `picket role revoke`")?;
            }
        }
    }
    Ok(())
}
