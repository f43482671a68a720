//! A duplicate `_AMQ_DUPL_ID` rolls back its whole transaction, as in Artemis (`checkDuplicateID` in
//! `PostOfficeImpl.java`). So does a duplicate in a queue of RabbitMQ. Service Bus only drops its duplicates.

use std::collections::BTreeSet;

use phalanx_client::headers::deduplication::{KEEP_RECENT, ROLL_BACK, WHILE_QUEUED};

use super::Step;

/// Marks the messages that fail the commit if they are duplicates.
pub(super) fn mark(steps: &mut [Step]) {
    let mut given = BTreeSet::new();
    for step in steps {
        let Step::Send { queue, message, .. } = step else { continue };
        let is_of_artemis = message.headers.contains_key(KEEP_RECENT);
        if is_of_artemis && !given.insert((queue.clone(), message.deduplication_id.clone())) {
            // There an id counts only from the commit on, so all messages of a transaction may share one.
            message.deduplication_id.clear();
            message.headers.remove(KEEP_RECENT);
        } else if is_of_artemis || message.headers.contains_key(WHILE_QUEUED) {
            message.headers.insert(ROLL_BACK.to_owned(), "".into());
        }
    }
}
