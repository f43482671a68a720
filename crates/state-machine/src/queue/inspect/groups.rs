//! Lists ordering groups: all of them page by page, or the oldest.
//!
//! No index orders groups by age, because every ack would have to update it. No entry can be applied during a
//! read, so each read does only a bounded part of the search.

use std::collections::BTreeSet;

use crate::limits::{GROUP_STEPS_MAX, PEEK_STEPS_MAX};
use crate::machine::{GroupInfo, GroupPage};
use crate::queue::Queue;
use crate::queue::store::messages::{Group, NO_GROUP, STRICT_GROUP};

impl Queue {
    pub(super) fn group_count(&self) -> u64 {
        if self.settings().ignore_groups { 0 } else { self.messages.groups().count() }
    }

    /// A page of the groups that have messages (of a subscription: only messages that it has pulled), in an
    /// order that changes do not disturb; `after` is from the page before.
    pub(crate) fn group_page(&self, after: Option<u64>, count_max: usize) -> GroupPage {
        if self.settings().strict {
            return GroupPage { groups: self.strict_group().into_iter().collect(), next: None };
        }
        let mut page = GroupPage::default();
        if self.settings().ignore_groups {
            return page;
        }
        let mut last = None;
        for (hash, first) in self.messages.groups().hashes_after(after) {
            if page.groups.len() >= count_max {
                page.next = last;
                break;
            }
            let same_hash = self.messages.groups().iter_same_hash(first);
            page.groups.extend(same_hash.map(|(chain_id, group)| self.group_info(chain_id, group)));
            last = Some(hash);
        }
        page
    }

    /// The oldest groups, if the first messages show them. They do unless a few groups have most messages.
    pub(crate) fn oldest_groups_at_front(&self, count_max: usize) -> Option<Vec<GroupInfo>> {
        if self.settings().strict {
            return Some(self.strict_group().into_iter().collect());
        }
        let groups = self.messages.groups();
        let count = self.group_count().min(count_max as u64) as usize;
        let mut seen = BTreeSet::new();
        let front = self.messages.iter().take(PEEK_STEPS_MAX).map(|(_, slot)| slot.group);
        let oldest: Vec<u32> =
            front.filter(|index| *index != NO_GROUP && seen.insert(*index)).take(count).collect();
        (oldest.len() == count)
            .then(|| oldest.into_iter().map(|index| self.group_info(index, groups.get(index))).collect())
    }

    /// The oldest of the next [`GROUP_STEPS_MAX`] groups, in the order of [`Self::group_page`].
    pub(crate) fn oldest_groups_after(&self, after: Option<u64>, count_max: usize) -> GroupPage {
        if self.settings().strict || self.settings().ignore_groups {
            return self.group_page(after, count_max);
        }
        let groups = self.messages.groups();
        let mut hashes = groups.hashes_after(after);
        let mut last = None;
        let mut by_age = Vec::new();
        for (hash, first) in hashes.by_ref().take(GROUP_STEPS_MAX) {
            let first_of = |index| self.messages.of_chain(index, 0).next().map(|(sequence, _)| sequence);
            by_age.extend(groups.iter_same_hash(first).map(|(index, _)| (first_of(index), index)));
            last = Some(hash);
        }
        by_age.sort_unstable();
        let oldest =
            by_age.into_iter().take(count_max).map(|(_, index)| self.group_info(index, groups.get(index)));
        GroupPage { groups: oldest.collect(), next: hashes.next().and(last) }
    }

    fn group_info(&self, index: u32, group: &Group) -> GroupInfo {
        let chain = &group.chain;
        let oldest = self.messages.of_chain(index, 0).next();
        GroupInfo {
            key: group.key.clone(),
            message_count: group.message_count,
            leased_count: u64::from(chain.leased),
            first_sequence: oldest.map_or(0, |(sequence, _)| sequence),
            oldest_enqueued_ms: oldest.map_or(0, |(_, slot)| slot.enqueued_ms),
            holder: self.holder(self.messages.held_by(&self.consumers, index).unwrap_or(chain.holder)),
        }
    }

    /// The whole queue as one group, if it has messages.
    fn strict_group(&self) -> Option<GroupInfo> {
        let message_count = self.messages.len();
        let (chain_id, whole) = self.messages.groups().iter_same_hash(STRICT_GROUP).next()?;
        let whole = self.group_info(chain_id, whole);
        (message_count > 0).then_some(GroupInfo { message_count, ..whole })
    }
}
