//! Tests the sources of credentials and their renewal before they expire.

use crate::fixture::{ActionKind, Fixture, MockAws};
use crate::gate::TestClock;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, put};
use picket_clouds::{AwsCredentialsFrom, Clock as _, CloudSettings};
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_executor_conformance::ExecutorFixture as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

fn settings(fixture: &Fixture<'_>, credentials: AwsCredentialsFrom) -> CloudSettings {
    let mut settings = fixture.settings();
    settings.aws.credentials = credentials;
    settings
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn a_web_identity_is_exchanged_and_renewed() {
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let dir = tempfile::tempdir().unwrap();
    let token_file = dir.path().join("token");
    std::fs::write(&token_file, "eyJhbGciOi.hush\n").unwrap();
    let role_arn = "arn:aws:iam::123456789012:role/picket".to_owned();
    let from = AwsCredentialsFrom::WebIdentity {
        role_arn,
        token_file: token_file.clone(),
        region: "eu-west-1".into(),
    };
    let executor = fixture.executor_with(&settings(&fixture, from));
    for _ in 0..3 {
        executor.prepare(&fixture.act()).await.unwrap();
    }
    assert_eq!(
        cloud.proxy.successful_calls("AssumeRoleWithWebIdentity"),
        1,
        "the credentials must be cached"
    );
    assert!(
        *cloud.proxy.tokens_seen.lock().unwrap() >= 3,
        "every request must include the session token"
    );
    cloud.clock.advance(3600 - 200);
    executor.prepare(&fixture.act()).await.unwrap();
    assert_eq!(
        cloud.proxy.successful_calls("AssumeRoleWithWebIdentity"),
        2,
        "the credentials must be renewed before they expire"
    );
    assert!(!format!("{executor:?}").contains("hush"));
    // moto uses the real time for new credentials, so on the test's clock they expire soon.
    cloud.clock.advance(3600);
    std::fs::remove_file(&token_file).unwrap();
    let answer = executor.prepare(&fixture.act()).await;
    assert!(
        matches!(&answer, Err(PortError::Unavailable { what, .. }) if what.contains("credentials")),
        "{answer:?}"
    );
}

struct MockInstanceMetadata {
    asked: AtomicUsize,
    clock: TestClock,
}

async fn handle_role_request(
    State(metadata): State<Arc<MockInstanceMetadata>>,
    headers: HeaderMap,
    path: Option<Path<String>>,
) -> Result<String, StatusCode> {
    if headers
        .get("x-aws-ec2-metadata-token")
        .is_none_or(|token| token != "session")
    {
        return Err(StatusCode::UNAUTHORIZED);
    }
    match path.as_ref().map(|Path(role)| role.as_str()) {
        None => Ok("picket-role".to_owned()),
        Some("picket-role") => {
            metadata.asked.fetch_add(1, Ordering::SeqCst);
            let expires = jiff::Timestamp::from_second(metadata.clock.now_s() + 3600).unwrap();
            Ok(serde_json::json!({"Code": "Success", "AccessKeyId": "ASIA", "SecretAccessKey": "hush", "Token": "t", "Expiration": expires.to_string()})
                .to_string())
        }
        Some(_) => Err(StatusCode::NOT_FOUND),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn fetches_instance_role_with_imdsv2() {
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::AsgScale).await;
    let metadata = Arc::new(MockInstanceMetadata {
        asked: AtomicUsize::new(0),
        clock: cloud.clock.clone(),
    });
    let session = |headers: HeaderMap| async move {
        if headers.contains_key("x-aws-ec2-metadata-token-ttl-seconds") {
            Ok("session")
        } else {
            Err(StatusCode::BAD_REQUEST)
        }
    };
    let app = axum::Router::new()
        .route("/latest/api/token", put(session))
        .route(
            "/latest/meta-data/iam/security-credentials/",
            get(handle_role_request),
        )
        .route(
            "/latest/meta-data/iam/security-credentials/{role}",
            get(handle_role_request),
        )
        .with_state(metadata.clone());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut settings = settings(&fixture, AwsCredentialsFrom::Instance);
    settings.aws.endpoints.instance_metadata =
        Some(format!("http://{}", listener.local_addr().unwrap()));
    tokio::spawn(axum::serve(listener, app).into_future());
    let executor = fixture.executor_with(&settings);
    for expected in [1, 1, 2] {
        executor.prepare(&fixture.act()).await.unwrap();
        assert_eq!(metadata.asked.load(Ordering::SeqCst), expected);
        cloud.clock.advance(2000);
    }
}
