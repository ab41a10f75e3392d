//! The data that the eBPF program shares with this crate. It must match `bpf/probe.c`.

use std::net::{IpAddr, Ipv6Addr};

/// The indices of the map `settings`.
#[derive(Copy, Clone)]
pub enum Setting {
    IsFiltered,
    HasCgroups,
    NodeNamespace,
    Sweep,
    Dropped,
}

/// What a visit to all sockets of a namespace does. Each kind starts to follow unknown connections.
#[derive(Copy, Clone)]
pub enum Sweep {
    /// Unknown connections are older than the probe.
    SkipHistory,
    /// Unknown connections are new.
    KeepHistory,
    /// Like `KeepHistory`, and each connection adds its bytes to the interval.
    Report,
}

/// The upper bounds of the buckets of round-trip times. A last bucket has none.
pub const RTT_BOUNDS_US: [u32; 10] = [
    100, 500, 1_000, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
];
const RTT_BUCKETS: usize = RTT_BOUNDS_US.len() + 1;

pub type RawFlow = [u8; 36];
pub type RawTotals = [u64; 7 + RTT_BUCKETS];

/// The end of a connection at which it was seen.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Client,
    Server,
}

/// All connections from one address to one port, as the sockets on one side see them.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub client: IpAddr,
    pub server: IpAddr,
    pub port: u16,
    pub side: Side,
}

/// What the connections of a flow did in one interval.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub opened: u64,
    pub closed: u64,
    /// Attempts whose handshake never completed.
    pub failed: u64,
    /// The connections that were open at the end of the interval.
    pub open: u64,
    pub request_bytes: u64,
    pub response_bytes: u64,
    pub rtt_sum_us: u64,
    pub rtt_buckets: [u64; RTT_BUCKETS],
}

pub fn decode(flow: &RawFlow, totals: RawTotals) -> (Flow, Totals) {
    let address = |at: usize| {
        let octets: [u8; 16] = std::array::from_fn(|index| flow[at + index]);
        Ipv6Addr::from(octets).to_canonical()
    };
    let number = |at: usize| u16::from_ne_bytes([flow[at], flow[at + 1]]);
    let [
        opened,
        closed,
        failed,
        open,
        sent,
        received,
        rtt_sum_us,
        rtt_buckets @ ..,
    ] = totals;
    let (side, request_bytes, response_bytes) = match number(34) {
        0 => (Side::Client, sent, received),
        _ => (Side::Server, received, sent),
    };
    let flow = Flow {
        client: address(0),
        server: address(16),
        port: number(32),
        side,
    };
    let totals = Totals {
        opened,
        closed,
        failed,
        open,
        request_bytes,
        response_bytes,
        rtt_sum_us,
        rtt_buckets,
    };
    (flow, totals)
}
