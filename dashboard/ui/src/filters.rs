//! The filters and the paging of lists. Their state is the query of the address.

use crate::app::app;
use crate::controls::{Options, input, options, or_none, select};
use crate::remote::UNKNOWN;
use crate::router;
use crate::time::DAY_MS;
use crate::widgets::{block, link, live, nothing, paragraph};
use leptos::prelude::*;
use picket_dashboard_api::list::{ListQuery, Page};
use picket_dashboard_presentation::address::Address;

/// Returns the query that the address describes, and subscribes to the address.
pub fn list_query() -> ListQuery {
    let get = |key: &str| app().parameter(key);
    // The period begins at a full hour, so that the request stays the same between two reloads.
    let hour_ms = DAY_MS / 24;
    let since_ms = get("days").parse::<u16>().ok().map(|days| {
        let now_ms = app().status.with(|status| status.clock.now_ms);
        now_ms / hour_ms * hour_ms - i64::from(days) * DAY_MS
    });
    ListQuery {
        q: get("q"),
        cluster: get("cluster"),
        namespace: get("namespace"),
        agent: get("agent"),
        state: get("state"),
        severity: get("severity"),
        kind: get("kind"),
        check: get("check"),
        since_ms,
        after: get("after"),
        limit: None,
    }
}

fn set_filter(key: &str, value: &str) {
    router::replace(untrack(|| router::filtered(key, value)));
}

fn text_filter(
    kind: &'static str,
    key: &'static str,
    label: &'static str,
    hint: &'static str,
) -> AnyView {
    live(move || {
        let value = app().parameter(key);
        input(kind, label, hint, &value, move |text| {
            set_filter(key, &text)
        })
    })
}

pub fn search_box(hint: &'static str) -> AnyView {
    text_filter("search", "q", "Search", hint)
}

pub fn namespace_filter() -> AnyView {
    text_filter("text", "namespace", "Namespace", "all")
}

/// A selection. `offered` may read signals.
pub fn filter(key: &'static str, label: &'static str, offered: fn() -> Options) -> AnyView {
    live(move || {
        let value = app().parameter(key);
        select(label, offered(), &value, move |id| set_filter(key, &id))
    })
}

pub fn agent_filter() -> AnyView {
    filter("agent", "Agent", || or_none("all", app().agents.get()))
}

pub fn period_filter() -> AnyView {
    filter("days", "Period", || {
        options(&[
            ("", "any time"),
            ("1", "last day"),
            ("7", "last 7 days"),
            ("30", "last 30 days"),
        ])
    })
}

/// Returns what to say about an empty list: `unfiltered`, unless the user has narrowed it down.
pub fn empty_text(unfiltered: &'static str) -> &'static str {
    let address = app().address.get();
    if address.clone().with("sort", "") == Address::from(address.page.clone()) {
        unfiltered
    } else {
        "Nothing on this page matches the search and the filters."
    }
}

/// Returns `empty`, unless the server says in `notice` that it could not read the whole list.
pub fn if_complete<'a>(empty: &'a str, notice: &str) -> &'a str {
    if notice.is_empty() { empty } else { UNKNOWN }
}

/// Shows why a list is incomplete, and the links to its other pages.
pub fn page_end<T>(page: &Page<T>) -> AnyView {
    let notice = paragraph("note asks", &page.notice);
    block("stack", vec![notice, paging(page.next.as_deref())])
}

fn paging(next: Option<&str>) -> AnyView {
    let to =
        |after: &str, text: &str| link("button", &router::filtered("after", after).href(), text);
    let first = if app().parameter("after").is_empty() {
        nothing()
    } else {
        to("", "First page")
    };
    let next = next.map_or_else(nothing, |after| to(after, "Next page"));
    block("line", vec![first, next])
}
