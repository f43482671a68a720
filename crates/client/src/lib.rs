//! The Rust client of Phalanx.
//!
//! A [`Client`] connects to a cluster by the addresses of some of its nodes. It finds the leader of each
//! queue and calls it directly; if it cannot, any other node forwards the call. Leader changes, lost
//! connections and lost replies neither lose nor repeat an operation.
//!
//! - [`Producer`]: pipelined, idempotent sends with back-pressure. A send resolves when its message is on
//!   disk on a majority of the replicas. [`linger`](ProducerBuilder::linger) makes batches larger,
//!   [`send_all`](Producer::send_all) sends a stream of messages.
//! - [`Consumer`]: a [`Stream`](futures::Stream) of [`Delivery`]. Each delivery is settled on its own, and
//!   the client extends its lease until then. [`for_each_concurrent`](Consumer::for_each_concurrent) runs a
//!   handler for each delivery and keeps the order within each group.
//! - [`Receiver`]: receives with unary calls instead of a stream. [`Client::send`] sends with one.
//! - For gateways and other programs that serve the users of others: [`Client::with_token`] calls in another
//!   caller's name, and [`Client::receive_as`] and [`Client::settle_as`] need no handle in between.
//! - [`Client::hold_group`]: one ordering group for one consumer, with its state.
//! - [`CreditStream`]: as many deliveries as were asked for, settled or not.
//! - [`headers`]: the header names that nodes and gateways reserve, such as those of a dead letter.
//! - [`blocking`]: producers, consumers and the administration of queues for programs without async.
//! - [`Admin`]: administration of queues and of the cluster.
//! - [`Records`]: small values that programs share, with a stream of their changes.
//! - [`ClientBuilder`]: deadlines, connections, TLS, [`Metrics`] and trace contexts ([`TraceParent`]).
//!
//! The client creates spans of the `tracing` crate with the fields of OpenTelemetry's conventions for
//! messaging: `send`, `receive` and `process` at level `INFO`, `settle` at `DEBUG`.
//!
//! ```no_run
//! # async fn example() -> Result<(), phalanx_client::Error> {
//! use phalanx_client::{Client, QueueSettings};
//!
//! let client = Client::connect(["http://127.0.0.1:7420"]).await?;
//! client.admin().create_queue("orders", QueueSettings::default()).await?;
//!
//! let producer = client.producer("orders").open().await?;
//! let first = producer.enqueue("one").await?; // waits only while the window is full
//! let second = producer.enqueue("two").await?; // the order of calls is the order in the queue
//! println!("at {} and {}", first.await?.sequence, second.await?.sequence);
//! producer.close().await?;
//!
//! let mut consumer = client.consumer("orders").open().await?;
//! while let Some(delivery) = consumer.next().await {
//!     let delivery = delivery?;
//!     println!("{:?}", delivery.body());
//!     delivery.ack().await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! This crate knows the public API (`phalanx.v1`) and nothing of the server behind it. All its queues are
//! bounded, and every task that it starts ends with the handle that the task serves.
#![deny(missing_docs)]

mod admin;
mod backoff;
pub mod blocking;
mod builder;
mod call;
mod caller;
mod channel;
mod client;
mod connections;
mod connector;
mod consumer;
mod encoded_message;
mod end_reason;
mod error;
mod feature_level;
#[doc(hidden)]
pub mod gateways;
mod group_mode;
mod header_changes;
pub mod headers;
mod hold;
mod id;
mod leader_probe;
pub mod limits;
mod message;
mod metrics;
mod parts;
mod producer;
mod receive;
mod receiver;
mod records;
mod reject_details;
mod replaced_clusters;
mod request;
mod router;
mod scheduled;
mod send_guard;
mod settle;
mod single_attempt;
mod stall;
mod status;
mod stream;
mod time;
mod topic_log;
mod trace;
mod transaction;
mod transaction_calls;
mod transaction_home;

