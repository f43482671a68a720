//! The staging topic of a replay: it holds unpacked records until the target of a binding has them.
//!
//! Its own binding has the same target and conditions, so these records are filtered and delivered exactly as
//! later ones are. The time of each message is the offset after its record in the partition. A binding does
//! not forward that time, and it tells atomically with the append how far the replay has come.

use std::time::Duration;

use phalanx_client::{
    Annotations, AppendBatch, AppendMessage, Client, Error, Message, ProducerSequence, TopicSettings, unix_ms,
};
use tokio::time::{Instant, sleep};

use super::{NewBinding, Note, POLL_PAUSE};

/// The largest body that any topic accepts, bytes.
pub(super) const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// What is retained, bytes. The newest message must fit, because it tells where to resume.
const RETAINED_BYTES: u64 = 2 * BODY_BYTES_MAX as u64;
/// The annotation that holds when the partition was created, ms since 1970. A later partition of the same
/// name has other records at the same offsets.
const SOURCE_KEY: &str = "phalanx.replay-of";
/// The name of the staging topic's binding.
const BINDING: &str = "b";
const CALL_MESSAGES_MAX: usize = 1_024;
/// A call takes no further message beyond this size, bytes.
const CALL_BYTES_MAX: usize = 256 * 1024;
/// The offsets of the staging topic that one producer id numbers. A recovery skips at least as many.
const OFFSETS_PER_PRODUCER: u64 = 1 << 30;
/// How long a target may take nothing before the operator is told.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(super) struct Staging<'a> {
    client: &'a Client,
    name: String,
    note: Note<'a>,
    /// The offset after the newest staged message. Appends are numbered by it, so that a concurrent replay
    /// cannot stage the same records again.
    end_offset: u64,
    unsent: Vec<AppendMessage>,
    unsent_bytes: usize,
    has_noted_wait: bool,
}

impl<'a> Staging<'a> {
    /// The staging topic that an interrupted replay has left.
    pub(super) async fn find(
        client: &'a Client,
        new: &NewBinding<'_>,
        note: Note<'a>,
    ) -> Result<Option<Self>, Error> {
        let staging = Self::new(client, new, note);
        let found = match client.admin().topic_info(&staging.name).await {
            Err(error) if super::is_transient(&error) => return Err(error),
            Err(_) => return Ok(None),
            Ok(info) => info.topic.annotations,
        };
        if found.get(SOURCE_KEY) != source_of(client, new).await?.get(SOURCE_KEY) {
            return Err(staging.in_the_way("is not a replay of this partition"));
        }
        Ok(Some(staging))
    }

    pub(super) async fn create(
        client: &'a Client,
        new: &NewBinding<'_>,
        note: Note<'a>,
    ) -> Result<Self, Error> {
        let staging = Self::new(client, new, note);
        let settings = TopicSettings {
            body_bytes_max: Some(BODY_BYTES_MAX as u64),
            retain_bytes: Some(RETAINED_BYTES),
            ..TopicSettings::default()
        };
        client.admin().create_topic_with(&staging.name, settings, source_of(client, new).await?).await?;
        match staging.bind(new).await {
            Ok(()) => Ok(staging),
            Err(error) if super::is_transient(&error) => Err(error),
            Err(error) => staging.remove().await.and(Err(error)),
        }
    }

    fn new(client: &'a Client, new: &NewBinding<'_>, note: Note<'a>) -> Self {
        let name = format!("{}~{}~replay", new.topic, new.name);
        Self { client, name, note, end_offset: 0, unsent: Vec::new(), unsent_bytes: 0, has_noted_wait: false }
    }

    /// Binds the topic to the target, unless it is bound.
    pub(super) async fn bind(&self, new: &NewBinding<'_>) -> Result<(), Error> {
        let admin = self.client.admin();
        match admin.create_binding(&self.name, BINDING, new.target, new.conditions.clone(), None).await {
            Err(Error::AlreadyExists { .. }) => {
                Err(self.in_the_way("has another target or other conditions"))
            }
            outcome => outcome.map(drop),
        }
    }

    /// Returns the partition's offset after the last staged record, if there is one.
    pub(super) async fn resume(&mut self) -> Result<Option<u64>, Error> {
        let last = self.client.log(&self.name).find_highest_time().await?;
        self.end_offset = last.map_or(0, |last| last.offset + 1);
        Ok(last.map(|last| last.time_ms))
    }

    /// Adds the record that has this offset in the partition.
    pub(super) async fn push(&mut self, offset: u64, mut record: Message) -> Result<(), Error> {
        if self.unsent.len() >= CALL_MESSAGES_MAX || self.unsent_bytes + record.size() > CALL_BYTES_MAX {
            self.flush().await?;
        }
        // An append takes no such id, and the target of a binding does not check it.
        record.deduplication_id.clear();
        self.unsent_bytes += record.size();
        self.unsent.push(AppendMessage::new(record, 1, Some(offset + 1)));
        Ok(())
    }

    /// Appends the added records. It waits while the staging topic is full.
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        let count = self.unsent.len() as u64;
        let mut batch = AppendBatch::new(std::mem::take(&mut self.unsent));
        self.unsent_bytes = 0;
        let first = (self.end_offset % OFFSETS_PER_PRODUCER) as u32;
        batch.producer = Some(ProducerSequence::new(1 + self.end_offset / OFFSETS_PER_PRODUCER, 0, first));
        batch.resumes_producer = true;
        let log = self.client.log(&self.name);
        loop {
            match log.append(vec![batch.clone()]).await.and_then(|mut all| all.remove(0)) {
                Ok(appended) => {
                    self.end_offset = appended.first_offset + count;
                    return Ok(());
                }
                Err(Error::QueueFull { .. }) => {
                    self.backlog().await?;
                    self.note_wait();
                    sleep(POLL_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until the target has all staged records.
    pub(super) async fn drain(&mut self) -> Result<(), Error> {
        let mut last = (u64::MAX, Instant::now());
        loop {
            match self.backlog().await? {
                0 => return Ok(()),
                count if count < last.0 => last = (count, Instant::now()),
                _ if last.1.elapsed() >= SILENCE_MAX => self.note_wait(),
                _ => {}
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// Whether this run knows of no staged record.
    pub(super) fn is_empty(&self) -> bool {
        self.end_offset == 0
    }

    pub(super) async fn remove(&self) -> Result<(), Error> {
        match self.client.admin().delete_topic(&self.name).await {
            Err(error) if error.is_queue_missing() => Ok(()),
            outcome => outcome,
        }
    }

    /// The number of staged records that the target does not have yet. Fails if it will never take them.
    async fn backlog(&self) -> Result<u64, Error> {
        let info = self.client.admin().binding_info(&self.name, BINDING).await?;
        if info.target_gone {
            return Err(self.in_the_way("feeds a target that was deleted"));
        }
        Ok(info.waiting + info.unseen)
    }

    fn note_wait(&mut self) {
        if !std::mem::replace(&mut self.has_noted_wait, true) {
            (self.note)(&format!("the records wait in {} until their target has room", self.name));
        }
    }

    fn in_the_way(&self, why: &str) -> Error {
        let name = &self.name;
        let message = format!("the topic {name}, which the replay needs, {why}: delete it to begin anew");
        Error::Invalid { message }
    }
}

/// The annotations that tell which partition is replayed.
async fn source_of(client: &Client, new: &NewBinding<'_>) -> Result<Annotations, Error> {
    let created = client.admin().topic_info(new.topic).await?.topic.created;
    Ok(Annotations::from([(SOURCE_KEY.to_owned(), unix_ms(created).to_string().into())]))
}
