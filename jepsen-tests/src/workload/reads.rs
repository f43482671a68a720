//! Clients that read the totals and peek at the messages of a queue.

use std::time::Duration;

use phalanx_client::{Client, Error, Peek, PeekPage};
use rand::RngExt as _;

use super::Actor;
use super::client::RecordedCalls;
use crate::history::{Facts, Function, Kind, OpenOperation, format_ranges};

/// Most messages that one call peeks at: more than there usually are.
const PEEK_MAX: u32 = 200;

impl RecordedCalls {
    async fn read(&self, client: &Client) -> Result<(), Error> {
        let open = self.recorder.begin(Function::Read, None, self.facts());
        let info = client.admin().queue_info(&self.queue).await;
        self.record_read(open, info, |info| Facts {
            sent: Some(info.sent_total),
            acked: Some(info.acked_total),
            depth: Some(info.ready + info.leased),
            next: Some(info.next_sequence),
            node: Some(info.leader_node),
            ..Facts::default()
        })
    }

    async fn peek(&self, client: &Client) -> Result<(), Error> {
        let open = self.recorder.begin(Function::Peek, None, self.facts());
        let page = client.admin().peek(&self.queue, Peek { max_messages: PEEK_MAX, ..Peek::default() }).await;
        self.record_read(open, page, |page: PeekPage| Facts {
            seen: Some(format_ranges(page.messages.iter().map(|message| message.sequence))),
            next: page.next_sequence,
            ..Facts::default()
        })
    }

    /// Records a read. One that failed has shown nothing, and has had no effect.
    pub(super) fn record_read<T>(
        &self,
        open: OpenOperation,
        result: Result<T, Error>,
        facts: impl FnOnce(T) -> Facts,
    ) -> Result<(), Error> {
        match result {
            Ok(found) => {
                self.recorder.end(open, Kind::Ok, None, facts(found));
                Ok(())
            }
            Err(error) => {
                self.recorder.end_error(open, false, &error);
                Err(error)
            }
        }
    }
}

/// Reads totals, or peeks at messages.
pub async fn read(mut actor: Actor) {
    while !actor.must_stop() {
        let result = match actor.random.random_bool(0.5) {
            true => actor.calls.read(&actor.client).await,
            false => actor.calls.peek(&actor.client).await,
        };
        let pause = if result.is_ok() { 10..60 } else { 50..150 };
        let pause = Duration::from_millis(actor.random.random_range(pause));
        actor.rest(pause).await;
    }
}
