//! Checks every invariant of a queue's messages, for tests.
//!
//! It rebuilds each index, counter and hash sum from the slots alone, and compares them with the ones that
//! were maintained incrementally. The invariants are stated in the parent module and in `groups`.

use std::collections::{BTreeMap, BTreeSet};

use super::Messages;
use super::delayed::Delayed;
use super::delivery_history::DeliveryHistory;
use super::expiries::Expiries;
use super::fair_queue::Rounds;
use super::groups::{GroupOffer, NO_GROUP};
use super::overtaken::Overtaken;
use super::parked::Parked;
use super::rank::{Rank, RankSet};
use super::slot::{Slot, SlotState};
use crate::ids::{Sequence, Token};
use crate::invariants::ensure;
use crate::queue::collections::due::DueSet;
use crate::queue::collections::seq_map::{CHUNK, bit_of, bits};
use crate::queue::store::consumers::Consumers;
use crate::reply::Payload;

/// The contents that the indexes must have, recomputed from the messages.
#[derive(Default)]
struct Expected {
    ungrouped_ready: RankSet,
    group_heads: RankSet,
    reserved: BTreeMap<u64, BTreeSet<Rank>>,
    delayed: Delayed,
    overtaken: Overtaken,
    parked: Parked,
    leased: u64,
    fresh: u64,
}

impl Messages {
    /// Runs all checks: see [`crate::invariants::check`]. `is_evictable` says in which states a full queue
    /// may evict a message.
    pub(in crate::queue) fn check(
        &self,
        consumers: &Consumers,
        is_evictable: impl Fn(SlotState) -> bool,
    ) -> Result<(), String> {
        self.table.slots.check()?;
        self.leases.by_token.check()?;
        let first_evictable = self.table.slots.iter().find(|(_, slot)| is_evictable(slot.state));
        ensure(
            first_evictable.is_none_or(|(sequence, _)| sequence >= self.table.evictable_from),
            "a message that may be evicted is before the first one",
        )?;
        let ready_bytes: u64 = self.iter().map(|(_, slot)| slot.ready_bytes()).sum();
        ensure(ready_bytes == self.ready_bytes(), "bytes of ready messages are wrong")?;
        let body_bytes: u64 = self.iter().map(|(_, slot)| u64::from(slot.body_bytes)).sum();
        ensure(body_bytes == self.body_bytes(), "bytes of bodies are wrong")?;
        let mut expected = Expected::default();
        self.check_messages(&mut expected)?;
        self.check_chains(consumers, &mut expected)?;
        self.check_leases()?;
        self.check_side_tables()?;
        self.check_outbox()?;
        self.check_notes()?;
        self.check_yields()?;
        self.check_consumers(consumers, &expected)?;
        ensure(expected.ungrouped_ready == self.ungrouped_ready, "ungrouped ready messages are wrong")?;
        ensure(expected.group_heads == self.group_heads, "heads of groups are wrong")?;
        ensure(expected.delayed == *self.delayed, "delayed messages are wrong")?;
        ensure(expected.parked == *self.parked, "parked messages are wrong")?;
        ensure(expected.overtaken == *self.overtaken, "overtaken messages are wrong")?;
        ensure(expected.leased == self.leases.len(), "leased messages and leases differ in number")?;
        ensure(expected.fresh == self.table.fresh_count, "count of fresh messages is wrong")
    }

    /// Checks the per-message data that is kept outside the slots: expiries, fair-queue rounds and delivery
    /// history.
    fn check_side_tables(&self) -> Result<(), String> {
        let table = &self.table;
        let mut expiries = Expiries::default();
        let mut rounds = Rounds::default();
        let mut history = DeliveryHistory::default();
        table.rounds.reached_rows().into_iter().for_each(|row| rounds.put_reached(row));
        for (sequence, slot) in table.slots.iter() {
            if let Some(expires_ms) = table.expiries.of(sequence) {
                expiries.set(sequence, expires_ms, slot.state.ttl_runs() && self.offers());
            }
            if let Some(share) = table.rounds.share_of(sequence) {
                rounds.put(sequence, share);
            }
            let past = table.delivery_history.of(sequence).iter().cloned();
            past.for_each(|past| history.record(sequence, past));
        }
        ensure(expiries.is_same(&table.expiries), "times to live are wrong")?;
        ensure(rounds.has_unique_rounds() && rounds == table.rounds, "rounds of tenants are wrong")?;
        ensure(history == *table.delivery_history, "past deliveries are wrong")
    }

