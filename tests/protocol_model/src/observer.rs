//! The state of an observer. It asks the coordinator for the time, then reads the cluster, then
//! reports what it has read.

/// What the coordinator returned before the observer reads the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct PendingClusterRead {
    /// Coordinator time.
    pub echo: u8,
    /// Number of times that a reservation of disruption budget was released.
    pub releases: u8,
    /// Entries with a reservation, as bits. Their disrupted pods count as Picket's own.
    pub reserved: u8,
    /// Actions that were reported as applied, as bits.
    pub applied: u8,
}

/// A process that registers as the cluster's observer.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Observer {
    /// Its epoch; 0 until it registers.
    pub epoch: u8,
    /// Number of cluster reports that it has sent.
    pub seq: u8,
    /// The coordinator's response for the cluster read in progress.
    pub begun: Option<PendingClusterRead>,
}
