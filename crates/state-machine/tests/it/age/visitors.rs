//! What the clients of each protocol create, use and leave, in the shapes that their gateways give it. Every
//! name and id is new, and each visitor checks that its messages arrive.

use bytes::Bytes;
use phalanx_state_machine::command::{
    Access, AccessRule, AppendBatch, Attach, CommandKind, CreateQueue, DeleteAccess, Detach, HeaderChange,
    HeaderChanges, HeldState, Hold, HoldAction, Marker, MessageRecords, NewMessage, PutSchedule, QueueKind,
    QueueSettings, Receive, Send, SettleAction, Transaction,
};
use phalanx_state_machine::ids::{Id128, QueueUid, Token};
use phalanx_state_machine::reply::Effect;

use super::calls::{
    TENANT_HEADER, append, batch, drain, message, produce, queue, receive, receive_with, send, settle, topic,
};
use super::cluster::Cluster;
use super::sources;
use crate::{policies, records};

const PARTITIONS: usize = 8;
/// The producer id under which Kafka's coordinator numbers its rows.
const COORDINATOR_ID: u64 = 1;
const ALL_VISITORS: [fn(&mut Visit<'_>); 8] =
    [native, rabbitmq, sqs_and_sns, kafka, pubsub, service_bus, operator, sources::visit];

/// The queues and topics that last all year.
pub struct Residents {
    pub orders: QueueUid,
    pub archive: QueueUid,
    pub failed: QueueUid,
    pub partitions: Vec<QueueUid>,
    fair: QueueUid,
    sessions: QueueUid,
    events: QueueUid,
    coordinator: QueueUid,
}

/// One visitor of each protocol.
pub struct Visit<'a> {
    pub cluster: &'a mut Cluster,
    pub residents: &'a Residents,
    pub number: u64,
    /// The commands of the catalog with which the visitors leave.
    farewells: Vec<CommandKind>,
}

impl Residents {
    pub fn create(cluster: &mut Cluster) -> Self {
        let plain = QueueSettings::default;
        let retained = QueueSettings { retain_ms: 2_000, ..plain() };
        let partition = |number| cluster.create(topic(format!("clicks~{number}"), retained.clone()));
        Self {
            partitions: (0..PARTITIONS).map(partition).collect(),
            orders: cluster.create(queue("orders", plain())),
            archive: cluster.create(queue("archive", plain())),
            failed: cluster.create(queue("failed", plain())),
            fair: cluster.create(queue("fair", QueueSettings { fair_by: TENANT_HEADER.into(), ..plain() })),
            sessions: cluster.create(queue("sessions", plain())),
            events: cluster.create(topic("events", plain())),
            coordinator: cluster
                .create(topic("~gateway.kafka.coordinator", QueueSettings { compact: true, ..plain() })),
        }
    }

    /// Lets visitors come, stay for `stay_ms`, and leave.
    pub fn host(&self, cluster: &mut Cluster, number: u64, stay_ms: u64) {
        let mut visit = Visit { cluster, residents: self, number, farewells: Vec::new() };
        ALL_VISITORS.iter().for_each(|visitor| visitor(&mut visit));
        let farewells = visit.farewells;
        cluster.pass(stay_ms);
        farewells.into_iter().for_each(|command| _ = cluster.change(command));
    }
}

impl Visit<'_> {
    pub fn delete_later(&mut self, uid: QueueUid) {
        self.farewells.push(self.cluster.deletion(uid));
    }

    fn keep_record(&mut self, key: &str) {
        let key = format!("{key}-{}", self.number);
        self.cluster.change(records::put(&key, "{}", None));
        self.farewells.push(records::delete(&key, None));
    }

    /// Reads all that waits through a stream. Every other client crashes instead of closing it.
    fn stream(&mut self, uid: QueueUid) -> usize {
        let consumer = self.cluster.new_id();
        let attach = Attach {
            uid,
            consumer,
            incarnation: 1,
            window_messages: 100,
            window_bytes: u64::MAX,
            ..Attach::default()
        };
        let token_of = |effect| match effect {
            Effect::Deliver { delivery, .. } => Some(delivery.token),
            _ => None,
        };
        let effects = self.cluster.call(CommandKind::Attach(attach)).effects;
        let tokens: Vec<Token> = effects.into_iter().filter_map(token_of).collect();
        self.cluster.call(CommandKind::Settle(settle(uid, consumer, SettleAction::Ack, &tokens)));
        let clean = self.number.is_multiple_of(2);
        self.cluster.call(CommandKind::Detach(Detach {
            uid,
            consumer,
            incarnation: 1,
            clean,
            ..Detach::default()
        }));
        tokens.len()
    }

    fn transact(&mut self, uid: QueueUid, parts: Transaction) {
        let request = parts.producer.is_none().then(|| self.cluster.new_id());
        self.cluster.call(CommandKind::Transaction(Transaction { uid, request, ..parts }));
    }

    fn hold(&mut self, consumer: Id128, action: HoldAction, group: &str) {
        let uid = self.residents.sessions;
        let group = Bytes::copy_from_slice(group.as_bytes());
        self.cluster.call(CommandKind::Hold(Hold {
            uid,
            consumer,
            action: action.into(),
            group,
            ..Hold::default()
        }));
    }

    fn set_session_state(&mut self, consumer: Id128, state: &'static str) {
        let uid = self.residents.sessions;
        let held_states = vec![HeldState { uid, consumer, state: state.into() }];
        self.transact(uid, Transaction { held_states, ..Transaction::default() });
    }
}

