//! Converts the settles of a transaction from the request to the state machine's command.
//!
//! The request lists acked and rejected tokens, state to store with their ordering groups (`kept`), and
//! further items in the form of `Messages.Settle`. All of them become the items of one `Settle`.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_state_machine::command::{Settle, SettleAction, SettleItem, TokenRange};
use tonic::Status;

use super::settle::items_from_proto;
use crate::{convert, status};

/// Builds the `Settle` for the queue `uid`. Fails if `kept` names a token that is neither acked nor rejected.
pub(super) fn settle_from_proto(uid: u64, settle: &v1::TransactSettle) -> Result<Settle, Status> {
    let mut group_states: BTreeMap<u64, &Bytes> =
        settle.kept.iter().map(|one| (one.token, &one.state)).collect();
    let mut items = Vec::new();
    for (action, tokens) in [(SettleAction::Ack, &settle.acked), (SettleAction::Reject, &settle.rejected)] {
        // An item carries at most one group state, so a delivery with state needs an item of its own.
        let (with_state, without_state): (Vec<u64>, Vec<u64>) =
            tokens.iter().partition(|token| group_states.contains_key(*token));
        let item = |tokens: &[u64], group_state: Option<&Bytes>| SettleItem {
            action: action.into(),
            tokens: tokens.iter().map(|token| TokenRange { first: *token, last: *token }).collect(),
            group_state: group_state.cloned(),
            ..SettleItem::default()
        };
        items.extend((!without_state.is_empty()).then(|| item(&without_state, None)));
        items.extend(with_state.iter().map(|token| item(&[*token], group_states.remove(token))));
    }
    if let Some(token) = group_states.keys().next() {
        return Err(status::invalid("settles.kept", format_args!("delivery {token} is not settled here")));
    }
    if settle.items.iter().any(|item| item.late.is_some()) {
        return Err(status::invalid("settles.items.late", "is not for transactions"));
    }
    if !settle.items.is_empty() {
        items.extend(items_from_proto(&settle.items)?);
    }
    Ok(Settle { uid, consumer: convert::id("consumer_id", &settle.consumer_id)?, items })
}
