//! Access checks: every RPC is checked here before it does anything else.
//!
//! [`RULES`] names for each RPC of `phalanx.v1` the action and the kind of target it is checked against; an
//! RPC without a rule fails a test over the proto descriptor. Invariant: an RPC handler's first step is
//! [`crate::routing::node_state::NodeState::admit`].

use tokio::sync::watch;

use crate::auth::caller::Caller;

/// What a caller wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Append messages to a queue.
    Send,
    /// Lease and settle messages of a queue.
    Receive,
    /// Read messages and ordering keys of a queue where they are.
    Browse,
    /// Create, change, delete, purge queues.
    Manage,
    /// Attach a subscription to a topic.
    Subscribe,
    /// Look at settings, depths, topology.
    Observe,
    /// Read the records of a namespace.
    ReadRecords,
    /// Ask about its own name and rights. Access rules allow this to everybody who has proved a name.
    Identify,
}

/// What the caller wants to do it to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    /// The cluster itself.
    Cluster,
    /// Everything in a namespace.
    Namespace(&'a str),
    /// One queue or topic.
    Queue {
        /// Its namespace.
        namespace: &'a str,
        /// Its name.
        name: &'a str,
    },
}

/// Kind of target of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// [`Target::Cluster`].
    Cluster,
    /// [`Target::Namespace`].
    Namespace,
    /// [`Target::Queue`].
    Queue,
}

impl Target<'_> {
    /// Its kind.
    #[must_use]
    pub fn kind(&self) -> TargetKind {
        match self {
            Target::Cluster => TargetKind::Cluster,
            Target::Namespace(_) => TargetKind::Namespace,
            Target::Queue { .. } => TargetKind::Queue,
        }
    }
}

/// The rule of one RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// `/package.Service/Method`, as on the wire.
    pub path: &'static str,
    /// The action that the caller must be allowed to do.
    pub action: Action,
    /// What it is checked against.
    pub target: TargetKind,
}

impl Rule {
    const fn new(path: &'static str, action: Action, target: TargetKind) -> Self {
        Self { path, action, target }
    }

    /// The same RPC, checked against a queue that it sends messages to: the caller needs the right to send
    /// there.
    #[must_use]
    pub const fn as_send(self) -> Self {
        Self { action: Action::Send, target: TargetKind::Queue, ..self }
    }

    /// The same call with an option that needs the right to manage its target.
    #[must_use]
    pub const fn as_manage(self) -> Self {
        Self { action: Action::Manage, ..self }
    }
}

/// `Messages.Send`.
pub const SEND: Rule = Rule::new("/phalanx.v1.Messages/Send", Action::Send, TargetKind::Queue);
/// `Messages.SendEach`.
pub const SEND_EACH: Rule = Rule::new("/phalanx.v1.Messages/SendEach", Action::Send, TargetKind::Queue);
/// `Messages.SendStream`: checked when the `open` frame names the queue.
pub const SEND_STREAM: Rule = Rule::new("/phalanx.v1.Messages/SendStream", Action::Send, TargetKind::Queue);
/// `Messages.Receive`.
pub const RECEIVE: Rule = Rule::new("/phalanx.v1.Messages/Receive", Action::Receive, TargetKind::Queue);
/// `Messages.Consume`: checked when the `attach` frame names the queue.
pub const CONSUME: Rule = Rule::new("/phalanx.v1.Messages/Consume", Action::Receive, TargetKind::Queue);
/// `Messages.Settle`.
pub const SETTLE: Rule = Rule::new("/phalanx.v1.Messages/Settle", Action::Receive, TargetKind::Queue);
/// `Messages.Transact`: checked for each queue that messages are sent to.
pub const TRANSACT: Rule = Rule::new("/phalanx.v1.Messages/Transact", Action::Send, TargetKind::Queue);
/// `Messages.Transact`: checked for each queue whose deliveries are settled.
pub const TRANSACT_SETTLE: Rule =
    Rule::new("/phalanx.v1.Messages/Transact", Action::Receive, TargetKind::Queue);
