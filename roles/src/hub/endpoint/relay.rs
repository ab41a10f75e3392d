//! Carries out a joined cluster's calls on the bus, within its rights and its share.

use super::quota::{Budget, MESSAGE_OVERHEAD_BYTES, TopicSizes};
use super::rules;
use crate::hub::link::wire::{self, Call, Omit, Pull, PulledBatch, Reply};
use crate::store::client::query_store;
use picket_coordinator::pki::ClusterIdentity;
use picket_core::action::Digest;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::NatsSettings;
use picket_core::ids::{ClusterName, Principal};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, Delivery, PortError, PortResult, Subscription, TopicValue};
use picket_core::signal::SignalBatch;
use picket_nats::{JetStreamBus, StreamSettings};
use picket_otlp::{Limit, Priority, RecentBlindSpots};
use picket_store::{RedactedAuditRecord, StoreRequest};
use serde::de::DeserializeOwned;
use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// An observer and its standby, and those that they have replaced.
const SUBSCRIPTIONS_MAX: usize = 4;
const BATCHES_PER_PULL_MAX: usize = 256;
/// A reply takes no further batch once it has this size.
const PULL_BYTES_MAX: usize = 8 << 20;
const PULL_WAIT_MS_MAX: u64 = 2_000;
/// A restarted actuator sends its whole audit log again, and after that a few records per action.
const AUDIT_BURST_BYTES: f64 = 32e6;
const AUDIT_BYTES_PER_S: f64 = 2e3;
/// Topics expire unnoticed, so a full quota is counted again, but at most this often.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(60);
const QUOTA: Limit = Limit {
    kind: "cluster_quota",
    why: "the cluster sends more than its share of the hub's bus",
    fix: "Send less, or raise mesh.nats.cluster_share_percent on the hub.",
};

/// The bus of one joined cluster.
pub struct Relay {
    bus: JetStreamBus,
    pub blind_spots: RecentBlindSpots,
    telemetry: Mutex<Budget>,
    audit: Mutex<Budget>,
    topic_bytes_max: usize,
    /// With the time at which they were read from the bus.
    topics: Mutex<Option<(TopicSizes, Instant)>>,
    /// Durable names, the last used one last.
    subscriptions: Mutex<VecDeque<String>>,
}

fn require(is_allowed: bool, who: &ClusterIdentity, deed: &str) -> PortResult<()> {
    if is_allowed {
        return Ok(());
    }
    let (role, cluster) = (&who.role, &who.cluster);
    let why = format!("{role} may not {deed:.300}; it has only its own share of {cluster}'s data");
    Err(PortError::refused("the hub", why))
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> PortResult<T> {
    serde_json::from_slice(json).map_err(|error| PortError::refused("the hub", error.to_string()))
}

fn full(cluster: &ClusterName, of: &str, retry_after_ms: u64) -> PortError {
    PortError::Full {
        what: format!("the hub's room for the {of} of {cluster}"),
        retry_after_ms,
    }
}

/// Encodes the deliveries that fit into one reply.
fn encode_some(deliveries: Vec<Delivery>) -> Vec<(u64, Result<Vec<u8>, String>)> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    for delivery in deliveries {
        let encoded = delivery
            .batch()
            .and_then(|batch| picket_nats::write_binary(&batch));
        bytes += encoded.as_ref().map_or(0, Vec::len);
        batches.push((delivery.sequence, encoded));
        if bytes >= PULL_BYTES_MAX {
            break;
        }
    }
    batches
}

fn binary_reply(deliveries: Vec<Delivery>, omit: Omit) -> Reply {
    let only: Option<HashSet<_>> = match omit {
        Omit::All => None,
        Omit::Only(keys) => Some(keys.into_iter().collect()),
    };
    let shorten = |binary: Vec<u8>| {
        let key = wire::batch_key(&binary);
        if only.as_ref().is_none_or(|keys| keys.contains(&key)) {
            PulledBatch::Key(key)
        } else {
            PulledBatch::Binary(binary)
        }
    };
    let batches = encode_some(deliveries).into_iter();
    let batches = batches.map(|(sequence, binary)| {
        (
            sequence,
            binary.map_or_else(PulledBatch::Unreadable, shorten),
        )
    });
    Reply::BinaryDeliveries(batches.collect())
}

