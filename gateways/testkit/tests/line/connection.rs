//! The protocol. A client sends `USER PASSWORD`, and then one request a line:
//!
//! | Request | Response |
//! |---|---|
//! | `DECLARE QUEUE` | `OK` |
//! | `SEND QUEUE BODY` | `OK`, or `UNKNOWN` |
//! | `CONSUME QUEUE` | a line for each body, which the client answers with `ACK` or `DROP` |
//! | `FORWARD QUEUE TARGET` | none: it moves messages until the client sends another line or leaves |
//!
//! A failed request gets `ERROR` with the reason, and ends the connection.

use std::sync::Arc;

use phalanx_client::{EndReason, Message, QueueSettings, SettleItem};
use phalanx_gateway::deliver::{Feed, Flow, Tenure};
use phalanx_gateway::publish::SendRequest;
use phalanx_gateway::relay::keep_running;
use phalanx_gateway::{Accepted, Credentials, Gateway as _, LoginError, LoginOrigin, Scope, Socket};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::declarations;
use crate::forwarder::Forwarder;
use crate::start::{LineGateway, State};

/// Longest line that a client may send, bytes.
const LINE_BYTES_MAX: u64 = 4_096;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

struct Connection {
    socket: BufReader<Box<dyn Socket>>,
    state: Arc<State>,
}

pub async fn serve(accepted: Accepted, state: Arc<State>) {
    let shutdown = state.shutdown.clone();
    let origin = LoginOrigin { protocol: LineGateway::NAME, address: accepted.peer.address };
    let mut connection = Connection { socket: BufReader::new(accepted.socket), state };
    if let Some(Err(error)) = shutdown.run_until_cancelled(connection.run(origin)).await {
        // The client may be gone already.
        let _ = connection.write(format!("ERROR {error}").as_bytes()).await;
    }
}

impl Connection {
    async fn run(&mut self, origin: LoginOrigin) -> Outcome {
        let line = self.read().await?;
        let (user, password) = line.split_once(' ').ok_or("log in first")?;

        let caller = match self.state.callers.log_in(Credentials::Password { user, password }, origin).await {
            Ok(caller) => caller,
            Err(LoginError::Refused(why) | LoginError::Unavailable(why)) => return Err(why.into()),
        };
        let scope = Scope::new(&self.state.callers, "default", caller);
        tokio::select! {
            outcome = self.serve_requests(&scope) => outcome,
            why = scope.caller.ended() => Err(why.into()),
        }
    }

    async fn serve_requests(&mut self, scope: &Scope) -> Outcome {
        loop {
            let line = self.read().await?;
            match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
                ["DECLARE", queue] => self.declare(scope, queue).await?,
                ["SEND", queue, body] => self.send(scope, queue, body).await?,
                ["CONSUME", queue] => self.consume(scope, queue).await?,
                ["FORWARD", queue, target] => self.forward(scope, queue, target).await?,
                _ => return Err("unknown request".into()),
            }
        }
    }

    async fn declare(&mut self, scope: &Scope, queue: &str) -> Outcome {
        let admin = scope.client.admin().declaring(declarations::queue());
        admin.create_queue(queue, QueueSettings::default()).await?;
        self.write(b"OK").await
    }

    async fn send(&mut self, scope: &Scope, queue: &str, body: &str) -> Outcome {
        let request = SendRequest::new(&scope.client, scope.caller.name.as_deref(), queue);
        match self.state.publisher.send(request, vec![Message::new(body.to_owned())]).await {
            Ok(_) => self.write(b"OK").await,
            Err(error) if error.is_outcome_unknown() => self.write(b"UNKNOWN").await,
            Err(error) => Err(error.into()),
        }
    }

    async fn consume(&mut self, scope: &Scope, queue: &str) -> Outcome {
        let consumer = scope.client.consumer(queue);
        let feed =
            Feed::open(consumer, Flow::Prefetch(1), Tenure::Connection, &self.state.deliveries).await?;
        loop {
            feed.resume();
            tokio::select! {
                ready = feed.until(|feed| feed.ready_count() > 0 || feed.is_paused()) => ready?,
                _ = self.read() => return Err("no message is unsettled".into()),
            }
            for delivery in feed.take(1, usize::MAX) {
                self.write(&delivery.decode().message.body).await?;
                let settle = match self.read().await?.as_str() {
                    "ACK" => SettleItem::ack(delivery.token()),
                    "DROP" => SettleItem::discard(delivery.token(), EndReason::Rejected),
                    _ => return Err("expected ACK or DROP".into()),
                };
                feed.finish(delivery.size(), Some(settle));
            }
        }
    }

    async fn forward(&mut self, scope: &Scope, queue: &str, target: &str) -> Outcome {
        let forwarder = Forwarder {
            state: Arc::clone(&self.state),
            client: scope.client.clone(),
            queue: queue.to_owned(),
            target: target.into(),
        };
        let stop = self.state.shutdown.child_token();
        tokio::spawn(keep_running(forwarder, stop.clone()));
        let _stops_it = stop.drop_guard();
        self.read().await.map(drop)
    }

    async fn read(&mut self) -> Outcome<String> {
        let mut line = String::new();
        (&mut self.socket).take(LINE_BYTES_MAX).read_line(&mut line).await?;
        Ok(line.strip_suffix('\n').ok_or("the line is incomplete or too long")?.trim_end().to_owned())
    }

    async fn write(&mut self, line: &[u8]) -> Outcome {
        Ok(self.socket.write_all(&[line, b"\n"].concat()).await?)
    }
}
