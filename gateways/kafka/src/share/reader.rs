//! Reads the records of a partition in offset order, as a share group sees them.

use std::collections::VecDeque;

use phalanx_client::{Client, Error, FetchPage, FetchedMessage, TopicLog};
use phalanx_kafka_records::{append_page, mark_empty_value};

use crate::topics::KafkaTopic;

/// The size of the first page. A fetch may want only one record, so pages start small and double.
const PAGE_BYTES_MIN: u32 = 32 * 1024;
const PAGE_BYTES_MAX: u32 = 1024 * 1024;

pub(super) struct RecordReader<'a> {
    topic: &'a KafkaTopic,
    log: TopicLog,
    /// The last page, without its messages.
    page: Option<FetchPage>,
    messages: VecDeque<FetchedMessage>,
    page_bytes: u32,
}

/// What a partition has at or after an offset.
pub(super) enum Next {
    /// The offset of a record, and the message that holds it.
    Record(u64, Box<FetchedMessage>),
    /// There are no more records before this offset, and those from it on are not known yet.
    End(u64),
}

impl<'a> RecordReader<'a> {
    pub(super) fn new(client: &Client, topic: &'a KafkaTopic, partition: i32, reads_committed: bool) -> Self {
        let log = client.log(topic.log_name(partition));
        Self {
            topic,
            log: if reads_committed { log } else { log.uncommitted() },
            page: None,
            messages: VecDeque::new(),
            page_bytes: PAGE_BYTES_MIN,
        }
    }

    /// Finds the first record at or after `offset`, which must not decrease between calls.
    pub(super) async fn seek(&mut self, mut offset: u64) -> Result<Next, Error> {
        let mut fetched_at = None;
        loop {
            if let Some(page) = &self.page {
                // A batch stays whole when its first records are deleted.
                offset = offset.max(page.bounds.first_offset);
                while let Some(first) = self.messages.front() {
                    if offset < end_of(first) {
                        return Ok(Next::Record(offset.max(first.offset), Box::new(first.clone())));
                    }
                    self.messages.pop_front();
                }
                offset = offset.max(page.next_offset);
                // An open transaction stops a page before the end of the log.
                if offset >= page.bounds.end_offset || fetched_at == Some(offset) {
                    return Ok(Next::End(offset));
                }
            }
            let mut page = self.log.fetch(offset, self.page_bytes).await?;
            self.messages = std::mem::take(&mut page.messages).into();
            self.messages
                .retain(|one| one.transaction.is_none_or(|transaction| transaction.marker.is_none()));
            self.page = Some(page);
            self.page_bytes = (2 * self.page_bytes).min(PAGE_BYTES_MAX);
            fetched_at = Some(offset);
        }
    }

    /// Encodes messages that this reader has returned as record batches.
    pub(super) fn to_batches(&self, mut messages: Vec<FetchedMessage>) -> Vec<u8> {
        let mut batches = Vec::new();
        if let Some((mut page, offset)) = self.page.clone().zip(messages.first().map(|first| first.offset)) {
            if self.topic.configs.is_compacted_late() {
                messages.iter_mut().for_each(mark_empty_value);
            }
            page.messages = messages;
            append_page(page, offset, self.topic.is_compacted, &mut batches);
        }
        batches
    }
}

/// The offset after the last record of a message.
pub(super) fn end_of(message: &FetchedMessage) -> u64 {
    message.offset + u64::from(message.records.max(1))
}
