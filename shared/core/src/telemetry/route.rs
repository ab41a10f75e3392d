//! The route of a request, and whether it is a probe or a scrape. This runs for every point and
//! span, so it reads the attributes once, and allocates only for a route that it must rewrite.

use crate::signal::SharedAttributes;
use std::borrow::Cow;

const ROUTE_BYTES_MAX: usize = 120;
const GRPC_HEALTH: &str = "grpc.health.v1.Health";
const PROBE_AGENTS: [&str; 5] = [
    "kube-probe/",
    "Prometheus/",
    "vm_promscrape",
    "ELB-HealthChecker/",
    "GoogleHC/",
];
/// These name a probe anywhere in a path.
const SURE_WORDS: [&str; 6] = [
    "healthz",
    "livez",
    "readyz",
    "startupz",
    "prometheus-django-metrics",
    GRPC_HEALTH,
];
/// These name a probe only if the path has nothing else but [`NEUTRAL_WORDS`] and versions.
const PROBE_WORDS: [&str; 16] = [
    "health",
    "healthy",
    "healthcheck",
    "health-check",
    "health_check",
    "alive",
    "live",
    "liveness",
    "ready",
    "readiness",
    "startup",
    "ping",
    "up",
    "status",
    "metrics",
    "prometheus",
];
const NEUTRAL_WORDS: [&str; 11] = [
    "",
    "-",
    "q",
    "api",
    "internal",
    "manage",
    "management",
    "check",
    "started",
    "GET",
    "HEAD",
];

/// Returns how well an attribute names the route, 0 being best, and whether it holds a path.
fn rank_of(key: &str) -> Option<(u8, bool)> {
    Some(match key {
        "http.route" | "url.template" => (0, true),
        "rpc.method" | "grpc.method" => (1, false),
        "span.name" => (2, true),
        "uri" => (3, true),
        "celery.task_name" | "task" => (4, false),
        "messaging.destination.template" => (5, false),
        "messaging.destination.name" | "messaging.destination" => (6, false),
        "url.path" | "http.target" => (7, true),
        "url.full" | "http.url" => (8, true),
        _ => return None,
    })
}

/// Returns the route, method, task or queue of a point or a span, without ids.
#[must_use]
pub fn route_of(attributes: &SharedAttributes) -> Option<Cow<'_, str>> {
    let named = attributes.pairs().filter(|(_, text)| !text.is_empty());
    let ranked = named.filter_map(|(key, text)| Some((rank_of(key)?.0, text)));
    ranked
        .min_by_key(|(rank, _)| *rank)
        .map(|(_, text)| fold(text))
}

/// Returns true for a check of health or a scrape of metrics, for which no user waits.
#[must_use]
pub fn is_probe(attributes: &SharedAttributes) -> bool {
    let (mut best, mut is_of_prober, mut reads) = (((u8::MAX, false), ""), false, true);
    for (key, text) in attributes.pairs() {
        match key {
            _ if text
                .strip_prefix('/')
                .unwrap_or(text)
                .starts_with(GRPC_HEALTH) =>
            {
                return true;
            }
            "user_agent.original" | "http.user_agent" => {
                is_of_prober = PROBE_AGENTS.iter().any(|one| text.starts_with(one));
            }
            // A store of metrics gets its real work from Prometheus, or at `/v1/metrics`.
            "http.request.method" | "http.method" => reads = !matches!(text, "POST" | "PUT"),
            _ => {
                if let Some(rank) = rank_of(key).filter(|rank| *rank < best.0 && !text.is_empty()) {
                    best = (rank, text);
                }
            }
        }
    }
    let ((_, is_path), route) = best;
    reads && (is_of_prober || (is_path && is_probe_route(route)))
}

/// Like [`is_probe`], for a path alone.
#[must_use]
pub fn is_probe_route(route: &str) -> bool {
    let (mut has_word, mut has_other, mut previous) = (false, false, "");
    for part in path_of(route).split(['/', ' ']) {
        let part = part.trim_matches(['_', '*', '^', '$']);
        let is_in = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(part));
        let is_word = is_in(&PROBE_WORDS);
        if is_in(&SURE_WORDS) || (is_word && previous == "actuator") {
            return true;
        }
        has_word |= is_word;
        has_other = has_other
            || !(is_word || is_in(&NEUTRAL_WORDS) || part.strip_prefix('v').is_some_and(is_number));
        previous = part;
    }
    has_word && !has_other
}

