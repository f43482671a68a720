//! One channel: a task that executes the client's methods in order, confirms publishes and delivers messages.
//!
//! Publishes and acks do not wait for the cluster. Methods that could observe their effects first
//! [`flush`](Channel::flush) them, so a `basic.get` finds a message that was published before it.

mod barrier;
mod confirms;
mod consume;
mod consumer_set;
mod declare;
mod get;
mod nack;
mod publish;
mod run;
mod settle;
mod source;
mod streams;
mod timeout;
mod transaction;
mod unacked;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use phalanx_gateway::ConnectionGuard;
use phalanx_gateway::metrics::GaugeGuard;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::Instant;

use crate::codec::method::{
    AccessRequestOk, BasicPublish, BasicRecoverOk, ChannelClose, ChannelCloseOk, ChannelFlowOk, ChannelOpenOk,
};
use crate::codec::{Method, MethodId};
use crate::connection::{Charge, Connection};
use crate::error::{ReplyCode, ReplyError, precondition_failed};
use crate::limits::BODY_BYTES_MAX;
use crate::publish::ReplyInbox;
use crate::registry::{ChannelEntry, ChannelInfo};
use crate::statistics::Event;
pub(crate) use barrier::Barrier;
use barrier::BarrierGuard;
use confirms::Confirms;
use consumer_set::ConsumerSet;
use get::Receivers;
use nack::LastNacks;
use settle::Disposition;
use streams::StreamConsumers;
use transaction::Transaction;
use unacked::UnackedList;

/// How often a busy channel looks at what has waited for too long. An idle channel has no timer.
const TICK: Duration = Duration::from_millis(100);
/// Commands that are carried out before confirms and deliveries have their turn.
const COMMANDS_PER_TURN: usize = 256;
/// Confirms and deliveries also get their turn after a run that is larger than this, bytes.
const TURN_RUN_BYTES: usize = 16 * 1024;

/// What the connection hands to a channel.
pub(crate) enum Command {
    Method(Method),
    /// Whole publishes and acks, which [`RunItem`](crate::codec::run::RunItem) reads.
    Run {
        frames: Vec<u8>,
        received_at: Instant,
    },
    Publish(Published),
    /// A publish whose body was skipped.
    Oversized {
        body_bytes: u64,
    },
    /// Another channel waits for the publishes before this command.
    Guard(BarrierGuard),
    /// Another channel waits for the settles before this command.
    FlushSettles(BarrierGuard),
    /// The next method waits for other channels.
    Wait(Barrier),
    Close,
}

/// The frames of one publish.
pub(crate) struct Published {
    pub(crate) method: BasicPublish,
    pub(crate) properties: Bytes,
    pub(crate) body: Bytes,
    pub(crate) received_at: Instant,
}

pub(crate) struct Channel {
    connection: Arc<Connection>,
    number: u16,
    /// The method that an error is reported for.
    current_method: MethodId,
    /// What an empty queue name stands for.
    last_declared: Option<String>,
    confirms: Confirms,
    transaction: Option<Transaction>,
    consumers: ConsumerSet,
    /// `None` until the channel reads a stream, which keeps the others small.
    streams: Option<Box<StreamConsumers>>,
    /// The tag of the consumer of direct replies, and its replies.
    reply_consumer: Option<(String, ReplyInbox)>,
    receivers: Receivers,
    /// The prefetch count for consumers that are created later. 0 means no limit.
    prefetch: u16,
    last_delivery_tag: u64,
    unacked: UnackedList,
    last_nacks: LastNacks,
    listing: ConnectionGuard,
    _counted: GaugeGuard,
}

/// Who has ended a channel that did not fail.
enum ClosedBy {
    Client,
    Connection,
}

impl Channel {
    pub(crate) fn open(connection: Arc<Connection>, number: u16) -> Self {
        let channel = Self {
            number,
            current_method: MethodId::default(),
            last_declared: None,
            confirms: Confirms::new(Arc::clone(&connection), number),
            transaction: None,
            consumers: ConsumerSet::default(),
            streams: None,
            reply_consumer: None,
            receivers: Receivers::default(),
            prefetch: 0,
            last_delivery_tag: 0,
            unacked: UnackedList::default(),
            last_nacks: LastNacks::new(),
            listing: connection.listing.open_channel(number.into()),
            _counted: GaugeGuard::new(&connection.gateway.metrics.channels),
            connection,
        };
        channel.count(Event::ChannelOpened, 1);
        channel.update_listing();
        channel.send(ChannelOpenOk::default());
        channel
    }

