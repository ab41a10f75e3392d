//! A proxy in front of `moto` that adds behaviour from AWS's public documents: it refuses
//! requests that are unsigned or too old, returns its time, and stores instance refreshes. It
//! also injects faults into calls.

use super::moto::MotoServer;
use crate::gate::{FaultInjector, TestClock};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use picket_clouds::Clock as _;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

/// AWS's documents say five minutes, but errors of some services say fifteen.
pub const SIGNATURE_LIFETIME_S: i64 = 900;

pub struct AwsProxy {
    pub url: String,
    pub gate: FaultInjector,
    pub clock: TestClock,
    /// Offset of AWS's clock from the test's clock.
    pub skew_s: Mutex<i64>,
    /// Successful operations, with the name of the resource.
    pub done: Mutex<Vec<(String, String)>>,
    pub tokens_seen: Mutex<u64>,
    /// How many reads of an ECS service after each write of tags still show the state before it.
    pub read_lag: Mutex<u32>,
    /// The id of an access key that was deleted.
    pub deleted_key: Mutex<Option<&'static str>>,
    /// The last current response about a service, and how many reads will repeat it.
    outdated: Mutex<(Bytes, u32)>,
    refreshes: Mutex<BTreeMap<String, Vec<InstanceRefresh>>>,
    moto: String,
    http: reqwest::Client,
}

#[derive(Clone)]
struct InstanceRefresh {
    id: String,
    started_s: i64,
    status: &'static str,
}

impl AwsProxy {
    pub async fn start(moto: &MotoServer, clock: TestClock) -> Arc<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            gate: FaultInjector::default(),
            clock,
            skew_s: Mutex::new(0),
            done: Mutex::default(),
            tokens_seen: Mutex::default(),
            read_lag: Mutex::default(),
            deleted_key: Mutex::default(),
            outdated: Mutex::default(),
            refreshes: Mutex::default(),
            moto: moto.url.clone(),
            http: reqwest::Client::builder().no_proxy().build().unwrap(),
        });
        let app = axum::Router::new()
            .fallback(handle)
            .with_state(proxy.clone());
        tokio::spawn(axum::serve(listener, app).into_future());
        proxy
    }

    fn now_s(&self) -> i64 {
        self.clock.now_s() + *self.skew_s.lock().unwrap()
    }

    /// Returns how often a service or group was resized or restarted.
    pub fn effect_count(&self, name: &str) -> u64 {
        let done = self.done.lock().unwrap();
        let is_effect = |operation: &str| {
            matches!(
                operation,
                "UpdateService" | "SetDesiredCapacity" | "StartInstanceRefresh"
            )
        };
        let effects = done
            .iter()
            .filter(|(operation, on)| is_effect(operation) && on == name);
        effects.count() as u64
    }

    pub fn successful_calls(&self, operation: &str) -> usize {
        let done = self.done.lock().unwrap();
        done.iter().filter(|(done, _)| done == operation).count()
    }

    /// Starts an instance refresh as a user outside Picket would. It either ends at once or never.
    pub fn start_instance_refresh(
        &self,
        group: &str,
        status: &'static str,
    ) -> Result<String, &'static str> {
        let mut refreshes = self.refreshes.lock().unwrap();
        let list = refreshes.entry(group.to_owned()).or_default();
        if list.iter().any(|refresh| refresh.status == "InProgress") {
            return Err("InstanceRefreshInProgress");
        }
        let id = format!("refresh-{}", list.len() + 1);
        list.push(InstanceRefresh {
            id: id.clone(),
            started_s: self.clock.now_s(),
            status,
        });
        Ok(id)
    }

    pub fn newest_refresh(&self, group: &str) -> Option<String> {
        let refreshes = self.refreshes.lock().unwrap();
        Some(refreshes.get(group)?.last()?.id.clone())
    }

    fn refreshes_xml(&self, group: &str) -> String {
        let refreshes = self.refreshes.lock().unwrap();
        let members = refreshes
            .get(group)
            .into_iter()
            .flatten()
            .rev()
            .map(|refresh| {
                let started = jiff::Timestamp::from_second(refresh.started_s).unwrap();
                format!(
                    "<member><InstanceRefreshId>{}</InstanceRefreshId><AutoScalingGroupName>{group}</AutoScalingGroupName><Status>{}</Status>\
                 <StartTime>{started}</StartTime></member>",
                    refresh.id, refresh.status
                )
            });
        let members: String = members.collect();
        format!(
            "<DescribeInstanceRefreshesResponse xmlns=\"http://autoscaling.amazonaws.com/doc/2011-01-01/\"><DescribeInstanceRefreshesResult>\
             <InstanceRefreshes>{members}</InstanceRefreshes></DescribeInstanceRefreshesResult></DescribeInstanceRefreshesResponse>"
        )
    }

    /// Handles a request when it arrives. The signature's age is checked now,
    /// whenever the request was sent.
    async fn serve(&self, headers: &HeaderMap, body: &Bytes) -> Response {
        let call = ParsedRequest::parse(headers, body);
        if call.service != "sts" {
            let signed = headers
                .get("x-amz-date")
                .and_then(|at| parse_amz_date(at.to_str().ok()?));
            let Some(signed) = signed else {
                return call.error_response(403, "MissingAuthenticationToken");
            };
            if (self.now_s() - signed).abs() > SIGNATURE_LIFETIME_S {
                return call.error_response(403, "SignatureDoesNotMatch: Signature expired");
            }
        }
        if let Some(id) = *self.deleted_key.lock().unwrap()
            && headers["authorization"].to_str().unwrap().contains(id)
        {
            return match call.service {
                "ecs" => call.error_response(400, "UnrecognizedClientException"),
                _ => call.error_response(403, "InvalidClientTokenId"),
            };
        }
        if headers.contains_key("x-amz-security-token") {
            *self.tokens_seen.lock().unwrap() += 1;
        }
        let response = match call.operation.as_str() {
            "DescribeInstanceRefreshes" => {
                (StatusCode::OK, self.refreshes_xml(&call.name)).into_response()
            }
            "StartInstanceRefresh" => {
                assert_eq!(call.form["Preferences.AutoRollback"], "false");
                assert_eq!(call.form["Preferences.MinHealthyPercentage"], "90");
                match self.start_instance_refresh(&call.name, "Successful") {
                    Ok(id) => format!(
                        "<StartInstanceRefreshResponse><StartInstanceRefreshResult><InstanceRefreshId>{id}</InstanceRefreshId>\
                         </StartInstanceRefreshResult></StartInstanceRefreshResponse>"
                    )
                    .into_response(),
                    Err(code) => call.error_response(400, code),
                }
            }
            "DescribeServices" => self.describe_services(headers, body).await,
            "TagResource" => {
                self.outdated.lock().unwrap().1 = *self.read_lag.lock().unwrap();
                self.forward(headers, body).await
            }
            _ => self.forward(headers, body).await,
        };
        if response.status().is_success() {
            self.done.lock().unwrap().push((call.operation, call.name));
        }
        response
    }

    async fn describe_services(&self, headers: &HeaderMap, body: &Bytes) -> Response {
        let (parts, current) = self.forward(headers, body).await.into_parts();
        let current = axum::body::to_bytes(current, 1 << 20).await.unwrap();
        let (shown, repeats) = &mut *self.outdated.lock().unwrap();
        match repeats {
            0 => *shown = current,
            _ => *repeats -= 1,
        }
        (parts.status, shown.clone()).into_response()
    }

    async fn forward(&self, headers: &HeaderMap, body: &Bytes) -> Response {
        let mut request = self.http.post(&self.moto).body(body.clone());
        for name in [
            "authorization",
            "content-type",
            "x-amz-date",
            "x-amz-target",
            "x-amz-security-token",
        ] {
            if let Some(value) = headers.get(name) {
                request = request.header(name, value);
            }
        }
        let answer = request.send().await.expect("moto answers");
        let status = StatusCode::from_u16(answer.status().as_u16()).unwrap();
        (status, answer.bytes().await.unwrap()).into_response()
    }
}

