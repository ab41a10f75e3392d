//! What the gateway still takes while logs fill its limits.

use super::requests::{key_values, request_with_one_gauge, request_with_one_log};
use super::{config_with, east_grant};
use crate::accept::RequestIntake;
use crate::room::Room;
use crate::{Priority, RejectionReason, TokenGrant};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue};
use futures::FutureExt as _;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use picket_adapters::clock::wall_clock;
use picket_core::blind_spot::REPORTED_FOR_MS;
use picket_core::ports::{PortResult, TelemetryIngestor};
use picket_core::signal::SignalBatch;
use std::sync::Arc;

struct StuckOnLogs;

impl TelemetryIngestor for StuckOnLogs {
    async fn ingest(&self, batches: Vec<SignalBatch>) -> PortResult<()> {
        if Priority::of_all(&batches) != Priority::Essential {
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

fn intake_for(requests_max: usize) -> (RequestIntake<StuckOnLogs>, TokenGrant) {
    let mut config = config_with("token");
    config.requests_max = requests_max;
    let intake = RequestIntake::new(&config, Arc::new(StuckOnLogs));
    (intake, east_grant())
}

/// Each record has a severity and the name of one attribute.
fn logs(records: &[(i32, &str)]) -> ExportLogsServiceRequest {
    let records = records.iter().map(|&(severity_number, key)| LogRecord {
        severity_number,
        attributes: key_values(&[(key, "x")]),
        ..LogRecord::default()
    });
    let mut request = request_with_one_log();
    request.resource_logs[0].scope_logs[0].log_records = records.collect();
    request
}

#[test]
fn logs_leave_requests_for_metrics_and_their_refusal_is_reported_for_a_while() {
    let (intake, _) = intake_for(4);
    let mut headers = HeaderMap::new();
    headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer token"));
    let admitted = [(); 4].map(|()| intake.admit(&headers, Priority::Evidence));
    assert_eq!(admitted.iter().flatten().count(), 3);
    assert!(intake.admit(&headers, Priority::Essential).is_ok());
    assert_eq!(intake.rejections.excess_essential_requests(), 0);
    let (spots, now) = (&intake.rejections.blind_spots, wall_clock());
    assert_eq!(spots.current(now)[0].kind, "gateway_busy_logs_spans");
    assert!(spots.current(now.plus_ms(REPORTED_FOR_MS)).is_empty());
}

#[tokio::test]
async fn events_among_refused_logs_are_a_partial_success() {
    let (intake, grant) = intake_for(2);
    let errors = logs(&[(17, "a")]);
    let room = Room::default();
    let mut stuck = Box::pin(intake.export(&grant, &room, errors.clone()));
    assert!((&mut stuck).now_or_never().is_none());
    let refusal = intake.export(&grant, &room, errors).await.unwrap_err();
    assert_eq!(refusal.reason, RejectionReason::Full);

    let mixed = logs(&[
        (9, "a"),
        (9, "k8s.event.reason"),
        (17, "a"),
        (9, "alert.status"),
    ]);
    let rejected = intake.export(&grant, &room, mixed).await.unwrap();
    assert_eq!(rejected.message(), "2 no_room");
    let metrics = request_with_one_gauge();
    assert_eq!(
        intake.export(&grant, &room, metrics).await.unwrap().count,
        0
    );
}
