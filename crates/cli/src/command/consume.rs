//! `phalanx consume`: prints messages as they arrive, or runs a command for each.

use std::time::Duration;

use crate::args::{CommonArgs, ConsumeArgs, OutputFormat};
use crate::command::{connect, with_create_hint};
use crate::terminal::messages::consume::{ConsumeOptions, consume};
use crate::terminal::output::Outcome;

/// Runs `phalanx consume`.
pub async fn run(args: ConsumeArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    // A command handles one message at a time. Prefetched messages would wait here, although other consumers
    // could process them.
    let window = if args.exec.is_some() { 1 } else { args.window };
    let window =
        args.count.map_or(window, |count| window.min(u32::try_from(count.max(1)).unwrap_or(u32::MAX)));
    let builder = client
        .consumer(&args.queue)
        .name(&args.name)
        .window(window)
        .priority(args.priority)
        .selector(args.selector.clone().unwrap_or_default())
        .exclusive(args.exclusive);
    let opened = if args.auto_ack { builder.auto_ack() } else { builder }.open().await;
    let consumer = opened.map_err(with_create_hint("queue", &args.queue))?;
    let options = ConsumeOptions {
        queue: args.queue,
        count: args.count,
        follow: args.follow,
        window: args.window,
        auto_ack: args.auto_ack,
        exec: args.exec,
        nack_delay: Duration::from_millis(args.nack_delay),
        reject_status: args.reject_status,
        output: if args.json { OutputFormat::Json } else { common.output },
        headers: args.headers,
    };
    consume(client, consumer, options).await
}
