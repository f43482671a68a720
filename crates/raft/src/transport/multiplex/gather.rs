//! Whether a message should wait for the items of other groups.

/// The streams of the last message.
///
/// Groups that were woken together have their items ready one after the other. Letting the tasks that are
/// ready run first gathers these items in one message. It would only delay the items of a single group.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LastStreams {
    #[default]
    None,
    One(u64),
    Several,
}

impl LastStreams {
    pub(super) fn of(mut streams: impl Iterator<Item = u64>) -> Self {
        match streams.next() {
            Some(first) if streams.all(|stream| stream == first) => Self::One(first),
            Some(_) => Self::Several,
            None => Self::None,
        }
    }

    /// Call it with the stream of the next message's first item, before the other items are taken.
    pub(super) async fn gather(self, first: u64) {
        if self != Self::None && self != Self::One(first) {
            tokio::task::yield_now().await;
        }
    }
}
