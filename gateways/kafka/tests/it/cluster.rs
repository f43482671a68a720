//! What tools call about brokers and replicas.

use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;

use crate::support::*;

fn of_t(partitions: &[i32]) -> Vec<TopicPartitions> {
    vec![TopicPartitions { name: "t".into(), partitions: partitions.into() }]
}

fn errors(topics: &[ReassignableTopicResponse]) -> Vec<ErrorCode> {
    topics[0].partitions.iter().map(|one| one.error_code).collect()
}

#[tokio::test(start_paused = true)]
async fn the_log_directory_has_the_size_of_each_partition_that_is_asked_for() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&[&"x".repeat(1000)])).await.unwrap();
    for (topics, kilobytes) in [(None, vec![(0, 2), (1, 0)]), (Some(of_t(&[1, 2])), vec![(1, 0)])] {
        let response = client.call(DescribeLogDirsRequest { topics }).await;
        let sizes = response.results[0].topics[0]
            .partitions
            .iter()
            .map(|one| (one.partition_index, one.partition_size / 1000));
        assert_eq!(sizes.collect::<Vec<_>>(), kilobytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_succeeds_only_if_nothing_has_to_move() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let partitions = [Some(vec![1]), Some(vec![2]), None]
        .map(|brokers| ReassignablePartition { partition_index: 0, replicas: brokers });
    let topics = vec![ReassignableTopic { name: "t".into(), partitions: partitions.into() }];
    let moved = client.call(AlterPartitionReassignmentsRequest { topics, ..Default::default() }).await;
    assert_eq!(
        errors(&moved.responses),
        [ErrorCode::None, ErrorCode::InvalidReplicaAssignment, ErrorCode::NoReassignmentInProgress]
    );
    let elected = client
        .call(ElectLeadersRequest { topic_partitions: Some(of_t(&[1, 2])), ..Default::default() })
        .await;
    assert_eq!(
        errors(&elected.replica_election_results),
        [ErrorCode::ElectionNotNeeded, ErrorCode::UnknownTopicOrPartition]
    );
    for (path, error) in [("/phalanx", ErrorCode::None), ("/other", ErrorCode::LogDirNotFound)] {
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics: of_t(&[0]) }];
        assert_eq!(
            client.call(AlterReplicaLogDirsRequest { dirs }).await.results[0].partitions[0].error_code,
            error
        );
    }
}

#[tokio::test(start_paused = true)]
async fn without_access_rules_no_acl_is_accepted() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let created = client.call(CreateAclsRequest { creations: vec![AclCreation::default()] }).await;
    assert_eq!(created.results[0].error_code, ErrorCode::SecurityDisabled);
}

#[tokio::test(start_paused = true)]
async fn the_description_of_the_cluster_agrees_with_the_metadata() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let metadata = client.call(MetadataRequest::default()).await;
    let described = client.call(DescribeClusterRequest::default()).await;
    assert_eq!(described.error_code, ErrorCode::None);
    assert_eq!(described.controller_id, metadata.controller_id);
    assert_eq!(described.brokers.len(), 1);
    assert_eq!(described.brokers[0].port, metadata.brokers[0].port);
}

#[tokio::test(start_paused = true)]
async fn one_node_has_one_replica_and_needs_no_more() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let topics = vec![CreatableTopic { name: "u".into(), replication_factor: 3, ..Default::default() }];
    let created = client.call(CreateTopicsRequest { topics, ..Default::default() }).await.topics.remove(0);
    assert_eq!(created.replication_factor, 1);
    let least = created.configs.iter().find(|config| config.name == "min.insync.replicas").unwrap();
    assert_eq!(least.value.as_deref(), Some("1"));
    assert_eq!(client.metadata("u", 0).await.partitions[0].isr_nodes, [1]);
}

#[tokio::test(start_paused = true)]
async fn features_follow_the_feature_level_and_no_client_changes_them() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let level = fixture.native.admin().status().await.unwrap().feature_level;
    for (version, supported_count) in [(3, 1), (4, 4)] {
        let response = client.call_in(version, ApiVersionsRequest::default()).await;
        assert_eq!(response.supported_features.len(), supported_count);
        assert_eq!(response.finalized_features_epoch, i64::from(level));
        assert_eq!(response.finalized_features[2].name, "share.version");
    }
    for (level, error) in [(2, ErrorCode::None), (0, ErrorCode::InvalidUpdateVersion)] {
        let updates = vec![FeatureUpdateKey {
            feature: "share.version".into(),
            max_version_level: level,
            ..Default::default()
        }];
        assert_eq!(
            client
                .call(UpdateFeaturesRequest { feature_updates: updates, ..Default::default() })
                .await
                .error_code,
            error
        );
    }
}

#[tokio::test(start_paused = true)]
async fn resources_with_settings_are_listed_and_version_0_asks_only_for_client_metrics() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let all = ListConfigResourcesRequest { resource_types: Vec::new() };
    assert_eq!(client.call_in(0, all.clone()).await.config_resources, []);
    let listed = client.call(all).await.config_resources;
    assert!(
        listed.iter().map(|one| (one.resource_type, one.resource_name.as_str())).eq([(2, "t"), (4, "1")])
    );
}
