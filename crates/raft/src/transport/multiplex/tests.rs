//! Both sides of a call, joined in memory. The group of a stream says how its replica behaves.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use phalanx_proto::raft::v1;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::receiver::{self, AppendResponses, Appends, STREAMS_MAX};
use super::sender::{Call, MESSAGE_BYTES_TARGET};
use super::{WINDOW_APPENDS, WINDOW_BYTES};

/// A replica that reads nothing.
const STUCK: u64 = 1_000_001;
/// A replica that is not open.
const GONE: u64 = 1_000_002;

fn peer(group: u64) -> v1::Peer {
    v1::Peer { group, ..Default::default() }
}

fn append(index: u64, bytes: usize) -> v1::Append {
    let entry = v1::Entry { term: 1, index, body: vec![0; bytes].into() };
    v1::Append { entries: vec![entry], ..Default::default() }
}

fn matched(index: u64) -> v1::AppendResponse {
    let log_id = Some(v1::LogId { term: 1, index });
    v1::AppendResponse {
        result: Some(v1::append_response::Result::Matched(v1::Matched { log_id })),
        conflict_hint: None,
    }
}

fn open_replica(peer: &v1::Peer, appends: Appends) -> Result<AppendResponses, Status> {
    match peer.group {
        GONE => Err(Status::not_found("the group is not open here")),
        STUCK => Ok(stream::pending().chain(appends).map(|_| Ok(matched(0))).boxed()),
        _ => Ok(appends.map(|append| Ok(matched(append.entries[0].index))).boxed()),
    }
}

/// A call, with the messages that it has carried.
struct Wire {
    call: Call,
    requests: Arc<Mutex<Vec<v1::ReplicateRequest>>>,
    responses: Arc<Mutex<Vec<v1::ReplicateResponse>>>,
    cut: CancellationToken,
}

impl Wire {
    fn new() -> Self {
        let wire = Self {
            call: Call::new(),
            requests: Arc::default(),
            responses: Arc::default(),
            cut: CancellationToken::new(),
        };
        let (sent, answered) = (Arc::clone(&wire.requests), Arc::clone(&wire.responses));
        let requests = wire.call.requests().inspect(move |request| sent.lock().push(request.clone()));
        let responses = receiver::serve(requests.map(Ok).boxed(), open_replica)
            .inspect(move |response| answered.lock().push(response.clone()))
            .take_until(wire.cut.clone().cancelled_owned());
        wire.call.read(responses.map(Ok).boxed());
        wire
    }

    /// A stream of `count` appends with the indexes from 1 on.
    fn open(&self, group: u64, count: u64, bytes: usize) -> AppendResponses {
        self.call.clone().open(peer(group), stream::iter(1..=count).map(move |index| append(index, bytes)))
    }

    fn appends_sent(&self) -> usize {
        let requests = self.requests.lock();
        requests.iter().flat_map(|request| &request.items).filter(|item| item.append.is_some()).count()
    }
}

async fn assert_all_answered(answers: AppendResponses, count: u64) {
    let answers: Vec<_> = answers.map(Result::unwrap).collect().await;
    assert_eq!(answers, (1..=count).map(matched).collect::<Vec<_>>());
}

