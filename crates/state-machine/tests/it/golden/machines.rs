//! The machines of nodes.

use phalanx_state_machine::command::{JoinNode, NodeRow};

use super::{catalog_commands, check};

pub const NAMES: [&str; 2] = ["join-with-machine", "node-with-machine"];

#[test]
fn golden_machines_decode_to_the_same_and_encode_to_the_same() {
    check(NAMES[0], &JoinNode { node: 4, machine: "m4".into(), ..JoinNode::default() });
    check(NAMES[1], &NodeRow { machine: "m2".into(), ..catalog_commands::node() });
}