/// `Messages.Transact`: checked for each queue from which messages are taken by their sequences. That removes
/// messages which no consumer could receive, as `DeleteMessages` does.
pub const TRANSACT_TAKE: Rule = Rule::new("/phalanx.v1.Messages/Transact", Action::Manage, TargetKind::Queue);
/// `Messages.CancelScheduled`.
pub const CANCEL_SCHEDULED: Rule =
    Rule::new("/phalanx.v1.Messages/CancelScheduled", Action::Send, TargetKind::Queue);
/// `Holds.HoldGroup`.
pub const HOLD_GROUP: Rule = Rule::new("/phalanx.v1.Holds/HoldGroup", Action::Receive, TargetKind::Queue);
/// `Holds.RenewHold`.
pub const RENEW_HOLD: Rule = Rule::new("/phalanx.v1.Holds/RenewHold", Action::Receive, TargetKind::Queue);
/// `Holds.GetHold`.
pub const GET_HOLD: Rule = Rule::new("/phalanx.v1.Holds/GetHold", Action::Receive, TargetKind::Queue);
/// `Holds.ReleaseHold`.
pub const RELEASE_HOLD: Rule = Rule::new("/phalanx.v1.Holds/ReleaseHold", Action::Receive, TargetKind::Queue);
/// `Holds.GetGroupState`.
pub const GET_GROUP_STATE: Rule =
    Rule::new("/phalanx.v1.Holds/GetGroupState", Action::Browse, TargetKind::Queue);
/// `Holds.ListGroupKeys`.
pub const LIST_GROUP_KEYS: Rule =
    Rule::new("/phalanx.v1.Holds/ListGroupKeys", Action::Browse, TargetKind::Queue);
/// `Queues.CreateQueue`.
pub const CREATE_QUEUE: Rule = Rule::new("/phalanx.v1.Queues/CreateQueue", Action::Manage, TargetKind::Queue);
/// `Queues.UpdateQueue`.
pub const UPDATE_QUEUE: Rule = Rule::new("/phalanx.v1.Queues/UpdateQueue", Action::Manage, TargetKind::Queue);
/// `Queues.DeleteQueue`.
pub const DELETE_QUEUE: Rule = Rule::new("/phalanx.v1.Queues/DeleteQueue", Action::Manage, TargetKind::Queue);
/// `Queues.PurgeQueue`.
pub const PURGE_QUEUE: Rule = Rule::new("/phalanx.v1.Queues/PurgeQueue", Action::Manage, TargetKind::Queue);
/// `Queues.DeleteMessages`.
pub const DELETE_MESSAGES: Rule =
    Rule::new("/phalanx.v1.Queues/DeleteMessages", Action::Manage, TargetKind::Queue);
/// `Queues.Redrive`.
pub const REDRIVE: Rule = Rule::new("/phalanx.v1.Queues/Redrive", Action::Manage, TargetKind::Queue);
/// `Queues.Sift`: also checked for the queue that messages are moved to.
pub const SIFT: Rule = Rule::new("/phalanx.v1.Queues/Sift", Action::Manage, TargetKind::Queue);
/// `Queues.PutSchedule`.
pub const PUT_SCHEDULE: Rule = Rule::new("/phalanx.v1.Queues/PutSchedule", Action::Manage, TargetKind::Queue);
/// `Queues.PauseSchedule`.
pub const PAUSE_SCHEDULE: Rule =
    Rule::new("/phalanx.v1.Queues/PauseSchedule", Action::Manage, TargetKind::Queue);
/// `Queues.DeleteSchedule`.
pub const DELETE_SCHEDULE: Rule =
    Rule::new("/phalanx.v1.Queues/DeleteSchedule", Action::Manage, TargetKind::Queue);
/// `Queues.ListSchedules`.
pub const LIST_SCHEDULES: Rule =
    Rule::new("/phalanx.v1.Queues/ListSchedules", Action::Browse, TargetKind::Queue);
/// `Queues.PutPolicy`.
pub const PUT_POLICY: Rule = Rule::new("/phalanx.v1.Queues/PutPolicy", Action::Manage, TargetKind::Namespace);
/// `Queues.DeletePolicy`.
pub const DELETE_POLICY: Rule =
    Rule::new("/phalanx.v1.Queues/DeletePolicy", Action::Manage, TargetKind::Namespace);
