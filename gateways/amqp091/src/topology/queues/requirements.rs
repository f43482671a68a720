//! What a declaration requires of a queue that was created through another protocol. Pure.
//!
//! Such a queue has no declaration to compare with. So each argument is compared with the native settings
//! that it stands for, and an argument that is left out requires nothing.

use std::time::Duration;

use phalanx_client::{DeadLetterReason, Extended, Overflow, Queue, QueueSettings};
use phalanx_gateway::catalog_objects::SettingValues;
use phalanx_levels::Trait;
use serde_json::Value;

use super::DeclaredQueue;
use crate::topology::arguments;
use crate::topology::records::DeadLetterRoute;

pub(super) const DEAD_LETTER_EXCHANGE: &str = "x-dead-letter-exchange";
const ONLY_IF_DECLARED: &str = "only a queue that was created by a declaration can have it";
const WOULD_DELETE_QUEUE: &str = "it would delete the queue of others";

/// An argument or flag that a queue does not fulfil.
#[derive(Debug)]
pub(super) struct Unmet {
    pub(super) argument: &'static str,
    pub(super) why: String,
}

/// Compares a declaration with a queue, and finds the settings with which the queue would fulfil it.
pub(super) struct Requirements<'a> {
    wanted: &'a DeclaredQueue,
    /// The settings of a new queue with this declaration.
    implied: Extended<QueueSettings>,
    queue: &'a Extended<Queue>,
    /// The settings to which somebody has given another value than the default.
    chosen: SettingValues,
    settings: Extended<QueueSettings>,
    changed: Vec<&'static str>,
}

/// The settings that fulfil a declaration.
pub(super) struct Fulfilment {
    pub(super) settings: Extended<QueueSettings>,
    /// The arguments for which they differ from those of the queue.
    pub(super) changed: Vec<&'static str>,
}

impl Unmet {
    pub(super) fn new(argument: &'static str, why: impl Into<String>) -> Self {
        Self { argument, why: why.into() }
    }
}

impl<'a> Requirements<'a> {
    pub(super) fn new(
        wanted: &'a DeclaredQueue,
        mut implied: Extended<QueueSettings>,
        queue: &'a Extended<Queue>,
    ) -> Self {
        // To the cluster, a time to live of 0 would be none.
        implied.ttl = implied.ttl.map(|ttl| ttl.max(Duration::from_millis(1)));
        let settings = queue.settings();
        let chosen = SettingValues::of(&settings).without_defaults();
        Self { wanted, implied, queue, chosen, settings, changed: Vec::new() }
    }

    /// `route` is the dead-letter route that an earlier declaration has given the queue.
    pub(super) fn fulfil(mut self, route: Option<&DeadLetterRoute>) -> Result<Fulfilment, Unmet> {
        self.check_unchangeable()?;
        self.fulfil_dead_letters(route)?;
        self.fulfil_lengths()?;
        if self.names("x-message-ttl") && self.settings.ttl != self.implied.ttl {
            self.change("x-message-ttl", &["ttl"])?;
            self.settings.ttl = self.implied.ttl;
        }
        if self.names("x-delivery-limit") && self.settings.max_deliveries != self.implied.max_deliveries {
            self.change("x-delivery-limit", &["max_deliveries"])?;
            self.settings.max_deliveries = self.implied.max_deliveries;
        }
        let argument = "x-single-active-consumer";
        if self.names(argument) && self.settings.single_active != self.implied.single_active {
            self.change(argument, &["single_active", "exclusive"])?;
            self.settings.single_active = true;
        }
        Ok(Fulfilment { settings: self.settings, changed: self.changed })
    }

