//! Schedules messages, and cancels them.
//!
//! In a transaction, the client wants a number before the message has a sequence. It gets a ticket, which is
//! stored in a header of the message, and cancels it like a sequence number.

use std::collections::BTreeSet;

use phalanx_amqp10_wire::{Type, Value};
use phalanx_client::headers::servicebus::SCHEDULE_TICKET;
use phalanx_client::{Message, MessageState, Peek};
use phalanx_gateway::publish::SendRequest;

use super::{Arguments, Call, Response, done, respond};
use crate::send::Destination;
use crate::transactions::{self, Step};
use crate::{Condition, Error};

/// Tickets are random numbers from this one to twice as much. No sequence gets that far.
const TICKET_MIN: u64 = 1 << 62;
const PAGE_SIZE: u32 = 1_000;

pub(super) async fn schedule(call: &Call<'_>) -> Response {
    let Call { scope, entity, body, .. } = call;
    let destination = Destination::of(scope, &entity.address).await?;
    let mut messages = Vec::new();
    for entry in body.required("messages", Arguments::list)? {
        let encoded = Arguments::of(entry)?.required("message", Arguments::binary)?;
        messages.extend(destination.prepare(encoded, 0)?);
    }
    if messages.is_empty() {
        return Err(Error::argument("There is no message to schedule."));
    }
    let numbers: Vec<u64> = if let Some(txn_id) = call.txn_id {
        let tickets = messages.iter_mut().map(add_ticket).collect();
        transactions::send(scope, txn_id, entity, messages).await?;
        tickets
    } else {
        let sender = scope.caller.sender_name();
        let request = SendRequest::new(&scope.client, sender.as_deref(), &entity.name);
        let sent = scope.state.intake.publisher.send(request, messages).await?.sent;
        scope.state.metrics.sent.inc_by(sent.len() as u64);
        sent.iter().map(|sent| sent.sequence).collect()
    };
    let numbers = numbers.into_iter().map(|number| Value::Long(number.cast_signed()));
    respond("sequence-numbers", Value::array(Type::Long, numbers.collect()))
}

pub(super) async fn cancel(call: &Call<'_>) -> Response {
    let numbers = call.body.sequence_numbers()?;
    if numbers.is_empty() {
        return Err(Error::argument("There is no message to cancel."));
    }
    let sequences = sequences_of(call, numbers).await?;
    if let Some(txn_id) = call.txn_id {
        if let Some(ticket) = sequences.iter().find(|number| **number >= TICKET_MIN) {
            return Err(not_scheduled(*ticket));
        }
        if let Some(sequence) =
            transactions::checks::cancels(call.scope, txn_id, &call.entity, &sequences).await?
        {
            return Err(not_scheduled(sequence));
        }
        let step = |sequence| Step::Cancel { queue: call.entity.name.clone(), sequence };
        transactions::enlist(call.scope, txn_id, sequences.into_iter().map(step).collect())?;
        return done();
    }
    let cancelled =
        BTreeSet::from_iter(call.scope.client.cancel_scheduled(&call.entity.name, &sequences).await?);
    match sequences.into_iter().find(|sequence| !cancelled.contains(sequence)) {
        Some(sequence) => Err(not_scheduled(sequence)),
        None => done(),
    }
}

fn not_scheduled(sequence: u64) -> Error {
    let reason = format!("The message {sequence} is not scheduled: it is due, cancelled or unknown.");
    Error::new(Condition::MessageNotFound, reason)
}

fn add_ticket(message: &mut Message) -> u64 {
    let ticket = rand::random_range(TICKET_MIN..2 * TICKET_MIN);
    message.headers.insert(SCHEDULE_TICKET.to_owned(), ticket.to_string().into());
    ticket
}

/// Replaces tickets by searching the scheduled messages. One that is not found stays, and names no message.
async fn sequences_of(call: &Call<'_>, mut numbers: Vec<u64>) -> Result<Vec<u64>, Error> {
    let mut tickets: BTreeSet<u64> = numbers.extract_if(.., |number| *number >= TICKET_MIN).collect();
    // A sender needs no right to browse.
    let admin = call.scope.own_client().admin();
    let mut next = Some(0);
    while let Some(from_sequence) = next.filter(|_| !tickets.is_empty()) {
        let query = Peek {
            from_sequence,
            max_messages: PAGE_SIZE,
            state: Some(MessageState::Delayed),
            body_bytes_max: Some(0),
            ..Peek::default()
        };
        let page = admin.peek(&call.entity.name, query).await?;
        for peeked in page.messages {
            if ticket_of(&peeked.message).is_some_and(|ticket| tickets.remove(&ticket)) {
                numbers.push(peeked.sequence);
            }
        }
        next = page.next_sequence;
    }
    numbers.extend(tickets);
    Ok(numbers)
}

fn ticket_of(message: &Message) -> Option<u64> {
    str::from_utf8(message.headers.get(SCHEDULE_TICKET)?).ok()?.parse().ok()
}
