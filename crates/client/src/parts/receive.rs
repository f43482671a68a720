//! A unary receive from a partitioned queue. It probes all parts, but receives from one at a time, so that it
//! never leases more messages than it returns.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use phalanx_proto::parts;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Pace, all_changed, check_unsupported_options, positions_by_part};
use crate::client::Shared;
use crate::error::Error;
use crate::id::Id;
use crate::receive::{ReceiveOptions, ReceivedMessage};
use crate::router::QueueKey;

/// How long only the first part is probed. If the queue has a backlog, one probe is enough, however many
/// parts it has.
const FIRST_PART_WAIT: Duration = Duration::from_millis(50);

/// Yields the number of a part, and whether the part has messages.
type Probe = BoxFuture<'static, (u32, Result<bool, Error>)>;

struct PartitionedReceive<'a> {
    shared: &'a Arc<Shared>,
    queue: &'a QueueKey,
    count: u32,
    consumer: Id,
    /// The options for the receive from each part, which does not wait.
    options: ReceiveOptions,
    until: Instant,
}

impl Shared {
    /// Like [`Self::receive_from`], for an ordinary or a partitioned queue. Also returns the number of parts.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        queue: &QueueKey,
        consumer: Id,
        options: &ReceiveOptions,
    ) -> Result<(Vec<ReceivedMessage>, u32), Error> {
        self.with_parts(queue, |count| async move {
            let received = match count {
                0 => self.receive_from(queue, consumer, options).await?,
                _ => self.receive_from_parts(queue, count, consumer, options).await?,
            };
            Ok((received, count))
        })
        .await
    }

    fn receive_from_parts<'a>(
        self: &'a Arc<Self>,
        queue: &'a QueueKey,
        count: u32,
        consumer: Id,
        asked: &'a ReceiveOptions,
    ) -> BoxFuture<'a, Result<Vec<ReceivedMessage>, Error>> {
        Box::pin(async move {
            check_unsupported_options(&[
                ("selector", !asked.selector.is_empty()),
                ("held_group", asked.held_group),
            ])?;

            let options = ReceiveOptions { wait: Duration::ZERO, ..asked.clone() };
            let until = Instant::now() + asked.wait;
            let receive = PartitionedReceive { shared: self, queue, count, consumer, options, until };
            if !asked.sequences.is_empty() {
                return receive.by_sequence().await;
            }
            if asked.request_id.is_some()
                && !asked.is_first_attempt
                && let Some(earlier) = receive.repeat().await?
            {
                return Ok(earlier);
            }
            receive.search().await
        })
    }
}

impl PartitionedReceive<'_> {
    async fn search(&self) -> Result<Vec<ReceivedMessage>, Error> {
        let first = self.shared.random_part(self.count);
        let mut probes: FuturesUnordered<Probe> = FuturesUnordered::from_iter([self.probe_now(first)]);
        let mut paces = vec![Pace::default(); self.count as usize];
        let mut answer = timeout(FIRST_PART_WAIT, probes.next()).await.ok().flatten();
        let mut others = 1..self.count;
        let mut failure = None;
        loop {
            match answer {
                Some((number, Ok(is_available))) => {
                    let received =
                        if is_available { self.take(number, Vec::new()).await? } else { Vec::new() };
                    if !received.is_empty() {
                        return Ok(received);
                    }
                    let pace = &mut paces[number as usize - 1];
                    pace.record_pull(1, 0);
                    if Instant::now() < self.until {
                        probes.push(self.probe_after(number, pace.pause));
                    }
                }
                Some((_, Err(error))) if error.is_retryable() => failure = Some(error),
                Some((_, Err(error))) => return Err(error),
                None => {}
            }
            probes.extend(others.by_ref().map(|step| self.probe_now((first - 1 + step) % self.count + 1)));
            answer = probes.next().await;
            if answer.is_none() {
                // A part that did not respond is not known to be empty.
                return failure.map_or(Ok(Vec::new()), Err);
            }
        }
    }

    /// Returns what an earlier call with the same request id has leased, or `None` if no part remembers the
    /// id.
    async fn repeat(&self) -> Result<Option<Vec<ReceivedMessage>>, Error> {
        let mut probes = Vec::new();
        for number in 1..=self.count {
            let part = self.queue.part(number, self.count);
            probes.push(self.shared.probe_part(part, self.consumer, Duration::ZERO, self.options.request_id));
        }
        let mut result = Ok(None);
        for (number, answer) in (1..).zip(join_all(probes).await) {
            match answer {
                Ok(found) if found.remembered => match self.take(number, Vec::new()).await? {
                    none if none.is_empty() => result = result.map(|_| Some(none)),
                    earlier => return Ok(Some(earlier)),
                },
                Ok(_) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn by_sequence(&self) -> Result<Vec<ReceivedMessage>, Error> {
        let sequences = &self.options.sequences;
        let by_part = positions_by_part(sequences.iter().map(|one| parts::of_sequence(*one, self.count)));
        let mut takes = Vec::new();
        for (number, positions) in by_part {
            takes
                .push(self.take(number, positions.into_iter().map(|position| sequences[position]).collect()));
        }
        Ok(all_changed(join_all(takes).await)?.into_iter().flatten().collect())
    }

    async fn take(&self, number: u32, sequences: Vec<u64>) -> Result<Vec<ReceivedMessage>, Error> {
        let part = self.queue.part(number, self.count);
        let options = ReceiveOptions { sequences, ..self.options.clone() };
        let mut received = self.shared.receive_from(&part, self.consumer, &options).await?;
        for one in &mut received {
            one.queue_uid = one.queue_uid.map(|uid| uid.saturating_sub(number.into()));
        }
        Ok(received)
    }

    /// Probes a part without waiting. The probe runs in a task until its deadline instead of being cancelled,
    /// because HTTP/2 closes a connection on which many calls are cancelled right after they were sent.
    fn probe_now(&self, number: u32) -> Probe {
        let part = self.queue.part(number, self.count);
        let task = tokio::spawn(self.shared.probe_part(part, self.consumer, Duration::ZERO, None));
        Box::pin(
            async move { (number, task.await.unwrap_or(Err(Error::Closed)).map(|found| found.available)) },
        )
    }

    fn probe_after(&self, number: u32, pause: Duration) -> Probe {
        let begin = self.until.min(Instant::now() + pause);
        let probe = self.shared.probe_part(
            self.queue.part(number, self.count),
            self.consumer,
            self.until - begin,
            None,
        );
        Box::pin(async move {
            sleep_until(begin).await;
            (number, probe.await.map(|found| found.available))
        })
    }
}
