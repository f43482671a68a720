//! Exclusive queues that end with their only consumer.

use std::future::Future;
use std::time::Duration;

use phalanx_client::{Error, Id, Message, QueueSettings};
use rand::RngExt as _;

use super::client::is_unknown;
use super::consume::PAUSE;
use super::{Actor, lease};
use crate::check::exclusive::GONE;
use crate::history::{Facts, Function, Kind};

/// Longer than any fault, so a consumer that is cut off is not lost.
const RESUME: Duration = Duration::from_secs(120);
/// Deadline of a consumer's `open`.
const OPEN_DEADLINE: Duration = Duration::from_secs(5);

/// Creates an exclusive queue, uses it and closes its consumer, again and again.
pub async fn own(mut actor: Actor) {
    // The same in all incarnations. If nobody knows whether the consumer is attached, it can attach again.
    let id = Id::from_u128(actor.random.random());
    while !actor.must_stop() {
        run_incarnation(&mut actor, id).await;
        actor.rest(PAUSE).await;
    }
}

async fn run_incarnation(actor: &mut Actor, id: Id) {
    let (queue, client) = (actor.calls.queue.clone(), actor.client.clone());
    let settings = QueueSettings { exclusive: true, auto_delete: true, resume: Some(RESUME), ..lease(8) };
    let open = client.consumer(&queue).consumer_id(id).open_deadline(OPEN_DEADLINE);
    let come = async {
        client.admin().create_queue(&queue, settings).await?;
        open.open().await
    };
    let Ok(consumer) = record_call(actor, Function::Create, come).await else { return };
    for _ in 0..actor.random.random_range(1..6) {
        // The history has the results.
        let _ = record_call(actor, Function::Enqueue, client.send(&queue, [Message::new("mine")])).await;
        let _ =
            record_call(actor, Function::Dequeue, client.receiver(&queue).receive(1, Duration::ZERO)).await;
        actor.rest(PAUSE).await;
    }
    if record_call(actor, Function::Delete, consumer.close()).await.is_ok() {
        let _ = record_call(actor, Function::Enqueue, client.send(&queue, [Message::new("too late")])).await;
    }
}

/// Makes one call, and records it.
async fn record_call<T>(
    actor: &Actor,
    f: Function,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let calls = &actor.calls;
    let value = (f == Function::Enqueue).then(|| calls.recorder.fresh_value());
    let open = calls.recorder.begin(f, value, calls.facts());
    let (result, late) = calls.attempt(call).await;
    let (kind, note) = match &result {
        Ok(_) => (Kind::Ok, None),
        Err(Error::QueueNotFound { .. } | Error::QueueGone { .. }) => (Kind::Fail, Some(GONE.to_owned())),
        Err(error) if is_unknown(error) => (Kind::Info, None),
        Err(_) => (Kind::Fail, None),
    };
    let error = result.as_ref().err().map(ToString::to_string);
    calls.recorder.end(open, kind, None, Facts { late, note, error, ..Facts::default() });
    result
}
