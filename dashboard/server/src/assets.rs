//! Serves the page's files, which are embedded in the binary.

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use picket_dashboard_page::{FILES, SOURCES_DIGEST};

const SANDBOX_BANNER: &str = "<aside class=\"sandbox\">Sandbox: agents can change these clusters \
                              without having earned their phase.</aside>";
const SANDBOX_STYLE: &str = "\n.sandbox { padding: 4px 16px; text-align: center; \
                             background: var(--asks); color: var(--on-strong); }\n";

/// Serves one file; `/` is the dashboard page. Browsers must revalidate each file by its `ETag`, so
/// they pick up a new build at once.
pub async fn serve_file(uri: Uri, headers: HeaderMap, sandbox: bool) -> Response {
    let path = uri.path().trim_start_matches('/');
    let path = if path.is_empty() { "index.html" } else { path };
    let Some(found) = FILES.iter().find(|file| file.name == path) else {
        return (
            StatusCode::NOT_FOUND,
            "There is nothing here. The page is at /.\n",
        )
            .into_response();
    };
    let variant = if sandbox { "-sandbox" } else { "" };
    let tag = format!("\"{SOURCES_DIGEST}{variant}\"");
    if headers
        .get(IF_NONE_MATCH)
        .is_some_and(|known| known.as_bytes() == tag.as_bytes())
    {
        return (StatusCode::NOT_MODIFIED, [(ETAG, tag)]).into_response();
    }
    let headers = [
        (CONTENT_TYPE, found.content_type.to_owned()),
        (CACHE_CONTROL, "no-cache".to_owned()),
        (ETAG, tag),
    ];
    let text = || String::from_utf8_lossy(found.content);
    let body = match path {
        "index.html" if sandbox => Body::from(mark_as_sandbox(&text())),
        "style.css" if sandbox => Body::from(text().into_owned() + SANDBOX_STYLE),
        _ => Body::from(found.content),
    };
    (headers, body).into_response()
}

fn mark_as_sandbox(page: &str) -> String {
    page.replacen("<title>", "<title>Sandbox: ", 1).replacen(
        "<body>",
        &format!("<body>{SANDBOX_BANNER}"),
        1,
    )
}
