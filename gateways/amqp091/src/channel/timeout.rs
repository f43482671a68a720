//! The consumer timeout: a channel that leaves a delivery unacknowledged for too long is closed, so that
//! other consumers get the message.

use std::collections::HashSet;
use std::time::Duration;

use super::settle::Origin;
use super::{Channel, precondition_failed};
use crate::codec::MethodId;
use crate::error::ReplyError;
use crate::limits::UNACKED_MAX;
use crate::topology::DeclaredTimeout;

/// How often a channel that holds deliveries looks at their age. RabbitMQ does so once a minute.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Channel {
    pub(super) fn check_consumer_timeout(&mut self) -> Result<(), ReplyError> {
        let queues = self.connection.session.queues();
        let mut seen = HashSet::new();
        let of_queues = self.unacked.values().filter(|unacked| !matches!(unacked.origin, Origin::Stream(_)));
        for oldest in of_queues.filter(|unacked| seen.insert(&unacked.queue)) {
            let is_quorum = oldest.timeout.is_some_and(DeclaredTimeout::is_quorum);
            let of_node = self.connection.gateway.settings.consumer_timeout(is_quorum);
            let timeout = queues.consumer_timeout(&oldest.queue, oldest.timeout, of_node).or(of_node);
            if let Some(timeout) = timeout.filter(|timeout| oldest.delivered_at.elapsed() > *timeout) {
                self.current_method = MethodId::default();
                let hint = if self.unacked.len() >= UNACKED_MAX as usize {
                    format!(". A consumer has a limit of {UNACKED_MAX} unacknowledged messages")
                } else {
                    String::new()
                };
                return Err(precondition_failed(format!(
                    "delivery acknowledgement on channel {} timed out. Timeout value used: {} ms. This \
                     timeout value can be configured, see consumers doc guide to learn more{hint}",
                    self.number,
                    timeout.as_millis()
                )));
            }
        }
        Ok(())
    }
}
