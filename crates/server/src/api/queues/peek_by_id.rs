//! An optimised peek for filters that name ids: it uses the selectors' id index to read only the messages
//! that have them.

use std::sync::Arc;
use std::time::Duration;

use phalanx_proto::v1;
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::Selector;
use tonic::Status;

use super::peek;
use crate::api::messages::limits::PEEK_MESSAGES_MAX;
use crate::replica::Replica;
use crate::replica::dispatch::Dispatcher;
use crate::replica::selectors::SearchKind;

/// Timeout for building the index. After it, this page is read without the index, and the next peek continues
/// to build it.
const INDEX_WAIT_MAX: Duration = Duration::from_secs(1);

/// Like [`peek::peek`], using the id index if the filter allows it.
pub(super) async fn peek(
    dispatcher: &Arc<Dispatcher>,
    replica: &Arc<Replica>,
    uid: QueueUid,
    request: &v1::PeekRequest,
) -> Result<v1::PeekResponse, Status> {
    let Some((sequences, next)) = look_up(dispatcher, replica, uid, request).await else {
        return peek::peek(replica, uid, request).await;
    };
    let mut narrowed = request.clone();
    // An empty list would stand for all messages, and none has the sequence 0.
    narrowed.selection.get_or_insert_default().sequences =
        if sequences.is_empty() { vec![0] } else { sequences };
    let mut page = peek::peek(replica, uid, &narrowed).await?;
    if page.next_sequence == 0 {
        page.next_sequence = next.unwrap_or(0);
    }
    Ok(page)
}

/// Returns the first matches, and the position at which the peek continues. `None` if the index does not
/// help.
async fn look_up(
    dispatcher: &Arc<Dispatcher>,
    replica: &Arc<Replica>,
    uid: QueueUid,
    request: &v1::PeekRequest,
) -> Option<(Vec<Sequence>, Option<Sequence>)> {
    let is_rising = !request.delayed && !request.newest_first;
    let selection = request.selection.as_ref().filter(|which| is_rising && which.sequences.is_empty())?;
    let selector = Selector::parse(&selection.filter).ok().filter(|selector| selector.ids().is_some())?;
    // What a subscription has not pulled is in no index.
    let is_whole = replica
        .group
        .read(|machine| machine.selector_view(uid).is_some() && machine.unpulled_count(uid) == 0);
    if !is_whole {
        return None;
    }
    let count_max = PEEK_MESSAGES_MAX as usize + 1;
    let kind = SearchKind::List { from: request.from_sequence, count_max };
    let search = dispatcher.search(replica, uid, &Arc::new(selector), kind);
    let mut sequences = tokio::time::timeout(INDEX_WAIT_MAX, search).await.ok()?.ok()?.sequences;
    let next = if sequences.len() == count_max { sequences.pop() } else { None };
    Some((sequences, next))
}
