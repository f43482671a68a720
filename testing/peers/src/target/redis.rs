//! Redis streams with a consumer group, through the client redis.
//!
//! A message is read with `XREADGROUP` and acknowledged with `XACK` and `XDEL`, because a stream keeps
//! messages that are only acknowledged.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_bench::Error;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisError, Value};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

use super::{Consumer, Delivery, Producer, SendError, Target};

/// The consumer group of each stream.
const GROUP: &str = "consumers";
/// The id of its connection serves as a consumer's name in the group.
const CLIENT_ID: &[&str] = &["CLIENT", "ID"];
/// The field that holds a body.
const FIELD: &str = "b";
/// Time that a read waits for a message, ms.
const BLOCK_MS: u64 = 5_000;
/// Time limit for an answer. Longer than a read waits.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// One server.
#[derive(Clone, Debug)]
pub struct Redis {
    client: redis::Client,
    connection: MultiplexedConnection,
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::failed("redis", error)
}

/// Builds a command.
fn command(words: &[&str]) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    for word in words {
        command.arg(*word);
    }
    command
}

impl Redis {
    /// Connects to a server.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn connect(address: &str) -> Result<Self, Error> {
        let client = redis::Client::open(address).map_err(failed)?;
        let mut connection = connection(&client).await?;
        command(&["PING"]).query_async::<()>(&mut connection).await.map_err(failed)?;
        Ok(Self { client, connection })
    }
}

async fn connection(client: &redis::Client) -> Result<MultiplexedConnection, Error> {
    // The default limit for connecting, one second, is too short beside a full load.
    let config = AsyncConnectionConfig::new().set_connection_timeout(Some(RESPONSE_TIMEOUT));
    let config = config.set_response_timeout(Some(RESPONSE_TIMEOUT));
    client.get_multiplexed_async_connection_with_config(&config).await.map_err(failed)
}

impl Target for Redis {
    type Producer = RedisProducer;
    type Consumer = RedisConsumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        let mut connection = self.connection.clone();
        let create = command(&["XGROUP", "CREATE", queue, GROUP, "0", "MKSTREAM"]);
        create.query_async::<()>(&mut connection).await.map_err(failed)
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        let mut connection = self.connection.clone();
        command(&["DEL", queue]).query_async::<()>(&mut connection).await.map_err(failed)
    }

    async fn producer(&self, queue: &str, _window: usize) -> Result<Self::Producer, Error> {
        Ok(RedisProducer { connection: connection(&self.client).await?, queue: queue.to_owned() })
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<Self::Consumer, Error> {
        let (mut reading, settling) = (connection(&self.client).await?, connection(&self.client).await?);
        let number: u64 = command(CLIENT_ID).query_async(&mut reading).await.map_err(failed)?;
        let room = Arc::new(Semaphore::new(window));
        // Neither channel can hold more than the window.
        let (deliveries, arriving) = mpsc::channel(window);
        let (acks, settles) = mpsc::channel(window);
        let reader =
            Reader { queue: queue.to_owned(), consumer: number.to_string(), window, room: room.clone() };
        Ok(RedisConsumer {
            arriving,
            acks,
            _reader: AbortOnDropHandle::new(tokio::spawn(reader.run(reading, deliveries))),
            settler: AbortOnDropHandle::new(tokio::spawn(settle(queue.to_owned(), settling, settles, room))),
        })
    }
}

/// A connection that adds to one stream.
#[derive(Clone)]
pub struct RedisProducer {
    connection: MultiplexedConnection,
    queue: String,
}

impl Producer for RedisProducer {
    type Confirmation = BoxFuture<'static, Result<(), SendError>>;

    async fn send(&mut self, body: Vec<u8>) -> Result<Self::Confirmation, SendError> {
        let mut add = command(&["XADD", &self.queue, "*", FIELD]);
        add.arg(body);
        let mut connection = self.connection.clone();
        // The command is sent when it is first polled, and the load polls in the order of its sends.
        let sent = async move { add.query_async::<Value>(&mut connection).await };
        Ok(sent.map(|sent| sent.map(drop).map_err(|error| send_error(&error))).boxed())
    }

    async fn close(self) -> Result<(), Error> {
        Ok(())
    }
}

fn send_error(error: &RedisError) -> SendError {
    let message = error.to_string();
    if error.is_unrecoverable_error() || error.is_connection_dropped() {
        SendError::Broken { message }
    } else if error.is_timeout() {
        SendError::Unknown { message }
    } else {
        SendError::Refused { retry_after: None, message }
    }
}

/// Reads messages for one consumer, as far as its window allows.
struct Reader {
    queue: String,
    consumer: String,
    window: usize,
    room: Arc<Semaphore>,
}

