//! `phalanx queue copy`: copies the messages of a queue, optionally to another cluster.
//!
//! The source is only read, so an interrupted copy loses no message. Copies are sent in sequence order, and
//! none after one that was rejected. So a copy that resumes from there neither skips a message nor copies one
//! twice.

mod copied_ids;

use phalanx_client::{Client, Peek, PeekState, Peeked};
use serde_json::json;

use crate::args::{CommonArgs, CopyArgs};
use crate::command::queue::selection_job;
use crate::command::{connect, with_create_hint};
use crate::terminal::messages::stream_send::{StreamResult, StreamSend};
use crate::terminal::output::{Failure, Outcome, messages, show, thousands};
use crate::terminal::worker::StopSignals;
use copied_ids::CopiedIds;

/// Messages that are read at a time.
const PAGE: u32 = 1_000;

/// Runs `phalanx queue copy`.
pub async fn run(source: &Client, args: &CopyArgs, common: &CommonArgs) -> Outcome {
    let is_elsewhere = args.to_context.is_some() || args.to_servers.is_some() || args.to_namespace.is_some();
    if !is_elsewhere && args.source == args.target {
        return Err(Failure::usage("the target must be another queue"));
    }
    let target = connect(&target(args, common)).await?;
    let opened = StreamSend::open(&target, &args.target, false).await;
    let mut stream = opened.map_err(with_create_hint("queue", &args.target))?;
    // A caller who may only send to the target cannot read its info. More ids are then removed, but nothing
    // is lost.
    let info = target.admin().extended().queue_info(&args.target).await;
    let mut ids = CopiedIds::new(info.is_ok_and(|info| !info.parts().is_empty()));
    let read_result = send_messages(source, args, &mut stream, &mut ids).await;
    let result = stream.finish().await;
    let failure = match (&result.refusal, read_result) {
        (Some((failure, (sequence, _))), _) => Some(Failure {
            message: format!("message {sequence} was not copied: {}", failure.message),
            exit_code: failure.exit_code,
            missing_name: None,
        }),
        (None, ending) => ending.err(),
    };
    if let Some(failure) = failure {
        return Err(Failure {
            message: format!("{} ({})", failure.message, describe_progress(&result, args)),
            ..failure
        });
    }
    let document = json!({
        "source": args.source,
        "target": args.target,
        "copied": result.count - result.duplicates,
        "duplicates": result.duplicates,
        "ids_removed": ids.removed_count,
        "last_sequence": result.last.map(|(sequence, _)| sequence),
    });
    show(common.output, &document, || {
        let copied = messages(result.count - result.duplicates);
        let mut text = format!("{copied} of queue {} copied to {}", args.source, args.target);
        if result.duplicates > 0 {
            let known = thousands(result.duplicates);
            text.push_str(&format!("; {known} left out, because it knew their deduplication ids"));
        }
        if ids.removed_count > 0 {
            let removed = thousands(ids.removed_count);
            text.push_str(&format!("; {removed} copied without a deduplication id that an earlier one has"));
        }
        text
    })
}

/// Options for the connection to the target's cluster.
fn target(args: &CopyArgs, common: &CommonArgs) -> CommonArgs {
    let namespace = args.to_namespace.clone().or_else(|| common.namespace.clone());
    match (&args.to_context, &args.to_servers) {
        // The options describe the source. The context has certificates, user and namespace of its own.
        (Some(context), _) => CommonArgs {
            servers: None,
            context: Some(context.clone()),
            ca: None,
            certificate: None,
            key: None,
            user: None,
            password_file: None,
            token_file: None,
            namespace: args.to_namespace.clone(),
            ..common.clone()
        },
        (None, Some(servers)) => CommonArgs { servers: Some(servers.clone()), namespace, ..common.clone() },
        (None, None) => CommonArgs { namespace, ..common.clone() },
    }
}

/// Sends the current messages of the queue, page by page, until the stream ends or a signal arrives.
async fn send_messages(
    source: &Client,
    args: &CopyArgs,
    stream: &mut StreamSend,
    ids: &mut CopiedIds,
) -> Outcome {
    let queue = selection_job::inspect(source, &args.source).await?;
    let mut stop = StopSignals::watch()?;
    // Messages that are sent meanwhile are not copied, because they could be copies themselves.
    let end = queue.end_sequence().await?;
    let selection = selection_job::to_selection(&args.selection, &[], args.parked);
    let mut next = Some(args.from);
    while let Some(from_sequence) = next.filter(|next| *next < end) {
        let peek = Peek { from_sequence, max_messages: PAGE, ..selection.clone().into() };
        let page = queue.peek(peek).await?;
        for peeked in page.messages.into_iter().filter(|peeked| peeked.sequence < end) {
            if stop.has_arrived() {
                return Err(Failure::new("the copy was interrupted"));
            }
            if peeked.state == PeekState::Leaving {
                continue;
            }
            let position = (peeked.sequence, peeked.sequence);
            let mut message = copy(peeked);
            ids.make_distinct(&mut message);
            if !stream.send(message, position).await {
                return Ok(());
            }
        }
        next = page.next_sequence;
    }
    Ok(())
}

/// The message to send. A delayed one waits for the rest of its delay.
fn copy(peeked: Peeked) -> phalanx_client::Message {
    match peeked.state {
        PeekState::Delayed { left } => peeked.message.delay(left),
        _ => peeked.message,
    }
}

/// Describes how far an interrupted copy got, and how to resume it.
fn describe_progress(result: &StreamResult, args: &CopyArgs) -> String {
    let copied = match result.last {
        None => "nothing was copied".to_owned(),
        Some((last, _)) => format!("{} copied, up to sequence {last}", messages(result.count)),
    };
    match (result.last_unknown, result.last) {
        (Some((last, _)), _) => {
            format!("{copied}; later ones, up to sequence {last}, may be copied too: check {}", args.target)
        }
        (None, Some((last, _))) => format!("{copied}; --from {} goes on", last + 1),
        (None, None) => copied,
    }
}
