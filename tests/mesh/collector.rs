//! An OTLP collector that keeps what Picket says about itself.

use crate::scripted::serve;
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, ExportMetricsServiceResponse,
    metrics_service_server::{MetricsService, MetricsServiceServer},
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
    trace_service_server::{TraceService, TraceServiceServer},
};
use opentelemetry_proto::tonic::trace::v1::Span;
use std::sync::{Arc, Mutex, MutexGuard};
use tonic::{Request, Response, Status};

#[derive(Default)]
pub struct CollectorState {
    pub is_down: bool,
    pub traces: ExportTraceServiceRequest,
    pub metrics: ExportMetricsServiceRequest,
}

#[derive(Clone, Default)]
pub struct Collector(Arc<Mutex<CollectorState>>);

impl Collector {
    /// Returns the collector and its `host:port`.
    pub async fn start() -> (Self, String) {
        let collector = Self::default();
        let routes = tonic::service::Routes::new(TraceServiceServer::new(collector.clone()))
            .add_service(MetricsServiceServer::new(collector.clone()));
        let url = serve(routes.into_axum_router()).await;
        (collector, url.replace("http://", ""))
    }

    pub fn state(&self) -> MutexGuard<'_, CollectorState> {
        self.0.lock().unwrap()
    }

    pub fn spans(&self) -> Vec<Span> {
        let resources = self.state().traces.resource_spans.clone();
        let scopes = resources.into_iter().flat_map(|sent| sent.scope_spans);
        scopes.flat_map(|scope| scope.spans).collect()
    }

    fn state_if_up(&self) -> Result<MutexGuard<'_, CollectorState>, Status> {
        let state = Some(self.state()).filter(|state| !state.is_down);
        state.ok_or_else(|| Status::unavailable("down"))
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let sent = request.into_inner().resource_spans;
        self.state_if_up()?.traces.resource_spans.extend(sent);
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tonic::async_trait]
impl MetricsService for Collector {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        let sent = request.into_inner().resource_metrics;
        self.state_if_up()?.metrics.resource_metrics.extend(sent);
        Ok(Response::new(ExportMetricsServiceResponse::default()))
    }
}
