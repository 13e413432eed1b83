//! The scenarios.

mod data_loss;
mod known_bugs;
mod multi_node;
mod runtime;
mod single_node;