/// `Queues.ListPolicies`: policies reveal something about every queue.
pub const LIST_POLICIES: Rule =
    Rule::new("/phalanx.v1.Queues/ListPolicies", Action::Browse, TargetKind::Namespace);
/// `Queues.Lookup`.
pub const LOOKUP: Rule = Rule::new("/phalanx.v1.Queues/Lookup", Action::Observe, TargetKind::Queue);
/// `Queues.GetQueue`.
pub const GET_QUEUE: Rule = Rule::new("/phalanx.v1.Queues/GetQueue", Action::Observe, TargetKind::Queue);
/// `Queues.ListQueues`.
pub const LIST_QUEUES: Rule =
    Rule::new("/phalanx.v1.Queues/ListQueues", Action::Observe, TargetKind::Namespace);
/// `Queues.Peek`.
pub const PEEK: Rule = Rule::new("/phalanx.v1.Queues/Peek", Action::Browse, TargetKind::Queue);
/// `Queues.ListGroups`.
pub const LIST_GROUPS: Rule = Rule::new("/phalanx.v1.Queues/ListGroups", Action::Browse, TargetKind::Queue);
/// `Topics.CreateTopic`.
pub const CREATE_TOPIC: Rule = Rule::new("/phalanx.v1.Topics/CreateTopic", Action::Manage, TargetKind::Queue);
/// `Topics.UpdateTopic`.
pub const UPDATE_TOPIC: Rule = Rule::new("/phalanx.v1.Topics/UpdateTopic", Action::Manage, TargetKind::Queue);
/// `Topics.DeleteTopic`.
pub const DELETE_TOPIC: Rule = Rule::new("/phalanx.v1.Topics/DeleteTopic", Action::Manage, TargetKind::Queue);
/// `Topics.GetTopic`.
pub const GET_TOPIC: Rule = Rule::new("/phalanx.v1.Topics/GetTopic", Action::Observe, TargetKind::Queue);
/// `Topics.ListTopics`.
pub const LIST_TOPICS: Rule =
    Rule::new("/phalanx.v1.Topics/ListTopics", Action::Observe, TargetKind::Namespace);
/// `Topics.CreateSubscription`: checked for the topic. Here and below, that of a mere subscriber is checked
/// for itself. So is a standalone one, and for its topic only when it is created or gets other conditions.
pub const CREATE_SUBSCRIPTION: Rule =
    Rule::new("/phalanx.v1.Topics/CreateSubscription", Action::Manage, TargetKind::Queue);
/// `Topics.UpdateSubscription`: checked for the topic.
pub const UPDATE_SUBSCRIPTION: Rule =
    Rule::new("/phalanx.v1.Topics/UpdateSubscription", Action::Manage, TargetKind::Queue);
/// `Topics.DeleteSubscription`: checked for the topic.
pub const DELETE_SUBSCRIPTION: Rule =
    Rule::new("/phalanx.v1.Topics/DeleteSubscription", Action::Manage, TargetKind::Queue);
/// `Topics.GetSubscription`: checked for the topic.
pub const GET_SUBSCRIPTION: Rule =
    Rule::new("/phalanx.v1.Topics/GetSubscription", Action::Observe, TargetKind::Queue);
/// `Topics.ListSubscriptions` without a topic: the subscriptions are checked one by one.
pub const LIST_STANDALONE: Rule = Rule { target: TargetKind::Namespace, ..LIST_SUBSCRIPTIONS };
/// `Topics.ListSubscriptions`: checked for the topic.
pub const LIST_SUBSCRIPTIONS: Rule =
    Rule::new("/phalanx.v1.Topics/ListSubscriptions", Action::Observe, TargetKind::Queue);
/// `Topics.SeekSubscription`: checked for the topic.
pub const SEEK_SUBSCRIPTION: Rule =
    Rule::new("/phalanx.v1.Topics/SeekSubscription", Action::Manage, TargetKind::Queue);
/// `Topics.MarkSubscription`: checked for the topic.
pub const MARK_SUBSCRIPTION: Rule =
    Rule::new("/phalanx.v1.Topics/MarkSubscription", Action::Manage, TargetKind::Queue);
