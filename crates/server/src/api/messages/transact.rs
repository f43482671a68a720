//! `Messages.Transact`: settles deliveries and sends messages atomically, in one log entry.
//!
//! The transaction runs on the shard of its *home queue*, which is the first queue that it settles, or else
//! cancels in or sends to. All its settles must be on that shard. Messages for other shards enter an outbox
//! in the same entry. The outbox is a queue in the caller's namespace, from which they are transferred
//! exactly once (ADR 0025).
//!
//! The shard stores the reply under the transaction's key, so that a retry does not commit twice. For that
//! reason, a check that fails before the log first looks for a stored reply.

use std::collections::BTreeSet;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Command, CommandKind, DeleteMessages, HeldState, QueueKind, Send, Transaction,
};
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::limits::{
    BODY_BYTES_MAX, GATEWAY_PREFIX, LARGE_TRANSACTION_PARTS_MAX, LARGE_TRANSACTION_QUEUES_MAX,
};
use phalanx_state_machine::machine::TransferRoute;
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::limits::TOKEN_RANGES_MAX;
use super::send::{name_sender, sent_to_proto};
use super::transaction_outbox::{find_or_create_outbox, outbox_name, prepare_for_outbox};
use super::transaction_settles::settle_from_proto;
use super::{
    MessagesApi, QueueCall, arrival, check_large_headers, check_messages, edited_moves, new_messages,
    queue_target, serve_at_leader, staging, stored_reply, verify_checksums,
};
use crate::auth::access::Allowance;
use crate::auth::authorize::{self, Principal};
use crate::auth::caller::Caller;
use crate::convert;
use crate::net::forward::CallKind;
use crate::routing::catalog_reader::{check_supported, check_take_level};
use crate::routing::node_state::NodeState;
use crate::routing::outbox_order;
use crate::routing::router::{self, LocalQueue};
use crate::status::{self, Reason};

/// The idempotency key of a transaction: a request id, or a producer id with a number.
#[derive(Clone, Copy)]
struct TransactionKey {
    request: Option<Id128>,
    producer: Option<Id128>,
    number: u64,
}

pub(in crate::api) async fn transact(
    api: &MessagesApi,
    request: Request<v1::TransactRequest>,
) -> Result<Response<v1::TransactResponse>, Status> {
    let caller = api.caller(&request)?;
    let request = request.into_inner();
    let names = |queue: &str| (request.namespace.clone(), queue.to_owned());
    let settled: Vec<_> = request.settles.iter().map(|settle| names(&settle.queue)).collect();
    // Cancels come first because they must be on the home shard, while sends can go to any shard.
    let cancelled = request.cancels.iter().map(|cancel| names(&cancel.queue));
    let mut sent_to: Vec<_> = cancelled.chain(request.sends.iter().map(|send| names(&send.queue))).collect();
    if settled.is_empty() && sent_to.is_empty() {
        // Authorize an empty request too, so that a caller without permission gets a denial rather than a
        // validation error.
        sent_to.push(names(""));
    }
    // The target of an edited move has its own authorization, in `edited_moves::admit`.
    let is_move = !settled.is_empty() && request.sends.iter().any(|send| send.moved);
    admit(&api.state, &caller, &request, &settled, if is_move { &[] } else { &sent_to })?;
    if request.sends.iter().any(|send| send.moved) {
        Box::pin(edited_moves::admit(&api.state, &caller, &request)).await?;
    }
    let transaction_key = check_request(&request)?;
    if request.settles.iter().any(is_take) {
        check_take_level(&api.state, "settles.taken")?;
    }
    if !request.cancels.is_empty() || request.settles.iter().any(needs_holds_level) {
        check_supported(&api.state, Feature::Holds, "items, held_group_state or cancels")?;
    }
    if request.sends.iter().any(|send| is_staged(&request, send)) {
        check_supported(&api.state, Feature::LargeTransactions, "staging")?;
    }
    let namespace = convert::namespace(&request.namespace)?;
    let mut names: Vec<&str> = settled.iter().chain(&sent_to).map(|(_, queue)| queue.as_str()).collect();
    let home_queue = names.remove(0);
    let queue = convert::queue_name("queue", home_queue)?;
    let deadline = Instant::now() + caller.unary_deadline(api.state.groups.pace());
    let rule = &authorize::TRANSACT;
    let call = QueueCall {
        state: &api.state,
        caller: &caller,
        rule,
        namespace,
        queue,
        deadline,
        kind: CallKind::Write,
    };
    let allowance = api.state.access.allowance(&caller.principal);
    let serve = async |local| {
        serve(
            &api.state,
            local,
            namespace,
            &request,
            transaction_key,
            (deadline, &caller.principal, &allowance),
        )
        .await
    };
    // Search elsewhere only if the home queue is the missing one. While it exists, it has the stored reply,
    // and any other node would refer back to it.
    let is_of_another_queue = |error: &Status| {
        let mut others = names.iter().filter(|name| **name != queue);
        others.any(|name| status::queue_not_found(namespace, name).message() == error.message())
    };
    match serve_at_leader(call, &request, serve).await {
        Err(error)
            if status::has_reason(&error, Reason::QueueNotFound)
                && transaction_key.request.is_some()
                && !is_of_another_queue(&error) =>
        {
            find_reply_on_shard(call, &request, transaction_key, &names, error).await
        }
        result => result,
    }
}

