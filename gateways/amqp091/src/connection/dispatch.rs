//! Reads the frames of an open connection and hands them to its channels.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::content::Assembler;
use super::input::Input;
use super::memory::{Account, Charge};
use super::{Connection, ConnectionEnd, login};
use crate::AmqpGateway;
use crate::channel::{Barrier, Channel, Command};
use crate::codec::method::{BasicPublish, ChannelCloseOk, ConnectionUpdateSecretOk};
use crate::codec::run::RunItem;
use crate::codec::{FieldValue, Frame, Method, MethodId, Payload};
use crate::error::{ReplyCode, ReplyError};
use crate::limits::{CHANNELS_TOTAL_MAX, COMMAND_OVERHEAD_BYTES, CONTENT_GRACE};
use crate::message::DEDUPLICATION_HEADER;
use crate::statistics::Event;

pub(super) struct Dispatcher {
    connection: Arc<Connection>,
    /// The charges bound the commands that wait.
    channels: BTreeMap<u16, mpsc::UnboundedSender<(Command, Charge)>>,
    /// The channels with publishes that no barrier has waited for.
    publishers: BTreeSet<u16>,
    /// Grows with the settles of all channels.
    settle_clock: u64,
    /// The value of `settle_clock` when each channel last settled.
    settled_at: BTreeMap<u16, u64>,
    /// The value of `settle_clock` when each channel last waited for the settlements of the others.
    awaited_at: BTreeMap<u16, u64>,
    tasks: JoinSet<()>,
    assembler: Assembler,
    publishes: Arc<Account>,
    /// Apart from publishes, so that an ack does not wait until those before it are stored.
    methods: Arc<Account>,
    /// When the last read returned.
    received_at: Instant,
}

/// The publishes and acks of one read for one channel.
#[derive(Default)]
struct Run {
    frames: Vec<u8>,
    has_publishes: bool,
    has_acks: bool,
    /// What they will take when they are encoded.
    charged_bytes: usize,
}

impl Dispatcher {
    pub(super) fn new(connection: Arc<Connection>) -> Self {
        Self {
            channels: BTreeMap::new(),
            publishers: BTreeSet::new(),
            settle_clock: 0,
            settled_at: BTreeMap::new(),
            awaited_at: BTreeMap::new(),
            tasks: JoinSet::new(),
            assembler: Assembler::new(&connection.gateway),
            methods: Account::new(&connection.gateway.publish_memory),
            publishes: Account::new(&connection.gateway.publish_memory),
            received_at: Instant::now(),
            connection,
        }
    }

    pub(super) async fn read(&mut self, input: &mut Input) -> Result<Infallible, ConnectionEnd> {
        loop {
            loop {
                input.advance(self.forward_runs(input.unread(), input.frame_max));
                let Some((frame, bytes)) = input.next_frame()? else { break };
                self.dispatch(frame, bytes).await?;
            }
            self.connection.output.wait_for_answer_room().await?;
            self.wait_for_input(input).await?;
        }
    }

    /// Hands each channel its share of the publishes and acks that `input` begins with, as far as there is
    /// memory. Returns their bytes. All else, and all waiting, is left to [`Self::dispatch`].
    fn forward_runs(&mut self, input: &[u8], frame_max: usize) -> usize {
        if !self.assembler.is_empty() {
            return 0;
        }
        let mut runs: BTreeMap<u16, Run> = BTreeMap::new();
        let mut room_bytes = self.publishes.room_bytes().min(self.methods.room_bytes());
        let mut unread = input;
        while let Some((channel, item, rest)) = RunItem::read(unread, frame_max) {
            let frames = &unread[..unread.len() - rest.len()];
            let bytes = match &item {
                RunItem::Publish(publish) if self.must_await_settles(channel, publish.properties) => break,
                // Headers are stored twice: with their types, and as text.
                RunItem::Publish(publish) => frames.len() + publish.properties.len() + COMMAND_OVERHEAD_BYTES,
                RunItem::Ack(_) => frames.len(),
            };
            if bytes > room_bytes || !self.channels.contains_key(&channel) {
                break;
            }
            room_bytes -= bytes;
            let run = runs.entry(channel).or_default();
            run.frames.extend_from_slice(frames);
            run.has_publishes |= matches!(item, RunItem::Publish(_));
            if matches!(item, RunItem::Ack(_)) && !std::mem::replace(&mut run.has_acks, true) {
                self.note_settle(channel);
            }
            run.charged_bytes += bytes;
            unread = rest;
        }
        for (channel, Run { frames, has_publishes, charged_bytes, .. }) in runs {
            self.publishers.extend(has_publishes.then_some(channel));
            let account = if has_publishes { &self.publishes } else { &self.methods };
            let charge = account.charge(charged_bytes.max(frames.capacity()) + COMMAND_OVERHEAD_BYTES);
            let _ = self.channels[&channel]
                .send((Command::Run { frames, received_at: self.received_at }, charge));
        }
        input.len() - unread.len()
    }

