//! Creates the service account with which an observer reads a cluster, with the permissions from
//! the shipped roles.

use super::error::CallKind;
use crate::ApiObjects;
use picket_core::ports::{PortError, PortResult};
use picket_inventory::Kind;
use serde_json::{Value, json};

const RBAC_MANIFEST: &str = include_str!("../../../../../deploy/helm/picket/manifests/rbac.yaml");
/// The namespace of the shipped roles.
const DEFAULT_NAMESPACE: &str = "picket";
const SERVICE_ACCOUNT_NAME: &str = "observer";
const ROLE_NAME: &str = "picket-observer";
/// The requested lifetime of a token. The API server may grant less.
const TOKEN_LIFETIME_S: u32 = 86_400;

/// The service account of an observer and its permissions, for all namespaces or for some.
#[derive(Clone, Debug)]
pub struct ObserverAccount {
    objects: Vec<Value>,
    /// The namespace of the account.
    account_namespace: String,
}

impl ObserverAccount {
    /// Creates the account for these namespaces, or for the whole cluster if the list is empty. An
    /// administrator of single namespaces can grant the permissions for those namespaces.
    ///
    /// # Panics
    /// Never: tests parse the shipped roles.
    #[must_use]
    pub fn for_namespaces(namespaces: &[String]) -> Self {
        let shipped: Vec<Value> =
            serde_saphyr::from_multiple(RBAC_MANIFEST).expect("the shipped roles are YAML");
        let Some(account_namespace) = namespaces.first() else {
            let is_observers = |object: &Value| {
                [DEFAULT_NAMESPACE, SERVICE_ACCOUNT_NAME, ROLE_NAME]
                    .iter()
                    .any(|name| object["metadata"]["name"] == *name)
            };
            return Self {
                objects: shipped.into_iter().filter(is_observers).collect(),
                account_namespace: DEFAULT_NAMESPACE.to_owned(),
            };
        };
        let rules = shipped.iter().find(|object| {
            object["kind"] == "ClusterRole" && object["metadata"]["name"] == ROLE_NAME
        });
        let mut rules = rules.map(|role| role["rules"].clone()).unwrap_or_default();
        // A `Role` cannot grant permissions on cluster-scoped resources.
        if let Some(rules) = rules.as_array_mut() {
            let is_cluster_scoped = |resource: &Value| {
                let mut kinds = Kind::ALL.into_iter();
                kinds.any(|kind| !kind.is_namespaced() && resource == kind.plural())
            };
            rules.retain_mut(|rule| {
                rule["resources"].as_array_mut().is_some_and(|resources| {
                    resources.retain(|resource| !is_cluster_scoped(resource));
                    !resources.is_empty()
                })
            });
        }
        let mut objects = vec![
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": SERVICE_ACCOUNT_NAME, "namespace": account_namespace}}),
        ];
        for namespace in namespaces {
            let (version, metadata) = (
                "rbac.authorization.k8s.io/v1",
                json!({"name": ROLE_NAME, "namespace": namespace}),
            );
            objects.push(json!({"apiVersion": version, "kind": "Role", "metadata": metadata, "rules": rules}));
            objects.push(json!({"apiVersion": version, "kind": "RoleBinding", "metadata": metadata,
                "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": ROLE_NAME},
                "subjects": [{"kind": "ServiceAccount", "name": SERVICE_ACCOUNT_NAME, "namespace": account_namespace}]}));
        }
        Self {
            objects,
            account_namespace: account_namespace.clone(),
        }
    }

    /// Creates missing objects and corrects those that differ.
    ///
    /// # Errors
    /// Returns an error if the credentials do not allow it or the server does not answer.
    pub async fn apply(&self, server: &ApiObjects) -> PortResult<()> {
        for object in &self.objects {
            let path = format!("{}?fieldManager=picket&force=true", api_path(object));
            let what = format!(
                "{} {}",
                object["kind"].as_str().unwrap_or_default(),
                object["metadata"]["name"].as_str().unwrap_or_default()
            );
            let body = object.to_string().into_bytes();
            server
                .call(
                    what,
                    CallKind::Write,
                    "PATCH",
                    path,
                    "application/apply-patch+yaml",
                    body,
                )
                .await?;
        }
        Ok(())
    }

    /// Requests a token that is valid for a day, or for as long as the server allows.
    ///
    /// # Errors
    /// Returns an error if the credentials do not allow it or the server does not answer.
    pub async fn request_token(&self, server: &ApiObjects) -> PortResult<String> {
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": TOKEN_LIFETIME_S}});
        let path = format!(
            "/api/v1/namespaces/{}/serviceaccounts/{SERVICE_ACCOUNT_NAME}/token",
            self.account_namespace
        );
        let what = || format!("token of {}/{SERVICE_ACCOUNT_NAME}", self.account_namespace);
        let answer = server
            .call(
                what(),
                CallKind::Write,
                "POST",
                path,
                "application/json",
                request.to_string().into_bytes(),
            )
            .await?;
        let token = answer.pointer("/status/token").and_then(Value::as_str);
        token
            .map(ToOwned::to_owned)
            .ok_or_else(|| PortError::refused(what(), "the response contains no token"))
    }
}

fn api_path(object: &Value) -> String {
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str);
    let version = text("/apiVersion").unwrap_or_default();
    let root = if version.contains('/') { "apis" } else { "api" };
    let namespace = text("/metadata/namespace")
        .map(|namespace| format!("namespaces/{namespace}/"))
        .unwrap_or_default();
    let plural = text("/kind").unwrap_or_default().to_lowercase();
    format!(
        "/{root}/{version}/{namespace}{plural}s/{}",
        text("/metadata/name").unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api_paths_for(namespaces: &[&str]) -> Vec<String> {
        let namespaces: Vec<String> = namespaces.iter().map(ToString::to_string).collect();
        ObserverAccount::for_namespaces(&namespaces)
            .objects
            .iter()
            .map(api_path)
            .collect()
    }

    #[test]
    fn grants_only_observer_permissions() {
        let roles = "/apis/rbac.authorization.k8s.io/v1";
        assert_eq!(
            api_paths_for(&[]),
            [
                "/api/v1/namespaces/picket".to_owned(),
                "/api/v1/namespaces/picket/serviceaccounts/observer".to_owned(),
                format!("{roles}/clusterroles/picket-observer"),
                format!("{roles}/clusterrolebindings/picket-observer"),
            ]
        );
        assert_eq!(
            api_paths_for(&["shop", "pay"])[1..],
            ["shop", "pay"]
                .map(|of| ["roles", "rolebindings"]
                    .map(|kind| format!("{roles}/namespaces/{of}/{kind}/picket-observer")))
                .concat()
        );
        let rules = ObserverAccount::for_namespaces(&["shop".into()]).objects[1]["rules"].clone();
        let text = rules.to_string();
        assert!(
            text.contains("\"roles\"") && !text.contains("clusterroles"),
            "{text}"
        );
        let verbs: Vec<&str> = rules
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|rule| rule["verbs"].as_array().unwrap())
            .filter_map(Value::as_str)
            .collect();
        assert!(
            !verbs.is_empty()
                && verbs
                    .iter()
                    .all(|verb| ["get", "list", "watch"].contains(verb)),
            "{verbs:?}"
        );
    }
}