    /// Checks each message, and the totals of bytes, hashes and groups. Collects the expected indexes.
    fn check_messages(&self, expected: &mut Expected) -> Result<(), String> {
        let mut sum = 0_u64;
        let mut bytes = 0;
        let mut resident = 0;
        let mut unwritten = 0;
        let mut by_group: BTreeMap<u32, u64> = BTreeMap::new();
        for (number, chunk) in self.table.slots.chunks_from(0) {
            for at in bits(chunk.live()) {
                let sequence = number * CHUNK + at;
                let slot = &chunk.at(at).ok_or("a live position without a slot")?;
                ensure(
                    sequence >= self.start_sequence && sequence < self.next_sequence,
                    format_args!("message {sequence} is before the first sequence or behind the last"),
                )?;
                sum = sum.wrapping_add(slot.hash());
                bytes += u64::from(slot.payload_bytes);
                resident += if slot.spilled { 0 } else { u64::from(slot.payload_bytes) };
                let payload = self.payload(sequence, slot);
                let is_there = matches!(payload, Payload::Resident(payload) if payload.len() == slot.payload_bytes as usize);
                ensure(
                    slot.spilled || is_there,
                    format_args!("the payload of message {sequence} is not there"),
                )?;
                let is_written = chunk.meta.written & (1 << at) != 0 || slot.spilled;
                unwritten += if is_written { 0 } else { u64::from(slot.payload_bytes) };
                *by_group.entry(slot.group).or_default() += 1;
                let fresh = chunk.meta.fresh & bit_of(sequence) != 0;
                self.check_message(sequence, slot, fresh, expected)?;
            }
            ensure(
                !chunk.is_packed() || chunk.meta.payloads.present() == 0,
                format_args!("chunk {number}: packed, with payloads in memory"),
            )?;
            ensure(
                chunk.meta.fresh & !chunk.live() == 0,
                format_args!("chunk {number}: a fresh message is gone"),
            )?;
            ensure(
                chunk.meta.durable & !chunk.meta.written == 0,
                format_args!("chunk {number}: durable and not written"),
            )?;
            ensure(
                chunk.meta.state_rows & !chunk.meta.page_starts == 0,
                format_args!("chunk {number}: state without page"),
            )?;
        }
        let counts = [bytes, resident, unwritten];
        let counted = [self.table.bytes, self.table.resident_bytes, self.table.unwritten_bytes];
        ensure(counts == counted, format_args!("bytes are {counts:?}, counted {counted:?}"))?;
        ensure(sum == self.table.hash_sum, "sum of messages is wrong")?;
        by_group.remove(&NO_GROUP);
        for (index, count) in &by_group {
            let group = self.groups.slots.get(*index as usize).ok_or("a message of an unknown group")?;
            ensure(
                group.message_count == *count && self.groups.find(&group.key, group.key_hash) == Some(*index),
                format_args!("group {index} is wrong"),
            )?;
        }
        ensure(by_group.len() as u64 == self.groups.count(), "a group without messages")
    }