/// With paused time, this returns when no task can go on.
async fn settle() {
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn each_stream_gets_its_own_answers_in_order_and_ends_after_the_last() {
    let wire = Wire::new();
    let streams = [(500, 10), (3, WINDOW_BYTES + 1), (0, 0), (40, MESSAGE_BYTES_TARGET / 3)];
    let streams = streams.map(|(count, bytes)| assert_all_answered(wire.open(count, count, bytes), count));
    futures::future::join_all(streams).await;
}

#[tokio::test(start_paused = true)]
async fn appends_of_groups_that_are_woken_together_share_one_message_and_one_answer() {
    let wire = Wire::new();
    let (round, rounds) = tokio::sync::watch::channel(0);
    for group in 1..=8 {
        let appends = stream::unfold(rounds.clone(), async |mut rounds| {
            rounds.changed().await.ok()?;
            let index = *rounds.borrow_and_update();
            Some((append(index, 100), rounds))
        });
        tokio::spawn(wire.call.clone().open(peer(group), appends).count());
    }
    for index in 1..=5 {
        settle().await;
        round.send_replace(index);
    }
    settle().await;
    let items: Vec<usize> = wire.requests.lock().iter().map(|request| request.items.len()).collect();
    assert_eq!(items, [8; 6], "one message opens the streams, and each round has one");
    let answers: Vec<usize> = wire.responses.lock().iter().map(|response| response.answers.len()).collect();
    assert_eq!(answers, [8; 5]);
}

#[tokio::test(start_paused = true)]
async fn a_stuck_replica_gets_one_window_and_holds_up_no_other() {
    for (bytes, window) in [(10, WINDOW_APPENDS), (WINDOW_BYTES / 4, 4)] {
        let wire = Wire::new();
        tokio::spawn(wire.open(STUCK, 1_000, bytes).count());
        settle().await;
        assert_eq!(wire.appends_sent(), window);
        assert_all_answered(wire.open(1, 300, 10), 300).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_ends_only_its_stream_and_keeps_its_status() {
    let wire = Wire::new();
    let refused: Vec<_> = wire.open(GONE, 10, 10).collect().await;
    let [Err(status)] = refused.as_slice() else { panic!("{refused:?}") };
    assert_eq!((status.code(), status.message()), (Code::NotFound, "the group is not open here"));
    assert_all_answered(wire.open(1, 3, 10), 3).await;
}

#[tokio::test(start_paused = true)]
async fn the_end_of_the_call_fails_streams_that_are_open_and_those_opened_later() {
    let wire = Wire::new();
    let open = tokio::spawn(wire.open(STUCK, 1, 10).collect::<Vec<_>>());
    settle().await;
    wire.cut.cancel();
    for answers in [open.await.unwrap(), wire.open(1, 1, 10).collect().await] {
        assert!(matches!(answers.as_slice(), [Err(status)] if status.code() == Code::Unavailable));
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_streams_leave_nothing_behind_on_either_side() {
    let wire = Wire::new();
    for _ in 0..=STREAMS_MAX {
        let mut answers = wire.open(STUCK, 1, 10);
        assert!(answers.next().now_or_never().is_none());
        settle().await;
    }
    assert_all_answered(wire.open(1, 1, 10), 1).await;

    let unread = Call::new();
    for _ in 0..10 {
        let mut answers = unread.clone().open(peer(1), stream::repeat(append(1, WINDOW_BYTES / 2)));
        assert!(answers.next().now_or_never().is_none());
    }
    assert!(unread.requests().boxed().next().now_or_never().is_none(), "nothing waits to be sent");
}

#[tokio::test(start_paused = true)]
async fn a_small_append_does_not_wait_behind_all_groups_that_catch_up() {
    let call = Call::new();
    let mut streams: Vec<BoxStream<'static, _>> = (1..=50)
        .map(|group| call.clone().open(peer(group), stream::repeat(append(1, MESSAGE_BYTES_TARGET + 1))))
        .collect();
    streams.push(call.clone().open(peer(51), stream::iter([append(7, 10)])));
    streams.iter_mut().for_each(|answers| assert!(answers.next().now_or_never().is_none()));
    let items = call.requests().flat_map(|request| stream::iter(request.items));
    let indexes = items.filter_map(async |item| Some(item.append?.entries[0].index));
    assert_eq!(indexes.take(3).collect::<Vec<_>>().await, [7, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn small_appends_overtake_large_ones_only_of_other_groups() {
    let wire = Wire::new();
    let streams = (1..=6).map(|group| {
        let bytes = move |index| if index % group == 1 { MESSAGE_BYTES_TARGET + 1 } else { 10 };
        let appends = stream::iter(1..=40).map(move |index| append(index, bytes(index)));
        assert_all_answered(wire.call.clone().open(peer(group), appends), 40)
    });
    futures::future::join_all(streams).await;
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_exceeds_the_window_loses_its_stream() {
    let opening = v1::ReplicateItem { stream: 9, peer: Some(peer(STUCK)), ..Default::default() };
    let item = v1::ReplicateItem { stream: 9, append: Some(append(1, 10)), ..Default::default() };
    let items = std::iter::once(opening).chain(std::iter::repeat_n(item, WINDOW_APPENDS + 2)).collect();
    let requests = stream::iter([Ok(v1::ReplicateRequest { items })]);
    let responses: Vec<_> = receiver::serve(requests, open_replica).collect().await;
    let answers: Vec<_> = responses.iter().flat_map(|response| &response.answers).collect();
    let [end] = answers.as_slice() else { panic!("{answers:?}") };
    assert_eq!((end.stream, Code::from_i32(end.code)), (9, Code::ResourceExhausted));
}