/// `Topics.ReadLog`.
pub const READ_LOG: Rule = Rule::new("/phalanx.v1.Topics/ReadLog", Action::Browse, TargetKind::Queue);
/// `Logs.Append`.
pub const APPEND: Rule = Rule::new("/phalanx.v1.Logs/Append", Action::Send, TargetKind::Queue);
/// `Logs.Fetch`.
pub const FETCH: Rule = Rule::new("/phalanx.v1.Logs/Fetch", Action::Browse, TargetKind::Queue);
/// `Logs.WaitForRecords`: its answer has no messages.
pub const WAIT_FOR_RECORDS: Rule =
    Rule::new("/phalanx.v1.Logs/WaitForRecords", Action::Observe, TargetKind::Queue);
/// `Logs.FindOffset`.
pub const FIND_OFFSET: Rule = Rule::new("/phalanx.v1.Logs/FindOffset", Action::Observe, TargetKind::Queue);
/// `Logs.ReadLatest`.
pub const READ_LATEST: Rule = Rule::new("/phalanx.v1.Logs/ReadLatest", Action::Browse, TargetKind::Queue);
/// `Logs.TrimTopic`.
pub const TRIM_TOPIC: Rule = Rule::new("/phalanx.v1.Logs/TrimTopic", Action::Manage, TargetKind::Queue);
/// `Bindings.CreateBinding`: checked for the topic, and for the target, because a binding sends to it.
pub const CREATE_BINDING: Rule =
    Rule::new("/phalanx.v1.Bindings/CreateBinding", Action::Manage, TargetKind::Queue);
/// `Bindings.UpdateBinding`: checked for the topic, and for the target, because a binding sends to it.
pub const UPDATE_BINDING: Rule =
    Rule::new("/phalanx.v1.Bindings/UpdateBinding", Action::Manage, TargetKind::Queue);
/// `Bindings.DeleteBinding`: checked for the topic.
pub const DELETE_BINDING: Rule =
    Rule::new("/phalanx.v1.Bindings/DeleteBinding", Action::Manage, TargetKind::Queue);
/// `Bindings.GetBinding`: checked for the topic.
pub const GET_BINDING: Rule =
    Rule::new("/phalanx.v1.Bindings/GetBinding", Action::Observe, TargetKind::Queue);
/// `Bindings.ListBindings`: checked for the topic.
pub const LIST_BINDINGS: Rule =
    Rule::new("/phalanx.v1.Bindings/ListBindings", Action::Observe, TargetKind::Queue);
/// `Stats.ListQueueStats`: the queues are checked one by one.
pub const LIST_QUEUE_STATS: Rule =
    Rule::new("/phalanx.v1.Stats/ListQueueStats", Action::Observe, TargetKind::Namespace);
/// `Stats.GetQueueStats`.
pub const GET_QUEUE_STATS: Rule =
    Rule::new("/phalanx.v1.Stats/GetQueueStats", Action::Observe, TargetKind::Queue);
/// `Stats.GetBooks`.
pub const GET_BOOKS: Rule = Rule::new("/phalanx.v1.Stats/GetBooks", Action::Observe, TargetKind::Queue);
/// `Stats.ListBooks`: the queues are checked one by one.
pub const LIST_BOOKS: Rule = Rule::new("/phalanx.v1.Stats/ListBooks", Action::Observe, TargetKind::Namespace);
/// `Stats.QueueHistory`.
pub const QUEUE_HISTORY: Rule =
    Rule::new("/phalanx.v1.Stats/QueueHistory", Action::Observe, TargetKind::Queue);
/// `Stats.ClusterHistory`: the queues are checked one by one.
pub const CLUSTER_HISTORY: Rule =
    Rule::new("/phalanx.v1.Stats/ClusterHistory", Action::Observe, TargetKind::Namespace);
/// `Stats.ListNamespaces`: checked for any one namespace; those in the answer are checked one by one.
pub const LIST_NAMESPACES: Rule =
    Rule::new("/phalanx.v1.Stats/ListNamespaces", Action::Observe, TargetKind::Namespace);
/// `Records.GetRecord`.
pub const GET_RECORD: Rule =
    Rule::new("/phalanx.v1.Records/GetRecord", Action::ReadRecords, TargetKind::Namespace);