    fn check_message(
        &self,
        sequence: Sequence,
        slot: &Slot,
        fresh: bool,
        expected: &mut Expected,
    ) -> Result<(), String> {
        let is_ungrouped = self.chain_of(slot.group).is_none();
        if !self.offers() {
            if let Some(until) = slot.until().filter(|_| self.schedule_mark(sequence).is_held()) {
                expected.delayed.insert_marked(until, sequence, self.schedule_mark(sequence));
            }
            return ensure(
                !fresh && (slot.state == SlotState::Ready || slot.due_ms().is_some()),
                format_args!("message {sequence} of a topic is offered"),
            );
        }
        let ready = slot.state == SlotState::Ready;
        let rank = self.table.rounds.rank(sequence, slot);
        ensure(
            !fresh || (is_ungrouped && ready && rank.is_plain()),
            format_args!("message {sequence} is fresh and may not be"),
        )?;
        expected.fresh += u64::from(fresh);
        if slot.is_overtaken() {
            let chain_id = self.chain_of(slot.group).ok_or("an overtaken message has no group")?;
            expected.overtaken.insert(chain_id, sequence, ready);
        }
        match slot.state {
            SlotState::Ready if is_ungrouped && !fresh => {
                expected.ungrouped_ready.insert(rank);
            }
            SlotState::Ready => {}
            SlotState::Delayed | SlotState::DelayedByWallClock => {
                let until = slot.until().ok_or("a delayed message waits for nothing")?;
                expected.delayed.insert_marked(until, sequence, self.schedule_mark(sequence));
            }
            SlotState::Parked => {
                expected.parked.insert(sequence, slot.payload_bytes, slot.park_reason());
            }
            // `check_outbox` checks these.
            SlotState::Leaving => {}
            SlotState::Leased => {
                expected.leased += 1;
                let lease = self.leases.get(slot.state_value);
                ensure(
                    lease.is_some_and(|lease| lease.sequence == sequence),
                    format_args!("message {sequence} is leased under a token that is not its own"),
                )?;
            }
        }
        Ok(())
    }

    /// Checks the chain (the linked list of messages) of each ordering group, and which of its messages is
    /// offered.
    fn check_chains(&self, consumers: &Consumers, expected: &mut Expected) -> Result<(), String> {
        let mut chains: BTreeMap<u32, Vec<(Sequence, Slot)>> = BTreeMap::new();
        for (sequence, slot) in self.table.slots.iter() {
            if let Some(chain_id) = self.chain_of(slot.group).filter(|_| !self.is_leased_apart(&slot)) {
                chains.entry(chain_id).or_default().push((sequence, slot));
            }
        }
        self.check_urgent(&chains)?;
        for (index, chain) in &chains {
            match self.held_by(consumers, *index).or_else(|| self.loose_holder(consumers, *index)) {
                None => self.check_chain(consumers, *index, chain, expected)?,
                Some(holder) => self.check_held_chain(consumers, *index, holder, chain, expected)?,
            }
        }
        for (index, group) in (0_u32..).zip(&self.groups.slots) {
            let stored = &group.chain;
            let empty = stored.head == 0
                && stored.leased == 0
                && !stored.holds_overtaken
                && stored.registered_offer == GroupOffer::Nothing;
            ensure(
                chains.contains_key(&index) || empty,
                format_args!("chain {index} without messages is not empty"),
            )?;
        }
        Ok(())
    }

    fn check_links(&self, index: u32, chain: &[(Sequence, Slot)]) -> Result<(), String> {
        let stored = self.groups.chain(index);
        let sequences: Vec<Sequence> = chain.iter().map(|(sequence, _)| *sequence).collect();
        let mut linked = Vec::new();
        let mut at = stored.head;
        let mut before = 0;
        while let Some(slot) = self.get(at) {
            ensure(
                slot.prev == before && linked.len() <= chain.len(),
                format_args!("chain {index} has a wrong link"),
            )?;
            linked.push(at);
            before = at;
            at = slot.next;
        }
        ensure(linked == sequences && stored.tail == before, format_args!("chain {index} misses a message"))
    }

