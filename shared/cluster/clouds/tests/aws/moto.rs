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
