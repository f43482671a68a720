//! Rebuilds what a checkpoint does not store: the *chain* (linked list of messages) of each ordering group,
//! and the indexes of ready messages. It also rejects leases that contradict the order of their group.

use super::Messages;
use super::groups::NO_GROUP;
use super::slot::{Slot, SlotState};
use crate::ids::{Sequence, Token};
use crate::invariants::ensure;
use crate::machine::LoadError;
use crate::queue::collections::seq_map::{CHUNK, bits};
use crate::queue::store::consumers::Consumers;

/// Linking unpacks chunks. When this many are unpacked they are packed again, to bound the memory of a load.
const RELINKED_CHUNKS_MAX: usize = 256;

/// The progress of building the chains, which can be done in several steps.
#[derive(Default)]
pub(super) struct ChainProgress {
    next_chunk: u64,
    /// Overtaken messages that are leased, as (chain, sequence, token). They are added after all chains are
    /// linked.
    leased_overtaken: Vec<(u32, Sequence, Token)>,
    failure: Option<LoadError>,
}

impl Messages {
    /// Links the next `count` chunks: one step of [`Self::build_chains`]. An error is kept in `progress`
    /// until the end.
    pub(super) fn link_chunks(
        &mut self,
        consumers: &mut Consumers,
        progress: &mut ChainProgress,
        count: usize,
    ) {
        if !self.offers() {
            return;
        }
        for _ in 0..count {
            let next = self.table.slots.chunks_from(progress.next_chunk).next().map(|(number, _)| number);
            let Some(number) = next.filter(|_| progress.failure.is_none()) else { return };
            if self.table.relinked_chunks.len() >= RELINKED_CHUNKS_MAX {
                self.pack_relinked();
            }
            progress.failure = self.link_chunk(consumers, number, progress).err();
            progress.next_chunk = number + 1;
        }
    }

    fn link_chunk(
        &mut self,
        consumers: &mut Consumers,
        number: u64,
        progress: &mut ChainProgress,
    ) -> Result<(), LoadError> {
        let is_strict = self.chain_of(NO_GROUP).is_some();
        let Some(chunk) = self.table.slots.chunk_mut(number) else { return Ok(()) };
        let live = chunk.live();
        // Fast path: all messages of the chunk are fresh, so it need not be unpacked. Any rounds or changed
        // headers would be in a state row.
        if !is_strict && chunk.meta.state_rows == 0 && chunk.columns().is_some_and(Slot::are_plain) {
            chunk.meta.fresh = live;
            self.table.fresh_count += u64::from(live.count_ones());
            return Ok(());
        }
        for sequence in bits(live).map(|position| number * CHUNK + position) {
            let Some(slot) = self.table.get(sequence) else { continue };
            match self.chain_of(slot.group) {
                None if slot.state == SlotState::Ready => self.offer_loaded(sequence, &slot),
                None => {}
                Some(chain_id) if slot.is_overtaken() => {
                    self.overtaken.insert(chain_id, sequence, slot.state == SlotState::Ready);
                    if slot.state == SlotState::Ready {
                        self.list_urgent(chain_id, sequence, &slot);
                    } else if slot.state == SlotState::Leased && !self.is_leased_apart(&slot) {
                        progress.leased_overtaken.push((chain_id, sequence, slot.state_value));
                    }
                }
                Some(chain_id) => self.link_loaded(consumers, chain_id, sequence)?,
            }
        }
        Ok(())
    }

    /// Links all remaining chunks, and registers the next message of every group.
    pub(super) fn build_chains(
        &mut self,
        consumers: &mut Consumers,
        mut progress: ChainProgress,
    ) -> Result<(), LoadError> {
        self.link_chunks(consumers, &mut progress, usize::MAX);
        progress.failure.map_or(Ok(()), Err)?;
        self.pack_relinked();
        for (chain_id, sequence, token) in progress.leased_overtaken {
            let holder = self.leases.get(token).map_or(0, |lease| lease.consumer);
            let is_alone = self.groups.chain(chain_id).leased == 0;
            let may_have_it =
                self.only_holder(consumers, chain_id, holder).map_or(is_alone, |only| only == holder);
            ensure(may_have_it, "an overtaken message is not leased alone")?;
            self.lease_overtaken(consumers, chain_id, sequence, holder);
        }
        for chain_id in self.overtaken.chain_ids() {
            self.refresh_offer(consumers, chain_id);
        }
        Ok(())
    }

    /// The consumer that must have all leases of a chain, if a hold or `holder`'s group mode lets leases be
    /// anywhere in it. `None` for an ordinary chain.
    fn only_holder(&self, consumers: &Consumers, chain_id: u32, holder: u64) -> Option<u64> {
        let chain = self.groups.chain(chain_id);
        let first = if chain.leased == 0 { holder } else { chain.holder };
        self.held_by(consumers, chain_id).or(consumers.group_mode(holder).keeps_leases().then_some(first))
    }

    /// Offers a loaded ready message that has no group.
    fn offer_loaded(&mut self, sequence: Sequence, slot: &Slot) {
        match self.table.rounds.rank(sequence, slot) {
            // A message with changed headers must not be part of a run: a receive counts those bytes only for
            // a run's first message.
            rank if rank.is_plain() && self.header_changes(sequence).is_none() => {
                self.table.set_fresh(sequence)
            }
            rank => self.ungrouped_ready.insert(rank),
        }
    }

    /// Appends a loaded message to the chain of its group, and counts its lease if it has one.
    fn link_loaded(
        &mut self,
        consumers: &mut Consumers,
        chain_id: u32,
        sequence: Sequence,
    ) -> Result<(), LoadError> {
        let slot = self.table.get(sequence).filter(|slot| slot.state == SlotState::Leased);
        let Some(token) = slot.map(|slot| slot.state_value) else {
            self.append_to_chain(consumers, chain_id, sequence);
            return Ok(());
        };
        let holder = self.leases.get(token).map_or(0, |lease| lease.consumer);
        let chain = self.groups.chain(chain_id);
        ensure(slot.is_none_or(|slot| !self.is_leased_apart(&slot)), "a lease is apart, and in its chain")?;
        if let Some(only) = self.only_holder(consumers, chain_id, holder) {
            ensure(only == holder, "a held group with a lease of another consumer")?;
            let first_unleased = chain.first_unleased;
            self.append_to_chain(consumers, chain_id, sequence);
            self.add_chain_lease(consumers, chain_id, first_unleased, holder);
            return Ok(());
        }
        ensure(chain.first_unleased == 0, "a leased message behind one of its group that is not leased")?;
        ensure(chain.leased == 0 || chain.holder == holder, "one group with two holders")?;
        self.append_to_chain(consumers, chain_id, sequence);
        self.add_chain_lease(consumers, chain_id, 0, holder);
        Ok(())
    }
}
