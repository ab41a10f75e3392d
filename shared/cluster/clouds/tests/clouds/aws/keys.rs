//! Tests the sources of credentials and their renewal before they expire.

use super::fixture::{ActionKind, Fixture, MockAws};
use picket_clouds::{AwsCredentialsFrom, Clock as _, CloudSettings};
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_executor_conformance::ExecutorFixture as _;
use wiremock::matchers::{header, header_exists, method, path};
use wiremock::{Mock, MockServer, Request, ResponseTemplate};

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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn fetches_instance_role_with_imdsv2() {
    const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::AsgScale).await;
    let metadata = MockServer::start().await;
    let text = |text: &str| ResponseTemplate::new(200).set_body_string(text);
    let session = Mock::given(method("PUT"))
        .and(path("/latest/api/token"))
        .and(header_exists("x-aws-ec2-metadata-token-ttl-seconds"));
    metadata
        .register(session.respond_with(text("session")))
        .await;
    let get = |at: &str| {
        Mock::given(method("GET"))
            .and(path(at))
            .and(header("x-aws-ec2-metadata-token", "session"))
    };
    metadata
        .register(get(ROLES).respond_with(text("picket-role")))
        .await;
    let clock = cloud.clock.clone();
    let keys = get(&format!("{ROLES}picket-role")).respond_with(move |_: &Request| {
let expires = jiff::Timestamp::from_second(clock.now_s() + 3600).unwrap();
let keys = serde_json::json!({"Code": "Success", "AccessKeyId": "ASIA", "SecretAccessKey": "hush", "Token": "t", "Expiration": expires.to_string()});
ResponseTemplate::new(200).set_body_json(keys)
});
    let keys = metadata.register_as_scoped(keys).await;
    let mut settings = settings(&fixture, AwsCredentialsFrom::Instance);
    settings.aws.endpoints.instance_metadata = Some(metadata.uri());
    let executor = fixture.executor_with(&settings);
    for expected in [1, 1, 2] {
        executor.prepare(&fixture.act()).await.unwrap();
        assert_eq!(keys.received_requests().await.len(), expected);
        cloud.clock.advance(2000);
    }
}
