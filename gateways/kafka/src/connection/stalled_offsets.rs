//! Wakes a librdkafka producer that waits for a group's coordinator which no longer exists.
//!
//! After `AddOffsetsToTxn`, librdkafka sends `TxnOffsetCommit` to the coordinator that it has cached. If that
//! broker has left the metadata, it looks for another one only when one of its connections goes up or down,
//! and until then `send_offsets_to_transaction` hangs (librdkafka's issue 5511). So the gateway closes the
//! connection of a producer whose offsets do not arrive. A producer that was only slow just reconnects.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::Session;

/// How long the offsets may take. librdkafka looks again only if it has waited for at least a second.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The offsets that a producer has announced with `AddOffsetsToTxn`.
pub(super) struct AnnouncedOffsets {
    transactional_id: String,
    announced_at: Instant,
}

impl Session {
    /// Notes that the client has been told to send the offsets of this transaction.
    pub(super) fn expect_offsets(&mut self, transactional_id: String) {
        let is_librdkafka = self.known_departures.is_some();
        let announced = AnnouncedOffsets { transactional_id, announced_at: Instant::now() };
        self.announced_offsets = is_librdkafka.then_some(announced);
    }

    /// Returns if announced offsets are overdue, and otherwise never.
    pub(super) async fn until_offsets_stall(&self) {
        if let Some(AnnouncedOffsets { transactional_id, announced_at }) = &self.announced_offsets {
            sleep_until(*announced_at + WAIT_MAX).await;
            // The offsets come on another connection. A gateway that no longer coordinates cannot tell.
            let coordinator = Box::pin(self.gateway.coordinator()).await;
            // Those of an earlier call in the same transaction do not count.
            if !coordinator.is_ok_and(|one| one.has_offsets_since(transactional_id, *announced_at)) {
                return;
            }
        }
        std::future::pending().await
    }
}
