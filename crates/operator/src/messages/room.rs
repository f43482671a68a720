//! Estimates whether the target of a move has room. A full target does not reject the move, so the user is
//! told what happens instead.

use phalanx_client::Admin;
use phalanx_gateway::QueueRoom;

/// How many more messages a queue could accept under its length limits when the job began.
pub(crate) struct TargetRoom {
    messages: u64,
    evicts_oldest: bool,
}

impl TargetRoom {
    /// Reads the room of `target`. `None`: it has no limit, or the caller cannot see it.
    pub(crate) async fn read(admin: &Admin, target: &str) -> Option<Self> {
        let info = Box::pin(admin.extended().queue_info(target)).await.ok()?;
        let room = QueueRoom::of(&info.base, &info.extra);
        Some(Self { messages: room.messages?, evicts_oldest: room.evicts_oldest })
    }

    pub(crate) fn warning(&self, target: &str, moved: u64) -> Option<String> {
        let rest = if self.evicts_oldest { "push out its oldest messages" } else { "wait here as leaving" };
        (moved > self.messages).then(|| {
            format!("{target} has room for {}: unless consumers make more, the others {rest}", self.messages)
        })
    }
}