/// A job with a producer and a stream, and one that numbers its transactions.
fn native(visit: &mut Visit<'_>) {
    let uid = visit.residents.orders;
    let producer = visit.cluster.new_id();
    (1..=3).for_each(|sequence| _ = visit.cluster.call(produce(uid, producer, sequence)));
    let producer = Some(visit.cluster.new_id());
    let sends = vec![Send { uid, messages: vec![message("")], ..Send::default() }];
    visit.transact(uid, Transaction { producer, producer_sequence: 1, sends, ..Transaction::default() });
    assert_eq!(visit.stream(uid), 4);
}

/// A gateway's keep-alive queue, which expires and takes an exclusive queue along; and an auto-delete queue.
fn rabbitmq(visit: &mut Visit<'_>) {
    let number = visit.number;
    let owner = format!("~gateway.amqp.keep-alive.{number}");
    visit.cluster.create(queue(&owner, QueueSettings { expires_ms: 60_000, ..QueueSettings::default() }));
    let exclusive = CreateQueue { owner, ..queue(format!("amq.gen-{number}"), QueueSettings::default()) };
    let auto_delete =
        queue(format!("replies-{number}"), QueueSettings { auto_delete: true, ..QueueSettings::default() });
    for create in [exclusive, auto_delete] {
        let uid = visit.cluster.create(create);
        send(visit.cluster, uid, vec![message("")]);
        assert_eq!(visit.stream(uid), 1);
    }
    visit.keep_record("binding");
}

/// A new tenant with a deduplication id, and a temporary queue that subscribes to a topic.
fn sqs_and_sns(visit: &mut Visit<'_>) {
    let Visit { cluster, residents, number, .. } = visit;
    let once = NewMessage { dedup_hash: Some(cluster.new_id()), ..message(&format!("tenant-{number}")) };
    send(cluster, residents.fair, vec![once; 2]);
    assert_eq!(drain(cluster, residents.fair), 1);
    let target = format!("temporary-{number}");
    let uid = cluster.create(queue(&target, QueueSettings::default()));
    let binding = cluster.create(CreateQueue {
        kind: QueueKind::Binding.into(),
        topic: "events".into(),
        target,
        ..queue(format!("events/to-{number}"), QueueSettings::default())
    });
    send(cluster, residents.events, vec![message("")]);
    cluster.transfer_all();
    // The message is never acknowledged, so the books of the deleted queue have a discard.
    assert_eq!(receive(cluster, uid).1.len(), 1);
    visit.delete_later(binding);
    visit.delete_later(uid);
}