    /// `durable` and `x-queue-type` are not among these, because every queue is on disk and replicated.
    fn check_unchangeable(&self) -> Result<(), Unmet> {
        let Self { wanted, implied, settings, .. } = self;
        let is_on = |name: &str| wanted.arguments.get(name).is_some_and(|one| one == true || one == "true");
        let retry_type = arguments::text(&wanted.arguments, "x-delayed-retry-type");
        let ignores_priority = self.queue.declaration().traits.has(Trait::IgnoresPriority);
        // Releases have accepted any shorter time for a queue that expires after a second.
        let rounded =
            |expires: Option<std::time::Duration>| expires.max(expires.and(Some(super::OLDER_EXPIRES_MIN)));
        let lacks = [
            ("auto_delete", wanted.auto_delete && !settings.auto_delete, WOULD_DELETE_QUEUE),
            (
                "x-expires",
                self.names("x-expires") && rounded(settings.expires) != rounded(implied.expires),
                WOULD_DELETE_QUEUE,
            ),
            (
                "x-max-priority",
                ignores_priority && wanted.arguments.get("x-max-priority").and_then(Value::as_u64) > Some(0),
                "it delivers without regard to priorities",
            ),
            (
                "x-phalanx-parts",
                self.names("x-phalanx-parts") && settings.extra.parts != implied.extra.parts,
                "the number of parts is fixed at creation",
            ),
            ("x-consumer-timeout", self.names("x-consumer-timeout"), ONLY_IF_DECLARED),
            ("x-message-deduplication", is_on("x-message-deduplication"), ONLY_IF_DECLARED),
            (
                "x-delayed-retry-type",
                wanted.is_quorum && retry_type.is_some_and(|kind| kind != "disabled"),
                ONLY_IF_DECLARED,
            ),
            (
                "x-overflow",
                wanted.dead_letters_refused() && self.names(DEAD_LETTER_EXCHANGE),
                ONLY_IF_DECLARED,
            ),
        ];
        match lacks.into_iter().find(|(_, is_lacking, _)| *is_lacking) {
            Some((argument, _, why)) => Err(Unmet::new(argument, why)),
            None => Ok(()),
        }
    }

    fn fulfil_dead_letters(&mut self, route: Option<&DeadLetterRoute>) -> Result<(), Unmet> {
        let Some(exchange) = self.wanted.own_dead_letter_exchange() else { return Ok(()) };
        let key = self.wanted.dead_letter_key();
        let reasons = &self.settings.dead_letter_on;
        let needed = [DeadLetterReason::Rejected, DeadLetterReason::Expired, DeadLetterReason::MaxDeliveries];
        if !reasons.is_empty() && !needed.iter().all(|reason| reasons.contains(reason)) {
            return Err(self.conflict(DEAD_LETTER_EXCHANGE, "dead_letter_on"));
        }
        // The default exchange leads to the queue that the key names, as the native setting does.
        if exchange.is_empty() && key.is_some() && self.settings.dead_letter.as_deref() == key {
            return Ok(());
        }
        if self.wanted.is_at_least_once() {
            return Err(Unmet::new("x-dead-letter-strategy", ONLY_IF_DECLARED));
        }
        if let Some(route) = route.filter(|one| one.exchange != exchange || one.routing_key.as_deref() != key)
        {
            let key = route.routing_key.as_ref().map(|key| format!(" with routing key '{key}'"));
            let why =
                format!("its dead letters go to exchange '{}'{}", route.exchange, key.unwrap_or_default());
            return Err(Unmet::new(DEAD_LETTER_EXCHANGE, why));
        }
        if self.settings.dead_letter != self.implied.dead_letter {
            self.change(DEAD_LETTER_EXCHANGE, &["dead_letter"])?;
            self.settings.dead_letter.clone_from(&self.implied.dead_letter);
        } else if route.is_none() {
            self.changed.push(DEAD_LETTER_EXCHANGE);
        }
        Ok(())
    }

