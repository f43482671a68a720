//! A log of records, as simple as it can be: it forgets nothing, and searches from the beginning.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_state_machine::command::{
    AppendBatch, MessageRecords, NewMessage, ProducerSequence, QueueSettings,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::{PRODUCER_BATCHES_MAX, REQUEST_WINDOW_MS};
use phalanx_state_machine::machine::OffsetMessage;
use phalanx_state_machine::reply::{Appended, LogBounds, Payload, Rejection};

#[derive(Default)]
struct ModelProducer {
    epoch: u32,
    /// Number of the first record, count of records, and result of all batches of the epoch.
    batches: Vec<(u32, u32, Appended)>,
}

impl ModelProducer {
    fn next(&self) -> u32 {
        self.batches.last().map_or(0, |(first, count, _)| first + count)
    }
}

#[derive(Default)]
pub struct Model {
    settings: QueueSettings,
    now_ms: u64,
    /// All that were ever published, with their keys.
    messages: Vec<(Bytes, OffsetMessage)>,
    /// Index of the first message that is retained.
    retained: usize,
    /// Index of the first message that the subscription needs.
    cursor: Option<usize>,
    trimmed_before: u64,
    producers: BTreeMap<u64, ModelProducer>,
    requests: BTreeMap<Id128, (u64, Appended)>,
}

fn end_of(message: &OffsetMessage) -> u64 {
    message.offset + u64::from(message.records)
}

impl Model {
    pub fn new(settings: QueueSettings, now_ms: u64) -> Self {
        Self { settings, now_ms, ..Self::default() }
    }

    pub fn set_time(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.end_retention();
    }

    pub fn set_subscribed(&mut self, is_subscribed: bool) {
        self.cursor = is_subscribed.then_some(self.messages.len());
    }

    fn end_retention(&mut self) {
        while let Some((_, first)) = self.messages.get(self.retained) {
            let bytes: u64 = self.messages[self.retained..].iter().map(|(_, one)| one.payload.len()).sum();
            let is_old = first.published_ms + self.settings.retain_ms <= self.now_ms;
            if !is_old && bytes <= self.settings.retain_bytes && end_of(first) > self.trimmed_before {
                return;
            }
            self.retained += 1;
        }
    }

    /// Index of the first message from which on none is missing.
    fn kept(&self) -> usize {
        // A subscription of a compacted topic holds its messages for itself alone.
        self.cursor
            .filter(|_| !self.settings.compact)
            .map_or(self.retained, |cursor| cursor.min(self.retained))
    }

    fn end(&self) -> u64 {
        self.messages.iter().map(|(_, one)| u64::from(one.records)).sum()
    }

    pub fn bounds(&self) -> LogBounds {
        let kept = self.messages.get(self.kept()).map_or(self.end(), |(_, first)| first.offset);
        let first_offset = if self.settings.compact { 0 } else { kept.max(self.trimmed_before) };
        LogBounds { first_offset, end_offset: self.end() }
    }

    fn publish(&mut self, messages: &[NewMessage], contents: &[MessageRecords]) {
        for (message, records) in messages.iter().zip(contents) {
            let stored = OffsetMessage {
                transaction: None,
                offset: self.end(),
                records: records.count,
                sequence: self.messages.len() as u64 + 1,
                time_ms: records.time_ms,
                published_ms: self.now_ms,
                payload: Payload::Spilled(message.payload.len() as u32),
            };
            self.messages.push((message.group.clone(), stored));
        }
        self.end_retention();
    }

    pub fn send(&mut self, messages: &[NewMessage]) {
        self.publish(
            messages,
            &vec![MessageRecords { count: 1, time_ms: None, ..Default::default() }; messages.len()],
        );
    }

    /// What a producer has to send next.
    pub fn next_of(&self, id: u64) -> ProducerSequence {
        let (epoch, first) = self.producers.get(&id).map_or((0, 0), |known| (known.epoch, known.next()));
        ProducerSequence { id, epoch, first }
    }

    fn check_producer(&self, batch: ProducerSequence, count: u32) -> Result<Option<Appended>, Rejection> {
        let Some(known) = self.producers.get(&batch.id) else {
            return if batch.first == 0 { Ok(None) } else { Err(Rejection::ProducerForgotten) };
        };
        if batch.epoch < known.epoch {
            return Err(Rejection::ProducerFenced { epoch: known.epoch });
        }
        let expected = if batch.epoch == known.epoch { known.next() } else { 0 };
        let last = &known.batches[known.batches.len().saturating_sub(PRODUCER_BATCHES_MAX)..];
        let same = last.iter().find(|(first, records, _)| (*first, *records) == (batch.first, count));
        match same {
            _ if batch.first == expected => Ok(None),
            Some((.., appended)) if batch.epoch == known.epoch => Ok(Some(*appended)),
            None if batch.epoch == known.epoch && batch.first + count <= last[0].0 => {
                Err(Rejection::Duplicate)
            }
            _ => Err(Rejection::SequenceGap { expected: expected.into() }),
        }
    }

