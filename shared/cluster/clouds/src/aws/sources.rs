//! Sources of AWS credentials (public documents: "Standardized credential providers" of the AWS
//! SDKs and Tools reference guide).

use super::credentials::AccessKeys;
use super::xml;
use crate::error::{CloudError, sanitize};
use crate::http::{HttpClients, is_local_url};
use crate::secret::read_file;
use crate::settings::{AwsCredentialsFrom, AwsEndpoints};
use picket_core::secret::Secret;
use picket_http::Response;
use reqwest::Method;
use serde::Deserialize;
use std::path::PathBuf;
use std::time::Duration;

const CREDENTIALS_FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const INSTANCE_METADATA_URL: &str = "http://169.254.169.254";
const CONTAINER_CREDENTIALS_URL: &str = "http://169.254.170.2";
const METADATA_TOKEN_TTL_S: &str = "21600";

/// A source of credentials with its parameters.
#[derive(Clone, Debug)]
pub(super) enum CredentialsSource {
    Fixed(AccessKeys),
    File {
        path: PathBuf,
        profile: String,
    },
    WebIdentity {
        sts: String,
        role_arn: String,
        token_file: PathBuf,
    },
    Container {
        url: String,
        authorization: Option<Secret>,
        authorization_file: Option<PathBuf>,
    },
    Instance {
        url: String,
    },
}

/// The configured source and a client to access it.
#[derive(Clone, Debug)]
pub(super) struct CredentialsFetcher {
    http: HttpClients,
    source: CredentialsSource,
}

type EnvLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

impl CredentialsFetcher {
    /// Selects the source.
    ///
    /// # Errors
    /// Returns an error if the environment lacks the source that the settings name.
    pub(super) fn new(
        http: HttpClients,
        from: &AwsCredentialsFrom,
        endpoints: &AwsEndpoints,
        env: EnvLookup<'_>,
    ) -> Result<Self, CloudError> {
        let missing = |why: &str| CloudError::new("clouds.aws.credentials", why);
        let instance = || CredentialsSource::Instance {
            url: endpoints
                .instance_metadata
                .clone()
                .unwrap_or_else(|| INSTANCE_METADATA_URL.to_owned()),
        };
        let source = match from {
            AwsCredentialsFrom::Environment => access_keys_source(env).ok_or_else(|| {
                missing("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set")
            })?,
            AwsCredentialsFrom::File { path, profile } => CredentialsSource::File {
                path: path.clone(),
                profile: profile.clone(),
            },
            AwsCredentialsFrom::WebIdentity {
                role_arn,
                token_file,
                region,
            } => CredentialsSource::WebIdentity {
                sts: sts_url(endpoints, region),
                role_arn: role_arn.clone(),
                token_file: token_file.clone(),
            },
            AwsCredentialsFrom::Container => container_source(env)?
                .ok_or_else(|| missing("AWS_CONTAINER_CREDENTIALS_* is not set"))?,
            AwsCredentialsFrom::Instance => instance(),
            AwsCredentialsFrom::Automatic => {
                match access_keys_source(env).or_else(|| web_identity_source(env, endpoints)) {
                    Some(source) => source,
                    None => container_source(env)?.unwrap_or_else(instance),
                }
            }
        };
        Ok(Self { http, source })
    }

    pub(super) const fn uses_instance(&self) -> bool {
        matches!(self.source, CredentialsSource::Instance { .. })
    }

    /// Fetches new credentials.
    pub(super) async fn fetch(&self) -> Result<AccessKeys, String> {
        match &self.source {
            CredentialsSource::Fixed(keys) => Ok(keys.clone()),
            CredentialsSource::File { path, profile } => {
                parse_profile(&read_file(path).await?, profile)
                    .ok_or_else(|| format!("{}: no keys for profile `{profile}`", path.display()))
            }
            CredentialsSource::WebIdentity {
                sts,
                role_arn,
                token_file,
            } => {
                self.assume_role(sts, role_arn, &read_file(token_file).await?)
                    .await
            }
            CredentialsSource::Container {
                url,
                authorization,
                authorization_file,
            } => {
                let fresh = match authorization_file {
                    Some(file) => Some(Secret::new(read_file(file).await?)),
                    None => authorization.clone(),
                };
                let request = self.http.request(Method::GET, url);
                let request = match fresh {
                    Some(authorization) => request.header("authorization", authorization.expose()),
                    None => request,
                };
                parse_json_credentials(
                    &self
                        .send(request, "the container's credentials endpoint")
                        .await?,
                )
            }
            CredentialsSource::Instance { url } => self.fetch_from_instance_metadata(url).await,
        }
    }

    async fn send(
        &self,
        request: reqwest::RequestBuilder,
        endpoint: &str,
    ) -> Result<Response, String> {
        let response = self
            .http
            .send(request, CREDENTIALS_FETCH_TIMEOUT)
            .await
            .map_err(|e| format!("{endpoint}: {e:?}"))?;
        if response.status == 200 {
            Ok(response)
        } else {
            Err(format!("{endpoint} answered HTTP {}", response.status))
        }
    }