    pub(crate) async fn run(mut self, mut commands: UnboundedReceiver<(Command, Charge)>) {
        let served = self.serve(&mut commands).await.map_err(|error| (error, self.current_method));
        if let Err((error, method)) = &served
            && error.code.closes_connection()
        {
            self.connection.entry.fail(error.clone(), *method);
        }
        Box::pin(self.return_everything()).await;
        let flushed = self.confirms.flush().await.map_err(|error| (error, BasicPublish::ID));
        self.connection.entry.channel_entries.lock().remove(&self.number);
        self.count(Event::ChannelClosed, 1);
        let mut owes_close_ok = matches!(served, Ok(ClosedBy::Client));
        if let Err((error, method)) = served.and(flushed) {
            if error.code.closes_connection() {
                return self.connection.entry.fail(error, method);
            }
            self.connection.gateway.metrics.count_error(&error);
            let reply_code = error.code as u16;
            let reply_text = error.to_string();
            tracing::debug!(
                connection = self.connection.entry.name,
                reply_text,
                "an AMQP channel was closed"
            );
            self.send(ChannelClose {
                reply_code,
                reply_text,
                class_id: method.class,
                method_id: method.method,
            });
            while let Some((command, _)) = commands.recv().await {
                owes_close_ok |= matches!(command, Command::Close);
            }
        }
        if owes_close_ok {
            self.send(ChannelCloseOk {});
        }
    }

    async fn serve(
        &mut self,
        commands: &mut UnboundedReceiver<(Command, Charge)>,
    ) -> Result<ClosedBy, ReplyError> {
        let connection = Arc::clone(&self.connection);
        let mut tick = pin!(tokio::time::sleep(TICK));
        let mut timeout_check = pin!(tokio::time::sleep(timeout::CHECK_INTERVAL));
        let mut is_ticking = false;
        let mut closed_by_operator = self.listing.closed();
        loop {
            let has_room = connection.output.takes_deliveries();
            tokio::select! {
                command = commands.recv() => {
                    let Some(first) = command else { return Ok(ClosedBy::Connection) };
                    let mut next = Some(first);
                    for _ in 0..COMMANDS_PER_TURN {
                        let taken = next.take().or_else(|| commands.try_recv().ok());
                        let Some((command, charge)) = taken else { break };
                        if matches!(command, Command::Close) {
                            return Ok(ClosedBy::Client);
                        }
                        let is_long =
                            matches!(&command, Command::Run { frames, .. } if frames.len() > TURN_RUN_BYTES);
                        self.execute(command, charge).await?;
                        if is_long {
                            break;
                        }
                    }
                }
                progress = poll_fn(|cx| self.poll_progress(cx, has_room)) => {
                    progress?;
                    tokio::task::consume_budget().await;
                }
                () = connection.output.wait_for_delivery_room(), if !has_room => {}
                // Clients would take `CONNECTION_FORCED` for the end of the whole connection.
                reason = &mut closed_by_operator => {
                    self.current_method = MethodId::default();
                    return Err(precondition_failed(reason));
                }
                // An ack that waits behind a slow method is not late.
                () = &mut timeout_check, if !self.unacked.is_empty() && commands.is_empty() => {
                    timeout_check.as_mut().reset(Instant::now() + timeout::CHECK_INTERVAL);
                    self.check_consumer_timeout()?;
                }
                () = &mut tick, if is_ticking => {
                    is_ticking = false;
                    if !self.tick() {
                        continue;
                    }
                }
            }
            if !std::mem::replace(&mut is_ticking, true) {
                tick.as_mut().reset(Instant::now() + TICK);
            }
        }
    }

