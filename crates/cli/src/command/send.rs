//! `phalanx send`: sends one message, or a stream of them.

use std::time::Duration;

use phalanx_client::{Client, Error, Message, Sent};
use phalanx_gateway::objects::Section;

use crate::args::{CommonArgs, SendArgs};
use crate::command::{connect, object, with_create_hint};
use crate::files;
use crate::gateway_data::is_internal;
use crate::resources::kind_path;
use crate::terminal::messages::message_input::BODY_BYTES_MAX;
use crate::terminal::messages::stream_send::StreamSend;
use crate::terminal::output::{Failure, Outcome, messages, note, show, thousands};

/// Runs `phalanx send`.
pub async fn run(args: SendArgs, common: &CommonArgs) -> Outcome {
    // Earlier releases accepted such a send, so it only gets a warning.
    if is_internal(&args.queue) {
        note("phalanx: the target belongs to a gateway, which may not understand your message");
    }
    if args.lines || args.json {
        return stream(&args, common).await;
    }
    let body = match (&args.body, &args.file) {
        (Some(body), _) => body.clone().into_bytes(),
        (None, path) => files::read(path.as_deref(), BODY_BYTES_MAX)?,
    };
    let client = connect(common).await?;
    let messages = [message(&args, body)];
    let sent = if args.mandatory {
        client.send_mandatory(&args.queue, messages).await
    } else {
        client.send(&args.queue, messages).await
    };
    let sent = match sent {
        Ok(sent) => sent,
        Err(error) => return Err(explain(&client, &args.queue, error).await),
    };
    let Sent { sequence, duplicate, matched } =
        sent.first().copied().ok_or_else(|| Failure::new("the response was empty"))?;
    let json = serde_json::json!({ "sequence": sequence, "duplicate": duplicate, "matched": matched });
    show(common.output, &json, || match (duplicate, matched) {
        (true, _) => format!("already there as sequence {sequence}: its deduplication id was seen before"),
        (false, 0) => format!("sent as sequence {sequence}"),
        (false, 1) => format!("sent as sequence {sequence} to 1 subscription"),
        (false, _) => format!("sent as sequence {sequence} to {} subscriptions", thousands(matched)),
    })
}

/// Adds a hint to a failed send. The name may be that of an object which only its gateway can send to.
async fn explain(client: &Client, name: &str, error: Error) -> Failure {
    let sections = [Section::Queues, Section::Topics, Section::Routing];
    let Ok(Some(detail)) = object::instead_of_native(client, &sections, name, &error).await else {
        return with_create_hint("queue", name)(error);
    };
    let kind = kind_path(&detail.object.id.protocol, &detail.object.id.kind);
    let mut failure = Failure { missing_name: Some(name.to_owned()), ..Failure::from(error) };
    failure
        .message
        .push_str(&format!("; `phalanx object run {kind} {name} send body=TEXT` sends to the {kind}"));
    failure
}

fn message(args: &SendArgs, body: Vec<u8>) -> Message {
    let mut message =
        Message::new(body).content_type(args.content_type.clone()).routing_key(args.routing_key.clone());
    if let Some(group) = &args.group {
        message = message.group(group.clone());
    }
    if let Some(id) = &args.dedup_id {
        message = message.deduplication_id(id.clone());
    }
    for (name, value) in &args.header {
        message = message.header(name.clone(), value.clone());
    }
    Message {
        priority: args.priority,
        ttl: args.ttl.map(Duration::from_millis),
        delay: args.delay.map(Duration::from_millis),
        deliver_at: args.deliver_at,
        correlation_id: args.correlation_id.clone(),
        reply_to: args.reply_to.clone(),
        ..message
    }
}

/// Sends a stream of messages. It stops at the first one that is rejected, and no later message is stored.
async fn stream(args: &SendArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let opened = StreamSend::open(&client, &args.queue, args.mandatory).await;
    let mut stream = opened.map_err(with_create_hint("queue", &args.queue))?;
    let input = files::open(args.file.as_deref())?;
    let read_error = stream.send_input(input, args.json, message(args, Vec::new())).await?;
    let ended = stream.finish().await;
    let stored = ended.stored();
    if let Some((failure, refused)) = ended.refusal {
        let what = match refused {
            (first, last) if first == last => format!("line {first}"),
            (first, last) => format!("the message in lines {first} to {last}"),
        };
        let message = format!("{what} was not stored: {} ({stored})", failure.message);
        return Err(Failure { message, ..failure });
    }
    if let Some(why) = read_error {
        return Err(Failure::new(format!("{why} ({stored})")));
    }
    show(common.output, &serde_json::json!({ "sent": ended.count }), || {
        format!("{} sent, all confirmed: on disk on a majority of nodes", messages(ended.count))
    })
}
