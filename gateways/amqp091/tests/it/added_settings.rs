//! The stored list of the settings that a declaration has added to a native queue.

use std::time::Duration;

use phalanx_client::{Annotations, QueueSettings};
use phalanx_gateway_amqp091::codec::method::QueueDeclare;

use crate::support::{Fixture, table};

const GOLDEN: &str = include_str!("../golden/added-settings-11.txt");

#[tokio::test(start_paused = true)]
async fn the_stored_list_is_written_alike_and_keeps_its_settings() {
    let (key, list) = GOLDEN.trim_end().split_once(' ').unwrap();
    let stored = Annotations::from([(key.to_owned(), list.into())]);
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let admin = fixture.native.admin();
    admin.create_queue("wait", QueueSettings::default()).await.unwrap();
    let arguments = table([("x-message-ttl", 5_000.into()), ("x-dead-letter-exchange", "".into())]);
    client.call(QueueDeclare { queue: "wait".into(), durable: true, arguments, ..Default::default() }).await;
    let declared = admin.queue_info("wait").await.unwrap().queue;
    assert_eq!(declared.annotations, stored);

    admin.create_queue_with("copy", declared.settings.clone(), stored).await.unwrap();
    let updated = admin.update_queue("copy", QueueSettings::default(), None).await.unwrap();
    assert_eq!(updated.settings.ttl, Some(Duration::from_secs(5)));
    assert_eq!(updated.settings.dead_letter, declared.settings.dead_letter);
}
