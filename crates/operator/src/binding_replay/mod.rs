//! Creates a binding that starts at batches which a gateway has stored whole, so that its target gets each
//! of their records as a message.
//!
//! The engine cannot open a batch. So the earlier records first go through a *staging topic*, and the binding
//! is created afterwards, behind the last batch. Meanwhile a *placeholder*, a binding that
//! matches nothing, keeps producers from storing further batches whole.
//!
//! Invariant: the binding exists only once the target has all staged records. Each step can be repeated, so
//! the same call finishes one that was interrupted.

mod staging;

use std::ops::Range;
use std::time::Duration;

use phalanx_client::{Annotations, Binding, Conditions, Error, FetchedMessage, Message, Place, TopicLog};
use tokio::time::sleep;

use self::staging::{BODY_BYTES_MAX, Staging};
use crate::replay_check::{ReplayCheck, first_offset};
use crate::whole_topics::Coverage;

/// The pattern of a placeholder. Records have no routing key.
const NO_MESSAGES: &str = "phalanx.replay-placeholder";
/// Pause between two looks at an open transaction or a full target.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Tells the operator what the creation does, or waits for.
pub type Note<'a> = &'a (dyn Fn(&str) + Sync);

/// A binding that is to be created.
pub struct NewBinding<'a> {
    /// The topic from which it reads.
    pub topic: &'a str,
    /// Its name.
    pub name: &'a str,
    /// The queue or topic that it feeds.
    pub target: &'a str,
    /// Which messages it forwards.
    pub conditions: Conditions,
    /// Where it starts. `None` stands for the end of the log.
    pub start: Option<Place>,
    /// Its annotations.
    pub annotations: Annotations,
}

struct BindingReplay<'a> {
    check: &'a ReplayCheck,
    new: &'a NewBinding<'a>,
    note: Note<'a>,
}

impl NewBinding<'_> {
    /// Creates the binding like `Admin::create_binding_with`. `check` must be for its start. If that lies at
    /// packed batches, this returns when the target has their records, and so waits while the target is full.
    ///
    /// # Errors
    /// Those of creating a binding, reading its topic, and appending to another.
    pub async fn create(&self, check: &ReplayCheck, note: Note<'_>) -> Result<Binding, Error> {
        let replay = BindingReplay { check, new: self, note };
        match check.place_in_partition(self.topic).await {
            Ok(Some(place)) => Box::pin(replay.run(place)).await,
            Err(error) if is_transient(&error) => Err(error),
            // If the topic is missing, the creation says so best.
            Ok(None) | Err(_) => replay.create_at(self.start.clone()).await,
        }
    }

    fn placeholder_name(&self) -> String {
        format!("{}~replay", self.name)
    }
}