    /// `Invalid` has no text.
    pub fn append(&mut self, batch: &AppendBatch) -> Result<Appended, Rejection> {
        let count = batch.contents.iter().map(|records| records.count).sum();
        let by_request = batch.send.request.and_then(|request| self.requests.get(&request));
        let earlier = match batch.producer {
            Some(producer) => self.check_producer(producer, count)?,
            None => by_request.filter(|(until_ms, _)| self.now_ms < *until_ms).map(|(_, appended)| *appended),
        };
        if let Some(earlier) = earlier {
            return Ok(Appended { new_messages: 0, ..earlier });
        }
        if batch.if_no_subscriptions && self.cursor.is_some() {
            return Err(Rejection::HasSubscriptions);
        }
        for (position, condition) in (0..).zip(&batch.if_latest) {
            let actual = self.latest(&condition.key).map(|latest| latest.offset);
            if !self.settings.compact {
                return Err(Rejection::Invalid(String::new()));
            } else if actual != condition.offset {
                return Err(Rejection::NotLatest { position, actual });
            }
        }
        let (first_sequence, new_messages) = (self.messages.len() as u64 + 1, batch.contents.len() as u32);
        let appended = Appended { first_offset: self.end(), first_sequence, new_messages };
        self.publish(&batch.send.messages, &batch.contents);
        self.requests
            .extend(batch.send.request.map(|request| (request, (self.now_ms + REQUEST_WINDOW_MS, appended))));
        if let Some(ProducerSequence { id, epoch, first }) = batch.producer {
            let producer = self.producers.entry(id).or_default();
            if producer.epoch != epoch {
                *producer = ModelProducer { epoch, batches: Vec::new() };
            }
            producer.batches.push((first, count, appended));
        }
        Ok(appended)
    }

    /// Whether the trim is accepted.
    pub fn trim(&mut self, before: u64) -> bool {
        let is_accepted = !self.settings.compact && before <= self.end();
        if is_accepted {
            self.trimmed_before = self.trimmed_before.max(before);
            self.end_retention();
        }
        is_accepted
    }

    pub fn latest(&self, key: &[u8]) -> Option<OffsetMessage> {
        let (_, last) = self.messages.iter().rfind(|(other, _)| other == key)?;
        (self.settings.compact && !key.is_empty() && !last.payload.is_empty()).then(|| last.clone())
    }

    /// Compaction keeps the newest message of a key. A deletion stays while the subscription has an older
    /// one.
    fn is_kept_by_compaction(&self, index: usize) -> bool {
        let (key, message) = &self.messages[index];
        let has_key = |messages: &[(Bytes, OffsetMessage)]| messages.iter().any(|(other, _)| other == key);
        let is_newest = self.settings.compact && !key.is_empty() && !has_key(&self.messages[index + 1..]);
        let held_before = self.cursor.and_then(|cursor| self.messages.get(cursor..index)).unwrap_or_default();
        is_newest && (!message.payload.is_empty() || has_key(held_before))
    }

    fn readable(&self) -> impl Iterator<Item = OffsetMessage> {
        let (kept, first_offset) = (self.kept(), self.bounds().first_offset);
        let is_readable = move |(index, (_, message)): &(usize, &(Bytes, OffsetMessage))| {
            end_of(message) > first_offset && (*index >= kept || self.is_kept_by_compaction(*index))
        };
        self.messages.iter().enumerate().filter(is_readable).map(|(_, (_, message))| message.clone())
    }

    pub fn fetch(&self, offset: u64, bytes_max: u64) -> (Vec<OffsetMessage>, u64) {
        let (mut page, mut bytes) = (Vec::new(), 0);
        for message in self.readable().filter(|message| end_of(message) > offset) {
            bytes += message.payload.len();
            if bytes > bytes_max && !page.is_empty() {
                return (page, message.offset);
            }
            page.push(message);
        }
        (page, self.end())
    }

    pub fn find_time(&self, time_ms: u64) -> Option<OffsetMessage> {
        self.readable().find(|message| message.time_ms.unwrap_or(message.published_ms) >= time_ms)
    }

    pub fn find_highest_time(&self) -> Option<OffsetMessage> {
        self.find_time(self.readable().map(|message| message.time_ms.unwrap_or(message.published_ms)).max()?)
    }
}
