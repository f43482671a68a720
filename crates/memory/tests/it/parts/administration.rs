use std::time::Duration;

use futures::{StreamExt as _, stream};
use phalanx_client::headers::dead_letter;
use phalanx_client::{
    Conditions, Peek, Policy, QueueSettings, SEQUENCES_PER_PART, Selection, SelectionAction, SettleItem,
    SettleOutcome, TopicSettings,
};
use phalanx_memory::MemoryBroker;

use super::{PARTS, WAIT, fill, for_part, partitioned, receive, refused};

#[tokio::test]
async fn pages_have_each_message_once_in_both_directions() {
    let (_broker, client) = partitioned().await;
    let mut sequences = fill(&client, 3).await;
    let admin = client.admin();
    for newest_first in [false, true] {
        for max_messages in [2, 3, 100] {
            let mut seen = Vec::new();
            let mut next = Some(0);
            while let Some(from_sequence) = next {
                let page = admin
                    .peek("q", Peek { from_sequence, max_messages, newest_first, ..Peek::default() })
                    .await
                    .unwrap();
                seen.extend(page.messages.iter().map(|message| message.sequence));
                next = page.next_sequence;
            }
            assert_eq!(seen, sequences);
        }
        sequences.reverse();
    }
    assert_eq!(admin.groups("q", 100).await.unwrap().len(), PARTS as usize);
}

#[tokio::test]
async fn changes_by_the_one_name_reach_only_the_messages_that_were_meant() {
    let (_broker, client) = partitioned().await;
    let admin = client.admin();
    let sequences = fill(&client, 1).await;
    for _ in 0..PARTS {
        receive(&client, "q").await.defer().await.unwrap();
    }
    assert_eq!(admin.redrive("q", &sequences[..1]).await.unwrap(), 1);
    assert_eq!(admin.redrive("q", &[]).await.unwrap(), 3);
    assert_eq!(admin.delete_messages("q", &sequences[1..3]).await.unwrap().removed, sequences[1..3]);
    let job = admin.run_on_selection("q", Selection::default(), SelectionAction::Delete).await.unwrap();
    fill(&client, 2).await;
    assert_eq!(job.finish().await.unwrap().done, 2);
    let delayed =
        client.send("q", [for_part(3).delay(Duration::from_secs(3_600))]).await.unwrap()[0].sequence;
    assert_eq!(admin.delayed_page("q", 10, None).await.unwrap().0[0].sequence, delayed);
    assert_eq!(client.cancel_scheduled("q", &[delayed]).await.unwrap(), [delayed]);
    assert_eq!(admin.purge_queue("q").await.unwrap(), 8);
    assert_eq!(admin.list_queues().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_dead_letter_names_the_queue_and_goes_back_to_the_part_of_its_group() {
    let (_broker, client) = partitioned().await;
    let admin = client.admin();
    admin.create_queue("dead", QueueSettings::default()).await.unwrap();
    let settings = QueueSettings { dead_letter: Some("dead".into()), ..QueueSettings::default() };
    admin
        .put_policy(Policy { name: "p".into(), pattern: "q".into(), precedence: 0, settings })
        .await
        .unwrap();
    client.send("q", [for_part(3)]).await.unwrap();
    receive(&client, "q").await.reject().await.unwrap();
    let letter = receive(&client, "dead").await;
    assert_eq!(letter.message().headers[dead_letter::QUEUE], "q");
    letter.release().await.unwrap();
    let job = admin.run_on_selection("dead", Selection::default(), SelectionAction::MoveBack).await.unwrap();
    assert_eq!(job.finish().await.unwrap().done, 1);
    assert_eq!(receive(&client, "q").await.sequence(), 3 * SEQUENCES_PER_PART + 2);

    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    refused(
        admin.create_binding("news", "b", "q", Conditions::default(), None).await,
        "cannot choose the part",
    );
    refused(admin.create_queue("q~1of2", QueueSettings::default()).await, "must not end like");
    admin.create_queue("dead~1of2", QueueSettings::default()).await.unwrap();
    client.send("dead~1of2", ["ordinary"]).await.unwrap();
    assert_eq!(receive(&client, "dead~1of2").await.sequence(), 1);
}

#[tokio::test]
async fn a_restored_queue_has_its_parts_and_their_tokens_still_name_them() {
    let (_broker, client) = partitioned().await;
    fill(&client, 1).await;
    let chunks: Vec<_> =
        client.admin().create_backup().await.unwrap().map(|chunk| Ok(chunk.unwrap())).collect().await;
    let restored = MemoryBroker::start().await.unwrap();
    let client = restored.client().await.unwrap();
    client.admin().restore_backup(stream::iter(chunks)).await.unwrap();
    let receiver = client.receiver("q");
    for _ in 0..PARTS {
        let ack = SettleItem::ack(receiver.receive(1, WAIT).await.unwrap()[0].token());
        assert_eq!(client.settle_as("q", receiver.id(), &[ack]).await.unwrap(), [SettleOutcome::Acked]);
    }
}