    async fn assume_role(
        &self,
        sts: &str,
        role_arn: &str,
        token: &str,
    ) -> Result<AccessKeys, String> {
        let form = [
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", role_arn),
            ("RoleSessionName", "picket"),
            ("WebIdentityToken", token),
        ];
        let request = self.http.request(Method::POST, sts);
        let request = request
            .header("content-type", "application/x-www-form-urlencoded")
            .body(super::encode_form(&form));
        let response = self.send(request, "STS").await?;
        let body = String::from_utf8(response.body).map_err(|_| "the STS response is not UTF-8")?;
        let document = xml::parse_document(&body)?;
        let found = xml::find_descendant(&document, "Credentials")
            .ok_or("the STS response has no credentials")?;
        let text = |name: &str| {
            xml::child_text(found, name)
                .map(str::to_owned)
                .ok_or_else(|| format!("the STS response has no {name}"))
        };
        Ok(AccessKeys {
            id: text("AccessKeyId")?,
            secret: Secret::new(text("SecretAccessKey")?),
            token: Some(Secret::new(text("SessionToken")?)),
            expires_s: Some(parse_epoch_seconds(&text("Expiration")?)?),
        })
    }

    /// Uses the Instance Metadata Service, version 2, which needs a session token first.
    async fn fetch_from_instance_metadata(&self, url: &str) -> Result<AccessKeys, String> {
        let endpoint = "the instance's metadata service";
        let request = self
            .http
            .request(Method::PUT, &format!("{url}/latest/api/token"));
        let session = self
            .send(
                request.header("x-aws-ec2-metadata-token-ttl-seconds", METADATA_TOKEN_TTL_S),
                endpoint,
            )
            .await?;
        let session = Secret::new(
            String::from_utf8(session.body)
                .map_err(|_| format!("{endpoint} returned invalid UTF-8"))?,
        );
        let get = |path: &str| {
            let request = self.http.request(
                Method::GET,
                &format!("{url}/latest/meta-data/iam/security-credentials/{path}"),
            );
            self.send(
                request.header("x-aws-ec2-metadata-token", session.expose()),
                endpoint,
            )
        };
        let roles = String::from_utf8(get("").await?.body)
            .map_err(|_| format!("{endpoint} returned invalid UTF-8"))?;
        let role = roles
            .lines()
            .next()
            .map(str::trim)
            .filter(|role| is_valid_role_name(role));
        parse_json_credentials(
            &get(role.ok_or_else(|| {
                format!("{endpoint} returned no role: the instance has no profile")
            })?)
            .await?,
        )
    }
}

fn is_valid_role_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+=,.@-_".contains(c))
        && name != "."
        && name != ".."
}

fn access_keys_source(env: EnvLookup<'_>) -> Option<CredentialsSource> {
    let named = |name: &str| env(name).filter(|value| !value.is_empty());
    Some(CredentialsSource::Fixed(AccessKeys {
        id: named("AWS_ACCESS_KEY_ID")?,
        secret: Secret::new(named("AWS_SECRET_ACCESS_KEY")?),
        token: named("AWS_SESSION_TOKEN").map(Secret::new),
        expires_s: None,
    }))
}

fn web_identity_source(env: EnvLookup<'_>, endpoints: &AwsEndpoints) -> Option<CredentialsSource> {
    let region = env("AWS_REGION").or_else(|| env("AWS_DEFAULT_REGION"))?;
    Some(CredentialsSource::WebIdentity {
        sts: sts_url(endpoints, &region),
        role_arn: env("AWS_ROLE_ARN")?,
        token_file: env("AWS_WEB_IDENTITY_TOKEN_FILE")?.into(),
    })
}

fn sts_url(endpoints: &AwsEndpoints, region: &str) -> String {
    endpoints
        .sts
        .as_deref()
        .unwrap_or("https://sts.{region}.amazonaws.com")
        .replace("{region}", region)
}

