//! Rewrites a transaction so that it names parts instead of partitioned queues.

use std::collections::BTreeMap;

use phalanx_proto::{checksum, parts, v1};

use super::{in_order, may_have_other_parts, only_part, positions_by_part};
use crate::client::Client;
use crate::error::Error;
use crate::message::Sent;
use crate::router::QueueKey;
use crate::transaction_calls::queue_names;

/// The number of parts of each partitioned queue that a transaction names.
type PartCounts<'a> = BTreeMap<&'a str, u32>;

impl Client {
    /// Commits a transaction. Returns one result for each message, in the order of the request.
    pub(crate) async fn transact(
        &self,
        request: &v1::TransactRequest,
        stage_above_bytes: Option<usize>,
    ) -> Result<Vec<Sent>, Error> {
        let names = queue_names(request);
        let mut counts: PartCounts<'_> = names
            .iter()
            .map(|name| (*name, self.shared.known_parts.count(&self.key(name))))
            .filter(|(_, count)| *count != 0)
            .collect();
        let mut is_current = false;
        loop {
            let result = match counts.is_empty() {
                true => self.transact_as_named(request, stage_above_bytes).await,
                false => Box::pin(self.transact_in_parts(request.clone(), &counts, stage_above_bytes)).await,
            };
            match result {
                Err(error) if !is_current && may_have_other_parts(counts.len() as u32, &error) => {}
                result => return result,
            }
            for name in &names {
                match self.shared.look_up_parts(&self.key(name)).await? {
                    0 => counts.remove(name),
                    count => counts.insert(*name, count),
                };
            }
            is_current = true;
        }
    }

    async fn transact_in_parts(
        &self,
        mut request: v1::TransactRequest,
        counts: &PartCounts<'_>,
        stage_above_bytes: Option<usize>,
    ) -> Result<Vec<Sent>, Error> {
        name_settled_parts(&mut request, counts)?;
        let positions = self.split_sends(&mut request, counts)?;
        let sent = self.transact_as_named(&request, stage_above_bytes).await?;
        Ok(in_order(positions.into_iter(), sent.into_iter()))
    }

    /// Splits the sends by part. Returns the original position of each message.
    fn split_sends(
        &self,
        request: &mut v1::TransactRequest,
        counts: &PartCounts<'_>,
    ) -> Result<Vec<usize>, Error> {
        let mut all_positions = Vec::new();
        for send in std::mem::take(&mut request.sends) {
            let first = all_positions.len();
            let Some(&count) = counts.get(send.queue.as_str()) else {
                all_positions.extend(first..first + send.messages.len());
                request.sends.push(send);
                continue;
            };
            let any = send.messages.iter().find_map(|message| part_of(message, count));
            let any = any.unwrap_or_else(|| parts::of_key(&request.request_id, count));
            let by_part =
                positions_by_part(send.messages.iter().map(|one| part_of(one, count).unwrap_or(any)));
            if request.settles.is_empty() {
                // Other parts would get their messages through an outbox, which the next transaction may
                // overtake.
                only_part(by_part.keys().copied(), "the messages of the transaction")?;
            }
            for (number, positions) in by_part {
                let part = self.key(&send.queue).part(number, count);
                let mut messages: Vec<_> = positions.iter().map(|at| send.messages[*at].clone()).collect();
                messages.iter_mut().for_each(|message| readdress(message, &part));
                all_positions.extend(positions.iter().map(|position| first + position));
                request.sends.push(v1::TransactSend {
                    queue: part.name.to_string(),
                    messages,
                    mandatory: send.mandatory,
                    staged: Vec::new(),
                    moved: send.moved,
                });
            }
        }
        Ok(all_positions)
    }
}

fn name_settled_parts(request: &mut v1::TransactRequest, counts: &PartCounts<'_>) -> Result<(), Error> {
    for settle in &mut request.settles {
        let Some(&count) = counts.get(settle.queue.as_str()) else { continue };
        let of_items = settle.items.iter().flat_map(|item| &item.tokens).map(|range| &range.first);
        let tokens = settle.acked.iter().chain(&settle.rejected).chain(of_items);
        let taken = settle.taken.iter().map(|sequence| parts::of_sequence(*sequence, count));
        let numbers = tokens.map(|token| parts::of_token(*token, count)).chain(taken);
        if let Some(number) = only_part(numbers, "the deliveries of the transaction")? {
            settle.queue = parts::name(&settle.queue, number, count);
            settle.uid += if settle.uid == 0 { 0 } else { u64::from(number) };
        }
    }
    for cancel in &mut request.cancels {
        let Some(&count) = counts.get(cancel.queue.as_str()) else { continue };
        let numbers = cancel.sequences.iter().map(|sequence| parts::of_sequence(*sequence, count));
        if let Some(number) = only_part(numbers, "the cancelled messages")? {
            cancel.queue = parts::name(&cancel.queue, number, count);
        }
    }
    Ok(())
}

fn part_of(message: &v1::Message, count: u32) -> Option<u32> {
    parts::of_message(&message.group, &message.deduplication_id, count)
}

/// Recomputes the checksum for a part, because the checksum covers the name of the destination queue.
fn readdress(message: &mut v1::Message, part: &QueueKey) {
    if message.checksum.is_some() {
        message.sent_to = format!("{}/{}", part.namespace, part.name);
        message.checksum = Some(checksum::of(&message.sent_to, &message.body));
    }
}
