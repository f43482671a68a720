//! Prints the records of several partitions together. Each partition keeps its order.

use std::time::{Duration, UNIX_EPOCH};

use futures::{StreamExt as _, stream};
use phalanx_client::{Consumer, FetchedMessage, Message, TopicLog, unix_ms};
use phalanx_formats::escape::{escape, escape_body};
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::filter::RecordFilter;
use serde_json::{Map, json};

use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome, OutputFormat};
use crate::terminal::worker::StopSignals;

/// Pause after a round in which no partition had anything new.
const FOLLOW_PAUSE: Duration = Duration::from_millis(250);
/// Text that is gathered for one write, bytes. A compressed page may hold far more.
const TEXT_BYTES_MAX: usize = 64 * 1024;
/// The year 10000, which RFC 3339 cannot write. Producers choose their timestamps freely.
const TIME_MS_LIMIT: u64 = 253_402_300_800_000;

/// How records are printed.
pub struct RecordFormat {
    /// The output format.
    pub output: OutputFormat,
    /// Whether text output includes headers.
    pub headers: bool,
}

/// A consumer that acknowledges automatically.
pub struct Watched {
    /// The consumer.
    pub consumer: Consumer,
    /// The filter that its records still have to pass, if its subscription has none.
    pub filter: Option<RecordFilter>,
}

/// A position in one log.
pub struct LogCursor {
    /// The log to read.
    pub log: TopicLog,
    /// Partition number; `None` if the topic is not a partition.
    pub partition: Option<u32>,
    /// Offset of the next record.
    pub offset: u64,
    /// Records are skipped up to the first with this time or a later one, ms since 1970.
    pub since_ms: u64,
    /// Offset at which to stop; `u64::MAX` to keep waiting for new records.
    pub end_offset: u64,
}

/// Prints up to `count` records, and counts down. The logs take turns page by page. After a cancellation, the
/// next call continues.
pub async fn read(cursors: &mut Vec<LogCursor>, count: &mut u64, format: &RecordFormat) -> Outcome {
    loop {
        cursors.retain(|cursor| cursor.offset < cursor.end_offset);
        if *count == 0 || cursors.is_empty() {
            return Ok(());
        }
        let mut has_moved = false;
        for cursor in cursors.iter_mut() {
            has_moved |= *count > 0 && cursor.print_page(count, format).await?;
        }
        if !has_moved {
            tokio::time::sleep(FOLLOW_PAUSE).await;
        }
    }
}

/// Prints up to `count` deliveries, or records that pass a filter, or until a signal comes. It counts down,
/// so that after a cancellation the next call continues.
pub async fn watch(
    consumers: &mut [Watched],
    count: &mut u64,
    format: &RecordFormat,
    stop: &mut StopSignals,
) -> Outcome {
    let mut deliveries = stream::select_all(consumers.iter_mut().map(|Watched { consumer, filter }| {
        let filter = filter.as_ref();
        consumer.map(move |delivery| (delivery, filter))
    }));
    while *count > 0 {
        let delivery = tokio::select! {
            delivery = deliveries.next() => delivery,
            () = stop.wait() => break,
        };
        let (delivery, filter) = delivery.ok_or_else(|| Failure::new("the consumers were closed"))?;
        let delivery = delivery?;
        let packed = filter.and_then(|_| PROTOCOLS.unpack(delivery.message()));
        let records = packed.unwrap_or_else(|| Box::new(std::iter::once(delivery.message().clone())));
        let wanted = records.filter(|record| filter.is_none_or(|filter| filter.matches(&delivery, record)));
        for record in wanted.take(usize::try_from(*count).unwrap_or(usize::MAX)) {
            output::write_stdout(&print::record_of(&delivery, &record, format.output, format.headers)?)?;
            *count -= 1;
        }
    }
    Ok(())
}

impl LogCursor {
    /// Returns whether the cursor has moved.
    async fn print_page(&mut self, count: &mut u64, format: &RecordFormat) -> Result<bool, Failure> {
        let page = self.log.fetch(self.offset, 0).await?;
        let first_offset = page.bounds.first_offset;
        if (1..first_offset).contains(&self.offset) {
            let place =
                self.partition.map(|partition| format!(" of partition {partition}")).unwrap_or_default();
            output::note(&format!("phalanx: records before offset {first_offset}{place} are gone"));
        }
        // A batch may begin before the offset, and before what a trim has left.
        let wanted = self.offset.max(first_offset)..self.end_offset;
        let mut text = Vec::new();
        for record in page.messages.iter().flat_map(LogRecord::all_in) {
            if *count == 0 {
                break;
            }
            if wanted.contains(&record.offset) && record.time_ms >= self.since_ms {
                self.since_ms = 0;
                *count -= 1;
                record.write(&mut text, self.partition, format)?;
            }
            if text.len() >= TEXT_BYTES_MAX {
                output::print_bytes(&std::mem::take(&mut text), false);
            }
        }
        output::print_bytes(&text, false);
        let next_offset = wanted.start.max(page.next_offset);
        Ok(std::mem::replace(&mut self.offset, next_offset) < next_offset)
    }
}

struct LogRecord<'a> {
    /// The message that holds it.
    stored: &'a FetchedMessage,
    offset: u64,
    time_ms: u64,
    message: Message,
}

impl<'a> LogRecord<'a> {
    fn all_in(stored: &'a FetchedMessage) -> impl Iterator<Item = Self> {
        let record = move |offset_delta: u64, time_ms: Option<u64>, message| Self {
            stored,
            offset: stored.offset + offset_delta,
            time_ms: time_ms.unwrap_or_else(|| unix_ms(stored.published)),
            message,
        };
        let packed = PROTOCOLS.0.iter().find_map(|protocol| protocol.inspector?.records(&stored.message));
        let single = packed.is_none().then(|| record(0, stored.time_ms, stored.message.clone()));
        // A batch that was copied here as a plain message has one offset for all its records.
        let delta_max = u64::from(stored.records.saturating_sub(1));
        packed
            .into_iter()
            .flatten()
            .map(move |one| record(one.offset_delta.min(delta_max), one.time_ms, one.message))
            .chain(single)
    }

    fn write(&self, text: &mut Vec<u8>, partition: Option<u32>, format: &RecordFormat) -> Outcome {
        let fields = || {
            let fields = [
                ("partition", json!(partition)),
                ("offset", json!(self.offset)),
                ("time_ms", json!(self.time_ms)),
                ("sequence", json!(self.stored.sequence)),
                ("enqueued_ms", json!(unix_ms(self.stored.published))),
            ];
            fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect::<Map<_, _>>()
        };
        print::write(text, &self.message, format.output, &fields, &|text, message| {
            let mut parts = Vec::from_iter(partition.map(|partition| format!("partition {partition}")));
            parts.push(format!("offset {}", self.offset));
            parts.push(time_text(self.time_ms));
            parts.extend(
                (!message.group.is_empty()).then(|| format!("key {}", escape(&message.group, false))),
            );
            parts.push(escape_body(&message.body));
            text.extend_from_slice(parts.join("  ").as_bytes());
            if format.headers {
                print::details(text, message);
            }
        })
    }
}

/// A time of day in UTC, as RFC 3339 writes it.
#[must_use]
pub fn time_text(time_ms: u64) -> String {
    if time_ms >= TIME_MS_LIMIT {
        return format!("{time_ms} ms");
    }
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(time_ms)).to_string()
}
