//! Runs a real `moto` server in a Python virtual environment.

use crate::cached_packages::MOTO;
use picket_test_kit::eventually;
use serde_json::Value;
use std::process::{Child, Command, Stdio};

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
        picket_tls::install();
        let program = MOTO.install().unwrap().join("bin/moto_server");
        let http = reqwest::Client::builder().no_proxy().build().unwrap();
        let log = tempfile::NamedTempFile::new().unwrap();
        // The server chooses its port. It takes seconds to start, in which another test could be
        // given a port that was chosen for it, and both tests would then use one server.
        let child = Command::new(program)
            .args(["-H", "127.0.0.1", "-p", "0"])
            // Services run as many tasks as desired, so their deployments are complete.
            .env("MOTO_ECS_SERVICE_RUNNING", "3")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.reopen().unwrap())
            .spawn()
            .expect("moto_server runs");
        let mut moto = Self {
            child,
            url: String::new(),
            http,
        };
        let announced = eventually("moto_server names its address", async || {
            let log = std::fs::read_to_string(log.path()).unwrap();
            let rest = log.split_once("Running on ").map(|(_, rest)| rest);
            let url = rest.and_then(|rest| Some(rest.split_once('\n')?.0.to_owned()));
            url.ok_or(log)
        });
        moto.url = announced.await;
        moto
    }

    async fn call(&self, service: &str, request: reqwest::RequestBuilder) -> String {
        let authorization = DUMMY_AUTHORIZATION.replace("SERVICE", service);
        let request = request.header("authorization", authorization);
        let answer = request.send().await.unwrap();
        let (status, text) = (answer.status(), answer.text().await.unwrap());
        assert!(status.is_success(), "{text}");
        text
    }

    /// Calls an ECS operation directly, without the proxy.
    pub async fn call_ecs(&self, operation: &str, body: &Value) -> Value {
        let target = format!("AmazonEC2ContainerServiceV20141113.{operation}");
        let request = self.http.post(&self.url).header("x-amz-target", target);
        let request = request.header("content-type", "application/x-amz-json-1.1");
        let answer = self.call("ecs", request.body(body.to_string())).await;
        serde_json::from_str(&answer).unwrap()
    }

    /// Calls an Auto Scaling action directly, without the proxy. `parameters` is an encoded form.
    pub async fn call_autoscaling(&self, action: &str, parameters: &str) -> String {
        let form = format!("Action={action}&Version=2011-01-01&{parameters}");
        let request = self.http.post(&self.url).body(form);
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        self.call("autoscaling", request).await
    }
}
