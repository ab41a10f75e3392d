//! Persistent connections that multiplex calls over numbered frames. Nodes define their own
//! messages; the messages of clients are in [`client`], because both the server and the
//! client library need them.

pub mod certificate;
pub mod client;
pub mod connection;
pub mod frame;
pub mod serve;
pub mod stamp;
