//! Downloads a runbook.

use super::files::{self, RunbookFile};
use anyhow::{anyhow, ensure};
use picket_core::ids::DocumentId;
use reqwest::Url;
use std::path::Path;
use std::time::Duration;

const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a download. It exceeds the size limit of a runbook in any text encoding.
const DOWNLOAD_BYTES_MAX: usize = 1 << 20;

pub fn parse_http_url(argument: &Path) -> Option<Url> {
    let url = Url::parse(argument.to_str()?).ok()?;
    matches!(url.scheme(), "http" | "https").then_some(url)
}

/// Saves the file in `folder`. Its id and source omit the URL's user, password and query, which may
/// be secret.
pub async fn download_runbook(url: Url, folder: &Path) -> anyhow::Result<RunbookFile> {
    let source = url.origin().ascii_serialization() + url.path();
    let request = picket_http::client_for(&url)
        .timeout(DOWNLOAD_TIMEOUT)
        .build()?
        .get(url.clone());
    let response = picket_http::send(request, DOWNLOAD_BYTES_MAX)
        .await
        .map_err(|error| anyhow!("{source}: {}", picket_http::describe_error(error)))?;
    let advice = "use the address of the raw Markdown file, or `picket kb sync` for a repository";
    ensure!(
        response.is_success(),
        "{source}: status {}; {advice}",
        response.status
    );
    // A server that wants a sign-in often answers with a web page and status 200.
    let is_page = response
        .header("content-type")
        .is_some_and(|kind| kind.contains("html"));
    ensure!(!is_page, "{source} is a web page; {advice}");
    ensure!(
        !response.is_truncated,
        "{source}: the document is too long: the limit is {DOWNLOAD_BYTES_MAX} bytes; split it"
    );
    let remote = Path::new(url.path());
    let name = files::name_without_extensions(remote);
    let path = folder.join(format!("{name}.md"));
    std::fs::write(&path, response.body)?;
    let host = url.host_str().unwrap_or_default();
    let id = DocumentId(format!("{host}{}", remote.with_file_name(name).display()));
    Ok(RunbookFile {
        id,
        path,
        as_named: source.clone(),
        source,
    })
}
