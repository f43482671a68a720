use std::time::Duration;

use tokio::time::sleep;

use super::*;
use crate::groups::TestMember;

async fn trouble(operator: &Operator) -> Option<Problem> {
    let query = Query::new(GROUP).with_only_trouble(true);
    operator.source.list(&operator.caller, &query).await.unwrap().objects.pop()?.trouble
}

#[tokio::test(start_paused = true)]
async fn looking_at_an_unused_gateway_stores_nothing() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let operator = Operator::of(&fixture.gateway);
    assert!(operator.list(GROUP).await.is_empty() && operator.export().await.left_out.is_empty());
    assert_eq!(fixture.native.admin().list_topics().await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_group_without_members_is_in_trouble_for_all_that_it_has_not_committed() {
    let (_fixture, mut client, operator) = lagging().await;
    assert_eq!(trouble(&operator).await.unwrap().text, "has a lag of 26 records, and has no members");
    let partitions = &operator.describe(GROUP, "g").await.unwrap().tables[0];
    assert_eq!(column(partitions, "partition"), [1, 0].map(Value::Count));
    assert_eq!(column(partitions, "lag"), [20, 6].map(Value::Count));
    assert_eq!(column(partitions, "offset"), [Value::Empty, Value::Count(4)]);
    sleep(Duration::from_secs(15)).await;
    commit(&mut client, 5).await;
    let trend = Value::Trend(vec![Some(26), Some(25)]);
    assert_eq!(operator.list(GROUP).await[0].field("lag_trend"), Some(&trend));
    assert!(trouble(&operator).await.is_none(), "a consumer with `assign` is at work");
    client.recreate().await;
    client.produce(batch(&["a"; 10])).await.unwrap();
    assert!(operator.list(GROUP).await[0].stored.is_empty(), "the new topic is another one");
}

#[tokio::test(start_paused = true)]
async fn a_group_with_members_is_in_trouble_only_while_records_wait_long() {
    let (fixture, mut client, operator) = lagging().await;
    let mut member = TestMember::new(fixture.gateway.connect(), None);
    member.rebalance().await;
    let mut offset = 4;
    let phases = [
        (2, 2, None),
        (0, 0, Some(Severity::Stalled)),
        (50, 1, Some(Severity::GrowingLag)),
        (0, 1, Some(Severity::Idle)),
    ];
    for (produced_count, consumed_count, harm) in phases {
        for _ in 0..15 {
            if produced_count > 0 {
                client.produce(batch(&vec!["a"; produced_count])).await.unwrap();
            }
            offset += consumed_count;
            assert_eq!(member.commit(offset).await, ErrorCode::None);
            sleep(Duration::from_secs(8)).await;
        }
        assert_eq!(trouble(&operator).await.map(|trouble| trouble.harm), harm);
    }
    member.commit(client.end_of(0).await.unwrap()).await;
    assert!(trouble(&operator).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_cannot_be_read_makes_figures_unknown_and_refuses_a_reset() {
    let (fixture, mut client, operator) = lagging().await;
    fixture.native.admin().delete_topic("t~1").await.unwrap();
    assert_eq!(operator.list(GROUP).await[0].field("lag"), Some(&Value::Unknown));
    assert_eq!(operator.list("topic").await[0].field("records"), Some(&Value::Unknown));
    assert!(trouble(&operator).await.unwrap().text.contains("at least 6 records"));
    operator.reset(&inputs("to=earliest"), false).await.unwrap_err();
    assert_eq!(client.committed().await, Ok(4));
}

#[tokio::test(start_paused = true)]
async fn removed_records_are_reported_as_missed_and_are_no_lag() {
    let (fixture, _client, operator) = lagging().await;
    fixture.native.log("t~0").trim(10).await.unwrap();
    let text = trouble(&operator).await.unwrap().text;
    assert!(text.starts_with("has missed 6 offsets") && !text.contains("6 records"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_reset_goes_where_it_is_told_within_the_partition() {
    let (fixture, mut client, operator) = lagging().await;
    fixture.native.log("t~0").trim(2).await.unwrap();
    for (text, offset) in [
        ("to=latest partition=1", 4),
        ("to=+3", 7),
        ("to=-1 topic=t partition=0", 6),
        ("to=-100", 2),
        ("to=99", 10),
        ("to=earliest", 2),
        ("to=1h", 10),
        ("to=1970-01-01T00:00:01.005Z", 5),
        ("to=3", 3),
    ] {
        operator.reset(&inputs(text), false).await.unwrap();
        assert_eq!(client.committed().await, Ok(offset), "{text}");
    }
    for text in ["", "to=soon", "to=0 topic=other", "to=0 partition=2", "to=0 topics=t", "offsets=t:0=5,2=5"]
    {
        assert!(matches!(operator.reset(&inputs(text), false).await, Err(ObjectError::Invalid(_))), "{text}");
    }
    assert_eq!(fixture.successor().committed().await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_reset_does_not_skip_what_came_after_its_preview() {
    let (_fixture, mut client, operator) = lagging().await;
    let preview = operator.reset(&inputs("to=latest"), true).await.unwrap();
    assert!(preview.summary.contains("skip 26 records"), "{preview:?}");
    assert_eq!(client.committed().await, Ok(4));
    client.produce(batch(&["late"])).await.unwrap();
    operator.reset(&preview.confirmed_inputs, false).await.unwrap();
    assert_eq!(client.committed().await, Ok(10));
}

#[tokio::test(start_paused = true)]
async fn a_group_is_neither_reset_nor_deleted_while_it_has_a_member() {
    let (fixture, mut client, operator) = lagging().await;
    let confirmed = operator.reset(&inputs("to=0"), true).await.unwrap().confirmed_inputs;
    TestMember::new(fixture.gateway.connect(), None).rebalance().await;
    for is_preview in [true, false] {
        let refusal = operator.reset(&confirmed, is_preview).await.unwrap_err();
        assert!(refusal.to_string().contains("1 active member (test"), "{refusal}");
    }
    assert!(matches!(operator.remove(GROUP, "g").await, Err(ObjectError::Conflict(_))));
    assert_eq!(client.committed().await, Ok(4));
    sleep(Duration::from_secs(11)).await;
    operator.remove(GROUP, "g").await.unwrap();
    assert_eq!(fixture.successor().committed().await, Ok(-1));
}