    /// Checks a chain that is reserved for `holder` by a hold or a group mode. Its leases may be anywhere in
    /// it.
    fn check_held_chain(
        &self,
        consumers: &Consumers,
        index: u32,
        holder: u64,
        all: &[(Sequence, Slot)],
        expected: &mut Expected,
    ) -> Result<(), String> {
        let stored = self.groups.chain(index);
        let (overtaken, chain): (Vec<_>, Vec<_>) =
            all.iter().copied().partition(|(_, slot)| slot.is_overtaken());
        self.check_links(index, &chain)?;
        let leased = all.iter().filter(|(_, slot)| slot.state == SlotState::Leased);
        let holders = leased.map(|(_, slot)| self.leases.get(slot.state_value).map(|lease| lease.consumer));
        ensure(
            holders.eq(std::iter::repeat_n(Some(holder), stored.leased as usize)) && !stored.holds_overtaken,
            format_args!("held chain {index}: leases are wrong"),
        )?;
        let unleased = chain.iter().find(|(_, slot)| slot.state != SlotState::Leased);
        let due = overtaken.iter().find(|(_, slot)| slot.state == SlotState::Ready);
        let next = unleased.into_iter().chain(due).min_by_key(|(sequence, _)| *sequence);
        let next = next.filter(|(_, slot)| slot.state == SlotState::Ready);
        let rank = next.map(|(sequence, slot)| self.table.rounds.rank(*sequence, slot));
        let rank = match consumers.get(holder).filter(|one| one.hold.is_none()) {
            Some(one) if one.is_group_full(stored.leased) => None,
            Some(one) if one.group_mode.lets_pass() => {
                rank.map(|next| self.expected_urgent(all, next).unwrap_or(next))
            }
            _ => rank,
        };
        expected.reserved.entry(holder).or_default().extend(rank);
        let offer = rank.map_or(GroupOffer::Nothing, |rank| GroupOffer::Reserved(holder, rank));
        ensure(
            stored.first_unleased == unleased.map_or(0, |(sequence, _)| *sequence)
                && stored.registered_offer == offer,
            format_args!("held chain {index}: next message is wrong"),
        )
    }

    /// Checks an ordinary chain, whose leases must be a prefix and belong to one consumer.
    fn check_chain(
        &self,
        consumers: &Consumers,
        index: u32,
        all: &[(Sequence, Slot)],
        expected: &mut Expected,
    ) -> Result<(), String> {
        let stored = self.groups.chain(index);
        let (overtaken, chain): (Vec<_>, Vec<_>) =
            all.iter().copied().partition(|(_, slot)| slot.is_overtaken());
        let leased_overtaken =
            overtaken.iter().find(|(_, slot)| slot.state == SlotState::Leased).map(|(_, slot)| *slot);
        self.check_links(index, &chain)?;
        let mut leased: Vec<Slot> =
            chain.iter().map(|(_, slot)| *slot).take_while(|slot| slot.state == SlotState::Leased).collect();
        let leased_count = all.iter().filter(|(_, slot)| slot.state == SlotState::Leased).count();
        let offer = chain.get(leased.len()).copied();
        leased.extend(leased_overtaken);
        ensure(
            leased.len() == leased_count,
            format_args!("chain {index}: a lease behind a message without one"),
        )?;
        ensure(
            stored.holds_overtaken == leased_overtaken.is_some()
                && (!stored.holds_overtaken || leased_count == 1),
            format_args!("chain {index}: an overtaken message is not leased alone"),
        )?;
        ensure(
            leased.len() == stored.leased as usize,
            format_args!("chain {index}: count of leases is wrong"),
        )?;
        let held = |slot: &Slot| {
            self.leases.get(slot.state_value).is_some_and(|lease| lease.consumer == stored.holder)
        };
        ensure(leased.iter().all(held), format_args!("chain {index} has two holders"))?;
        ensure(
            stored.first_unleased == offer.map_or(0, |(sequence, _)| sequence),
            format_args!("chain {index}: next message is wrong"),
        )?;
        let due = overtaken.into_iter().find(|(_, slot)| slot.state == SlotState::Ready);
        // The next message is the earlier one of the first ready overtaken one and the first unleased one of
        // the chain.
        let next = due.filter(|(due, _)| offer.is_none_or(|(offer, _)| *due < offer)).or(offer);
        let offer_now = match next {
            _ if consumers.get(stored.holder).is_some_and(|one| one.is_group_full(stored.leased)) => {
                GroupOffer::Nothing
            }
            Some((sequence, slot)) if slot.state == SlotState::Ready && leased.is_empty() => {
                let rank = self.table.rounds.rank(sequence, &slot);
                expected.group_heads.insert(rank);
                GroupOffer::Unreserved(rank)
            }
            Some((sequence, slot))
                if slot.state == SlotState::Ready && !slot.is_overtaken() && !stored.holds_overtaken =>
            {
                let rank = self.table.rounds.rank(sequence, &slot);
                expected.reserved.entry(stored.holder).or_default().insert(rank);
                GroupOffer::Reserved(stored.holder, rank)
            }
            _ => GroupOffer::Nothing,
        };
        ensure(
            offer_now == stored.registered_offer,
            format_args!("the next message of chain {index} is registered wrongly"),
        )
    }

