//! Writes times in the viewer's time zone.

use crate::app::app;
use crate::widgets::live;
use js_sys::{Date, Intl, Reflect};
use leptos::prelude::*;
use picket_dashboard_presentation::figures::duration;
use wasm_bindgen::JsValue;

pub const DAY_MS: i64 = 86_400_000;

fn local(ms: i64) -> Date {
    Date::new(&JsValue::from_f64(ms as f64))
}

/// Returns the name of the viewer's time zone, such as `Europe/Berlin`.
pub fn zone() -> String {
    let options = Intl::DateTimeFormat::default().resolved_options();
    let name = Reflect::get(&options, &JsValue::from_str("timeZone")).ok();
    name.and_then(|name| name.as_string()).unwrap_or_default()
}

/// Returns for example `2027-03-31`.
pub fn day(ms: i64) -> String {
    let at = local(ms);
    let (year, month, day) = (at.get_full_year(), at.get_month() + 1, at.get_date());
    format!("{year}-{month:02}-{day:02}")
}

/// Returns the last second of a day that is written as `2027-03-31`.
pub fn end_of_day(day: &str) -> Option<i64> {
    let ms = Date::parse(&format!("{day}T23:59:59"));
    ms.is_finite().then_some(ms as i64)
}

/// Returns for example `14:03:22`.
pub fn time_of_day(ms: i64) -> String {
    let at = local(ms);
    let (hours, minutes, seconds) = (at.get_hours(), at.get_minutes(), at.get_seconds());
    format!("{hours:02}:{minutes:02}:{seconds:02}")
}

/// Returns the time, with the day unless it is today.
pub fn moment(ms: i64) -> String {
    if day(ms) == day(app().now_ms()) {
        time_of_day(ms)
    } else {
        format!("{} {}", day(ms), time_of_day(ms))
    }
}

fn time_element(ms: i64, text: String) -> AnyView {
    let full = String::from(local(ms).to_string());
    view! { <time title=full>{text}</time> }.into_any()
}

/// Shows a time. Its tooltip names the time zone.
pub fn timestamp(ms: i64) -> AnyView {
    time_element(ms, moment(ms))
}

/// Shows for example `4 min ago`, and keeps it current.
pub fn ago(ms: i64) -> AnyView {
    live(move || {
        let now_ms = app().status.with(|status| status.clock.now_ms);
        time_element(ms, duration(now_ms - ms) + " ago")
    })
}
