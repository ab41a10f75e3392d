//! The Rust application of the faults on real pods (`tests/real_cluster/night_faults.py`). It passes
//! each request on to the URLs in `CALLS`, and keeps its connections open.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusBuilder;
use opentelemetry::metrics::Histogram;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{SpanKind, Status, TraceContextExt as _, Tracer as _};
use opentelemetry::{Context, KeyValue, global};
use opentelemetry_http::{Bytes, HeaderExtractor, HeaderInjector, HttpError, Request, Response};
use opentelemetry_otlp::{MetricExporter, SpanExporter, WithHttpConfig as _};
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use reqwest::Url;
use std::env::var;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

const ROUTES: [&str; 4] = ["/items", "/search", "/orders", "/export"];
const BUCKETS_S: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

#[derive(Clone)]
struct Application {
    calls: Vec<Url>,
    client: reqwest::Client,
    durations: Histogram<f64>,
}

/// The SDK exports from threads of its own, which have no runtime.
#[derive(Clone, Debug)]
struct ExportClient(reqwest::Client, tokio::runtime::Handle);

#[async_trait::async_trait]
impl opentelemetry_http::HttpClient for ExportClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let (client, request) = (self.0.clone(), request.try_into()?);
        let sent = self.1.spawn(async move { client.execute(request).await });
        let status = sent.await??.status();
        Ok(Response::builder().status(status).body(Bytes::new())?)
    }
}

fn client(timeout_s: f64) -> reqwest::Result<reqwest::Client> {
    let builder = reqwest::Client::builder().tls_certs_only([]);
    builder.timeout(Duration::from_secs_f64(timeout_s)).build()
}

fn start_opentelemetry() -> anyhow::Result<()> {
    let client = ExportClient(client(10.0)?, tokio::runtime::Handle::current());
    let spans = SpanExporter::builder().with_http();
    let spans = spans.with_http_client(client.clone()).build()?;
    let tracing = SdkTracerProvider::builder().with_batch_exporter(spans);
    global::set_tracer_provider(tracing.build());
    let points = MetricExporter::builder().with_http();
    let points = points.with_http_client(client).build()?;
    let meters = SdkMeterProvider::builder().with_periodic_exporter(points);
    global::set_meter_provider(meters.build());
    Ok(())
}

fn start_span(parent: &Context, name: String, kind: SpanKind) -> Context {
    let tracer = global::tracer("http");
    let span = tracer.span_builder(name).with_kind(kind);
    parent.with_span(span.start_with_context(&tracer, parent))
}

fn status_attribute(status: StatusCode) -> KeyValue {
    KeyValue::new("http.response.status_code", i64::from(status.as_u16()))
}

async fn call(client: &reqwest::Client, url: Url, parent: &Context) -> bool {
    let context = start_span(parent, "GET".to_owned(), SpanKind::Client);
    let (span, mut headers) = (context.span(), HeaderMap::new());
    span.set_attributes([
        KeyValue::new("http.request.method", "GET"),
        KeyValue::new("url.full", url.to_string()),
        KeyValue::new("server.address", url.host_str().unwrap_or("").to_owned()),
        KeyValue::new("server.port", i64::from(url.port().unwrap_or(80))),
    ]);
    TraceContextPropagator::new().inject_context(&context, &mut HeaderInjector(&mut headers));
    let answer = async {
        let response = client.get(url).headers(headers).send().await?;
        span.set_attribute(status_attribute(response.status()));
        let verdict = response.error_for_status_ref().map(drop);
        // A connection is used again only after the body was read.
        response.bytes().await?;
        anyhow::Ok(verdict?)
    };
    let report = |error: &anyhow::Error| {
        eprintln!("ERROR upstream: {error:#}");
        span.set_status(Status::error(format!("{error:#}")));
    };
    answer.await.inspect_err(report).is_ok()
}

async fn answer(application: Application, route: String, headers: HeaderMap) -> StatusCode {
    let (began, mut status) = (Instant::now(), StatusCode::OK);
    let parent = TraceContextPropagator::new().extract(&HeaderExtractor(&headers));
    let context = start_span(&parent, format!("GET {route}"), SpanKind::Server);
    for mut url in application.calls {
        url.set_path(&route);
        if !call(&application.client, url, &context).await {
            status = StatusCode::BAD_GATEWAY;
            context.span().set_status(Status::error(""));
            break;
        }
    }
    let attributes = [
        KeyValue::new("http.request.method", "GET"),
        KeyValue::new("http.route", route.clone()),
        status_attribute(status),
    ];
    let (took_s, code) = (began.elapsed().as_secs_f64(), status.as_str().to_owned());
    application.durations.record(took_s, &attributes);
    context.span().set_attributes(attributes);
    metrics::histogram!("http_request_duration_seconds", "path" => route, "status" => code)
        .record(took_s);
    status
}

/// With a task of its own, a request is measured even if its caller has given up.
async fn serve(State(application): State<Application>, uri: Uri, headers: HeaderMap) -> StatusCode {
    let answered = tokio::spawn(answer(application, uri.path().to_owned(), headers));
    answered.await.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    picket_tls::install();
    if var("OTEL_EXPORTER_OTLP_ENDPOINT").is_ok() {
        start_opentelemetry()?;
    }
    let exposition = PrometheusBuilder::new().set_buckets(&BUCKETS_S)?;
    let exposition = exposition.install_recorder()?;
    let url = |word: &str| Url::parse(&var(word).unwrap_or_else(|_| word.to_owned()));
    let (calls, meter) = (var("CALLS").unwrap_or_default(), global::meter("http"));
    let durations = meter.f64_histogram("http.server.request.duration");
    let application = Application {
        calls: calls
            .split_whitespace()
            .map(url)
            .collect::<Result<_, _>>()?,
        client: client(var("TIMEOUT_S").map_or(Ok(2.0), |text| text.parse())?)?,
        durations: durations
            .with_unit("s")
            .with_boundaries(BUCKETS_S.into())
            .build(),
    };
    let mut router = axum::Router::new()
        .route("/healthz", get(StatusCode::OK))
        .route("/metrics", get(async move || exposition.render()));
    for route in ROUTES {
        router = router.route(route, get(serve));
    }
    let listener = tokio::net::TcpListener::bind("0.0.0.0:8080").await?;
    let mut terminated = signal(SignalKind::terminate())?;
    axum::serve(listener, router.with_state(application))
        .with_graceful_shutdown(async move { _ = terminated.recv().await })
        .await?;
    Ok(())
}
