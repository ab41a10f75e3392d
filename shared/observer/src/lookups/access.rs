//! Counts the requests that access logs list, by route, status and client.

use super::logs::Logs;
use super::withheld;
use picket_core::lookup::{Course, Findings, Steps};
use picket_core::redact::{Redacted, strip_colours};
use picket_core::route::{fold, is_probe_route};
use picket_core::time::Timestamp;
use picket_knowledge::logs::stamped_lines;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Paths are cut to as many of their first parts as leave this many routes.
const ROUTES_MAX: usize = 20;
const PATH_PARTS_MAX: usize = 6;
const COURSES_MAX: usize = 30;
const CLIENTS_MAX: usize = 4;

picket_core::regexes! {
    REQUEST = r#"\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) +"?(/[^\s"'?#]*)"#;
    /// The same in a line of JSON or logfmt.
    METHOD_FIELD = r#"(?i:method)"?[=:] ?"?(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)\b"#;
    PATH_FIELD = r#"(?i:path|ur[il])"?[=:] ?"?(/[^\s"'?#]*)"#;
    STATUS_FIELD = r#"(?i:status|status_?code|response_code)"?[=:] ?"?([1-5]\d\d)\b"#;
    STATUS = r"(?:^|\s)([1-5]\d\d)(?:$|[\s,])";
    /// Rails logs the status in a line of its own.
    COMPLETED = r"\bCompleted ([1-5]\d\d) ";
    /// The last quoted text of the combined format.
    CLIENT = r#"" "([A-Za-z][^"]*)"[^"]*$"#;
    PROBER = r"\b(?:kube-probe|Prometheus)/";
}

struct Request<'a> {
    container: &'a str,
    step: usize,
    method: String,
    path: String,
    status: u16,
    client: Option<String>,
}

pub(super) fn is_request(line: &str) -> bool {
    REQUEST.is_match(line) || METHOD_FIELD.is_match(line)
}

/// Returns the method, the path and the status in a line.
fn parse(line: &str) -> Option<(String, String, Option<u16>)> {
    let field = |name: &regex::Regex, text| Some(name.captures(text)?.get(1)?.as_str());
    let (method, path, status) = if let Some(found) = REQUEST.captures(line) {
        let span = found.get_match().range();
        let (before, after) = (&line[..span.start], &line[span.end..]);
        let earlier = || Some(STATUS.captures_iter(before).last()?.get(1)?.as_str());
        let status = field(&STATUS_FIELD, line).or_else(|| field(&STATUS, after));
        let (method, path) = (found.get(1)?.as_str(), found.get(2)?.as_str());
        (method, path, status.or_else(earlier))
    } else {
        let (method, path) = (field(&METHOD_FIELD, line)?, field(&PATH_FIELD, line)?);
        (method, path, field(&STATUS_FIELD, line))
    };
    let status = status.and_then(|status| status.parse().ok());
    Some((method.to_owned(), fold(path).into_owned(), status))
}

fn requests_in<'a>(container: &'a str, log: &str, steps: Steps) -> Vec<Request<'a>> {
    let (mut found, mut started) = (Vec::new(), None);
    for (at, line) in stamped_lines(log) {
        let line = strip_colours(line);
        let request = match (parse(&line), COMPLETED.captures(&line)) {
            (Some((method, path, Some(status))), _) => Some(((method, path), status)),
            (Some((method, path, None)), _) => {
                started = Some((method, path));
                None
            }
            (None, Some(completed)) => started.take().zip(completed[1].parse().ok()),
            (None, None) => None,
        };
        if let Some((((method, path), status), step)) = request.zip(steps.index_of(at))
            && !is_probe_route(&path)
            && !PROBER.is_match(&line)
        {
            found.push(Request {
                container,
                step,
                method,
                path,
                status,
                client: CLIENT.captures(&line).map(|client| client[1].to_owned()),
            });
        }
    }
    found
}

fn first_parts(path: &str, count: usize) -> String {
    match path.match_indices('/').nth(count) {
        Some((end, _)) => format!("{}/…", &path[..end]),
        None => path.to_owned(),
    }
}

pub(super) fn describe(
    Logs { runs, mut notes }: Logs,
    has_opted_in: bool,
    now: Timestamp,
) -> Findings {
    let (steps, mut requests) = (Steps::minutes_until(now), Vec::new());
    for (run, log) in &runs {
        requests.extend(requests_in(&run.container, log, steps));
    }
    let fits = |count: &usize| {
        let routes = requests.iter().map(|it| first_parts(&it.path, *count));
        BTreeSet::from_iter(routes).len() <= ROUTES_MAX
    };
    let parts = (1..=PATH_PARTS_MAX).rev().find(fits).unwrap_or(1);
    let (mut routes, mut clients) = (BTreeMap::new(), BTreeMap::new());
    for request in &requests {
        let route = has_opted_in.then(|| first_parts(&request.path, parts));
        let key = (request.container, &request.method, route, request.status);
        routes.entry(key).or_insert([0_u32; Steps::COUNT])[request.step] += 1;
        if let Some(client) = request.client.as_ref().filter(|_| has_opted_in) {
            clients.entry(client).or_insert([0_u32; Steps::COUNT])[request.step] += 1;
        }
    }
    let (mut routes, mut clients) = (Vec::from_iter(routes), Vec::from_iter(clients));
    routes
        .sort_by_key(|((.., status), counts)| (*status < 500, Reverse(counts.iter().sum::<u32>())));
    clients.sort_by_key(|(_, counts)| Reverse(counts.iter().sum::<u32>()));
    if routes.len() > COURSES_MAX {
        let rare = routes.split_off(COURSES_MAX).len();
        notes.push(format!("{rare} rarer routes are left out."));
    }
    let routes = routes
        .into_iter()
        .map(|((container, method, route, status), counts)| {
            let route = Redacted::new(route.as_deref().unwrap_or("(any path)"));
            (
                format!("Logged by {container}: {method} {route} {status}"),
                counts,
            )
        });
    let clients = clients
        .into_iter()
        .take(CLIENTS_MAX)
        .map(|(client, counts)| {
            (
                format!(
                    "Logged for the frequent client {:.120}",
                    Redacted::new(client)
                ),
                counts,
            )
        });
    // The logs of replaced pods are gone, so an earlier step is unknown and not zero.
    let starts = runs.iter().filter_map(|(_, log)| stamped_lines(log).next());
    let start = starts.map(|(at, _)| at).min();
    let first = start.and_then(|at| steps.index_of(at)).unwrap_or(0);
    let courses = routes.chain(clients).map(|(name, counts)| Course {
        name,
        values: std::array::from_fn(|step| (step >= first).then(|| f64::from(counts[step]))),
    });
    if requests.is_empty() {
        notes.push("Its logs list no requests with a status, other than probes.".to_owned());
    } else if !has_opted_in {
        notes.push(withheld("the paths and clients in access logs"));
    }
    Findings {
        notes,
        courses: courses.collect(),
        lines: Vec::new(),
    }
}