    fn fulfil_lengths(&mut self) -> Result<(), Unmet> {
        let before = self.settings.clone();
        let has_length = self.names("x-max-length");
        let has_bytes = self.names("x-max-length-bytes");
        if has_length && length_limit(&before) != length_limit(&self.implied) {
            self.change("x-max-length", &["ready_max", "ready_max_zero"])?;
            if before.length_max < length_limit(&self.implied) {
                return Err(self.conflict("x-max-length", "length_max"));
            }
            self.settings.extra.ready_max = self.implied.extra.ready_max;
            self.settings.extra.ready_max_zero = self.implied.extra.ready_max_zero;
        }
        if has_bytes && bytes_limit(&before) != bytes_limit(&self.implied) {
            self.change("x-max-length-bytes", &["ready_bytes_max", "ready_bytes_max_zero"])?;
            if before.bytes_max < bytes_limit(&self.implied) {
                return Err(self.conflict("x-max-length-bytes", "bytes_max"));
            }
            self.settings.extra.ready_bytes_max = self.implied.extra.ready_bytes_max;
            self.settings.extra.ready_bytes_max_zero = self.implied.extra.ready_bytes_max_zero;
        }
        if has_length || has_bytes {
            return self.fulfil_overflow(&before);
        }
        let mode = arguments::text(&self.wanted.arguments, "x-overflow");
        if mode.is_some_and(|mode| mode != "drop-head") && before.overflow != Overflow::Reject {
            return Err(self.conflict("x-overflow", "overflow"));
        }
        Ok(())
    }

    fn fulfil_overflow(&mut self, before: &Extended<QueueSettings>) -> Result<(), Unmet> {
        let wanted = match self.implied.overflow {
            Overflow::DropOldest if self.settings.dead_letter.is_some() => Overflow::DeadLetterOldest,
            other => other,
        };
        if before.overflow == wanted || before.overflow == self.implied.overflow {
            return Ok(());
        }
        // Without a target, both drop.
        if before.overflow == Overflow::DeadLetterOldest && wanted == Overflow::DropOldest {
            return Ok(());
        }
        // Whoever has set one of these limits counts on its rejecting.
        let limits = ["overflow", "ready_max", "ready_max_zero", "ready_bytes_max", "ready_bytes_max_zero"];
        let Extended { extra, .. } = &self.settings;
        let is_other_limit = (self.names("x-max-length") && extra.ready_max.is_none())
            || (self.names("x-max-length-bytes") && extra.ready_bytes_max.is_none());
        if is_other_limit && before.overflow == Overflow::Reject {
            return Err(Unmet::new("x-overflow", "it rejects messages at that limit"));
        }
        self.change("x-overflow", &limits)?;
        self.settings.overflow = wanted;
        self.settings.extra.evicts_only_ready = true;
        Ok(())
    }

    fn names(&self, argument: &str) -> bool {
        self.wanted.arguments.contains_key(argument)
    }

    /// Notes that an argument needs a change, which it may not make if one of these settings is chosen.
    fn change(&mut self, argument: &'static str, settings: &[&str]) -> Result<(), Unmet> {
        if let Some(key) = settings.iter().find(|key| self.chosen.get(key).is_some()) {
            return Err(self.conflict(argument, key));
        }
        self.changed.push(argument);
        Ok(())
    }

    fn conflict(&self, argument: &'static str, key: &str) -> Unmet {
        let values = SettingValues::of(&self.queue.settings());
        let value = values.get(key).map(ToString::to_string).unwrap_or_default();
        Unmet::new(argument, format!("its setting {key} is '{value}'"))
    }
}

/// The number of messages that can wait.
fn length_limit(settings: &Extended<QueueSettings>) -> Option<u64> {
    if settings.extra.ready_max_zero { Some(0) } else { settings.extra.ready_max.or(settings.length_max) }
}

/// The bytes that can wait.
fn bytes_limit(settings: &Extended<QueueSettings>) -> Option<u64> {
    let limit = settings.extra.ready_bytes_max.or(settings.bytes_max);
    if settings.extra.ready_bytes_max_zero { Some(0) } else { limit }
}
