//! Tests coordinator processes under faults and fuzzed input, and the search that judges them.

mod faults;
mod fuzz_messages;
mod fuzz_sockets;
mod linearizability;
