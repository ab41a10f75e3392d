//! Authenticates requests and authorizes them with the roles in `deploy/kubernetes`, including the
//! optional ones. A RoleBinding counts in every namespace.

use super::status::Status;
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::LazyLock;

const RBAC_YAML: &str = concat!(
    include_str!("../../../../deploy/helm/picket/manifests/rbac.yaml"),
    "\n---\n",
    include_str!("../../../../deploy/helm/picket/manifests/quarantine.yaml"),
    "\n---\n",
    include_str!("../../../../deploy/helm/picket/manifests/config-maps.yaml"),
    "\n---\n",
    include_str!("../../../../deploy/helm/picket/manifests/changer.yaml"),
);

/// Panics if the embedded file is invalid, which every test would reveal.
static USER_RULES: LazyLock<Vec<UserRule>> =
    LazyLock::new(|| parse_user_rules(RBAC_YAML).expect("deploy/kubernetes/rbac.yaml"));

/// The bearer tokens of a simulated cluster.
#[derive(Clone)]
pub struct ApiTokens {
    /// The observer's token.
    pub read: String,
    /// The actuator's bearer token. Admission policies check the fencing tokens of its writes.
    pub write: String,
}

impl std::fmt::Debug for ApiTokens {
    /// Omits the tokens.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ApiTokens")
    }
}

pub(super) struct Credentials {
    pub tokens: ApiTokens,
    pub admin: Option<String>,
}

/// The identity with which a request is made.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Reader,
    Writer,
    /// The account for general changes. It has no token.
    Changer,
    Admin,
}

/// One rule of a role that is bound to a user.
#[derive(Debug)]
struct UserRule {
    user: String,
    rule: RbacRule,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RbacRule {
    api_groups: Vec<String>,
    resources: Vec<String>,
    verbs: Vec<String>,
}

/// Returns the rules of all roles that are bound to service accounts.
fn parse_user_rules(yaml: &str) -> Result<Vec<UserRule>, String> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(yaml).map_err(|e| e.to_string())?;
    let mut granted = Vec::new();
    for binding in documents
        .iter()
        .filter(|document| document["roleRef"].is_object())
    {
        let name = &binding["roleRef"]["name"];
        let role = documents.iter().find(|document| {
            document["kind"] == binding["roleRef"]["kind"] && document["metadata"]["name"] == *name
        });
        let rules: Vec<RbacRule> = serde_json::from_value(
            role.ok_or_else(|| format!("there is no role {name}"))?["rules"].clone(),
        )
        .map_err(|e| e.to_string())?;
        for subject in binding["subjects"].as_array().into_iter().flatten() {
            let part = |key: &str| {
                subject[key]
                    .as_str()
                    .ok_or_else(|| format!("a subject of {name} has no {key}"))
            };
            let user = format!(
                "system:serviceaccount:{}:{}",
                part("namespace")?,
                part("name")?
            );
            granted.extend(rules.iter().map(|rule| UserRule {
                user: user.clone(),
                rule: rule.clone(),
            }));
        }
    }
    Ok(granted)
}

impl Credentials {
    /// Reads the bearer token.
    pub fn authenticate(&self, headers: &HeaderMap) -> Result<Role, Status> {
        let token = headers
            .get(AUTHORIZATION)
            .and_then(|v| v.to_str().ok())
            .and_then(|v| v.strip_prefix("Bearer "))
            .map(str::trim);
        match token {
            Some("") => Err(Status::unauthorized()),
            Some(token) if token == self.tokens.read => Ok(Role::Reader),
            Some(token) if token == self.tokens.write => Ok(Role::Writer),
            Some(token) if self.admin.as_deref() == Some(token) => Ok(Role::Admin),
            _ => Err(Status::unauthorized()),
        }
    }
}

impl Role {
    /// Returns the Kubernetes user name of this role.
    pub const fn user_name(self) -> &'static str {
        match self {
            Self::Reader => "system:serviceaccount:picket:observer",
            Self::Writer => "system:serviceaccount:picket:actuator",
            Self::Changer => "system:serviceaccount:picket:changer",
            Self::Admin => "kubernetes-admin",
        }
    }

    /// Returns the role that the header `Impersonate-User` asks for, or this one without it.
    pub fn impersonate(self, headers: &HeaderMap, is_refused: bool) -> Result<Self, Status> {
        let Some(user) = headers.get("impersonate-user") else {
            return Ok(self);
        };
        let user = user.to_str().unwrap_or_default();
        let is_allowed = !is_refused && self.is_allowed("impersonate", "", "serviceaccounts");
        if is_allowed && user == Self::Changer.user_name() {
            Ok(Self::Changer)
        } else {
            Err(Status::may_not_impersonate(self.user_name(), user))
        }
    }

    /// Returns true if RBAC allows the request. `resource` has the form `pods` or `pods/eviction`.
    pub fn is_allowed(self, verb: &str, group: &str, resource: &str) -> bool {
        let contains = |listed: &[String], is: &str| listed.iter().any(|one| one == is);
        self == Self::Admin
            || USER_RULES
                .iter()
                .filter(|granted| granted.user == self.user_name())
                .any(|UserRule { rule, .. }| {
                    contains(&rule.verbs, verb)
                        && contains(&rule.api_groups, group)
                        && contains(&rule.resources, resource)
                })
    }

    /// Answers a SelfSubjectAccessReview.
    pub fn answer_access_review(
        self,
        review: &Value,
        refuses_impersonation: bool,
    ) -> Result<Value, Status> {
        let attributes = &review["spec"]["resourceAttributes"];
        let text = |key: &str| attributes[key].as_str().unwrap_or_default();
        if !attributes.is_object() {
            return Err(Status::bad_request(
                "spec.resourceAttributes is needed: this server reviews access to resources only",
            ));
        }
        let resource = match text("subresource") {
            "" => text("resource").to_owned(),
            sub => format!("{}/{sub}", text("resource")),
        };
        let allowed = self.is_allowed(text("verb"), text("group"), &resource)
            && !(refuses_impersonation && text("verb") == "impersonate");
        let mut answer = review.clone();
        answer["kind"] = json!("SelfSubjectAccessReview");
        answer["apiVersion"] = json!("authorization.k8s.io/v1");
        answer["status"] = json!({"allowed": allowed, "reason": if allowed { "RBAC: allowed by the role of picket's chart" } else { "" }});
        Ok(answer)
    }
}
