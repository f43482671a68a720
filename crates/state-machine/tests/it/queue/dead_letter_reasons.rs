//! `dead_letter_on`: which messages become dead letters.

use phalanx_state_machine::command::{Overflow, QueueSettings, SettleAction};
use phalanx_state_machine::reply::LeaveReason;

use super::scenario::Scenario;

/// Ends one message for `reason`. Returns how many messages are leaving, and how many are parked.
fn end_one(dead_letter_on: u32, reason: LeaveReason) -> (u64, u64) {
    let mut queue = Scenario::with(QueueSettings {
        dead_letter_uid: 9,
        dead_letter_on,
        max_deliveries: 1,
        ttl_ms: 100,
        length_max: 1,
        overflow: Overflow::DeadLetterOldest.into(),
        ..QueueSettings::default()
    });
    queue.at(0).send(&["m1"]);
    queue.checkpoint();
    queue.restart();
    match reason {
        LeaveReason::Expired => queue.at(100).tick(),
        LeaveReason::Overflow => drop(queue.at(1).send(&["m2"])),
        _ => {
            let tokens = queue.at(1).receive("ann", 1).expect(&["m1"]);
            let action =
                if reason == LeaveReason::Rejected { SettleAction::Reject } else { SettleAction::Nack };
            queue.at(2).settle("ann", action, &tokens);
        }
    }
    let info = queue.info();
    assert_eq!(info.ready_count, u64::from(reason == LeaveReason::Overflow));
    (info.leaving_count, info.parked_count)
}

#[test]
fn a_reason_that_is_not_named_acts_as_if_there_were_no_target() {
    for reason in LeaveReason::OF_DEAD_LETTERS {
        assert_eq!(end_one(0, reason), (1, 0), "{reason:?}");
        let without_target = (0, u64::from(reason == LeaveReason::MaxDeliveries));
        for named in LeaveReason::OF_DEAD_LETTERS {
            let expected = if named == reason { (1, 0) } else { without_target };
            assert_eq!(end_one(named.bit(), reason), expected, "{reason:?} with {named:?}");
        }
    }
}