/// Authorizes the transaction on each of its queues. `settled` and `sent_to` are pairs of namespace and name.
fn admit(
    state: &NodeState,
    caller: &Caller,
    request: &v1::TransactRequest,
    settled: &[(String, String)],
    sent_to: &[(String, String)],
) -> Result<(), Status> {
    for (rule, queues) in [(&authorize::TRANSACT_SETTLE, settled), (&authorize::TRANSACT, sent_to)] {
        for (namespace, queue) in queues {
            state.admit(caller, rule, &queue_target(namespace, queue))?;
        }
    }
    for take in request.settles.iter().filter(|settle| is_take(settle)) {
        let target = queue_target(&request.namespace, &take.queue);
        state.admit(caller, &authorize::TRANSACT_TAKE, &target)?;
        state.access.audit.remember_admitted(caller, &authorize::TRANSACT_TAKE, &target);
    }
    Ok(())
}

/// Looks for the stored reply through the transaction's other queues, after the home queue was deleted
/// together with its copy. The other queues on the same shard have the reply too.
async fn find_reply_on_shard(
    call: QueueCall<'_>,
    request: &v1::TransactRequest,
    transaction_key: TransactionKey,
    other_queues: &[&str],
    not_found: Status,
) -> Result<Response<v1::TransactResponse>, Status> {
    let mut asked_shards = BTreeSet::new();
    for queue in other_queues {
        // All queues of a shard have the same replies, so one of them is enough.
        let known = router::find_queue_local(call.state, call.namespace, queue);
        if !known.is_some_and(|entry| asked_shards.insert(entry.group)) {
            continue;
        }
        let other = QueueCall { queue, ..call };
        let find_reply = async |local: LocalQueue| {
            stored_reply_or(other.state, &local, request, transaction_key, other.deadline, &not_found).await
        };
        let result = serve_at_leader(other, request, find_reply).await;
        if result.is_ok() {
            return result;
        }
    }
    Err(not_found)
}

/// Returns the stored reply if the transaction was applied before, and otherwise fails with `rejection`.
async fn stored_reply_or(
    state: &NodeState,
    local: &LocalQueue,
    request: &v1::TransactRequest,
    transaction_key: TransactionKey,
    deadline: Instant,
    rejection: &Status,
) -> Result<v1::TransactResponse, Status> {
    let TransactionKey { request: request_id, producer, number: producer_sequence } = transaction_key;
    let key = Send { request: request_id, producer, producer_sequence, ..Send::default() };
    let Some(reply) = stored_reply(local, key, deadline).await? else { return Err(rejection.clone()) };
    let mut response = response_from_reply(reply, &[])?;
    if request.await_arrival {
        // The transaction has committed, so an error here must not claim that nothing was written.
        response.arriving = Box::pin(wait_for_earlier_attempt(state, local, request, deadline))
            .await
            .map_err(|error| status::outcome_unknown(error.message()))?;
    }
    Ok(response)
}

/// Waits for what an earlier attempt may have left in an outbox, except for targets that are deleted.
async fn wait_for_earlier_attempt(
    state: &NodeState,
    local: &LocalQueue,
    request: &v1::TransactRequest,
    deadline: Instant,
) -> Result<Option<v1::PendingArrival>, Status> {
    let namespace = convert::namespace(&request.namespace)?;
    let shard = local.replica.id();
    let mut source = 0;
    for number in 1.. {
        let Some(outbox) = find_if_present(state, namespace, &outbox_name(shard, number)).await? else {
            break;
        };
        if outbox.group == shard && outbox.kind() == QueueKind::Queue {
            source = outbox.uid;
            break;
        }
    }
    let mut routes = Vec::new();
    for send in &request.sends {
        let target = find_if_present(state, namespace, &send.queue).await?;
        routes.extend(target.map(|target| TransferRoute { source, target: target.uid }));
    }
    // The attempt may have been applied on the shard that the home queue has left since.
    outbox_order::wait_for_earlier(state, &local.replica, &[local.uid], &routes).await?;
    routes.retain(|route| route.source != 0);
    Ok(arrival::wait(&local.replica, &routes, deadline).await)
}

