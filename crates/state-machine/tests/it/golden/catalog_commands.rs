//! One sample of each command of the catalog, and of the commands for migrations.

use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::command::{
    Access, AccessRule, AddShards, Annotations, Balance, Bootstrap, CommandKind, ConfirmGroup, ConfirmQueue,
    CreateAnnotated, CreateQueue, DeletePolicy, DeleteQueue, DeleteRecord, GroupRow, HandOver, HandOverStep,
    JoinNode, MoveQueue, MoveStep, NameRestored, NewShard, NodeRow, NodeState, OpenShard, PlaceGroup,
    PutPolicy, PutRecord, QueueKind, QueueSettings, Quota, RaiseLevel, ReplicaRow, SetNode, StepMove,
    UpdateAnnotated, UpdateQueue,
};

use super::bytes;
use super::commands::{id, settings};

pub fn move_samples() -> Vec<CommandKind> {
    let step = MoveStep::GiveUp.into();
    vec![
        CommandKind::HandOver(HandOver {
            uid: 104,
            migration_id: 900,
            step: HandOverStep::Forget.into(),
            colocated: vec![105],
        }),
        CommandKind::MoveQueue(MoveQueue { namespace: "default".into(), name: "orders".into(), shard: 5 }),
        CommandKind::StepMove(StepMove {
            uid: 104,
            migration_id: 900,
            step,
            reason: "it was deleted".into(),
            copied_bytes: 0,
        }),
        CommandKind::RaiseLevel(RaiseLevel { level: 2 }),
    ]
}

pub fn member_samples() -> Vec<CommandKind> {
    let join = JoinNode {
        node: 4,
        disk_id: id(7),
        client_address: "10.0.0.4:7420".into(),
        peer_address: "10.0.0.4:7520".into(),
        zone: "c".into(),
        is_new: true,
        ..JoinNode::default()
    };
    let replicas = vec![
        ReplicaRow { replica: 11, node: 2, learner: false },
        ReplicaRow { replica: 0, node: 4, learner: true },
    ];
    vec![
        CommandKind::JoinNode(join),
        CommandKind::SetNode(SetNode {
            node: 4,
            state: NodeState::Removed.into(),
            is_dead: true,
            disk_id: Some(id(8)),
        }),
        CommandKind::PlaceGroup(PlaceGroup { group: 1, epoch: 6, replicas }),
        CommandKind::ConfirmGroup(ConfirmGroup { group: 1, epoch: 7 }),
        CommandKind::Balance(Balance { begin: true }),
        CommandKind::AddShards(AddShards { shards: vec![NewShard { group: 9, nodes: vec![2, 3, 1] }] }),
        CommandKind::OpenShard(OpenShard { group: 9, epoch: 2 }),
    ]
}

pub fn catalog_samples() -> Vec<CommandKind> {
    let (namespace, name) = (String::from("default"), String::from("orders"));
    vec![
        CommandKind::Bootstrap(Bootstrap {
            cluster: id(9),
            nodes: vec![node()],
            groups: vec![group()],
            level: 0,
        }),
        CommandKind::CreateQueue(CreateQueue {
            namespace: namespace.clone(),
            name: name.clone(),
            settings: settings(),
            ..CreateQueue::default()
        }),
        CommandKind::UpdateQueue(UpdateQueue {
            namespace: namespace.clone(),
            name: name.clone(),
            settings: settings(),
            if_version: 5,
            ..UpdateQueue::default()
        }),
        CommandKind::CreateQueue(CreateQueue {
            name: "orders/europe".into(),
            kind: QueueKind::Subscription.into(),
            topic: name.clone(),
            pattern: "*.eu".into(),
            filter: "n >= 2".into(),
            ..CreateQueue::default()
        }),
        CommandKind::UpdateQueue(UpdateQueue {
            name: "orders/europe".into(),
            pattern: "#.eu".into(),
            filter: "n >= 3".into(),
            kind: QueueKind::Subscription.into(),
            ..UpdateQueue::default()
        }),
        CommandKind::DeleteQueue(DeleteQueue { kind: QueueKind::Topic.into(), ..DeleteQueue::default() }),
        CommandKind::DeleteQueue(DeleteQueue { namespace, name, ..DeleteQueue::default() }),
        CommandKind::ConfirmQueue(ConfirmQueue { uid: 3, version: 4, dropped: true }),
    ]
}

