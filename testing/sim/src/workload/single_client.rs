//! The single client of a queue whose settings decide what is delivered: it drops its oldest messages,
//! delivers at most once, has group states, has a schedule, or is fair to its tenants.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_client::{Error, Message, Overflow, Policy, QueueSettings, Schedule};
use phalanx_proto::v1;

use super::receiver::body_of;
use super::single_attempt::{CallError, SingleAttemptClient, id};
use super::{Actor, NEVER_PARKED, Phase, RESUME, number_of, outcome};
use crate::history::{
    AT_MOST_ONCE_QUEUE, Action, DROP_OLDEST_LENGTH_MAX, DROP_OLDEST_QUEUE, EventKind, FAIR_QUEUE,
    GROUP_STATES_QUEUE, Outcome, ReceivedMessage, SCHEDULED_QUEUE, ScheduleTotals, SettleResult,
    SingleClientEvent, group_of, tenant_of,
};

/// Header with the tenant of a message.
const TENANT_HEADER: &str = "tenant";
/// Short, so that messages that nobody settles come again within a run.
const LEASE: Duration = Duration::from_millis(1_000);
/// Most messages of one send, and of one receive.
const COUNT_MAX: u64 = 3;
/// Attempts of one receive.
const ATTEMPTS_MAX: u64 = 5;
/// Deadline of a consumer's `open`.
const OPEN_DEADLINE: Duration = Duration::from_secs(2);
/// The consumer leaves when nothing has come for this long.
const IDLE_MAX: Duration = Duration::from_millis(150);
/// Calls that are still in transit when everything is healed arrive within this time, ms.
const LATE_MS: std::ops::Range<u64> = 300..400;

struct SettingsClient {
    actor: Actor,
    calls: SingleAttemptClient,
    /// It receives with a streaming consumer instead of single calls.
    is_streaming: bool,
}

pub(super) async fn run(actor: Actor) {
    let once = SingleAttemptClient::new(&actor);
    let mut user = SettingsClient { actor, calls: once, is_streaming: false };
    user.is_streaming = user.queue() == AT_MOST_ONCE_QUEUE && user.actor.random.chance(50);
    user.create().await;
    while user.works() {
        if user.queue() != SCHEDULED_QUEUE {
            user.send().await;
        }
        // Older messages are only dropped, and tenants only take turns, when messages wait.
        if !matches!(user.queue(), DROP_OLDEST_QUEUE | FAIR_QUEUE) || user.actor.random.chance(40) {
            user.receive().await;
        }
        user.actor.pause(40..250).await;
    }
    if user.queue() == SCHEDULED_QUEUE {
        user.stop_schedule().await;
    }
    user.actor.shared.sending.fetch_sub(1, Relaxed);
    while user.actor.shared.phase() != Phase::Stopped {
        user.receive().await;
        user.actor.pause(20..100).await;
    }
}

impl SettingsClient {
    fn queue(&self) -> u64 {
        self.actor.queue.number
    }

    fn works(&self) -> bool {
        self.actor.shared.phase() == Phase::Work
    }

    /// How many messages to send, or to ask for. With group states it is one: messages of a group that come
    /// together all carry the state from before the first.
    fn message_count(&mut self) -> u64 {
        if self.queue() == GROUP_STATES_QUEUE { 1 } else { self.actor.random.within(1..COUNT_MAX + 1) }
    }

    fn record(&self, event: SingleClientEvent) {
        self.actor.recorder.add(EventKind::SingleClient { queue: self.queue(), event });
    }

    /// Creates the queue, unless the work phase is over before that.
    async fn create(&mut self) {
        let base = QueueSettings {
            lease: Some(LEASE),
            resume: Some(RESUME),
            max_deliveries: Some(NEVER_PARKED),
            ..QueueSettings::default()
        };
        let queue = self.queue();
        let with_its_own = |settings: QueueSettings| match queue {
            DROP_OLDEST_QUEUE => {
                let (length_max, overflow) = (Some(DROP_OLDEST_LENGTH_MAX), Overflow::DropOldest);
                QueueSettings { length_max, overflow, ..settings }
            }
            FAIR_QUEUE => QueueSettings { fair_by: Some(TENANT_HEADER.to_owned()), ..settings },
            _ => settings,
        };
        // The queue has its special setting itself, or a policy does.
        let (settings, policy) =
            if matches!(queue, DROP_OLDEST_QUEUE | FAIR_QUEUE) && self.actor.random.chance(50) {
                (base, Some(with_its_own(QueueSettings::default())))
            } else {
                (with_its_own(base), None)
            };
        while self.works() && self.make(&settings, policy.as_ref()).await.is_err() {
            self.actor.pause(20..100).await;
        }
    }

