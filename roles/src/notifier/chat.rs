//! Chat and paging, as the notifier starts them.

use crate::notifier::deliveries::RecordDelivery;
use crate::notifier::{cap_pages, pages};
use crate::process::parts;
use crate::setup::wiring::Wiring;
use picket_adapters::clock::wall_clock;
use picket_chatops::answers::answerer::NotifierIntervals;
use picket_chatops::answers::silence::{PermissionCheck, SilencePermission};
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::service::{AlertReplyContext, ChatOps, ServiceClocks};
use picket_chatops::settings::ChatOpsSettings;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::{Bindings, Permission, Target, User, UserKind};
use picket_core::ids::{Principal, ServiceId};
use picket_core::parts::{ComponentHealthProvider, Part};
use picket_core::ports::{PortError, PortResult};
use picket_nats::JetStreamBus;
use picket_otlp::service_of_alert;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The folder in `mesh.data_dir` with the record of sent messages and the key for buttons.
const FOLDER: &str = "chatops";
/// How long a component may be silent or failing before chat reports it. This is longer than a
/// restart takes.
const FAILURE_GRACE_PERIOD: Duration = Duration::from_secs(90);

pub(super) fn folder(wiring: &Wiring) -> PortResult<PathBuf> {
    let folder = Path::new(&wiring.config.mesh.data_dir).join(FOLDER);
    picket_chatops::service::create_folder(&folder).map(|()| folder)
}

/// Opens the channels.
///
/// # Errors
/// Returns an error if the folder cannot be read, or the address cannot be bound.
pub async fn open(
    wiring: &Wiring,
    settings: &ChatOpsSettings,
    approvers: ClientsByPerson,
) -> anyhow::Result<ChatOps> {
    let clocks = ServiceClocks {
        run: wiring.clock_fn(),
        wall: Arc::new(wall_clock),
    };
    let folder = folder(wiring)?;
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
/// Returns an error if the notifier's certificate cannot be read.
pub fn connect_to_bus(
    wiring: &Wiring,
    chat: ChatOps,
    parts: ComponentHealthProvider,
    bus: JetStreamBus,
    record_delivery: RecordDelivery,
) -> anyhow::Result<ChatOps> {
    let process = &Principal::Notifier;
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
    tokio::spawn(pages::watch_investigations(
        bus.clone(),
        chat.surroundings(),
    ));
    let pages = pages::watch_pages(
        bus,
        wiring.coordinator_client(process)?,
        chat.surroundings(),
    );
    let problems = cap_pages::add_to(pages, wiring.coordinator_client(process)?);
    let chat = chat
        .with_component_health(parts, FAILURE_GRACE_PERIOD)
        .with_page_url(!wiring.config.mesh.page_url.is_empty())
        .with_workload_problems(problems)
        .with_delivery_records(record_delivery)
        .with_silence_permission(silence_permission(wiring.coordinator_client(process)?))
        .with_reporter(Arc::new(reporter));
    Ok(chat.with_alert_replies(answering))
}

/// A silence does not pass through the coordinator, so this process checks the role.
fn silence_permission(reader: CoordinatorClient) -> SilencePermission {
    Box::new(move |by: &str, service: &ServiceId| -> PermissionCheck {
        let (reader, by, service) = (reader.clone(), by.to_owned(), service.clone());
        Box::pin(async move {
            let bindings = reader.roles().await?.bindings;
            let allowed = check_may_silence(&bindings, &by, &service);
            let mut note = picket_core::access::UserNote::new(
                &by,
                "silence",
                &service.to_string(),
                Target::service(&service),
                "",
            );
            note.is_refused = allowed.is_err();
            crate::dashboard::note::record(&reader, note).await;
            allowed
        })
    })
}

fn check_may_silence(bindings: &Bindings, by: &str, service: &ServiceId) -> PortResult<()> {
    let refused = |why: String| PortError::refused("the silence", why);
    let (who, permission): (Principal, _) = match by.strip_prefix("chat:") {
        // No role gives a chat user more than an approver has.
        Some(name) => (User::new(UserKind::Chat, name).into(), Permission::Approve),
        None => (
            by.parse::<Principal>().map_err(refused)?,
            Permission::Acknowledge,
        ),
    };
    let target = Target::service(service);
    if bindings.access_of(&who).may(permission, &target) {
        return Ok(());
    }
    let role = permission.role();
    Err(refused(format!("{by} needs the role {role} for {target}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::access::{Binding, Role};

    #[test]
    fn silence_needs_a_role_for_the_workload() {
        let mut bindings = Bindings::default();
        let mut approver = Binding::everywhere("user:kim".parse().unwrap(), Role::Approver);
        approver.scope.namespaces.insert("shop".to_owned());
        bindings.grant(&approver);
        let viewer = Binding::everywhere("human:lee".parse().unwrap(), Role::Viewer);
        bindings.grant(&viewer);
        for (by, namespace, may) in [
            ("chat:kim", "shop", true),
            ("chat:kim", "pay", false),
            ("chat:max", "shop", false),
            ("human:max", "shop", true),
            ("human:lee", "shop", false),
        ] {
            let service = ServiceId::new("east", namespace, "cart");
            let checked = check_may_silence(&bindings, by, &service);
            assert_eq!(checked.is_ok(), may, "{by} in {namespace}");
        }
    }
}