pub fn annotated_samples() -> Vec<CommandKind> {
    let annotations = annotations();
    vec![
        CommandKind::CreateAnnotated(CreateAnnotated {
            queue: CreateQueue { name: "orders".into(), ..CreateQueue::default() },
            annotations: annotations.clone(),
        }),
        CommandKind::UpdateAnnotated(UpdateAnnotated {
            queue: UpdateQueue { name: "orders".into(), if_version: 5, ..UpdateQueue::default() },
            annotations,
        }),
    ]
}

pub fn annotations() -> Annotations {
    [("sqs/Policy", &b"{}"[..]), ("team", b"\xff\x00")]
        .map(|(key, value)| (key.to_owned(), value.into()))
        .into()
}

pub fn policy_samples() -> Vec<CommandKind> {
    let (namespace, name) = ("default".to_owned(), "slow".to_owned());
    vec![CommandKind::PutPolicy(policy()), CommandKind::DeletePolicy(DeletePolicy { namespace, name })]
}

pub fn record_samples() -> Vec<CommandKind> {
    let (namespace, kind, key) = ("shop".to_owned(), "exchange".to_owned(), "orders".to_owned());
    let put = PutRecord {
        namespace: namespace.clone(),
        kind: kind.clone(),
        key: key.clone(),
        value: bytes("value"),
        if_version: Some(70),
        request: Some(id(71)),
    };
    vec![
        CommandKind::PutRecord(put),
        CommandKind::DeleteRecord(DeleteRecord { namespace, kind, key, if_version: Some(72) }),
        CommandKind::NameRestored(NameRestored {
            uids_above: 101,
            records: vec![record()],
            record_versions_through: 73,
            ..NameRestored::default()
        }),
    ]
}

pub fn record() -> RecordRow {
    RecordRow {
        namespace: "shop".into(),
        kind: "exchange".into(),
        key: "orders".into(),
        value: bytes("value"),
        is_deleted: true,
        request: Some(id(71)),
    }
}

pub fn node() -> NodeRow {
    NodeRow {
        node: 2,
        disk_id: id(6),
        client_address: "10.0.0.2:7420".into(),
        peer_address: "10.0.0.2:7520".into(),
        zone: "b".into(),
        ..NodeRow::default()
    }
}

pub fn group() -> GroupRow {
    let replica = ReplicaRow { replica: 11, node: 2, learner: false };
    GroupRow { group: 1, replicas: vec![replica], ..GroupRow::default() }
}

pub fn policy() -> PutPolicy {
    let (namespace, name, pattern) = ("default".into(), "slow".into(), "orders.*".into());
    let settings = QueueSettings { lease_ms: 60_000, ..QueueSettings::default() };
    PutPolicy { namespace, name, pattern, precedence: 10, settings }
}

pub fn access() -> Access {
    let rule = AccessRule {
        deny: true,
        actions: AccessRule::SEND | AccessRule::BROWSE,
        namespace: "shop".into(),
        queue: "orders.".into(),
        is_prefix: true,
    };
    let (roles, password) = (vec!["role:shop".into()], "$argon2id$v=19$m=19456,t=2,p=1$c2FsdA$aGFzaA".into());
    Access { name: "user:ann".into(), version: 3, rules: vec![rule], roles, password, ..Access::default() }
}

pub fn new_access() -> Access {
    let quota =
        Quota { connections: 3, calls: 4, bytes_per_second: 5_000, unacked: 6, queues: 7, bytes: 8_000_000 };
    Access { quota: Some(quota), ..access() }
}
