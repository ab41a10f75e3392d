//! The calls of a joined cluster to its hub.

use super::copies::{Copies, Gateways};
use super::wire::{self, Call, Omit, Pull, PulledBatch, Reply};
use picket_core::action::Digest;
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A link that drops packets counts as down after one interval and one timeout.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(6);
/// Longer than the hub waits for the bus or the store.
const CALL_TIMEOUT: Duration = Duration::from_secs(75);
const REPLY_BYTES_MAX: usize = 256 << 20;

/// The hub's bus, as far as it belongs to this cluster. Clones share the connection.
#[derive(Clone, Debug)]
pub struct HubLink {
    http: reqwest::Client,
    address: String,
    state: Arc<Mutex<LinkState>>,
    /// What this process has just published.
    pub(super) copies: Copies,
    gateways: Option<Arc<Gateways>>,
}

#[derive(Debug, Default)]
struct LinkState {
    outage: Option<PortError>,
    /// By durable name, the acknowledgement that the next pull carries. That saves a round trip,
    /// and a lost acknowledgement cannot repeat a batch.
    done: HashMap<String, u64>,
    /// Whether the latest pull was full, and had no batch of which there is a copy. Asking for keys
    /// first would only slow the reading of old telemetry.
    is_behind: bool,
}

impl HubLink {
    /// Creates a client that connects on its first call, and again after each failure.
    ///
    /// # Errors
    /// Returns an error if the HTTP client cannot be built.
    pub fn new(mut tls: rustls::ClientConfig, address: &str) -> anyhow::Result<Self> {
        tls.alpn_protocols = vec![wire::ALPN.to_vec()];
        let http = reqwest::Client::builder()
            .use_preconfigured_tls(tls)
            .dns_resolver(picket_http::Resolver)
            .no_proxy()
            .http2_prior_knowledge()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(CALL_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .http2_keep_alive_while_idle(true)
            .build()?;
        Ok(Self {
            http,
            address: address.to_owned(),
            state: Arc::default(),
            copies: Copies::default(),
            gateways: None,
        })
    }

    /// Reads telemetry from the gateways at `host:port` where it can, unless that is empty.
    pub(super) fn with_copies_from(mut self, gateways: &str) -> Self {
        self.gateways =
            (!gateways.is_empty()).then(|| Arc::new(Gateways::new(self.http.clone(), gateways)));
        self
    }

    fn lock_state(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns why the link is down, if the latest call found it so.
    #[must_use]
    pub fn outage(&self) -> Option<PortError> {
        self.lock_state().outage.clone()
    }

    fn name(&self) -> String {
        format!("the hub at {}", self.address)
    }

    fn unavailable(&self, why: impl Into<String>) -> PortError {
        let (what, why) = (self.name(), why.into());
        PortError::Unavailable { what, why }
    }

    pub(super) fn unexpected_reply(&self) -> PortError {
        self.unavailable("its reply does not fit the call")
    }

    async fn exchange(&self, call: &Call) -> Result<Reply, String> {
        let request = self.http.post(format!("https://{}/", self.address));
        let answer = picket_http::send(request.body(call.encode()), REPLY_BYTES_MAX).await;
        let answer = answer.map_err(picket_http::describe_error)?;
        match wire::decode::<Reply>(&answer.body, REPLY_BYTES_MAX)? {
            Reply::NotJoined => Err(
                "it does not accept this cluster; if the cluster was removed, \
                                     `picket cluster add` lets it join again"
                    .to_owned(),
            ),
            reply => Ok(reply),
        }
    }

    /// Sends one call, and returns the hub's reply.
    ///
    /// # Errors
    /// Returns an error if the hub refuses the call or does not answer.
    pub async fn call(&self, call: Call) -> PortResult<Reply> {
        let reply = self.exchange(&call).await;
        let reply = reply.map_err(|why| self.unavailable(why));
        self.lock_state().outage = reply.as_ref().err().cloned();
        match reply? {
            Reply::Refused(why) => Err(PortError::refused(self.name(), why)),
            Reply::Unavailable(why) => Err(self.unavailable(why)),
            Reply::Full {
                what,
                retry_after_ms,
            } => Err(PortError::Full {
                what,
                retry_after_ms,
            }),
            reply => Ok(reply),
        }
    }

    pub(super) async fn send(&self, call: Call) -> PortResult<()> {
        match self.call(call).await? {
            Reply::Done => Ok(()),
            _ => Err(self.unexpected_reply()),
        }
    }

    async fn call_pull(
        &self,
        from: &Subscription,
        (max, wait_ms): (usize, u64),
        omit: Omit,
    ) -> PortResult<Reply> {
        let done = self.lock_state().done.get(&from.durable).copied();
        let pull = Pull {
            durable: from.durable.clone(),
            filter: from.filter.clone(),
            done,
            max,
            wait_ms,
        };
        let reply = self.call(Call::PullBinary(pull, omit)).await?;
        self.lock_state().done.remove(&from.durable);
        Ok(reply)
    }

    /// The hub says which batches come next, so copies change neither the order nor the content.
    async fn pull_binary(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        let batches_in = |reply| match reply {
            Reply::BinaryDeliveries(batches) => Ok(batches),
            _ => Err(self.unexpected_reply()),
        };
        let is_behind = self.lock_state().is_behind;
        let gateways = self.gateways.as_deref().filter(|_| !is_behind);
        let omit = gateways.map_or(Omit::Only(Vec::new()), |_| Omit::All);
        let mut batches = batches_in(self.call_pull(from, (max, wait_ms), omit).await?)?;
        let mut missing = HashSet::new();
        for (_, batch) in &batches {
            if let PulledBatch::Key(key) = batch {
                missing.insert(*key);
            }
        }
        let mut copies = self.copies.find(&mut missing);
        if let Some(gateways) = gateways.filter(|_| !missing.is_empty()) {
            copies.extend(gateways.find(&mut missing).await);
        }
        if !missing.is_empty() {
            // Nothing is acknowledged yet, so the hub returns the same batches.
            let omit = Omit::Only(copies.keys().copied().collect());
            batches = batches_in(self.call_pull(from, (batches.len(), 0), omit).await?)?;
        }
        self.lock_state().is_behind = copies.is_empty() && batches.len() >= max;
        let read = |binary: &[u8], source: &'static str| {
            metrics::counter!("picket_link_batches_read_total", "source" => source).increment(1);
            picket_nats::read_binary(binary).map(Arc::new)
        };
        let deliver = |(sequence, batch): (u64, PulledBatch)| {
            let batch = match batch {
                PulledBatch::Key(key) => read(copies.get(&key)?, "copy"),
                PulledBatch::Binary(binary) => read(&binary, "hub"),
                PulledBatch::Unreadable(why) => Err(why),
            };
            Some(Delivery::new(sequence, move || batch.clone()))
        };
        let deliveries: Option<_> = batches.into_iter().map(deliver).collect();
        deliveries.ok_or_else(|| self.unexpected_reply())
    }
}

impl Bus for HubLink {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        let binary = picket_nats::write_binary(batch);
        let binary = binary.map_err(|why| PortError::refused(batch.subject(), why))?;
        // The observer may ask for the copy before the hub's reply is here.
        self.copies.keep(binary.clone(), Instant::now());
        let (batch, dedupe) = (binary, dedupe.clone());
        self.send(Call::PublishBinary { batch, dedupe }).await
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        Box::pin(self.pull_binary(from, max, wait_ms)).await
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        let durable = from.durable.clone();
        self.lock_state().done.insert(durable, sequence);
        Ok(())
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        let topic = topic.to_owned();
        self.send(Call::Put { topic, value }).await
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        let prefix = prefix.to_owned();
        match self.call(Call::Latest { prefix, since }).await? {
            Reply::Values(values) => Ok(values),
            _ => Err(self.unexpected_reply()),
        }
    }
}
