//! Runs a real `moto` server in a Python virtual environment.

use crate::cached_packages::MOTO;
use serde_json::Value;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// A placeholder signature. moto reads the region and the service from it, but does not verify it.
const DUMMY_AUTHORIZATION: &str = "AWS4-HMAC-SHA256 \
                                   Credential=AKID/20260101/eu-west-1/SERVICE/aws4_request, \
                                   SignedHeaders=host, Signature=x";

/// A running server. Dropping the value stops it.
pub struct MotoServer {
    child: Child,
    pub url: String,
    http: reqwest::Client,
}

impl Drop for MotoServer {
    fn drop(&mut self) {
        // The process may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl MotoServer {
    pub async fn start() -> Self {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let program = MOTO.install().unwrap().join("bin/moto_server");
        let http = reqwest::Client::builder().no_proxy().build().unwrap();
        // Another process may take the port before the server does.
        for _ in 0..5 {
            let port = std::net::TcpListener::bind("127.0.0.1:0")
                .unwrap()
                .local_addr()
                .unwrap()
                .port();
            let child = Command::new(&program)
                .args(["-H", "127.0.0.1", "-p", &port.to_string()])
                // Services run as many tasks as desired, so their deployments are complete.
                .env("MOTO_ECS_SERVICE_RUNNING", "3")
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("moto_server runs");
            let mut moto = Self {
                child,
                url: format!("http://127.0.0.1:{port}"),
                http: http.clone(),
            };
            if moto.is_up().await {
                return moto;
            }
        }
        panic!("moto_server does not start");
    }

    async fn is_up(&mut self) -> bool {
        let begun = Instant::now();
        while begun.elapsed() < STARTUP_TIMEOUT {
            if self.child.try_wait().unwrap().is_some() {
                return false;
            }
            let answer = self
                .http
                .get(format!("{}/moto-api/", self.url))
                .timeout(Duration::from_secs(2))
                .send()
                .await;
            if answer.is_ok_and(|answer| answer.status().is_success()) {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        false
    }

    /// Calls an ECS operation directly, without the proxy.
    pub async fn call_ecs(&self, operation: &str, body: &Value) -> Value {
        let request = self.http.post(&self.url).header(
            "authorization",
            DUMMY_AUTHORIZATION.replace("SERVICE", "ecs"),
        );
        let request = request.header(
            "x-amz-target",
            format!("AmazonEC2ContainerServiceV20141113.{operation}"),
        );
        let answer = request
            .header("content-type", "application/x-amz-json-1.1")
            .body(body.to_string())
            .send()
            .await
            .unwrap();
        assert!(
            answer.status().is_success(),
            "{operation}: {}",
            answer.text().await.unwrap()
        );
        answer.json().await.unwrap()
    }

    /// Calls an Auto Scaling action directly, without the proxy.
    pub async fn call_autoscaling(&self, action: &str, parameters: &[(&str, &str)]) -> String {
        let mut form = reqwest::Url::parse("http://form/").unwrap();
        form.query_pairs_mut()
            .extend_pairs([("Action", action), ("Version", "2011-01-01")])
            .extend_pairs(parameters);
        let request = self.http.post(&self.url).header(
            "authorization",
            DUMMY_AUTHORIZATION.replace("SERVICE", "autoscaling"),
        );
        let request = request
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.query().unwrap().to_owned());
        let answer = request.send().await.unwrap();
        let (good, text) = (answer.status().is_success(), answer.text().await.unwrap());
        assert!(good, "{action}: {text}");
        text
    }
}