    async fn make(&self, settings: &QueueSettings, policy: Option<&QueueSettings>) -> Result<(), Error> {
        let (name, admin) = (self.actor.queue.name(), self.actor.client.admin());
        if let Some(settings) = policy.cloned() {
            let policy = Policy { name: name.clone(), pattern: name.clone(), precedence: 0, settings };
            admin.put_policy(policy).await?;
        }
        admin.create_queue(&name, settings.clone()).await?;
        if self.queue() == SCHEDULED_QUEUE { self.schedule().await } else { Ok(()) }
    }

    async fn schedule(&self) -> Result<(), Error> {
        let message =
            Message::new(Bytes::copy_from_slice(&self.actor.shared.new_message_number().to_be_bytes()));
        let schedule =
            Schedule { name: "tick".into(), cron: "* * * * * *".into(), time_zone: String::new(), message };
        self.actor.client.admin().put_schedule(&self.actor.queue.name(), schedule).await
    }

    async fn send(&mut self) {
        let numbers: Vec<u64> =
            (0..self.message_count()).map(|_| self.actor.shared.new_message_number()).collect();
        let messages = numbers.iter().map(|number| {
            let message = Message::new(Bytes::copy_from_slice(&number.to_be_bytes()));
            match self.queue() {
                GROUP_STATES_QUEUE => message.group(vec![group_of(*number) as u8 + 1]),
                FAIR_QUEUE => message.header(TENANT_HEADER, vec![tenant_of(*number) as u8]),
                _ => message,
            }
        });
        let messages: Vec<Message> = messages.collect();
        let sent = self.actor.client.send(self.actor.queue.name(), messages).await;
        let end = outcome::of_send(sent);
        for (at, message) in numbers.into_iter().enumerate() {
            let end = match &end {
                Outcome::Known(placed) => Outcome::Known(placed[at].sequence),
                Outcome::Refused(why) => Outcome::Refused(why.clone()),
                Outcome::Unknown(why) => Outcome::Unknown(why.clone()),
            };
            self.record(SingleClientEvent::Sent { message, end });
        }
    }

    async fn receive(&mut self) {
        if self.is_streaming {
            return self.receive_by_stream().await;
        }
        let (holder, deliveries) = self.receive_by_call().await;
        for delivery in deliveries {
            // Other messages are acknowledged by the server, or left until their leases expire.
            if self.queue() != AT_MOST_ONCE_QUEUE && (!self.works() || self.actor.random.chance(85)) {
                self.acknowledge(holder, delivery.token, number_of(&body_of(&delivery))).await;
            }
        }
        if self.queue() == SCHEDULED_QUEUE {
            // A read that fails is not recorded.
            let _ = self.count().await;
        }
    }

    /// Receives with a new consumer id, so that messages which a lost answer has leased do not get in the
    /// way. However often and late the request arrives, it leases messages once.
    async fn receive_by_call(&mut self) -> (u64, Vec<v1::Delivery>) {
        let (holder, request) = (self.actor.shared.new_id(), self.actor.shared.new_id());
        let auto_ack = self.queue() == AT_MOST_ONCE_QUEUE;
        let most = self.message_count();
        let ask = v1::ReceiveRequest {
            queue: self.actor.queue.name(),
            consumer_id: id(holder),
            request_id: id(request),
            max_messages: most as u32,
            repeated: true,
            auto_ack,
            ..Default::default()
        };
        let mut end = Outcome::Unknown("refused".to_owned());
        // At most once: what a lost answer has delivered never comes again, so a retry would lose more.
        let attempts = if auto_ack { 1 } else { ATTEMPTS_MAX };
        for _ in 0..attempts {
            match self.calls.receive_with(&mut self.actor, ask.clone()).await {
                Ok(deliveries) => {
                    self.record(SingleClientEvent::Received {
                        count_max: most,
                        end: Outcome::Known(deliveries.iter().map(got).collect()),
                    });
                    return (holder, deliveries);
                }
                Err(CallError::Unknown(why)) => end = Outcome::Unknown(why),
                Err(CallError::QueueGone | CallError::Refused) => {}
            }
            self.actor.pause(20..100).await;
        }
        self.record(SingleClientEvent::Received { count_max: most, end });
        (holder, Vec::new())
    }

