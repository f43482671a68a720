use super::*;
use crate::share::{beat, start};

#[tokio::test(start_paused = true)]
async fn an_operator_sees_resets_and_deletes_a_share_group() {
    let (fixture, mut client, mut worker) = start(10).await;
    let operator = Operator::of(&fixture.gateway);
    worker.fetch().await;
    assert_eq!(worker.ack(0, 3, &[1, 2, 1, 1]).await, ErrorCode::None);
    assert_eq!(operator.list(GROUP).await[0].field("lag"), Some(&Value::Count(7)));
    let group = operator.describe(GROUP, "g").await.unwrap();
    assert_eq!(column(&group.tables[0], "offset"), [Value::Count(1), Value::Empty]);
    assert_eq!(column(&group.tables[1], "partitions"), [Value::Count(2)]);
    assert!(matches!(operator.remove(GROUP, "g").await, Err(ObjectError::Conflict(_))));
    beat(&mut client, "a", -1).await.unwrap();
    operator.reset(&inputs("to=+4"), false).await.unwrap();
    assert_eq!(worker.fetch().await, [(5, 9, 1)]);
    operator.remove(GROUP, "g").await.unwrap();
    assert!(operator.list(GROUP).await.is_empty());
}
