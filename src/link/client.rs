//! The calls of a joined cluster to its hub.

use super::wire::{self, Call, Reply};
use picket_core::action::Digest;
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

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
}

#[derive(Debug, Default)]
struct LinkState {
    outage: Option<PortError>,
    /// By durable name, the acknowledgement that the next pull carries. That saves a round trip,
    /// and a lost acknowledgement cannot repeat a batch.
    done: HashMap<String, u64>,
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
        })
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
        let answer = picket_http::send(request.body(wire::encode(call)), REPLY_BYTES_MAX).await;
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

    pub(super) async fn call(&self, call: Call) -> PortResult<Reply> {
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
}

impl Bus for HubLink {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        let (batch, dedupe) = (wire::to_json(batch), dedupe.clone());
        self.send(Call::Publish { batch, dedupe }).await
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        let done = self.lock_state().done.get(&from.durable).copied();
        let call = Call::Pull {
            durable: from.durable.clone(),
            filter: from.filter.clone(),
            done,
            max,
            wait_ms,
        };
        let Reply::Deliveries(batches) = self.call(call).await? else {
            return Err(self.unexpected_reply());
        };
        self.lock_state().done.remove(&from.durable);
        let parse = |json: Vec<u8>| {
            let batch = serde_json::from_slice::<SignalBatch>(&json);
            batch.map(Arc::new).map_err(|error| error.to_string())
        };
        let deliveries = batches.into_iter().map(|(sequence, json)| Delivery {
            batch: json.and_then(parse),
            sequence,
        });
        Ok(deliveries.collect())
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
