//! Limits the memory of incoming requests, and the time that each may take to arrive.
//!
//! gRPC sends the length of a message before the message, and the decoder allocates memory for all of it. So
//! memory is reserved by that length before any more of the message is read.
//!
//! Invariant: a request that waits for memory holds none.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use phalanx_proto::framing::MessageCursor;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, TryAcquireError};
use tokio::time::{Instant, Sleep};
use tonic::Status;
use tonic::body::Body;

use super::connection::{Connection, PROGRESS_BYTES_MIN, SMALL_BYTES_MAX, STALL_UNDER_PRESSURE_MAX};
use crate::auth::access::Account;
use crate::status::{self, Reason};

/// Requests above this size, in bytes, wait in a separate queue, and leave a quarter of the budget to smaller
/// ones.
const MEDIUM_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Longest wait for memory.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);
/// Timeout for the rest of a message to arrive once it has begun, and for a unary request to end.
const ARRIVAL_MAX: Duration = Duration::from_secs(30);
/// The timeout grows by one second for each this many bytes of the message.
const SLOWEST_BYTES_PER_SECOND: usize = 256 * 1024;
/// If a deadline is noticed later than this, the handler was not reading the request, so the timeout starts
/// over.
const READER_AWAY_MIN: Duration = Duration::from_secs(1);

/// Memory for the large requests of all clients together.
#[derive(Clone, Debug)]
pub struct RequestBudget {
    free_bytes: Arc<Semaphore>,
    /// The part of the budget that is still free for requests above [`MEDIUM_BYTES_MAX`].
    free_large_bytes: Arc<Semaphore>,
    /// Maximum message size, in bytes. The decoder rejects longer messages.
    message_bytes_max: usize,
}

/// The memory that a call holds, until it has responded or reads its next message.
#[derive(Debug, Default)]
pub(super) struct HeldMemory(Mutex<Vec<OwnedSemaphorePermit>>);

impl RequestBudget {
    /// A budget of `bytes`, or at least enough for one message of the largest size.
    #[must_use]
    pub fn new(bytes: usize, message_bytes_max: usize) -> Self {
        let semaphore = |bytes: usize| Arc::new(Semaphore::new(bytes.max(message_bytes_max)));
        Self { free_bytes: semaphore(bytes), free_large_bytes: semaphore(bytes / 4 * 3), message_bytes_max }
    }

    /// Wraps a body so that it is read only as far as memory is available. The memory stays reserved until
    /// `held` is also dropped. Incoming bytes are charged to `account`, if there is one.
    pub(super) fn guard(
        &self,
        body: Body,
        connection: &Arc<Connection>,
        held: &Arc<HeldMemory>,
        (is_stream, account): (bool, Option<Arc<Account>>),
    ) -> Body {
        Body::new(BudgetedBody {
            body,
            budget: self.clone(),
            connection: Arc::clone(connection),
            held: Arc::clone(held),
            is_stream,
            account,
            prefix: MessageReader { message_bytes_max: self.message_bytes_max, ..MessageReader::default() },
            waiting: None,
            arrival_max: ARRIVAL_MAX,
            deadline: None,
            stall_timeout: None,
            arrived_bytes: 0,
        })
    }

    /// The semaphores in which messages are counted, by the size of the largest.
    fn semaphores<'a>(&'a self, connection: &'a Connection, largest: usize) -> Vec<&'a Arc<Semaphore>> {
        if largest <= SMALL_BYTES_MAX {
            vec![&connection.small_bytes]
        } else if largest <= MEDIUM_BYTES_MAX {
            vec![&connection.large_bytes, &self.free_bytes]
        } else {
            vec![&connection.large_bytes, &self.free_large_bytes, &self.free_bytes]
        }
    }

    fn try_acquire(
        &self,
        connection: &Connection,
        (bytes, largest): (usize, usize),
    ) -> Result<Vec<OwnedSemaphorePermit>, TryAcquireError> {
        let semaphores = self.semaphores(connection, largest).into_iter();
        semaphores.map(|semaphore| Arc::clone(semaphore).try_acquire_many_owned(bytes as u32)).collect()
    }

    async fn acquire(
        &self,
        connection: &Connection,
        (bytes, largest): (usize, usize),
    ) -> Result<Vec<OwnedSemaphorePermit>, Status> {
        let all = async {
            let mut permits = Vec::new();
            for semaphore in self.semaphores(connection, largest) {
                permits.push(Arc::clone(semaphore).acquire_many_owned(bytes as u32).await?);
            }
            Ok::<_, AcquireError>(permits)
        };
        tokio::time::timeout(MEMORY_WAIT_MAX, all).await.map_err(|_| overloaded())?.map_err(|_| overloaded())
    }
}

