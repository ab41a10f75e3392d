//! Keyboard shortcuts. They work on the elements of the document, so every page has them.

use crate::app::app;
use crate::router;
use crate::shell::SECTIONS;
use leptos::ev;
use leptos::prelude::*;
use wasm_bindgen::JsCast as _;
use web_sys::{Element, HtmlElement, KeyboardEvent};

const ROW: &str = "[data-row]";

/// Handles key presses for as long as the page is open.
pub fn listen() {
    let after_g = StoredValue::new(false);
    _ = window_event_listener(ev::keydown, move |event| {
        let has_modifier = event.ctrl_key() || event.meta_key() || event.alt_key();
        if has_modifier || app().question.with_untracked(Option::is_some) {
            return;
        }
        let key = event.key();
        if let Some(field) = find("input:focus, textarea:focus, select:focus") {
            if key == "Escape" {
                _ = field.blur();
            }
        } else if after_g.get_value() {
            after_g.set_value(false);
            if let Some((page, ..)) = SECTIONS.into_iter().find(|section| section.2 == key) {
                router::go(page.into());
            }
        } else if key == "g" {
            after_g.set_value(true);
        } else if handle(&key, &event).is_some() {
            event.prevent_default();
        }
    });
}

/// Returns `None` if the key means nothing here.
fn handle(key: &str, event: &KeyboardEvent) -> Option<()> {
    match key {
        "/" => find("main input[type=search]")
            .or_else(|| find("header input"))?
            .focus()
            .ok(),
        "j" => move_by(1),
        "k" => move_by(-1),
        "Enter" => press(&find("[data-row]:focus")?.into(), "a, summary"),
        // A key that is held down must not judge one diagnosis after the other.
        "a" | "d" | "r" | "w" if !event.repeat() => {
            let scope = find("[data-row]:focus-within").or_else(|| find("main"))?;
            press(&scope, &format!("[aria-keyshortcuts={key}]"))
        }
        _ => None,
    }
}

fn find(selector: &str) -> Option<HtmlElement> {
    document().query_selector(selector).ok()??.dyn_into().ok()
}

pub fn focus(selector: &str) {
    if let Some(element) = find(selector) {
        _ = element.focus();
    }
}

/// Returns true if the pointer or the keyboard's cursor is on a row.
pub fn is_on_a_row() -> bool {
    find("[data-row]:hover, [data-row]:focus-visible").is_some()
}

fn press(scope: &Element, selector: &str) -> Option<()> {
    let found = scope.query_selector(selector).ok()??;
    found.dyn_into::<HtmlElement>().ok()?.click();
    Some(())
}

fn move_by(step: i32) -> Option<()> {
    let rows = document().query_selector_all(ROW).ok()?;
    let active = document().active_element();
    let current = (0..rows.length()).find(|&index| {
        rows.item(index)
            .is_some_and(|row| row.contains(active.as_deref()))
    });
    let next = current.map_or(0, |index| index.saturating_add_signed(step));
    rows.item(next)?
        .dyn_into::<HtmlElement>()
        .ok()?
        .focus()
        .ok()
}