    /// Waits for input from the client. Only this time counts against the client, not time spent under
    /// back-pressure.
    async fn wait_for_input(&mut self, input: &mut Input) -> Result<(), ConnectionEnd> {
        let mut silence_left = self.connection.heartbeat().map_or(Duration::MAX, |interval| 2 * interval);
        while !silence_left.is_zero() {
            let wait = if self.assembler.is_empty() { silence_left } else { silence_left.min(CONTENT_GRACE) };
            let since = Instant::now();
            let read = tokio::time::timeout(wait, input.fill()).await;
            self.received_at = Instant::now();
            self.assembler.count_wait(self.received_at - since)?;
            match read {
                Ok(filled) => return filled.map(|bytes| self.connection.count_bytes(Event::ByteRead, bytes)),
                Err(_) => silence_left -= wait,
            }
        }
        tracing::info!(connection = self.connection.entry.name, "an AMQP client missed its heartbeats");
        Err(ConnectionEnd::Lost("missed heartbeats".to_owned()))
    }

    /// Lets the channels carry out their commands and end, and returns whether they did. They go on if this
    /// is cancelled, because publishes may be waiting for the end of an outage.
    pub(super) async fn finish(self) -> bool {
        drop((self.channels, self.assembler));
        tokio::spawn(self.tasks.join_all()).await.is_ok()
    }

    async fn dispatch(
        &mut self,
        Frame { channel, payload }: Frame,
        bytes: usize,
    ) -> Result<(), ConnectionEnd> {
        match payload {
            Payload::Heartbeat => return Ok(()),
            Payload::Method(Method::ConnectionClose(_)) if channel == 0 => return Err(ConnectionEnd::Closed),
            Payload::Method(method) => {
                let id = method.id();
                let account = if id == BasicPublish::ID { &self.publishes } else { &self.methods };
                account.wait_for_room(0, &self.connection).await;
                if channel != 0 && matches!(method, Method::ChannelOpen(_)) {
                    let gateway = AmqpGateway(Arc::clone(&self.connection.gateway));
                    let admitted =
                        Box::pin(gateway.admit_channel(&self.connection.entry, self.channels.len()));
                    admitted.await.map_err(|error| ConnectionEnd::Failed(error, id))?;
                }
                let handled = match channel {
                    0 => Box::pin(self.connection_method(method)).await,
                    _ => self.channel_method(channel, method, bytes),
                };
                return handled.map_err(|error| ConnectionEnd::Failed(error, id));
            }
            Payload::Header { body_bytes, properties } => {
                self.assembler
                    .add_header(channel, body_bytes, properties, (&self.connection, &self.publishes))
                    .await?
            }
            Payload::Body(part) => self.assembler.add_body(channel, part)?,
        }
        if let Some((command, bytes)) = self.assembler.take_complete(channel, self.received_at) {
            if let Command::Publish(published) = &command
                && self.must_await_settles(channel, &published.properties)
            {
                self.insert_settle_barrier(channel);
            }
            self.publishers.insert(channel);
            self.forward(channel, command, bytes);
        }
        Ok(())
    }

    async fn connection_method(&self, method: Method) -> Result<(), ReplyError> {
        let Connection { gateway, session, caller, entry, output, .. } = &*self.connection;
        let Method::ConnectionUpdateSecret(update) = method else {
            return Err(ReplyError::new(
                ReplyCode::CommandInvalid,
                format!("unexpected '{}' on channel 0", method.name()),
            ));
        };
        let current = caller.borrow().clone();
        let renewed = login::renew(&gateway.logins, &entry.peer, &current, &update.new_secret).await?;
        output.deliver_until(&renewed.revoked);
        session.renew(&renewed);
        caller.send_replace(renewed);
        output.send(0, ConnectionUpdateSecretOk {});
        Ok(())
    }