/// `Records.PutRecord`.
pub const PUT_RECORD: Rule =
    Rule::new("/phalanx.v1.Records/PutRecord", Action::Manage, TargetKind::Namespace);
/// `Records.DeleteRecord`.
pub const DELETE_RECORD: Rule =
    Rule::new("/phalanx.v1.Records/DeleteRecord", Action::Manage, TargetKind::Namespace);
/// `Records.ListRecords`.
pub const LIST_RECORDS: Rule =
    Rule::new("/phalanx.v1.Records/ListRecords", Action::ReadRecords, TargetKind::Namespace);
/// `Records.WatchRecords`.
pub const WATCH_RECORDS: Rule =
    Rule::new("/phalanx.v1.Records/WatchRecords", Action::ReadRecords, TargetKind::Namespace);
/// `Backups.CreateBackup`: a backup has all messages of the cluster.
pub const CREATE_BACKUP: Rule =
    Rule::new("/phalanx.v1.Backups/CreateBackup", Action::Manage, TargetKind::Cluster);
/// `Backups.RestoreBackup`.
pub const RESTORE_BACKUP: Rule =
    Rule::new("/phalanx.v1.Backups/RestoreBackup", Action::Manage, TargetKind::Cluster);
/// `Cluster.Status`.
pub const STATUS: Rule = Rule::new("/phalanx.v1.Cluster/Status", Action::Observe, TargetKind::Cluster);
/// `Cluster.Topology`: checked for the namespace, since the queue may be left out.
pub const TOPOLOGY: Rule = Rule::new("/phalanx.v1.Cluster/Topology", Action::Observe, TargetKind::Namespace);
/// `Cluster.ChangeNode`.
pub const CHANGE_NODE: Rule =
    Rule::new("/phalanx.v1.Cluster/ChangeNode", Action::Manage, TargetKind::Cluster);
/// `Cluster.TransferLeader`.
pub const TRANSFER_LEADER: Rule =
    Rule::new("/phalanx.v1.Cluster/TransferLeader", Action::Manage, TargetKind::Cluster);
/// `Cluster.AddShards`.
pub const ADD_SHARDS: Rule = Rule::new("/phalanx.v1.Cluster/AddShards", Action::Manage, TargetKind::Cluster);
/// `Cluster.Rebalance`.
pub const REBALANCE: Rule = Rule::new("/phalanx.v1.Cluster/Rebalance", Action::Manage, TargetKind::Cluster);
/// `Cluster.BalanceQueues`.
pub const BALANCE_QUEUES: Rule =
    Rule::new("/phalanx.v1.Cluster/BalanceQueues", Action::Manage, TargetKind::Cluster);
/// `Cluster.MoveQueue`.
pub const MOVE_QUEUE: Rule = Rule::new("/phalanx.v1.Cluster/MoveQueue", Action::Manage, TargetKind::Cluster);
/// `Cluster.StartScrub`.
pub const START_SCRUB: Rule =
    Rule::new("/phalanx.v1.Cluster/StartScrub", Action::Manage, TargetKind::Cluster);
/// `Standby.GetStandbys`.
pub const GET_STANDBYS: Rule =
    Rule::new("/phalanx.v1.Standby/GetStandbys", Action::Observe, TargetKind::Cluster);
/// `Standby.Promote`.
pub const PROMOTE: Rule = Rule::new("/phalanx.v1.Standby/Promote", Action::Manage, TargetKind::Cluster);
/// `Cluster.Upgrade`.
pub const UPGRADE: Rule = Rule::new("/phalanx.v1.Cluster/Upgrade", Action::Manage, TargetKind::Cluster);

/// `AccessControl.PutAccess`.
pub const PUT_ACCESS: Rule =
    Rule::new("/phalanx.v1.AccessControl/PutAccess", Action::Manage, TargetKind::Cluster);
/// `AccessControl.DeleteAccess`.
pub const DELETE_ACCESS: Rule =
    Rule::new("/phalanx.v1.AccessControl/DeleteAccess", Action::Manage, TargetKind::Cluster);
