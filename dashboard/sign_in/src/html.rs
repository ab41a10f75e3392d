//! The pages. They use the dashboard's style sheet.

use crate::accounts::{Identity, Source};
use crate::api;
use crate::confirmation::Pending;
use crate::failure::Failure;
use crate::purpose::Purpose;
use crate::secret;
use axum::response::{Html, IntoResponse as _, Response};
use html_escape::encode_quoted_attribute as escape;

pub(crate) const SCRIPT_PATH: &str = "/auth/set-password.js";
/// Moves the one-time code from the address into the form, and out of the browser's history.
pub(crate) const SCRIPT: &str = r#"if (location.hash) {
  document.querySelector("[name=code]").value = location.hash.slice(1);
  document.getElementById("code").hidden = true;
  history.replaceState(null, "", location.pathname);
}
"#;

/// `body` must be escaped already. A failure sets the status, and is shown above the body.
fn page(title: &str, failure: Option<&Failure>, body: &str) -> Response {
    let alert = failure.map_or_else(String::new, |failure| {
        let why = escape(&failure.why);
        format!(r#"<p class="bad break" role="alert">{why}</p>"#)
    });
    let html = format!(
        r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{title} · Picket</title>
<link rel="icon" href="/icon.svg">
<link rel="stylesheet" href="/style.css">
<main class="gatehouse"><h1>{title}</h1>{alert}{body}</main>
</html>
"#
    );
    let status = failure.map(|failure| failure.status).unwrap_or_default();
    (status, Html(html)).into_response()
}

fn field(label: &str, attributes: &str) -> String {
    format!(r#"<label class="field"><span>{label}</span><input {attributes} required></label>"#)
}

fn provider_form(action: &str, label: &str) -> String {
    format!(
        r#"<form class="form" method="post" action="{}">
<button id="provider" class="primary" name="with" value="provider">{}</button></form>"#,
        escape(action),
        escape(label)
    )
}

fn name_field(name: &str) -> String {
    let attributes = format!(
        r#"name="name" value="{}" autocomplete="username" autocapitalize="none""#,
        escape(name)
    );
    field("Name", &attributes)
}

fn new_password_fields() -> String {
    let secret =
        |name: &str| format!(r#"name="{name}" type="password" autocomplete="new-password""#);
    let fields = [
        field("New password (12 characters or more)", &secret("password")),
        field("New password again", &secret("repeated")),
    ];
    fields.concat()
}

fn password_form(action: &str, name: &str, label: &str) -> String {
    format!(
        r#"<form class="form" method="post" action="{}">{}{}
<button id="local" class="primary">{label}</button></form>"#,
        escape(action),
        name_field(name),
        field(
            "Password",
            r#"name="password" type="password" autocomplete="current-password""#
        ),
    )
}

/// The ways to sign in.
pub(crate) struct Methods<'a> {
    pub provider_host: Option<&'a str>,
    pub has_local_users: bool,
    pub awaits_first_admin: bool,
}

pub(crate) fn sign_in(
    action: &str,
    purpose: &Purpose,
    methods: &Methods<'_>,
    failure: Option<&Failure>,
) -> Response {
    let (title, mut body) = match purpose {
        Purpose::Terminal { hash } => (
            "Sign in a terminal",
            format!(
                "<p>Go on only if you have just run <code>picket login</code> and it shows the \
                 code <strong>{}</strong>. That terminal will act in your name.</p>",
                secret::short_code(hash)
            ),
        ),
        _ => ("Sign in to Picket", String::new()),
    };
    if let Some(host) = methods.provider_host {
        body += &provider_form(action, &format!("Sign in with {host}"));
    }
    if methods.has_local_users {
        body += &password_form(action, "", "Sign in");
        body += &format!(
            r#"<p><a href="{}">Change your password</a></p>"#,
            api::CHANGE_PASSWORD
        );
    }
    if methods.awaits_first_admin {
        body += "<p class=\"quiet\">The first admin's one-time link is in the file \
                 <code>sign_in/first-admin-link</code> in the data folder of the sign-in \
                 process.</p>";
    }
    page(title, failure, &body)
}

pub(crate) fn confirm(
    action: &str,
    user: &Identity,
    pending: &Pending,
    next: &str,
    failure: Option<&Failure>,
) -> Response {
    let row = |(label, value): &(&str, String)| {
        format!(
            r#"<dt>{label}</dt><dd class="break">{}</dd>"#,
            escape(value)
        )
    };
    let facts: String = pending.facts.iter().map(row).collect();
    let form = match user.source {
        Source::Provider => provider_form(action, "Sign in again and approve"),
        _ => password_form(action, &user.name, "Approve"),
    };
    let body = format!(
        r#"<dl>{facts}</dl><p class="break">To approve this, prove that you are {}.</p>
{form}<p><a href="{}">Cancel</a></p>"#,
        escape(&user.name),
        escape(next)
    );
    page("Confirm your approval", failure, &body)
}

pub(crate) fn set_password(code: &str, failure: Option<&Failure>) -> Response {
    let code = format!(r#"name="code" value="{}" autocomplete="off""#, escape(code));
    let body = format!(
        r#"<form class="form" method="post" action="{}"><div id="code">{}</div>{}
<button id="local" class="primary">Set the password</button></form>
<script src="{SCRIPT_PATH}"></script>"#,
        api::SET_PASSWORD,
        field("Code (what follows # in your link)", &code),
        new_password_fields(),
    );
    page("Choose a password", failure, &body)
}

pub(crate) fn change_password(name: &str, failure: Option<&Failure>) -> Response {
    let body = format!(
        r#"<p>Your other sessions and your read-only tokens end.</p>
<form class="form" method="post" action="{}">{}{}{}
<button id="local" class="primary">Change the password</button></form>
<p><a href="/">Cancel</a></p>"#,
        api::CHANGE_PASSWORD,
        name_field(name),
        field(
            "Present password",
            r#"name="present" type="password" autocomplete="current-password""#
        ),
        new_password_fields(),
    );
    page("Change your password", failure, &body)
}

/// Returns a page with one sentence and a link to the dashboard.
pub(crate) fn notice(title: &str, sentence: &str) -> Response {
    let body = format!(
        r#"<p class="break">{}</p><p><a href="/">Open the dashboard</a></p>"#,
        escape(sentence)
    );
    page(title, None, &body)
}

pub(crate) fn failed(failure: &Failure) -> Response {
    let link = r#"<p><a href="/">Open the dashboard</a></p>"#;
    page("That did not work", Some(failure), link)
}