    fn check_leases(&self) -> Result<(), String> {
        let mut deadlines = DueSet::default();
        let mut sum = 0_u64;
        for (token, lease) in self.leases.by_token.iter() {
            ensure(token < self.leases.next_token, format_args!("token {token} was never given"))?;
            let slot = self.get(lease.sequence);
            let own = slot.is_some_and(|slot| {
                slot.state == SlotState::Leased
                    && slot.state_value == token
                    && slot.payload_bytes == lease.payload_bytes
            });
            ensure(own, format_args!("lease {token} without its message"))?;
            let may_wait = !lease.has_waiting_ack() || self.has_earlier_in_group(lease.sequence);
            ensure(may_wait, format_args!("the ack of lease {token} waits for nothing"))?;
            deadlines.insert(lease.deadline_ms, token);
            sum = sum.wrapping_add(lease.hash(token));
        }
        let waiting_acks = self.leases.by_token.iter().filter(|(_, lease)| lease.has_waiting_ack()).count();
        ensure(waiting_acks == self.leases.waiting_acks as usize, "count of waiting acks is wrong")?;
        ensure(sum == self.leases.hash_sum, "sum of leases is wrong")?;
        ensure(deadlines == self.leases.deadlines, "deadlines are wrong")
    }

    /// Checks each consumer's list of leases, its counters and its reserved messages against the leases.
    fn check_consumers(&self, consumers: &Consumers, expected: &Expected) -> Result<(), String> {
        let mut tokens_by_consumer: BTreeMap<u64, Vec<Token>> = BTreeMap::new();
        for (token, lease) in self.leases.by_token.iter() {
            tokens_by_consumer.entry(lease.consumer).or_default().push(token);
        }
        for number in tokens_by_consumer.keys() {
            ensure(consumers.get(*number).is_some(), format_args!("leases of unknown consumer {number}"))?;
        }
        for (number, consumer) in consumers.iter() {
            let tokens = tokens_by_consumer.remove(&number).unwrap_or_default();
            let walked: Vec<Token> = self
                .leases
                .chain(consumer.first_lease)
                .map(|(token, _)| token)
                .take(tokens.len() + 1)
                .collect();
            ensure(walked == tokens, format_args!("chain of consumer {number} is wrong"))?;
            ensure(
                consumer.last_lease == tokens.last().copied().unwrap_or(0),
                format_args!("chain of consumer {number} ends wrong"),
            )?;
            let bytes: u64 = self
                .leases
                .chain(consumer.first_lease)
                .map(|(_, lease)| u64::from(lease.payload_bytes))
                .sum();
            ensure(
                consumer.in_flight as usize == tokens.len() && consumer.in_flight_bytes == bytes,
                format_args!("leases of consumer {number} are counted wrong"),
            )?;
            let suspects =
                self.leases.chain(consumer.first_lease).filter(|(_, lease)| lease.is_suspect()).count();
            ensure(
                consumer.suspects as usize == suspects,
                format_args!("suspects of consumer {number} are counted wrong"),
            )?;
            let own = expected.reserved.get(&number).cloned().unwrap_or_default();
            ensure(
                own == consumer.reserved,
                format_args!("reserved messages of consumer {number} are wrong"),
            )?;
        }
        Ok(())
    }
}