async fn find_if_present(
    state: &NodeState,
    namespace: &str,
    name: &str,
) -> Result<Option<QueueEntry>, Status> {
    match router::find_queue(state, namespace, name).await {
        Err(error) if status::has_reason(&error, Reason::QueueNotFound) => Ok(None),
        found => found.map(Some),
    }
}

/// Checks the limits that need no catalog, and returns the transaction's key.
fn check_request(request: &v1::TransactRequest) -> Result<TransactionKey, Status> {
    let count = request.settles.len() + request.sends.len() + request.cancels.len();
    if count == 0 || count > LARGE_TRANSACTION_PARTS_MAX {
        let why =
            format!("settles and sends together: {count}, 1 to {LARGE_TRANSACTION_PARTS_MAX} are allowed");
        return Err(status::invalid("settles", why));
    }
    if request.sends.len() > LARGE_TRANSACTION_QUEUES_MAX {
        return Err(status::invalid("sends", format!("at most {LARGE_TRANSACTION_QUEUES_MAX} queues")));
    }
    let settled = request.settles.iter().map(|one| settled_tokens(one).count() + one.taken.len());
    let tokens: usize = settled.chain(request.cancels.iter().map(|one| one.sequences.len())).sum();
    if tokens > TOKEN_RANGES_MAX {
        return Err(status::invalid("settles", format!("tokens: {tokens}, at most {TOKEN_RANGES_MAX}")));
    }
    let namespace = convert::namespace(&request.namespace)?;
    for send in &request.sends {
        if send.messages.is_empty() && (is_staged(request, send) || request.arriving.is_some()) {
            continue;
        }
        if !send.staged.is_empty() {
            return Err(status::invalid("sends.staged", "cannot be combined with messages"));
        }
        check_messages(&send.messages)?;
        verify_checksums(&send.messages, || format!("{namespace}/{}", send.queue))?;
    }
    let transaction_key = TransactionKey {
        request: convert::optional_id("request_id", &request.request_id)?,
        producer: convert::optional_id("producer_id", &request.producer_id)?,
        number: request.number,
    };
    if transaction_key.request.is_some() && transaction_key.producer.is_some() {
        return Err(status::invalid("producer_id", "must not be given together with request_id"));
    }
    Ok(transaction_key)
}

/// Serves a transaction on the leader of its home shard.
async fn serve(
    state: &NodeState,
    local: LocalQueue,
    namespace: &str,
    request: &v1::TransactRequest,
    transaction_key: TransactionKey,
    (deadline, principal, allowance): (Instant, &Principal, &Allowance),
) -> Result<v1::TransactResponse, Status> {
    // This call commits nothing. It only waits for the messages of earlier commits.
    if let Some(pending) = &request.arriving {
        let arriving = if pending.outbox_uid == 0 {
            Box::pin(arrival::wait_before_send(state, &local, namespace, &request.sends)).await?;
            None
        } else {
            Box::pin(arrival::wait_again(state, &local.replica, namespace, pending, deadline)).await?
        };
        return Ok(v1::TransactResponse { arriving, ..v1::TransactResponse::default() });
    }
    // The home queue was created again and has forgotten the key, so a retry could commit twice.
    if request.home_uid.is_some_and(|uid| uid < local.uid) {
        return Ok(v1::TransactResponse { later_home_uid: local.uid, ..v1::TransactResponse::default() });
    }
    let mut command =
        match build_transaction(state, &local, namespace, request, transaction_key, deadline).await {
            Ok(command) => command,
            // Do not look for a stored reply here: without the catalog, nothing tells whether its messages
            // have arrived.
            Err(error) if request.await_arrival && status::is_transient(&error) => return Err(error),
            // If this is a retry, the first attempt may have been applied before the cause of this rejection
            // existed.
            Err(rejection) => {
                return stored_reply_or(state, &local, request, transaction_key, deadline, &rejection).await;
            }
        };
    if !request.stage
        && let Err(rejection) = Box::pin(arrival::wait_for_earlier(state, &local.replica, &command)).await
    {
        return stored_reply_or(state, &local, request, transaction_key, deadline, &rejection).await;
    }
    let awaited = if request.await_arrival { arrival::routes_of(&command) } else { Vec::new() };
    if !awaited.is_empty()
        && let Err(rejection) =
            Box::pin(arrival::check_targets(state, &local.replica, &command, deadline)).await
    {
        // The target may be full only because of the messages of an earlier attempt.
        return stored_reply_or(state, &local, request, transaction_key, deadline, &rejection).await;
    }
    state.catalog().group.read(|machine| {
        machine
            .catalog_state()
            .into_iter()
            .for_each(|catalog| state.balancer.note_transaction(catalog, &command));
    });
    command.sends.iter_mut().for_each(|send| name_sender(send, local.replica.clock.level(), principal));
    let via_outbox: Vec<bool> = command.sends.iter().map(|send| send.outbox_target != 0).collect();
    let settled_uids: Vec<QueueUid> = command.settles.iter().map(|settle| settle.uid).collect();
    let command = Command::from(CommandKind::Transaction(command));
    let reply = local.replica.batcher.enqueue(command, deadline)?.await?;
    let mut response = response_from_reply(reply, &via_outbox)?;
    for (uid, settle) in
        settled_uids.into_iter().zip(request.settles.iter().filter(|settle| has_deliveries(settle)))
    {
        allowance.release_settled(uid, settled_tokens(settle));
    }
    response.arriving = arrival::wait(&local.replica, &awaited, deadline).await;
    Ok(response)
}

