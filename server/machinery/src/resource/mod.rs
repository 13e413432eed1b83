//! Compute resources: `Quantity` and `ResourceList`.

pub(crate) mod list;
pub mod quantity;
