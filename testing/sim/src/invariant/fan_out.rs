//! Fan-out: a confirmed publish reaches every existing subscription that it matches, once, and no other. One
//! with an unknown outcome reaches all of them or none. The queue of a binding gets each message once, in the
//! topic's order.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{Attributes, EventKind, FanOutEvent, History, Outcome, PublishResult, is_match};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let mut topic = Topic::default();
    for event in &history.events {
        if let EventKind::FanOut(event) = &event.kind {
            topic.take(event)?;
        }
    }
    if index.drained { topic.complete() } else { Ok(()) }
}

#[derive(Default)]
struct Subscription {
    is_created: bool,
    is_delete_requested: bool,
    /// Messages that were confirmed before the creation of this subscription was requested.
    earlier_messages: BTreeSet<u64>,
    /// Messages that it must get, since it certainly existed when they were published.
    expected_messages: BTreeSet<u64>,
    message_by_sequence: BTreeMap<u64, u64>,
    sequence_by_message: BTreeMap<u64, u64>,
}

#[derive(Default)]
struct Topic {
    subscriptions: BTreeMap<u64, Subscription>,
    messages: BTreeMap<u64, (Attributes, Outcome<PublishResult>)>,
}

impl Topic {
    fn take(&mut self, event: &FanOutEvent) -> Result<(), String> {
        match event {
            FanOutEvent::CreateRequested { subscription } => {
                let known = self.messages.iter().filter(|(_, (_, end))| end.known().is_some());
                let before = known.map(|(message, _)| *message).collect();
                let new = Subscription { earlier_messages: before, ..Subscription::default() };
                self.subscriptions.entry(*subscription).or_insert(new);
            }
            FanOutEvent::Created { subscription } => self.subscription(*subscription)?.is_created = true,
            FanOutEvent::Rewinding { subscription } => {
                self.subscription(*subscription)?.earlier_messages.clear()
            }
            FanOutEvent::Rewound { subscription } => {
                let taken = self.messages.iter().filter(|(_, (look, _))| is_match(*subscription, *look));
                let taken: Vec<u64> = taken.map(|(message, _)| *message).collect();
                self.subscription(*subscription)?.expected_messages.extend(taken);
            }
            FanOutEvent::DeleteRequested { subscription } => {
                self.subscription(*subscription)?.is_delete_requested = true
            }
            FanOutEvent::Published { message, attributes: look, end } => {
                return self.published(*message, *look, end);
            }
            FanOutEvent::Delivered { subscription, message, sequence } => {
                self.check_sequence(*subscription, *message, *sequence)?;
                return self.delivered(*subscription, *message, *sequence);
            }
            FanOutEvent::Forwarded { binding, message, sequence } => {
                self.delivered(*binding, *message, *sequence)?;
                return self.in_order(*binding);
            }
        }
        Ok(())
    }

    fn subscription(&mut self, number: u64) -> Result<&mut Subscription, String> {
        self.subscriptions
            .get_mut(&number)
            .ok_or_else(|| format!("subscription {number} was never asked for"))
    }

    fn published(
        &mut self,
        message: u64,
        look: Attributes,
        end: &Outcome<PublishResult>,
    ) -> Result<(), String> {
        self.messages.insert(message, (look, end.clone()));
        let mut certain = 0;
        let mut is_certain = true;
        for (number, subscription) in &mut self.subscriptions {
            if subscription.is_created && !subscription.is_delete_requested && is_match(*number, look) {
                subscription.expected_messages.insert(message);
                certain += 1;
            }
            is_certain &= subscription.is_created && !subscription.is_delete_requested;
        }
        match end.known() {
            Some(known) if is_certain && known.matched != certain => Err(format!(
                "message {message} matched {}, and {certain} subscriptions take it",
                known.matched
            )),
            _ => Ok(()),
        }
    }

    /// A message has the same sequence in a subscription as in its topic.
    fn check_sequence(&self, number: u64, message: u64, sequence: u64) -> Result<(), String> {
        let known = self.messages.get(&message).and_then(|(_, end)| end.known());
        match known.filter(|known| known.sequence != sequence) {
            Some(known) => Err(format!(
                "subscription {number}, message {message} at {sequence}: confirmed at {}",
                known.sequence
            )),
            None => Ok(()),
        }
    }

    /// A queue gets the messages of a binding in the topic's order.
    fn in_order(&mut self, number: u64) -> Result<(), String> {
        let known = |message: &u64| Some(self.messages.get(message)?.1.known()?.sequence);
        let Some(binding) = self.subscriptions.get(&number) else { return Ok(()) };
        let places =
            binding.message_by_sequence.iter().filter_map(|(place, message)| Some((place, known(message)?)));
        let places: Vec<(&u64, u64)> = places.collect();
        match places.windows(2).find(|pair| pair[0].1 >= pair[1].1) {
            Some(pair) => Err(format!(
                "binding {number}: message {} of the topic is at {}, and {} at {}",
                pair[0].1, pair[0].0, pair[1].1, pair[1].0
            )),
            None => Ok(()),
        }
    }

    fn delivered(&mut self, number: u64, message: u64, sequence: u64) -> Result<(), String> {
        let place = format!("subscription {number}, message {message} at {sequence}");
        let Some((look, end)) = self.messages.get(&message).cloned() else {
            return Err(format!("{place}: never published"));
        };
        if !is_match(number, look) {
            return Err(format!("{place}: it does not take {look:?}"));
        }
        if let Outcome::Refused(why) = &end {
            return Err(format!("{place}: it was refused: {why}"));
        }
        let subscription = self.subscription(number)?;
        if subscription.earlier_messages.contains(&message) {
            return Err(format!("{place}: published before there was such a subscription"));
        }
        let before = subscription.message_by_sequence.insert(sequence, message);
        if before.is_some_and(|before| before != message) {
            return Err(format!("{place}: message {before:?} is there"));
        }
        let before = subscription.sequence_by_message.insert(message, sequence);
        if before.is_some_and(|before| before != sequence) {
            return Err(format!("{place}: it was at {before:?}"));
        }
        Ok(())
    }

    /// Everything was consumed, so no subscription may lack a message that it must get.
    fn complete(&self) -> Result<(), String> {
        for (message, (look, end)) in &self.messages {
            let due = self.subscriptions.iter().filter(|(_, subscription)| {
                subscription.expected_messages.contains(message) && !subscription.is_delete_requested
            });
            let (got, missed): (Vec<_>, Vec<_>) =
                due.partition(|(_, subscription)| subscription.sequence_by_message.contains_key(message));
            let numbers =
                |all: &[(&u64, &Subscription)]| all.iter().map(|(number, _)| **number).collect::<Vec<_>>();
            let must = matches!(end, Outcome::Known(_)) || !got.is_empty();
            if must && !missed.is_empty() {
                return Err(format!(
                    "message {message} ({look:?}, {end:?}) reached subscriptions {:?} and not {:?}",
                    numbers(&got),
                    numbers(&missed)
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
