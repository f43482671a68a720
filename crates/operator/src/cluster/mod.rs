//! The state and health of nodes and Raft groups. The console, `phalanx check`, `phalanx cluster status` and
//! `phalanx top` share this module, so they never disagree.

mod health;
#[doc(hidden)]
pub mod samples;
mod trouble;
mod view;

pub use trouble::{ClusterTrouble, group_name, group_names};
pub use view::{ClusterView, GroupView};
