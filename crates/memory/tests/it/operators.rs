//! What operators do by hand keeps order and exclusivity, and neither loses nor doubles a message.

use std::time::Duration;

use phalanx_client::{
    Annotations, Client, Error, HoldOptions, Message, QueueSettings, Selection, SelectionAction,
    SelectionJob, SubscriptionSettings, TopicSettings,
};
use phalanx_memory::MemoryCluster;
use tokio::time::{sleep, timeout};

use crate::with_queue;

const HOUR: Duration = Duration::from_secs(3_600);

fn long_leases() -> QueueSettings {
    QueueSettings { lease: Some(HOUR), ..QueueSettings::default() }
}

fn one_group() -> [Message; 2] {
    ["first", "second"].map(|body| Message::new(body).group("ann"))
}

async fn end_leases(client: &Client, sequences: &[u64]) -> SelectionJob {
    let which = Selection { sequences: sequences.to_vec(), ..Selection::default() };
    client.admin().run_on_selection("q", which, SelectionAction::EndLease).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn ending_a_lease_in_a_session_shuts_its_holder_out_and_keeps_the_order() {
    let (_broker, client) = with_queue(long_leases()).await;
    client.send("q", one_group()).await.unwrap();
    let stuck = client.receiver("q").held_group(true);
    client.hold_group("q", stuck.id(), HoldOptions::default()).await.unwrap().unwrap();
    let mut old = stuck.receive(2, Duration::ZERO).await.unwrap();
    let next = client.receiver("q").held_group(true);
    assert!(client.hold_group("q", next.id(), HoldOptions::default()).await.unwrap().is_none());

    assert_eq!(end_leases(&client, &[2]).await.finish().await.unwrap().done, 1);
    assert!(client.renew_hold("q", stuck.id()).await.is_err());
    client.hold_group("q", next.id(), HoldOptions::default()).await.unwrap().unwrap();
    let again = next.receive(2, Duration::ZERO).await.unwrap();
    assert_eq!((again[0].sequence(), again[1].sequence()), (1, 2));
    assert!(old.remove(0).ack().await.is_err());
    assert_eq!(client.admin().queue_info("q").await.unwrap().leased, 2);
}

#[tokio::test(start_paused = true)]
async fn a_job_does_not_end_the_leases_of_the_consumer_that_has_taken_over() {
    let (_broker, client) = with_queue(long_leases()).await;
    client.send("q", one_group()).await.unwrap();
    let mut old = client.receiver("q").receive(2, Duration::ZERO).await.unwrap();
    // At this rate, a page has one message.
    let mut job = end_leases(&client, &[]).await.rate(1);
    job.next().await.unwrap();
    // A message whose lease has run out is a suspect, and is delivered alone.
    let next = client.receiver("q");
    let first = next.receive(1, Duration::from_secs(5)).await.unwrap().remove(0);
    assert_eq!(first.sequence(), 1);
    first.ack().await.unwrap();
    let second = next.receive(1, Duration::from_secs(5)).await.unwrap().remove(0);
    assert_eq!(second.sequence(), 2);
    assert_eq!(job.finish().await.unwrap().done, 1);
    assert!(matches!(old.remove(1).ack().await, Err(Error::LeaseOver { .. })));
    second.ack().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lease_whose_end_would_remove_its_message_is_not_ended() {
    let (_broker, client) = with_queue(long_leases()).await;
    client.send("q", ["prefetched"]).await.unwrap();
    let _consumer = client.consumer("q").auto_ack().open().await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let progress = end_leases(&client, &[1]).await.finish().await.unwrap();
    assert_eq!((progress.done, progress.leased), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn an_edit_arrives_once_although_its_response_is_lost_and_the_leader_crashes() {
    let mut cluster = MemoryCluster::start().await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader % 3 + 1);
    let admin = client.admin();
    admin.create_queue("dead", QueueSettings::default()).await.unwrap();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin.create_subscription("news", "all", SubscriptionSettings::default()).await.unwrap();
    client.send("dead", ["bad"]).await.unwrap();
    let edit = |target: &'static str| admin.move_edited("dead", 1, target, Message::new("good"));
    assert!(edit("news/none").await.is_err());
    assert_eq!(admin.queue_info("dead").await.unwrap().ready, 1);

    let mut editing = Box::pin(edit("news/all"));
    cluster.lose_responses(true);
    assert!(timeout(Duration::from_secs(1), &mut editing).await.is_err());
    cluster.crash(leader).await;
    cluster.lose_responses(false);
    editing.await.unwrap();
    assert!(edit("news/all").await.is_err(), "the operator submits the form again");
    sleep(Duration::from_secs(60)).await;
    for (queue, count) in [("dead", 0), ("news/all", 1)] {
        assert_eq!(admin.queue_info(queue).await.unwrap().ready, count, "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_node_guards_what_gateways_keep_from_the_clients_that_ask_for_that() {
    const QUEUE: &str = "~gateway.line.transit";
    let cluster = MemoryCluster::start().await;
    let gateway = cluster.client(1);
    let admin = gateway.admin();
    admin.create_queue(QUEUE, QueueSettings::default()).await.unwrap();
    let partition = Annotations::from([("kafka.topic-id".to_owned(), "7".into())]);
    admin.create_topic_with("clicks~0", TopicSettings::default(), partition).await.unwrap();
    gateway.send(QUEUE, ["x"]).await.unwrap();
    for node in 1..=3 {
        let tool = cluster.client(node).with_guards(true);
        let admin = tool.admin();
        // Queues of RabbitMQ have such a target, and operators change their settings.
        let settings = QueueSettings { dead_letter: Some(QUEUE.to_owned()), ..QueueSettings::default() };
        admin.create_queue("own", settings).await.unwrap();
        let refusals = [
            tool.send(QUEUE, ["x"]).await.map(drop),
            tool.transaction().send(QUEUE, ["x"]).commit().await.map(drop),
            tool.records().put("~gateway.line", "key", "value", None).await.map(drop),
            admin.purge_queue(QUEUE).await.map(drop),
            admin.check_move("own", QUEUE).await,
            admin.delete_queue(QUEUE).await,
            admin.delete_topic("clicks~0").await,
        ];
        for (number, refusal) in refusals.into_iter().enumerate() {
            assert!(
                refusal.is_err_and(|error| error.to_string().contains("without guards")),
                "call {number}"
            );
        }
        admin.delete_queue("own").await.unwrap();
    }
    assert_eq!(admin.purge_queue(QUEUE).await.unwrap(), 1);
    admin.delete_topic("clicks~0").await.unwrap();
}
