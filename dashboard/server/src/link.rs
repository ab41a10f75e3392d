//! Without sign-in, only those who have the dashboard's link get in. Other users of the machine can
//! reach a loopback address, too.

use crate::failure::Failure;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use picket_core::secret::Secret;
use picket_sign_in::secret::hash;
use std::path::PathBuf;

/// As long as the longest session with sign-in. After that, the user opens the link again.
const COOKIE_LIFETIME_S: u32 = 30 * 86_400;

/// The token in the dashboard's link.
#[derive(Clone, Debug)]
pub struct LinkToken {
    pub token: Secret,
    /// The file with the link, which a refusal names.
    pub link_file: PathBuf,
    /// Browsers share cookies between ports, so each dashboard on a machine needs its own name.
    pub cookie_name: String,
    /// True if browsers use HTTPS.
    pub is_secure: bool,
}

impl LinkToken {
    /// Compares hashes, so that the time of a refusal reveals nothing about the token.
    fn is(&self, shown: &str) -> bool {
        hash(shown) == hash(self.token.expose())
    }

    fn advice(&self) -> String {
        format!(
            "This dashboard opens only with its link. `picket up` and the demo print it, and it is \
             in the file {} on the dashboard's machine. A script sends the link's token as \
             `Authorization: Bearer TOKEN`. If a proxy signs users in, set \
             mesh.dashboard_proxy_authenticates.",
            self.link_file.display()
        )
    }

    /// Refuses a request that has the token neither in its cookie nor as a bearer token.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let texts = |name| {
            headers
                .get_all(name)
                .into_iter()
                .filter_map(|value| value.to_str().ok())
        };
        let bearers = texts(AUTHORIZATION).filter_map(|value| value.strip_prefix("Bearer "));
        let cookies = texts(COOKIE)
            .flat_map(|value| value.split(';'))
            .filter_map(|cookie| {
                cookie
                    .trim()
                    .strip_prefix(&self.cookie_name)?
                    .strip_prefix('=')
            });
        if bearers.chain(cookies).any(|shown| self.is(shown)) {
            return Ok(());
        }
        Err(Failure::new(StatusCode::UNAUTHORIZED, self.advice()))
    }

    /// Moves the token of a link into a cookie. The page also leads here when it is refused.
    pub(crate) fn open(&self, uri: &Uri) -> Response {
        let shown = uri.query().and_then(|query| query.strip_prefix("token="));
        if !shown.is_some_and(|shown| self.is(shown)) {
            return (StatusCode::UNAUTHORIZED, self.advice()).into_response();
        }
        let cookie = format!(
            "{}={}; Path=/; Max-Age={COOKIE_LIFETIME_S}; HttpOnly; SameSite=Lax{}",
            self.cookie_name,
            self.token.expose(),
            if self.is_secure { "; Secure" } else { "" }
        );
        let headers = [(SET_COOKIE, cookie.as_str()), (CACHE_CONTROL, "no-store")];
        (headers, Redirect::to("/")).into_response()
    }
}
