//! `picket dashboard`: serves the dashboard, and submits its users' commands to the coordinator.

pub mod acceptance;
pub mod link;
pub mod note;
pub mod relay;

use super::embedded::EmbeddedRoles;
use super::site_phase;
use super::store::client::query_store;
use crate::process::parts;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::access::RolesView;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry};
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ids::{Principal, RequestId};
use picket_core::manifest::AgentManifest;
use picket_core::parts::Part;
use picket_core::policy::{PolicyVersion, PolicyView};
use picket_core::ports::{Bus as _, Coordinator as _, PortError, PortResult, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::secret::Secret;
use picket_core::steering::Notes;
use picket_dashboard_server::{Call, Dashboard, DashboardConfig, Mesh, Receivers};
use picket_nats::JetStreamBus;
use picket_sign_in::client::{SignIn, SignInClient};
use picket_store::{StoreRequest, StoreResponse};
use std::sync::Arc;

/// Runs the dashboard until it should exit. Without sign-in, its buttons use the certificate of
/// `person`.
///
/// # Errors
/// Returns an error if it cannot start.
pub fn run<'a>(wiring: &'a Wiring, person: &'a str) -> crate::Running<'a> {
    Box::pin(serve_role(wiring, person))
}

async fn serve_role(wiring: &Wiring, person: &str) -> anyhow::Result<()> {
    let sign_in = connect_to_sign_in(wiring)?;
    let (settings, listen) = (&wiring.config.mesh, &wiring.config.mesh.dashboard_listen);
    let mut hosts = settings.dashboard_hosts.clone();
    if sign_in.is_some() {
        hosts.push(host_of(&wiring.config.sign_in.public_url(settings)));
    }
    let link = link::ensure(wiring)?.token;
    if let Some(link) = &link {
        tracing::info!(file = %link.link_file.display(), "to use the dashboard, open the link in this file");
    }
    let config = DashboardConfig {
        listen: listen
            .parse()
            .with_context(|| format!("mesh.dashboard_listen: `{listen}` is not host:port"))?,
        hosts,
        base_path: wiring.config.sign_in.base_path().to_owned(),
        sign_in: sign_in.clone(),
        link,
        person: person.to_owned(),
        proxy_authenticates: settings.dashboard_proxy_authenticates,
        gate: wiring.config.gate_rule(),
        sandbox: crate::setup::sandbox::is_sandbox(wiring)?,
        is_simulated: !settings.clusters.is_empty()
            && settings.clusters.iter().all(|cluster| cluster.simulated),
        is_from_up: settings.clusters.iter().any(|cluster| cluster.is_from_up),
        receivers: receivers(wiring),
        sharing: wiring.config.sharing(),
        runbooks: picket_built_in_agents::built_in_documents(),
        ..DashboardConfig::default()
    };
    let embedded = EmbeddedRoles::start(wiring)?;
    let mut dashboard = Dashboard::bind(config).await?;
    tracing::info!(address = %dashboard.address(), "dashboard is up");
    let reader = wiring.coordinator_client(&Principal::Dashboard)?;
    let mut human = None;
    if sign_in.is_none() {
        let client = wiring.coordinator_client(&Principal::Human(person.to_owned()))?;
        tokio::spawn(site_phase::apply_configured_phase(
            wiring.clone(),
            client.clone(),
        ));
        human = Some(client);
    }
    let bus = wiring.signing_as(
        &Principal::Dashboard,
        wiring.start_bus().await?.with_index(),
    );
    if let Some(sign_in) = sign_in {
        let hub = crate::hub::link::HubDescription::of(wiring)?;
        let relay = relay::router(
            sign_in,
            reader.clone(),
            bus.clone(),
            hub,
            wiring.config.sharing(),
        );
        dashboard = dashboard.with_routes(relay);
    }
    let health = parts::watch_health_reports(wiring, bus.clone(), reader.clone());
    let reporter = Arc::new(parts::health_reporter(
        wiring,
        Part::Dashboard,
        Some(bus.clone()),
    ));
    let mesh = Arc::new(Connections {
        reader,
        human,
        bus: bus.clone(),
    });
    let page = dashboard
        .with_model(super::questions::model(&wiring.config, &bus))
        .with_component_health(health, reporter.clone())
        .run(mesh, wiring.clock_fn(), super::shutdown_signal());
    crate::process::metrics_endpoint::set_ready(true);
    let embedded = embedded.run(wiring, bus, &*reporter);
    let (page, embedded) = tokio::join!(page, embedded);
    page?;
    embedded
}

pub fn receivers(wiring: &Wiring) -> Receivers {
    let has_channel = match crate::setup::side_files::read_chat_settings(&wiring.config) {
        Ok(mut settings) => {
            // Answers to other systems' alerts tell nobody about an incident.
            settings.answers = Default::default();
            !settings.is_off()
        }
        // The file may exist only on the notifier's machine. The notifier's health then decides.
        Err(_) => true,
    };
    Receivers {
        has_page_url: !wiring.config.mesh.page_url.is_empty(),
        has_channel,
        has_heartbeat_url: !wiring.config.mesh.heartbeat_url.is_empty(),
    }
}

fn connect_to_sign_in(wiring: &Wiring) -> anyhow::Result<Option<Arc<dyn SignIn>>> {
    let settings = &wiring.config.sign_in;
    if !settings.is_on() {
        return Ok(None);
    }
    let tls = TlsIdentity::read(wiring.pki_dir(), &Principal::Dashboard)?.client_config()?;
    Ok(Some(Arc::new(SignInClient::new(&settings.address, tls)?)))
}

/// Returns the `Host` header that a browser sends for a URL.
fn host_of(url: &str) -> String {
    let (scheme, host) = url.split_once("://").unwrap_or(("", url));
    let host = host.split('/').next().unwrap_or_default();
    let usual_port = if scheme == "https" { ":443" } else { ":80" };
    host.strip_suffix(usual_port).unwrap_or(host).to_lowercase()
}

struct Connections {
    /// Has the dashboard's certificate.
    reader: CoordinatorClient,
    /// Has the certificate of the configured person; `None` with sign-in.
    human: Option<CoordinatorClient>,
    bus: JetStreamBus,
}

impl Connections {
    fn client_of_user(&self, token: Option<Secret>) -> PortResult<CoordinatorClient> {
        let client = match token {
            Some(token) => Some(self.reader.on_behalf_of(OnBehalfOf::Token {
                token,
                confirmation: None,
            })),
            None => self.human.clone(),
        };
        client.ok_or_else(|| PortError::missing_permission("the dashboard", "nobody has signed in"))
    }
}

impl Mesh for Connections {
    fn status(&self) -> Call<'_, CoordinatorStatus> {
        Box::pin(self.reader.status())
    }

    fn entries(&self, ended_max: usize) -> Call<'_, Vec<LedgerEntry>> {
        Box::pin(self.reader.entries(ended_max))
    }

    fn roles(&self) -> Call<'_, RolesView> {
        Box::pin(self.reader.roles())
    }

    fn policy_view(&self) -> Call<'_, PolicyView> {
        Box::pin(self.reader.policy_view())
    }

    fn policy_versions(&self) -> Call<'_, Vec<PolicyVersion>> {
        Box::pin(self.reader.policy_versions())
    }

    fn agents(&self) -> Call<'_, Vec<AgentManifest>> {
        Box::pin(self.reader.agents())
    }

    fn note(&self, note: picket_core::access::UserNote) -> Call<'_, ()> {
        Box::pin(async move {
            note.send(&self.reader, picket_adapters::clock::wall_clock())
                .await
        })
    }

    fn submit(&self, token: Option<Secret>, id: RequestId, command: Command) -> Call<'_, Answer> {
        Box::pin(async move { self.client_of_user(token)?.submit(id, command).await })
    }

    fn incident_notes(&self) -> Call<'_, Notes> {
        Box::pin(self.reader.notes())
    }

    fn check_request(
        &self,
        token: Option<Secret>,
        request: ActionRequest,
        is_suggested: bool,
    ) -> Call<'_, RequestCheck> {
        Box::pin(async move {
            let client = self.client_of_user(token)?;
            if is_suggested {
                client.check_suggestion(&request).await
            } else {
                client.check_request(&request).await
            }
        })
    }

    fn sign_acceptance<'a>(
        &'a self,
        token: Option<Secret>,
        record: &'a FindingRecord,
        acceptance: &'a FindingAcceptance,
    ) -> Call<'a, Vec<u8>> {
        Box::pin(async move {
            let (user, target) = (self.client_of_user(token)?, record.target());
            user.sign_acceptance(&record.finding.id, &target, acceptance)
                .await
        })
    }

    fn latest<'a>(&'a self, prefix: &'a str, since: u64) -> Call<'a, Vec<TopicValue>> {
        Box::pin(self.bus.latest(prefix, since))
    }

    fn put<'a>(&'a self, topic: &'a str, value: Vec<u8>) -> Call<'a, ()> {
        Box::pin(self.bus.put(topic, value))
    }

    fn ask_store(&self, request: StoreRequest) -> Call<'_, StoreResponse> {
        Box::pin(async move {
            let answer = query_store(&self.bus, &request).await;
            answer.map_err(|error| PortError::Unavailable {
                what: "the store".to_owned(),
                why: format!("{error:#}"),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_header_has_no_default_port() {
        let urls = [
            "https://Picket.example:443",
            "https://picket.example:8443",
            "http://localhost:8080",
        ];
        assert_eq!(
            urls.map(host_of),
            ["picket.example", "picket.example:8443", "localhost:8080"]
        );
    }
}
