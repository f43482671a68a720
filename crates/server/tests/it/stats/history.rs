//! The last hour of history survives leader changes, and follows queues that move or are recreated.

use phalanx_client::{Client, History, QueueSettings, QueueStatsQuery};

use super::{client_of, create_with_messages, names, next_round, sampling, waiting_in_namespace, whole_page};
use crate::message_calls::move_leader;
use crate::support::TestCluster;

fn waiting(history: &History) -> Vec<u64> {
    assert!(history.samples.is_sorted_by_key(|sample| sample.at), "{history:?}");
    history.samples.iter().map(|sample| sample.waiting).collect()
}

async fn waiting_in(client: &Client, queue: &str) -> Vec<u64> {
    waiting(&client.admin().queue_history(queue).await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_leader_leaves_no_hole_in_the_history() {
    let mut cluster = sampling(TestCluster::new(3), 3).await;
    let client = client_of(&cluster, 1).await;
    for queue in ["orders", "bills", "mails"] {
        create_with_messages(&client, queue, QueueSettings::default(), 1).await;
    }
    for _ in 0..3 {
        client.send("orders", vec!["body"; 300]).await.unwrap();
        next_round(&cluster, 3).await;
        move_leader(&cluster, "orders").await;
    }
    client.send("orders", ["body"]).await.unwrap();
    let history = client.admin().queue_history("orders").await.unwrap();
    assert_eq!(waiting(&history), [301, 601, 901, 902]);
    for pair in history.samples[..3].windows(2) {
        let sent = pair[1].sent_per_second * pair[1].at.duration_since(pair[0].at).unwrap().as_secs_f64();
        assert!((sent - 300.0).abs() < 30.0, "{history:?}");
    }
    assert_eq!(client.admin().queue_stats_of("orders").await.unwrap().trend, [301, 601, 901, 902]);
    for node in 1..=3 {
        assert_eq!(
            waiting_in_namespace(&client_of(&cluster, node).await.admin()).await,
            [303, 603, 903, 904]
        );
    }
    assert_eq!(waiting_in_namespace(&client.in_namespace("empty").admin()).await, [0; 0]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_keeps_its_history_when_it_moves_and_a_later_one_of_its_name_has_none() {
    let mut cluster = sampling(TestCluster::new(1), 1).await;
    let client = client_of(&cluster, 1).await;
    let admin = client.admin();
    create_with_messages(&client, "orders", QueueSettings::default(), 5).await;
    next_round(&cluster, 1).await;
    let shard = admin.queue_stats_of("orders").await.unwrap().shard % 3 + 1;
    admin.move_queue("orders", shard).await.unwrap();
    client.send("orders", ["body"]).await.unwrap();
    next_round(&cluster, 1).await;
    let page = whole_page(&admin, &QueueStatsQuery::default()).await;
    assert_eq!((names(&page), page.queues[0].shard, page.totals.waiting), (vec!["orders"], shard, 6));
    assert_eq!(waiting_in(&client, "orders").await, [5, 6, 6]);

    admin.delete_queue("orders").await.unwrap();
    create_with_messages(&client, "orders", QueueSettings::default(), 1).await;
    assert_eq!(waiting_in(&client, "orders").await, [1]);
    assert_eq!(waiting_in_namespace(&admin).await, [1]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restart_the_history_begins_anew_and_old_totals_are_no_traffic() {
    let mut cluster = sampling(TestCluster::new(1), 1).await;
    create_with_messages(&client_of(&cluster, 1).await, "orders", QueueSettings::default(), 500).await;
    for _ in 0..4 {
        next_round(&cluster, 1).await;
    }
    cluster.stop_all().await;
    let mut cluster = sampling(cluster, 1).await;
    let client = client_of(&cluster, 1).await;
    next_round(&cluster, 1).await;
    let history = client.admin().queue_history("orders").await.unwrap();
    // The very first round may have come before the shard had a leader.
    assert!(matches!(waiting(&history)[..], [500, 500] | [500, 500, 500]), "{history:?}");
    assert!(history.samples.iter().all(|sample| sample.sent_per_second == 0.0), "{history:?}");
    cluster.stop_all().await;
}