pub use admin::GroupState;
pub use admin::MessageState;
pub use admin::ResourceKind;
/// The old name of [`SelectionAction`].
pub use admin::SelectionAction as SiftAction;
/// The old name of [`SelectionJob`].
pub use admin::SelectionJob as Sift;
/// The old name of [`SelectionProgress`].
pub use admin::SelectionProgress as Sifted;
pub use admin::{
    Access, AccessAction, AccessKey, AccessNames, AccessRule, Admin, Annotations, AppliedPolicy, Backoff,
    BackupOptions, Binding, BindingInfo, ClockStatus, ClusterStatus, Conditions, ConsumerInfo,
    DeadLetterReason, DeletedMessages, GroupStatus, Growth, Holder, LogMessage, LogPage, Mark, NodeAddress,
    NodeChange, NodeStatus, OrderingGroup, Overflow, ParkedReason, PastDelivery, Peek, PeekPage, PeekState,
    Peeked, Place, Placement, Policy, PriorityInfo, PurgeOptions, Queue, QueueInfo, QueueSettings, Quota,
    Restored, Schedule, ScheduleInfo, Selection, SelectionAction, SelectionJob, SelectionProgress,
    Subscription, SubscriptionSettings, Topic, TopicInfo, TopicSettings, Topology, Upgrade,
};
pub use admin::{
    AccessCheck, AccessDecision, AccessQuestion, AccessWarning, AuditEntry, AuditPage, AuditQuery,
    NodeResources,
};
pub use admin::{Books, BooksPage, BooksQuery, EndCount};
pub use admin::{CriticalDomain, NodeReport};
pub use admin::{
    Extended, ExtendedAdmin, Extensible, ExtraQueueSettings, ExtraSubscriptionSettings, ExtraTopicSettings,
};
pub use admin::{
    History, HistorySample, QueueCondition, QueueFilter, QueueOrder, QueueStats, QueueStatsPage,
    QueueStatsQuery, QueueStatsReader, QueueTotals,
};
pub use admin::{Page, StandaloneSubscription, SubscriptionStart, TopicName};
pub use admin::{PromoteMode, PromotedGroup, Promotion, StandbyNode, Standbys};
pub use admin::{QueueBalance, QueueMove};
pub use admin::{ScrubFinding, ScrubStatus, UnreadableMessage};
pub use builder::ClientBuilder;
pub use channel::ChannelSettings;
pub use client::Client;
pub use connector::{Connector, TcpConnector};
pub use consumer::{Consumer, ConsumerBuilder, Delivery, DeliveryStream, Nack, ReturnReason, Settlement};
pub use consumer::{CreditEvent, CreditStream, DeliveryMemory, EncodedDelivery, EncodedStream, StreamEvent};
pub use encoded_message::EncodedMessage;
pub use end_reason::EndReason;
pub use error::Error;
pub use group_mode::GroupMode;
pub use header_changes::HeaderChanges;
pub use hold::{GroupHold, HoldOptions};
pub use id::{Id, ParseIdError};
pub use message::{Message, SendReceipt, Sent};
pub use metrics::{HandlerOutcome, Metrics, QueueName, SettleKind, StreamKind};
pub use parts::PartInfo;
pub use phalanx_proto::channel::Channel;
pub use phalanx_proto::encoded::{MessageFields, MessageView};
pub use phalanx_proto::health::{ConditionKind, NodeCondition};
pub use phalanx_proto::parts::SEQUENCES_PER_PART;
pub use phalanx_proto::{FEEDS_ANNOTATION, lineage, scope, subject};
pub use producer::{BatchConfirmation, Confirmation, NotEnqueued, Producer, ProducerBuilder, SendAll};
pub use receive::{ReceiveOptions, ReceivedMessage};
pub use receiver::Receiver;
pub use records::{Record, RecordChange, RecordPage, RecordWatch, Records};
pub use reject_details::RejectDetails;
pub use request::Requester;
pub use settle::{SettleItem, SettleOutcome};
pub use single_attempt::SendAttempts;
pub use time::unix_ms;
pub use topic_log::{
    AppendBatch, AppendMessage, Appended, FetchPage, FetchedMessage, FoundOffset, IfLatest, LogBounds,
    LogMarker, LogProducer, MessageTransaction, ProducerSequence, TopicLog,
};
pub use trace::{ParseTraceParentError, TraceParent};
pub use transaction::Transaction;
