//! Searches the log of a topic. A partition is read by offset, record by record; other topics by sequence.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use memchr::memmem;
use phalanx_client::headers::{deduplication, sqs};
use phalanx_client::{AppendBatch, AppendMessage, Client, Error, Id, Message, unix_ms};
use phalanx_gateway::objects::{ObjectError, ObjectId, Objects, Role, Section, Stored};
use phalanx_gateway::{PART_MARK, RESERVED_PREFIX};
use tokio::time::Instant;

use crate::messages::body::{DECOMPRESSED_BYTES_MAX, decompress};
use crate::messages::export::ExportRow;
use crate::messages::filter::PropertyFilter;
use crate::messages::queue::PAGE_MESSAGES_MAX;
use crate::messages::view::{Location, inspectors};
use crate::messages::{MessageReader, MessageView};

/// A page ends once its messages have this size, bytes.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// A topic whose log is opened for inspection.
pub struct InspectedTopic {
    /// Whether positions are offsets. Otherwise they are sequences.
    pub has_offsets: bool,
    /// The positions of the topic's messages when it was opened.
    pub positions: Range<u64>,
    client: Client,
    pub(crate) location: Location,
}

/// A message of a log, or a record of a partition.
pub struct LogEntry {
    /// Offset or sequence of the entry.
    pub position: u64,
    /// Sequence of the message that holds the entry.
    pub sequence: u64,
    /// The producer's timestamp of a record, or else the time of publication.
    pub time: SystemTime,
    /// The message, with its whole body.
    pub message: Message,
}

/// Conditions that must all hold. An empty condition matches everything.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LogSearch {
    /// May [name properties](crate::messages::filter), and for a record `offset`, `timestamp` and `key`.
    pub filter: String,
    /// A part of the body, or of its decompressed content.
    pub body_contains: String,
    /// The ordering key, which is the key of a record.
    pub key: String,
}

/// What a search has found.
#[derive(Default)]
pub struct LogSearchPage {
    /// The matching entries, in order of position.
    pub entries: Vec<LogEntry>,
    /// Entries that were compared with the conditions.
    pub looked_at: u64,
    /// Position at which the search continues; `None`: it has reached the end.
    pub next: Option<u64>,
}

type Entries = Box<dyn Iterator<Item = LogEntry> + Send>;

