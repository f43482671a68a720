//! Adds up the counters of all gateways, and gives them RabbitMQ's names.

use serde_json::Value;

use super::call::Call;
use super::peers::{self, Question};
use super::rates::with_rate;
use crate::statistics::{Event, Figures, Shares, Subject};

/// Subjects of one question, which keeps it below the 4 MiB that a node relays.
const SUBJECTS_MAX: usize = 1_000;

/// The name of a member, and the events that it counts.
type Member = (&'static str, &'static [Event]);

const DELIVERIES: [Member; 5] = [
    ("deliver", &[Event::ConsumeManualAck]),
    ("deliver_no_ack", &[Event::ConsumeAutoAck]),
    ("get", &[Event::GetManualAck]),
    ("get_no_ack", &[Event::GetAutoAck]),
    ("get_empty", &[Event::GetEmpty]),
];
const MESSAGES: [Member; 7] = [
    ("publish", &[Event::Received]),
    ("confirm", &[Event::Confirmed]),
    ("drop_unroutable", &[Event::UnroutableDropped]),
    ("return_unroutable", &[Event::UnroutableReturned]),
    (
        "deliver_get",
        &[Event::ConsumeManualAck, Event::ConsumeAutoAck, Event::GetManualAck, Event::GetAutoAck],
    ),
    ("redeliver", &[Event::Redelivered]),
    ("ack", &[Event::Acknowledged]),
];
const CHURN: [Member; 7] = [
    ("connection_created", &[Event::ConnectionOpened]),
    ("connection_closed", &[Event::ConnectionClosed]),
    ("channel_created", &[Event::ChannelOpened]),
    ("channel_closed", &[Event::ChannelClosed]),
    ("queue_declared", &[Event::QueueDeclared]),
    ("queue_created", &[Event::QueueCreated]),
    ("queue_deleted", &[Event::QueueDeleted]),
];
const ROUTING: [Member; 2] = [("publish_in", &[Event::Received]), ("publish_out", &[Event::Routed])];
const BYTES: [Member; 2] = [("recv_oct", &[Event::ByteRead]), ("send_oct", &[Event::ByteWritten])];

/// The figures of each subject. A node that does not answer counts with what was last heard of it.
pub(super) async fn read(call: &Call<'_>, subjects: &[Subject]) -> Vec<Figures> {
    let gateway = call.gateway;
    for chunk in subjects.chunks(SUBJECTS_MAX) {
        let with_shares = |subject: &Subject| (subject.clone(), gateway.merge_shares(subject, Shares::new()));
        let (answers, gaps) =
            peers::ask(call, &Question::Counts(chunk.iter().map(with_shares).collect())).await;
        gaps.warn(call);
        for (subject, shares) in answers.into_iter().flat_map(|answer| chunk.iter().zip(answer.shares)) {
            gateway.merge_shares(subject, shares);
        }
    }
    let sample =
        |subject| Some(gateway.topology().tally_of(subject, false)?.sample(gateway.settings().node_id));
    subjects.iter().map(|subject| sample(subject).unwrap_or_default()).collect()
}

/// The `message_stats` of a channel, a virtual host or the cluster.
pub(super) fn message_stats(figures: &Figures) -> Value {
    members(figures, MESSAGES.iter().chain(&DELIVERIES))
}

/// The part of a queue's `message_stats` that only gateways know.
pub(super) fn deliveries(figures: &Figures) -> Value {
    members(figures, &DELIVERIES)
}

/// What replaces members of a queue's `message_stats` for a stream, whose readers only gateways know.
pub(super) fn of_stream(figures: &Figures) -> Value {
    members(figures, &[("deliver_get", &[Event::ConsumeManualAck] as &[Event])])
}

/// The `message_stats` of an exchange.
pub(super) fn routing(figures: &Figures) -> Value {
    members(figures, &ROUTING)
}

pub(super) fn churn(figures: &Figures) -> Value {
    members(figures, &CHURN)
}

pub(super) fn bytes(figures: &Figures) -> Value {
    members(figures, &BYTES)
}

fn members<'a>(figures: &Figures, members: impl IntoIterator<Item = &'a Member>) -> Value {
    members.into_iter().flat_map(|(name, events)| with_rate((name, figures.of(events)))).collect()
}
