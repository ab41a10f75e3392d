//! Formats numbers and times. Times are in the viewer's time zone.

use js_sys::Date;
use wasm_bindgen::JsValue;

fn date(ms: i64) -> Date {
    Date::new(&JsValue::from_f64(ms as f64))
}

/// Returns for example `14:03:22`.
pub fn time(ms: i64) -> String {
    let d = date(ms);
    format!(
        "{:02}:{:02}:{:02}",
        d.get_hours(),
        d.get_minutes(),
        d.get_seconds()
    )
}

/// Returns the time with date and time zone, for tooltips.
pub fn full_timestamp(ms: i64) -> String {
    String::from(date(ms).to_string())
}

/// Returns for example `40 s`, `3 min`, `2 h` or `5 days`. Negative durations count as 0.
pub fn duration(ms: i64) -> String {
    let s = ms.max(0) / 1000;
    match s {
        0..=119 => format!("{s} s"),
        120..=7199 => format!("{} min", s / 60),
        7200..=172_799 => format!("{} h", s / 3600),
        _ => format!("{} days", s / 86_400),
    }
}

/// Returns for example `93 %`.
pub fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

/// Returns for example `+2.1` or `−0.8`, with a true minus sign, which is as wide as the plus.
pub fn signed_number(value: f64) -> String {
    if value < 0.0 {
        format!("−{:.1}", -value)
    } else {
        format!("+{value:.1}")
    }
}

/// Formats a value with about three significant digits: `0.0213`, `412`, `1.50 M`. The unit is
/// part of the series' name.
pub fn metric_value(value: f64) -> String {
    let size = value.abs();
    match size {
        _ if size == 0.0 => "0".to_owned(),
        _ if size >= 1e9 => format!("{:.2} G", value / 1e9),
        _ if size >= 1e6 => format!("{:.2} M", value / 1e6),
        _ if size >= 1e4 => format!("{:.1} k", value / 1e3),
        _ if size >= 100.0 => format!("{value:.0}"),
        _ if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.4}"),
    }
}

/// Returns `cart` for `east/shop/cart`.
pub fn short_service(service: &str) -> String {
    service.rsplit('/').next().unwrap_or(service).to_owned()
}

/// Returns `east/shop` for `east/shop/cart`.
pub fn cluster_and_namespace(service: &str) -> String {
    service
        .rsplit_once('/')
        .map(|(place, _)| place.to_owned())
        .unwrap_or_default()
}

/// Returns the first twelve digits, which are enough to tell two actions apart. The
/// dialog shows the whole digest.
pub fn short_digest(digest: &str) -> String {
    digest.chars().take(12).collect()
}
