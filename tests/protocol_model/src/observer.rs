//! The state of an observer. It asks the coordinator for the time, then reads the
//! cluster, then posts the facts.

/// What the coordinator returned before the observer reads the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct PendingReading {
    /// Coordinator time.
    pub echo: u8,
    /// Number of budget releases.
    pub releases: u8,
    /// Entries with a reservation, as bits. Their disrupted pods count as Picket's own.
    pub reserved: u8,
}

/// A process that registers as the cluster's observer.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Observer {
    /// Its epoch; 0 until it registers.
    pub epoch: u8,
    /// Number of completed readings.
    pub seq: u8,
    /// The reading in progress.
    pub begun: Option<PendingReading>,
}
