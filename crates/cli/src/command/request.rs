//! `phalanx request` sends a request and prints its reply. `phalanx reply` serves requests by running a
//! command.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use phalanx_client::{Delivery, Message, Nack};
use phalanx_formats::escape::escape_body;
use serde_json::Map;
use tokio::sync::{Mutex, Notify};

use crate::args::{CommonArgs, OutputFormat, ReplyArgs, RequestArgs};
use crate::command::{connect, with_create_hint};
use crate::files;
use crate::terminal::messages::message_input::BODY_BYTES_MAX;
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome, messages};
use crate::terminal::worker::{StopSignals, run_command};

/// Runs `phalanx request`.
pub async fn request(args: RequestArgs, common: &CommonArgs) -> Outcome {
    let body = match args.body {
        Some(body) => body.into_bytes(),
        None => files::read(None, BODY_BYTES_MAX)?,
    };
    let mut message = Message::new(body);
    if let Some(group) = args.group {
        message = message.group(group);
    }
    for (name, value) in args.header {
        message = message.header(name, value);
    }
    let client = connect(common).await?;
    // Use a dedicated requester, so that its reply queue is deleted when the command ends.
    let requester = client.requester().await?;
    let reply = requester.request(&args.queue, message, Duration::from_millis(args.wait)).await;
    let reply = reply.map_err(with_create_hint("queue", &args.queue));
    requester.close().await;
    let reply = reply?;
    let mut page = Vec::new();
    print::write(&mut page, &reply, common.output, &Map::new, &|page, reply| {
        page.extend_from_slice(escape_body(&reply.body).as_bytes());
    })?;
    // The reply queue is deleted by now, so the reply cannot be fetched again.
    let written = output::write_stdout(&page);
    written.map_err(|error| {
        Failure::new(format!("the reply arrived and is lost: {}", output::explain_write_error(&error)))
    })
}

/// Runs `phalanx reply`.
pub async fn reply(args: ReplyArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let mut signals = StopSignals::watch()?;
    let worker = Arc::new(ReplyWorker {
        command: args.exec,
        count: args.count,
        reply_count: AtomicU64::new(0),
        finished: Notify::new(),
        stop_signals: Mutex::new(StopSignals::watch()?),
        failure: OnceLock::new(),
    });
    let stop = async {
        tokio::select! {
            () = signals.wait() => {}
            () = worker.finished.notified() => {}
        }
    };
    let handler = |request: Arc<Delivery>| {
        let worker = Arc::clone(&worker);
        async move { worker.handle(&request).await }
    };
    let served = client.serve(&args.queue, args.concurrency as usize, stop, handler).await;
    served.map_err(with_create_hint("queue", &args.queue))?;
    if let Some(why) = worker.failure.get() {
        return Err(Failure::new(format!("{why}; its requests go back to the queue")));
    }
    if common.output == OutputFormat::Table {
        output::note(&format!("{} answered", messages(worker.reply_count.load(Ordering::Relaxed))));
    }
    Ok(())
}

/// Replies to requests with the output of a command.
struct ReplyWorker {
    command: String,
    /// Stop after this many replies.
    count: Option<u64>,
    reply_count: AtomicU64,
    finished: Notify,
    stop_signals: Mutex<StopSignals>,
    /// Why the command cannot handle any request.
    failure: OnceLock<String>,
}

impl ReplyWorker {
    async fn handle(&self, request: &Delivery) -> Result<Message, Nack> {
        let body = self.run(request).await?;
        if Some(self.reply_count.fetch_add(1, Ordering::Relaxed) + 1) == self.count {
            self.finished.notify_one();
        }
        Ok(Message::new(body))
    }

    /// Runs the command for a request, and returns what it prints.
    async fn run(&self, request: &Delivery) -> Result<Vec<u8>, Nack> {
        let variables = [
            ("PHALANX_SEQUENCE", request.sequence().to_string()),
            ("PHALANX_ATTEMPT", request.attempt().to_string()),
            ("PHALANX_CORRELATION_ID", request.message().correlation_id.replace('\0', "")),
        ];
        let ended = run_command(&self.command, &variables, request.body(), Some(BODY_BYTES_MAX)).await;
        let ended =
            ended.map_err(|error| self.stop_with(format!("cannot run {:?}: {error}", self.command)))?;
        if let Some(why) = ended.start_failure(&self.command) {
            return Err(self.stop_with(why));
        }
        if ended.is_interrupted() && self.stop_signals.lock().await.has_arrived() {
            return Err(Nack::release("the command was interrupted"));
        }
        if ended.status != Some(0) {
            let how = ended.status.map_or("by a signal".to_owned(), |status| format!("with status {status}"));
            let why = format!("the command ended {how}");
            output::note(&format!("phalanx: request {} is returned: {why}", request.sequence()));
            return Err(Nack::from(std::io::Error::other(why)));
        }
        if ended.printed.len() as u64 > BODY_BYTES_MAX {
            return Err(Nack::reject("the command printed more than 16 MiB"));
        }
        Ok(ended.printed)
    }

    /// Stops `phalanx reply`, because the command itself is broken and no request is to blame.
    fn stop_with(&self, why: String) -> Nack {
        let nack = Nack::release(&why);
        // Only the first reason is reported.
        let _ = self.failure.set(why);
        self.finished.notify_one();
        nack
    }
}
