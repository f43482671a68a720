//! Decides whether a multiplexed message should wait briefly for the items of other Raft groups, so that more
//! of them share one message.

/// Which streams had items in the previous message.
///
/// Groups that were woken together have their items ready one after the other. Yielding to the ready tasks
/// gathers these items in one message. If only one group is active, yielding would just add latency.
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

    /// Yields once if several groups seem to be active. Call it with the stream of the next message's first
    /// item, before taking the other items.
    pub(super) async fn gather(self, first: u64) {
        if self != Self::None && self != Self::One(first) {
            tokio::task::yield_now().await;
        }
    }
}
