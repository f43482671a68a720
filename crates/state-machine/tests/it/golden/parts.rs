//! What partitioned queues added to commands and rows.

use phalanx_state_machine::command::QueueSettings;

use super::check;

pub const NAMES: [&str; 1] = ["setting-parts"];

#[test]
fn golden_parts() {
    check("setting-parts", &QueueSettings { parts: 8, ..QueueSettings::default() });
}
