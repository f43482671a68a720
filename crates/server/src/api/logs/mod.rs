//! The gRPC service `phalanx.v1.Logs`: uses a topic as a log of records with offsets, as Kafka's clients do.
//!
//! Readers name an offset and keep their own position, so reading changes no replicated state. One stored
//! message may pack several records.
//!
//! Applications call this service for every batch. So, like a send, it looks the topic up in this node's copy
//! of the catalog rather than at the catalog's leader.

mod append;
mod read;
mod throttle;
mod wait;

use phalanx_levels::Feature;
use phalanx_proto::handover::FetchHandover;
use phalanx_proto::unbuffered::OwnRequest;
use phalanx_proto::v1;
use phalanx_proto::v1::logs_server::Logs;
use phalanx_state_machine::command::{CommandKind, QueueKind, TrimTopic};
use phalanx_state_machine::machine::{Isolation, LogView};
use phalanx_state_machine::reply::{LogBounds, Reply};
use tonic::{Request, Response, Status};

use super::admin_call::{AdminApi, ExpectedQueue, topic};
use super::queues::peek::queue_gone;
use crate::api::messages::check_large_headers;
use crate::auth::authorize::{self, Target};
use crate::net::forward::CallKind;
use crate::routing::catalog_reader::{check_offsets_level, check_supported};
use crate::routing::router::LocalQueue;
use crate::status::{self, Reason};

#[tonic::async_trait]
impl Logs for AdminApi {
    async fn append(
        &self,
        request: Request<v1::AppendRequest>,
    ) -> Result<Response<v1::AppendResponse>, Status> {
        // A request that a gateway in this process has encoded can be stored without a copy.
        let shares_frame = request.extensions().get::<OwnRequest>().is_some();
        let call = self.admit(request, &authorize::APPEND, |asked| topic(&asked.namespace, &asked.topic))?;
        let asked = &call.request;
        check_offsets_level(call.state, "Append")?;
        if asked.batches.iter().any(|batch| batch.ignores_limits || batch.transaction != 0) {
            // Both options need the permission to manage the topic: ignoring its limits amounts to changing
            // them, and an open transaction blocks its readers.
            let target = Target::Queue { namespace: &call.namespace, name: &asked.topic };
            call.state.admit(&call.caller, &authorize::APPEND.as_manage(), &target)?;
            check_supported(call.state, Feature::IgnoredLimits, "ignores_limits")?;
        }
        if asked.batches.iter().any(append::needs_transactions_level) {
            check_supported(call.state, Feature::LogTransactions, "this batch")?;
        }
        append::check_size(&asked.batches)?;
        for batch in &asked.batches {
            check_large_headers(call.state, batch.messages.iter().filter_map(|one| one.message.as_ref()))?;
        }
        let path = format!("{}/{}", call.namespace, asked.topic);
        let serve = |local| async {
            if append::needs_kept_keys(&local, &asked.batches) {
                check_supported(call.state, Feature::KeyRetention, "keeps_key")?;
            }
            append::serve(local, &asked.batches, &path, shares_frame, call.deadline).await
        };
        call.at_known_queue(&asked.topic, CallKind::Write, serve).await
    }

    async fn fetch(
        &self,
        mut request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        let handover = request.extensions_mut().remove::<FetchHandover>();
        let call = self.admit(request, &authorize::FETCH, |asked| topic(&asked.namespace, &asked.topic))?;
        // A handover passes the messages to a gateway in this process without encoding them. Only
        // `TopicLog::fetch_shared` sends one, and only its callers expect to be throttled.
        let may_throttle = handover.is_some() && call.state.config.limits.throttle_replays;
        let throttling_node = may_throttle.then_some(&**call.state);
        let serve = |local| read::fetch(local, &call.request, throttling_node, call.deadline);
        let mut response: Response<v1::FetchResponse> =
            call.at_known_queue(&call.request.topic, CallKind::Read, serve).await?;
        if let Some(handover) = handover {
            handover.take_from(response.get_mut());
        }
        Ok(response)
    }

    async fn wait_for_records(
        &self,
        request: Request<v1::WaitForRecordsRequest>,
    ) -> Result<Response<v1::LogBounds>, Status> {
        let mut call =
            self.admit(request, &authorize::WAIT_FOR_RECORDS, |asked| topic(&asked.namespace, &asked.topic))?;
        let times = wait::WaitTimes::new(&call.caller, call.request.wait_ms)?;
        call.deadline = times.deadline;
        let serve = |local| wait::serve(call.state, local, &call.request, times);
        let response_future = call.at_known_queue(&call.request.topic, CallKind::Read, serve);
        let target = Target::Queue { namespace: &call.namespace, name: &call.request.topic };
        call.state
            .respond_while_allowed((&call.caller, &authorize::WAIT_FOR_RECORDS), &target, response_future)
            .await
    }