/// Finds the length prefixes of the gRPC messages in a body.
#[derive(Default)]
struct MessageReader {
    /// The decoder rejects longer messages, so they need no memory.
    message_bytes_max: usize,
    cursor: MessageCursor,
}

impl MessageReader {
    /// Reads the next part of the body. Returns the memory that is needed by the messages that begin in it,
    /// and the size of the largest. All but the last are complete in this part, so they are small.
    fn read(&mut self, mut data: &[u8]) -> (usize, usize) {
        let mut begun = 0_usize;
        let mut largest = 0;
        while !data.is_empty() {
            let (taken, length) = self.cursor.advance(data);
            data = &data[taken..];
            if let Some(length) = length.filter(|length| *length <= self.message_bytes_max) {
                begun += length;
                largest = largest.max(length);
            }
        }
        (begun.min(self.message_bytes_max), largest)
    }

    fn is_inside(&self) -> bool {
        self.cursor.is_inside_message()
    }
}

struct BudgetedBody {
    body: Body,
    budget: RequestBudget,
    connection: Arc<Connection>,
    held: Arc<HeldMemory>,
    is_stream: bool,
    account: Option<Arc<Account>>,
    prefix: MessageReader,
    /// Data that has arrived and waits for memory.
    waiting: Option<BoxFuture<'static, Result<Bytes, Status>>>,
    /// Time that the current message may take.
    arrival_max: Duration,
    /// When the current message times out.
    deadline: Option<Pin<Box<Sleep>>>,
    /// The stall timer of a large message. It restarts when `arrived_bytes` is enough to count as progress.
    stall_timeout: Option<Pin<Box<Sleep>>>,
    arrived_bytes: usize,
}

impl BudgetedBody {
    /// Reserves memory for the messages that begin in `data`. Returns `None` if no wait is needed.
    fn acquire_memory(&mut self, data: &Bytes) -> Option<BoxFuture<'static, Result<Bytes, Status>>> {
        if let Some(account) = &self.account {
            account.record_sent(data.len());
        }
        let (begun, largest) = self.prefix.read(data);
        self.arrived_bytes += data.len();
        if begun > 0 || self.arrived_bytes >= PROGRESS_BYTES_MIN {
            self.arrived_bytes = 0;
            self.stall_timeout = None;
        }
        if begun == 0 {
            return None;
        }
        self.arrival_max = ARRIVAL_MAX + Duration::from_secs((begun / SLOWEST_BYTES_PER_SECOND) as u64);
        self.deadline = None;
        // When a stream's handler reads on, it has finished with the earlier messages.
        self.held.0.lock().clear();
        if let Ok(permits) = self.budget.try_acquire(&self.connection, (begun, largest)) {
            *self.held.0.lock() = permits;
            return None;
        }
        let budget = self.budget.clone();
        let connection = Arc::clone(&self.connection);
        let held = Arc::clone(&self.held);
        let data = data.clone();
        Some(Box::pin(async move {
            let waiting = connection.waiting_requests.try_acquire().map_err(|_| overloaded())?;
            let permits = budget.acquire(&connection, (begun, largest)).await?;
            drop(waiting);
            *held.0.lock() = permits;
            Ok(data)
        }))
    }

    /// Whether the request has stalled while it holds memory that another request is waiting for.
    fn is_blocking_others(&mut self, cx: &mut Context<'_>) -> bool {
        let free_bytes = &self.budget.free_bytes;
        if !self.held.0.lock().iter().any(|permit| Arc::ptr_eq(permit.semaphore(), free_bytes)) {
            return false;
        }
        let timeout =
            self.stall_timeout.get_or_insert_with(|| Box::pin(tokio::time::sleep(STALL_UNDER_PRESSURE_MAX)));
        while timeout.as_mut().poll(cx).is_ready() {
            // A waiting request takes all free permits, so none being left means that somebody waits.
            let is_needed =
                [free_bytes, &self.budget.free_large_bytes].iter().any(|free| free.available_permits() == 0);
            if is_needed && timeout.deadline().elapsed() < READER_AWAY_MIN {
                return true;
            }
            timeout.as_mut().reset(Instant::now() + READER_AWAY_MIN);
        }
        false
    }

    /// Enforces the timeouts while no data is available. A client must not hold memory or a call by sending
    /// half a request.
    fn check_deadline(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_stream && !self.prefix.is_inside() {
            return Poll::Pending;
        }
        if self.is_blocking_others(cx) {
            return Poll::Ready(Some(Err(overloaded())));
        }
        let arrival_max = self.arrival_max;
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(arrival_max)));
        if deadline.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        if deadline.deadline().elapsed() < READER_AWAY_MIN {
            let why = format!("the request did not arrive within {} s", arrival_max.as_secs());
            return Poll::Ready(Some(Err(status::new(Reason::DeadlineExceeded, why))));
        }
        deadline.as_mut().reset(Instant::now() + arrival_max);
        // Registers the waker for the new deadline, which cannot have passed yet.
        let _ = deadline.as_mut().poll(cx);
        Poll::Pending
    }
}

