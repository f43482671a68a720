//! How much memory a waiting message takes if its payload is only on disk, and how much an idle queue takes.
//! Long queues and many queues depend on it.
//!
//! The allocator of this test binary counts the bytes that each thread has allocated and not freed; a test
//! that allocates and frees on its own thread reads its own bytes, whatever other tests do meanwhile.

mod backlog;
pub mod counting;
mod idle;
mod ids;

use phalanx_state_machine::command::{CommandKind, NewMessage, Purge, PutQueue, Send};
use phalanx_state_machine::machine::MachineKind;

use crate::support::Driver;
use counting::live_bytes;

/// Most bytes that purged messages may hold while as many are sent as are purged: what one entry sends, and
/// little more.
const PURGED_BYTES_MAX: i64 = 4 * 1024 * 1024;

#[test]
fn what_is_purged_is_freed_as_fast_as_new_messages_can_come() {
    let send = |count: usize| {
        CommandKind::Send(Send { uid: 1, messages: vec![NewMessage::default(); count], ..Default::default() })
    };
    let purge = || CommandKind::Purge(Purge::all(1));
    // Many purges of nearly nothing, and few of as much as one entry can bring.
    for (count, rounds) in [(0, 1_000), (1, 1_000), (10_000, 6)] {
        let mut driver = Driver::new(MachineKind::Shard(1));
        driver.one(CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..Default::default() }));
        let before = live_bytes();
        for _ in 0..100 {
            let kinds = (0..rounds).flat_map(|_| [send(count), purge()]).collect();
            driver.apply(kinds);
        }
        driver.machine.take_changes();
        let held = live_bytes() - before;
        assert!(
            held < PURGED_BYTES_MAX,
            "{held} bytes are held for {rounds} purges of {count} in each entry"
        );
    }
}
