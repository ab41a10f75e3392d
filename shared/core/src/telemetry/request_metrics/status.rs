//! Reads the status of requests from labels, as an HTTP status.

pub(super) const HTTP_LABELS: [&str; 7] = [
    "http_response_status_code",
    "http_status_code",
    "status_code",
    "response_code",
    "code",
    "status",
    "envoy_response_code_class",
];
pub(super) const GRPC_LABELS: [&str; 2] = ["grpc_code", "grpc_response_status"];

/// The number and name of a gRPC code, and the HTTP status that it becomes. Other codes are the
/// caller's fault, and become 400.
const GRPC_CODES: [(&str, &str, u16); 10] = [
    ("0", "OK", 200),
    ("2", "Unknown", 500),
    ("4", "DeadlineExceeded", 504),
    ("5", "NotFound", 404),
    ("7", "PermissionDenied", 403),
    ("12", "Unimplemented", 501),
    ("13", "Internal", 500),
    ("14", "Unavailable", 503),
    ("15", "DataLoss", 500),
    ("16", "Unauthenticated", 401),
];

pub(super) fn http_status<'a>(label: impl Fn(&str) -> Option<&'a str>, own: &str) -> Option<u16> {
    let mut names = std::iter::once(own).chain(HTTP_LABELS);
    let http = names.find_map(|name| parse_http(label(name)?));
    // A failed gRPC call has the HTTP status 200.
    http.max(GRPC_LABELS.into_iter().find_map(label).map(parse_grpc))
}

/// Traefik reads the code from the headers, and writes 2 if they have none. A call that succeeds has
/// its code in the trailers, so a 2 says nothing.
pub(super) fn of_proxied_grpc(code: &str) -> Option<u16> {
    (code != "2").then(|| parse_grpc(code))
}

/// A class, written as `5xx` or `5`, becomes its first status.
fn parse_http(text: &str) -> Option<u16> {
    match text.trim_end_matches(['x', 'X']).parse().ok()? {
        class @ 1..=5 => Some(class * 100),
        status @ 100..=599 => Some(status),
        _ => None,
    }
}

fn parse_grpc(text: &str) -> u16 {
    // Go writes `NotFound`, and other languages `NOT_FOUND`.
    let text = text.replace('_', "");
    let mut codes = GRPC_CODES.iter();
    let known = codes.find(|(number, name, _)| text == *number || text.eq_ignore_ascii_case(name));
    known.map_or(400, |(.., status)| *status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_codes_classes_and_grpc_codes() {
        for (labels, status) in [
            ("code=404", Some(404)),
            ("status=2xx", Some(200)),
            ("status=5XX", Some(500)),
            ("envoy_response_code_class=5", Some(500)),
            ("code=E17 status=503", Some(503)),
            ("response_code=0", None),
            ("status=success", None),
            ("result=401 status=200", Some(401)),
            ("grpc_code=DEADLINE_EXCEEDED", Some(504)),
            ("grpc_code=Canceled", Some(400)),
            ("response_code=200 grpc_response_status=14", Some(503)),
            ("response_code=503 grpc_response_status=0", Some(503)),
        ] {
            let label = |name: &str| {
                let mut pairs = labels.split(' ');
                pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
            };
            assert_eq!(http_status(label, "result"), status, "{labels}");
        }
    }
}