    /// Sends confirms and deliveries. Ready when something has changed.
    fn poll_progress(&mut self, cx: &mut Context<'_>, had_room: bool) -> Poll<Result<(), ReplyError>> {
        self.current_method = BasicPublish::ID;
        self.confirms.poll_outcomes(cx)?;
        let has_changed = self.poll_deliveries(cx)?;
        // Another channel may have filled the output. The caller must then wait for room.
        if has_changed || (had_room && self.consumers.is_stalled) {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }

    /// Returns whether another tick is needed even if nothing happens.
    fn tick(&mut self) -> bool {
        self.update_listing();
        self.unacked.shrink();
        self.confirms.tick() | self.consumers.tick()
    }

    async fn execute(&mut self, command: Command, charge: Charge) -> Result<(), ReplyError> {
        self.current_method =
            if let Command::Method(method) = &command { method.id() } else { BasicPublish::ID };
        match command {
            Command::Run { frames, received_at } => self.execute_run(&frames, received_at, charge).await,
            Command::Publish(published) => self.publish(&published, charge).await,
            Command::Oversized { body_bytes } => Err(precondition_failed(format!(
                "message size {body_bytes} is larger than configured max size {BODY_BYTES_MAX}"
            ))),
            Command::Method(Method::BasicAck(ack)) => {
                self.settle(ack.delivery_tag, ack.multiple, Disposition::Ack)
            }
            Command::Method(Method::BasicNack(nack)) => {
                Box::pin(self.nack(nack.delivery_tag, nack.multiple, nack.requeue, false)).await
            }
            Command::Method(Method::BasicReject(reject)) => {
                Box::pin(self.reject(reject.delivery_tag, reject.requeue)).await
            }
            // Boxed, so that an idle channel does not carry the state of every call to the cluster.
            Command::Method(method) => Box::pin(self.call(method)).await,
            Command::Guard(guard) => {
                self.confirms.keep_while_pending(guard);
                Ok(())
            }
            Command::FlushSettles(guard) => {
                Box::pin(self.flush_settles()).await;
                drop(guard);
                Ok(())
            }
            Command::Wait(barrier) => {
                Box::pin(barrier.wait()).await;
                Ok(())
            }
            Command::Close => Ok(()),
        }
    }

    /// Executes a synchronous method, which has a response.
    async fn call(&mut self, method: Method) -> Result<(), ReplyError> {
        // In RabbitMQ, an answer shows that earlier acks are ahead of what any connection publishes next. A
        // cancel waits for them once its consumer has stopped.
        if matches!(method, Method::BasicCancel(_)) {
            self.receivers.flush().await;
        } else {
            self.flush_settles().await;
        }
        self.connection.output.wait_for_answer_room().await?;
        match method {
            Method::ChannelFlow(flow) if flow.active => self.send(ChannelFlowOk { active: true }),
            Method::ChannelFlow(_) => return Err(not_implemented("active=false")),
            Method::AccessRequest(_) => self.send(AccessRequestOk { ticket: 1 }),
            // Some clients answer the gateway's `basic.cancel`.
            Method::BasicCancelOk(_) => {}
            Method::BasicQos(qos) => self.set_qos(&qos)?,
            Method::BasicConsume(consume) => self.consume(consume).await?,
            Method::BasicCancel(cancel) => self.cancel(cancel).await,
            Method::BasicGet(get) => self.get(get).await?,
            Method::BasicRecoverAsync(recover) => self.recover(recover.requeue).await?,
            Method::BasicRecover(recover) => {
                self.recover(recover.requeue).await?;
                self.send(BasicRecoverOk {});
            }
            Method::ConfirmSelect(select) => self.select_confirms(select.no_wait)?,
            Method::TxSelect(_) => self.select_transactions()?,
            Method::TxCommit(_) => self.commit().await?,
            Method::TxRollback(_) => self.rollback()?,
            other => self.change_topology(other).await?,
        }
        self.update_listing();
        Ok(())
    }

    /// Waits until the cluster has responded to all publishes and settlements of this channel.
    async fn flush(&mut self) -> Result<(), ReplyError> {
        self.confirms.flush().await.inspect_err(|_| self.current_method = BasicPublish::ID)?;
        self.flush_settles().await;
        Ok(())
    }

    async fn flush_settles(&mut self) {
        self.receivers.flush().await;
        self.consumers.flush().await;
    }

    fn count(&self, event: Event, count: usize) {
        self.confirms.count(event, count);
    }

    /// Counts an event for its queue as well.
    fn count_in_queue(&self, uid: u64, event: Event, count: usize) {
        self.count(event, count);
        self.connection.session.tallies().queue(uid).add(event, count);
    }

    fn send(&self, method: impl Into<Method>) {
        self.connection.output.send(self.number, method);
    }

    fn answer(&self, no_wait: bool, method: impl Into<Method>) {
        if !no_wait {
            self.send(method);
        }
    }

    fn edit_listing(&self, edit: impl FnOnce(&mut ChannelEntry)) {
        edit(self.connection.entry.channel_entries.lock().entry(self.number).or_default());
    }

    fn update_listing(&self) {
        let info = ChannelInfo {
            number: self.number,
            is_confirming: self.confirms.is_selected(),
            is_transactional: self.transaction.is_some(),
            prefetch: self.prefetch,
            global_prefetch: self.consumers.shared_prefetch(),
            unacked: self.unacked.len(),
            unconfirmed: self.confirms.pending_count(),
            uncommitted_messages: self.transaction.as_ref().map_or(0, |open| open.publishes.len()),
            uncommitted_acks: self.transaction.as_ref().map_or(0, |open| open.settles.len()),
            tally: Some(Arc::clone(&self.confirms.tally)),
            consumers: Vec::new(),
        };
        info.show_in(&self.listing);
        self.edit_listing(|entry| entry.info = info);
    }
}

fn not_implemented(text: impl Into<String>) -> ReplyError {
    ReplyError::new(ReplyCode::NotImplemented, text)
}