impl Reader {
    async fn run(
        self,
        mut connection: MultiplexedConnection,
        deliveries: mpsc::Sender<Result<RedisDelivery, Error>>,
    ) {
        loop {
            // Waits for a permit for one message, and takes the other permits that are free.
            let Ok(first) = self.room.acquire().await else { return };
            let more = self.room.available_permits().min(self.window - 1);
            let rest = u32::try_from(more).ok().and_then(|more| self.room.try_acquire_many(more).ok());
            let count = 1 + rest.as_ref().map_or(0, |_| more);
            let taken = self.read(&mut connection, count).await;
            let taken = match taken {
                Ok(taken) => taken,
                Err(error) => {
                    // The consumer may be closed already.
                    let _ = deliveries.send(Err(error)).await;
                    return;
                }
            };
            // Each delivered message keeps its permit until it is settled. The other permits are returned
            // here.
            let (mut rest, mut first) = (rest, Some(first));
            for delivery in taken {
                match rest.as_mut().and_then(|rest| rest.split(1)) {
                    Some(permit) => permit.forget(),
                    None => first.take().into_iter().for_each(tokio::sync::SemaphorePermit::forget),
                }
                if deliveries.send(Ok(delivery)).await.is_err() {
                    return;
                }
            }
        }
    }

    async fn read(
        &self,
        connection: &mut MultiplexedConnection,
        count: usize,
    ) -> Result<Vec<RedisDelivery>, Error> {
        let mut read = command(&["XREADGROUP", "GROUP", GROUP, &self.consumer, "COUNT"]);
        read.arg(count).arg("BLOCK").arg(BLOCK_MS).arg(&["STREAMS", &self.queue, ">"]);
        let reply: Value = read.query_async(connection).await.map_err(failed)?;
        deliveries(reply).ok_or_else(|| failed("the answer to XREADGROUP is not understood"))
    }
}

/// Parses an answer: a list of streams, each with a name and a list of entries, each with an id and a list of
/// fields.
fn deliveries(reply: Value) -> Option<Vec<RedisDelivery>> {
    let Value::Array(streams) = reply else { return matches!(reply, Value::Nil).then(Vec::new) };
    let mut found = Vec::new();
    for stream in streams {
        let Value::Array(named) = stream else { return None };
        let Value::Array(entries) = named.into_iter().nth(1)? else { return None };
        for entry in entries {
            let Value::Array(parts) = entry else { return None };
            let [Value::BulkString(id), Value::Array(fields)] = <[Value; 2]>::try_from(parts).ok()? else {
                return None;
            };
            let Value::BulkString(body) = fields.into_iter().nth(1)? else { return None };
            found.push(RedisDelivery { id, body, acks: None });
        }
    }
    Some(found)
}

/// Acknowledges and deletes messages, each with its own commands. All that are waiting go out together.
async fn settle(
    queue: String,
    mut connection: MultiplexedConnection,
    mut settles: mpsc::Receiver<Vec<u8>>,
    room: Arc<Semaphore>,
) -> Result<(), Error> {
    let mut ids = Vec::new();
    loop {
        let count = settles.recv_many(&mut ids, settles.max_capacity()).await;
        if count == 0 {
            return Ok(());
        }
        let mut pipeline = redis::pipe();
        for id in ids.drain(..) {
            pipeline.cmd("XACK").arg(&queue).arg(GROUP).arg(&id).ignore();
            pipeline.cmd("XDEL").arg(&queue).arg(&id).ignore();
        }
        pipeline.query_async::<()>(&mut connection).await.map_err(failed)?;
        room.add_permits(count);
    }
}

/// A consumer of the group, with one connection to read and one to acknowledge.
pub struct RedisConsumer {
    arriving: mpsc::Receiver<Result<RedisDelivery, Error>>,
    acks: mpsc::Sender<Vec<u8>>,
    _reader: AbortOnDropHandle<()>,
    settler: AbortOnDropHandle<Result<(), Error>>,
}

impl Consumer for RedisConsumer {
    type Delivery = RedisDelivery;

    async fn next(&mut self) -> Result<Option<Self::Delivery>, Error> {
        let arrived = self.arriving.recv().await.transpose()?;
        Ok(arrived.map(|delivery| RedisDelivery { acks: Some(self.acks.clone()), ..delivery }))
    }

    async fn close(self) -> Result<(), Error> {
        drop(self.acks);
        self.settler.await.map_err(failed)?
    }
}

/// One entry of a stream.
pub struct RedisDelivery {
    id: Vec<u8>,
    body: Vec<u8>,
    acks: Option<mpsc::Sender<Vec<u8>>>,
}

impl Delivery for RedisDelivery {
    fn body(&self) -> &[u8] {
        &self.body
    }

    fn is_repeated(&self) -> bool {
        // Only new entries are read.
        false
    }

    async fn ack(self) -> Result<(), Error> {
        let acks = self.acks.ok_or_else(|| failed("an entry without a consumer"))?;
        acks.send(self.id).await.map_err(|_| failed("the connection that acknowledges ended"))
    }
}