    /// Receives with a consumer that comes and goes. Messages in transit are lost whenever its stream breaks.
    async fn receive_by_stream(&mut self) {
        self.record(SingleClientEvent::Received {
            count_max: u64::MAX,
            end: Outcome::Unknown("streams break".to_owned()),
        });
        let builder = self.actor.client.consumer(self.actor.queue.name()).auto_ack();
        let builder = builder.window(COUNT_MAX as u32).open_deadline(OPEN_DEADLINE);
        let Ok(mut consumer) = builder.open().await else { return };
        while let Ok(Some(Ok(delivery))) = tokio::time::timeout(IDLE_MAX, consumer.next()).await {
            let (token, sequence) = (delivery.token(), delivery.sequence());
            let got = ReceivedMessage {
                token,
                sequence,
                message: number_of(delivery.body()),
                ..ReceivedMessage::default()
            };
            self.record(SingleClientEvent::Received { count_max: 1, end: Outcome::Known(vec![got]) });
        }
        // Half of them leave without closing.
        if self.actor.random.chance(50)
            && let Err(error) = consumer.close().await
        {
            crate::trace::record(&format!("a consumer's goodbye: {error}"));
        }
    }

    /// Acknowledges a message, with or without a new state for its group.
    async fn acknowledge(&mut self, holder: u64, token: u64, message: u64) {
        let dice = if self.queue() == GROUP_STATES_QUEUE { self.actor.random.within(0..100) } else { 0 };
        let state = match dice {
            0..20 => None,
            20..30 => Some(0),
            _ => Some(message),
        };
        let end = match state {
            None => self.calls.settle(&mut self.actor, holder, token, Action::Ack).await,
            Some(state) => self.calls.ack_and_set_state(&mut self.actor, holder, token, state).await,
        };
        let end = match end {
            Ok(Outcome::Known(SettleResult::Done)) => Outcome::Known(()),
            Ok(Outcome::Known(SettleResult::LeaseOver)) => Outcome::Refused("the lease was over".to_owned()),
            Ok(Outcome::Refused(why) | Outcome::Unknown(why)) | Err(CallError::Unknown(why)) => {
                Outcome::Unknown(why)
            }
            Err(CallError::QueueGone | CallError::Refused) => Outcome::Unknown("not answered".to_owned()),
        };
        self.record(SingleClientEvent::Acked { token, state, end });
    }

    /// Reads the totals of the schedule.
    async fn count(&mut self) -> Result<(), Error> {
        let schedules = self.actor.client.admin().schedules(&self.actor.queue.name()).await?;
        if let Some(schedule) = schedules.first() {
            let last = schedule.last.and_then(|last| last.duration_since(SystemTime::UNIX_EPOCH).ok());
            self.record(SingleClientEvent::ScheduleRead(ScheduleTotals {
                fired: schedule.fired_total,
                skipped: schedule.skipped_total,
                last_s: last.map_or(0, |last| last.as_secs()),
            }));
        }
        Ok(())
    }

    /// Pauses the schedule, and reads its final totals.
    async fn stop_schedule(&mut self) {
        self.actor.pause(LATE_MS).await;
        let (name, admin) = (self.actor.queue.name(), self.actor.client.admin());
        while self.actor.shared.phase() != Phase::Stopped {
            let is_over = match admin.pause_schedule(&name, "tick", true).await {
                Ok(()) => self.count().await.is_ok(),
                // The queue or the schedule was never created.
                Err(error) => matches!(error, Error::QueueNotFound { .. } | Error::Invalid { .. }),
            };
            if is_over {
                return;
            }
            self.actor.pause(20..100).await;
        }
    }
}

fn got(delivery: &v1::Delivery) -> ReceivedMessage {
    ReceivedMessage {
        token: delivery.token,
        sequence: delivery.sequence,
        message: number_of(&body_of(delivery)),
        is_redelivery: delivery.redelivery != v1::ReturnReason::Unspecified as i32,
        sent_ms: delivery.enqueued_ms,
        state: if delivery.group_state.is_empty() { 0 } else { number_of(&delivery.group_state) },
    }
}