impl BindingReplay<'_> {
    async fn run(&self, place: &Place) -> Result<Binding, Error> {
        let mut staging = Staging::find(&self.check.client, self.new, self.note).await?;
        let is_resumed = staging.is_some();
        let mut start = place.clone();
        if !self.is_created().await? {
            match self.prepare(&mut staging).await {
                Ok(()) => {}
                Err(error) if is_transient(&error) || staging.is_some() => return Err(error),
                Err(error) => return self.create_packed(&error).await,
            }
            // A concurrent run may have finished, and removed the staging topic that it had filled.
            if let Some(filling) = &mut staging
                && !self.is_created().await?
            {
                start = match self.stage(filling, place).await {
                    Err(error @ Error::Denied { .. }) if !is_resumed && filling.is_empty() => {
                        filling.remove().await?;
                        return self.create_packed(&error).await;
                    }
                    staged => staged?,
                };
            }
        }
        let made = self.create_at(Some(start)).await;
        if made.is_ok() || staging.is_none() {
            self.remove_placeholder().await?;
        }
        let made = made?;
        if let Some(staging) = staging {
            staging.remove().await?;
        }
        Ok(made)
    }

    /// Creates the placeholder, and then the staging topic if the log has a batch.
    async fn prepare<'s>(&'s self, staging: &mut Option<Staging<'s>>) -> Result<(), Error> {
        let NewBinding { topic, target, .. } = *self.new;
        let client = &self.check.client;
        // This also fails if the binding itself would: for a missing target, a cycle, or lack of permission.
        let nothing = Conditions { pattern: NO_MESSAGES.to_owned(), ..Conditions::default() };
        let annotations = Coverage::OnePartition.added_to(Annotations::new());
        let name = self.new.placeholder_name();
        client.admin().create_binding_with(topic, &name, target, nothing, None, annotations).await?;
        match staging {
            Some(staging) => staging.bind(self.new).await?,
            None if self.check.scan(topic).await?.is_some() => {
                *staging = Some(Staging::create(client, self.new, self.note).await?);
            }
            None => {}
        }
        Ok(())
    }

    /// Creates the binding although its batches cannot be staged. Earlier releases needed no more than the
    /// permission for the binding, so their callers are not refused.
    async fn create_packed(&self, cause: &Error) -> Result<Binding, Error> {
        let made = self.create_at(self.new.start.clone()).await;
        self.remove_placeholder().await?;
        let made = made?;
        if self.check.may_meet_batch(self.new.topic).await {
            let NewBinding { topic, target, .. } = *self.new;
            (self.note)(&format!(
                "{target} gets each packed batch of {topic} as one message, because they cannot be \
                 unpacked: {cause}"
            ));
        }
        Ok(made)
    }

    /// Brings the records from `place` on to the target, and returns where the binding has to start.
    async fn stage(&self, staging: &mut Staging<'_>, place: &Place) -> Result<Place, Error> {
        let NewBinding { topic, target, .. } = *self.new;
        (self.note)(&format!(
            "unpacking the earlier records of {topic} for {target}; if this is interrupted, run it again"
        ));
        let log = self.check.client.log(topic);
        let whole_log = log.clone().uncommitted();
        let bounds = whole_log.bounds().await?;
        let resumed = staging.resume().await?;
        let mut offset = match resumed {
            Some(next) => next,
            None => first_offset(&whole_log, place, bounds.end_offset).await?.max(bounds.first_offset),
        };
        // The placeholder lets no batch follow the last one, so all runs of a replay end at the same place.
        // That batch may be staged already, and if it is gone, so is all that was staged.
        let scanned = resumed.map_or(offset, |next| next.saturating_sub(1))..bounds.end_offset;
        let (end, start) = match self.last_batch(&whole_log, scanned).await? {
            Some(last) => (last.offset + u64::from(last.records), Place::Sequence(last.sequence + 1)),
            None => (offset, resumed.map_or_else(|| place.clone(), |_| Place::Earliest)),
        };
        let mut has_waited = false;
        while offset < end {
            let page = log.fetch(offset, 0).await?;
            self.note_removed(offset, page.bounds.first_offset.min(end));
            // A trim or an interruption may have cut a batch.
            let wanted = offset.max(page.bounds.first_offset)..end;
            for stored in &page.messages {
                for (at, record) in (stored.offset..).zip(self.records_of(stored)) {
                    if wanted.contains(&at) {
                        staging.push(at, record).await?;
                    }
                }
            }
            staging.flush().await?;
            if page.next_offset <= offset {
                if !std::mem::replace(&mut has_waited, true) {
                    (self.note)(&format!("waiting for an open transaction in {topic}"));
                }
                self.wait_for_offset(&whole_log, end).await?;
            }
            offset = wanted.start.max(page.next_offset);
        }
        staging.drain().await?;
        self.note_removed(end, log.bounds().await?.first_offset);
        Ok(start)
    }

    /// The last packed batch at these offsets. It may belong to a transaction that is still open.
    async fn last_batch(&self, log: &TopicLog, offsets: Range<u64>) -> Result<Option<FetchedMessage>, Error> {
        let mut last = None;
        let mut offset = offsets.start;
        while offset < offsets.end {
            let page = log.fetch(offset, 0).await?;
            let is_packed = |one: &FetchedMessage| self.check.protocols.packed_count(&one.message).is_some();
            last = page.messages.into_iter().rfind(is_packed).or(last);
            if page.next_offset <= offset {
                self.wait_for_offset(log, offsets.end).await?;
            }
            offset = offset.max(page.next_offset).max(page.bounds.first_offset);
        }
        Ok(last)
    }

    /// Pauses after a fetch has found nothing before `end`, as at an open transaction or a new leader.
    async fn wait_for_offset(&self, whole_log: &TopicLog, end: u64) -> Result<(), Error> {
        if whole_log.bounds().await?.end_offset < end {
            return Err(Error::Invalid { message: format!("{} was replaced meanwhile", self.new.topic) });
        }
        sleep(POLL_PAUSE).await;
        Ok(())
    }

    fn records_of(&self, stored: &FetchedMessage) -> Box<dyn Iterator<Item = Message> + Send> {
        let protocols = self.check.protocols;
        // A batch that a program has sent as a plain message has only one offset, and stays one message.
        let count = protocols.packed_count(&stored.message).map(|(_, count)| count);
        let mut inspectors = protocols.0.iter().filter(|_| count == Some(stored.records));
        inspectors
            .find_map(|protocol| protocol.inspector?.stored_records(&stored.message, BODY_BYTES_MAX))
            .unwrap_or_else(|| Box::new(std::iter::once(stored.message.clone())))
    }

    fn note_removed(&self, wanted_from: u64, first_offset: u64) {
        if wanted_from < first_offset {
            let NewBinding { topic, target, .. } = *self.new;
            (self.note)(&format!(
                "{target} misses the offsets {wanted_from} to {} of {topic}, which were removed meanwhile",
                first_offset - 1
            ));
        }
    }

    async fn is_created(&self) -> Result<bool, Error> {
        let bindings = self.check.client.admin().list_bindings(self.new.topic).await?;
        Ok(bindings.iter().any(|one| one.name == self.new.name))
    }

    async fn create_at(&self, start: Option<Place>) -> Result<Binding, Error> {
        let NewBinding { topic, name, target, conditions, annotations, .. } = self.new;
        let admin = self.check.client.admin();
        admin.create_binding_with(topic, name, target, conditions.clone(), start, annotations.clone()).await
    }

    async fn remove_placeholder(&self) -> Result<(), Error> {
        let admin = self.check.client.admin();
        let name = self.new.placeholder_name();
        let bindings = admin.list_bindings(self.new.topic).await?;
        if bindings.iter().any(|one| one.name == name && one.conditions.pattern == NO_MESSAGES) {
            admin.delete_binding(self.new.topic, &name).await?;
        }
        Ok(())
    }
}

fn is_transient(error: &Error) -> bool {
    error.is_retryable() || error.is_outcome_unknown()
}
