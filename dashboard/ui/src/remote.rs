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
use std::sync::Arc;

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

/// Replaces a text such as "None" while a request loads or has failed.
pub const UNKNOWN: &str = "Unknown, because Picket has no current data.";

/// True while a [`remote`] shows the answer to its latest request. Its content gets it as context.
#[derive(Copy, Clone, Default)]
pub struct Answered(RwSignal<bool>);

impl Answered {
    /// Returns true if what the answer lacks does not exist. Subscribes to that.
    pub fn is_current(self) -> bool {
        self.0.try_get() == Some(true) && app().is_current.get()
    }
}

/// Shows a text that says that there is nothing, unless that is unknown.
pub fn absence(text: &str) -> AnyView {
    if text.is_empty() {
        return nothing();
    }
    let (text, source) = (text.to_owned(), use_context::<Answered>());
    live(move || {
        let is_known = source.map_or_else(|| app().is_current.get(), Answered::is_current);
        paragraph("empty", if is_known { &text } else { UNKNOWN })
    })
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
    shared_rows(Answered::default(), url, refresh, ids, render)
}

/// Same as [`remote_rows`], for an answer that other parts of the page show too.
pub fn shared_rows<T: DeserializeOwned + 'static>(
    answered: Answered,
    url: impl Fn() -> String + Send + Sync + 'static,
    refresh: Refresh,
    ids: fn(&T) -> Vec<String>,
    render: impl Fn(T) -> AnyView + Send + 'static,
) -> AnyView {
    show(
        answered,
        Arc::new(url),
        refresh,
        Box::new(move |text: &str| parse::<T>(text).map(|data| ids(&data)).unwrap_or_default()),
        Box::new(move |text: &str| match parse::<T>(text) {
            Ok(data) => render(data),
            Err(why) => problem(&why),
        }),
    )
}

type Url = Arc<dyn Fn() -> String + Send + Sync>;
type FromText<T> = Box<dyn Fn(&str) -> T + Send>;

#[derive(Clone, PartialEq)]
struct Answer {
    url: String,
    text: String,
}

fn show(
    answered: Answered,
    url: Url,
    refresh: Refresh,
    ids: FromText<Vec<String>>,
    render: FromText<AnyView>,
) -> AnyView {
    let error = RwSignal::new(String::new());
    let newest = load(url.clone(), refresh, error);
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
    Effect::new(move |_| {
        let is_answered = shown.with(|shown| shown.as_ref().is_some_and(|old| old.url == url()))
            && error.with(String::is_empty);
        if is_answered != answered.0.get_untracked() {
            answered.0.set(is_answered);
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
        Some(answer) => {
            provide_context(answered);
            render(&answer.text)
        }
        None if error.with(String::is_empty) => paragraph("empty loading", "Loading…"),
        None => nothing(),
    });
    let error = live(move || problem(&error.get()));
    block("stack", vec![error, content, announcement])
}

/// Returns the newest answer. Only one request is under way at a time, so typing in a search box
/// cannot queue up requests.
fn load(url: Url, refresh: Refresh, error: RwSignal<String>) -> RwSignal<Option<Answer>> {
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
