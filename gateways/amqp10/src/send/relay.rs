//! The anonymous relay: a link without a target, on which each message names its own.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use phalanx_client::headers::amqp10::TO;
use phalanx_gateway_amqp10_kit::message::text_header;
use phalanx_gateway_amqp10_kit::names::TEMPORARY_PREFIX;
use tokio::time::Instant;

use crate::message::SentMessage;
use crate::nodes::{self, Target};
use crate::{Error, Scope};

/// How long a link remembers what an address means.
const TARGET_AGE_MAX: Duration = Duration::from_secs(1);
const TARGET_COUNT_MAX: usize = 64;

pub(super) struct Relay {
    targets: HashMap<(String, Option<i64>), Target>,
    cleared_at: Instant,
}

impl Relay {
    pub(super) fn new() -> Self {
        Self { targets: HashMap::new(), cleared_at: Instant::now() }
    }

    pub(super) async fn target(&mut self, scope: &Scope, sent: &SentMessage) -> Result<&Target, Error> {
        let address = text_header(&sent.message, TO).ok_or_else(|| {
            Error::argument("On a link without a target, a message needs the property 'to'.")
        })?;
        let key = (address.to_owned(), sent.jms_dest);
        if self.targets.len() >= TARGET_COUNT_MAX
            || self.cleared_at.elapsed() > TARGET_AGE_MAX
            || self.targets.get(&key).is_some_and(Target::is_replaced)
        {
            *self = Self::new();
        }
        Ok(match self.targets.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(Box::pin(nodes::relay_target(scope, address, sent.jms_dest)).await?)
            }
        })
    }
}

/// Whether the message names a temporary node, with or without a scheme.
pub(super) fn is_for_temporary(sent: &SentMessage) -> bool {
    let name = text_header(&sent.message, TO).and_then(|to| to.rsplit('/').next());
    name.is_some_and(|name| name.starts_with(TEMPORARY_PREFIX))
}
