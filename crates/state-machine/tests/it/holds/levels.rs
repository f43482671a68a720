//! Below feature level 10, a node must not get or keep anything that an older one would read differently.

use phalanx_state_machine::command::{Attach, SetWindow};
use phalanx_state_machine::restore::Translator;

use super::*;

/// The command without the fields that the oldest node of a cluster at this level skips.
pub(super) fn as_read_at(level: u32, kind: CommandKind) -> CommandKind {
    match kind {
        _ if level >= 10 => kind,
        CommandKind::Receive(receive) => CommandKind::Receive(Receive {
            dead_letter_at_receive: false,
            renew_on_repeat: false,
            expire_deferred: false,
            group_mode: 0,
            returns_last: false,
            ..receive
        }),
        CommandKind::Attach(attach) => CommandKind::Attach(Attach {
            retired: false,
            negative_priority: 0,
            group_mode: 0,
            group_window: 0,
            returns_last: false,
            ..attach
        }),
        CommandKind::SetWindow(window) => CommandKind::SetWindow(SetWindow { retire: false, ..window }),
        CommandKind::Settle(mut settle) => {
            settle.items.iter_mut().for_each(|item| item.ack_order = 0);
            CommandKind::Settle(settle)
        }
        other => other,
    }
}

impl World {
    pub(super) fn is_restored_at(&mut self, level: u32) -> bool {
        self.rows.checkpoint(&mut self.replica, true);
        let mut translator = Translator::new(100).for_level(level);
        self.rows.rows.iter().all(|(key, value)| translator.row(key, value).is_ok())
    }
}

#[test]
fn a_backup_with_newer_rows_is_refused_below_their_level() {
    let changes: [fn(&mut World); 5] = [
        |world| {
            let options = Some(Box::new(DeliveryOptions { priority: 32, ..DeliveryOptions::default() }));
            world.send_all(vec![NewMessage { options, ..message("", 0) }]);
        },
        |world| {
            world.receive_as(ANN, Receive { dead_letter_at_receive: true, ..Receive::default() }).unwrap();
        },
        |world| {
            let token = world.receive(ANN)[0].token;
            world.settle(ANN, item(SettleAction::Defer, token)).unwrap();
        },
        |world| world.change(QueueSettings::default()),
        |world| {
            let settings = world.machine().queue_settings(UID).unwrap().0.clone();
            let forward_to = "nothing".into();
            world.change(QueueSettings { targets_by_name: true, forward_to, dead_letter_uid: 9, ..settings });
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut world = World::new(true, QueueSettings { ttl_ms: 500, ..QueueSettings::default() });
        world.send(&["", ""]);
        assert!(world.is_restored_at(9));
        change(&mut world);
        world.pass(0);
        assert!(world.is_restored_at(10) && !world.is_restored_at(9), "change {number}");
    }
}

#[test]
fn a_backup_with_a_seen_release_is_refused_below_its_level() {
    let mut world = World::new(true, QueueSettings::default());
    world.send(&[""]);
    let token = world.receive(ANN)[0].token;
    assert!(world.is_restored_at(10));
    world.settle(ANN, SettleItem { seen: true, ..item(SettleAction::Release, token) }).unwrap();
    assert!(world.is_restored_at(11) && !world.is_restored_at(10));
}