async fn handle(State(proxy): State<Arc<AwsProxy>>, headers: HeaderMap, body: Bytes) -> Response {
    let task = tokio::spawn(async move {
        let reject =
            |status, code: &str| ParsedRequest::parse(&headers, &body).error_response(status, code);
        let served = proxy.serve(&headers, &body);
        let response = proxy.gate.handle(served, reject).await;
        let now = UNIX_EPOCH + Duration::from_secs(proxy.now_s().unsigned_abs());
        ([(header::DATE, httpdate::fmt_http_date(now))], response).into_response()
    });
    task.await.expect("the proxy responds")
}

/// A parsed request.
struct ParsedRequest {
    service: &'static str,
    operation: String,
    name: String,
    form: HashMap<String, String>,
}

impl ParsedRequest {
    fn parse(headers: &HeaderMap, body: &Bytes) -> Self {
        let text = |name: &str| {
            headers
                .get(name)
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
        };
        let (authorization, target) = (text("authorization"), text("x-amz-target"));
        let is_signed = authorization.starts_with("AWS4-HMAC-SHA256 Credential=");
        if let Some(operation) = target.strip_prefix("AmazonEC2ContainerServiceV20141113.") {
            assert!(is_signed, "{authorization}");
            // The signature must cover the header that names the operation.
            for part in [
                "SignedHeaders=content-type;host;x-amz-date;",
                "x-amz-target",
            ] {
                assert!(authorization.contains(part), "{authorization}");
            }
            let body: serde_json::Value = serde_json::from_slice(body).unwrap();
            let name = body["service"].as_str().unwrap_or_default().to_owned();
            return Self {
                service: "ecs",
                operation: operation.to_owned(),
                name,
                form: HashMap::new(),
            };
        }
        let form: HashMap<_, _> = form_urlencoded::parse(body).into_owned().collect();
        let service = if form["Action"] == "AssumeRoleWithWebIdentity" {
            "sts"
        } else {
            "autoscaling"
        };
        assert!(service == "sts" || is_signed, "{authorization}");
        let name = form
            .get("AutoScalingGroupName")
            .cloned()
            .unwrap_or_default();
        Self {
            service,
            operation: form["Action"].clone(),
            name,
            form,
        }
    }

    fn error_response(&self, status: u16, code: &str) -> Response {
        let status = StatusCode::from_u16(status).unwrap();
        let body = match self.service {
            "ecs" => {
                serde_json::json!({"__type": code, "message": "as the test wants it"}).to_string()
            }
            _ => format!(
                "<ErrorResponse><Error><Code>{code}</Code><Message>as the test wants \
                 it</Message></Error></ErrorResponse>"
            ),
        };
        (status, body).into_response()
    }
}

/// Parses a time like `20150830T123600Z`.
fn parse_amz_date(text: &str) -> Option<i64> {
    let (date, time) = text.split_once('T')?;
    let (year, month, day) = (date.get(..4)?, date.get(4..6)?, date.get(6..)?);
    let (hour, minute, rest) = (time.get(..2)?, time.get(2..4)?, time.get(4..)?);
    let iso = format!("{year}-{month}-{day}T{hour}:{minute}:{rest}");
    iso.parse().ok().map(jiff::Timestamp::as_second)
}
