//! For admins: who has which role, and which changes need a second admin.

mod accounts;

use crate::app::{allows, app};
use crate::controls::{button, options};
use crate::dialog::{Field, Question};
use crate::http::{Request, request_id};
use crate::remote::{Refresh, UNKNOWN, remote};
use crate::table::table;
use crate::time::timestamp;
use crate::widgets::{block, link, live, nothing, panel, paragraph, prose, span, title};
use leptos::prelude::*;
use picket_dashboard_api::access::{
    AccessPage, Binding, BindingRequest, SecondAdmin, SecondAdminRequest,
};
use picket_dashboard_api::routes::{self, Role};
use picket_dashboard_presentation::address::Page;

/// The roles with their names and what each adds to the one before it.
const ROLES: [(Role, &str, &str); 4] = [
    (Role::Viewer, "viewer", "viewer: reads, and may STOP"),
    (
        Role::Approver,
        "approver",
        "approver: also approves and judges",
    ),
    (
        Role::Operator,
        "operator",
        "operator: also undoes, demotes, tightens and resumes",
    ),
    (
        Role::Admin,
        "admin",
        "admin: also promotes, loosens and gives roles",
    ),
];

const TWO_MUST_REMAIN: &str = "Some changes need two admins. If only one remains, nobody can confirm \
                               them without a certificate.";

pub fn page() -> Vec<AnyView> {
    let is_admin = Memo::new(|_| app().me.with(|me| allows(&me.can, "access")));
    let content = live(move || match is_admin.get() {
        true => block("stack", untrack(for_admins)),
        false if app().me.with(|me| me.name.is_empty()) => paragraph("empty", UNKNOWN),
        false => paragraph("empty", "Only an admin can see and change who has access."),
    });
    vec![title("", "Access"), content]
}

fn for_admins() -> Vec<AnyView> {
    let is_signed_in = Memo::new(|_| app().me.with(|me| me.is_signed_in));
    vec![
        remote(
            || routes::ACCESS.path.to_owned(),
            Refresh::Periodically,
            access,
        ),
        live(move || {
            if is_signed_in.get() {
                accounts::panels()
            } else {
                nothing()
            }
        }),
    ]
}

fn access(page: AccessPage) -> AnyView {
    let headers = ["Who", "Role", "Clusters", "Namespaces", "Agents", "Change"];
    let empty = "Nobody has a role. Without one, a user who signs in has no access.";
    let needs_two = page.second_admin != SecondAdmin::default();
    let rows = page.bindings.iter().map(|one| binding_row(one, needs_two));
    let warnings = page.warnings.iter().map(|text| prose("mark asks", text));
    let bindings = vec![
        table(&headers, rows.collect(), empty),
        block("tight", warnings.collect()),
        block("answers", vec![button("", "Give a role…", ask_to_bind)]),
    ];
    let uses = page.certificates.iter().map(|used| {
        vec![
            span("", &used.name),
            link(
                "",
                &Page::Audit.with("q", &used.name).href(),
                &used.commands.to_string(),
            ),
            timestamp(used.last_at_ms),
        ]
    });
    let certificates = vec![
        paragraph(
            "quiet",
            "A user's certificate works without signing in, as an admin unless a role narrows it.",
        ),
        table(
            &["Certificate", "Commands", "Last use"],
            uses.collect(),
            "No certificate has sent a command.",
        ),
    ];
    let more = vec![
        panel("Use of certificates", certificates),
        second_admin(page.second_admin),
    ];
    block(
        "stack",
        vec![panel("Roles", bindings), block("halves", more)],
    )
}

fn role_name(role: Role) -> &'static str {
    ROLES
        .into_iter()
        .find(|known| known.0 == role)
        .map_or("", |known| known.1)
}

fn scope(names: &[String]) -> String {
    if names.is_empty() {
        "all".to_owned()
    } else {
        names.join(", ")
    }
}

