//! Reaches the git and chart repositories that the settings allow, and no other.

use crate::branch::Branch;
use crate::git::Author;
use crate::http::{array_at, client_with_ca, text_at};
use crate::settings::{GitOpsSettings, Repository, is_valid_branch_name};
use crate::versions::{choose, is_range, parse_version};
use crate::yaml;
use picket_core::action::Digest;
use picket_core::ports::{PortError, PortResult};
use picket_http::Response;
use reqwest::Url;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const DOWNLOAD_BYTES_MAX: usize = 64 << 20;
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const REQUESTS_PER_DOWNLOAD_MAX: usize = 5;
const TAG_PAGES_MAX: usize = 100;
/// Docker Hub's API has another host than the names of its images.
const DOCKER_HUB_API: &str = "registry-1.docker.io";
const DOCKER_HUB_NAMES: [&str; 2] = ["docker.io", "index.docker.io"];
const BRANCHES_MAX: usize = 1000;
/// Maximum size of the charts that are kept between the preview of an action and its commit.
const CHART_CACHE_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(crate) struct Sources {
    /// The most specific address comes first.
    repositories: Vec<Repository>,
    author: Arc<Author>,
    pub state: PathBuf,
    /// For git and for HTTP.
    pub timeouts: [Duration; 2],
    branches: Mutex<BTreeMap<String, Arc<Branch>>>,
    charts: Mutex<BTreeMap<String, Arc<[u8]>>>,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn not_allowed(url: &str) -> PortError {
    // An address can hold a password or a signature.
    let (scheme, rest) = url.split_once("://").unwrap_or(("ssh", url));
    let rest = rest
        .split('?')
        .next()
        .and_then(|rest| rest.rsplit('@').next());
    let url = format!("{scheme}://{}", rest.unwrap_or_default());
    PortError::refused(
        url,
        "it is not among the `repositories` that Picket may contact",
    )
}

impl Sources {
    pub(crate) fn new(settings: &GitOpsSettings, state: &Path) -> Self {
        let file = |name: &str| Some(name.to_owned()).filter(|name| !name.is_empty());
        let mut repositories = settings.repositories.clone();
        repositories.sort_by_key(|one| std::cmp::Reverse(one.url.len()));
        Self {
            repositories,
            author: Arc::new(Author {
                name: settings.author_name.clone(),
                email: settings.author_email.clone(),
                signing_key_file: file(&settings.signing_key_file),
                allowed_signers_file: file(&settings.allowed_signers_file),
            }),
            state: state.to_owned(),
            timeouts: [settings.git_timeout_s, settings.http_timeout_s].map(Duration::from_secs),
            branches: Mutex::default(),
            charts: Mutex::default(),
        }
    }

    pub(crate) fn allowed(&self, url: &str) -> Option<Repository> {
        self.repositories
            .iter()
            .find_map(|one| one.narrowed_to(url))
    }

    pub(crate) fn branches(&self) -> Vec<Arc<Branch>> {
        lock(&self.branches).values().cloned().collect()
    }

    /// Returns a branch without contacting its server. Its users share one local copy.
    pub(crate) fn branch(&self, repository: Repository, name: &str) -> PortResult<Arc<Branch>> {
        let what = format!("revision `{}` of {}", name.escape_debug(), repository.url);
        let key = Digest::of(format!("{repository:?} {name}").as_bytes()).0[..16].to_owned();
        let mut branches = lock(&self.branches);
        if let Some(known) = branches.get(&key) {
            return Ok(known.clone());
        } else if !is_valid_branch_name(name) {
            return Err(PortError::refused(
                what,
                "it is not the name of a branch, a tag or a commit",
            ));
        } else if branches.len() >= BRANCHES_MAX {
            return Err(PortError::refused(
                what,
                format!("Picket keeps at most {BRANCHES_MAX} branches"),
            ));
        }
        let branch = Branch::new(
            repository,
            name,
            self.author.clone(),
            &self.state.join(&key),
            self.timeouts,
        );
        let branch = Arc::new(branch.map_err(|why| PortError::refused(what, why))?);
        branches.insert(key, branch.clone());
        Ok(branch)
    }

    /// Downloads a file. Each address on the way must be allowed, and gets only its own credentials.
    pub(crate) async fn download(&self, url: &str) -> PortResult<Vec<u8>> {
        Ok(self.fetch(url).await?.body)
    }

    async fn fetch(&self, url: &str) -> PortResult<Response> {
        let mut url = Url::parse(url).map_err(|_| not_allowed(url))?;
        let mut bearer = None;
        for _ in 0..REQUESTS_PER_DOWNLOAD_MAX {
            let (source, shown) = self.source_of(&url)?;
            let response = get(&url, &source, bearer.take()).await?;
            let next = response
                .header("location")
                .and_then(|next| url.join(next).ok());
            match (response.status, next, token_url(&response, &url)) {
                (200, ..) => return Ok(response),
                (300..=399, Some(next), _) => url = next,
                (401, _, Some(realm)) => {
                    let is_own = realm.origin() == url.origin();
                    let issuer = if is_own {
                        source
                    } else {
                        self.source_of(&realm)?.0
                    };
                    let answer = get(&realm, &issuer, None).await?.body;
                    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
                    let token = answer["token"].as_str().or(answer["access_token"].as_str());
                    bearer = token.map(ToOwned::to_owned);
                }
                (status @ (429 | 500..), ..) => {
                    return Err(PortError::Unavailable {
                        what: shown,
                        why: format!("status {status}"),
                    });
                }
                (status, ..) => return Err(PortError::refused(shown, format!("status {status}"))),
            }
        }
        Err(PortError::refused(
            self.source_of(&url)?.1,
            "it keeps redirecting, or asking for a token",
        ))
    }

    /// Returns the entry that covers an address, and the address without its query.
    fn source_of(&self, url: &Url) -> PortResult<(Repository, String)> {
        let shown = format!("{}{}", url.origin().ascii_serialization(), url.path());
        // A registry's entry has no `/v2`.
        let image = shown.replacen("/v2/", "/", 1);
        let aliases = DOCKER_HUB_NAMES
            .into_iter()
            .filter(|_| url.host_str() == Some(DOCKER_HUB_API))
            .map(|host| image.replacen(DOCKER_HUB_API, host, 1));
        let source = [shown.clone(), image.clone()]
            .into_iter()
            .chain(aliases)
            .find_map(|one| self.allowed(&one));
        let source = source.filter(|one| {
            (url.scheme() == "https" || picket_http::is_loopback(url))
                && !one.url.starts_with("ssh:")
        });
        Ok((source.ok_or_else(|| not_allowed(&shown))?, shown))
    }

    /// Returns the tag or digest that a version stands for. `base` is the chart's address in the API.
    async fn reference_in_registry(&self, base: &str, version: &str) -> PortResult<Option<String>> {
        if !is_range(version) {
            return Ok(Some(version.replace('+', "_")));
        }
        let (mut url, mut tags) = (format!("{base}/tags/list"), Vec::<Value>::new());
        for _ in 0..TAG_PAGES_MAX {
            let response = self.fetch(&url).await?;
            let page: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            tags.extend_from_slice(array_at(&page, "/tags"));
            let link = response
                .header("link")
                .and_then(|link| link.split(['<', '>']).nth(1));
            match link.and_then(|next| Url::parse(&url).ok()?.join(next).ok()) {
                Some(next) => url = next.to_string(),
                None => {
                    return Ok(
                        choose(tags.iter().filter_map(Value::as_str), version).map(str::to_owned)
                    );
                }
            }
        }
        Err(PortError::refused(
            base,
            format!("it has more than {TAG_PAGES_MAX} pages of tags"),
        ))
    }

    /// Returns the archive of a chart, from a Helm repository or an OCI registry.
    pub(crate) async fn chart(
        &self,
        repository: &str,
        name: &str,
        version: &str,
    ) -> PortResult<Arc<[u8]>> {
        let repository = repository.trim_end_matches('/');
        let what = format!("version {version} of the chart {repository}/{name}");
        if let Some(known) = lock(&self.charts).get(&what) {
            return Ok(known.clone());
        }
        let missing = || PortError::NotFound { what: what.clone() };
        let url = if repository.starts_with("http") {
            let index = self.download(&format!("{repository}/index.yaml")).await?;
            let index = yaml::documents(&String::from_utf8_lossy(&index)).unwrap_or_default();
            let listed = index
                .first()
                .map_or(&[][..], |index| array_at(&index["entries"][name], ""));
            let chosen = choose(listed.iter().map(|one| text_at(one, "/version")), version);
            let entry = listed
                .iter()
                .find(|one| Some(text_at(one, "/version")) == chosen);
            let file = text_at(entry.ok_or_else(missing)?, "/urls/0");
            let url = Url::parse(&format!("{repository}/")).and_then(|base| base.join(file));
            url.map_err(|_| missing())?.to_string()
        } else {
            let base = registry_url(repository, name).ok_or_else(missing)?;
            let reference = self
                .reference_in_registry(&base, version)
                .await?
                .ok_or_else(missing)?;
            let manifest = self
                .download(&format!("{base}/manifests/{reference}"))
                .await?;
            let manifest: Value = serde_json::from_slice(&manifest).unwrap_or_default();
            let mut layers = array_at(&manifest, "/layers").iter();
            let layer = layers.find(|layer| text_at(layer, "/mediaType").ends_with("tar+gzip"));
            format!(
                "{base}/blobs/{}",
                text_at(layer.ok_or_else(missing)?, "/digest")
            )
        };
        let archive: Arc<[u8]> = self.download(&url).await?.into();
        let mut charts = lock(&self.charts);
        if charts.values().map(|one| one.len()).sum::<usize>() > CHART_CACHE_BYTES_MAX {
            charts.clear();
        }
        // What a range stands for can change.
        if parse_version(version).is_some() || version.starts_with("sha256:") {
            charts.insert(what, archive.clone());
        }
        Ok(archive)
    }
}

async fn get(url: &Url, source: &Repository, bearer: Option<String>) -> PortResult<Response> {
    let refused = |why: String| PortError::refused(&source.url, why);
    let client = client_with_ca(url, &source.https_ca_file).map_err(refused)?;
    let request = client.get(url.clone()).timeout(DOWNLOAD_TIMEOUT);
    let request = request.header("accept", "application/vnd.oci.image.manifest.v1+json, */*");
    let request = match (bearer, source.https_token_file.as_str()) {
        (Some(token), _) => request.bearer_auth(token),
        (None, "") => request,
        (None, file) => {
            let text =
                picket_files::read_text(file).map_err(|e| refused(format!("{file}: {e}")))?;
            request.basic_auth(&source.https_user, picket_files::parse_token(&text))
        }
    };
    match picket_http::send(request, DOWNLOAD_BYTES_MAX).await {
        Ok(response) if response.is_truncated => Err(refused("it is larger than 64 MiB".into())),
        Ok(response) => Ok(response),
        Err(error) => Err(PortError::Unavailable {
            what: source.url.clone(),
            why: picket_http::describe_error(error),
        }),
    }
}

/// Returns the address of a chart in the API of its registry.
fn registry_url(repository: &str, name: &str) -> Option<String> {
    let image = format!("{}/{name}", repository.trim_start_matches("oci://"));
    let (host, path) = image.trim_end_matches('/').split_once('/')?;
    Some(if DOCKER_HUB_NAMES.contains(&host) {
        format!("https://{DOCKER_HUB_API}/v2/{path}")
    } else if host.starts_with("127.0.0.1:") {
        format!("http://{host}/v2/{path}")
    } else {
        format!("https://{host}/v2/{path}")
    })
}

/// Returns where a registry sends a client for its token.
fn token_url(response: &Response, asked: &Url) -> Option<Url> {
    let challenge = response
        .header("www-authenticate")?
        .strip_prefix("Bearer ")?;
    let parameter = |name: &str| {
        challenge
            .split_once(&format!("{name}=\""))?
            .1
            .split('"')
            .next()
    };
    let mut url = asked.join(parameter("realm")?).ok()?;
    let pairs = ["service", "scope"]
        .into_iter()
        .filter_map(|name| Some((name, parameter(name)?)));
    url.query_pairs_mut().extend_pairs(pairs);
    Some(url)
}

#[cfg(test)]
mod tests {
    use super::registry_url;

    #[test]
    fn only_docker_hub_has_its_api_on_another_host() {
        assert_eq!(
            registry_url("oci://docker.io/team", "redis").unwrap(),
            "https://registry-1.docker.io/v2/team/redis"
        );
        assert_eq!(
            registry_url("oci://charts.example/docker.io/redis", "").unwrap(),
            "https://charts.example/v2/docker.io/redis"
        );
    }
}
