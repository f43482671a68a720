//! Consumer ids that are tied to the lifetime of this process. The state machine decodes them in
//! `queue::commands::restarts`.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use phalanx_client::Id;
use phalanx_os::process_stamp;

const MARKER: u128 = 0xf9c0_6e5d;
const NODE_BITS: u32 = 16;
const TIME_BITS: u32 = 44;
const SERIAL_BITS: u32 = 36;

/// The serial number starts at a random value, so that ids are unique even if a timestamp recurs.
static NEXT_SERIAL: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random()));

/// Returns a new id for a consumer whose deliveries can only be settled over a connection to this process.
/// Before a queue serves the consumer, it reclaims the messages held by such consumers of dead processes. The
/// node must run in this process, unless all gateways of its cluster do.
#[must_use]
pub fn process_consumer_id(node_id: u64) -> Id {
    let serial = NEXT_SERIAL.fetch_add(1, Ordering::Relaxed);
    let stamp_ms = process_stamp::get_or_init();
    let mut id = MARKER;
    for (value, bits) in [(node_id, NODE_BITS), (stamp_ms, TIME_BITS), (serial, SERIAL_BITS)] {
        id = (id << bits) | (u128::from(value) & !(u128::MAX << bits));
    }
    Id::from_u128(id)
}