impl Relay {
    pub fn new(bus: JetStreamBus, nats: &NatsSettings) -> Self {
        let share = |bytes: u64| bytes / 100 * nats.cluster_share_percent;
        let age = Duration::from_secs(StreamSettings::default().telemetry_max_age_s);
        let now = Instant::now();
        let telemetry = Budget::per_period(share(nats.telemetry_max_bytes), age, now);
        Self {
            bus,
            blind_spots: RecentBlindSpots::default(),
            telemetry: Mutex::new(telemetry),
            audit: Mutex::new(Budget::new(AUDIT_BYTES_PER_S, AUDIT_BURST_BYTES, now)),
            topic_bytes_max: usize::try_from(share(nats.topics_max_bytes)).unwrap_or(usize::MAX),
            topics: Mutex::default(),
            subscriptions: Mutex::default(),
        }
    }

    /// Must run to its end: a pull that is dropped halfway loses batches.
    pub async fn answer(&self, who: &ClusterIdentity, call: Call) -> PortResult<Reply> {
        match call {
            Call::PublishBinary { batch, dedupe } => {
                let batch = picket_nats::read_binary(&batch);
                let batch = batch.map_err(|why| PortError::refused("the hub", why))?;
                self.publish(who, batch, &dedupe).await?;
            }
            Call::Put { topic, value } => {
                let is_allowed = rules::may_write(who, &topic, &value);
                require(is_allowed, who, &format!("write this value to {topic}"))?;
                self.reserve(&who.cluster, &topic, value.len()).await?;
                self.bus.put(&topic, value).await?;
            }
            Call::StoreAudit { records } => self.store_audit(who, &records).await?,
            Call::Latest { prefix, since } => return self.latest(who, &prefix, since).await,
            Call::PullBinary(pull, omit) => {
                return Ok(binary_reply(self.pull(who, pull).await?, omit));
            }
            Call::Unused1 | Call::Unused2 => require(false, who, "use a call of an older release")?,
            Call::Certify(_) => require(false, who, "ask the bus for certificates")?,
        }
        Ok(Reply::Done)
    }

    async fn publish(
        &self,
        who: &ClusterIdentity,
        batch: SignalBatch,
        dedupe: &Digest,
    ) -> PortResult<()> {
        require(rules::may_publish(who, &batch), who, "publish this batch")?;
        // All clusters share the keys, so one could otherwise suppress the batches of another.
        let key = Digest::of(format!("{}/{dedupe}", who.cluster).as_bytes());
        let priority = Priority::of(&batch);
        // The sender could compress better than the bus does.
        let bytes = self.bus.payload_bytes(&batch) + MESSAGE_OVERHEAD_BYTES;
        let spent = self
            .telemetry
            .lock()
            .await
            .spend_on(priority, bytes, Instant::now());
        if let Err(wait_ms) = spent {
            self.blind_spots.note(QUOTA.refusing(priority));
            return Err(full(&batch.cluster, batch.kind.as_str(), wait_ms));
        }
        let fill_max = priority.stream_fill_max();
        let stored = self.bus.publish_below(&batch, &key, fill_max).await;
        let is_full = matches!(stored, Err(PortError::Full { .. }));
        if is_full {
            self.blind_spots.note(Limit::BUS.refusing(priority));
        }
        // A sender repeats all batches of a refused request. If those that are already stored
        // counted again, it would never reach the last one.
        if is_full || stored == Ok(false) {
            self.telemetry.lock().await.refund(bytes);
        }
        stored.map(drop)
    }

    /// Reports that the cluster has met its limit of connections or of waiting calls.
    pub fn note_busy_link(&self) {
        self.blind_spots.note(BlindSpot::new(
            "link_busy",
            "The hub refuses data, because the cluster has too many connections or calls.",
            "Run fewer gateways in the cluster, or more replicas of the hub's endpoint.",
        ));
    }

    fn topics_are_full(&self, cluster: &ClusterName) -> PortError {
        self.blind_spots.note(BlindSpot::new(
            "cluster_topics_quota",
            "Workloads and incidents are out of date, because they exceed the cluster's share \
             of the hub's bus.",
            "Raise mesh.nats.cluster_share_percent on the hub, or mesh.nats.topics_max_bytes \
             and the stream's size.",
        ));
        full(cluster, "topics", 5_000)
    }

