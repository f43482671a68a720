//! A link that reads a stream of RabbitMQ by offset. Outcomes change nothing.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{Attach, Map, SendError, SenderSettleMode, Value};
use phalanx_client::{FetchedMessage, unix_ms};
use phalanx_gateway::log_reader::{LogReader, Start};
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::delivery::{check_blocked, check_refusal};
use phalanx_gateway_amqp10_kit::rabbitmq::Session;
use phalanx_gateway_amqp10_kit::rabbitmq::streams::{self, StreamRequest};
use tokio::sync::Notify;

use super::browse::answer_events;
use super::source_error;
use crate::message::{DeliveryForm, History};
use crate::selector::is_selector;
use crate::terminus::SourceQueue;
use crate::{Condition, Error, Scope};

const OFFSET_FILTER: &str = "rabbitmq:stream-offset-spec";
const VALUE_FILTER: &str = "rabbitmq:stream-filter";
const UNFILTERED_FILTER: &str = "rabbitmq:stream-match-unfiltered";
/// The names and codes of the filter expressions that RabbitMQ applies.
const EXPRESSIONS: [(&str, u64); 3] = [
    ("amqp:sql-filter", 0x120),
    ("amqp:properties-filter", 0x173),
    ("amqp:application-properties-filter", 0x174),
];
/// Pause while the connection has too many unsettled deliveries.
const FULL_PAUSE: Duration = Duration::from_millis(100);

struct StreamLink<'a> {
    scope: &'a Scope,
    link: &'a Link,
    uid: u64,
    form: DeliveryForm,
    reader: LogReader,
}

pub(super) async fn serve(
    scope: &Scope,
    link: &mut Link,
    mut reply: Attach,
    queue: &SourceQueue,
    (session, uid): (&dyn Session, u64),
) -> Result<(), Error> {
    let asked = link.attach().source.as_ref().map(|source| source.filter.clone()).unwrap_or_default();
    let (request, in_force) = read_filters(asked)?;
    if let Some(source) = &mut reply.source {
        source.filter = in_force;
    }
    let reader = session.read_stream(&queue.name, uid, request).await?;
    let _listed =
        scope.rabbitmq_listing().map(|listing| listing.add_stream_receiver(link.attach(), &queue.name, uid));
    link.accept(reply);
    let mut stream = StreamLink { scope, link, uid, form: DeliveryForm::new(scope, queue), reader };
    let flow = Notify::new();
    tokio::select! {
        biased;
        () = answer_events(scope, link, &flow) => Ok(()),
        result = stream.run(&flow) => result,
    }
}

/// Also returns the filters that are in force. A client learns from the answer that others are not.
fn read_filters(asked: Map) -> Result<(StreamRequest, Map), Error> {
    let mut request = StreamRequest { start: streams::NEXT, values: None, matches_unfiltered: false };
    let mut in_force = Map::new();
    for (key, filter) in asked.0 {
        // A client of JMS would not notice that it is left out.
        if is_selector(&key, &filter) {
            return Err(Error::new(Condition::NotImplemented, "A stream takes no JMS selector."));
        }
        let Value::Described(described) = &filter else { continue };
        // RabbitMQ's client for Go would not notice it either.
        let descriptor = &described.descriptor;
        if EXPRESSIONS
            .iter()
            .any(|(name, code)| descriptor.as_str() == Some(name) || descriptor.as_u64() == Some(*code))
        {
            let reason = format!("A stream takes no filter expression: use '{VALUE_FILTER}'.");
            return Err(Error::new(Condition::NotImplemented, reason));
        }
        let value = &described.value;
        let invalid = |name: &str| Error::argument(format!("The filter '{name}' has an invalid value."));
        match described.descriptor.as_str() {
            Some(OFFSET_FILTER) => request.start = start_of(value).ok_or_else(|| invalid(OFFSET_FILTER))?,
            Some(VALUE_FILTER) => {
                let values = match value {
                    Value::List(values) => values,
                    Value::Array(array) => &array.elements,
                    one => std::slice::from_ref(one),
                };
                let texts: Option<_> = values.iter().map(|one| one.as_str().map(str::to_owned)).collect();
                request.values =
                    Some(texts.filter(|_| !values.is_empty()).ok_or_else(|| invalid(VALUE_FILTER))?);
            }
            Some(UNFILTERED_FILTER) => request.matches_unfiltered = *value == Value::Bool(true),
            _ => continue,
        }
        in_force.push(key, filter);
    }
    Ok((request, in_force))
}

fn start_of(value: &Value) -> Option<Start> {
    match value {
        Value::Timestamp(time_ms) => Some(Start::Time(u64::try_from(*time_ms).unwrap_or(0))),
        Value::Ulong(offset) => Some(Start::Offset(*offset)),
        _ => match value.as_i64() {
            Some(offset) => Some(Start::Offset(u64::try_from(offset).unwrap_or(0))),
            None => streams::parse_start(value.as_str()?),
        },
    }
}

impl StreamLink<'_> {
    async fn run(&mut self, flow: &Notify) -> Result<(), Error> {
        let link = self.link;
        let mut was_draining = false;
        loop {
            while link.credit() > 0 {
                link.writable().await;
                let Some(fetched) = self.reader.take() else { break };
                self.send(&fetched).await?;
                tokio::task::consume_budget().await;
            }
            let is_draining = link.is_draining();
            if is_draining && link.credit() > 0 && !was_draining {
                // The end of a drain says that nothing more is there, so it must know the present end.
                self.reader.look_again();
            }
            was_draining = is_draining;
            if is_draining && (link.credit() == 0 || self.reader.is_at_end()) {
                link.finish_drain();
                was_draining = false;
            }
            let news = poll_fn(|context| match self.reader.poll_ready(context) {
                Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
                Poll::Ready(Ok(())) if link.credit() > 0 => Poll::Ready(Ok(())),
                _ if link.is_draining() && self.reader.is_at_end() => Poll::Ready(Ok(())),
                _ => Poll::Pending,
            });
            tokio::select! {
                () = flow.notified() => {}
                news = news => news.map_err(source_error)?,
            }
        }
    }

    /// Waits for credit if the client has withdrawn it meanwhile, because the message must not be skipped.
    async fn send(&mut self, fetched: &FetchedMessage) -> Result<(), Error> {
        let FetchedMessage { offset, sequence, published, message, .. } = fetched;
        if self.form.needs_ids_for(message) {
            self.form.load_ids(self.scope, self.uid).await?;
        }
        let history = History {
            sequence: *sequence,
            enqueued_ms: unix_ms(*published),
            failed_attempts: 0,
            returned: None,
        };
        let mut shown = self.form.show(message, &history);
        shown.message_annotations.insert(Value::symbol(streams::OFFSET), offset.cast_signed());
        let payload = shown.to_bytes();
        let tag = Bytes::copy_from_slice(&offset.to_be_bytes());
        let is_settled = self.link.attach().snd_settle_mode == SenderSettleMode::Settled;
        let mut blocked_for = Duration::ZERO;
        loop {
            match self.link.transfer(tag.clone(), payload.clone(), is_settled) {
                Ok(()) => break,
                Err(SendError::Full) => {
                    blocked_for += FULL_PAUSE;
                    check_blocked(blocked_for)?;
                }
                Err(refusal) => check_refusal(refusal)?,
            }
            tokio::time::sleep(FULL_PAUSE).await;
        }
        self.scope.state.metrics.delivered.inc();
        Ok(())
    }
}