/// Splits a list that is written with commas or spaces.
fn names(text: &str) -> Vec<String> {
    let names = text.split([',', ' ']).filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

fn binding_row(binding: &Binding, needs_two: bool) -> Vec<AnyView> {
    let revoked = binding.clone();
    vec![
        span("", &binding.subject),
        span("", role_name(binding.role)),
        span("", &scope(&binding.clusters)),
        span("", &scope(&binding.namespaces)),
        span("", &scope(&binding.agents)),
        button("", "Revoke…", move || ask_to_unbind(&revoked, needs_two)),
    ]
}

fn ask_to_bind() {
    let request_id = request_id();
    let explanation = "Write user:NAME, group:NAME or service:NAME. An empty list means all.";
    let mut question = Question::new(
        "Give a role",
        "Give the role",
        explanation,
        move |answers| {
            let role = ROLES.into_iter().find(|known| known.1 == answers[1]);
            let binding = Binding {
                subject: answers[0].trim().to_owned(),
                role: role.map_or(Role::Viewer, |known| known.0),
                clusters: names(&answers[2]),
                namespaces: names(&answers[3]),
                agents: names(&answers[4]),
            };
            let request_id = request_id.clone();
            Request::post(
                routes::BIND.path,
                &BindingRequest {
                    request_id,
                    binding,
                },
            )
        },
    );
    question.fields = vec![
        Field::RequiredText("Who"),
        Field::Selection("Role", options(&ROLES.map(|(_, name, text)| (name, text)))),
        Field::Text("Clusters"),
        Field::Text("Namespaces"),
        Field::Text("Agents"),
    ];
    question.ask();
}

fn ask_to_unbind(binding: &Binding, needs_two: bool) {
    let body = BindingRequest {
        request_id: request_id(),
        binding: binding.clone(),
    };
    let explanation = "The session of a user who has no other role ends.";
    let mut question = Question::new("Revoke this role?", "Revoke", explanation, move |_| {
        Request::post(routes::UNBIND.path, &body)
    });
    question.facts = vec![
        ("Who", binding.subject.clone()),
        ("Role", role_name(binding.role).to_owned()),
        ("Clusters", scope(&binding.clusters)),
        ("Namespaces", scope(&binding.namespaces)),
        ("Agents", scope(&binding.agents)),
    ];
    if needs_two && binding.role == Role::Admin {
        TWO_MUST_REMAIN.clone_into(&mut question.warning);
    }
    question.ask();
}

fn second_admin(now: SecondAdmin) -> AnyView {
    let switches = [
        (
            "Loosening a policy",
            now.loosen_policy,
            SecondAdmin {
                loosen_policy: !now.loosen_policy,
                ..now
            },
        ),
        (
            "Giving a role",
            now.grant_role,
            SecondAdmin {
                grant_role: !now.grant_role,
                ..now
            },
        ),
        (
            "Raising a phase",
            now.raise_phase,
            SecondAdmin {
                raise_phase: !now.raise_phase,
                ..now
            },
        ),
    ];
    let rows = switches.map(|(change, is_on, required)| {
        let (state, label, heading) = if is_on {
            ("two admins", "Need one…", "Let one admin do this?")
        } else {
            ("one admin", "Need two…", "Need two admins for this?")
        };
        let switch = button("", label, move || {
            let body = SecondAdminRequest {
                request_id: request_id(),
                required,
                seen: Some(now),
            };
            let explanation = "Going back from two admins to one needs a second admin, too.";
            let mut question = Question::new(heading, "Change", explanation, move |_| {
                Request::post(routes::SECOND_ADMIN.path, &body)
            });
            question.facts = vec![("Change", change.to_owned())];
            question.ask();
        });
        vec![span("", change), span("", state), switch]
    });
    panel(
        "Second admin",
        vec![table(&["What", "Needs", "Change"], rows.into(), "")],
    )
}