/// Returns `None` if the environment does not define a container source.
fn container_source(env: EnvLookup<'_>) -> Result<Option<CredentialsSource>, CloudError> {
    let url = match (
        env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
        env("AWS_CONTAINER_CREDENTIALS_FULL_URI"),
    ) {
        (Some(path), _) if path.starts_with('/') => format!("{CONTAINER_CREDENTIALS_URL}{path}"),
        (None, Some(url)) if is_local_url(&url) || url.starts_with("https://") => url,
        (None, None) => return Ok(None),
        _ => {
            let what = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, AWS_CONTAINER_CREDENTIALS_FULL_URI";
            return Err(CloudError::new(
                what,
                "expected a path, an https URL or a local URL",
            ));
        }
    };
    Ok(Some(CredentialsSource::Container {
        url,
        authorization: env("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Secret::new),
        authorization_file: env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(PathBuf::from),
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CredentialsResponse {
    access_key_id: String,
    secret_access_key: String,
    token: Option<String>,
    expiration: Option<String>,
}

fn parse_json_credentials(response: &Response) -> Result<AccessKeys, String> {
    // serde's error message could contain parts of the credentials.
    let read: CredentialsResponse = serde_json::from_slice(&response.body)
        .map_err(|e| format!("the credentials cannot be read (line {})", e.line()))?;
    let expires_s = read
        .expiration
        .as_deref()
        .map(parse_epoch_seconds)
        .transpose()?;
    Ok(AccessKeys {
        id: read.access_key_id,
        secret: Secret::new(read.secret_access_key),
        token: read.token.map(Secret::new),
        expires_s,
    })
}

fn parse_epoch_seconds(text: &str) -> Result<i64, String> {
    text.parse::<jiff::Timestamp>()
        .map(jiff::Timestamp::as_second)
        .map_err(|_| format!("`{}` is not a timestamp", sanitize(text)))
}

/// Reads the credentials of one profile in a shared credentials file.
fn parse_profile(text: &str, profile: &str) -> Option<AccessKeys> {
    let mut inside = false;
    let (mut id, mut secret, mut token) = (None, None, None);
    for line in text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', ';']))
    {
        if let Some(name) = line
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
        {
            inside = name.trim() == profile;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| inside) {
            let value = value.trim().to_owned();
            match key.trim() {
                "aws_access_key_id" => id = Some(value),
                "aws_secret_access_key" => secret = Some(Secret::new(value)),
                "aws_session_token" => token = Some(Secret::new(value)),
                _ => {}
            }
        }
    }
    // The file contains no expiry time. It is read again when AWS refuses the credentials.
    Some(AccessKeys {
        id: id?,
        secret: secret?,
        token,
        expires_s: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select_source(
        from: &AwsCredentialsFrom,
        set: &[(&str, &str)],
    ) -> Result<CredentialsSource, CloudError> {
        let env = |name: &str| {
            set.iter()
                .find(|(n, _)| *n == name)
                .map(|(_, v)| (*v).to_owned())
        };
        // Creating an HTTP client needs a TLS provider.
        picket_tls::install();
        CredentialsFetcher::new(
            HttpClients::new(false).unwrap(),
            from,
            &AwsEndpoints::default(),
            &env,
        )
        .map(|sources| sources.source)
    }

    #[test]
    fn selects_source_from_environment_in_documented_order() {
        let keys = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "key"),
        ];
        let web = [
            ("AWS_REGION", "eu-west-1"),
            ("AWS_ROLE_ARN", "arn"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "/t"),
        ];
        let pod = [("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/x")];
        let auto = AwsCredentialsFrom::Automatic;
        assert!(matches!(
            select_source(&auto, &[&keys[..], &web, &pod].concat()),
            Ok(CredentialsSource::Fixed(_))
        ));
        assert!(
            matches!(select_source(&auto, &[&web[..], &pod].concat()), Ok(CredentialsSource::WebIdentity { sts, .. }) if sts == "https://sts.eu-west-1.amazonaws.com")
        );
        assert!(
            matches!(select_source(&auto, &pod), Ok(CredentialsSource::Container { url, .. }) if url == "http://169.254.170.2/v2/x")
        );
        assert!(matches!(
            select_source(&auto, &[]),
            Ok(CredentialsSource::Instance { .. })
        ));
        assert!(select_source(&AwsCredentialsFrom::Environment, &pod).is_err());
        let evil = [(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            "http://evil.example.com/",
        )];
        assert!(
            select_source(&AwsCredentialsFrom::Container, &evil).is_err(),
            "remote plain HTTP is rejected"
        );
    }

    #[test]
    fn reads_only_the_named_profile_from_credentials_file() {
        let text = "[default]\naws_access_key_id = A\naws_secret_access_key = B\n\n# c\n[ops]\naws_access_key_id=C\naws_secret_access_key=D=\naws_session_token=E\n";
        assert_eq!(parse_profile(text, "default").unwrap().id, "A");
        let ops = parse_profile(text, "ops").unwrap();
        assert_eq!(
            (ops.secret.expose(), ops.token.unwrap().expose().to_owned()),
            ("D=", "E".to_owned())
        );
        assert_eq!(parse_profile(text, "none"), None);
    }

    #[test]
    fn keys_are_not_printed() {
        let printed = format!(
            "{:?}",
            select_source(
                &AwsCredentialsFrom::Environment,
                &[
                    ("AWS_ACCESS_KEY_ID", "id"),
                    ("AWS_SECRET_ACCESS_KEY", "hush")
                ]
            )
            .unwrap()
        );
        assert!(!printed.contains("hush"), "{printed}");
    }
}
