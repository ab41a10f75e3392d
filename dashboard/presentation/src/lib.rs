//! What the dashboard's page computes before it draws: addresses, the layout of graphs, the geometry
//! of charts, and figures with their units.
//!
//! Architecture invariant: this crate knows no browser, so its tests run like any others.

pub mod address;
pub mod figures;
pub mod grouping;
pub mod layout;
pub mod plot;
pub mod reach;
