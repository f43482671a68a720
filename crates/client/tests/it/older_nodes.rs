//! Older nodes ignore fields that they do not know. The fake cluster is such a one.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::BoxFuture;
use phalanx_client::{
    Annotations, DeliveryMemory, Extended, HeaderChanges, HoldOptions, MessageState, Peek, QueueSettings,
    ReceiveOptions, Selection, SelectionAction, SettleItem, StreamEvent, TopicSettings,
};
use phalanx_proto::v1;

use crate::fake::Cluster;

#[tokio::test(start_paused = true)]
async fn what_an_older_node_would_do_to_too_many_messages_is_never_asked_of_it() {
    let cluster = Cluster::start(1);
    let admin = cluster.client().await.admin();
    let by_body = Selection { body_contains: "x".into(), ..Selection::default() };
    let by_state = |state| Selection { state: Some(state), ..Selection::default() };
    for which in [by_body, by_state(MessageState::Delayed)] {
        assert!(
            admin.run_on_selection("q", which, SelectionAction::Delete).await.unwrap_err().is_unsupported()
        );
    }
    assert!(admin.replace_message("q", 1, "q", "new".into()).await.unwrap_err().is_unsupported());
    assert_eq!(cluster.lock().sifts, 0);
    let parked = admin.run_on_selection("q", by_state(MessageState::Parked), SelectionAction::Delete).await;
    parked.expect("all nodes know parked messages").finish().await.unwrap();
    assert_eq!(cluster.lock().sifts, 1);
}

#[tokio::test(start_paused = true)]
async fn a_peek_at_an_older_node_shows_the_right_messages_or_is_refused() {
    let cluster = Cluster::start(1);
    let admin = cluster.client().await.admin();
    let peeked = |sequence, state: v1::PeekedState, body: &'static str| v1::PeekedMessage {
        sequence,
        state: state.into(),
        message: Some(v1::Message { body: body.into(), ..v1::Message::default() }),
        ..v1::PeekedMessage::default()
    };
    let (ready, leased) = (v1::PeekedState::Ready, v1::PeekedState::Leased);
    cluster.lock().peeked =
        vec![peeked(1, leased, "an anvil"), peeked(2, ready, "a rope"), peeked(3, ready, "two anvils")];
    let (state, body_bytes_max) = (Some(MessageState::Ready), Some(3));
    let peek = Peek { body_contains: "anvil".into(), state, body_bytes_max, ..Peek::default() };
    let page = admin.peek("q", peek).await.unwrap();
    let shown: Vec<_> =
        page.messages.iter().map(|one| (one.sequence, &one.message.body[..], one.body_len)).collect();
    assert_eq!((shown, page.looked_at), (vec![(3, &b"two"[..], 10)], 3));
    let newest = admin.peek("q", Peek { newest_first: true, ..Peek::default() }).await;
    assert!(newest.unwrap_err().is_unsupported());
}

#[tokio::test(start_paused = true)]
async fn the_client_orders_the_groups_of_an_older_node() {
    let cluster = Cluster::start(1);
    let group = |oldest_age_ms| v1::QueueGroup { oldest_age_ms, ..v1::QueueGroup::default() };
    cluster.lock().groups = [5, 1, 9].map(group).to_vec();
    let oldest = cluster.client().await.admin().oldest_groups("q", 2).await.unwrap();
    assert_eq!(oldest.iter().map(|group| group.oldest_age.as_millis()).collect::<Vec<_>>(), [9, 5]);
}

#[tokio::test(start_paused = true)]
async fn holds_credit_and_changed_headers_are_refused_where_they_would_be_ignored() {
    let cluster = Cluster::start(1);
    let client = cluster.client().await;
    let id = client.random_id();
    let receive = async |set: fn(&mut ReceiveOptions)| {
        let mut options = ReceiveOptions::default();
        set(&mut options);
        client.receive_as("q", id, options).await.err()
    };
    let changes = HeaderChanges::new().set("tries", "1");
    let sending = || client.transaction().send("q", ["result"]);
    let refusals = [
        receive(|options| options.held_group = true).await,
        receive(|options| options.keep_parked = true).await,
        receive(|options| options.include_ready = true).await,
        receive(|options| options.selector = "a = 1".into()).await,
        client.consumer("q").selector("a = 1").open().await.err(),
        client.consumer("q").selector("a = 1").open_stream().await.err(),
        client.hold_group("q", id, HoldOptions::default()).await.err(),
        client.consumer("q").open_with_credit().await.err(),
        client.consumer("q").held_group(true).open_stream().await.err(),
        client.settle_with_headers("q", id, SettleItem::defer(1), changes).await.err(),
        client.cancel_scheduled("q", &[1]).await.err(),
    ];
    for (position, refusal) in refusals.into_iter().enumerate() {
        assert!(refusal.is_some_and(|error| error.is_unsupported()), "{position}");
    }
    for transaction in [
        sending().settle_as("q", id, SettleItem::release(1)),
        sending().set_group_state("q", id, "state"),
        sending().cancel_scheduled("q", &[1]),
    ] {
        assert!(transaction.commit().await.unwrap_err().to_string().contains("feature level 9"));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_created_without_a_setting_that_an_older_node_would_ignore() {
    let cluster = Cluster::start(1);
    let admin = cluster.client().await.admin();
    let mut settings = Extended::from(TopicSettings::default());
    settings.extra.keep_scheduled = true;
    let refused = admin.extended().create_topic("t", "", settings, Annotations::new()).await;
    assert!(refused.unwrap_err().to_string().contains("feature level 9"));
}

#[derive(Default)]
struct Overdrawn(AtomicUsize);

impl DeliveryMemory for Overdrawn {
    fn reserve(self: Arc<Self>, _: usize, _: usize) -> BoxFuture<'static, usize> {
        panic!("an older node asks for no grant")
    }

    fn reserve_ahead(&self, _: usize) -> usize {
        panic!("an older node would not return a grant")
    }

    fn overdraw(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }

    fn free(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn without_credit_and_grants_an_encoded_stream_still_stops_settles_and_counts_its_memory() {
    let cluster = Cluster::start(1);
    let client = cluster.client().await;
    client.admin().create_queue("old", QueueSettings::default()).await.unwrap();
    client.send("old", ["a", "b"]).await.unwrap();
    let memory = Arc::new(Overdrawn::default());
    let mut stream =
        client.consumer("old").window(1).memory(memory.clone()).open_encoded(u32::MAX).await.unwrap();
    for (body, is_used) in [("a", false), ("a", true), ("b", true)] {
        let StreamEvent::Deliveries(run) = stream.next().await.unwrap() else { panic!("no delivery") };
        assert_eq!(run[0].decode().message.body, body);
        assert!(memory.0.load(Relaxed) > 0);
        stream.stop((!is_used).then(|| run[0].token()));
        if is_used {
            stream.settle(SettleItem::ack(run[0].token()));
        }
        drop(run);
        assert!(matches!(stream.next().await, Ok(StreamEvent::Settled)));
        assert_eq!(memory.0.load(Relaxed), 0);
        stream.set_credit(u32::MAX);
    }
    stream.detach().await.unwrap();
}
