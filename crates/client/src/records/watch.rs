//! Watches records for changes, across lost connections and leader changes.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use phalanx_proto::v1;
use tokio::time::Instant;
use tonic::Streaming;

use super::{Record, records_client};
use crate::backoff::Backoff;
use crate::client::Shared;
use crate::error::Error;
use crate::router::Target;
use crate::status::{ErrorClass, Failure};

/// The reason with which the server ends a watch if it has already discarded the changes that come next.
const CHANGES_FORGOTTEN: &str = "CHANGES_FORGOTTEN";

/// An event of a [`RecordWatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordChange {
    /// A record was created or replaced, or already existed when the watch began.
    Put(Record),
    /// A record was deleted.
    Deleted {
        /// The kind of the deleted record.
        kind: String,
        /// The key of the deleted record.
        key: String,
        /// The version of the deletion.
        version: u64,
    },
    /// The watch has caught up: there are no further changes at the moment, so a local copy is complete.
    CaughtUp {
        /// The version up to which all changes have been delivered.
        version: u64,
    },
    /// The watch was interrupted for so long that the cluster has forgotten which records were deleted
    /// meanwhile. Clear your local copy: all records follow again.
    Restarted,
}

/// A stream of changes to records. Created by [`Records::watch`](super::Records::watch).
///
/// The watch reconnects automatically after lost connections and leader changes, and misses no change. If a
/// record changed several times, it may yield only the last change. The stream ends with an error if the
/// server rejects the watch, or if no node responds to the initial request.
pub struct RecordWatch {
    changes: BoxStream<'static, Result<RecordChange, Error>>,
}

impl RecordWatch {
    pub(super) fn new(shared: Arc<Shared>, request: v1::WatchRecordsRequest) -> Self {
        let watcher = Watcher {
            shared,
            request,
            frames: None,
            unread: VecDeque::new(),
            backoff: Backoff::default(),
            give_up_at: None,
            has_begun: false,
        };
        let changes = stream::unfold(Some(watcher), async |watcher| {
            let mut watcher = watcher?;
            match watcher.next().await {
                Ok(change) => Some((Ok(change), Some(watcher))),
                Err(error) => Some((Err(error), None)),
            }
        });
        Self { changes: changes.boxed() }
    }

    /// Waits for the next change. Returns `None` after an error. It is equivalent to `StreamExt::next`.
    pub async fn next(&mut self) -> Option<Result<RecordChange, Error>> {
        self.changes.next().await
    }
}

impl Stream for RecordWatch {
    type Item = Result<RecordChange, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.changes.poll_next_unpin(cx)
    }
}

impl fmt::Debug for RecordWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordWatch").finish_non_exhaustive()
    }
}

struct Watcher {
    shared: Arc<Shared>,
    /// The request for a reconnect. It names the version up to which changes have been received.
    request: v1::WatchRecordsRequest,
    frames: Option<(Target, Streaming<v1::WatchRecordsResponse>)>,
    /// Changes that the caller has not taken yet.
    unread: VecDeque<RecordChange>,
    backoff: Backoff,
    /// The deadline for the initial connection.
    give_up_at: Option<Instant>,
    /// Whether any node has responded yet.
    has_begun: bool,
}

impl Watcher {
    async fn next(&mut self) -> Result<RecordChange, Error> {
        loop {
            if let Some(change) = self.unread.pop_front() {
                return Ok(change);
            }
            match self.next_frame().await {
                Ok(frame) => self.take(frame),
                Err(failure) => self.recover(failure).await?,
            }
        }
    }

    async fn next_frame(&mut self) -> Result<v1::WatchRecordsResponse, Failure> {
        let (target, frames) = match &mut self.frames {
            Some(frames) => frames,
            None => {
                let frames = self.open().await?;
                self.frames.insert(frames)
            }
        };
        match frames.message().await {
            Ok(Some(frame)) => Ok(frame),
            Ok(None) => Err(Failure::stream_ended(&target.address)),
            Err(status) => Err(Failure::from_status(&status)),
        }
    }

    async fn open(&self) -> Result<(Target, Streaming<v1::WatchRecordsResponse>), Failure> {
        let target = self.shared.router.any_node();
        // The node may be waiting for an election.
        let limit = self.shared.stall_timeout() * 2;
        let mut client = records_client(&target);
        let failure = match tokio::time::timeout(limit, client.watch_records(self.request.clone())).await {
            Ok(Ok(answer)) => {
                self.shared.router.record_success(&target);
                return Ok((target, answer.into_inner()));
            }
            Ok(Err(status)) => Failure::from_status(&status),
            Err(_) => Failure::stalled(&target.address, limit),
        };
        // Another node may reach a leader that this one does not.
        if failure.class != ErrorClass::Refused {
            self.shared.router.record_failure(&target);
        }
        Err(failure)
    }

    fn take(&mut self, frame: v1::WatchRecordsResponse) {
        self.has_begun = true;
        self.backoff.reset();
        self.request.after_version = frame.version;
        let changes = frame.changes.into_iter().filter_map(|change| {
            let record = Record::from_wire(change.record?);
            let Record { kind, key, version, .. } = record;
            Some(if change.deleted {
                RecordChange::Deleted { kind, key, version }
            } else {
                RecordChange::Put(Record { kind, key, ..record })
            })
        });
        self.unread.extend(changes);
        if frame.caught_up {
            self.unread.push_back(RecordChange::CaughtUp { version: frame.version });
        }
    }

    /// Sleeps for the back-off delay before the watch reconnects.
    ///
    /// # Errors
    /// Returns the error that ends the watch, if it must not be retried.
    async fn recover(&mut self, failure: Failure) -> Result<(), Error> {
        self.frames = None;
        tracing::debug!(error = %failure.error, "a watch of records was interrupted");
        if matches!(&failure.error, Error::Other { reason, .. } if reason == CHANGES_FORGOTTEN) {
            self.request.after_version = 0;
            self.unread.push_back(RecordChange::Restarted);
            return Ok(());
        }
        let deadline = self.shared.settings.request_deadline;
        let give_up_at = *self.give_up_at.get_or_insert_with(|| Instant::now() + deadline);
        let pause = self.backoff.next(&self.shared.entropy, failure.retry_after);
        if failure.class == ErrorClass::Refused || !self.has_begun && Instant::now() + pause >= give_up_at {
            return Err(match failure.error {
                // A watch changes nothing, so its outcome cannot be unknown.
                Error::OutcomeUnknown { message } => Error::Unavailable { message },
                error => error,
            });
        }
        tokio::time::sleep(pause).await;
        Ok(())
    }
}
