//! A joined cluster's end of the [link](docs/guides/clusters.md) to its hub.

mod client;
mod copies;
mod join;
pub mod wire;

pub use client::HubLink;
pub use join::{HubDescription, join_or_renew};

use crate::setup::wiring::Wiring;
use crate::store::client::query_store;
use anyhow::Context as _;
use picket_coordinator::tls::TlsIdentity;
use picket_core::action::Digest;
use picket_core::ids::Principal;
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use picket_nats::JetStreamBus;
use picket_otlp::Priority;
use picket_store::{RedactedAuditRecord, StoreRequest};

/// The bus of a gateway, an observer or an actuator: NATS beside the hub, and the link in a joined
/// cluster.
#[derive(Clone, Debug)]
pub enum ClusterBus {
    Nats(JetStreamBus),
    Link(HubLink),
}

impl ClusterBus {
    /// Returns the bus for a role that must start even while the bus is down.
    ///
    /// # Errors
    /// Returns an error if a certificate or another credential cannot be read.
    pub async fn start(wiring: &Wiring, role: &Principal) -> anyhow::Result<Self> {
        if wiring.config.hub.is_joined() {
            return Self::connect(wiring, role).await;
        }
        let bus = wiring.start_bus().await?;
        Ok(Self::Nats(wiring.signing_as(role, bus)))
    }

    /// Returns a bus that can be used at once.
    ///
    /// # Errors
    /// Same as [`Self::start`], and if NATS does not answer.
    pub async fn connect(wiring: &Wiring, role: &Principal) -> anyhow::Result<Self> {
        let hub = &wiring.config.hub;
        if !hub.is_joined() {
            let bus = wiring.connect_bus().await?;
            return Ok(Self::Nats(wiring.signing_as(role, bus)));
        }
        let link = HubLink::new(tls_of(wiring, role)?, &hub.join)?;
        Ok(Self::Link(link.with_copies_from(&hub.copies_from)))
    }

    /// In a joined cluster, serves copies of the published telemetry until the process exits.
    ///
    /// # Errors
    /// Returns an error if the address cannot be used.
    pub(crate) async fn serve_copies(&self, listen: &str) -> anyhow::Result<()> {
        if let Self::Link(link) = self {
            let listener = picket_http::listen(listen).await;
            let listener = listener.with_context(|| format!("hub.copies_listen: {listen}"))?;
            tokio::spawn(axum::serve(listener, link.copies.clone().into_router()).into_future());
        }
        Ok(())
    }

    /// Returns why the link is down; `None` if it is up, or this is not a link.
    #[must_use]
    pub fn outage(&self) -> Option<PortError> {
        match self {
            Self::Nats(_) => None,
            Self::Link(link) => link.outage(),
        }
    }

    /// Sends copies of audit records to the store. They must fit into one message.
    ///
    /// # Errors
    /// Returns an error unless the store has accepted them.
    pub async fn store_audit(&self, records: &[RedactedAuditRecord]) -> anyhow::Result<()> {
        match self {
            Self::Nats(bus) => {
                let records = records.to_vec();
                query_store(bus, &StoreRequest::PutAudit { records }).await?;
            }
            Self::Link(link) => {
                let records = wire::to_json(&records);
                link.send(wire::Call::StoreAudit { records }).await?;
            }
        }
        Ok(())
    }
}

/// Returns the TLS configuration of a role in a joined cluster.
pub(crate) fn tls_of(wiring: &Wiring, role: &Principal) -> anyhow::Result<rustls::ClientConfig> {
    let identity = TlsIdentity::read(wiring.pki_dir(), role);
    let identity = identity.with_context(|| {
        format!("{role} has no certificate from the hub (`picket cluster join` gets one)")
    })?;
    Ok(identity.hub_client_config()?)
}

impl Bus for ClusterBus {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        match self {
            Self::Nats(bus) => {
                let fill_max = Priority::of(batch).stream_fill_max();
                bus.publish_below(batch, dedupe, fill_max).await.map(drop)
            }
            Self::Link(bus) => bus.publish(batch, dedupe).await,
        }
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        match self {
            Self::Nats(bus) => bus.pull(from, max, wait_ms).await,
            Self::Link(bus) => bus.pull(from, max, wait_ms).await,
        }
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        match self {
            Self::Nats(bus) => bus.acknowledge(from, sequence).await,
            Self::Link(bus) => bus.acknowledge(from, sequence).await,
        }
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        match self {
            Self::Nats(bus) => bus.put(topic, value).await,
            Self::Link(bus) => bus.put(topic, value).await,
        }
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        match self {
            Self::Nats(bus) => bus.latest(prefix, since).await,
            Self::Link(bus) => bus.latest(prefix, since).await,
        }
    }

    async fn get(&self, topic: &str, since: u64) -> PortResult<Option<TopicValue>> {
        match self {
            Self::Nats(bus) => bus.get(topic, since).await,
            Self::Link(bus) => bus.get(topic, since).await,
        }
    }
}
