//! The row of a shard that was added, and is not open yet.

use phalanx_state_machine::command::{Founder, GroupRow};

use super::check;

pub const NAMES: [&str; 1] = ["row-group-founders"];

#[test]
fn golden_founders() {
    let founders = vec![Founder { replica: 28, node: 3, peer_address: "n3:7520".to_owned() }];
    check("row-group-founders", &GroupRow { group: 9, founders, ..GroupRow::default() });
}
