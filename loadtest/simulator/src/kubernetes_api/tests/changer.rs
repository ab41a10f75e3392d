//! Tests the account for general changes.

use super::*;
use crate::kubernetes_api::admission::{AdmissionRequest, admit};
use crate::kubernetes_api::bounds_cases::cases;
use crate::kubernetes_api::resource::{RESOURCES, ResourcePath};

pub const USER: &str = "system:serviceaccount:picket:changer";
const SERVICES_PATH: &str = "/api/v1/namespaces/lab/services";

fn as_changer(call: Call) -> Call {
    Call {
        impersonates: true,
        ..call.by("writes")
    }
}

#[tokio::test]
async fn changer_creates_above_the_fence_and_deletes_with_preconditions() {
    let fixture = fixture();
    let fence = json!({"metadata": {"name": "actuator-fence", "annotations": {"creation-fence.picket.dev/lab": "5"}}});
    let service = |token: &str| {
        let annotations = json!({"picket.dev/created-by": "e1", "picket.dev/action-id": "e1"});
        let service = json!({"metadata": {"name": "cart", "annotations": annotations}, "spec": {"selector": {"app": "cart"}}});
        post(SERVICES_PATH, &with_fencing_token(token, service))
    };
    let path = format!("{SERVICES_PATH}/cart");
    let stamp = json!({"metadata": {"annotations": {"picket.dev/action-id": "e2"}}});
    let deletion = |options: Value| as_changer(Call::new("DELETE", &path, &options));
    for (code, call) in [
        (
            201,
            post("/api/v1/namespaces/picket/serviceaccounts", &fence),
        ),
        (403, service("5").by("writes")),
        (403, as_changer(service("5")).by("reads")),
        (201, as_changer(service("5"))),
        (409, as_changer(service("5"))),
        (422, as_changer(service("4"))),
        (422, deletion(json!({}))),
        (200, as_changer(merge(&path, &stamp))),
        (409, deletion(json!({"preconditions": {"uid": "another"}}))),
        (200, deletion(json!({"dryRun": ["All"]}))),
        (200, deletion(json!({}))),
        (404, get(&path)),
    ] {
        fixture.expect(code, call).await;
    }
}

#[test]
fn policy_refuses_the_same_changes_as_the_actuator() {
    let mut wrong = Vec::new();
    for case in cases().into_iter().filter(|case| !case.is_never_admitted) {
        let resource = RESOURCES.iter().find(|resource| resource.kind == case.kind);
        let place = ResourcePath {
            resource: resource.unwrap(),
            namespace: Some("lab".into()),
            name: Some("cart".into()),
            subresource: None,
        };
        let [old, new] = [case.before, case.after]
            .map(|object| (!object.is_null()).then(|| with_fencing_token("1", object)));
        let answer = admit(&AdmissionRequest {
            user: USER,
            operation: if old.is_some() { "UPDATE" } else { "CREATE" },
            dry_run: false,
            place: &place,
            name: "cart",
            fence: None,
            old: old.as_ref(),
            new: new.as_ref(),
        });
        let is_right = match &answer {
            Ok(()) => case.refusal.is_none(),
            Err(status) => case.refusal.is_some() && status.message.contains("picket never"),
        };
        if !is_right {
            wrong.push((case.name, answer.map_err(|status| status.message)));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
