use super::*;
use std::assert_matches;

#[test]
fn rejects_names_that_escape_the_path() {
    assert!(validate_ref(&Kind::Secret.object_ref("shop", "tls")).is_ok());
    for bad in ["", "a/b", "..%2f", "A", "a?x=1"] {
        assert!(
            validate_ref(&Kind::Secret.object_ref("shop", bad)).is_err(),
            "{bad}"
        );
    }
    assert_eq!(
        validate_ref(&Kind::namespace_ref("shop")),
        Ok(Kind::Namespace)
    );
    assert!(
        validate_ref(&Kind::Namespace.object_ref("shop", "shop")).is_err()
            && validate_ref(&Kind::Secret.object_ref("", "tls")).is_err()
    );
    assert!(
        validate_ref(&ObjectRef {
            kind: "Node".into(),
            namespace: "a".into(),
            name: "b".into()
        })
        .is_err()
    );
    assert_eq!(percent_encode("a=b&c"), "a%3Db%26c");
}

#[tokio::test]
async fn unanswered_write_times_out_without_retry() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    let sent = Arc::new(AtomicU32::new(0));
    let count = sent.clone();
    let router = axum::Router::new().fallback(move || {
        count.fetch_add(1, Ordering::SeqCst);
        std::future::pending::<&'static str>()
    });
    let objects = ApiObjects::new(crate::client_from_router(router, "t"), 50);
    let at = Kind::Deployment.object_ref("shop", "cart");
    let answer = objects.patch(&at, &json!({}), WriteMode::Commit).await;
    assert_matches!(answer, Err(PortError::Timeout { .. }));
    assert_eq!(sent.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn refused_connection_is_unavailable() {
    let access = crate::ClusterAccess {
        url: "http://127.0.0.1:1".into(),
        token: "t".into(),
        ca_pem: None,
    };
    let objects = ApiObjects::new(crate::build_client(&access).unwrap(), 2000);
    let at = Kind::Deployment.object_ref("shop", "cart");
    let answer = objects.patch(&at, &json!({}), WriteMode::Commit).await;
    assert_matches!(answer, Err(PortError::Unavailable { .. }));
}

#[tokio::test]
async fn reads_the_current_log_if_the_previous_one_is_gone() {
    let router = axum::Router::new().fallback(async |uri: axum::http::Uri| {
        match uri.to_string().contains("previous=true") {
            true => "unable to retrieve container logs for containerd://1f",
            false => "no such table",
        }
    });
    let objects = ApiObjects::new(crate::client_from_router(router, "t"), 5000);
    let now = picket_core::time::Timestamp(0);
    let mut tracker = picket_inventory::ProblemTracker::default();
    tracker.update(vec![crate::read::last_lines::crash_of_pod("cart")], now);
    let (mut lines, listed) = (crate::LastLogLines::default(), tracker.current_problems());
    lines.update(&objects, &listed).await;
    assert_eq!(
        lines.for_workload(&listed[0].problem.workload),
        ["no such table"]
    );
}
