//! Chat and paging. They run in the dashboard's process and show the same ledger.

use crate::wiring::Wiring;
use crate::{pages, parts, side_files};
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_chatops::answers::answerer::NotifierIntervals;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::people::PersonName;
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

/// How long a component may be silent or failing before chat reports it. This is longer than a
/// restart takes.
const FAILURE_GRACE_PERIOD: Duration = Duration::from_secs(90);

/// The chat channels, with a coordinator client for each person who may decide in them.
pub type ChatService = ChatOps<ClientsByPerson<CoordinatorClient>>;

/// Opens the configured channels. `None` if there are none.
///
/// # Errors
/// Returns an error if a setting is wrong, a secret cannot be read, or a person who may approve has
/// no certificate here.
pub async fn start(wiring: &Wiring) -> anyhow::Result<Option<ChatService>> {
    let settings = side_files::read_chat_settings(&wiring.config)?;
    if settings.is_off() {
        return Ok(None);
    }
    let clocks = ServiceClocks {
        run: wiring.clock_fn(),
        wall: Arc::new(wall_clock),
    };
    let chat = ChatOps::start(
        &settings,
        &wiring.ensure_data_dir("chatops")?,
        approver_clients(wiring, &settings)?,
        clocks,
    )
    .await?;
    if let Some(address) = chat.address() {
        tracing::info!(%address, "listening for chat button clicks");
    }
    Ok(Some(chat))
}

/// Connects chat to the bus. Chat then reports failed components and broken workloads, answers
/// alerts, and publishes its own state.
///
/// # Errors
/// Returns an error if the dashboard's certificate cannot be read.
pub fn connect_to_bus(
    wiring: &Wiring,
    chat: ChatService,
    parts: ComponentHealthProvider,
    bus: JetStreamBus,
) -> anyhow::Result<ChatService> {
    let reporter = parts::health_reporter(wiring, Part::Chat, Some(bus.clone()));
    let identity = TlsIdentity::read(wiring.pki_dir(), &Principal::Dashboard)?;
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

fn approver_clients(
    wiring: &Wiring,
    settings: &ChatOpsSettings,
) -> anyhow::Result<ClientsByPerson<CoordinatorClient>> {
    let names = settings.slack.people_directory().approvers();
    let client = |name: PersonName| {
        let human = Principal::Human(name.as_str().to_owned());
        let client = wiring
            .coordinator_client(&human)
            .context("chatops: every chat approver needs a certificate on this machine")?;
        anyhow::Ok((name.as_str().to_owned(), client))
    };
    Ok(ClientsByPerson::new(
        names
            .into_iter()
            .map(client)
            .collect::<Result<Vec<_>, _>>()?,
    ))
}

/// Follows the ledger until the process should exit.
///
/// # Errors
/// Returns an error if a channel fails permanently.
pub async fn run(wiring: &Wiring, chat: Option<ChatService>) -> anyhow::Result<()> {
    let Some(chat) = chat else { return Ok(()) };
    Ok(chat
        .run(
            wiring.coordinator_client(&Principal::Dashboard)?,
            super::shutdown_signal(),
        )
        .await?)
}