    fn channel_method(&mut self, channel: u16, method: Method, bytes: usize) -> Result<(), ReplyError> {
        let is_open = self.channels.contains_key(&channel);
        let is_inside_message = self.assembler.discard(channel);
        match method {
            Method::ChannelClose(_) if !is_open => self.connection.output.send(channel, ChannelCloseOk {}),
            Method::ChannelClose(_) => {
                self.forward(channel, Command::Close, 0);
                self.channels.remove(&channel);
            }
            // If both sides have closed the channel at once, it is gone already.
            Method::ChannelCloseOk(_) => _ = self.channels.remove(&channel),
            Method::ChannelOpen(_) if is_open => {
                return Err(ReplyError::new(ReplyCode::ChannelError, "second 'channel.open' seen"));
            }
            Method::ChannelOpen(_) => self.open_channel(channel)?,
            _ if !is_open => return Err(ReplyError::new(ReplyCode::ChannelError, "expected 'channel.open'")),
            _ if is_inside_message => {
                let text = format!(
                    "expected content, got '{}' instead: do threads share the channel?",
                    method.name()
                );
                return Err(ReplyError::new(ReplyCode::UnexpectedFrame, text));
            }
            Method::BasicPublish(method) => self.assembler.begin(channel, method),
            method => {
                if Barrier::is_needed_for(&method) {
                    self.insert_barrier(channel);
                }
                if matches!(method, Method::BasicAck(_) | Method::BasicNack(_) | Method::BasicReject(_)) {
                    self.note_settle(channel);
                }
                // Each byte of a table may have become a value.
                self.forward(channel, Command::Method(method), bytes * size_of::<FieldValue>());
            }
        }
        Ok(())
    }

    /// Lets the next method of a channel wait for what the others have published.
    fn insert_barrier(&mut self, channel: u16) {
        // A channel waits for its own publishes anyway.
        self.publishers.remove(&channel);
        if self.publishers.is_empty() {
            return;
        }
        let (barrier, guard) = Barrier::new();
        for publisher in std::mem::take(&mut self.publishers) {
            self.forward(publisher, Command::Guard(guard.clone()), 0);
        }
        self.forward(channel, Command::Wait(barrier), 0);
    }

    fn note_settle(&mut self, channel: u16) {
        self.settle_clock += 1;
        self.settled_at.insert(channel, self.settle_clock);
    }

    /// The other channels that have settled since this one last waited for them.
    fn unawaited_settlers(&self, channel: u16) -> impl Iterator<Item = u16> {
        let since = self.awaited_at.get(&channel).copied().unwrap_or(0);
        self.settled_at
            .iter()
            .filter_map(move |(&other, &at)| (other != channel && at > since).then_some(other))
    }

    /// Whether a settle on another channel may free the deduplication id of a publish. The properties are not
    /// decoded, because a false match only costs a wait.
    fn must_await_settles(&self, channel: u16, properties: &[u8]) -> bool {
        let name = DEDUPLICATION_HEADER.as_bytes();
        self.unawaited_settlers(channel).next().is_some()
            && properties.windows(name.len()).any(|window| window == name)
    }

    /// Lets the next publish of a channel wait for what the connection has settled.
    fn insert_settle_barrier(&mut self, channel: u16) {
        let (barrier, guard) = Barrier::new();
        for settler in self.unawaited_settlers(channel) {
            self.forward(settler, Command::FlushSettles(guard.clone()), 0);
        }
        self.awaited_at.insert(channel, self.settle_clock);
        self.forward(channel, Command::Wait(barrier), 0);
    }

    fn open_channel(&mut self, number: u16) -> Result<(), ReplyError> {
        let connection = Arc::clone(&self.connection);
        let channel_max = connection.entry.channel_max;
        if number > channel_max {
            let text = format!("channel {number} is above the negotiated channel_max ({channel_max})");
            return Err(ReplyError::new(ReplyCode::NotAllowed, text));
        }
        if connection.gateway.metrics.channels.get() >= CHANNELS_TOTAL_MAX as i64 {
            let text = format!("the node has reached its limit of {CHANNELS_TOTAL_MAX} channels");
            return Err(ReplyError::new(ReplyCode::NotAllowed, text));
        }
        let memory = connection.gateway.settings.memory.admit_channel().ok_or_else(|| {
            ReplyError::new(ReplyCode::ResourceError, "the node has no memory for more channels")
        })?;
        while self.tasks.try_join_next().is_some() {}
        let (sender, commands) = mpsc::unbounded_channel();
        self.channels.insert(number, sender);
        self.awaited_at.remove(&number);
        let running = Channel::open(Arc::clone(&connection), number).run(commands);
        self.tasks.spawn(AssertUnwindSafe(running).catch_unwind().map(move |ended| {
            drop(memory);
            if ended.is_err() {
                let error =
                    ReplyError::new(ReplyCode::InternalError, "a channel failed: see the log of the node");
                connection.entry.fail(error, MethodId::default());
            }
        }));
        Ok(())
    }

    fn forward(&self, channel: u16, command: Command, bytes: usize) {
        if let Some(commands) = self.channels.get(&channel) {
            let account = if matches!(command, Command::Method(_)) { &self.methods } else { &self.publishes };
            // A channel only ends by itself after it has failed the connection.
            let _ = commands.send((command, account.charge(bytes + COMMAND_OVERHEAD_BYTES)));
        }
    }
}
