//! Transactions in the log of a topic. The client is their coordinator, and repeats each step until it is
//! stored, so attempts that it has given up arrive late, behind markers and within later transactions.

use std::time::Duration;

use phalanx_client::{AppendBatch, LogMarker, Message, ProducerSequence};
use tokio::time::sleep;

use super::Ledger;
use crate::history::LedgerEvent;
use crate::random::Random;

const PRODUCERS: u64 = 2;
const KEYS: u64 = 5;
const COMMIT_PERCENT: u64 = 65;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Ledger {
    /// Runs one transaction of each producer. Their messages count as confirmed when all have ended, since
    /// an open one holds up the others.
    pub(super) async fn interleave_transactions(&self, random: &mut Random) {
        let transaction = self.shared.new_id();
        let epoch = transaction as u32;
        let mut written = vec![Vec::new(); PRODUCERS as usize];
        for _ in 0..random.within(1..6) {
            let producer = random.within(0..PRODUCERS);
            let numbers = &mut written[producer as usize];
            let number = self.shared.new_message_number();
            let message = Message::new(number.to_be_bytes().to_vec()).group((number % KEYS).to_string());
            let mut batch = AppendBatch::new([message]);
            batch.producer = Some(ProducerSequence::new(producer, epoch, numbers.len() as u32));
            batch.transaction = transaction;
            numbers.push(number);
            self.append_until_stored(batch).await;
        }
        let mut committed = Vec::new();
        for (producer, numbers) in (0..).zip(written) {
            // Faults, moves and copies must meet open transactions.
            sleep(Duration::from_millis(random.within(0..200))).await;
            let marker = if random.chance(COMMIT_PERCENT) { LogMarker::Commit } else { LogMarker::Abort };
            if marker == LogMarker::Commit {
                numbers.iter().for_each(|number| self.record(*number, LedgerEvent::Sent));
                committed.extend(numbers);
            }
            self.append_until_stored(AppendBatch::marker(producer, epoch, transaction, marker)).await;
        }
        committed.into_iter().for_each(|number| self.record(number, LedgerEvent::Confirmed));
    }

    async fn append_until_stored(&self, batch: AppendBatch) {
        let log = self.client.log(self.flow.queues()[0]);
        while let Err(error) = log.append(vec![batch.clone()]).await.and_then(|mut results| results.remove(0))
        {
            crate::trace::record(&format!("append to transaction {}: {error}", batch.transaction));
            sleep(RETRY_PAUSE).await;
        }
    }
}
