//! Deliveries that a consumer has fetched and its client has not got yet. They count in the node's memory.

use std::collections::VecDeque;

use phalanx_client::Delivery;
use phalanx_gateway::Reservation;

/// What a delivery counts beside its message, bytes.
const DELIVERY_OVERHEAD_BYTES: usize = size_of::<Delivery>();

pub(super) struct ReadAhead {
    deliveries: VecDeque<Delivery>,
    memory: Reservation,
}

impl ReadAhead {
    pub(super) fn new(memory: Reservation) -> Self {
        Self { deliveries: VecDeque::new(), memory }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.deliveries.is_empty()
    }

    pub(super) fn push(&mut self, delivery: Delivery) {
        self.memory.grow(counted_bytes(&delivery));
        self.deliveries.push_back(delivery);
    }

    /// The oldest delivery whose lease still counts.
    pub(super) fn pop(&mut self) -> Option<Delivery> {
        self.drop_lost();
        self.pop_if(|_| true)
    }

    /// Drops the oldest deliveries if their leases are lost. The queue has sent others in their place.
    pub(super) fn drop_lost(&mut self) {
        while self.pop_if(|delivery| delivery.is_lost()).is_some() {}
    }

    /// All deliveries, the oldest first.
    pub(super) fn take_all(&mut self) -> VecDeque<Delivery> {
        self.memory.shrink_to(0);
        std::mem::take(&mut self.deliveries)
    }

    fn pop_if(&mut self, condition: impl FnOnce(&mut Delivery) -> bool) -> Option<Delivery> {
        let delivery = self.deliveries.pop_front_if(condition)?;
        self.memory.shrink_to(self.memory.bytes() - counted_bytes(&delivery));
        Some(delivery)
    }
}

fn counted_bytes(delivery: &Delivery) -> usize {
    delivery.message().size() + DELIVERY_OVERHEAD_BYTES
}
