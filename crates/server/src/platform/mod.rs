//! Clocks, randomness, threads and disk space. The simulation replaces the traits here with its own, through
//! [`Platform`](crate::Platform).

pub mod clock;
pub mod disk_monitor;
pub mod histogram;
pub mod reread_timer;
pub mod slow_log;
pub(crate) mod start_poll;
pub mod threads;
pub mod time_of_day;

pub use phalanx_os::process::resident_bytes;

use futures::FutureExt as _;
use phalanx_state_machine::ids::Id128;

/// Like `tokio::spawn`, but boxes the future, so that tokio's task code is not compiled for each type.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task.boxed());
}

/// Random bytes for identities.
pub trait Entropy: Send + Sync + 'static {
    /// A new random id; never all zero.
    fn new_id(&self) -> Id128;
}

/// The operating system's random numbers.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn new_id(&self) -> Id128 {
        let bits: u128 = rand::random();
        Id128::from_bytes(bits.max(1).to_be_bytes())
    }
}