impl MessageReader {
    /// The native topics that store the topic which users know as `name`: the topic itself, or the partitions
    /// of a gateway's topic. `protocol` chooses among several topics of that name, and may be empty.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::Unavailable`] if a gateway that may know the topic does not
    /// respond.
    pub async fn stored_topics(
        &self,
        viewer: &Client,
        protocol: &str,
        name: &str,
    ) -> Result<Vec<String>, Error> {
        let mut failure = Error::QueueNotFound { message: format!("there is no topic {name:?}") };
        if protocol.is_empty() {
            match viewer.admin().topic_info(name).await {
                Ok(_) => return Ok(vec![name.to_owned()]),
                Err(error) if error.is_retryable() => return Err(error),
                Err(error) => failure = error,
            }
        }
        let ids: Vec<ObjectId> = self
            .protocols
            .kinds()
            .filter(|(owner, kind)| kind.section == Section::Topics && ["", owner.name].contains(&protocol))
            .map(|(owner, kind)| ObjectId::new(owner.name, kind.name, viewer.namespace(), name))
            .collect();
        for id in ids {
            match Objects::new(viewer.clone()).describe(&id).await {
                Ok(detail) => {
                    let topic = |stored| if let Stored::Topic(name) = stored { Some(name) } else { None };
                    return Ok(detail.object.stored.into_iter().filter_map(topic).collect());
                }
                Err(ObjectError::Unavailable(message)) => failure = Error::Unavailable { message },
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Opens a topic with the identity and namespace of `viewer`.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn topic(&self, viewer: &Client, name: &str) -> Result<InspectedTopic, Error> {
        let info = viewer.admin().topic_info(name).await?;
        let owner = self.protocols.owner_of(&Stored::Topic(name.to_owned()), &info.topic.annotations);
        let has_offsets = owner.is_some_and(|(_, owner)| matches!(owner.role, Role::Part(_)));
        let positions = if has_offsets {
            let bounds = viewer.log(name).bounds().await?;
            bounds.first_offset..bounds.end_offset
        } else {
            viewer.admin().read_log(name, info.next_sequence, 1).await?.first_sequence..info.next_sequence
        };
        let location = Location {
            protocols: self.protocols,
            name: name.to_owned(),
            is_topic: true,
            annotations: info.topic.annotations,
            uid: info.topic.uid,
            topic_uid: info.topic.uid,
            ids: self.ids(info.topic.uid).await,
        };
        Ok(InspectedTopic { has_offsets, positions, client: viewer.clone(), location })
    }
}

impl InspectedTopic {
    /// The protocol-specific view of one of the topic's entries.
    #[must_use]
    pub fn view(&self, entry: &LogEntry) -> MessageView {
        self.location.view(&self.location.locate(&entry.message, entry.sequence, entry.time))
    }

    /// Whether the topic holds internal state of a gateway.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        let Location { protocols, name, annotations, .. } = &self.location;
        let owner = protocols.owner_of(&Stored::Topic(name.clone()), annotations);
        name.starts_with(RESERVED_PREFIX) || owner.is_some_and(|(_, owner)| owner.role == Role::Internal)
    }

    /// Publishes a copy of the entry at `position`, and returns the position of the copy. A retry with the
    /// same `request_id` makes no second copy.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an internal topic and for a missing entry; those of a send.
    pub async fn send_again(&self, position: u64, request_id: Id) -> Result<u64, Error> {
        let name = &self.location.name;
        if self.is_internal() {
            return Err(Error::Invalid { message: format!("{name} belongs to a gateway") });
        }
        let found = self.search(&LogSearch::default(), position, 1, Instant::now()).await?.entries.pop();
        let Some(LogEntry { mut message, .. }) = found.filter(|entry| entry.position == position) else {
            return Err(Error::Invalid { message: format!("{name} has no message at {position}") });
        };
        // With its old ids it could be dropped as a duplicate, and with its old delay it would wait again.
        message.deduplication_id.clear();
        message.headers.remove(deduplication::ALIAS);
        message.headers.remove(sqs::DEDUPLICATION_ID);
        message.delay = None;
        message.deliver_at = None;
        if !self.has_offsets {
            return Ok(self.client.send_with_id(name, [message], request_id).await?.remove(0).sequence);
        }
        let keeps_key =
            inspectors(self.location.protocols).any(|(_, inspector)| inspector.has_empty_value(&message));
        let mut record = AppendMessage::new(message, 1, None);
        record.keeps_key = keeps_key;
        let mut batch = AppendBatch::new([record]);
        batch.request_id = Some(request_id);
        Ok(self.client.log(name).append(vec![batch]).await?.remove(0)?.first_offset)
    }

    /// The partition number, if the topic is a partition.
    #[must_use]
    pub fn partition(&self) -> Option<&str> {
        Some(self.location.name.rsplit_once(PART_MARK).filter(|_| self.has_offsets)?.1)
    }

    /// Prepares one of the topic's entries for export.
    #[must_use]
    pub fn export_row<'a>(&'a self, entry: &'a LogEntry) -> ExportRow<'a> {
        ExportRow {
            sequence: entry.sequence,
            record: self.partition().map(|partition| (partition, entry.position)),
            time: entry.time,
            message: &entry.message,
            view: self.view(entry),
        }
    }

    /// Finds at most `count_max` entries, starting at position `from`. It stops soon after `deadline`, but
    /// always makes progress.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid filter; the errors of reading a log.
    pub async fn search(
        &self,
        search: &LogSearch,
        from: u64,
        count_max: usize,
        deadline: Instant,
    ) -> Result<LogSearchPage, Error> {
        let filter = PropertyFilter::parse(&search.filter, &self.location)?;
        let read_max = if *search == LogSearch::default() { count_max } else { usize::MAX };
        let mut page = LogSearchPage::default();
        let mut bytes = 0;
        let mut from = from.max(self.positions.start);
        while from < self.positions.end {
            let (entries, next) = Box::pin(self.read(from, read_max.min(PAGE_MESSAGES_MAX as usize))).await?;
            for mut entry in entries {
                if !(from..self.positions.end).contains(&entry.position) {
                    continue;
                }
                let after = entry.position + 1;
                page.looked_at += 1;
                if self.matches(&entry, search, filter.as_ref()) {
                    detach(&mut entry.message);
                    bytes += entry.message.size();
                    page.entries.push(entry);
                }
                if page.entries.len() >= count_max || bytes >= PAGE_BYTES_MAX || Instant::now() >= deadline {
                    page.next = (after < self.positions.end).then_some(after);
                    return Ok(page);
                }
                // Yield now and then, because a console shares its threads with a node.
                tokio::task::consume_budget().await;
            }
            from = if next > from { next } else { self.positions.end };
        }
        Ok(page)
    }

    /// Where a page of `count` positions begins that ends with the last entry before `position`. That entry
    /// may be far back, because compaction leaves gaps, and a restore skips billions of positions.
    ///
    /// # Errors
    /// The errors of reading a log.
    pub async fn page_before(&self, position: u64, count: u64) -> Result<u64, Error> {
        let near = position.saturating_sub(count);
        if near <= self.positions.start || self.first_within(near..position).await?.is_some() {
            return Ok(near);
        }
        let Some(first) = self.first_within(0..near).await? else { return Ok(self.positions.start) };
        // A log can only be read forwards, so bisect for the position after the last entry.
        let mut unknown = first + 1..near;
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            match self.first_within(middle..unknown.end).await? {
                Some(found) => unknown.start = found + 1,
                None => unknown.end = middle,
            }
        }
        Ok(unknown.start.saturating_sub(count))
    }

    async fn first_within(&self, positions: Range<u64>) -> Result<Option<u64>, Error> {
        let page = Box::pin(self.search(&LogSearch::default(), positions.start, 1, Instant::now())).await?;
        Ok(page.entries.first().map(|entry| entry.position).filter(|first| *first < positions.end))
    }

    fn matches(&self, entry: &LogEntry, search: &LogSearch, filter: Option<&PropertyFilter>) -> bool {
        let message = &entry.message;
        let passes = |filter: &PropertyFilter| {
            let of_record = [
                ("offset", entry.position.to_string().into()),
                ("timestamp", unix_ms(entry.time).to_string().into()),
                ("key", message.group.clone()),
            ];
            let more = if self.has_offsets { &of_record[..] } else { &[] };
            let stored = self.location.locate(message, entry.sequence, entry.time);
            filter.matches(&self.location, &stored, message.body.len() as u64, more)
        };
        let has_part = |body: &[u8]| memmem::find(body, search.body_contains.as_bytes()).is_some();
        let content = || decompress(&message.body, &self.view(entry), DECOMPRESSED_BYTES_MAX);
        (search.key.is_empty() || message.group == search.key)
            && filter.is_none_or(passes)
            && (has_part(&message.body) || content().is_some_and(|content| has_part(&content.bytes)))
    }

    /// Reads some entries, which may begin before `from`, and returns them with the next position.
    pub(crate) async fn read(&self, from: u64, count_max: usize) -> Result<(Entries, u64), Error> {
        let name = &self.location.name;
        if !self.has_offsets {
            let page = self.client.admin().read_log(name, from, count_max as u32).await?;
            let entries = page.messages.into_iter().map(|logged| LogEntry {
                position: logged.sequence,
                sequence: logged.sequence,
                time: logged.published,
                message: logged.message,
            });
            return Ok((Box::new(entries), page.next_sequence));
        }
        let page = self.client.log(name).fetch(from, 0).await?;
        let protocols = self.location.protocols;
        let entries = page.messages.into_iter().flat_map(move |fetched| -> Entries {
            let entry = move |offset_delta: u64, time_ms: Option<u64>, message| LogEntry {
                position: fetched.offset + offset_delta,
                sequence: fetched.sequence,
                time: time_ms
                    .and_then(|ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms)))
                    .unwrap_or(fetched.published),
                message,
            };
            match inspectors(protocols).find_map(|(_, inspector)| inspector.records(&fetched.message)) {
                Some(records) => {
                    Box::new(records.map(move |one| entry(one.offset_delta, one.time_ms, one.message)))
                }
                None => Box::new(std::iter::once(entry(0, fetched.time_ms, fetched.message))),
            }
        });
        Ok((Box::new(entries), page.next_offset))
    }
}

/// Copies the parts of a message. They are slices of the whole buffer that was read or decompressed, and
/// would keep it in memory.
fn detach(message: &mut Message) {
    for part in [&mut message.body, &mut message.group].into_iter().chain(message.headers.values_mut()) {
        *part = Bytes::copy_from_slice(part);
    }
}
