//! Salvages a shard's last replica: replaces its corrupt pages with ones that mark their bodies as lost, so
//! that it opens with all its other messages. A *page* is a checkpoint row that holds the payloads of
//! consecutive messages.
//!
//! The hashes of those messages are lost with the page, so the state machine's digest changes. That is why a
//! replica with peers never does this.
//!
//! A replacement page may order its messages differently, so later log entries could lease and settle other
//! messages than they originally did. Such commands are never applied to the salvaged queues.
//!
//! Invariant: the checkpoint is changed only if it loads afterwards, and only after the remains of its pages
//! have been saved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::EntryPayload;
use phalanx_levels::Feature;
use phalanx_state_machine::command::CommandKind;
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::{Machine, MachineLoader, replacement_page};
use phalanx_state_machine::rows::{self, QueueRow, Table};
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{ManifestFields, ReplicaCheckpoint};
use phalanx_storage::wal::Wal;
use prost::Message as _;

use crate::codec::{Body, decode_entry, decode_membership};
use crate::context::GroupSpec;
use crate::groups::Groups;
use crate::types::Entry;

/// Rows that are read at a time, bytes.
const STEP_BYTES: usize = 1024 * 1024;
/// The maximum number of pages to replace. The replacements are held in memory.
const PAGES_MAX: usize = 65_536;

/// Why a replica is the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SalvageMode {
    /// The group has no other member. Salvage proceeds only if nothing beyond the corrupt pages is at risk.
    OnlyMember,
    /// An operator is recovering what is left of a cluster.
    Recovery,
}

/// Saves what is left of a page durably, given the uid in its key and its first sequence.
pub type KeepRemains = Box<dyn Fn(u64, Sequence, &[u8]) -> Result<(), Error> + Send>;

/// The queues and topics that have lost a page, and the subscriptions of those topics.
#[derive(Clone, Debug, Default)]
pub struct DamagedQueues(BTreeSet<QueueUid>);

impl DamagedQueues {
    /// Removes the commands that lease or settle messages of these queues from an entry, so that those
    /// messages are redelivered. Returns whether there were any.
    pub(crate) fn strip(&self, entry: &mut Entry) -> bool {
        let EntryPayload::Normal(body) = &mut entry.payload else { return false };
        let Some(mut batch) = (!self.0.is_empty()).then(|| body.decode().ok()).flatten() else {
            return false;
        };
        let before = batch.clone();
        batch.commands.retain_mut(|command| match &mut command.kind {
            Some(CommandKind::Attach(attach)) => !self.0.contains(&attach.uid),
            Some(CommandKind::Receive(receive)) => !self.0.contains(&receive.uid),
            Some(CommandKind::Settle(settle)) => !self.0.contains(&settle.uid),
            Some(CommandKind::Transferred(transferred)) => !self.0.contains(&transferred.uid),
            Some(CommandKind::Transaction(transaction)) => {
                // Keep the transaction's sends, or the sequence numbers of their queues would shift.
                transaction.settles.retain(|settle| !self.0.contains(&settle.uid));
                true
            }
            _ => true,
        });
        *body = Body::encode(&batch);
        batch != before
    }

