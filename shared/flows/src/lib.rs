//! Reports the TCP connections of a node.
