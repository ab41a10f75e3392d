//! Receives the server's events. After a broken connection, the browser reconnects by itself and
//! sends the id of the last event that it got.

use crate::store::{ConnectionState, Store};
use crate::wire::{Delta, Snapshot};
use js_sys::Date;
use leptos::prelude::*;
use std::time::Duration;
use wasm_bindgen::JsCast as _;
use wasm_bindgen::closure::Closure;
use web_sys::{EventSource, MessageEvent};

/// Pause before the page reconnects after an HTTP error.
const RECONNECT_DELAY: Duration = Duration::from_secs(3);
/// After this long without an event, the page counts as disconnected. The server sends two events
/// per second, or one every few seconds while it waits for the coordinator or the bus.
const EVENT_TIMEOUT_MS: f64 = 10_000.0;
/// How often the page checks when the last event came.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Receives events for as long as the page is open.
pub fn listen(store: Store) {
    let last_event_at = StoredValue::new(Date::now());
    connect(store, last_event_at);
    // If the server hangs, the connection stays open, so the page has to check the
    // time of the last event.
    set_interval(
        move || {
            if store.link.get_untracked() == ConnectionState::Live
                && Date::now() - last_event_at.get_value() > EVENT_TIMEOUT_MS
            {
                store.link.set(ConnectionState::Lost);
            }
        },
        TIMEOUT_CHECK_INTERVAL,
    );
}

fn connect(store: Store, last_event_at: StoredValue<f64>) {
    let Ok(source) = EventSource::new("/api/events") else {
        store.link.set(ConnectionState::Lost);
        return;
    };
    add_listener(&source, "snapshot", move |event| {
        last_event_at.set_value(Date::now());
        if let Some(whole) = parse_event::<Snapshot>(&event) {
            store.replace(whole);
            store.link.set(ConnectionState::Live);
        }
    });
    add_listener(&source, "delta", move |event| {
        last_event_at.set_value(Date::now());
        if let Some(delta) = parse_event::<Delta>(&event) {
            store.apply(delta);
            if store.link.get_untracked() != ConnectionState::Live {
                store.link.set(ConnectionState::Live);
            }
        }
    });
    let of_error = source.clone();
    add_listener(&source, "error", move |_| {
        store.link.set(ConnectionState::Lost);
        // The browser reconnects after a broken connection, but not after an HTTP error.
        if of_error.ready_state() == EventSource::CLOSED {
            set_timeout(move || connect(store, last_event_at), RECONNECT_DELAY);
        }
    });
}

fn add_listener(source: &EventSource, name: &str, handle: impl Fn(MessageEvent) + 'static) {
    let closure = Closure::<dyn Fn(MessageEvent)>::new(handle);
    // Adding a listener cannot fail with these arguments.
    _ = source.add_event_listener_with_callback(name, closure.as_ref().unchecked_ref());
    // The closure is needed for as long as the page is open.
    closure.forget();
}

fn parse_event<T: serde::de::DeserializeOwned>(event: &MessageEvent) -> Option<T> {
    let text = event.data().as_string()?;
    match serde_json::from_str(&text) {
        Ok(value) => Some(value),
        Err(error) => {
            leptos::logging::error!(
                "cannot parse the server's event: {error}. Reload the page: server and page may \
                 be from different builds"
            );
            None
        }
    }
}
