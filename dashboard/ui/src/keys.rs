//! Keyboard shortcuts: `g o`, `g i`, `/`, `j`, `k`, `enter`, `a`, `d`.

use crate::dialog::{CommandKind, Confirmation};
use crate::route;
use crate::store::Store;
use leptos::ev::keydown;
use leptos::prelude::*;
use wasm_bindgen::JsCast as _;
use web_sys::{HtmlElement, KeyboardEvent};

/// Handles key presses for as long as the page is open.
pub fn listen(store: Store) {
    let after_g = StoredValue::new(false);
    let handle = window_event_listener(keydown, move |event| {
        if event.ctrl_key()
            || event.meta_key()
            || event.alt_key()
            || store.ask.with_untracked(Option::is_some)
        {
            return;
        }
        if is_typing(&event) {
            if event.key() == "Escape" {
                blur_target(&event);
            }
            return;
        }
        let key = event.key();
        let after = after_g.get_value();
        after_g.set_value(key == "g");
        match (after, key.as_str()) {
            (true, "o") => route::navigate("#/"),
            (true, "i") => {
                route::navigate("#/incidents");
                move_cursor(store, 0);
            }
            (false, "j") => move_cursor(store, 1),
            (false, "k") => move_cursor(store, -1),
            (false, "Enter") if !is_on_button_or_link(&event) => {
                if let Some(id) = store.cursor.get_untracked() {
                    route::navigate(&route::incident_href(&id));
                }
            }
            (false, "a") => open_approval_dialog(store, CommandKind::Approve),
            (false, "d") => open_approval_dialog(store, CommandKind::Deny),
            (false, "/") => {
                event.prevent_default();
                focus_element("search");
            }
            _ => {}
        }
    });
    on_cleanup(move || handle.remove());
}

fn target_element(event: &KeyboardEvent) -> Option<HtmlElement> {
    event.target()?.dyn_into::<HtmlElement>().ok()
}

fn is_typing(event: &KeyboardEvent) -> bool {
    target_element(event).is_some_and(|element| {
        matches!(element.tag_name().as_str(), "INPUT" | "TEXTAREA" | "SELECT")
    })
}

/// Returns true if the focused element handles Enter itself, so the shortcut must not apply.
fn is_on_button_or_link(event: &KeyboardEvent) -> bool {
    target_element(event)
        .is_some_and(|element| matches!(element.tag_name().as_str(), "BUTTON" | "A" | "SUMMARY"))
}

fn blur_target(event: &KeyboardEvent) {
    if let Some(element) = target_element(event) {
        _ = element.blur();
    }
}

fn focus_element(id: &str) {
    if let Some(element) = document()
        .get_element_by_id(id)
        .and_then(|e| e.dyn_into::<HtmlElement>().ok())
    {
        _ = element.focus();
    }
}

fn move_cursor(store: Store, by: isize) {
    let ids = untrack(|| store.visible_incident_ids());
    if ids.is_empty() {
        return;
    }
    // The user is now navigating the list, so its rows must not move.
    store.incidents.frozen.set(true);
    let now = store
        .cursor
        .get_untracked()
        .and_then(|id| ids.iter().position(|other| *other == id));
    let next = match now {
        None => 0,
        Some(now) => now.saturating_add_signed(by).min(ids.len() - 1),
    };
    store.cursor.set(Some(ids[next].clone()));
    if let Some(row) = document().get_element_by_id(&format!("row-{}", ids[next])) {
        row.scroll_into_view_with_bool(false);
    }
}

/// Opens the dialog for the selected incident's entry if it needs an approval, otherwise for the
/// entry that has waited longest.
fn open_approval_dialog(store: Store, verb: CommandKind) {
    let waiting = untrack(|| store.entries_awaiting_approval());
    let here = untrack(|| store.selected_incident_id());
    let entry = waiting
        .iter()
        .find(|e| Some(&e.incident) == here.as_ref())
        .or_else(|| waiting.first());
    if let Some(entry) = entry {
        store.ask.set(Some(Confirmation::for_entry(
            verb,
            entry,
            store.safety.with_untracked(|s| s.stop.epoch),
        )));
    }
}