/// `AccessControl.ListAccess`: the list shows which names are worth impersonating.
pub const LIST_ACCESS: Rule =
    Rule::new("/phalanx.v1.AccessControl/ListAccess", Action::Manage, TargetKind::Cluster);
/// `AccessControl.CreateAccessKey`: whoever has the key can call in the name of its user.
pub const CREATE_ACCESS_KEY: Rule =
    Rule::new("/phalanx.v1.AccessControl/CreateAccessKey", Action::Manage, TargetKind::Cluster);
/// `AccessControl.RevokeAccessKeys`.
pub const REVOKE_ACCESS_KEYS: Rule =
    Rule::new("/phalanx.v1.AccessControl/RevokeAccessKeys", Action::Manage, TargetKind::Cluster);
/// `AccessControl.Check`: about another caller, it is checked like `ListAccess`, too.
pub const CHECK: Rule = Rule::new("/phalanx.v1.AccessControl/Check", Action::Identify, TargetKind::Cluster);
/// `AccessControl.ReadAudit`: each entry is checked by itself.
pub const READ_AUDIT: Rule =
    Rule::new("/phalanx.v1.AccessControl/ReadAudit", Action::Observe, TargetKind::Namespace);

/// `Gateways.ListGateways`.
pub const LIST_GATEWAYS: Rule =
    Rule::new("/phalanx.v1.Gateways/ListGateways", Action::Identify, TargetKind::Cluster);
/// `Gateways.AskGateway`: the gateway checks each object.
pub const ASK_GATEWAY: Rule =
    Rule::new("/phalanx.v1.Gateways/AskGateway", Action::Identify, TargetKind::Cluster);
/// `Gateways.AttachGateway`: who is attached reads the questions of all callers, and is believed.
pub const ATTACH_GATEWAY: Rule =
    Rule::new("/phalanx.v1.Gateways/AttachGateway", Action::Manage, TargetKind::Cluster);

/// All rules: one for each RPC of `phalanx.v1`.
pub const RULES: &[Rule] = &[
    SEND,
    SEND_EACH,
    SEND_STREAM,
    RECEIVE,
    CONSUME,
    SETTLE,
    TRANSACT,
    CANCEL_SCHEDULED,
    HOLD_GROUP,
    RENEW_HOLD,
    GET_HOLD,
    RELEASE_HOLD,
    GET_GROUP_STATE,
    LIST_GROUP_KEYS,
    CREATE_QUEUE,
    UPDATE_QUEUE,
    DELETE_QUEUE,
    PURGE_QUEUE,
    DELETE_MESSAGES,
    REDRIVE,
    SIFT,
    PUT_SCHEDULE,
    PAUSE_SCHEDULE,
    DELETE_SCHEDULE,
    LIST_SCHEDULES,
    PUT_POLICY,
    DELETE_POLICY,
    LIST_POLICIES,
    LOOKUP,
    GET_QUEUE,
    LIST_QUEUES,
    PEEK,
    LIST_GROUPS,
    CREATE_TOPIC,
    UPDATE_TOPIC,
    DELETE_TOPIC,
    GET_TOPIC,
    LIST_TOPICS,
    CREATE_SUBSCRIPTION,
    UPDATE_SUBSCRIPTION,
    DELETE_SUBSCRIPTION,
    GET_SUBSCRIPTION,
    LIST_SUBSCRIPTIONS,
    SEEK_SUBSCRIPTION,
    MARK_SUBSCRIPTION,
    READ_LOG,
    APPEND,
    FETCH,
    WAIT_FOR_RECORDS,
    FIND_OFFSET,
    READ_LATEST,
    TRIM_TOPIC,
    CREATE_BINDING,
    UPDATE_BINDING,
    DELETE_BINDING,
    GET_BINDING,
    LIST_BINDINGS,
    LIST_QUEUE_STATS,
    GET_QUEUE_STATS,
    GET_BOOKS,
    LIST_BOOKS,
    QUEUE_HISTORY,
    CLUSTER_HISTORY,
    LIST_NAMESPACES,
    GET_RECORD,
    PUT_RECORD,
    DELETE_RECORD,
    LIST_RECORDS,
    WATCH_RECORDS,
    CREATE_BACKUP,
    RESTORE_BACKUP,
    STATUS,
    TOPOLOGY,
    CHANGE_NODE,
    TRANSFER_LEADER,
    REBALANCE,
    ADD_SHARDS,
    MOVE_QUEUE,
    BALANCE_QUEUES,
    UPGRADE,
    START_SCRUB,
    GET_STANDBYS,
    PROMOTE,
    PUT_ACCESS,
    DELETE_ACCESS,
    LIST_ACCESS,
    CREATE_ACCESS_KEY,
    REVOKE_ACCESS_KEYS,
    CHECK,
    READ_AUDIT,
    LIST_GATEWAYS,
    ASK_GATEWAY,
    ATTACH_GATEWAY,
];

