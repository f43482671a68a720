//! Searches a queue or subscription.

use phalanx_client::{Admin, Client, Error, PartInfo, Peek, PeekPage, Peeked, QueueInfo, SEQUENCES_PER_PART};
use phalanx_gateway::inspect::DeadLetter;

use crate::messages::export::ExportRow;
use crate::messages::filter::PropertyFilter;
use crate::messages::view::Location;
use crate::messages::{MessageReader, MessageView};

/// Maximum number of messages that a node returns for one call.
pub(crate) const PAGE_MESSAGES_MAX: u32 = 1_000;
const PAGE_MESSAGES_DEFAULT: usize = 10;

/// A queue or subscription that is opened for inspection.
#[derive(Clone)]
pub struct InspectedQueue {
    /// The state of the queue when it was opened.
    pub info: QueueInfo,
    pub(crate) parts: Vec<PartInfo>,
    pub(crate) admin: Admin,
    pub(crate) location: Location,
}

impl MessageReader {
    /// Opens a queue or subscription with the identity and namespace of `viewer`.
    ///
    /// # Errors
    /// The errors of [`Admin::queue_info`].
    pub async fn queue(&self, viewer: &Client, name: &str) -> Result<InspectedQueue, Error> {
        let admin = viewer.admin();
        let info = admin.extended().queue_info(name).await?;
        let uid = info.queue.uid;
        let topic_uid = match name.strip_prefix('/') {
            Some(own_name) => match Box::pin(admin.standalone_subscription(own_name)).await {
                Ok(subscription) => subscription.topic_uid,
                // An ordinary queue may have such a name, too.
                Err(Error::QueueNotFound { .. } | Error::Invalid { .. }) => uid,
                Err(error) => return Err(error),
            },
            None => uid,
        };
        let location = Location {
            protocols: self.protocols,
            name: name.to_owned(),
            is_topic: false,
            annotations: info.queue.annotations.clone(),
            uid,
            topic_uid,
            ids: self.ids(uid).await,
        };
        Ok(InspectedQueue { parts: info.parts().to_vec(), info: info.base, admin, location })
    }
}

impl InspectedQueue {
    /// The protocol-specific view of one of the queue's messages.
    #[must_use]
    pub fn view(&self, peeked: &Peeked) -> MessageView {
        self.location.view(&self.location.locate(&peeked.message, peeked.sequence, peeked.enqueued))
    }

    /// Prepares one of the queue's messages for export.
    #[must_use]
    pub fn export_row<'a>(&self, peeked: &'a Peeked) -> ExportRow<'a> {
        ExportRow {
            sequence: peeked.sequence,
            record: None,
            time: peeked.enqueued,
            message: &peeked.message,
            view: self.view(peeked),
        }
    }

    /// Computes only [`MessageView::dead_letter`].
    #[must_use]
    pub fn dead_letter(&self, peeked: &Peeked) -> Option<DeadLetter> {
        self.location.dead_letter(&self.location.locate(&peeked.message, peeked.sequence, peeked.enqueued))
    }

    /// Like [`Admin::peek`], but the filter may [refer to properties](crate::messages::filter).
    ///
    /// # Errors
    /// The filter is invalid, or [`Admin::peek`] fails.
    pub async fn peek(&self, mut peek: Peek) -> Result<PeekPage, Error> {
        let filter = self.local_filter(&peek.filter)?;
        let count_max =
            if peek.max_messages == 0 { PAGE_MESSAGES_DEFAULT } else { peek.max_messages as usize };
        if filter.is_some() {
            peek.filter.clear();
            peek.max_messages = PAGE_MESSAGES_MAX;
        }
        let is_rising = !peek.newest_first;
        let mut page = self.admin.peek(&self.location.name, peek).await?;
        // Each part has its own end sequence. Without this cut-off, a search would never get past a busy
        // part.
        page.messages.retain(|peeked| !self.is_new_in_part(peeked.sequence));
        if let Some(next) = page.next_sequence.filter(|next| is_rising && self.is_new_in_part(*next)) {
            page.next_sequence = Some(next.next_multiple_of(SEQUENCES_PER_PART));
        }
        let Some(filter) = filter else { return Ok(page) };
        let mut unread = std::mem::take(&mut page.messages).into_iter();
        let matches = |peeked: &Peeked| {
            let stored = self.location.locate(&peeked.message, peeked.sequence, peeked.enqueued);
            filter.matches(&self.location, &stored, peeked.body_len, &[])
        };
        page.messages = unread.by_ref().filter(matches).take(count_max).collect();
        page.looked_at = page.looked_at.saturating_sub(unread.len() as u64);
        page.next_sequence = unread.next().map(|next| next.sequence).or(page.next_sequence);
        Ok(page)
    }

    /// See [`Admin::end_sequence`].
    ///
    /// # Errors
    /// The errors of [`Admin::end_sequence`].
    pub async fn end_sequence(&self) -> Result<u64, Error> {
        self.admin.end_sequence(&self.info).await
    }

    /// Whether a part received this message after the queue was opened.
    fn is_new_in_part(&self, sequence: u64) -> bool {
        self.parts.iter().any(|part| {
            (part.next_sequence..part.next_sequence.next_multiple_of(SEQUENCES_PER_PART)).contains(&sequence)
        })
    }

    /// The filter, if it must be evaluated here. `None`: the nodes can evaluate it.
    pub(crate) fn local_filter(&self, text: &str) -> Result<Option<PropertyFilter>, Error> {
        Ok(PropertyFilter::parse(text, &self.location)?.filter(PropertyFilter::is_beyond_nodes))
    }
}