fn overloaded() -> Status {
    status::overloaded("the node's memory for large requests is used up", status::RETRY_OVERLOAD)
}

impl http_body::Body for BudgetedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let data = if let Some(waiting) = &mut this.waiting {
            let data = ready!(waiting.as_mut().poll(cx));
            this.waiting = None;
            data?
        } else {
            let frame = match Pin::new(&mut this.body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => frame,
                Poll::Ready(end) => return Poll::Ready(end),
                Poll::Pending => return this.check_deadline(cx),
            };
            let data = match frame.into_data() {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            if let Some(waiting) = this.acquire_memory(&data) {
                this.waiting = Some(waiting);
                return self.poll_frame(cx);
            }
            data
        };
        if this.is_stream && !this.prefix.is_inside() {
            // From here on, the RPC limits how many messages it keeps.
            this.held.0.lock().clear();
            this.deadline = None;
        }
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.waiting.is_none() { self.body.size_hint() } else { SizeHint::default() }
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use http_body_util::{BodyExt as _, BodyStream, StreamBody};
    use phalanx_proto::framing::PREFIX_BYTES;

    use super::*;

    fn message(bytes: usize) -> Vec<u8> {
        let mut encoded = vec![0];
        encoded.extend((bytes as u32).to_be_bytes());
        encoded.resize(PREFIX_BYTES + bytes, 7);
        encoded
    }

    #[test]
    fn messages_are_found_however_the_body_is_cut() {
        let body: Vec<u8> = [0, 3, 70_000, 1].into_iter().flat_map(message).collect();
        for part in [1, 2, 5, 6, 4_096, body.len()] {
            let mut prefix = MessageReader { message_bytes_max: 1_000_000, ..MessageReader::default() };
            let begun: usize = body.chunks(part).map(|data| prefix.read(data).0).sum();
            assert_eq!((begun, prefix.is_inside()), (70_004, false), "in parts of {part}");
        }
    }

    fn guarded(
        budget: &RequestBudget,
        connection: &Arc<Connection>,
        parts: Vec<Vec<u8>>,
        is_stream: bool,
    ) -> (Body, Arc<HeldMemory>) {
        let frames = futures::stream::iter(
            parts.into_iter().map(|part| Ok::<_, Status>(Frame::data(Bytes::from(part)))),
        );
        let held = Arc::new(HeldMemory::default());
        let endless = frames.chain(futures::stream::pending());
        (budget.guard(Body::new(StreamBody::new(endless)), connection, &held, (is_stream, None)), held)
    }

    async fn next(body: &mut BodyStream<Body>) -> Result<usize, Status> {
        body.next().await.expect("goes on").map(|frame| frame.into_data().expect("data").len())
    }

    #[tokio::test(start_paused = true)]
    async fn s11_large_requests_wait_for_room_and_small_ones_do_not() {
        let budget = RequestBudget::new(1_000_000, 1_000_000);
        let (one, other) = (Arc::new(Connection::default()), Arc::new(Connection::default()));
        let (first, first_held) = guarded(&budget, &one, vec![message(900_000)], false);
        let mut first = BodyStream::new(first);
        assert_eq!(next(&mut first).await.unwrap(), 900_005);
        drop(first); // read, and being carried out
        let (second, _held) = guarded(&budget, &other, vec![message(200_000)], false);
        let refused = next(&mut BodyStream::new(second)).await.expect_err("no room");
        assert!(status::has_reason(&refused, Reason::Overloaded), "{refused}");
        let (small, _held) = guarded(&budget, &other, vec![message(2_000)], false);
        assert_eq!(next(&mut BodyStream::new(small)).await.unwrap(), 2_005);
        drop(first_held);
        let (third, _held) = guarded(&budget, &other, vec![message(200_000)], false);
        assert_eq!(next(&mut BodyStream::new(third)).await.unwrap(), 200_005);
    }

    #[tokio::test(start_paused = true)]
    async fn s11_a_message_that_does_not_arrive_is_given_up_with_its_room() {
        let budget = RequestBudget::new(1_000_000, 1_000_000);
        let connection = Arc::new(Connection::default());
        let half = message(900_000)[..9].to_vec();
        let (body, held) = guarded(&budget, &connection, vec![half], false);
        let mut body = BodyStream::new(body);
        assert_eq!(next(&mut body).await.unwrap(), 9);
        assert_eq!(budget.free_bytes.available_permits(), 100_000);
        let late = next(&mut body).await.expect_err("it never comes");
        assert!(late.message().contains("did not arrive"), "{late}");
        drop((body, held));
        assert_eq!(budget.free_bytes.available_permits(), 1_000_000);
    }

    #[tokio::test(start_paused = true)]
    async fn s11_a_stream_keeps_no_room_when_its_message_is_there_and_a_call_must_end() {
        let budget = RequestBudget::new(1_000_000, 1_000_000);
        let connection = Arc::new(Connection::default());
        let parts = message(900_000);
        let parts = vec![parts[..9].to_vec(), parts[9..].to_vec()];
        let (stream, _held) = guarded(&budget, &connection, parts, true);
        let mut stream = BodyStream::new(stream);
        next(&mut stream).await.unwrap();
        assert_eq!(budget.free_bytes.available_permits(), 100_000);
        next(&mut stream).await.unwrap();
        assert_eq!(budget.free_bytes.available_permits(), 1_000_000);
        let silence = tokio::time::timeout(10 * ARRIVAL_MAX, next(&mut stream)).await;
        assert!(silence.is_err(), "a stream may be silent");
        let (call, _held) = guarded(&budget, &connection, vec![message(5)], false);
        let mut call = BodyStream::new(call);
        assert_eq!(next(&mut call).await.unwrap(), 10);
        assert!(next(&mut call).await.is_err(), "and nobody waits for its end for ever");
    }

    #[tokio::test(start_paused = true)]
    async fn s11_a_stalled_message_makes_way_for_one_that_waits() {
        let budget = RequestBudget::new(1_000_000, 1_000_000);
        let (stalled, _) = guarded(&budget, &Arc::default(), vec![message(900_000)[..9].to_vec()], false);
        let stalled = tokio::spawn(stalled.collect());
        tokio::time::sleep(2 * STALL_UNDER_PRESSURE_MAX).await;
        assert!(!stalled.is_finished());
        let (other, _held) = guarded(&budget, &Arc::default(), vec![message(200_000)], false);
        assert_eq!(next(&mut BodyStream::new(other)).await.unwrap(), 200_005);
    }

    #[tokio::test(start_paused = true)]
    async fn s11_an_ordinary_batch_does_not_wait_behind_the_largest_requests() {
        let budget = RequestBudget::new(8_000_000, 3_000_000);
        for _ in 0..4 {
            let (stalled, _) =
                guarded(&budget, &Arc::default(), vec![message(3_000_000)[..9].to_vec()], false);
            tokio::spawn(stalled.collect());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(budget.try_acquire(&Connection::default(), (200_000, 200_000)).is_ok());
    }

    #[tokio::test]
    async fn s10_a_length_of_two_gigabytes_takes_no_room() {
        let budget = RequestBudget::new(1_000_000, 1_000_000);
        let prefix = vec![0, 0x7f, 0xff, 0xff, 0xff, 1];
        let (body, _held) = guarded(&budget, &Arc::default(), vec![prefix], false);
        let mut body = body.boxed_unsync();
        assert!(body.frame().await.expect("goes on").is_ok(), "whoever reads it refuses it");
        assert_eq!(budget.free_bytes.available_permits(), 1_000_000);
    }

    #[test]
    fn s10_a_short_message_before_a_long_one_does_not_hide_it() {
        let mut prefix = MessageReader { message_bytes_max: 1_000_000, ..MessageReader::default() };
        let body = [message(1), message(1_000_000)[..9].to_vec()].concat();
        assert_eq!(prefix.read(&body), (1_000_000, 1_000_000));
    }
}