    /// Whether any entry after `index` leases or settles messages of these queues.
    fn are_consumed_after(&self, wal: &Wal, group: u64, mut index: u64) -> Result<bool, Error> {
        let last_index = wal.state(group).last.map_or(0, |(_, last_index)| last_index);
        while index < last_index {
            let entries = wal.read(group, index + 1..last_index + 1, STEP_BYTES)?;
            index = entries.last().ok_or_else(|| refusal("its log has a gap"))?.index;
            for entry in entries {
                if self.strip(&mut decode_entry(entry.term, entry.index, entry.body).map_err(refusal)?) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

impl Groups {
    /// Replaces the corrupt pages of a closed replica with ones that mark their bodies as lost. A recovery
    /// must pass the result to [`Self::read_salvaged`].
    ///
    /// # Errors
    /// When that would not help, or is not safe. The checkpoint is then unchanged.
    pub fn give_up_pages(
        &self,
        spec: GroupSpec,
        mode: SalvageMode,
        keep: KeepRemains,
    ) -> BoxFuture<'_, Result<DamagedQueues, Error>> {
        let engine = Arc::clone(&self.context().engine);
        self.on_disk(move |wal, _| {
            let log = wal.state(spec.group);
            let checkpoint = ReplicaCheckpoint::open_damaged(engine, spec.replica, log.checkpoint_batch)?;
            let fields = checkpoint.as_ref().and_then(ReplicaCheckpoint::manifest).map(|one| one.fields);
            let (checkpoint, fields) =
                checkpoint.zip(fields).ok_or_else(|| refusal("its last batch is missing"))?;
            let members = decode_membership(fields.membership.clone()).map_err(refusal)?;
            if mode == SalvageMode::OnlyMember && members.nodes().count() > 1 {
                return Err(refusal("another replica may have the bodies"));
            }
            let mut queues = DamagedQueues::default();
            let (mut machine, mut pages) = load_with_replacements(&checkpoint, &spec, mode, &mut queues)?;
            if pages.is_empty() || !Feature::LostBodies.is_in(machine.level()) {
                return Err(refusal("no page is damaged, or its feature level knows no lost bodies"));
            }
            if mode == SalvageMode::OnlyMember && queues.are_consumed_after(wal, spec.group, fields.index)? {
                return Err(refusal(
                    "a page of a queue that was being consumed: use `phalanx cluster recover`",
                ));
            }
            for (uid, first) in pages.keys().filter_map(|key| rows::parse_page_key(key)) {
                keep(uid, first, &checkpoint.remains(&rows::page_key(uid, first))?.bytes)?;
            }
            tracing::error!(
                group_id = spec.group,
                pages = pages.len(),
                "the bodies of damaged pages are given up"
            );
            pages.extend(machine.count_damage());
            let changes = pages.into_iter().map(|(key, page)| (key, Some(page))).collect();
            checkpoint
                .commit(ManifestFields { digest: machine.digest(), ..fields }, changes, Vec::new())
                .map(|_| queues)
        })
    }
}

fn refusal(why: impl ToString) -> Error {
    Error::Corrupt { what: "the checkpoint".to_owned(), why: why.to_string() }
}

fn load_with_replacements(
    checkpoint: &ReplicaCheckpoint,
    spec: &GroupSpec,
    mode: SalvageMode,
    queues: &mut DamagedQueues,
) -> Result<(Machine, BTreeMap<Bytes, Bytes>), Error> {
    let mut loader = MachineLoader::new(spec.kind, 0);
    let mut pages = BTreeMap::new();
    let mut current_uid = 0;
    let mut step = checkpoint.scrub(None, STEP_BYTES)?;
    while let Some(last_key) = step.last_key {
        let mut found: BTreeMap<Bytes, Bytes> = step.sound.into_iter().collect();
        // Reads that looked ahead have also recorded later rows, and may record a row twice.
        for key in checkpoint.take_damaged().into_iter().filter(|key| *key <= last_key) {
            if pages.contains_key(&key) {
                continue;
            }
            if pages.len() == PAGES_MAX {
                return Err(refusal("too many pages are damaged"));
            }
            let page = replacement(checkpoint, &key, mode)?;
            found.insert(key.clone(), page.clone());
            pages.insert(key, page);
        }
        for (key, value) in &found {
            let Some(row_uid) = rows::row_uid_of(key) else { continue };
            // A queue's own row comes before its pages, and a topic before its subscriptions.
            if *key == rows::queue_row_key(row_uid, Table::Queue, &[]) {
                let row = QueueRow::decode(value.clone()).map_err(refusal)?;
                current_uid = if row.uid == 0 { row_uid } else { row.uid };
                if row.source.is_some_and(|source| queues.0.contains(&source.topic)) {
                    queues.0.insert(current_uid);
                }
            } else if pages.contains_key(key) {
                queues.0.insert(current_uid);
            }
        }
        loader.load(found.into_iter()).map_err(refusal)?;
        step = checkpoint.scrub(Some(&last_key), STEP_BYTES)?;
    }
    Ok((loader.finish().map_err(refusal)?, pages))
}

fn replacement(checkpoint: &ReplicaCheckpoint, key: &[u8], mode: SalvageMode) -> Result<Bytes, Error> {
    let (uid, first) =
        rows::parse_page_key(key).ok_or_else(|| refusal("a row other than a page is damaged"))?;
    let remains = checkpoint.remains(key)?;
    if !remains.is_complete && mode == SalvageMode::OnlyMember {
        return Err(refusal("a file cannot be read, and may come back"));
    }
    // The pages of a deleted queue have no such row, and are not loaded.
    let queue = checkpoint.get(&rows::queue_row_key(uid, Table::Queue, &[]))?.unwrap_or_default();
    let queue = QueueRow::decode(queue).map_err(refusal)?;
    if queue.source.is_some() {
        return Err(refusal("a page of a subscription is damaged"));
    }
    let next_key = checkpoint.scrub(Some(key), 1)?.last_key.filter(|next| rows::is_same_table(key, next));
    let next_page = next_key.and_then(|next| rows::parse_page_key(&next));
    let end = next_page.map_or(queue.next_sequence, |(_, next_first)| next_first);
    // No message had a sequence that the topic has skipped.
    let end =
        queue.gaps.iter().map(|gap| gap.sequence_start).filter(|start| *start > first).fold(end, u64::min);
    Ok(replacement_page(first, end, &remains.bytes))
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::{Batch, Send, Settle, Transaction};

    use super::*;
    use crate::types::log_id;

    fn entry(settled_uids: &[QueueUid]) -> Entry {
        let settles: Vec<_> = settled_uids.iter().map(|&uid| Settle { uid, ..Settle::default() }).collect();
        let mut commands: Vec<_> =
            settles.iter().map(|one| CommandKind::Settle(one.clone()).into()).collect();
        let sends = vec![Send { uid: 1, ..Send::default() }];
        commands
            .push(CommandKind::Transaction(Transaction { settles, sends, ..Transaction::default() }).into());
        Entry { log_id: log_id(1, 1), payload: EntryPayload::Normal(Body::encode(&Batch::new(0, commands))) }
    }

    #[test]
    fn only_the_settles_of_a_damaged_queue_are_left_out_of_its_log() {
        let queues = DamagedQueues([1].into());
        let mut stripped = entry(&[1, 2]);
        assert!(queues.strip(&mut stripped));
        assert_eq!(stripped.payload, entry(&[2]).payload);
        assert!(!queues.strip(&mut stripped));
    }
}
