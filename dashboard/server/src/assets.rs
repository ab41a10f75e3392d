//! Serves the page's files, which are embedded in the binary.

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use picket_dashboard_page::{FILES, SOURCES_DIGEST};

/// Serves one file; `/` is the page. The browser has to revalidate each file by its digest, so it
/// uses a new build at once.
pub async fn file(uri: Uri, headers: HeaderMap) -> Response {
    let path = uri.path().trim_start_matches('/');
    let path = if path.is_empty() { "index.html" } else { path };
    let Some(found) = FILES.iter().find(|file| file.name == path) else {
        return (
            StatusCode::NOT_FOUND,
            "There is nothing here. The page is at /.\n",
        )
            .into_response();
    };
    let tag = format!("\"{SOURCES_DIGEST}\"");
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
    (headers, Body::from(found.content)).into_response()
}
