//! What only older clusters and their objects need: staged transactions, and dormant configs of topics.

mod barrier;
mod dormant;
mod first_release;
pub(crate) mod stage;

pub(crate) use self::barrier::{Barrier, StagedTransactions};
pub(crate) use self::dormant::preview_upgrade;
