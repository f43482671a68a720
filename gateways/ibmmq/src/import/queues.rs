//! Imports `QLOCAL` objects. Settings that have no MQSC attribute are left unchanged.

use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_client::{Annotations, DeadLetterReason, Extended, Overflow, Queue, QueueSettings, Trait};
use phalanx_gateway::has_relayed_dead_letters;
use phalanx_gateway_amqp10_kit::names::ALIAS_KIND;
use phalanx_gateway_amqp10_kit::stored_names::{MQ_PRIORITY_ANNOTATION, MQ_TYPE_ANNOTATION};
use phalanx_gateway_amqp10_kit::topics::TREE;
use phalanx_levels::Feature;

use super::{Change, Step, StepError, if_found, refuse};
use crate::declarations;
use crate::limits::BODY_BYTES_MAX;
use crate::mqsc::{IfExists, Kind};
use crate::{DELIVERIES_UNLIMITED, DESCRIPTION_ANNOTATION, Definitions};

/// IBM's defaults.
const DEPTH_DEFAULT: u64 = 5_000;
const MESSAGE_BYTES_DEFAULT: u64 = 4 << 20;
/// Programs of IBM MQ that use AMQP create their missing queues through this gateway.
const GATEWAY_OF_LINKS: &str = "amqp10";
/// The unit of `CAPEXPRY`.
const EXPIRY_UNIT_MS: u64 = 100;

#[derive(Default, PartialEq)]
struct QueueDefinition {
    settings: Extended<QueueSettings>,
    annotations: Annotations,
}

impl QueueDefinition {
    fn of(queue: &Extended<Queue>) -> Self {
        Self { settings: queue.settings(), annotations: queue.annotations.clone() }
    }
}

/// The queues that may take the messages which others back out.
pub(super) fn backout_queues(definitions: &Definitions) -> BTreeSet<&str> {
    let named = definitions.objects.values().map(|object| object.text("BOQNAME"));
    let names = named.chain([definitions.dead_letter_queue.as_str()]);
    names.map(|name| definitions.find(Kind::Alias, name).map_or(name, |alias| alias.text("TARGET"))).collect()
}

/// The import makes a queue one of IBM MQ. That is for queues without an owner, such as those that an
/// operator or a link has created beforehand.
fn check_may_change(queue: &Extended<Queue>, wanted: &QueueSettings) -> Result<(), StepError> {
    let gateway = queue.declaration().gateway.as_str();
    if !["", GATEWAY_OF_LINKS, &declarations::queue(false).gateway].contains(&gateway) {
        return Err(refuse(format!("the queue belongs to the gateway {gateway}")));
    }
    if has_relayed_dead_letters(&queue.settings) && wanted.dead_letter != queue.settings.dead_letter {
        return Err(refuse("another protocol routes the queue's dead letters"));
    }
    if wanted.overflow != Overflow::Reject && wanted.length_max < queue.settings.length_max {
        return Err(refuse("the queue's setting overflow would drop messages at a lower MAXDEPTH"));
    }
    Ok(())
}

