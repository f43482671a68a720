//! Tests of a publisher on node 1 of an in-memory cluster of three. Time is simulated.

use std::ops::Range;

use futures::future::join_all;
use phalanx_client::{Client, EncodedMessage, Error, Extended, Id, Message, QueueSettings, SendReceipt};
use phalanx_memory::MemoryCluster;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::requests::UNSHARED_COUNT_MAX;
use super::*;

const TEN_MINUTES: Duration = Duration::from_secs(600);
const SECOND: Duration = Duration::from_secs(1);

struct Scenario {
    cluster: MemoryCluster,
    client: Client,
    publisher: Publisher,
}

/// A listener that reports each outcome as a letter. Dropping its receiver withdraws the messages.
struct Letters(oneshot::Sender<String>);

impl OutcomeListener for Letters {
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>) {
        let letters = outcomes.iter().map(|outcome| match outcome {
            Outcome::Unroutable => '-',
            Outcome::Stored => 's',
            Outcome::Full(_) => 'f',
            Outcome::Refused(_) => 'r',
            Outcome::Unknown(_) => '?',
        });
        let _ = self.0.send(letters.collect());
    }

    fn is_withdrawn(&self) -> bool {
        self.0.is_closed()
    }
}

/// Cancels its token at the first failure, which withdraws the messages.
struct Failures(CancellationToken);

impl OutcomeListener for Failures {
    fn finish(self: Box<Self>, _: Vec<Outcome>) {}

    fn note_failure(&self, _: &Outcome) {
        self.0.cancel();
    }

    fn is_withdrawn(&self) -> bool {
        self.0.is_cancelled()
    }
}

/// A listener that is withdrawn by its token, and still reports its outcomes.
struct Withdrawable(Letters, CancellationToken);

impl OutcomeListener for Withdrawable {
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>) {
        Box::new(self.0).finish(outcomes);
    }

    fn is_withdrawn(&self) -> bool {
        self.1.is_cancelled()
    }
}

impl Scenario {
    /// A test fixture with the queue `q`.
    async fn start(length_max: Option<u64>) -> Self {
        let cluster = MemoryCluster::start().await;
        let client = cluster.client(1);
        let settings = QueueSettings { length_max, ..QueueSettings::default() };
        client.admin().create_queue("q", settings).await.unwrap();
        let publisher = Publisher::new(MemoryPool::new(1 << 20, None), CancellationToken::new());
        Self { cluster, client, publisher }
    }

    /// The client knows the uid of `q`, so its next call stores messages.
    async fn after_first_send() -> Self {
        let test = Self::start(None).await;
        test.send_first().await;
        test
    }

    async fn send_first(&self) {
        assert_eq!(self.push(0..1).await.unwrap(), "s");
        assert_eq!(self.take("q").await, [0]);
    }

    fn push(&self, numbers: Range<u32>) -> oneshot::Receiver<String> {
        self.push_to(&["q"], &numbers.map(message).collect::<Vec<_>>(), false)
    }

    fn push_to(&self, queues: &[&str], messages: &[Message], is_atomic: bool) -> oneshot::Receiver<String> {
        let (sender, letters) = oneshot::channel();
        let listener = Letters(sender);
        let publication = if is_atomic {
            Publication::atomic(listener)
        } else {
            Publication::of_run(messages.len(), listener)
        };
        for queue in queues {
            let entry = Entry {
                sender: Sender::new(&self.client, None).into(),
                publication: Arc::clone(&publication),
                messages: messages.iter().map(EncodedMessage::from).collect(),
                adapter: None,
            };
            self.publisher.push((*queue).into(), entry);
        }
        letters
    }

    fn push_entry(&self, publication: &Arc<Publication>) {
        let entry = Entry {
            sender: Sender::new(&self.client, None).into(),
            publication: Arc::clone(publication),
            messages: [EncodedMessage::from(&message(0))].into(),
            adapter: None,
        };
        self.publisher.push("q".into(), entry);
    }

