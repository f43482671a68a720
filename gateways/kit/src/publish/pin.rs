//! Keeps messages that were prepared for one queue out of a later queue of that name with other rules.
//!
//! Their calls name the uid that is known to be right, so the check is free until the queue is recreated.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::future::BoxFuture;
use phalanx_client::Error;

/// What has a pinned name now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameHolder {
    /// Nothing has the name.
    Missing,
    /// The queue or topic with this uid, for which the messages are prepared correctly.
    Suitable(u64),
    /// A queue or topic with other rules.
    Unsuitable,
}

type Lookup = Box<dyn Fn(u64) -> BoxFuture<'static, Result<NameHolder, Error>> + Send + Sync>;

/// The queue or topic for which a sender prepares its messages. See [`OutcomeListener::pin`].
///
/// [`OutcomeListener::pin`]: super::OutcomeListener::pin
pub struct QueuePin {
    queue: String,
    uid: AtomicU64,
    is_broken: AtomicBool,
    look_up: Lookup,
}

impl QueuePin {
    /// Pins a name to `uid`, which is 0 if nothing has the name. `look_up` gets the pinned uid.
    pub fn new(
        queue: &str,
        uid: u64,
        look_up: impl Fn(u64) -> BoxFuture<'static, Result<NameHolder, Error>> + Send + Sync + 'static,
    ) -> Self {
        Self { queue: queue.to_owned(), uid: uid.into(), is_broken: false.into(), look_up: Box::new(look_up) }
    }

    /// Whether a queue with other rules has taken the name. The pin's messages are rejected from then on.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Acquire)
    }

    /// The text of such a rejection.
    #[must_use]
    pub fn reason(&self) -> String {
        format!("'{}' was deleted, and an object with other rules has its name now.", self.queue)
    }

    /// Moves the pin to a suitable successor of its queue, or breaks it if that is unsuitable.
    ///
    /// # Errors
    /// Returns the error of the lookup, and leaves the pin as it is.
    pub async fn refresh(&self) -> Result<(), Error> {
        match (self.look_up)(self.uid()).await? {
            NameHolder::Missing => {}
            NameHolder::Suitable(uid) => {
                self.uid.fetch_max(uid, Ordering::AcqRel);
            }
            NameHolder::Unsuitable => self.is_broken.store(true, Ordering::Release),
        }
        Ok(())
    }

    pub(super) fn is_for(&self, queue: &str) -> bool {
        self.queue == queue
    }

    pub(super) fn uid(&self) -> u64 {
        self.uid.load(Ordering::Acquire)
    }
}