impl Step<'_> {
    pub(super) async fn create_backout_queue(&mut self) -> Result<Change, StepError> {
        if self.existing_queue().await?.is_some() {
            return Ok(Change::None);
        }
        let change = self.decide(None)?;
        let wanted = self.with_attributes(QueueDefinition::default())?;
        self.write_queue(wanted, true, None).await?;
        Ok(change)
    }

    pub(super) async fn import_queue(&mut self) -> Result<Change, StepError> {
        let existing = self.existing_queue().await?;
        let mut wanted =
            self.with_attributes(existing.as_ref().map(QueueDefinition::of).unwrap_or_default())?;
        self.set_backout_queue(&mut wanted.settings.base).await?;
        self.warn_of_other_order(existing.as_ref());
        let is_same = existing.as_ref().map(|queue| QueueDefinition::of(queue) == wanted);
        let change = self.decide(is_same.filter(|_| !self.was_created(Kind::Local, self.name)))?;
        if change != Change::None && is_same != Some(true) {
            if let Some(queue) = &existing {
                check_may_change(queue, &wanted.settings)?;
            }
            // A queue of others follows the names of targets only once the script gives it one.
            let is_by_name = existing.as_ref().is_none_or(|queue| {
                (queue.annotations.contains_key(MQ_TYPE_ANNOTATION) && queue.declaration().is_recognised)
                    || queue.settings.dead_letter != wanted.settings.dead_letter
            });
            self.write_queue(wanted, is_by_name, existing.map(|queue| queue.version)).await?;
        }
        Ok(change)
    }

    fn is_fifo(&self) -> bool {
        self.object.text("MSGDLVSQ") == "FIFO"
    }

    fn warn_of_other_order(&mut self, existing: Option<&Extended<Queue>>) {
        let (will_be_fifo, why) = match existing {
            Some(queue) if self.features.has(Feature::Declarations) => {
                let is_fifo = queue.declaration().traits.has(Trait::IgnoresPriority);
                (is_fifo, "the order is fixed when a queue is created".to_owned())
            }
            _ => (
                self.is_fifo() && self.features.has(Feature::Declarations),
                format!("it needs feature level {}", Feature::Declarations.level()),
            ),
        };
        if self.sets("MSGDLVSQ") && will_be_fifo != self.is_fifo() {
            let wanted = if self.is_fifo() { "FIFO" } else { "PRIORITY" };
            self.warnings.push(format!("MSGDLVSQ({wanted}) is left out: {why}"));
        }
    }

    async fn existing_queue(&self) -> Result<Option<Extended<Queue>>, StepError> {
        let info = if_found(self.client.admin().extended().queue_info(self.name).await)?;
        if info.is_none() && self.record(ALIAS_KIND, self.name).await?.is_some() {
            return Err(refuse("an alias has that name"));
        }
        Ok(info.map(|info| info.queue()))
    }

    async fn write_queue(
        &self,
        wanted: QueueDefinition,
        is_by_name: bool,
        version: Option<u64>,
    ) -> Result<(), StepError> {
        if self.is_dry_run {
            return Ok(());
        }
        let QueueDefinition { settings, mut annotations } = wanted;
        annotations.insert(MQ_TYPE_ANNOTATION.to_owned(), "QLOCAL".into());
        let mut by_name = settings.clone();
        by_name.extra.targets_by_name |= is_by_name;
        match self.put_queue(by_name, annotations.clone(), version).await {
            Err(error) if error.needs_feature_level() => {
                self.put_queue(settings, annotations, version).await?
            }
            written => written?,
        };
        Ok(())
    }

    async fn put_queue(
        &self,
        settings: Extended<QueueSettings>,
        annotations: Annotations,
        version: Option<u64>,
    ) -> Result<Extended<Queue>, phalanx_client::Error> {
        let admin = self.client.admin().declaring(declarations::queue(self.is_fifo()));
        match version {
            // A transaction receives from one shard, and programs expect it to span the queue manager.
            None => admin.extended().create_queue(self.name, TREE, settings, annotations).await,
            Some(_) => admin.extended().update_queue(self.name, settings, Some(annotations), version).await,
        }
    }

    /// A `DEFINE` gives the attributes that it does not name their defaults.
    fn sets(&self, attribute: &str) -> bool {
        self.object.if_exists != IfExists::Alter || self.object.get(attribute).is_some()
    }

    fn with_attributes(&mut self, mut queue: QueueDefinition) -> Result<QueueDefinition, StepError> {
        let object = self.object;
        if object.text("USAGE") == "XMITQ" {
            return Err(refuse("no channel would empty this transmission queue"));
        }
        if let Some(limit) = ["MAXDEPTH", "MAXMSGL"].iter().find(|limit| object.number(limit) == Some(0)) {
            return Err(refuse(format!("{limit} must be at least 1")));
        }
        let positive = |attribute| object.number(attribute).filter(|number| *number > 0);
        let settings = &mut queue.settings.base;
        if self.sets("MAXDEPTH") {
            settings.length_max = Some(positive("MAXDEPTH").unwrap_or(DEPTH_DEFAULT));
        }
        if self.sets("MAXMSGL") {
            let bytes = positive("MAXMSGL").unwrap_or(MESSAGE_BYTES_DEFAULT);
            settings.body_bytes_max = Some(bytes.min(BODY_BYTES_MAX as u64));
            if bytes > BODY_BYTES_MAX as u64 {
                self.warnings.push(format!("MAXMSGL({bytes}) is lowered to the maximum, {BODY_BYTES_MAX}"));
            }
        }
        if self.sets("BOTHRESH") {
            let threshold = positive("BOTHRESH").and_then(|count| count.try_into().ok());
            settings.max_deliveries = Some(threshold.unwrap_or(DELIVERIES_UNLIMITED));
        }
        if self.sets("CAPEXPRY") {
            settings.ttl = positive("CAPEXPRY").map(|units| Duration::from_millis(units * EXPIRY_UNIT_MS));
        }
        let is_exclusive = object.text("SHARE") == "NO";
        if self.sets("SHARE") && (is_exclusive || settings.exclusive) {
            settings.exclusive = is_exclusive;
            // Each get by REST is a new consumer, which the one before it must not lock out.
            queue.settings.extra.shared_receives = settings.exclusive;
        }
        let priority = positive("DEFPRTY").map(|digit| digit.to_string()).unwrap_or_default();
        for (attribute, key, value) in [
            ("DEFPRTY", MQ_PRIORITY_ANNOTATION, priority),
            ("DESCR", DESCRIPTION_ANNOTATION, object.text("DESCR").to_owned()),
        ] {
            if !value.is_empty() {
                queue.annotations.insert(key.to_owned(), value.into());
            } else if self.sets(attribute) {
                queue.annotations.remove(key);
            }
        }
        Ok(queue)
    }

    /// Chooses the dead-letter target as IBM's JMS client does: the backout queue, or else the queue
    /// manager's dead-letter queue.
    async fn set_backout_queue(&mut self, settings: &mut QueueSettings) -> Result<(), StepError> {
        let has_threshold = self.object.number("BOTHRESH") > Some(0);
        let needs_target = has_threshold && settings.dead_letter.is_none();
        if !self.sets("BOQNAME") && !needs_target {
            return Ok(());
        }
        let former = settings.dead_letter.take();
        let former_reasons = std::mem::take(&mut settings.dead_letter_on);
        let fallback = if has_threshold { self.definitions.dead_letter_queue.as_str() } else { "" };
        for (attribute, name) in [("BOQNAME", self.object.text("BOQNAME")), ("DEADQ", fallback)] {
            match self.local_queue(name).await? {
                Some(target) if target != self.name => {
                    self.warn_if_alias(attribute, name, &target);
                    // IBM MQ discards what has expired. An operator may have added reasons.
                    let needed = [DeadLetterReason::Rejected, DeadLetterReason::MaxDeliveries];
                    let has_needed =
                        former_reasons.is_empty() || needed.iter().all(|one| former_reasons.contains(one));
                    let is_kept = has_needed && former.as_ref() == Some(&target);
                    settings.dead_letter_on = if is_kept { former_reasons } else { needed.into() };
                    settings.dead_letter = Some(target);
                    break;
                }
                _ if name.is_empty() => {}
                _ => {
                    self.warnings.push(format!("{attribute}({name}) is left out: it is no other local queue"))
                }
            }
        }
        Ok(())
    }
}