/// Stands before the name of a [`Principal::Vouched`]. No login gives a name this prefix.
pub(crate) const VOUCHED_PREFIX: &str = "vouched:";

/// Who calls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// The caller gave no name, or access control is off.
    #[default]
    Anonymous,
    /// A name that was proven.
    Named(String),
    /// The same, and a gateway has checked the call against permissions of its own protocol. It needs no rule
    /// that allows it. Rules that deny, and the caller's quota, hold.
    Vouched(String),
}

impl Principal {
    /// The name, for logs and error texts.
    #[must_use]
    pub fn name(&self) -> &str {
        phalanx_proto::subject::name(self.subject())
    }

    /// The name with the roles of the caller's token, for decisions.
    #[must_use]
    pub fn subject(&self) -> &str {
        match self {
            Principal::Anonymous => "anonymous",
            Principal::Named(name) | Principal::Vouched(name) => name,
        }
    }

    /// How it is carried over the node port, in `phalanx-principal`.
    #[must_use]
    pub fn to_header(&self) -> String {
        match self {
            Principal::Anonymous => "anonymous".to_owned(),
            Principal::Named(name) => format!("name:{name}"),
            Principal::Vouched(name) => format!("name:{VOUCHED_PREFIX}{name}"),
        }
    }

    /// The reverse of [`Principal::to_header`]; `None` when it is malformed.
    #[must_use]
    pub fn from_header(text: &str) -> Option<Self> {
        if text == "anonymous" {
            return Some(Principal::Anonymous);
        }
        text.strip_prefix("name:").map(Self::stated)
    }

    /// The caller that a gateway or another node means by this name.
    pub(crate) fn stated(name: &str) -> Self {
        match name.strip_prefix(VOUCHED_PREFIX) {
            Some(name) => Principal::Vouched(name.to_owned()),
            None => Principal::Named(name.to_owned()),
        }
    }
}

/// The caller may not do this. The text says no more than that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{action:?} is not allowed here for this caller")]
pub struct Denied {
    /// What was refused.
    pub action: Action,
}

/// Decides what a caller may do. Must be quick and must not block.
pub trait Authorizer: Send + Sync + 'static {
    /// Whether `principal` may do `action` to `target`.
    ///
    /// # Errors
    /// [`Denied`].
    fn authorize(&self, principal: &Principal, action: Action, target: &Target<'_>) -> Result<(), Denied>;

    /// Changes when decisions may have changed; `None` if they never do.
    fn changes(&self) -> Option<watch::Receiver<u64>> {
        None
    }
}

/// Allows everything: used without `[access]`.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &Principal, _: Action, _: &Target<'_>) -> Result<(), Denied> {
        Ok(())
    }
}

/// Denies everything: for tests that every RPC is checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct DenyAll;

impl Authorizer for DenyAll {
    fn authorize(&self, _: &Principal, action: Action, _: &Target<'_>) -> Result<(), Denied> {
        Err(Denied { action })
    }
}

/// Asks `authorizer` whether `caller` may use the RPC of `rule` on `target`.
///
/// # Errors
/// [`Denied`], also when the target is not of the rule's kind: a handler that mixes them up refuses
/// everything.
pub fn check(
    authorizer: &dyn Authorizer,
    caller: &Caller,
    rule: &Rule,
    target: &Target<'_>,
) -> Result<(), Denied> {
    if target.kind() != rule.target {
        return Err(Denied { action: rule.action });
    }
    authorizer.authorize(&caller.principal, rule.action, target)
}
