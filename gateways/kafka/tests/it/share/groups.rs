//! Members, offsets, and the ends of groups and topics.

use futures::{TryStreamExt as _, stream};
use phalanx_gateway::OpenDirectory;

use super::*;
use crate::consumers::{TestConsumer, grow};

#[tokio::test(start_paused = true)]
async fn members_keep_their_partitions_at_the_next_coordinator_and_silent_ones_are_removed() {
    let (fixture, mut client, _) = start(0).await;
    let (epoch, partitions) = beat(&mut client, "b", 0).await.unwrap();
    assert_eq!(partitions, [1]);
    let client = &mut fixture.configured("{}").connect();
    assert_eq!(beat(client, "b", epoch + 9).await, Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(beat(client, "c", epoch).await, Err(ErrorCode::UnknownMemberId));
    // Each response is lost, so the member keeps its epoch.
    for expected in [&[1][..], &[1], &[0, 1]] {
        assert_eq!(beat(client, "b", epoch).await.unwrap().1, expected);
        pass_seconds(30).await;
    }
    grow(client, 20).await;
    assert_eq!(beat(client, "b", epoch).await.unwrap().1.len(), 20);
    let group = describe(client).await;
    assert_eq!((group.group_state.as_str(), group.members.len()), ("Stable", 1));
    assert_eq!(beat(client, "b", -1).await, Ok((-1, vec![])));
    let listed =
        client.call(ListGroupsRequest { types_filter: vec!["Share".into()], ..Default::default() }).await;
    assert_eq!(listed.groups[0].group_state, "Empty");
}

#[tokio::test(start_paused = true)]
async fn a_share_group_and_a_consumer_group_cannot_have_the_same_id() {
    let (fixture, mut client, _) = start(0).await;
    let client = &mut client;
    let mut consumer = TestConsumer::new("c");
    assert_eq!(delete_group(client).await, ErrorCode::NonEmptyGroup);
    beat(client, "a", -1).await.unwrap();
    assert_eq!(consumer.beat(client).await, Err(ErrorCode::GroupIdNotFound));
    let mut outsider = TestConsumer::new("");
    outsider.0.member_epoch = -1;
    assert_eq!(outsider.commit(client).await, ErrorCode::GroupIdNotFound);
    assert_eq!((delete_group(client).await, stores(&fixture).await), (ErrorCode::None, vec![]));

    let client = &mut fixture.configured("{}").connect();
    assert_eq!(consumer.beat(client).await, Ok(2));
    assert_eq!(beat(client, "a", 0).await, Err(ErrorCode::GroupIdNotFound));
    let errors = [alter(client, 0).await, delete_offsets(client).await, describe(client).await.error_code];
    assert_eq!(errors, [ErrorCode::GroupIdNotFound; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_reset_or_a_deletion_of_offsets_forgets_all_deliveries() {
    let (fixture, mut client, mut a) = start(5).await;
    let client = &mut client;
    a.fetch().await;
    assert_eq!(a.ack(0, 2, &[RELEASE, RELEASE, ACCEPT]).await, ErrorCode::None);
    assert_eq!([alter(client, 1).await, delete_offsets(client).await], [ErrorCode::NonEmptyGroup; 2]);
    beat(client, "a", -1).await.unwrap();
    assert_eq!(alter(client, -5).await, ErrorCode::InvalidRequest);
    assert_eq!((alter(client, 1).await, progress(client).await), (ErrorCode::None, Ok((1, 4))));
    drop(a);
    let mut b = Worker::new(fixture.gateway.connect(), "b").await;
    assert_eq!([b.fetch().await, b.fetch().await], [vec![(1, 4, 1)], vec![]]);
    assert_eq!((delete_offsets(client).await, progress(client).await), (ErrorCode::None, Ok((-1, -1))));
    assert_eq!(delete_offsets(client).await, ErrorCode::UnknownTopicOrPartition);
    beat(client, "b", 0).await.unwrap();
    assert_eq!(b.fetch().await, [(0, 4, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_created_again_begins_anew_and_the_old_stores_go() {
    let (fixture, mut client, mut a) = start(3).await;
    a.fetch().await;
    let old = stores(&fixture).await;
    client.recreate().await;
    client.produce(batch(&["x"])).await.unwrap();
    assert_eq!(a.call().await.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicId);
    assert_eq!(a.ack(0, 2, &[ACCEPT]).await, ErrorCode::UnknownTopicId);
    let epoch = describe(&mut client).await.members[0].member_epoch;
    let response = client
        .call(ShareGroupHeartbeatRequest { subscribed_topic_names: None, ..heartbeat("a", epoch) })
        .await;
    let mut a = Worker::new(a.client, "a").await;
    let assigned = TopicIdPartitions { topic_id: a.request.topics[0].topic_id, partitions: vec![0, 1] };
    assert_eq!(response.assignment.unwrap().topic_partitions, [assigned]);
    assert_eq!(a.fetch().await, [(0, 0, 1)]);
    pass_seconds(130).await;
    let left = stores(&fixture).await;
    assert!(left.len() == 2 && left.iter().all(|name| !old.contains(name)), "{left:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backup_has_the_acknowledgements_and_the_counts() {
    let (fixture, _client, mut a) = start(3).await;
    a.fetch().await;
    assert_eq!(a.ack(0, 1, &[RELEASE, ACCEPT]).await, ErrorCode::None);
    let backup: Vec<Bytes> =
        fixture.native.admin().create_backup().await.unwrap().try_collect().await.unwrap();
    let (_broker, native) = phalanx_gateway_testkit::start_node().await;
    native.admin().restore_backup(stream::iter(backup.into_iter().map(Ok))).await.unwrap();
    let mut b = Worker::new(TestGateway::start(&native, alone(), OpenDirectory).connect(), "b").await;
    pass_seconds(31).await;
    assert_eq!(b.fetch().await, [(0, 0, 2), (2, 2, 2)]);
    assert_eq!(describe(&mut b.client).await.members.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_from_before_a_restore_settles_no_new_record() {
    let (fixture, mut client, mut a) = start(0).await;
    a.fetch().await;
    let backup: Vec<Bytes> =
        fixture.native.admin().create_backup().await.unwrap().try_collect().await.unwrap();
    client.produce(batch(&["lost"])).await.unwrap();
    assert_eq!(a.fetch().await, [(0, 0, 1)]);

    let (_broker, native) = phalanx_gateway_testkit::start_node().await;
    native.admin().restore_backup(stream::iter(backup.into_iter().map(Ok))).await.unwrap();
    let gateway = TestGateway::start(&native, alone(), OpenDirectory);
    a.client = gateway.connect();
    assert_eq!(a.ack(0, 0, &[ACCEPT]).await, ErrorCode::ShareSessionNotFound);
    let offset = gateway.connect().produce(batch(&["new"])).await.unwrap();
    let mut a = Worker::new(gateway.connect(), "a").await;
    assert_eq!(a.fetch().await, [(offset, offset, 1)]);
    assert_eq!(a.ack(0, 0, &[ACCEPT]).await, ErrorCode::None, "it is before the start offset");
    assert_eq!(a.ack(offset, offset, &[RELEASE]).await, ErrorCode::None);
    assert_eq!(a.fetch().await, [(offset, offset, 2)]);
}

#[tokio::test(start_paused = true)]
async fn an_added_partition_is_read_from_its_start_even_by_a_group_that_began_at_the_end() {
    let (fixture, mut client, _) = start(1).await;
    configure(&mut client, "share.auto.offset.reset", "latest").await;
    grow(&mut client, 3).await;
    produced(&client.call(produce(2, batch(&["x", "y"]))).await).unwrap();
    let mut a = Worker::new(fixture.configured("{}").connect(), "a").await;
    assert_eq!(beat(&mut a.client, "a", 0).await.unwrap().1, [0, 1, 2]);
    a.request.topics[0]
        .partitions
        .push(AcknowledgePartition { partition_index: 2, acknowledgement_batches: Vec::new() });
    assert_eq!(a.fetch().await, [(0, 1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_next_coordinator_replaces_a_store_that_a_promotion_has_lost() {
    for has_its_topic in [false, true] {
        let (fixture, _client, _) = start(2).await;
        let store = stores(&fixture).await.remove(0);
        if has_its_topic {
            fixture.native.admin().delete_subscription(&store, "records").await.unwrap();
        } else {
            fixture.native.admin().delete_topic(&store).await.unwrap();
        }
        let mut a = Worker::new(fixture.configured("{}").connect(), "a").await;
        pass_seconds(5).await;
        assert_eq!(beat(&mut a.client, "a", 0).await.unwrap().1, [0, 1]);
        assert_eq!(a.fetch().await, [(0, 1, 1)]);
    }
}
