//! Schemas, their revisions, and the topics that use them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use serde_json::{Value, json};

use crate::support::PubSub;

const SCHEMA: &str = "projects/default/schemas/order";
const TEXTS: &str = "~gateway.pubsub.schema.text";

/// In JSON, only a message with this one field fits. All such schemas are compatible.
fn with_field(name: &str, kind: &str) -> Value {
    let fields = [json!({ "name": name, "type": kind, "default": 0 })];
    let record = json!({ "type": "record", "name": "R", "fields": fields });
    json!({ "type": "AVRO", "definition": record.to_string() })
}

/// `target` is like `GET schemas/order`. Gives the response, or the name of the error.
async fn call(pubsub: &PubSub, target: &str, body: Value) -> Value {
    let (status, response) = pubsub.rest(&target.replacen(' ', " /v1/projects/default/", 1), body).await;
    if status == 200 { response } else { response["error"]["status"].clone() }
}

/// The id of the revision, or the name of the error.
fn revision(response: Value) -> String {
    response.get("revisionId").unwrap_or(&response).as_str().unwrap().to_owned()
}

async fn create(pubsub: &PubSub) -> String {
    revision(call(pubsub, "POST schemas?schemaId=order", with_field("a", "int")).await)
}

async fn commit(pubsub: &PubSub, field: &str, kind: &str) -> String {
    revision(call(pubsub, "POST schemas/order:commit", json!({ "schema": with_field(field, kind) })).await)
}

async fn create_topic(pubsub: &PubSub, first: &str, last: &str) -> Value {
    let settings =
        json!({ "schema": SCHEMA, "encoding": "JSON", "firstRevisionId": first, "lastRevisionId": last });
    call(pubsub, "PUT topics/orders", json!({ "schemaSettings": settings })).await
}

