//! Exclusive queues that end with their consumer: such a queue exists exactly as long as its consumer, and no
//! other consumer gets a message.

use super::Index;
use crate::history::{CallResult, EventKind, ExclusiveEvent, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    let (mut is_there, mut has_left) = (false, false);
    for (at, event) in history.events.iter().enumerate() {
        let EventKind::Exclusive(event) = &event.kind else { continue };
        match event {
            ExclusiveEvent::Attached => (is_there, has_left) = (true, false),
            ExclusiveEvent::Closing => is_there = false,
            ExclusiveEvent::Closed => has_left = true,
            ExclusiveEvent::Sent(CallResult::Gone) | ExclusiveEvent::OtherReceived(CallResult::Gone)
                if is_there =>
            {
                return Err(format!("event {at}: the queue is gone, and its consumer is not"));
            }
            ExclusiveEvent::OtherReceived(CallResult::Done) if is_there => {
                return Err(format!("event {at}: another consumer was served"));
            }
            ExclusiveEvent::Sent(CallResult::Done) if has_left => {
                return Err(format!("event {at}: its consumer has left, and it took a message"));
            }
            ExclusiveEvent::Sent(_) | ExclusiveEvent::OtherReceived(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;

    const NAME: &str = "queues-end-with-their-consumer";

    fn check(events: &[ExclusiveEvent], is_sound: bool) {
        let mut story = HistoryBuilder::new();
        events.iter().for_each(|event| _ = story.add(EventKind::Exclusive(event.clone())));
        story.check(NAME, is_sound);
    }

    #[test]
    fn it_is_there_until_its_consumer_leaves_and_no_longer() {
        use ExclusiveEvent::{Attached, Closed, Closing, Sent};
        check(
            &[
                Attached,
                Sent(CallResult::Done),
                Closing,
                Sent(CallResult::Gone),
                Closed,
                Sent(CallResult::Gone),
            ],
            true,
        );
        check(&[Attached, Sent(CallResult::Gone)], false);
        check(&[Attached, Closing, Closed, Sent(CallResult::Done)], false);
        // The next queue of its name.
        check(&[Attached, Closing, Closed, Attached, Sent(CallResult::Done)], true);
    }

    #[test]
    fn nobody_else_is_served() {
        use ExclusiveEvent::{Attached, Closing, OtherReceived};
        check(&[Attached, OtherReceived(CallResult::Other("exclusive".into()))], true);
        check(&[Attached, Closing, OtherReceived(CallResult::Done)], true);
        check(&[Attached, OtherReceived(CallResult::Done)], false);
    }
}
