//! Chat and paging, as the notifier and the dashboard start them.

use crate::wiring::Wiring;
use crate::{pages, parts};
use picket_adapters::clock::wall_clock;
use picket_chatops::answers::answerer::NotifierIntervals;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::service::{AlertReplyContext, ChatOps, ServiceClocks};
use picket_chatops::settings::ChatOpsSettings;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::Principal;
use picket_core::parts::{ComponentHealthProvider, Part};
use picket_nats::JetStreamBus;
use picket_otlp::service_of_alert;
use std::sync::Arc;
use std::time::Duration;

/// The folder in `mesh.data_dir` with the record of sent messages and the key for buttons.
pub const FOLDER: &str = "chatops";
/// How long a component may be silent or failing before chat reports it. This is longer than a
/// restart takes.
const FAILURE_GRACE_PERIOD: Duration = Duration::from_secs(90);

/// The chat channels, with a coordinator client for each person who may decide in them.
pub type ChatService = ChatOps<ClientsByPerson<CoordinatorClient>>;

/// Opens the channels.
///
/// # Errors
/// Returns an error if a secret or the folder cannot be read, or the address cannot be bound.
pub async fn open(
    wiring: &Wiring,
    settings: &ChatOpsSettings,
    approvers: ClientsByPerson<CoordinatorClient>,
) -> anyhow::Result<ChatService> {
    let clocks = ServiceClocks {
        run: wiring.clock_fn(),
        wall: Arc::new(wall_clock),
    };
    let folder = wiring.ensure_data_dir(FOLDER)?;
    let chat = ChatOps::start(settings, &folder, approvers, clocks).await?;
    if let Some(address) = chat.address() {
        tracing::info!(%address, "listening for chat button clicks");
    }
    Ok(chat)
}

/// Connects chat to the bus. Chat then reports failed components and broken workloads, answers
/// alerts, and publishes its own state.
///
/// # Errors
/// Returns an error if the certificate of `process` cannot be read.
pub fn connect_to_bus(
    wiring: &Wiring,
    process: &Principal,
    chat: ChatService,
    parts: ComponentHealthProvider,
    bus: JetStreamBus,
) -> anyhow::Result<ChatService> {
    let reporter = parts::health_reporter(wiring, Part::Chat, Some(bus.clone()));
    let identity = TlsIdentity::read(wiring.pki_dir(), process)?;
    let answering = AlertReplyContext {
        bus: bus.clone(),
        service_of: Arc::new(service_of_alert),
        signer_of: Arc::new(move |statement, signature| {
            identity
                .signer_of(statement, signature)
                .map_err(|error| error.to_string())
        }),
        pace: NotifierIntervals::default(),
    };
    let chat = chat
        .with_component_health(parts, FAILURE_GRACE_PERIOD)
        .with_workload_problems(pages::watch_pages(bus))
        .with_reporter(Arc::new(reporter));
    Ok(chat.with_alert_replies(answering))
}