/// Publishes a message for each field. Gives the revisions that they arrive with, and then any error.
async fn publish(pubsub: &PubSub, fields: &[&str]) -> Vec<String> {
    let message = |field| json!({ "data": STANDARD.encode(format!(r#"{{"{field}": 1}}"#)) });
    let messages: Value = fields.iter().map(message).collect();
    let response = call(pubsub, "POST topics/orders:publish", json!({ "messages": messages })).await;
    let arrived = pubsub.pull("billing").await.into_iter().map(|received| {
        let attributes = received.message.unwrap().attributes;
        assert_eq!(attributes["googclient_schemaname"], SCHEMA);
        assert_eq!(attributes["googclient_schemaencoding"], "JSON");
        attributes["googclient_schemarevisionid"].clone()
    });
    arrived.chain(response.as_str().map(str::to_owned)).collect()
}

/// One member of each schema, over all pages.
async fn list(pubsub: &PubSub, target: &str, member: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut next = Some(String::new());
    while let Some(token) = next {
        let page = call(pubsub, &format!("GET {target}&pageToken={token}"), json!({})).await;
        let schemas = page["schemas"].as_array().unwrap();
        values.extend(schemas.iter().map(|schema| schema[member].as_str().unwrap_or_default().to_owned()));
        next = page["nextPageToken"].as_str().map(str::to_owned);
    }
    values
}

#[tokio::test(start_paused = true)]
async fn each_change_holds_at_once_at_another_gateway() {
    let one = PubSub::start().await;
    let other = one.another_gateway().await;
    let first = create(&one).await;
    assert_eq!(create(&other).await, "ALREADY_EXISTS");
    create_topic(&other, "", "").await;
    other.subscribe("orders", "billing").await;
    assert_eq!(publish(&other, &["a", "b"]).await, ["INVALID_ARGUMENT"]);

    let second = commit(&one, "b", "int").await;
    assert_eq!(publish(&other, &["a", "b"]).await, [&*first, &second]);
    assert_eq!(commit(&one, "a", "long").await, "INVALID_ARGUMENT", "it conflicts with the first revision");
    let third = revision(call(&one, "POST schemas/order:rollback", json!({ "revisionId": first })).await);
    assert_eq!(publish(&other, &["a"]).await, [&*third]);
    assert_eq!(
        list(&one, "schemas/order:listRevisions?pageSize=2", "revisionId").await,
        [&*third, &second, &first]
    );
    call(&one, &format!("DELETE schemas/order@{second}:deleteRevision"), json!({})).await;
    assert_eq!(publish(&other, &["b"]).await, ["INVALID_ARGUMENT"]);

    call(&one, "DELETE schemas/order", json!({})).await;
    assert_eq!(one.native.records().list(TEXTS, "").await.unwrap(), []);
    create(&one).await;
    assert_eq!(publish(&other, &["a"]).await, ["NOT_FOUND"]);
    assert_eq!(
        call(&other, "GET topics/orders", json!({})).await["schemaSettings"]["schema"],
        "_deleted-schema_"
    );
}

#[tokio::test(start_paused = true)]
async fn a_range_does_not_widen_when_its_bounds_are_deleted() {
    let pubsub = PubSub::start().await;
    assert_eq!(create_topic(&pubsub, "", "").await, "NOT_FOUND");
    let mut ids = vec![create(&pubsub).await];
    let delete =
        async |id: &str| call(&pubsub, &format!("DELETE schemas/order@{id}:deleteRevision"), json!({})).await;
    assert_eq!(delete(&ids[0]).await, "FAILED_PRECONDITION");
    for field in ["b", "c", "d", "e"] {
        ids.push(commit(&pubsub, field, "int").await);
    }
    assert_eq!(create_topic(&pubsub, &ids[3], &ids[1]).await, "INVALID_ARGUMENT");
    assert_eq!(create_topic(&pubsub, "", "ffffffff").await, "NOT_FOUND");
    create_topic(&pubsub, &ids[1], &ids[3]).await;
    pubsub.subscribe("orders", "billing").await;
    assert_eq!(publish(&pubsub, &["b", "c", "d"]).await, ids[1..4]);
    delete(&ids[1]).await;
    delete(&ids[3]).await;
    for (field, outcome) in [("a", "INVALID_ARGUMENT"), ("c", &ids[2]), ("e", "INVALID_ARGUMENT")] {
        assert_eq!(publish(&pubsub, &[field]).await, [outcome]);
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_commits_are_checked_against_each_other_and_the_limit() {
    let pubsub = PubSub::start().await;
    let first = create(&pubsub).await;
    let mut outcomes = join_all(["int", "long"].map(|kind| commit(&pubsub, "b", kind))).await;
    outcomes.extend(join_all((0..19).map(|_| commit(&pubsub, "c", "int"))).await);
    outcomes.push(first);
    outcomes.sort_by(|one, other| other.cmp(one));
    assert_eq!(outcomes[..2], ["INVALID_ARGUMENT", "FAILED_PRECONDITION"]);
    assert_eq!(list(&pubsub, "schemas/order:listRevisions?view=FULL", "revisionId").await, outcomes[2..]);
}

/// Its schema `count` has the revision `000001aa`, from the first second of 1970.
async fn with_stored_schemas() -> PubSub {
    let pubsub = PubSub::start().await;
    for stored in serde_json::from_str::<Vec<Value>>(include_str!("../stored/schema-9.json")).unwrap() {
        let text = |member: &str| stored[member].as_str().unwrap().to_owned();
        pubsub.native.records().put(&text("kind"), &text("key"), text("value"), None).await.unwrap();
    }
    pubsub
}

#[tokio::test(start_paused = true)]
async fn a_revision_skips_the_ids_that_a_lost_history_can_have_given() {
    let pubsub = with_stored_schemas().await;
    let age_s = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() - 1;
    let request = json!({ "schema": { "type": "AVRO", "definition": "\"long\"" } });
    let id = revision(call(&pubsub, "POST schemas/count:commit", request).await);
    assert!(u64::from_str_radix(&id, 16).unwrap() > 0x1aa + age_s, "{id}");
}

#[tokio::test(start_paused = true)]
async fn stored_schemas_are_read_and_take_a_policy_and_a_text_larger_than_a_record() {
    let pubsub = with_stored_schemas().await;
    let records = pubsub.native.records();
    assert_eq!(list(&pubsub, "schemas?pageSize=1", "type").await, ["AVRO", "PROTOCOL_BUFFER"]);
    assert_eq!(list(&pubsub, "schemas?view=BASIC", "definition").await, ["", ""]);
    let bindings = json!([{ "role": "roles/viewer", "members": ["allUsers"] }]);
    call(&pubsub, "POST schemas/count:setIamPolicy", json!({ "policy": { "bindings": bindings } })).await;

    let large = json!({ "type": "long", "doc": "€".repeat(100_000) }).to_string();
    let request = json!({ "schema": { "type": "AVRO", "definition": large } });
    assert!(revision(call(&pubsub, "POST schemas/count:commit", request).await).as_str() > "000001aa");
    assert_eq!(list(&pubsub, "schemas?view=FULL", "definition").await, [&large, "message M {}"]);
    assert_eq!(call(&pubsub, "GET schemas/count@000001aa", json!({})).await["definition"], "\"long\"");
    assert_eq!(call(&pubsub, "GET schemas/count:getIamPolicy", json!({})).await["bindings"], bindings);
    assert_eq!(records.get(TEXTS, "count/999.0c/00").await.unwrap(), None, "an orphan is swept");
}

#[tokio::test(start_paused = true)]
async fn a_compiled_schema_is_refused() {
    let pubsub = PubSub::start().await;
    let schema = json!({ "type": "PROTOCOL_BUFFER", "compiledProtoSchema": { "rootMessage": "M" } });
    let (status, response) = pubsub.rest("POST /v1/projects/default/schemas?schemaId=order", schema).await;
    assert!(status == 400 && response.to_string().contains("compiledProtoSchema"), "{response}");
}
