//! Tests the client for backups.

use super::moto::MotoServer;
use picket_clouds::S3Client;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn stores_and_reads_an_object_and_names_what_is_wrong() {
    let moto = MotoServer::start().await;
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let created = http.put(format!("{}/backups", moto.url)).send().await;
    assert!(created.unwrap().status().is_success());
    let env = |name: &str| match name {
        "AWS_ENDPOINT_URL" => Some(moto.url.clone()),
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("test".to_owned()),
        _ => None,
    };
    let client = S3Client::from_env(&env).unwrap();
    let bytes: Vec<u8> = (0..=255).collect();
    client.put("backups/hub/a.backup", &bytes).await.unwrap();
    assert_eq!(client.get("backups/hub/a.backup").await.unwrap(), bytes);
    for (path, why) in [
        ("backups/b.backup", "status 404: The specified key"),
        ("backups", "BUCKET/KEY"),
        ("backups/../a b", "BUCKET/KEY"),
    ] {
        let error = client.get(path).await.unwrap_err().to_string();
        assert!(error.contains(path) && error.contains(why), "{error}");
    }
    // Creating a client sends nothing.
    let error = S3Client::from_env(&|_| None).unwrap_err();
    assert!(error.why.contains("AWS_ACCESS_KEY_ID"), "{error}");
}
