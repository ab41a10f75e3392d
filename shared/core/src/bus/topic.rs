//! The declaration of a family of topics, and typed reads and writes. The declarations themselves
//! are in [`crate::topics`].

use crate::action::Digest;
use crate::ids::{ClusterName, ServiceId};
use crate::ports::{Bus, PortResult, TopicValue};
use crate::signal::sanitize_subject_token;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::iter::FilterMap;
use std::marker::PhantomData;

/// Who writes or reads a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Observer,
    Actuator,
    Agent,
    Recorder,
    Notifier,
    Dashboard,
    CommandLine,
    /// Every role. The hub grants nothing for it.
    Any,
}

/// What follows the prefix in the name of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The name of a cluster.
    Cluster,
    /// The name of a cluster, and more tokens.
    InCluster,
    /// Something else, such as the id of an incident.
    Other,
}

/// Stands for a value that is not JSON, or whose type is defined in another crate.
pub enum Unbound {}

/// The topics that share their first token. Each holds a `V` as JSON.
pub struct Topic<V> {
    /// The first token, with its dot.
    pub prefix: &'static str,
    pub key: Key,
    pub writers: &'static [Role],
    pub readers: &'static [Role],
    pub(super) value: PhantomData<fn() -> V>,
}

impl Topic<Unbound> {
    /// Gives the topics their type, in the crate that defines it.
    #[must_use]
    pub const fn bind<V>(&self) -> Topic<V> {
        self.cast()
    }
}

impl<V> Topic<V> {
    pub(super) const fn cast<W>(&self) -> Topic<W> {
        Topic {
            prefix: self.prefix,
            key: self.key,
            writers: self.writers,
            readers: self.readers,
            value: PhantomData,
        }
    }

    /// Selects all topics of the family.
    pub fn all(&self) -> Address<V> {
        self.at("")
    }

    /// Selects the topic in which `key` follows the prefix.
    pub fn at(&self, key: impl Display) -> Address<V> {
        self.named(format!("{}{key}", self.prefix))
    }

    /// Selects a cluster's topic, or with [`Key::InCluster`] all its topics.
    pub fn of(&self, cluster: &ClusterName) -> Address<V> {
        let dot = if self.key == Key::InCluster { "." } else { "" };
        self.at(sanitize_subject_token(cluster.as_str()) + dot)
    }

    /// Selects a service's topic. It contains a digest, because names may be longer than a token or
    /// contain characters that a token cannot.
    pub fn of_service(&self, service: &ServiceId) -> Address<V> {
        let digest = Digest::of(service.to_string().as_bytes());
        self.named(self.of(&service.cluster).name + &digest.0)
    }

    /// Selects a topic by its whole name.
    pub fn named(&self, name: impl Into<String>) -> Address<V> {
        let name = name.into();
        debug_assert!(name.starts_with(self.prefix), "{name}");
        Address {
            name,
            value: PhantomData,
        }
    }
}

/// One topic, or the start of the names of several. Its methods fail if the bus does.
#[must_use]
pub struct Address<V> {
    pub name: String,
    value: PhantomData<fn() -> V>,
}

impl<V: Serialize> Address<V> {
    /// Replaces the topic's value.
    pub async fn put(self, bus: &impl Bus, value: &V) -> PortResult<()> {
        let value = serde_json::to_vec(value).expect("serialization cannot fail");
        bus.put(&self.name, value).await
    }
}

/// Reads skip values that they cannot decode, because another release may have written them.
impl<V: DeserializeOwned> Address<V> {
    /// Returns the values of all topics that start with the name.
    pub async fn read(self, bus: &impl Bus) -> PortResult<Values<V>> {
        self.read_new(bus, &mut 0).await
    }

    /// Like [`Self::read`], for the values after `revision`, which it moves past them. They are
    /// decoded one by one, so that a large cluster is not in memory twice.
    pub async fn read_new(self, bus: &impl Bus, revision: &mut u64) -> PortResult<Values<V>> {
        let values = bus.latest(&self.name, *revision).await?;
        *revision = values
            .iter()
            .map(|one| one.revision)
            .fold(*revision, u64::max);
        Ok(values.into_iter().filter_map(decode as fn(_) -> _))
    }

    /// Like [`Self::read_new`], for the one topic with exactly this name.
    pub async fn get_new(self, bus: &impl Bus, revision: &mut u64) -> PortResult<Option<V>> {
        let value = bus.get(&self.name, *revision).await?;
        Ok(value
            .inspect(|one| *revision = one.revision)
            .and_then(decode))
    }
}

/// The values that a read has found.
pub type Values<V> = FilterMap<std::vec::IntoIter<TopicValue>, fn(TopicValue) -> Option<V>>;

fn decode<V: DeserializeOwned>(one: TopicValue) -> Option<V> {
    serde_json::from_slice(&one.value).ok()
}
