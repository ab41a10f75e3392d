use super::client::{client, grpc_export, grpc_frame};
use super::requests::{
    gauge, metrics_request, number_point, request_with_a_good_and_a_bad_point,
    request_with_one_gauge, request_with_one_log, request_with_one_span,
};
use super::{compress_zstd, published_signals, start_gateway_on_bus, start_gateway_on_full_bus};
use crate::GatewayHandle;
use opentelemetry_proto::tonic::collector::logs::v1::logs_service_client::LogsServiceClient;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use picket_core::signal::Signal;
use prost::Message as _;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::transport::Channel;
use tonic::{Code, Request};

async fn connect_channel(gateway: &GatewayHandle) -> Channel {
    Channel::from_shared(format!("http://{}", gateway.grpc_addr))
        .unwrap()
        .connect()
        .await
        .unwrap()
}

fn with_token<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", "Bearer east-token".parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn all_services_accept_plain_and_gzip_requests() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let channel = connect_channel(&gateway).await;
    let answer = MetricsServiceClient::new(channel.clone())
        .export(with_token(request_with_one_gauge()))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(answer.partial_success, None);
    TraceServiceClient::new(channel.clone())
        .send_compressed(Gzip)
        .accept_compressed(Gzip)
        .export(with_token(request_with_one_span()))
        .await
        .unwrap();
    LogsServiceClient::new(channel)
        .send_compressed(Gzip)
        .export(with_token(request_with_one_log()))
        .await
        .unwrap();
    let got = published_signals(&bus, "telemetry.east.shop.>").await;
    assert!(
        matches!(
            got.as_slice(),
            [Signal::Metric(_), Signal::Span(_), Signal::Log(_)]
        ),
        "{got:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_get_matching_status_and_are_counted() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let channel = connect_channel(&gateway).await;
    let mut client = MetricsServiceClient::new(channel.clone());
    assert_eq!(
        client
            .export(request_with_one_gauge())
            .await
            .unwrap_err()
            .code(),
        Code::Unauthenticated
    );
    let wide = metrics_request(vec![gauge(
        "x",
        (0..60_000)
            .map(|n| number_point(f64::from(n), &[]))
            .collect(),
    )]);
    let too_large = client.export(with_token(wide.clone())).await.unwrap_err();
    assert_eq!(too_large.code(), Code::ResourceExhausted, "{too_large}");
    assert!(
        too_large.details().is_empty(),
        "exporters send it again only with RetryInfo"
    );
    let packed = MetricsServiceClient::new(channel.clone())
        .send_compressed(Gzip)
        .export(with_token(wide))
        .await
        .unwrap_err();
    assert_eq!(packed.code(), Code::ResourceExhausted, "{packed}");
    let malformed = send_frame(&gateway, 0, "identity", &[0xff; 3]).await;
    assert_eq!(malformed, Code::InvalidArgument);
    let counters = gateway.rejection_counts();
    assert_eq!(
        (
            counters["unauthenticated"],
            counters["too_large"],
            counters["malformed"]
        ),
        (1, 2, 1),
        "{counters:?}"
    );
    assert!(published_signals(&bus, "telemetry.>").await.is_empty());
    client
        .export(with_token(request_with_one_gauge()))
        .await
        .unwrap();
    assert_eq!(
        published_signals(&bus, "telemetry.east.>").await.len(),
        1,
        "nothing else is lost"
    );
}

/// Sends a message with the given compression flag and encoding, without a gRPC client.
async fn send_frame(gateway: &GatewayHandle, flag: u8, encoding: &str, message: &[u8]) -> Code {
    let client = client().http2_prior_knowledge().build().unwrap();
    let server = format!("http://{}", gateway.grpc_addr);
    let request = grpc_export(&client, &server, "metrics.v1.MetricsService")
        .header("grpc-encoding", encoding)
        .body(grpc_frame(flag, message));
    let response = request.send().await.unwrap();
    // The headers contain the status only after an error. Otherwise the status follows the message.
    response
        .headers()
        .get("grpc-status")
        .map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()))
}

#[tokio::test(flavor = "multi_thread")]
async fn decompresses_according_to_frame_flag() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let plain = request_with_one_gauge().encode_to_vec();
    let packed = compress_zstd(&plain);
    for (flag, encoding, message, code) in [
        (1, "zstd", &packed, Code::Ok),
        // Senders may leave short messages uncompressed.
        (0, "zstd", &plain, Code::Ok),
        (1, "identity", &packed, Code::InvalidArgument),
        (1, "zstd", &plain, Code::InvalidArgument),
        (1, "snappy", &plain, Code::Unimplemented),
    ] {
        assert_eq!(
            send_frame(&gateway, flag, encoding, message).await,
            code,
            "{flag} {encoding}"
        );
    }
    assert_eq!(
        published_signals(&bus, "telemetry.east.>").await.len(),
        1,
        "the same message twice"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_success_counts_rejected_points() {
    let (gateway, _bus) = start_gateway_on_bus().await;
    let sent = request_with_a_good_and_a_bad_point();
    let answer = MetricsServiceClient::new(connect_channel(&gateway).await)
        .export(with_token(sent))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(answer.partial_success.unwrap().rejected_data_points, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_pipeline_returns_unavailable_with_retry_delay() {
    let gateway = start_gateway_on_full_bus().await;
    let status = MetricsServiceClient::new(connect_channel(&gateway).await)
        .export(with_token(request_with_one_gauge()))
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(status.metadata().get("retry-after").unwrap(), "3");
    let details = String::from_utf8_lossy(status.details()).into_owned();
    assert!(details.contains("google.rpc.RetryInfo"), "{details}");
}
