//! The state of nodes and Raft groups, and what is wrong with it. The console, `phalanx check` and
//! `phalanx top` share it, so they never disagree.

mod health;
#[doc(hidden)]
pub mod samples;
mod view;

pub use health::{ClusterTrouble, group_name};
pub use view::{ClusterView, GroupView};
