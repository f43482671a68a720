//! The leader tells a queue that a node's process is gone.

use phalanx_levels::Feature;
use phalanx_state_machine::command::{Attach, CommandKind, GroupMode, QueueSettings};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::machine::NodeProcess;

use super::scenario::{Scenario, UID};

fn consumer(node: u128, stamp_ms: u128) -> Id128 {
    Id128::from_bytes(((0xf9c0_6e5d << 96) | (node << 80) | (stamp_ms << 36) | 1).to_be_bytes())
}

/// Whether the message that a detached stream holds returns with the death of its process, and not before.
fn returns(mut queue: Scenario, text: &str, options: Attach) -> bool {
    let holder = consumer(2, 50);
    let gone = |id| CommandKind::Detach(NodeProcess::of(id).unwrap().detach(UID));
    queue.at(0).send(&[text]);
    let attach =
        Attach { consumer: holder, incarnation: 1, window_messages: 1, window_bytes: 1 << 20, ..options };
    queue.at(1).attach_as(attach);
    queue.at(2).apply(gone(holder));
    assert!(queue.ended().is_empty(), "an attached stream keeps its leases");
    queue.at(3).term(2);
    for other in [consumer(2, 49), consumer(2, 51), consumer(3, 50)] {
        queue.at(4).apply(gone(other));
    }
    assert_eq!(queue.info().leased_count, 1);
    queue.at(5).apply(gone(holder));
    queue.info().leased_count == 0
}

#[test]
fn a_dead_process_loses_the_leases_that_keep_nobody_out() {
    let plain = Attach::default;
    let in_mode = |mode: GroupMode| Attach { group_mode: mode.into(), ..plain() };
    assert!(returns(Scenario::new(), "a", plain()));
    assert!(returns(Scenario::new(), "g:a", in_mode(GroupMode::Labels)));
    assert!(!returns(Scenario::new(), "g:a", in_mode(GroupMode::Sticky)));
    assert!(!returns(Scenario::new(), "a", Attach { exclusive: true, ..plain() }));
    let single = QueueSettings { single_active: true, ..QueueSettings::default() };
    assert!(!returns(Scenario::with(single), "a", plain()));
    assert!(!returns(
        Scenario::at_level(Feature::Restarts.level() - 1, QueueSettings::default()),
        "a",
        plain()
    ));
}

#[test]
fn a_process_is_asked_about_only_while_it_can_keep_messages_from_a_lone_consumer() {
    let (old, new) = (consumer(2, 50), consumer(3, 50));
    let attach = |consumer| Attach {
        consumer,
        incarnation: 1,
        window_messages: 1,
        window_bytes: 1 << 20,
        group_mode: GroupMode::Sticky.into(),
        ..Attach::default()
    };
    let listed = |queue: &Scenario, id| queue.machine.other_processes(UID, id).len();
    for (text, count_after_death) in [("a", 0), ("g:a", 1)] {
        let mut queue = Scenario::new();
        queue.at(0).send(&[text]);
        queue.at(1).attach_as(attach(old));
        queue.at(2).term(2);
        queue.restart();
        assert_eq!(listed(&queue, new), 1);
        queue.at(3).apply(CommandKind::Detach(NodeProcess::of(old).unwrap().detach(UID)));
        assert_eq!(listed(&queue, new), count_after_death);
        queue.at(4).attach_as(attach(new));
        assert_eq!(listed(&queue, Id128 { lo: new.lo + 1, ..new }), 0, "it has a competitor in its process");
    }
}