/// Converts the reply to the response. `via_outbox` says which sends went through the outbox, as far as that
/// is known.
fn response_from_reply(reply: Reply, via_outbox: &[bool]) -> Result<v1::TransactResponse, Status> {
    let Reply::Transacted { sent, repeated } = reply else { return Err(status::unexpected_reply(reply)) };
    let mut sent: Vec<v1::SendResponse> = sent.into_iter().map(sent_to_proto).collect();
    // Sequences in the outbox mean nothing to the caller, so hide them.
    let passed = sent.iter_mut().zip(via_outbox).filter(|(_, onward)| **onward);
    passed.for_each(|(sent, _)| sent.first_sequence = 0);
    Ok(v1::TransactResponse { sent, repeated, ..v1::TransactResponse::default() })
}

/// Resolves the queue names of a request, and builds the command for its shard.
async fn build_transaction(
    state: &NodeState,
    local: &LocalQueue,
    namespace: &str,
    request: &v1::TransactRequest,
    transaction_key: TransactionKey,
    deadline: Instant,
) -> Result<Transaction, Status> {
    if request.stage {
        let send = request.sends.last().ok_or_else(|| status::invalid("stage", "needs a send"))?;
        let send = build_send(state, local, namespace, (request, send), true, deadline).await?;
        return staging::command(send, &request.request_id);
    }
    let mut settles = Vec::with_capacity(request.settles.len());
    let mut takes = Vec::new();
    let mut held_states = Vec::new();
    // Whether targets behind the outbox are looked up at the catalog's leader instead of in the local copy.
    let mut confirms_targets = request.await_arrival;
    for settle in &request.settles {
        let entry = find_on_shard(state, local, namespace, &settle.queue).await?;
        confirms_targets |= entry.name.starts_with(GATEWAY_PREFIX)
            || entry.annotations.contains_key(phalanx_proto::FEEDS_ANNOTATION);
        if is_take(settle) {
            takes.push(Box::pin(edited_moves::prepare_take(state, local, &entry, settle, deadline)).await?);
        } else if has_deliveries(settle) {
            settles.push(settle_from_proto(entry.uid, settle)?);
        }
        if let Some(state) = settle.held_group_state.clone() {
            let consumer = convert::id("consumer_id", &settle.consumer_id)?;
            held_states.push(HeldState { uid: entry.uid, consumer, state });
        }
    }
    let mut cancels = Vec::new();
    for cancel in &request.cancels {
        let uid = find_on_shard(state, local, namespace, &cancel.queue).await?.uid;
        cancels.push(DeleteMessages { uid, sequences: cancel.sequences.clone(), end_reason: 0 });
    }
    let mut sends = Vec::with_capacity(request.sends.len());
    let mut staged = Vec::new();
    for send in &request.sends {
        let built = build_send(state, local, namespace, (request, send), confirms_targets, deadline).await?;
        if send.staged.is_empty() {
            sends.push(built);
        } else {
            staged.push(staging::find(&local.replica, &built, &send.staged)?);
        }
    }
    let TransactionKey { request, producer, number: producer_sequence } = transaction_key;
    Ok(Transaction {
        uid: local.uid,
        producer,
        producer_sequence,
        request,
        settles,
        sends,
        takes,
        held_states,
        cancels,
        staged,
    })
}