    async fn store_audit(&self, who: &ClusterIdentity, json: &[u8]) -> PortResult<()> {
        let records: Vec<RedactedAuditRecord> = parse(json)?;
        let is_own = matches!(who.role, Principal::Actuator(_))
            && records.iter().all(|one| one.cluster == who.cluster);
        require(is_own, who, "store these audit records")?;
        let spent = self.audit.lock().await.spend(json.len(), Instant::now());
        spent.map_err(|wait_ms| full(&who.cluster, "audit records", wait_ms))?;
        match query_store(&self.bus, &StoreRequest::PutAudit { records }).await {
            Ok(_) => Ok(()),
            Err(error) => Err(PortError::Unavailable {
                what: "the store".to_owned(),
                why: format!("{error:#}"),
            }),
        }
    }

    async fn latest(&self, who: &ClusterIdentity, prefix: &str, since: u64) -> PortResult<Reply> {
        require(rules::may_list(who, prefix), who, &format!("read {prefix}"))?;
        let mut values = self.bus.latest(prefix, since).await?;
        let newest = values.iter().map(|one| one.revision).max();
        values.retain(|one| rules::belongs_to(&who.cluster, &one.topic, &one.value));
        // An empty value moves the reader past the incidents of other clusters. It would otherwise
        // make the hub read them again at every step.
        if prefix == IncidentRecord::TOPIC_PREFIX
            && let Some(revision) = newest
            && values.iter().all(|one| one.revision < revision)
        {
            values.push(TopicValue {
                topic: prefix.to_owned(),
                value: Vec::new(),
                revision,
            });
        }
        Ok(Reply::Values(values))
    }

    async fn pull(&self, who: &ClusterIdentity, pull: Pull) -> PortResult<Vec<Delivery>> {
        let filter = pull.filter;
        require(
            rules::may_pull(who, &filter),
            who,
            &format!("read {filter}"),
        )?;
        // No name of a joined cluster has an underscore, so these names stay apart.
        let name = Digest::of(pull.durable.as_bytes());
        let durable = format!("link_{}_{}", who.cluster, &name.0[..16]);
        let from = Subscription { durable, filter };
        let oldest = {
            let mut known = self.subscriptions.lock().await;
            known.retain(|name| *name != from.durable);
            known.push_back(from.durable.clone());
            let is_too_many = known.len() > SUBSCRIPTIONS_MAX;
            is_too_many.then(|| known.pop_front()).flatten()
        };
        if let Some(oldest) = oldest {
            self.bus.forget_subscription(&oldest).await;
        }
        if let Some(sequence) = pull.done {
            self.bus.acknowledge(&from, sequence).await?;
        }
        let max = pull.max.min(BATCHES_PER_PULL_MAX);
        self.bus
            .pull(&from, max, pull.wait_ms.min(PULL_WAIT_MS_MAX))
            .await
    }

    /// Counts a value against the cluster's share. A full stream would drop the oldest values of
    /// all clusters.
    async fn reserve(&self, cluster: &ClusterName, topic: &str, bytes: usize) -> PortResult<()> {
        let mut known = self.topics.lock().await;
        if let Some((sizes, counted_at)) = known.as_mut() {
            if sizes.replace(topic, bytes, self.topic_bytes_max) {
                return Ok(());
            }
            if counted_at.elapsed() < RECOUNT_INTERVAL {
                return Err(self.topics_are_full(cluster));
            }
        }
        let mut sizes = self.count_topics(cluster).await?;
        let fits = sizes.replace(topic, bytes, self.topic_bytes_max);
        *known = Some((sizes, Instant::now()));
        fits.then_some(())
            .ok_or_else(|| self.topics_are_full(cluster))
    }

    async fn count_topics(&self, cluster: &ClusterName) -> PortResult<TopicSizes> {
        let mut prefixes = vec![format!(
            "{}{}",
            IncidentRecord::TOPIC_PREFIX,
            IncidentRecord::API_ID_PREFIX
        )];
        prefixes.extend(rules::observers_topics().map(|topic| topic.of(cluster).name));
        let mut sizes = TopicSizes::default();
        for prefix in prefixes {
            for one in self.bus.latest(&prefix, 0).await? {
                if rules::belongs_to(cluster, &one.topic, &one.value) {
                    sizes.replace(&one.topic, one.value.len(), usize::MAX);
                }
            }
        }
        Ok(sizes)
    }
}
