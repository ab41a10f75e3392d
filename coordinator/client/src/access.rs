//! Acts for a user, and reads who may do what. [`picket_core::access::AccessChange`] changes it.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::access::token::{CHAT_USER_HEADER, CONFIRMATION_HEADER};
use picket_core::access::{Access, Activity, RolesView, Target};
use picket_core::finding_record::FindingAcceptance;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use reqwest::RequestBuilder;
use reqwest::header::HeaderValue;

/// The user for whom a client acts. If the coordinator does not accept the credentials, the
/// error's [`PortError::is_missing_permission`] is true.
#[derive(Clone, Debug)]
pub enum OnBehalfOf {
    /// A user who has signed in, or a service.
    Token {
        token: Secret,
        /// A second approver and a second admin need one.
        confirmation: Option<Secret>,
    },
    /// A user of chat, by name.
    Chat(String),
}

impl OnBehalfOf {
    pub(crate) fn add_headers(&self, request: RequestBuilder) -> PortResult<RequestBuilder> {
        let value = |text: &str| -> PortResult<HeaderValue> {
            let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| {
                PortError::missing_permission("the coordinator", "the credentials are malformed")
            })?;
            value.set_sensitive(true);
            Ok(value)
        };
        Ok(match self {
            Self::Token {
                token,
                confirmation,
            } => {
                let bearer = value(&format!("Bearer {}", token.expose()))?;
                let request = request.header("authorization", bearer);
                match confirmation {
                    Some(text) => request.header(CONFIRMATION_HEADER, value(text.expose())?),
                    None => request,
                }
            }
            Self::Chat(name) => request.header(CHAT_USER_HEADER, value(name)?),
        })
    }
}

impl CoordinatorClient {
    /// Returns the caller's own roles. A user without any gets an empty list.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` if no node answers.
    pub async fn access(&self) -> PortResult<Access> {
        self.call(&ApiCall::Read {
            path: "/v1/access",
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }

    /// Returns the bindings, the requests that wait for a second admin, and the use of
    /// certificates.
    ///
    /// # Errors
    /// `Refused` unless the caller is an admin without limits, the dashboard, the sign-in process,
    /// the notifier or the recorder; otherwise the same as [`Self::access`].
    pub async fn roles(&self) -> PortResult<RolesView> {
        self.call(&ApiCall::Read {
            path: "/v1/roles",
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }

    /// Has the coordinator sign an acceptance in the caller's name and with its own time. Returns
    /// the value for the finding's topic.
    ///
    /// # Errors
    /// `Refused` unless the caller is an operator for `target`; otherwise the same as
    /// [`Self::access`].
    pub async fn sign_acceptance(
        &self,
        finding: &str,
        target: &Target,
        acceptance: &FindingAcceptance,
    ) -> PortResult<Vec<u8>> {
        let (until, why) = (acceptance.until, &acceptance.why);
        let body =
            serde_json::json!({ "finding": finding, "target": target, "until": until, "why": why });
        let signed: serde_json::Value = self.call(&ApiCall::SignAcceptance(&body)).await?;
        Ok(signed.to_string().into_bytes())
    }

    /// Returns the commands of users after the one with this number, oldest first. The coordinator
    /// keeps the newest thousand.
    ///
    /// # Errors
    /// Same as [`Self::access`].
    pub async fn activity(&self, after: u64) -> PortResult<Vec<Activity>> {
        self.call(&ApiCall::Read {
            path: "/v1/activity",
            query: &[("after", after.to_string())],
            server_waits_ms: 0,
        })
        .await
    }
}
