//! `picket notifier`: runs chat and paging. It vouches for chat users with its own certificate, and
//! holds no user's key.

pub mod cap_pages;
mod chat;
pub mod deliveries;
mod duty;
mod handover;
pub mod pager;
pub mod pages;

use crate::process::election::Candidate;
use crate::process::parts;
use crate::setup::side_files;
use crate::setup::wiring::{Wiring, read_secret};
use futures::FutureExt as _;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::settings::ChatOpsSettings;
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::ids::Principal;
use picket_core::pages::SentPage;
use std::time::Duration;
use tokio::sync::watch;

/// How often a notifier that lacks a secret looks for it.
const SECRETS_INTERVAL: Duration = Duration::from_secs(10);
/// How long the end of a turn waits for the bus to take the records of the last pages.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the notifier until it should exit.
///
/// # Errors
/// Returns an error if it cannot start, or if a channel fails permanently.
pub fn run(wiring: &Wiring) -> crate::Running<'_> {
    Box::pin(serve_role(wiring))
}

async fn serve_role(wiring: &Wiring) -> anyhow::Result<()> {
    let mut settings = side_files::read_chat_settings(&wiring.config)?;
    if settings.is_off() {
        tracing::info!("orchestration.chatops has no channel, so there is nothing to send");
        crate::process::metrics_endpoint::set_ready(true);
        super::shutdown_signal().await;
        return Ok(());
    }
    // A notifier that stands by would otherwise miss its secrets only when it has to take over.
    for file in settings.secret_files() {
        if let Err(error) = read_secret(file) {
            tracing::error!("{error:#}; what needs this secret is off until it can be read");
        }
    }
    // DNS may be down by the time of the first page, or when this notifier takes over.
    for url in settings.urls() {
        picket_http::remember_host(&url);
    }
    // Each installation has its own CA, which all its notifiers share and no renewal replaces.
    let ca = picket_coordinator::pki::cluster_id(&wiring.read_ca_pem()?)?;
    settings.installation = format!("{ca:.12}");
    let folder = chat::folder(wiring)?;
    let client = super::client_for_role(wiring, &Principal::Notifier)?;
    let mut candidate = Candidate::new(client.clone(), &Principal::Notifier);
    let (announce, on_duty) = watch::channel(false);
    crate::process::metrics_endpoint::set_ready(true);
    let ended = tokio::select! {
        () = duty::follow_election(&mut candidate, &folder, &announce) => Ok(()),
        ended = send_while_on_duty(wiring, &settings, &client, on_duty) => ended,
    };
    candidate.resign().await;
    ended
}

async fn send_while_on_duty(
    wiring: &Wiring,
    settings: &ChatOpsSettings,
    client: &CoordinatorClient,
    mut on_duty: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let bus = wiring.signing_as(&Principal::Notifier, wiring.start_bus().await?);
    let health = parts::watch_health_reports(wiring, bus.clone(), client.clone());
    let folder = chat::folder(wiring)?;
    let shutdown = super::shutdown_signal().boxed().shared();
    loop {
        tokio::select! {
            biased;
            () = shutdown.clone() => return Ok(()),
            () = wait_for_duty(&mut on_duty, true) => {}
            never = handover::forward_clicks(&bus, &settings.slack.listen) => match never {},
        }
        let unwritten = handover::take_over(&bus, &folder).await;
        let secrets = read_secrets(settings);
        // Each turn reads the folder again, because another notifier may have written to it.
        let service = chat::open(wiring, settings, vouching_clients(settings, client)).await?;
        let logs = service.sent_logs();
        handover::load_unwritten(&unwritten, &logs);
        let (record, publishing) = deliveries::start(wiring.clock_fn(), bus.clone());
        if handover::begin_turn(&folder) {
            tracing::warn!("the last notifier did not end its turn; the report will show a gap");
            // A record without a channel marks the gap.
            record(SentPage::default());
        }
        let is_complete = service.is_complete();
        let service = chat::connect_to_bus(wiring, service, health.clone(), bus.clone(), record)?;
        let (shutdown, on_duty) = (shutdown.clone(), &mut on_duty);
        let end_of_turn = async move {
            tokio::select! {
                () = shutdown => {}
                () = wait_for_duty(on_duty, false) => {}
                () = wait_for_new_secrets(settings, &secrets), if !is_complete => {}
            }
        };
        tokio::select! {
            ended = service.run(client.clone(), end_of_turn) => ended?,
            never = handover::keep_publishing(&bus, &folder, &logs) => match never {},
        }
        if tokio::time::timeout(RECORDS_TIMEOUT, publishing)
            .await
            .is_ok()
        {
            handover::end_turn(&folder);
        }
        handover::publish_once(&bus, &folder, &logs).await;
    }
}

fn read_secrets(settings: &ChatOpsSettings) -> Vec<Option<String>> {
    let files = settings.secret_files().into_iter();
    files.map(|file| read_secret(file).ok()).collect()
}

async fn wait_for_new_secrets(settings: &ChatOpsSettings, known: &[Option<String>]) {
    while read_secrets(settings) == known {
        tokio::time::sleep(SECRETS_INTERVAL).await;
    }
    tracing::info!("a secret has changed; opening the channels again");
}

async fn wait_for_duty(on_duty: &mut watch::Receiver<bool>, wanted: bool) {
    // The sender outlives this call.
    _ = on_duty.wait_for(|is_on| *is_on == wanted).await;
}

fn vouching_clients(settings: &ChatOpsSettings, client: &CoordinatorClient) -> ClientsByPerson {
    let people = settings.slack.people_directory().approvers();
    ClientsByPerson::new(people.iter().map(|person| {
        let name = person.to_string();
        (name.clone(), client.on_behalf_of(OnBehalfOf::Chat(name)))
    }))
}
