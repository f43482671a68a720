//! Cancelling scheduled messages, over real gRPC.

use phalanx_client::{Annotations, Extended, Message, SubscriptionSettings, TopicSettings};

use crate::holds::{LONG, bodies, receive, with_jobs};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_what_is_not_due_is_cancelled_in_a_queue_and_in_a_topic() {
    let (mut cluster, client) = with_jobs(1).await;
    let admin = client.admin();
    let mut settings = Extended::from(TopicSettings::default());
    settings.extra.keep_scheduled = true;
    admin.extended().create_topic("news", "", settings, Annotations::new()).await.unwrap();
    admin.create_subscription("news", "all", SubscriptionSettings::default()).await.unwrap();
    let scheduled = async |name| {
        let (page, _) = admin.delayed_page(name, 10, None).await.unwrap();
        page.iter().map(|one| one.sequence).collect::<Vec<_>>()
    };
    for (target, queue) in [("jobs", "jobs"), ("news", "news/all")] {
        let later = || Message::new("later").delay(LONG);
        client.send(target, ["now".into(), later(), later(), later()]).await.unwrap();
        assert_eq!(scheduled(target).await, [2, 3, 4]);
        assert_eq!(client.cancel_scheduled(target, &[1, 2, 2, 99]).await.unwrap(), [2]);
        let replace =
            |old: &[u64]| client.transaction().cancel_scheduled(target, old).send(target, ["instead"]);
        replace(&[2, 4]).commit().await.unwrap_err();
        replace(&[3]).commit().await.unwrap();
        let received = receive(&client, queue, client.random_id(), |_| ()).await.unwrap();
        assert_eq!(bodies(&received), ["now", "instead"]);
        assert_eq!([scheduled(target).await, scheduled(queue).await], [[4], [4]]);
    }
    cluster.stop_all().await;
}