    async fn find_offset(
        &self,
        request: Request<v1::FindOffsetRequest>,
    ) -> Result<Response<v1::FindOffsetResponse>, Status> {
        let call =
            self.admit(request, &authorize::FIND_OFFSET, |asked| topic(&asked.namespace, &asked.topic))?;
        let serve = |local| read::find_offset(local, &call.request, call.deadline);
        call.at_known_queue(&call.request.topic, CallKind::Read, serve).await
    }

    async fn read_latest(
        &self,
        request: Request<v1::ReadLatestRequest>,
    ) -> Result<Response<v1::ReadLatestResponse>, Status> {
        let call =
            self.admit(request, &authorize::READ_LATEST, |asked| topic(&asked.namespace, &asked.topic))?;
        read::check_keys(&call.request.keys)?;
        let serve = |local| read::read_latest(local, &call.request.keys, call.deadline);
        call.at_known_queue(&call.request.topic, CallKind::Read, serve).await
    }

    async fn trim_topic(
        &self,
        request: Request<v1::TrimTopicRequest>,
    ) -> Result<Response<v1::LogBounds>, Status> {
        let call =
            self.admit(request, &authorize::TRIM_TOPIC, |asked| topic(&asked.namespace, &asked.topic))?;
        check_offsets_level(call.state, "TrimTopic")?;
        let v1::TrimTopicRequest {
            before_offset: before,
            unread_from_offset: unread_from,
            unread_end_offset: unread_end,
            ..
        } = call.request;
        let trim = |uid| Ok(CommandKind::TrimTopic(TrimTopic { uid, before, unread_from, unread_end }));
        call.change_queue(&call.request.topic, ExpectedQueue::Kind(QueueKind::Topic), trim, |reply| {
            match reply {
                Reply::Trimmed(bounds) => Ok(bounds_to_proto(bounds)),
                other => Err(other),
            }
        })
        .await
    }
}

/// Calls `read` with the topic's log, as far as this replica has applied it.
///
/// # Errors
/// `NOT_LEADER` if the topic is moving to another shard, `QUEUE_NOT_FOUND` if the name is not a topic's, and
/// `QUEUE_GONE` if the shard does not have it.
fn with_log<R>(local: &LocalQueue, read: impl FnOnce(LogView<'_>) -> R) -> Result<R, Status> {
    local.replica.group.read(|machine| match machine.log_view(local.uid) {
        _ if machine.is_closed_or_moved(local.uid) => Err(status::not_leader(local.replica.id(), None)),
        Some(log) => Ok(read(log)),
        None if machine.queue_settings(local.uid).is_some() => Err(no_topic()),
        None => Err(queue_gone()),
    })
}

fn no_topic() -> Status {
    status::new(Reason::QueueNotFound, "no topic has this name: it belongs to a queue or subscription")
}

fn bounds_to_proto(LogBounds { first_offset, end_offset }: LogBounds) -> v1::LogBounds {
    v1::LogBounds { first_offset, end_offset, ..Default::default() }
}

/// The bounds of the log as a reader at `offset` sees them. With committed isolation the log ends at the
/// stable offset, where the oldest open transaction begins.
fn visible_bounds(log: LogView<'_>, isolation: v1::LogIsolation, offset: u64) -> v1::LogBounds {
    let mut bounds = bounds_to_proto(log.bounds());
    let stable_offset = log.stable_offset();
    if isolation == v1::LogIsolation::Committed {
        // Readers fetch until they reach the end, and treat an end before their offset as a truncated log. So
        // never report one.
        bounds.end_offset = bounds.end_offset.min(stable_offset.max(offset));
    }
    bounds.stable_offset = (stable_offset < bounds.end_offset).then_some(stable_offset);
    bounds
}

/// The view of the log that hides what the isolation level excludes.
fn isolated(log: LogView<'_>, isolation: v1::LogIsolation) -> LogView<'_> {
    log.with_isolation(match isolation {
        v1::LogIsolation::Committed => Isolation::Committed,
        v1::LogIsolation::Stable => Isolation::Stable,
        v1::LogIsolation::Uncommitted => Isolation::Uncommitted,
    })
}