    /// The request id is derived from `number`.
    async fn request(&self, number: u32, message: Message) -> Result<SendReceipt, Error> {
        let id = Id::from_u128(u128::from(number) + 1);
        self.publisher
            .send(SendRequest { id, ..SendRequest::new(&self.client, None, "q") }, vec![message])
            .await
    }

    async fn requests(&self, numbers: Range<u32>) -> Vec<Result<SendReceipt, Error>> {
        join_all(numbers.map(|number| self.request(number, message(number)))).await
    }

    async fn take(&self, queue: &str) -> Vec<u32> {
        let mut consumer = self.client.consumer(queue).auto_ack().open().await.unwrap();
        let mut numbers = Vec::new();
        while let Ok(delivery) = tokio::time::timeout(2 * SECOND, consumer.next()).await {
            numbers.push(str::from_utf8(delivery.unwrap().unwrap().body()).unwrap().parse().unwrap());
        }
        consumer.close().await.unwrap();
        numbers
    }
}

fn message(number: u32) -> Message {
    Message::new(number.to_string())
}

fn invalid() -> Message {
    message(999).group("g".repeat(phalanx_client::limits::GROUP_BYTES_MAX + 1))
}

#[tokio::test(start_paused = true)]
async fn messages_are_stored_once_and_in_order_while_leaders_change_and_responses_are_lost() {
    let mut test = Scenario::start(None).await;
    let mut outcomes = Vec::new();
    for round in 0..12 {
        test.cluster.lose_responses(round % 3 == 0);
        outcomes.push(test.push(3 * round..3 * round + 3));
        match round {
            3 => test.cluster.move_leader(1).await,
            6 => test.cluster.move_leader(3).await,
            9 => test.cluster.crash(3).await,
            _ => {}
        }
        sleep(SECOND / 10).await;
    }
    assert!(join_all(outcomes).await.into_iter().all(|letters| letters.unwrap() == "sss"));
    assert_eq!(test.take("q").await, Vec::from_iter(0..36));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_hits_only_its_message_or_its_atomic_group_and_a_full_queue_takes_what_fits() {
    let test = Scenario::start(Some(4)).await;
    let outcomes = [
        test.push_to(&["q"], &[message(0), invalid(), message(1)], false),
        test.push_to(&["q"], &[message(2), invalid()], true),
        test.push_to(&["q"], &[3, 4, 5].map(message), true),
        test.push(6..10),
    ];
    assert_eq!(Vec::from_iter(join_all(outcomes).await.into_iter().flatten()), ["srs", "r", "f", "ssff"]);
    assert_eq!(test.take("q").await, [0, 1, 6, 7]);
    assert_eq!(test.push(0..1).await.unwrap(), "s");
}

#[tokio::test(start_paused = true)]
async fn several_queues_give_the_worst_outcome_and_parts_keep_the_order_of_each_group() {
    let test = Scenario::start(Some(1)).await;
    let mut settings = Extended::from(QueueSettings::default());
    settings.extra.parts = Some(4);
    test.client.admin().extended().create_queue("parts", "", settings, Default::default()).await.unwrap();
    let grouped: Vec<_> = (0..16).map(|number| message(number).group((number % 4).to_string())).collect();
    assert_eq!(test.push_to(&["missing"], &grouped[..2], false).await.unwrap(), "--");
    assert_eq!(test.push_to(&["q", "missing", "parts"], &grouped[..8], false).await.unwrap(), "sfffffff");
    assert_eq!(test.push_to(&["parts"], &grouped[8..], false).await.unwrap(), "ssssssss");
    let mut stored = test.take("parts").await;
    stored.sort_by_key(|number| number % 4);
    assert_eq!(stored, [0, 4, 8, 12, 1, 5, 9, 13, 2, 6, 10, 14, 3, 7, 11, 15]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stalls_holds_up_nobody_who_shares_its_calls() {
    let test = Scenario::after_first_send().await;
    let _never_read = test.push(0..2);
    let mut never_polled_again = Box::pin(test.requests(100..100 + UNSHARED_COUNT_MAX as u32 + 1));
    assert!(futures::poll!(&mut never_polled_again).is_pending());
    assert!(test.request(2, message(2)).await.is_ok());
    assert_eq!(test.push(3..5).await.unwrap(), "ss");
    drop(never_polled_again);
    assert_eq!(test.publisher.0.call_memory.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn messages_wait_ten_minutes_for_a_majority_but_those_given_up_are_never_stored() {
    let mut test = Scenario::start(None).await;
    assert_eq!(test.push(0..1).await.unwrap(), "s");
    test.cluster.lose_majority().await;
    sleep(SECOND).await;
    let [first, given_up, last] = [1..3, 3..5, 5..7].map(|numbers| test.push(numbers));
    assert!(test.requests(100..120).await.iter().all(Result::is_err));
    drop(given_up);
    sleep(TEN_MINUTES).await;
    test.cluster.heal().await;
    assert_eq!([first.await.unwrap(), last.await.unwrap()], ["ss", "ss"]);
    assert_eq!(test.take("q").await, [0, 1, 2, 5, 6]);
}

#[tokio::test(start_paused = true)]
async fn a_call_in_doubt_is_retried_only_while_its_queue_remembers_it() {
    for (outage, expected) in [(100 * SECOND, "ss"), (TEN_MINUTES, "??")] {
        let mut test = Scenario::after_first_send().await;
        test.cluster.lose_responses(true);
        let in_doubt = test.push(0..2);
        sleep(SECOND / 10).await;
        test.cluster.lose_majority().await;
        test.cluster.lose_responses(false);
        let behind = test.push(2..4);
        sleep(outage).await;
        assert!(in_doubt.is_empty());
        test.cluster.heal().await;
        assert_eq!([in_doubt.await.unwrap(), behind.await.unwrap()], [expected, "ss"]);
        assert_eq!(test.take("q").await, [0, 1, 2, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_is_made_before_there_is_memory_for_it() {
    let test = Scenario::start(None).await;
    let all = test.publisher.0.call_memory.reserve(1 << 20).await;
    let waiting = test.push(0..1);
    assert!(matches!(test.request(1, message(1)).await, Err(Error::Overloaded { .. })));
    assert!(test.take("q").await.is_empty());
    drop(all);
    assert_eq!(waiting.await.unwrap(), "s");
    assert_eq!(test.take("q").await, [0]);
}

#[tokio::test(start_paused = true)]
async fn requests_that_share_a_call_keep_their_own_results_and_ids() {
    let test = Scenario::start(Some(50)).await;
    test.send_first().await;
    let content = |number| if number == 30 { invalid() } else { message(number) };
    let results = join_all((0..60).map(|number| test.request(number, content(number)))).await;
    assert!(matches!(results[30], Err(Error::Invalid { .. })));
    assert_eq!(results.iter().filter(|result| matches!(result, Err(Error::QueueFull { .. }))).count(), 9);
    let stored = test.take("q").await;
    assert_eq!(stored.len(), 50);
    for (number, sequence) in stored.into_iter().zip(2..) {
        assert_eq!(results[number as usize].as_ref().unwrap().sent[0].sequence, sequence);
        assert_eq!(test.request(number, message(number)).await, results[number as usize], "a retry");
    }
}

#[tokio::test(start_paused = true)]
async fn the_sends_of_one_call_succeed_and_fail_each_by_itself() {
    let test = Scenario::start(Some(1)).await;
    let messages = [message(0).header("", "no name"), message(1), message(2)].map(|one| [(&one).into()]);
    let sends = messages.each_ref().map(|one| (&one[..], test.client.random_id()));
    let results = test.client.try_send_each("q", &sends).await;
    assert!(matches!(results[..], [Err(Error::Invalid { .. }), Ok(_), Err(Error::QueueFull { .. })]));
    test.cluster.move_leader(1).await;
    assert_eq!(test.client.try_send_each("q", &sends).await, results);
}

#[tokio::test(start_paused = true)]
async fn requests_whose_shared_call_has_lost_its_response_are_stored_once() {
    let test = Scenario::after_first_send().await;
    test.cluster.lose_responses(true);
    let (results, ()) = tokio::join!(test.requests(0..40), async {
        sleep(SECOND / 10).await;
        test.cluster.move_leader(3).await;
        test.cluster.lose_responses(false);
    });
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(test.take("q").await.len(), 40);
}

#[tokio::test(start_paused = true)]
async fn a_call_in_doubt_is_not_retried_for_messages_that_are_given_up() {
    let test = Scenario::start(None).await;
    test.cluster.lose_responses(true);
    let publication = Publication::atomic(Failures(CancellationToken::new()));
    test.push_entry(&publication);
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&publication), 2, "the lane retries");
    publication.record(&Outcome::failed(Error::Closed));
    sleep(20 * SECOND).await;
    assert_eq!(Arc::strong_count(&publication), 1);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_told_while_other_queues_still_have_the_publication() {
    let test = Scenario::start(Some(1)).await;
    let failed = CancellationToken::new();
    let publication = Publication::atomic(Failures(failed.clone()));
    for is_full in [false, true] {
        test.push_entry(&publication);
        sleep(SECOND).await;
        assert_eq!(failed.is_cancelled(), is_full);
    }
}

#[tokio::test(start_paused = true)]
async fn a_withdrawn_message_that_shares_a_call_in_doubt_is_never_reported_as_refused() {
    for (does_other_wait, expected) in [(true, "s"), (false, "?")] {
        let test = Scenario::after_first_send().await;
        test.cluster.lose_responses(true);
        let (sender, letters) = oneshot::channel();
        let withdrawn = CancellationToken::new();
        test.push_entry(&Publication::atomic(Withdrawable(Letters(sender), withdrawn.clone())));
        let mut other = test.push(1..2);
        sleep(SECOND).await;
        withdrawn.cancel();
        if !does_other_wait {
            other.close();
        }
        sleep(20 * SECOND).await;
        test.cluster.lose_responses(false);
        assert_eq!(letters.await.unwrap(), expected);
        assert_eq!(test.take("q").await, [0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_was_created_again_gets_new_messages_but_no_retry_of_a_call_in_doubt() {
    let test = Scenario::after_first_send().await;
    let admin = test.client.admin();
    let recreate = async || {
        admin.delete_queue("q").await.unwrap();
        admin.create_queue("q", QueueSettings::default()).await.unwrap();
    };
    recreate().await;
    assert_eq!(test.push(1..2).await.unwrap(), "s");

    test.cluster.lose_responses(true);
    let in_doubt = test.push(2..3);
    sleep(SECOND / 10).await;
    // The retry waits for this memory.
    let all = test.publisher.0.call_memory.reserve(1 << 20).await;
    test.cluster.lose_responses(false);
    assert_eq!(test.take("q").await, [1, 2]);
    recreate().await;
    drop(all);
    assert_eq!([in_doubt.await.unwrap(), test.push(3..4).await.unwrap()], ["?", "s"]);
    assert_eq!(test.take("q").await, [3]);
}

#[tokio::test(start_paused = true)]
async fn a_request_in_doubt_is_not_retried_in_a_queue_that_was_created_again() {
    for parts in [None, Some(2)] {
        let test = Scenario::after_first_send().await;
        test.cluster.lose_responses(true);
        // The last ones share a call. None is retried while it is not polled.
        let count = UNSHARED_COUNT_MAX + 4;
        let mut in_doubt = Box::pin(test.requests(0..count as u32));
        assert!(tokio::time::timeout(SECOND, &mut in_doubt).await.is_err());
        test.cluster.lose_responses(false);
        assert_eq!(test.take("q").await.len(), count);
        test.client.admin().delete_queue("q").await.unwrap();
        let mut settings = Extended::from(QueueSettings::default());
        settings.extra.parts = parts;
        test.client.admin().extended().create_queue("q", "", settings, Default::default()).await.unwrap();
        assert!(in_doubt.await.iter().all(|result| result.as_ref().is_err_and(Error::is_outcome_unknown)));
        test.request(99, message(99)).await.unwrap();
        assert_eq!(test.take("q").await, [99]);
    }
}
