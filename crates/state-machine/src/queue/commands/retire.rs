//! Retiring a consumer: its stream gets no more messages, and stays open only to settle those in flight.
//!
//! A retired stream keeps its leases like any other, also across a leader change. In all other respects the
//! consumer counts as gone: it is neither exclusive nor the single active consumer, and does not keep an
//! `auto_delete` queue alive.

use crate::ids::{Id128, TimestampMs};
use crate::queue::Queue;
use crate::queue::store::consumers::StreamOptions;
use crate::reply::Rejection;

impl Queue {
    /// Retires a consumer. The caller must then assign messages, because another consumer may have become the
    /// active one.
    pub(super) fn retire(&mut self, number: u64, now_ms: TimestampMs) {
        let Some(consumer) = self.consumers.get(number) else { return };
        let options = StreamOptions { retired: true, exclusive: false, ..consumer.options };
        self.consumers.set_options(number, options);
        self.leave_groups(number);
        self.expire_if_abandoned(now_ms);
    }

    /// Checks that a stream may attach. A retired stream cannot conflict with an exclusive consumer, but the
    /// queue must already know it. It finds its queue by name, and must not count as the last consumer of a
    /// newer queue with that name.
    pub(super) fn admit_stream(
        &self,
        id: Id128,
        options: StreamOptions,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        if !options.retired {
            return self.check_exclusive(id, options.exclusive, now_ms);
        }
        match self.consumers.number_of(id) {
            Some(_) => Ok(()),
            None => Err(Rejection::Invalid("the retired consumer has no leases in this queue".into())),
        }
    }
}
