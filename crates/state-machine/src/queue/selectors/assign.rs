//! `AssignSelected`: leases the messages that the leader has matched against consumers' selectors. The
//! leader's choice is only a hint, so all rules for a lease are checked again here.

use crate::command::{AssignSelected, SelectedMessages};
use crate::ids::Sequence;
use crate::limits::{PULLS_PER_COMMAND_MAX, SELECTED_PER_COMMAND_MAX};
use crate::queue::collections::run::Run;
use crate::queue::store::messages::{Rank, SlotState};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Rejection, Reply};

impl Queue {
    /// Whether a stream with a selector has room.
    #[inline]
    pub(crate) fn is_selecting(&self) -> bool {
        self.consumers.any_selecting()
    }

    pub(crate) fn assign_selected(
        &mut self,
        context: &mut ApplyContext<'_>,
        command: &AssignSelected,
    ) -> Reply {
        let count: usize = command.streams.iter().map(|stream| stream.sequences.len().max(1)).sum();
        if count > SELECTED_PER_COMMAND_MAX {
            let text = format!("{count} sequences, at most {SELECTED_PER_COMMAND_MAX}");
            return Reply::Rejected(Rejection::Invalid(text));
        }
        let mut budget = PULLS_PER_COMMAND_MAX;
        self.pull_through(context, Sequence::MAX, &mut budget);
        if !self.is_fair() {
            command.streams.iter().for_each(|stream| self.deliver_selected(context, stream));
        }
        self.assign_seen(context, command.unseen_from);
        Reply::Done
    }

    fn deliver_selected(&mut self, context: &mut ApplyContext<'_>, selected: &SelectedMessages) {
        let Ok(number) = self.attached_stream(selected.consumer, selected.incarnation) else { return };
        let mode = self.consumers.group_mode(number);
        let is_outranked = self.consumers.is_selector_outranked(number);
        for &sequence in &selected.sequences {
            let ready = self.messages.get(sequence).filter(|slot| slot.state == SlotState::Ready);
            let Some(slot) = ready.filter(|_| self.may_receive_named(sequence, Some(number), true, mode))
            else {
                continue;
            };
            let stream = self.consumers.get(number).filter(|stream| stream.options.selective);
            let rank = Rank::new(slot.priority(), 0, sequence);
            if is_outranked && stream.is_some_and(|stream| !stream.reserved.contains(&rank)) {
                continue;
            }
            let fits = stream.is_some_and(|stream| stream.fits(slot.payload_bytes));
            if !fits || !self.may_receive(Some(number), context.now_ms) {
                return;
            }
            self.deliver_to_streams(context, Run::of(sequence), |all, _| Some((number, all.get(number)?)));
        }
    }

    /// The part of a run, which begins at `first`, that streams without a selector may get now.
    #[cold]
    pub(in crate::queue) fn seen_part(&self, run: Run, first: Rank, unseen_from: Sequence) -> Option<Run> {
        if first.sequence() < unseen_from {
            return Some(run.below(unseen_from));
        }
        // Otherwise a steady flow of higher priorities would hold back the messages that the leader has seen
        // forever.
        let mut behind = (self.messages.lowest_priority()..first.priority())
            .filter_map(|lower| self.messages.first_unreserved_of(lower));
        behind.any(|rank| rank.sequence() < unseen_from).then_some(run)
    }
}
