use super::client::{PROTOBUF, client, grpc_export, grpc_frame};
use super::requests::request_with_one_gauge;
use super::{config_with, serve_on_bus};
use crate::{GatewayHandle, ServerCertificate};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use prost::Message as _;
use rcgen::{CertificateParams, KeyPair};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Writes a certificate for `localhost` and its key to `dir`, and returns the certificate.
fn write_certificate(dir: &Path) -> reqwest::Certificate {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["localhost".to_owned()])
        .unwrap()
        .self_signed(&key)
        .unwrap();
    std::fs::write(dir.join("tls.key"), key.serialize_pem()).unwrap();
    std::fs::write(dir.join("tls.pem"), certificate.pem()).unwrap();
    reqwest::Certificate::from_pem(certificate.pem().as_bytes()).unwrap()
}

async fn start_tls_gateway(dir: &Path) -> GatewayHandle {
    picket_tls::install();
    let certificate = ServerCertificate::open(dir.join("tls.pem"), dir.join("tls.key")).unwrap();
    let mut config = config_with("east-token");
    config.tls = Some(Arc::new(certificate));
    serve_on_bus(config).await.0
}

fn client_trusting(trusted: &reqwest::Certificate) -> reqwest::ClientBuilder {
    client().tls_certs_only([trusted.clone()])
}

async fn export_over_http(
    gateway: &GatewayHandle,
    trusted: &reqwest::Certificate,
) -> reqwest::Result<u16> {
    let url = format!("https://localhost:{}/v1/metrics", gateway.http_addr.port());
    let request = client_trusting(trusted)
        .build()?
        .post(url)
        .bearer_auth("east-token")
        .header("content-type", PROTOBUF);
    Ok(request
        .body(request_with_one_gauge().encode_to_vec())
        .send()
        .await?
        .status()
        .as_u16())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_protocols_require_tls() {
    let dir = tempfile::tempdir().unwrap();
    let certificate = write_certificate(dir.path());
    let gateway = start_tls_gateway(dir.path()).await;
    assert_eq!(export_over_http(&gateway, &certificate).await.unwrap(), 200);

    let frame = grpc_frame(0, &request_with_one_gauge().encode_to_vec());
    let server = format!("https://localhost:{}", gateway.grpc_addr.port());
    let trusting = client_trusting(&certificate).build().unwrap();
    let request = grpc_export(&trusting, &server, "metrics.v1.MetricsService");
    let answer = request.body(frame).send().await.unwrap();
    assert_eq!(
        answer.version(),
        reqwest::Version::HTTP_2,
        "as gRPC needs it"
    );
    let body = answer.bytes().await.unwrap();
    assert_eq!(
        ExportMetricsServiceResponse::decode(&body[5..]).unwrap(),
        ExportMetricsServiceResponse::default()
    );

    let url = format!("http://{}/healthz", gateway.http_addr);
    assert!(client().build().unwrap().get(url).send().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn reloads_certificate_unless_it_is_invalid() {
    let dir = tempfile::tempdir().unwrap();
    let first = write_certificate(dir.path());
    let gateway = start_tls_gateway(dir.path()).await;
    std::fs::write(dir.path().join("tls.pem"), "half a certif").unwrap();
    let mut beat = tokio::time::interval(Duration::from_millis(200));
    let begun = Instant::now();
    // Waits longer than the interval at which the gateway checks the files.
    while begun.elapsed() < Duration::from_millis(1_500) {
        beat.tick().await;
        assert_eq!(
            export_over_http(&gateway, &first).await.unwrap(),
            200,
            "the last one stays"
        );
    }
    let second = write_certificate(dir.path());
    while !matches!(export_over_http(&gateway, &second).await, Ok(200)) {
        assert!(
            begun.elapsed() < Duration::from_secs(30),
            "the new certificate is not served"
        );
        beat.tick().await;
    }
    assert!(export_over_http(&gateway, &first).await.is_err());
}

#[test]
fn errors_name_invalid_file() {
    let dir = tempfile::tempdir().unwrap();
    write_certificate(dir.path());
    let (pem, key) = (dir.path().join("tls.pem"), dir.path().join("tls.key"));
    let why = |pem: &Path, key: &Path| ServerCertificate::open(pem, key).unwrap_err().to_string();
    assert!(why(&key, &key).contains("tls.key: contains no PEM certificate"));
    assert!(why(&pem, &pem).contains("tls.pem: contains no PEM private key"));
    assert!(why(&dir.path().join("none.pem"), &key).contains("none.pem: No such file"));
    std::fs::write(&key, KeyPair::generate().unwrap().serialize_pem()).unwrap();
    assert!(why(&pem, &key).contains("tls.key: is not the key of"));
}
