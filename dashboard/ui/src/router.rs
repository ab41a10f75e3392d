//! Keeps the browser's address and the shown page in step, without loading the document again.

use crate::app::app;
use crate::keys;
use leptos::ev;
use leptos::prelude::*;
use picket_dashboard_presentation::address::{Address, Page};
use wasm_bindgen::{JsCast as _, JsValue};
use web_sys::{Element, MouseEvent};

thread_local! {
    /// The server puts the path of the dashboard's address before the links of the document.
    static BASE: String = {
        let icon = document().query_selector("link[rel=icon]").ok().flatten();
        let href = icon.and_then(|icon| icon.get_attribute("href")).unwrap_or_default();
        href.trim_end_matches("/icon.svg").to_owned()
    };
}

/// Returns what the browser must ask for to reach a path of the dashboard. Other URLs stay.
pub fn url_of(path: &str) -> String {
    match path.starts_with('/') {
        true => BASE.with(|base| format!("{base}{path}")),
        false => path.to_owned(),
    }
}

/// Like [`url_of`] for a link, which keeps the selected cluster also in a new tab.
pub fn href_of(path: &str) -> String {
    let address = Address::parse(path);
    if !path.starts_with('/') || address.page == Page::NotFound {
        return url_of(path);
    }
    url_of(&address.within(&app().cluster.get()).href())
}

fn parse(href: &str) -> Address {
    let rest = BASE.with(|base| href.strip_prefix(base.as_str()));
    let rest = rest.filter(|rest| rest.is_empty() || rest.starts_with(['/', '?', '#']));
    match rest {
        Some(rest) if !rest.starts_with('/') => Address::parse(&format!("/{rest}")),
        rest => Address::parse(rest.unwrap_or(href)),
    }
}

/// Returns the address that the browser shows.
pub fn current() -> Address {
    let location = window().location();
    let parts = [location.pathname(), location.search(), location.hash()];
    parse(&parts.map(|part| part.unwrap_or_default()).concat())
}

/// Follows links and the browser's history for as long as the page is open.
pub fn listen() {
    follow_browser();
    _ = window_event_listener(ev::popstate, |_| follow_browser());
    _ = window_event_listener(ev::click, |event| {
        if let Some(href) = own_link(&event) {
            event.prevent_default();
            go(parse(&href));
        }
    });
}

/// Shows the browser's address, and rewrites a link with a fragment to its path.
fn follow_browser() {
    let address = current();
    if address.page == Page::NotFound {
        app().address.set(address);
    } else {
        replace_exactly(address);
    }
}

/// Returns the target of a plain click on a link to another page of the dashboard.
fn own_link(event: &MouseEvent) -> Option<String> {
    if event.ctrl_key() || event.meta_key() || event.shift_key() || event.alt_key() {
        return None;
    }
    let clicked = event.target()?.dyn_into::<Element>().ok()?;
    let href = clicked.closest("a").ok()??.get_attribute("href")?;
    (href.starts_with('/') && parse(&href).page != Page::NotFound).then_some(href)
}

/// Shows `address` in the selected cluster, and adds it to the history.
pub fn go(address: Address) {
    go_exactly(address.within(&app().cluster.get_untracked()));
}

/// Shows the current page for another cluster, or for all.
pub fn select_cluster(name: &str) {
    go_exactly(untrack(|| filtered("cluster", name)).with("service", ""));
}

fn go_exactly(address: Address) {
    let before = app().address.get_untracked();
    if address == before {
        return;
    }
    if let Ok(history) = window().history() {
        _ = history.push_state_with_url(&JsValue::NULL, "", Some(&url_of(&address.href())));
    }
    // Each of these shows something else at the top of the page.
    let differs = |key| address.get(key) != before.get(key);
    if address.page != before.page || differs("after") || differs("service") {
        keys::focus("main");
        window().scroll_to_with_x_and_y(0.0, 0.0);
    }
    app().address.set(address);
}

/// Shows `address` in place of the current entry of the history.
pub fn replace(address: Address) {
    replace_exactly(address.within(&app().cluster.get_untracked()));
}

fn replace_exactly(address: Address) {
    if let Ok(history) = window().history() {
        _ = history.replace_state_with_url(&JsValue::NULL, "", Some(&url_of(&address.href())));
    }
    app().address.set(address);
}

/// Returns the link to the current list with one filter changed, at its first page.
pub fn filtered(key: &str, value: &str) -> Address {
    app().address.get().with("after", "").with(key, value)
}
