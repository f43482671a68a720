//! Ends leases on an operator's request, by shortening them to the minimum.
//!
//! The leases then expire like any others. So their holders are notified, and each gateway handles a late
//! settle as its protocol requires.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    CommandKind, Hold, HoldAction, Settle, SettleAction, SettleItem, Tick, TokenRange,
};
use phalanx_state_machine::ids::{Id128, QueueUid, Sequence, Token};
use phalanx_state_machine::machine::{MessageState, PeekedMessage};
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::Status;

use super::selection::Matcher;
use crate::api::admin_call::submit;
use crate::api::messages::limits::PEEK_MESSAGES_MAX;
use crate::replica::Replica;
use crate::status;

/// The time to which a lease is shortened. 0 would renew it with its original length.
const REST_MS: u64 = 1;

/// A message in flight.
struct LeasedMessage {
    consumer: Id128,
    token: Token,
    sequence: Sequence,
    is_auto_ack: bool,
    /// Empty unless the payloads were read.
    group: bytes::Bytes,
}

/// The first token whose lease the job leaves alone, or 0 for other actions. A message that an earlier page
/// has freed may have been leased to a healthy consumer since.
pub(super) fn end_token(replica: &Replica, uid: QueueUid, request: &v1::SiftRequest) -> Token {
    match (request.action(), request.end_token) {
        (v1::SiftAction::EndLease, 0) => {
            replica.group.read(|machine| machine.queue_info(uid)).map_or(0, |info| info.next_token)
        }
        (v1::SiftAction::EndLease, given) => given,
        _ => 0,
    }
}

/// Ends leases below `answer.end_token`. Counts those that have ended in `answer.done`, and those that go on
/// in `answer.leased`.
pub(super) async fn run(
    replica: &Replica,
    entry: &QueueEntry,
    sequences: &[Sequence],
    deadline: Instant,
    answer: &mut v1::SiftResponse,
) -> Result<(), Status> {
    let uid = entry.uid;
    let end_token = answer.end_token;
    let mut chosen = leased(replica, uid, &[], sequences, entry.settings.batch_by_group).await?;
    chosen.retain(|one| one.token < end_token);
    let mut by_consumer: BTreeMap<Id128, BTreeSet<Token>> = BTreeMap::new();
    let mut groups = BTreeSet::new();
    for one in &chosen {
        // The end of this lease would remove the message instead of freeing it.
        if one.is_auto_ack {
            continue;
        }
        let tokens = by_consumer.entry(one.consumer).or_default();
        tokens.insert(one.token);
        // The rest of its batch returns with it, but would stay hidden until its old deadline.
        if !one.group.is_empty() && groups.insert((one.consumer, one.group.clone())) {
            for later in leased(replica, uid, &one.group, &[], false).await? {
                if later.consumer == one.consumer
                    && later.sequence > one.sequence
                    && later.token < end_token
                    && !later.is_auto_ack
                {
                    tokens.insert(later.token);
                }
            }
        }
    }
    let mut commands = Vec::new();
    for (consumer, tokens) in &by_consumer {
        commands.push(end_for(replica, uid, *consumer, tokens, deadline));
    }
    let unknown = |error: Status| status::outcome_unknown(error.message());
    futures::future::try_join_all(commands).await.map_err(unknown)?;
    // The caller's next step may be a move, which must find the messages returned.
    tokio::time::sleep(Duration::from_millis(2 * REST_MS)).await;
    submit(replica, deadline, CommandKind::Tick(Tick {})).await.map_err(unknown)?;
    let tokens: BTreeSet<Token> = chosen.iter().map(|one| one.token).collect();
    let left = leased(replica, uid, &[], sequences, false).await.map_err(unknown)?;
    answer.leased = left.iter().filter(|one| tokens.contains(&one.token)).count() as u64;
    answer.done = tokens.len() as u64 - answer.leased;
    Ok(())
}

/// Ends the leases of one consumer. The leases of a hold last as long as the hold, so the hold is released
/// instead.
async fn end_for(
    replica: &Replica,
    uid: QueueUid,
    consumer: Id128,
    tokens: &BTreeSet<Token>,
    deadline: Instant,
) -> Result<(), Status> {
    let hold = |action: HoldAction| {
        CommandKind::Hold(Hold { uid, consumer, action: action.into(), ..Hold::default() })
    };
    let has_hold = replica.group.read(|machine| Feature::Holds.is_in(machine.level()))
        && matches!(submit(replica, deadline, hold(HoldAction::Read)).await?, Reply::Held(Some(_)));
    let command = if has_hold {
        hold(HoldAction::Release)
    } else {
        let item = SettleItem {
            action: SettleAction::Extend.into(),
            tokens: tokens.iter().map(|token| TokenRange { first: *token, last: *token }).collect(),
            lease_ms: REST_MS,
            ..SettleItem::default()
        };
        CommandKind::Settle(Settle { uid, consumer, items: vec![item] })
    };
    match submit(replica, deadline, command).await? {
        Reply::Settled { .. } | Reply::Held(_) => Ok(()),
        other => Err(status::unexpected_reply(other)),
    }
}

/// The messages with a live lease among `sequences`, or else in the first page of `group`.
async fn leased(
    replica: &Replica,
    uid: QueueUid,
    group: &[u8],
    sequences: &[Sequence],
    with_groups: bool,
) -> Result<Vec<LeasedMessage>, Status> {
    let selection = v1::Selection {
        sequences: sequences.to_vec(),
        state: v1::PeekedState::Leased.into(),
        ..v1::Selection::default()
    };
    let matcher = Matcher::new(group, false, Some(&selection))?;
    let mut found = Vec::new();
    let mut next = Some(0);
    while let Some(from) = next {
        let page = matcher.page(replica, uid, from, PEEK_MESSAGES_MAX as usize, with_groups).await?;
        let now_ms = replica.group.read(|machine| machine.now_ms());
        for (message, PeekedMessage { sequence, state, is_auto_ack, .. }) in page.messages {
            if let MessageState::Leased { token, holder: Some(holder), deadline_ms, .. } = state
                && deadline_ms > now_ms
            {
                found.push(LeasedMessage {
                    consumer: holder.consumer,
                    token,
                    sequence,
                    is_auto_ack,
                    group: message.group,
                });
            }
        }
        next = page.next.filter(|_| !sequences.is_empty());
    }
    Ok(found)
}
