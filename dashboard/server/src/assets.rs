//! Serves the page's files, which are embedded in the binary.

use crate::compression::{accepts_gzip, gzip};
use crate::failure::Failure;
use axum::body::Bytes;
use axum::extract::Path;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use flate2::Compression;
use picket_dashboard_page::{FILES, SOURCES_DIGEST};
use std::sync::LazyLock;
use tokio::sync::OnceCell;

/// The compressed form of each file, without and with the marks of a sandbox. It is made when the
/// first browser asks for it.
static COMPRESSED: LazyLock<Vec<[OnceCell<Option<Bytes>>; 2]>> =
    LazyLock::new(|| FILES.iter().map(|_| Default::default()).collect());

const SANDBOX_BANNER: &str = "<aside class=\"sandbox\">Sandbox: agents can change these clusters \
                              without having earned their phase.</aside>";
const SANDBOX_STYLE: &str = "\n.sandbox { padding: 4px 16px; text-align: center; \
                             background: var(--asks); color: var(--on-strong); }\n";

/// Serves a file, or the page at any of its addresses. Browsers must revalidate each file by its
/// `ETag`, so they pick up a new build at once.
pub async fn serve_file(uri: Uri, headers: HeaderMap, sandbox: bool) -> Response {
    let path = uri.path().trim_start_matches('/');
    let first = path.split('/').next().unwrap_or_default();
    let is_page = !matches!(first, "api" | "auth") && !first.contains('.');
    let name = if is_page { "index.html" } else { path };
    let Some(index) = FILES.iter().position(|file| file.name == name) else {
        return Failure::new(
            StatusCode::NOT_FOUND,
            "There is nothing here. The page is at /.",
        )
        .into_response();
    };
    let variant = if sandbox { "-sandbox" } else { "" };
    // The tag is weak, because it stands for the plain and the compressed file.
    let tag = format!("W/\"{SOURCES_DIGEST}{variant}\"");
    let known = headers.get(IF_NONE_MATCH);
    let is_known = known.is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let caching = [
        (CACHE_CONTROL, "no-cache".to_owned()),
        (VARY, "accept-encoding".to_owned()),
        (ETAG, tag),
    ];
    if is_known {
        return (StatusCode::NOT_MODIFIED, caching).into_response();
    }
    let found = &FILES[index];
    let text = || String::from_utf8_lossy(found.content);
    let plain = match name {
        "index.html" if sandbox => Bytes::from(mark_as_sandbox(&text())),
        "style.css" if sandbox => Bytes::from(text().into_owned() + SANDBOX_STYLE),
        _ => Bytes::from_static(found.content),
    };
    let kind = [(CONTENT_TYPE, found.content_type)];
    if accepts_gzip(&headers) {
        let compress = || gzip(plain.clone(), Compression::best());
        let compressed = COMPRESSED[index][usize::from(sandbox)]
            .get_or_init(compress)
            .await;
        if let Some(compressed) = compressed.clone() {
            return (caching, kind, [(CONTENT_ENCODING, "gzip")], compressed).into_response();
        }
    }
    (caching, kind, plain).into_response()
}

/// Serves the guides that the checklist links to, as text. They come with the program, so they fit
/// its release.
pub async fn serve_guide(Path(name): Path<String>) -> Result<&'static str, Failure> {
    match name.as_str() {
        "telemetry" => Ok(include_str!("../../../docs/guides/telemetry.md")),
        "chatops" => Ok(include_str!("../../../docs/guides/chatops.md")),
        "monitoring" => Ok(include_str!("../../../docs/guides/monitoring.md")),
        _ => Err(Failure::not_found("guide")),
    }
}

fn mark_as_sandbox(page: &str) -> String {
    page.replacen("<title>", "<title>Sandbox: ", 1).replacen(
        "<body>",
        &format!("<body>{SANDBOX_BANNER}"),
        1,
    )
}
