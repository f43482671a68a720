//! Completes interrupted renewals. A forwarder resets the attempts of a dead letter in two steps: it defers
//! the message, and then redrives it. This module takes the second step for a gateway that crashed in
//! between.

use phalanx_client::{ParkedReason, Peek};

use super::{TRANSIT_QUEUES, transit_queue};
use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;

/// Parked letters of each transit queue that one sweep looks at.
const PAGE_LETTERS_MAX: u32 = 1_000;

#[derive(Default)]
pub(in crate::topology) struct Renewals {
    /// Where the next sweep goes on in each transit queue.
    next_sequences: [u64; TRANSIT_QUEUES as usize],
}

impl Renewals {
    /// Letters that have used up their attempts stay parked: some of their targets may have them already.
    pub(in crate::topology) async fn finish(&mut self, host: &VirtualHost) -> Result<()> {
        let admin = host.client.admin();
        let indexes = host.records.read().transit_indexes.clone();
        for index in indexes {
            let queue = transit_queue(index);
            // A peek may be written to the audit log.
            if host.queues.info(&queue).await?.is_none_or(|info| info.parked == 0) {
                continue;
            }
            let next_sequence = &mut self.next_sequences[usize::from(index)];
            let peek = Peek {
                from_sequence: *next_sequence,
                max_messages: PAGE_LETTERS_MAX,
                parked: true,
                body_bytes_max: Some(0),
                ..Peek::default()
            };
            let page = admin.peek(&queue, peek).await?;
            let deferred = page.messages.iter().filter(|one| one.parked == Some(ParkedReason::Deferred));
            let sequences: Vec<_> = deferred.map(|letter| letter.sequence).collect();
            if !sequences.is_empty() {
                admin.redrive(&queue, &sequences).await?;
            }
            *next_sequence = page.next_sequence.unwrap_or(0);
        }
        Ok(())
    }
}
