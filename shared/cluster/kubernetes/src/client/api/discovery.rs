//! Finds out whether a server has the kind of an add-on, and in which version.

use super::{ApiObjects, ApiTransport, CallKind, Kind, percent_encode, validate_ref};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use serde_json::Value;

impl<W: ApiTransport> ApiObjects<W> {
    /// Returns the `apiVersion` in which the server has a kind.
    pub(super) async fn served_version(&self, kind: Kind) -> PortResult<Option<String>> {
        let mut versions = vec![kind.api_version()];
        if kind == Kind::ClusterNetworkPolicy {
            // The group lists its preferred version first, which may have only other kinds.
            versions = self
                .discover(kind.group(), "versions", "groupVersion")
                .await?;
        }
        for version in versions {
            let resources = self.discover(&version, "resources", "name").await?;
            if resources.iter().any(|name| name == kind.plural()) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    /// Returns whether the server has an API group.
    ///
    /// # Errors
    /// Returns an error if the server does not answer.
    pub async fn serves_group(&self, group: &str) -> PortResult<bool> {
        Ok(!self
            .discover(group, "versions", "groupVersion")
            .await?
            .is_empty())
    }

    /// Reads a custom resource, whose plural and scope only the server knows. Nothing outside
    /// `/apis` can be reached this way, and therefore no Secret.
    pub(crate) async fn custom_resource(
        &self,
        api_version: &str,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> PortResult<Value> {
        let document = self.read_below_apis(api_version).await?;
        let mut resources = document["resources"].as_array().into_iter().flatten();
        let served = resources.find_map(|resource| {
            let plural = resource["name"].as_str()?;
            let is_it = resource["kind"] == kind && !plural.contains('/');
            is_it.then(|| (plural, resource["namespaced"] == true))
        });
        let (plural, is_namespaced) = served.ok_or_else(|| PortError::NotFound {
            what: format!("the kind {kind}"),
        })?;
        let [namespace, plural, name] = [namespace, plural, name].map(percent_encode);
        let path = if is_namespaced {
            format!("{api_version}/namespaces/{namespace}/{plural}/{name}")
        } else {
            format!("{api_version}/{plural}/{name}")
        };
        self.read_below_apis(&path).await
    }

    async fn read_below_apis(&self, below: &str) -> PortResult<Value> {
        let (what, path) = (format!("resources of {below}"), format!("/apis/{below}"));
        let json = "application/json";
        self.call(what, CallKind::Read, "GET", path, json, Vec::new())
            .await
    }

    /// Returns one field of each item of a list in a discovery document. Any client may read these,
    /// so they distinguish a kind that does not exist from one that the credentials cannot read.
    async fn discover(&self, below: &str, list: &str, field: &str) -> PortResult<Vec<String>> {
        let document = match self.read_below_apis(below).await {
            Err(PortError::NotFound { .. }) => Value::Null,
            answer => answer?,
        };
        let items = document[list].as_array().into_iter().flatten();
        Ok(items
            .filter_map(|item| Some(item[field].as_str()?.to_owned()))
            .collect())
    }

    /// Returns the path of a kind's collection on this server.
    pub(super) async fn served_path(
        &self,
        kind: Kind,
        namespace: Option<&str>,
    ) -> PortResult<String> {
        if kind != Kind::ClusterNetworkPolicy {
            return Ok(kind.collection_path(namespace));
        }
        let version = self.served_version(kind).await?;
        let version = version.ok_or_else(|| PortError::NotFound {
            what: format!("the kind {}", kind.as_str()),
        })?;
        Ok(format!("/apis/{version}/{}", kind.plural()))
    }

    /// Returns the path of the object's collection.
    pub(crate) async fn collection_of(&self, at: &ObjectRef) -> PortResult<String> {
        let namespace = Some(at.namespace.as_str()).filter(|namespace| !namespace.is_empty());
        self.served_path(validate_ref(at)?, namespace).await
    }
}
