//! Signals that belong to no workload, counted by sender and reason.

use picket_core::signal::{Resource, Signal};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Maximum number of senders that are counted separately.
const SENDERS_MAX: usize = 200;
/// Name under which all further senders are counted.
const OVERFLOW_SENDER_NAME: &str = "others";

/// Why a signal belongs to no workload.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UnattributedReason {
    /// Several workloads use the signal's service name.
    SharedName,
    /// The signal names a pod that the observer does not know.
    UnknownPod,
    /// The signal describes a node.
    Node,
    /// The signal names neither a service nor a pod.
    Nameless,
    /// A proxy names a Service or a route that the observer does not know.
    UnknownBackend,
}

impl UnattributedReason {
    /// Returns the reason as the value of a metric label.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::SharedName => "shared_name",
            Self::UnknownPod => "unknown_pod",
            Self::Node => "node",
            Self::Nameless => "nameless",
            Self::UnknownBackend => "unknown_backend",
        }
    }

    /// Returns advice on how the user can get such signals attributed to a workload. Nodes, and a
    /// proxy's own backends, belong to none by design.
    #[must_use]
    pub const fn suggested_fix(self) -> Option<&'static str> {
        Some(match self {
            Self::SharedName => {
                "give each workload a service.name of its own, or add the Collector's \
                 k8sattributes processor"
            }
            Self::UnknownPod => "let the observer see the pod's namespace",
            Self::Node | Self::UnknownBackend => return None,
            Self::Nameless => "set service.name, or add the Collector's k8sattributes processor",
        })
    }
}

/// Signals of one sender that belong to no workload for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnattributedSignals {
    /// The service name, `NAMESPACE/*` for pods, or else the prefix of the signal names.
    pub sender: String,
    pub reason: UnattributedReason,
    /// Number of signals since the process started.
    pub signals: u64,
    /// Timestamp of the latest signal.
    pub last: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct UnattributedCounter {
    counts: BTreeMap<(String, UnattributedReason), (u64, Timestamp)>,
}

impl UnattributedCounter {
    pub(crate) fn count_signal(
        &mut self,
        sender: String,
        reason: UnattributedReason,
        at: Timestamp,
    ) {
        let key = (sender, reason);
        let key = if self.counts.len() < SENDERS_MAX || self.counts.contains_key(&key) {
            key
        } else {
            (OVERFLOW_SENDER_NAME.to_owned(), reason)
        };
        let (signals, last) = self.counts.entry(key).or_insert((0, at));
        (*signals, *last) = (signals.saturating_add(1), at.max(*last));
    }

    pub(crate) fn counts_by_sender(&self) -> impl Iterator<Item = UnattributedSignals> {
        let counts = self.counts.iter();
        counts.map(|((sender, reason), (signals, last))| UnattributedSignals {
            sender: sender.clone(),
            reason: *reason,
            signals: *signals,
            last: *last,
        })
    }
}

/// Returns the sender name under which an unattributed signal is counted.
pub(crate) fn sender_name(signal: &Signal, about: &Resource) -> String {
    let kind = |name: &str| format!("{}.*", name.split('.').next().unwrap_or(name));
    if !about.service.name.is_empty() {
        return about.service.name.clone();
    }
    if about.pod.is_some() {
        return format!("{}/*", about.service.namespace);
    }
    match signal {
        Signal::Metric(point) => kind(&point.name),
        Signal::Span(_) => "spans".to_owned(),
        Signal::Log(_) => "logs".to_owned(),
        Signal::Flow(_) => "flows".to_owned(),
        Signal::Event(_) => "security events".to_owned(),
    }
}
