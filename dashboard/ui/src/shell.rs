//! The frame around every page: the top bar, the navigation and the footer.

use crate::app::{Connection, allows, app};
use crate::controls::button;
use crate::dialog::{announce, dialog};
use crate::http::{self, Request};
use crate::strip::strip;
use crate::time::moment;
use crate::widgets::{anchor, block, link, live, nothing, paragraph, problem, prose, span, term};
use crate::{keys, pages, router};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_presentation::address::Page;

/// The pages, each with its title and the key that opens it after `g`.
pub const SECTIONS: [(Page, &str, &str); 15] = [
    (Page::Overview, "Overview", "o"),
    (Page::Incidents, "Incidents", "i"),
    (Page::Approvals, "Approvals", "p"),
    (Page::Savings, "Savings", "v"),
    (Page::Findings, "Risks", "f"),
    (Page::Report, "Report", "r"),
    (Page::Ask, "Ask", "q"),
    (Page::Clusters, "Clusters", "c"),
    (Page::Services, "Services", "s"),
    (Page::Agents, "Agents and policy", "a"),
    (Page::Freezes, "Freezes and caps", "z"),
    (Page::Mutes, "Mutes", "m"),
    (Page::Actions, "Actions", "l"),
    (Page::Audit, "Audit", "u"),
    (Page::Access, "Access", "x"),
];

const KEYS: &str = "Keys: g o overview · g i incidents · / search · j k move · enter open · \
                    a approve · d deny";

pub fn shell() -> AnyView {
    router::listen();
    keys::listen();
    crate::live::listen();
    // The server marks the title of a sandbox.
    let product = document().title();
    let is_menu_open = RwSignal::new(false);
    Effect::new(move |_| {
        let address = app().address.get();
        document().set_title(&format!("{product} · {}", page_title(&address.page)));
        is_menu_open.set(false);
    });
    let skip = button("skip", "Skip to the content", || keys::focus("main"));
    let menu = button("menu", "Menu", move || {
        is_menu_open.update(|is_open| *is_open = !*is_open)
    });
    let side = live(move || {
        let class = if is_menu_open.get() {
            "side open"
        } else {
            "side"
        };
        view! { <nav class=class aria-label="Pages">{navigation()}</nav> }.into_any()
    });
    let is_unknown = Memo::new(|_| is_cluster_unknown());
    // Any other page would say that all is well in a cluster that does not exist.
    let shown = Memo::new(move |_| {
        Some(app().page.get()).filter(|page| page.is_history() || !is_unknown.get())
    });
    let page = live(move || {
        let page = shown.get();
        untrack(|| page.map_or_else(nothing, pages::show))
    });
    let unknown = live(move || {
        if is_unknown.get() {
            unknown_cluster()
        } else {
            nothing()
        }
    });
    let content = vec![live(warnings), unknown, page];
    let notice = live(|| paragraph("", &app().notice.get()));
    view! {
        <div class="shell">
            {skip}
            {side}
            <header>{menu}{strip()}</header>
            <main tabindex="-1">{content}</main>
            <footer>{span("keys", KEYS)}<div class="notice" role="status">{notice}</div></footer>
        </div>
        {dialog()}
    }
    .into_any()
}

fn is_cluster_unknown() -> bool {
    let is_current = app()
        .status
        .with(|status| status.clock.now_ms > 0 && status.clock.fault.is_empty());
    is_current && app().counts().is_none()
}

fn unknown_cluster() -> AnyView {
    let text = format!(
        "There is no cluster “{}”, or your role does not cover it.",
        app().cluster.get()
    );
    let all = button("", "Show all clusters", || router::select_cluster(""));
    block("stack", vec![problem(&text), block("answers", vec![all])])
}

fn page_title(page: &Page) -> String {
    match page {
        Page::Incident(id) | Page::Action(id) | Page::Agent(id, _) => id.clone(),
        _ => SECTIONS
            .into_iter()
            .find(|section| section.0 == *page)
            .map_or("Not found", |section| section.1)
            .to_owned(),
    }
}

fn navigation() -> AnyView {
    let current = app().page.with(Page::section);
    let counts = app().counts().unwrap_or_default();
    let is_admin = app().me.with(|me| allows(&me.can, "access"));
    let mut parts = vec![link("logo", "/", "Picket")];
    for (page, title, _) in SECTIONS {
        let mut count = nothing();
        match page {
            Page::Access if !is_admin => continue,
            Page::Clusters => parts.push(paragraph("small quiet", "Fleet")),
            Page::Agents => parts.push(paragraph("small quiet", "Control")),
            Page::Incidents if counts.incidents_open > 0 => {
                count = span("tag bad", &counts.incidents_open.to_string())
            }
            Page::Approvals if counts.approvals > 0 => {
                count = span("tag asks", &counts.approvals.to_string())
            }
            _ => {}
        }
        parts.push(anchor(
            "",
            page.href(),
            page == current,
            vec![title.into_any(), count],
        ));
    }
    parts.push(account());
    block("", parts)
}

fn account() -> AnyView {
    let me = app().me.get();
    if !me.is_signed_in {
        let explanation = "Sign-in is off. Every command is recorded under this name.";
        return block("account", vec![term("quiet", &me.name, explanation)]);
    }
    let explanation = if me.is_limited {
        "Your role covers only some clusters, namespaces or agents. You see only those."
    } else {
        "Your commands are recorded under this name."
    };
    let name = term("quiet", &me.name, explanation);
    block("account", vec![name, button("plain", "Sign out", sign_out)])
}

fn sign_out() {
    spawn_local(async {
        match Request::post("/auth/sign-out", &()).send().await {
            Ok(_) => {
                crate::drafts::clear();
                http::leave_for(http::SIGN_IN);
            }
            Err(why) => announce(why),
        }
    });
}

/// Shows why the page may be wrong or unsafe.
fn warnings() -> AnyView {
    let clock = app().status.with(|status| status.clock.clone());
    let stale = match app().connection.get() {
        Connection::Connecting => String::new(),
        Connection::Live => clock.fault,
        Connection::Lost if clock.now_ms == 0 => "Not connected. Trying again…".to_owned(),
        Connection::Lost => format!(
            "Disconnected. Showing data from {}; reconnecting…",
            moment(clock.now_ms)
        ),
    };
    let warning = app().me.with(|me| me.warning.clone());
    let late = app()
        .status
        .with(|status| status.freshness.lateness.clone());
    if stale.is_empty() && warning.is_empty() && late.is_empty() {
        return nothing();
    }
    let notes = vec![
        prose("note bad", &warning),
        paragraph("note asks", &stale),
        prose("note asks", &late),
    ];
    view! { <div class="stack" role="status">{notes}</div> }.into_any()
}
