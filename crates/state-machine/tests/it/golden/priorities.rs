//! Negative priorities, and the traits that limit priorities.

use phalanx_levels::{Trait, Traits};
use phalanx_state_machine::command::{DeliveryOptions, PutQueue};
use phalanx_state_machine::rows::{PageMessage, QueueRow, RoundRow};

use super::check;

pub const NAMES: [&str; 4] = ["priority-limits", "priority-negative", "priority-page", "priority-row"];

#[test]
fn golden_priorities() {
    let priority = (-3_i32).cast_unsigned();
    check("priority-negative", &DeliveryOptions { priority, ..DeliveryOptions::default() });
    check("priority-page", &PageMessage { priority, ..PageMessage::default() });
    let rounds = vec![RoundRow { priority, round: 1 }];
    check("priority-row", &QueueRow { priority_end: u64::MAX, rounds, ..QueueRow::default() });
    let bits = Traits::from_iter([Trait::TwoPriorities]).with_priority_max(10).bits();
    check("priority-limits", &PutQueue { declared_traits: Some(bits), ..PutQueue::default() });
}
