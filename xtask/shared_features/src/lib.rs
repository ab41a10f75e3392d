//! Makes the demo and the tests compile their dependencies with the same features.
//!
//! Libraries that only tests use turn on more features of basic crates such as `hashbrown`. Cargo
//! would therefore compile most dependencies again for the tests. It merges the features of all
//! default members, even if it builds only some of them, so listing those libraries here prevents
//! that. No program links this crate.
