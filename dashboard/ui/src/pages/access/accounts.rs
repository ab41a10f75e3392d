//! The local users and the service tokens, which the sign-in process keeps.

use super::names;
use crate::app::app;
use crate::controls::{button, copy_button, options};
use crate::dialog::{Field, Question};
use crate::http::{Request, parse};
use crate::remote::{Refresh, remote};
use crate::table::table;
use crate::time::{DAY_MS, day, time_of_day};
use crate::widgets::{self, block, live, nothing, panel, paragraph, span};
use leptos::prelude::*;
use picket_dashboard_api::routes::encode;
use serde::{Deserialize, Serialize};

// The sign-in crate defines these paths and messages, but does not compile for a browser.
const USERS: &str = "/auth/api/users";
const TOKENS: &str = "/auth/api/tokens";
const CHANGE_PASSWORD: &str = "/auth/change-password";

#[derive(Deserialize)]
struct User {
    name: String,
    groups: Vec<String>,
    has_password: bool,
}

#[derive(Serialize)]
struct NewUser {
    name: String,
    groups: Vec<String>,
    reset: bool,
}

#[derive(Deserialize)]
struct ServiceToken {
    name: String,
    expires_at: i64,
    created_by: String,
}

#[derive(Serialize)]
struct NewServiceToken {
    name: String,
    lifetime_ms: i64,
}

#[derive(Deserialize)]
struct Secret {
    secret: String,
    expires_at: i64,
    #[serde(default)]
    roles: String,
}

/// Holds the answer with a new link or token.
type Issued = RwSignal<String>;

pub fn panels() -> AnyView {
    let (link, token): (Issued, Issued) =
        (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let users = vec![
        remote(
            || USERS.to_owned(),
            Refresh::Periodically,
            move |users: Vec<User>| user_table(&users, link),
        ),
        secret(
            link,
            "Send this link to the user, who chooses a password with it.",
        ),
        block(
            "answers",
            vec![button("", "Add a user…", move || ask_to_add_user(link))],
        ),
    ];
    let tokens = vec![
        remote(|| TOKENS.to_owned(), Refresh::Periodically, token_table),
        secret(token, "Copy this token."),
        block(
            "answers",
            vec![button("", "Create a token…", move || {
                ask_to_create_token(token)
            })],
        ),
    ];
    block(
        "halves",
        vec![panel("Local users", users), panel("Service tokens", tokens)],
    )
}

fn secret(issued: Issued, advice: &'static str) -> AnyView {
    live(move || {
        let Ok(issued) = parse::<Secret>(&issued.get()) else {
            return nothing();
        };
        let (day, time) = (day(issued.expires_at), time_of_day(issued.expires_at));
        let text = format!("{advice} It is shown only now, and expires on {day} at {time}.");
        block(
            "note",
            vec![
                paragraph("", &text),
                paragraph("code", &issued.secret),
                copy_button("Copy", &issued.secret),
                paragraph("strong", &issued.roles),
            ],
        )
    })
}

fn remove_button(path: &str, name: &str, verb: &'static str, explanation: &'static str) -> AnyView {
    let (url, heading) = (
        format!("{path}?name={}", encode(name)),
        format!("{verb} {name}?"),
    );
    button("", &format!("{verb}…"), move || {
        let url = url.clone();
        Question::new(&heading, verb, explanation, move |_| Request::delete(&url)).ask();
    })
}

fn user_table(users: &[User], link: Issued) -> AnyView {
    let rows = users.iter().map(|user| {
        let (name, groups) = (user.name.clone(), user.groups.clone());
        let reset = button("", "New link…", move || {
            let body = NewUser {
                name: name.clone(),
                groups: groups.clone(),
                reset: true,
            };
            let explanation = "The password and all sessions end. The link sets a new password.";
            let heading = format!("Reset the password of {name}?");
            let mut question = Question::new(&heading, "Reset", explanation, move |_| {
                Request::post(USERS, &body)
            });
            question.answer = Some(link);
            question.ask();
        });
        let remove = remove_button(
            USERS,
            &user.name,
            "Remove",
            "The user can no longer sign in, and loses the roles of this name.",
        );
        let is_own = app().me.with(|me| me.name == format!("user:{}", user.name));
        let answers = if is_own {
            vec![widgets::link("button", CHANGE_PASSWORD, "Change password")]
        } else {
            vec![reset, remove]
        };
        vec![
            span("", &user.name),
            span("", &user.groups.join(", ")),
            span(
                "quiet",
                if user.has_password {
                    "set"
                } else {
                    "not chosen yet"
                },
            ),
            block("answers", answers),
        ]
    });
    let empty = "There is no local user. Users of an identity provider are not listed here.";
    table(
        &["Name", "Groups", "Password", "Change"],
        rows.collect(),
        empty,
    )
}

fn ask_to_add_user(link: Issued) {
    let explanation =
        "You get a one-time link for the user. Give the user or one of their groups a role, too.";
    let mut question = Question::new("Add a local user", "Add", explanation, |answers| {
        let body = NewUser {
            name: answers[0].trim().to_owned(),
            groups: names(&answers[1]),
            reset: false,
        };
        Request::post(USERS, &body)
    });
    question.answer = Some(link);
    question
        .field(Field::RequiredText("Name"))
        .field(Field::Text("Groups"))
        .ask();
}

fn token_table(tokens: Vec<ServiceToken>) -> AnyView {
    let rows = tokens.iter().map(|token| {
        vec![
            span("", &token.name),
            span("nowrap", &day(token.expires_at)),
            span("quiet", &token.created_by),
            remove_button(
                TOKENS,
                &token.name,
                "Revoke",
                "Scripts that use this token stop working, and its roles are revoked.",
            ),
        ]
    });
    let empty = "There is no service token. A script needs one to use the dashboard's address.";
    table(
        &["Name", "Expires", "Created by", "Change"],
        rows.collect(),
        empty,
    )
}

fn ask_to_create_token(token: Issued) {
    let explanation = "A service can never approve, judge, promote or resume, whatever its role.";
    let mut question = Question::new("Create a service token", "Create", explanation, |answers| {
        let body = NewServiceToken {
            name: answers[0].trim().to_owned(),
            lifetime_ms: answers[1].parse::<i64>().unwrap_or(1) * DAY_MS,
        };
        Request::post(TOKENS, &body)
    });
    question.answer = Some(token);
    let lifetimes = options(&[("30", "30 days"), ("1", "1 day"), ("90", "90 days")]);
    question
        .field(Field::RequiredText("Name"))
        .field(Field::Selection("Valid for", lifetimes))
        .ask();
}
