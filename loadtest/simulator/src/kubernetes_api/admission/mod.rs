//! Enforces the policies in `deploy/kubernetes/admission.yaml` and `changer.yaml`, so that
//! simulated and real clusters have the same protection. A real server reads the cluster's fence
//! from a cache that can lag. This one reads the current state.

mod policy;

use super::resource::ResourcePath;
use super::status::Status;
use policy::Policy;
use serde_json::{Value, json};
use std::sync::LazyLock;

const ADMISSION_YAML: &str = concat!(
    include_str!("../../../../../deploy/helm/picket/manifests/admission.yaml"),
    "\n---\n",
    include_str!("../../../../../deploy/helm/picket/manifests/changer.yaml"),
);

/// Without optimisation, the parser needs more stack than the first request may have left.
const PARSER_STACK_BYTES: usize = 8 << 20;

/// Panics if the embedded file is invalid, which every test would reveal.
static POLICIES: LazyLock<Vec<Policy>> = LazyLock::new(|| {
    let parser = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
    let parser = parser.spawn(|| policy::parse_policies(ADMISSION_YAML));
    let parsed = parser.expect("a thread").join().expect("no panic");
    parsed.expect("deploy/kubernetes/admission.yaml")
});

/// The input of the admission policies for one write.
pub(super) struct AdmissionRequest<'a> {
    pub user: &'a str,
    /// `CREATE`, `UPDATE` or `DELETE`.
    pub operation: &'static str,
    pub dry_run: bool,
    pub place: &'a ResourcePath,
    pub name: &'a str,
    /// The cluster's fence, which is the parameter of the policy that has one.
    pub fence: Option<&'a Value>,
    pub old: Option<&'a Value>,
    /// `None` for a deletion.
    pub new: Option<&'a Value>,
}

/// Returns an error if a policy denies the write.
pub(super) fn admit(review: &AdmissionRequest<'_>) -> Result<(), Status> {
    let mut matching = POLICIES
        .iter()
        .filter(|policy| policy.applies_to(review))
        .peekable();
    if matching.peek().is_none() {
        return Ok(());
    }
    let variables = review.variables();
    let denied = |(policy, why): (&str, String)| {
        Status::denied_by_policy(review.place.resource, review.name, policy, &why)
    };
    matching.try_for_each(|policy| {
        policy
            .admit(&variables)
            .map_err(|why| denied((policy.name.as_str(), why)))
    })
}

impl AdmissionRequest<'_> {
    fn variables(&self) -> Vec<(&'static str, Value)> {
        let resource = self.place.resource;
        let mut request = json!({
            "name": self.name, "namespace": self.place.namespace, "operation": self.operation,
            "userInfo": {"username": self.user}, "dryRun": self.dry_run,
            "resource": {"group": resource.group, "version": resource.version, "resource": resource.plural},
        });
        // On a main resource the field is absent, not empty.
        if let Some(sub) = self.place.subresource {
            request["subResource"] = json!(sub.as_str());
        }
        let of = |object: Option<&Value>| object.cloned().unwrap_or(Value::Null);
        vec![
            ("request", request),
            ("object", of(self.new)),
            ("oldObject", of(self.old)),
            ("params", of(self.fence)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTUATOR: &str = "system:serviceaccount:picket:actuator";
    const CART: &str = "/apis/apps/v1/namespaces/shop/deployments/cart";

    fn with_token(token: &str) -> Value {
        json!({"metadata": {"annotations": {"picket.dev/fencing-token": token, "picket.dev/highest-token": "10"}}})
    }

    /// Evaluates the admission policies without RBAC.
    fn evaluate(
        operation: &'static str,
        path: &str,
        fence: &Value,
        old: Option<&Value>,
        new: Option<&Value>,
    ) -> Result<(), String> {
        let place = ResourcePath::parse(path).unwrap();
        let review = AdmissionRequest {
            user: ACTUATOR,
            dry_run: false,
            operation,
            place: &place,
            name: "x",
            fence: Some(fence),
            old,
            new,
        };
        admit(&review).map_err(|status| status.message)
    }

    #[track_caller]
    fn assert_refused(result: Result<(), String>, why: &str) {
        let message = result.unwrap_err();
        assert!(message.contains(why), "{message}");
    }

    #[test]
    fn update_needs_a_token_as_high_as_those_of_the_cluster_and_the_object() {
        let update = |old: Option<&str>, new: &Value| {
            let old = old.map(with_token);
            evaluate("UPDATE", CART, &with_token("5"), old.as_ref(), Some(new))
        };
        // 11 is forged, because it exceeds the highest token.
        for old in ["8", "11"] {
            assert_eq!(update(Some(old), &with_token("9")), Ok(()), "{old}");
        }
        for (old, new, why) in [
            (None, "4", "4 is lower than 5, the fence of the cluster"),
            (Some("10"), "9", "9 is lower than 10"),
        ] {
            assert_refused(update(old, &with_token(new)), why);
        }
        let malformed = ["", "nine", "-1", "9.0", "99999999999999999999"].map(with_token);
        for new in malformed.iter().chain([&json!({"metadata": {}})]) {
            assert_refused(update(Some("9"), new), "no annotation");
        }
    }

    #[test]
    fn rejects_deletes_and_writes_to_scale() {
        let (fence, nine) = (with_token("5"), with_token("9"));
        let deleted = evaluate("DELETE", CART, &fence, Some(&nine), None);
        assert_refused(deleted, "deletes nothing");
        let path = format!("{CART}/scale");
        let scaled = evaluate("UPDATE", &path, &fence, Some(&nine), Some(&nine));
        assert_refused(scaled, "no subresource");
    }

    #[test]
    fn checks_eviction_against_cluster_fence() {
        let path = "/api/v1/namespaces/shop/pods/cart-1/eviction";
        let fence = with_token("5");
        for (token, is_admitted) in [("5", true), ("4", false)] {
            let result = evaluate("CREATE", path, &fence, None, Some(&with_token(token)));
            assert_eq!(result.is_ok(), is_admitted, "{token}: {result:?}");
        }
    }

    #[test]
    fn unfenced_object_accepts_first_token() {
        let bare = json!({"metadata": {"name": "shop"}});
        let result = evaluate("UPDATE", CART, &bare, Some(&bare), Some(&with_token("0")));
        assert_eq!(result, Ok(()));
    }
}
