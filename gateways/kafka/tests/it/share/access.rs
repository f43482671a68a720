//! Access rules.

use phalanx_client::AccessAction;

use super::*;
use crate::rules::Rules;

const GROUP: &str = "~kafka.group.g";

#[tokio::test(start_paused = true)]
async fn each_call_needs_its_permission_on_the_group_and_on_the_topic() {
    use ErrorCode::{GroupAuthorizationFailed as NoGroup, TopicAuthorizationFailed as NoTopic};

    let (fixture, _client, _) = start(1).await;
    fixture.gateway.shutdown.cancel();
    let rules = Rules::default();
    let mut settings = alone();
    settings.allows_anonymous = true;
    let gateway = TestGateway::start(&fixture.native, settings, rules.clone());
    let client = &mut gateway.connect();
    let mut a = Worker::new(gateway.connect(), "a").await;
    a.fetch().await;

    rules.deny(AccessAction::Observe, GROUP);
    assert_eq!([describe(client).await.error_code, progress(client).await.unwrap_err()], [NoGroup; 2]);
    assert!(client.call(ListGroupsRequest::default()).await.groups.is_empty());
    rules.deny(AccessAction::Observe, "t~0");
    assert_eq!([describe(client).await.error_code, progress(client).await.unwrap_err()], [NoTopic; 2]);
    assert_eq!(beat(client, "b", 0).await, Err(NoTopic));
    beat(client, "a", -1).await.unwrap();
    rules.deny(AccessAction::Manage, GROUP);
    assert_eq!([delete_offsets(client).await, delete_group(client).await], [NoGroup; 2]);

    a.request.max_wait_ms = 5000;
    let revoke = async {
        pass_seconds(1).await;
        rules.deny(AccessAction::Browse, "t~0");
        client.produce(batch(&["secret"])).await.unwrap();
    };
    assert_eq!(tokio::join!(a.call(), revoke).0.responses[0].partitions[0].error_code, NoTopic);
    assert_eq!(
        [a.ack(0, 0, &[ACCEPT]).await, alter(client, 1).await, delete_offsets(client).await],
        [NoTopic; 3]
    );
    rules.deny(AccessAction::Receive, GROUP);
    assert_eq!(
        [a.call().await.error_code, a.ack(0, 0, &[ACCEPT]).await, alter(client, 1).await],
        [NoGroup; 3]
    );
    assert_eq!((beat(client, "a", 0).await, progress(client).await), (Err(NoGroup), Ok((0, 2))));
}
