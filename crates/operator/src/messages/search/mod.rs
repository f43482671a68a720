//! Finds messages by id or content in all queues, subscriptions and logs.
//!
//! There is no index, so the work is bounded. Queues are read round robin, one page at a time, so that a long
//! queue cannot use up the limit before a short one has been read. The report lists everything that was not
//! read to its end.

mod cursor;
mod listing;
mod report;
mod text;

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use phalanx_client::{Client, Error};
use tokio::time::Instant;

use crate::messages::MessageReader;
use crate::messages::queue::PAGE_MESSAGES_MAX;
pub use report::{SearchGap, SearchHit, SearchReport};

/// A search ends when it has found this many messages.
const HITS_MAX: usize = 100;
/// Maximum number of pages that are read concurrently.
const PARALLEL_PAGES_MAX: usize = 8;
const TEXT_BYTES_MAX: usize = 1_024;
const OUT_OF_TIME: &str = "the time limit was reached";

/// What to find, where, and with how much work.
#[derive(Clone, Debug)]
pub struct GlobalSearch {
    /// A whole id, or a part of a body, header or key.
    pub text: String,
    /// Namespace to search; `None`: all that the viewer may see.
    pub namespace: Option<String>,
    /// Restricts the search to queues and topics whose names contain this text (case-insensitive). Empty
    /// matches all.
    pub name_part: String,
    /// Maximum number of messages to compare.
    pub messages_max: u64,
    /// Time limit of the search.
    pub time_max: Duration,
}

/// What all steps of one search share.
struct RunningSearch<'a> {
    reader: &'a MessageReader,
    viewer: &'a Client,
    search: &'a GlobalSearch,
    deadline: Instant,
}

impl MessageReader {
    /// Searches with the identity of `viewer`. Nothing is received, leased or counted.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty or overlong text. What cannot be read is a gap of the report.
    pub async fn search_all(&self, viewer: &Client, search: &GlobalSearch) -> Result<SearchReport, Error> {
        if !(1..=TEXT_BYTES_MAX).contains(&search.text.len()) {
            let message = format!("the text to find must have 1 to {TEXT_BYTES_MAX} bytes");
            return Err(Error::Invalid { message });
        }
        let running =
            RunningSearch { reader: self, viewer, search, deadline: Instant::now() + search.time_max };
        let mut report = SearchReport::default();
        let mut waiting = Box::pin(listing::list(&running, &mut report.gaps)).await;
        let mut reading = FuturesUnordered::new();
        // A page reserves its share before it is read, so that concurrent pages together stay within the
        // limit.
        let mut unreserved = search.messages_max;
        loop {
            while reading.len() < PARALLEL_PAGES_MAX
                && unreserved > 0
                && report.hits.len() < HITS_MAX
                && Instant::now() < running.deadline
                && let Some(cursor) = waiting.pop_front()
            {
                let share = (unreserved / (waiting.len() as u64 + 1)).clamp(1, u64::from(PAGE_MESSAGES_MAX));
                unreserved -= share;
                reading.push(Box::pin(cursor.advance(&running, share)));
            }
            let Some(page) = reading.next().await else { break };
            unreserved += page.share.saturating_sub(page.report.looked_at);
            waiting.extend(page.rest);
            report.add(page.report);
        }
        let reason = if report.hits.len() >= HITS_MAX {
            "enough messages were found"
        } else if unreserved == 0 {
            "the message limit was reached"
        } else {
            OUT_OF_TIME
        };
        report.gaps.extend(waiting.iter().map(|cursor| cursor.gap(reason)));
        report.hits.sort_by_key(|hit| std::cmp::Reverse(hit.time));
        Ok(report)
    }
}
