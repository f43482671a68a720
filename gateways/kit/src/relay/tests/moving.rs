use phalanx_client::{EndReason, Error};

use super::*;
use crate::Features;

const METHODS: [Method; 3] = [Method::Transaction, Method::Send, Method::TransactionOrSend];

/// Parks what is invalid, and begins again after any other rejection.
struct TestRelay {
    client: Client,
    queue: String,
    targets: Vec<String>,
    method: Method,
}

impl Relay for TestRelay {
    fn name(&self) -> String {
        self.queue.clone()
    }

    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Interruption> {
        let features = Features::newest();
        let source = Source { client: &self.client, queue: &self.queue, consumer_name: "test" };
        let mut mover = Mover::open(source, &features, &RelayMemory::new(pool())).await?;
        let outcome = self.move_all(&mut mover, stop).await;
        mover.close().await;
        Ok(outcome?)
    }
}

impl TestRelay {
    async fn move_all(&self, mover: &mut Mover<'_>, stop: &CancellationToken) -> Result<(), Error> {
        while let Some(deliveries) = mover.receive(SECOND / 25, stop).await? {
            let mut moves = deliveries.into_iter().map(|delivery| self.to_move(delivery)).collect();
            while let Some(progress) = mover.advance(&mut moves).await? {
                let Progress::Rejected(rejected, mut report) = progress else { continue };
                match report.errors.remove(0) {
                    Error::Invalid { .. } => rejected.delivery.defer().await?,
                    error => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn to_move(&self, delivery: phalanx_client::Delivery) -> Move {
        let mut message = delivery.message().clone();
        if self.method != Method::Transaction {
            message.deduplication_id = delivery.sequence().to_string();
        }
        let copy = |queue: &String| Outgoing {
            namespace: None,
            queue: queue.as_str().into(),
            message: message.clone(),
        };
        Move {
            delivery,
            copies: self.targets.iter().map(copy).collect(),
            method: self.method,
            reason: EndReason::Moved,
            context: (),
        }
    }
}

/// The relay from the queue `METHOD` to `METHOD.0` and so on. It begins before its queues exist.
async fn start(client: &Client, method: Method, settings: &[QueueSettings]) -> Relays {
    let queue = format!("{method:?}");
    let targets: Vec<_> = (0..settings.len()).map(|index| format!("{queue}.{index}")).collect();
    let mut relays = relays();
    relays.start(&queue, || TestRelay {
        client: client.clone(),
        queue: queue.clone(),
        targets: targets.clone(),
        method,
    });
    for (target, settings) in targets.iter().zip(settings) {
        create(client, target, settings.clone()).await;
    }
    create(client, &queue, QueueSettings { strict: true, ..QueueSettings::default() }).await;
    relays
}

async fn take(client: &Client, queue: &str) -> Vec<String> {
    let mut bodies = Vec::new();
    for delivery in client.receiver(queue).receive(1_000, Duration::ZERO).await.unwrap() {
        bodies.push(String::from_utf8_lossy(delivery.body()).into_owned());
        delivery.ack().await.unwrap();
    }
    bodies
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_is_isolated_and_a_full_queue_gets_the_others_once_and_in_order() {
    let (_broker, client) = single_node().await;
    for method in METHODS {
        let tight = QueueSettings { length_max: Some(7), body_bytes_max: Some(8), ..Default::default() };
        let _relays = start(&client, method, &[tight]).await;
        let queue = format!("{method:?}");
        let mut bodies = numbers(0..30);
        bodies.insert(11, "far too large".to_owned());
        client.send(&queue, bodies).await.unwrap();
        sleep(10 * SECOND).await;
        let mut arrived = Vec::new();
        until(async || {
            arrived.extend(take(&client, &format!("{queue}.0")).await);
            arrived.len() >= 30
        })
        .await;
        assert_eq!(arrived, numbers(0..30), "{method:?}");
        assert_eq!(client.admin().queue_info(&queue).await.unwrap().parked, 1);
        until(async || client.admin().books(&queue).await.unwrap().count(EndReason::Moved) == 30).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_id_its_target_has_seen_counts_as_a_duplicate() {
    let (_broker, client) = single_node().await;
    let _relays = start(&client, Method::Send, &[QueueSettings::default()]).await;
    let earlier =
        phalanx_client::Message { deduplication_id: "2".into(), ..phalanx_client::Message::new("") };
    client.send("Send.0", [earlier]).await.unwrap();
    client.send("Send", numbers(0..3)).await.unwrap();
    until_empty(&client, "Send").await;
    let books = client.admin().books("Send").await.unwrap();
    assert_eq!((books.count(EndReason::Moved), books.count(EndReason::Duplicate)), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_target_that_rejects_its_copy_does_not_keep_it_from_the_others() {
    let (_broker, client) = single_node().await;
    let small = QueueSettings { body_bytes_max: Some(2), ..QueueSettings::default() };
    let _relays = start(&client, Method::TransactionOrSend, &[small, QueueSettings::default()]).await;
    client.send("TransactionOrSend", ["1", "large", "2"]).await.unwrap();
    until_empty(&client, "TransactionOrSend").await;
    assert_eq!(take(&client, "TransactionOrSend.0").await, ["1", "2"]);
    assert_eq!(take(&client, "TransactionOrSend.1").await, ["1", "large", "2"]);
}

#[tokio::test(start_paused = true)]
async fn messages_move_once_and_in_order_over_a_new_leader_lost_responses_and_a_long_outage() {
    let mut cluster = MemoryCluster::start().await;
    let client = cluster.client(1);
    let mut relays = Vec::new();
    for method in METHODS {
        let target = QueueSettings { dedup_window: Some(2 * OUTAGE), ..QueueSettings::default() };
        relays.push(start(&client, method, &[target]).await);
    }
    let queues = METHODS.map(|method| format!("{method:?}"));
    let send = async |range: std::ops::Range<usize>| {
        let sends = queues.iter().map(|queue| client.send(queue, numbers(range.clone())));
        futures::future::try_join_all(sends).await
    };
    sleep(SECOND).await;
    send(0..10).await.unwrap();
    cluster.move_leader(3).await;
    send(10..20).await.unwrap();
    sleep(SECOND).await;
    cluster.lose_responses(true);
    assert!(send(20..30).await.unwrap_err().is_outcome_unknown());
    sleep(10 * SECOND).await;
    cluster.lose_responses(false);
    send(30..40).await.unwrap();
    cluster.lose_majority().await;
    sleep(OUTAGE).await;
    cluster.heal().await;
    send(40..50).await.unwrap();
    for queue in &queues {
        until_empty(&client, queue).await;
        assert_eq!(take(&client, &format!("{queue}.0")).await, numbers(0..50), "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_send_does_not_overtake_what_the_transaction_of_an_earlier_relay_has_left_in_the_outbox() {
    let broker = MemoryBroker::start_with_two_shards().await.unwrap();
    let client = broker.client().await.unwrap();
    // While it has one large body, it takes only small ones.
    let tight = QueueSettings { bytes_max: Some(1_500), body_bytes_max: Some(1_000), ..Default::default() };
    create(&client, "Send.0", tight).await;
    create(&client, "Send", QueueSettings { strict: true, ..QueueSettings::default() }).await;
    let bodies = ["1".repeat(1_000), "2".repeat(1_000), "3".to_owned()];
    client.send("Send", ["input"]).await.unwrap();
    let input = client.receiver("Send").receive(1, Duration::ZERO).await.unwrap().remove(0);
    client.transaction().ack(input).send("Send.0", bodies[..2].to_vec()).commit().await.unwrap();

    let mut relays = relays();
    relays.start("Send", || TestRelay {
        client: client.clone(),
        queue: "Send".to_owned(),
        targets: vec!["Send.0".to_owned()],
        method: Method::Send,
    });
    client.send("Send", [bodies[2].clone()]).await.unwrap();
    sleep(10 * SECOND).await;
    let mut arrived = Vec::new();
    until(async || {
        arrived.extend(take(&client, "Send.0").await);
        arrived.len() >= bodies.len()
    })
    .await;
    assert_eq!(arrived, bodies);
}
