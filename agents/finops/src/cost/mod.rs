//! What nodes cost, and who uses them (docs/guides/cost.md). The caller opens the files.

mod allocation;
mod bill;
mod cells;
mod exports;
mod gpus;
mod jump;
mod money;
mod nodes;
mod rows;
mod sheet;
#[cfg(test)]
mod tests;

pub use allocation::{
    ClusterState, ContainerUse, CostReport, Grouping, KINDS, ReplacedNode, allocate,
};
pub use bill::Bill;
pub use exports::{Charges, Export, Repeated, find_repeats};
pub use jump::{Jump, RecentJumps};
pub use money::{Currency, to_f64};
pub use nodes::{NodeSize, PriceSources, note_on_spot_nodes};
pub(crate) use nodes::{label, machines};
pub use rows::FileError;
pub use rust_decimal::Decimal;
pub use sheet::PriceSheet;
