//! Order without tokens: a consumer of a gateway gets new messages in the order in which they were sent, and
//! a message that comes again says so.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use crate::history::{Function, Index, Op};

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("stream-order");
    for queue in index.driven_queues() {
        let sends: BTreeMap<_, _> = index.of(queue, Function::Enqueue).map(|op| (op.value, op)).collect();
        for (stream, deliveries) in index.streams(queue) {
            let new = deliveries.iter().filter(|op| op.facts.again.is_none());
            let sent: Vec<&Op> = new.filter_map(|op| sends.get(&op.value).copied()).collect();
            in_order(&format!("stream {stream} of {queue}"), &sent, &mut finding);
            finding.count("deliveries", sent.len());
        }
        let mut seen = BTreeSet::new();
        let new =
            index.deliveries(queue).filter(|op| op.facts.attempt == Some(1) && op.facts.again.is_none());
        for value in new.filter_map(|op| op.value).filter(|value| !seen.insert(*value)) {
            finding.fault(format!("duplicated: {value} of {queue} came twice as a new message"));
        }
    }
    finding
}

/// Takes the sends in the order of their deliveries. One of unknown outcome may arrive at any later time.
fn in_order(place: &str, sends: &[&Op], finding: &mut Finding) {
    let mut latest: Option<&Op> = None;
    let mut of_producer: BTreeMap<u64, &Op> = BTreeMap::new();
    for send in sends {
        let before = send.facts.producer.and_then(|producer| of_producer.insert(producer, send));
        let by_producer = before.filter(|other| send.is_ok() && other.facts.place > send.facts.place);
        if let Some(other) = latest.filter(|other| other.began > send.ended).or(by_producer) {
            finding
                .fault(format!("{place}: {:?} was sent after {:?}, and came first", other.value, send.value));
        }
        latest = latest.filter(|other| other.began > send.began).or(Some(send));
    }
}

#[cfg(test)]
mod tests {
    use crate::check::history_builder::HistoryBuilder;
    use crate::history::{Facts, Function, Kind};

    #[test]
    fn a_stream_keeps_the_order_of_confirmed_sends() {
        let mut story = HistoryBuilder::driven("plain");
        story.done(Function::Enqueue, Some(3), Kind::Info, Facts::default()).sent(1, 1).sent(2, 2);
        story.clone().streamed(1, &[2, 3]).streamed(2, &[1]).valid("stream-order");
        story.streamed(1, &[2, 3, 1]).finds("stream-order", "came first");
    }

    #[test]
    fn sends_at_the_same_time_have_an_order_only_within_a_producer() {
        let swapped = |producers: [u64; 2]| {
            let mut story = HistoryBuilder::driven("log");
            let open = [0, 1].map(|place| {
                let producer = Some(producers[place as usize]);
                let facts = Facts { producer, place: Some(place), ..Facts::default() };
                story.begin(Function::Enqueue, Some(place), facts)
            });
            for send in open {
                story.end(send, Kind::Ok, None, Facts::default());
            }
            story.streamed(1, &[1, 0]).clone()
        };
        swapped([7, 8]).valid("stream-order");
        swapped([7, 7]).finds("stream-order", "came first");
    }

    #[test]
    fn a_message_is_new_only_once() {
        let mut story = HistoryBuilder::driven("plain");
        let again = Facts { again: Some(1), ..Facts::default() };
        story.sent(1, 1).delivered(1, 1, 1, 1).delivered_as(1, 1, 2, 1, again).valid("stream-order");
        story.delivered(1, 1, 3, 1).finds("stream-order", "duplicated");
    }
}
