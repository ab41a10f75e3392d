//! Loads the data of a page, and loads them again when they change.
//!
//! Rows do not move while the user points at one: such an update waits behind a button.

use crate::app::app;
use crate::controls::button;
use crate::http::{Request, parse};
use crate::keys;
use crate::widgets::{block, live, nothing, paragraph, problem};
use leptos::prelude::*;
use leptos::task::spawn_local;
use serde::de::DeserializeOwned;

/// Data are loaded at least this often, because the store can be behind the event that announced a
/// change.
const REFRESH_INTERVAL_S: u64 = 10;
const RETRY_INTERVAL_S: u64 = 5;
/// For so long after a command, rows may move: the user waits to see its effect.
const COMMAND_EFFECT_S: u64 = 5;

/// The changes after which data are loaded again. A command of the user always counts.
#[derive(Copy, Clone)]
pub enum Refresh {
    /// For a form, which must not change while the user fills it in.
    Never,
    Periodically,
    /// Incidents and their actions.
    Incidents,
    Findings,
    /// Agents and their policies.
    Agents,
}

impl Refresh {
    /// Returns a number that changes when the data should be loaded again.
    fn version(self, seconds: u64) -> u64 {
        let versions = app()
            .status
            .with_untracked(|status| status.versions.clone());
        let [first, second] = match self {
            Self::Never => return 0,
            Self::Periodically => [0, 0],
            Self::Incidents => [versions.incidents, versions.entries],
            Self::Findings => [versions.findings, 0],
            Self::Agents => [versions.agents, versions.policy],
        };
        ((u64::from(first) << 32) | u64::from(second)).wrapping_add(seconds / REFRESH_INTERVAL_S)
    }
}

/// Shows what `url` returns. `url` and `render` may read signals.
pub fn remote<T: DeserializeOwned + 'static>(
    url: impl Fn() -> String + Send + Sync + 'static,
    refresh: Refresh,
    render: impl Fn(T) -> AnyView + Send + 'static,
) -> AnyView {
    remote_rows(url, refresh, |_: &T| Vec::new(), render)
}

/// Same as [`remote`] for a list. `ids` returns the ids of its rows in their order.
pub fn remote_rows<T: DeserializeOwned + 'static>(
    url: impl Fn() -> String + Send + Sync + 'static,
    refresh: Refresh,
    ids: fn(&T) -> Vec<String>,
    render: impl Fn(T) -> AnyView + Send + 'static,
) -> AnyView {
    show(
        Box::new(url),
        refresh,
        Box::new(move |text: &str| parse::<T>(text).map(|data| ids(&data)).unwrap_or_default()),
        Box::new(move |text: &str| match parse::<T>(text) {
            Ok(data) => render(data),
            Err(why) => problem(&why),
        }),
    )
}

type FromText<T> = Box<dyn Fn(&str) -> T + Send>;

#[derive(Clone, PartialEq)]
struct Answer {
    url: String,
    text: String,
}

fn show(
    url: Box<dyn Fn() -> String + Send + Sync>,
    refresh: Refresh,
    ids: FromText<Vec<String>>,
    render: FromText<AnyView>,
) -> AnyView {
    let error = RwSignal::new(String::new());
    let newest = load(url, refresh, error);
    let (shown, is_held) = (RwSignal::new(None::<Answer>), RwSignal::new(false));
    Effect::new(move |_| {
        let (newest, seconds) = (newest.get(), app().seconds.get());
        let before = shown.get();
        let (command_at, commands) = app().last_command.get_untracked();
        let holds = match (&before, &newest) {
            (Some(before), Some(newest)) => {
                before != newest
                    && before.url == newest.url
                    && (commands == 0 || seconds > command_at + COMMAND_EFFECT_S)
                    && keys::is_on_a_row()
                    && ids(&before.text) != ids(&newest.text)
            }
            _ => false,
        };
        if holds != is_held.get_untracked() {
            is_held.set(holds);
        }
        if !holds && before != newest {
            shown.set(newest);
        }
    });
    let announcement = live(move || {
        if is_held.get() {
            button("fresh", "The list has changed: show", move || {
                shown.set(newest.get_untracked());
            })
        } else {
            nothing()
        }
    });
    let content = live(move || match shown.get() {
        Some(answer) => render(&answer.text),
        None if error.with(String::is_empty) => paragraph("empty loading", "Loading…"),
        None => nothing(),
    });
    let error = live(move || problem(&error.get()));
    block("stack", vec![error, content, announcement])
}

/// Returns the newest answer. Only one request is under way at a time, so typing in a search box
/// cannot queue up requests.
fn load(
    url: Box<dyn Fn() -> String + Send + Sync>,
    refresh: Refresh,
    error: RwSignal<String>,
) -> RwSignal<Option<Answer>> {
    let (newest, is_loading) = (RwSignal::new(None::<Answer>), RwSignal::new(false));
    let requested = StoredValue::new((String::new(), 0_u32, 0_u64));
    Effect::new(move |_| {
        let seconds = app().seconds.get();
        let version = if error.with_untracked(String::is_empty) {
            refresh.version(seconds)
        } else {
            seconds / RETRY_INTERVAL_S
        };
        let wanted = (url(), app().last_command.get().1, version);
        if is_loading.get() || requested.get_value() == wanted {
            return;
        }
        let url = wanted.0.clone();
        requested.set_value(wanted);
        is_loading.set(true);
        spawn_local(async move {
            match Request::get(&url).send().await {
                Ok(text) => {
                    error.set(String::new());
                    newest.set(Some(Answer { url, text }));
                }
                Err(why) => {
                    error.set(why);
                    // Older data may stay below the error, but not those of another address.
                    newest.update(|answer| *answer = answer.take().filter(|old| old.url == url));
                }
            }
            is_loading.set(false);
        });
    });
    newest
}