/// Returns a regular expression for the usual routes of probes. It also matches a few others, but
/// none with a number.
#[must_use]
pub fn probe_pattern() -> String {
    let others = PROBE_WORDS
        .into_iter()
        .filter(|one| !one.starts_with("health"));
    let others = Vec::from_iter(others).join("|");
    format!("(?i)(([^0-9]|v[0-9])*[/_. -])?(health[^0-9]*|{others})[z/_]*")
}

/// Removes the host and the query of a URL.
fn path_of(text: &str) -> &str {
    let url = text
        .strip_prefix("http://")
        .or_else(|| text.strip_prefix("https://"));
    let path = match text.split_once('?') {
        // In a template, the mark belongs to a parameter.
        Some((before, _)) if !before.contains(['(', '{']) && !before.contains("/:") => before,
        _ => text,
    };
    let Some(rest) = url.map(|rest| &path[text.len() - rest.len()..]) else {
        return path;
    };
    rest.find('/').map_or("/", |start| &rest[start..])
}

/// Returns a route of limited length, without a query, ids or control characters.
#[must_use]
pub fn fold(text: &str) -> Cow<'_, str> {
    let path = path_of(text);
    let is_plain = path.len() <= ROUTE_BYTES_MAX && !path.contains(char::is_control);
    if is_plain && !path.split('/').any(is_id) {
        return path.into();
    }
    let parts = path
        .split('/')
        .map(|part| if is_id(part) { "{id}" } else { part });
    let mut route = Vec::from_iter(parts).join("/");
    route.retain(|c| !c.is_control());
    route.truncate(route.floor_char_boundary(ROUTE_BYTES_MAX));
    route.into()
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// Names such as `oauth2`, `sha256` and `v1beta1` have at most three digits.
fn is_id(part: &str) -> bool {
    let is_hash =
        |least| part.len() >= least && part.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-');
    match part.bytes().filter(u8::is_ascii_digit).count() {
        _ if part.contains('@') => true,
        0 => is_hash(16),
        1..=3 => is_hash(7) || part.split(['-', '_', '.']).any(is_number),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attributes(text: &str) -> SharedAttributes {
        let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(key, text)| (key.to_owned(), text.to_owned()))
            .collect()
    }

    #[test]
    fn prefers_templates_and_folds_ids() {
        for (sent, route) in [
            ("http.route=/a/:id?/b,url.path=/a/7/b", "/a/:id?/b"),
            ("http.route=,http.target=/v2/a/7?token=x", "/v2/a/{id}"),
            ("url.full=https://u:p@shop/oauth2/sku-12", "/oauth2/{id}"),
            ("url.full=http://shop?next=/a", "/"),
            ("uri=/a/123e4567-e89b-12d3-a456-426614174000", "/a/{id}"),
            ("rpc.method=Pay,span.name=shop/Pay", "Pay"),
            ("celery.task_name=mail,messaging.destination=celery", "mail"),
            ("url.path=/a\n\u{1b}b", "/ab"),
        ] {
            assert_eq!(route_of(&attributes(sent)).as_deref(), Some(route));
        }
        assert_eq!(route_of(&attributes("endpoint=http")), None);
        assert_eq!(fold(&"é".repeat(200)).len(), ROUTE_BYTES_MAX);
    }

    #[test]
    fn tells_probes_from_business() {
        for (sent, expected) in [
            ("http.target=/shop/healthz?full=1", true),
            ("http.route=/api/v1/health/ready", true),
            ("uri=/shop/actuator/health/**", true),
            ("span.name=GET /metrics", true),
            ("rpc.service=grpc.health.v1.Health,rpc.method=Check", true),
            ("http.route=/,user_agent.original=kube-probe/1.31", true),
            ("http.route=/", false),
            ("http.route=/api/metrics/report", false),
            ("http.route=/orders/status", false),
            ("http.route=/:user,url.path=/health", false),
            ("http.method=POST,http.user_agent=Prometheus/3.1", false),
            ("messaging.destination.name=metrics", false),
        ] {
            assert_eq!(is_probe(&attributes(sent)), expected, "{sent}");
        }
    }
}
