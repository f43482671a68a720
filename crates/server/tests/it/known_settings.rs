//! An update keeps the settings that its sender does not know about.

use std::time::Duration;

use phalanx_client::{Annotations, Extended, Policy, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_proto::v1;
use phalanx_proto::v1::queues_client::QueuesClient;
use tonic::transport::Endpoint;

use crate::support::TestCluster;
use crate::topics::client;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_release_replaces_only_its_own_settings_through_every_node() {
    let mut cluster = TestCluster::started(3).await;
    let all = v1::QueueSettings {
        count_all_deliveries: true,
        forward_to: "next".into(),
        forward_paused: true,
        ..Default::default()
    };
    for node in 1..=3 {
        for (index, (agent, lease_ms, count_all_deliveries, expected)) in [
            ("phalanx-rust/0.1.0", 45_000, false, (false, "next")),
            ("phalanx-rust/0.1.0", 0, false, (false, "next")),
            ("phalanx-rust/0.1.0", 0, true, (true, "next")),
            ("billing/2 phalanx-rust/0.2.0", 45_000, false, (false, "")),
            ("grpc-python", 0, true, (true, "")),
        ]
        .into_iter()
        .enumerate()
        {
            let endpoint = Endpoint::from_shared(cluster.client_address(node)).unwrap();
            let channel: phalanx_proto::channel::Channel =
                endpoint.user_agent(agent).unwrap().connect_lazy().into();
            let mut queues = QueuesClient::new(channel);
            let name = format!("q{node}-{index}");
            let create = v1::CreateQueueRequest {
                name: name.clone(),
                settings: Some(all.clone()),
                ..Default::default()
            };
            queues.create_queue(create).await.unwrap();
            let settings = Some(v1::QueueSettings { lease_ms, count_all_deliveries, ..Default::default() });
            let update = v1::UpdateQueueRequest { name, settings, if_version: 1, ..Default::default() };
            for attempt in ["first", "retry"] {
                let now = queues.update_queue(update.clone()).await.unwrap().into_inner().settings.unwrap();
                assert_eq!(
                    (now.count_all_deliveries, now.forward_to.as_str()),
                    expected,
                    "{index} {attempt}"
                );
                assert!(now.forward_paused, "{index} {attempt}");
            }
        }
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plain_calls_keep_the_extra_settings_and_the_extended_ones_clear_them() {
    let mut cluster = TestCluster::started(3).await;
    let admin = client(&cluster).await.admin();
    let all = admin.extended();

    let mut queue = Extended::<QueueSettings>::default();
    queue.extra.ready_max = Some(2);
    queue.extra.delay_retroactive = true;
    all.create_queue("q", "", queue.clone(), Annotations::new()).await.unwrap();
    admin.update_queue("q", QueueSettings::default(), None).await.unwrap();
    assert_eq!(all.queue_info("q").await.unwrap().extra, queue.extra);
    let cleared = all.update_queue("q", Extended::default(), None, None).await.unwrap();
    assert_eq!((cleared.extra.ready_max, cleared.extra.delay_retroactive), (None, false));

    let policy = Policy { name: "p".into(), pattern: "q".into(), ..Policy::default() };
    all.put_policy(Extended::new(policy.clone(), queue.extra.clone())).await.unwrap();
    admin.put_policy(Policy { precedence: 1, ..policy }).await.unwrap();
    assert_eq!(all.policies().await.unwrap()[0].extra, queue.extra);
    admin.update_queue("q", QueueSettings::default(), None).await.unwrap();
    admin.delete_policy("p").await.unwrap();
    assert_eq!(all.queue_info("q").await.unwrap().extra, cleared.extra, "they were the policy's");

    let mut topic = Extended::<TopicSettings>::default();
    topic.extra.expires = Some(Duration::from_secs(3_600));
    topic.extra.keep_scheduled = true;
    all.create_topic("t", "", topic.clone(), Annotations::new()).await.unwrap();
    admin.update_topic("t", TopicSettings::default(), None).await.unwrap();
    assert_eq!(all.topic_info("t").await.unwrap().extra, topic.extra);

    let mut subscription = Extended::<SubscriptionSettings>::default();
    subscription.extra.forward_to = Some("q".into());
    all.create_subscription("t", "s", subscription.clone(), None, Annotations::new()).await.unwrap();
    admin.update_subscription("t", "s", SubscriptionSettings::default(), None).await.unwrap();
    assert_eq!(all.subscription("t", "s").await.unwrap().extra, subscription.extra);
    cluster.stop_all().await;
}