/// Builds one send: directly to its queue if that is on this shard, and otherwise to the outbox.
async fn build_send(
    state: &NodeState,
    local: &LocalQueue,
    namespace: &str,
    (request, send): (&v1::TransactRequest, &v1::TransactSend),
    confirms_target: bool,
    deadline: Instant,
) -> Result<Send, Status> {
    // A message can enter a single subscription only by a transfer, even on the same shard.
    let is_transferred = |entry: &QueueEntry| send.moved && entry.kind() == QueueKind::Subscription;
    let is_direct = |entry: &QueueEntry| {
        entry.group == local.replica.id() && !is_staged(request, send) && !is_transferred(entry)
    };
    let name = convert::queue_name("queue", &send.queue)?;
    let mut entry = router::find_queue(state, namespace, name).await?;
    if (confirms_target || send.moved) && !is_direct(&entry) {
        // The local catalog may be stale after the queue was created again, and the outbox does not check its
        // target.
        entry = router::find_queue_at_leader(state, namespace, name).await?;
    }
    router::check_has_one_shard(&entry)?;
    let body_bytes_max = if is_transferred(&entry) { BODY_BYTES_MAX } else { entry.settings.body_bytes_max };
    let level = convert::priority_level(local.replica.clock.level(), entry.declaration.is_some());
    let messages = new_messages(&send.messages, body_bytes_max, level)?;
    check_large_headers(state, messages.iter().map(|message| &message.payload))?;
    let messages =
        if send.moved { messages.into_iter().map(edited_moves::as_moved).collect() } else { messages };
    let messages = super::parts::accept(name, &entry.settings, messages)?;
    if is_direct(&entry) {
        return Ok(Send { uid: entry.uid, messages, mandatory: send.mandatory, ..Send::default() });
    }
    let first = request.cancels.first().map_or(&request.sends[0].queue, |cancel| &cancel.queue);
    let home_queue = request.settles.first().map_or(first, |settle| &settle.queue);
    let outbox = find_or_create_outbox(state, local, namespace, home_queue, deadline).await?;
    Box::pin(arrival::check_duplicates(state, &local.replica, outbox, &entry, &messages, deadline)).await?;
    Ok(Send {
        uid: outbox,
        messages: prepare_for_outbox(state, send, &entry, messages)?,
        outbox_target: entry.uid,
        ..Send::default()
    })
}

fn is_staged(request: &v1::TransactRequest, send: &v1::TransactSend) -> bool {
    request.stage || !send.staged.is_empty()
}

/// Looks up a queue whose messages are settled or cancelled, and checks that it is on this shard.
async fn find_on_shard(
    state: &NodeState,
    local: &LocalQueue,
    namespace: &str,
    name: &str,
) -> Result<QueueEntry, Status> {
    let entry = router::find_queue(state, namespace, convert::queue_name("queue", name)?).await?;
    router::check_has_one_shard(&entry)?;
    if entry.group == local.replica.id() {
        return Ok(entry);
    }
    // The queue that has led to this shard may have moved since, together with this one.
    local.check_not_moved()?;
    let text = format!(
        "{name:?} is on shard {}, others of this transaction are on shard {}: a transaction settles deliveries of one shard; create such queues with \
         colocate_with",
        entry.group,
        local.replica.id()
    );
    Err(status::invalid("queue", text))
}

fn is_take(settle: &v1::TransactSettle) -> bool {
    !settle.taken.is_empty()
}

fn needs_holds_level(settle: &v1::TransactSettle) -> bool {
    !settle.items.is_empty() || settle.held_group_state.is_some()
}

/// Whether this part of the request becomes a `Settle`: it is not a take, and does more than set the state of
/// a held group.
fn has_deliveries(settle: &v1::TransactSettle) -> bool {
    let is_empty = settle.acked.is_empty()
        && settle.rejected.is_empty()
        && settle.items.is_empty()
        && settle.kept.is_empty();
    !is_take(settle) && (!is_empty || settle.held_group_state.is_none())
}

/// The tokens that this part settles. Only the first of each range counts, because the state machine rejects
/// longer ranges in a transaction.
fn settled_tokens(settle: &v1::TransactSettle) -> impl Iterator<Item = u64> {
    let of_items = settle.items.iter().flat_map(|item| &item.tokens).map(|range| range.first);
    settle.acked.iter().chain(&settle.rejected).copied().chain(of_items)
}
