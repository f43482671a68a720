//! What operators see and change.

mod access;
mod groups;
mod share;
mod topics;

use std::sync::Arc;

use phalanx_gateway::objects::*;
use phalanx_gateway::{Caller, ObjectSource};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;

use crate::support::*;

const GROUP: &str = "consumer-group";

/// Asks a gateway as the console does.
struct Operator {
    source: Arc<dyn ObjectSource>,
    caller: Caller,
}

impl Operator {
    fn of(gateway: &TestGateway) -> Self {
        Self { source: gateway.source(), caller: Caller::default() }
    }

    async fn list(&self, kind: &str) -> Vec<Object> {
        self.source.list(&self.caller, &Query::new(kind).with_namespace("default")).await.unwrap().objects
    }

    async fn describe(&self, kind: &str, name: &str) -> Result<Detail, ObjectError> {
        self.source.describe(&self.caller, &id(kind, name)).await
    }

    /// Resets the group `g`.
    async fn reset(&self, inputs: &Inputs, is_preview: bool) -> Result<Outcome, ObjectError> {
        self.source.act(&self.caller, &id(GROUP, "g"), "reset", inputs, is_preview).await
    }

    async fn remove(&self, kind: &str, name: &str) -> Result<(), ObjectError> {
        self.source.remove(&self.caller, &id(kind, name)).await
    }

    async fn export(&self) -> Export {
        self.source.export(&self.caller, "default").await.unwrap()
    }

    async fn apply(
        &self,
        name: &str,
        spec: &serde_json::Value,
        is_dry_run: bool,
    ) -> Result<Change, ObjectError> {
        let definition = Definition::new("topic", name, spec.as_object().unwrap().clone());
        self.source.apply(&self.caller, "default", &definition, is_dry_run).await
    }
}

fn id(kind: &str, name: &str) -> ObjectId {
    ObjectId::new("kafka", kind, "default", name)
}

/// From `key=value key=value`.
fn inputs(text: &str) -> Inputs {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn column(table: &Table, key: &str) -> Vec<Value> {
    table.rows.iter().map(|row| Field::find(row, key).unwrap().clone()).collect()
}

/// Commits for partition 0 of `t`, without being a member of `g`.
async fn commit(client: &mut TestClient, offset: i64) {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions }];
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics,
        ..Default::default()
    };
    assert_eq!(client.call(request).await.topics[0].partitions[0].error_code, ErrorCode::None);
}

/// `t` has 10 and 20 records, and `g` has committed 4 of the first partition.
async fn lagging() -> (Fixture, TestClient, Operator) {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["a"; 10])).await.unwrap();
    produced(&client.call(produce(1, batch(&["b"; 20]))).await).unwrap();
    commit(&mut client, 4).await;
    let operator = Operator::of(&fixture.gateway);
    (fixture, client, operator)
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_listed_with_what_it_fetches_and_is_closed_while_it_waits() {
    let (_fixture, mut client, operator) = lagging().await;
    client.read(0).await;
    client.send(fetch(&[(0, 10)], 30_000)).await;
    let connection = operator.list("connection").await.remove(0);
    assert_eq!(connection.field("client_name"), Some(&"test".into()));
    assert_eq!(connection.stored, [Stored::Topic("t~0".into())]);
    operator.source.act(&operator.caller, &connection.id, "close", &inputs(""), false).await.unwrap();
    assert_eq!(client.frame().await, None);
    assert!(operator.list("connection").await.is_empty());
}