/// An idempotent producer, a transactional one, a group with its row in the journal, and a topic.
fn kafka(visit: &mut Visit<'_>) {
    let Visit { cluster, residents, number, .. } = visit;
    let Id128 { hi: idempotent, lo: transactional } = cluster.new_id();
    let own = cluster.create(topic(format!("test-{number}~0"), QueueSettings::default()));
    let marker = if number.is_multiple_of(2) { Marker::Commit } else { Marker::Abort };
    for uid in [own, residents.partitions[*number as usize % PARTITIONS]] {
        cluster.call(append(uid, batch(idempotent, 0)));
        let records = AppendBatch { transaction: 1, ..batch(transactional, 0) };
        cluster.call(append(uid, records.clone()));
        cluster.call(append(uid, AppendBatch { marker: marker.into(), ..records }));
    }
    for deletes_key in [false, true] {
        let row = AppendBatch {
            send: Send { messages: vec![message(&format!("group-{number}"))], ..Send::default() },
            contents: vec![MessageRecords { count: 1, deletes_key, ..MessageRecords::default() }],
            resumes_producer: true,
            ..batch(COORDINATOR_ID, 2 * *number as u32 + u32::from(deletes_key))
        };
        cluster.call(append(residents.coordinator, row));
    }
    visit.keep_record("topic");
    visit.delete_later(own);
}

/// A project with a topic, which is deleted before its standalone subscription.
fn pubsub(visit: &mut Visit<'_>) {
    let namespace = format!("project-{}", visit.number);
    let news = CreateQueue { namespace: namespace.clone(), ..topic("news", QueueSettings::default()) };
    let news = visit.cluster.create(news);
    let reader = visit.cluster.create(CreateQueue {
        namespace: namespace.clone(),
        kind: QueueKind::Subscription.into(),
        topic: "news".into(),
        topic_namespace: namespace,
        ..queue("/reader", QueueSettings::default())
    });
    send(visit.cluster, news, vec![message("key")]);
    assert_eq!(visit.stream(reader), 1);
    visit.delete_later(news);
    visit.delete_later(reader);
}

/// A session with a state, whose message is abandoned with changed properties before it is completed.
fn service_bus(visit: &mut Visit<'_>) {
    let uid = visit.residents.sessions;
    let session = format!("session-{}", visit.number);
    let consumer = visit.cluster.new_id();
    send(visit.cluster, uid, vec![message(&session)]);
    visit.hold(consumer, HoldAction::Acquire, &session);
    visit.set_session_state(consumer, "begun");
    let change = HeaderChange { name: "tried".into(), value: Some(vec![1]) };
    let changes = Box::new(HeaderChanges { changes: vec![change] });
    for (action, header_changes) in [(SettleAction::Release, Some(changes)), (SettleAction::Ack, None)] {
        let tokens = receive_with(visit.cluster, Receive { uid, consumer, held: true, ..Receive::default() });
        assert_eq!(tokens.len(), 1);
        let mut command = settle(uid, consumer, action, &tokens);
        command.items[0].header_changes = header_changes;
        visit.cluster.call(CommandKind::Settle(command));
    }
    visit.set_session_state(consumer, "");
    // The other holds expire.
    if visit.number.is_multiple_of(2) {
        visit.hold(consumer, HoldAction::Release, &session);
    }
}

/// A user, a policy, and a queue with a schedule.
fn operator(visit: &mut Visit<'_>) {
    let Visit { cluster, number, farewells, .. } = visit;
    let name = format!("team-{number}");
    let user = format!("user:{name}");
    let rule = AccessRule {
        actions: AccessRule::SEND,
        namespace: name.clone(),
        queue: name.clone(),
        ..AccessRule::default()
    };
    cluster.change(CommandKind::PutAccess(Access {
        name: user.clone(),
        rules: vec![rule],
        ..Access::default()
    }));
    cluster.change(policies::put(
        &name,
        &name,
        0,
        QueueSettings { lease_ms: 5_000, ..QueueSettings::default() },
    ));
    farewells.extend([CommandKind::DeleteAccess(DeleteAccess { name: user }), policies::drop_policy(&name)]);
    let uid = cluster.create(queue(&name, QueueSettings::default()));
    let schedule =
        PutSchedule { uid, name, cron: "0 * * * *".into(), message: message(""), ..PutSchedule::default() };
    cluster.call(CommandKind::PutSchedule(schedule));
    visit.delete_later(uid);
}
