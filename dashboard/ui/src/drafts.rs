//! Keeps what the user has typed in the browser's tab, where it outlasts links, reloads and a new
//! sign-in.

use crate::app::app;
use leptos::prelude::*;
use web_sys::Storage;

fn storage() -> Option<Storage> {
    window().session_storage().ok().flatten()
}

/// Someone else may sign in once the session has expired.
fn of_user(key: &str) -> String {
    app()
        .me
        .with_untracked(|me| format!("picket {} {key}", me.name))
}

/// Returns the key of a field of the present page.
pub fn on_this_page(field: &str) -> String {
    format!("{} {field}", app().page.get_untracked().href())
}

/// Returns an empty text if there is no draft.
pub fn read(key: &str) -> String {
    let found = storage().and_then(|all| all.get_item(&of_user(key)).ok().flatten());
    found.unwrap_or_default()
}

/// An empty text discards the draft.
pub fn keep(key: &str, text: &str) {
    if let Some(all) = storage() {
        _ = all.set_item(&of_user(key), text);
    }
}

pub fn clear() {
    if let Some(all) = storage() {
        _ = all.clear();
    }
}

/// Shows `render` once the user is known, and so their drafts.
pub fn once_readable(render: impl Fn() -> AnyView + Send + 'static) -> AnyView {
    let is_known = Memo::new(|_| app().me.with(|me| !me.name.is_empty()));
    crate::widgets::live(move || {
        if is_known.get() {
            untrack(&render)
        } else {
            crate::widgets::nothing()
        }
    })
}
